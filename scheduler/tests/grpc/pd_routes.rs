//! PD's HTTP routes that have state of their own: resolved timestamps, the merge checker and region label rules.

use proto::featurepb::StoreReport;
use proto::pdpb::StoreStats;
use serde_json::{Value, json};
use storage::hex::hex;

use crate::common::*;
use crate::pages::get;

const RULES: &str = "config/region-label/rules";

async fn api(scheduler: &TestScheduler, path: &str) -> Value {
    get(scheduler, &format!("/pd/api/v1/{path}")).await
}

/// Sends a body without a content type, as client-java does. Returns the status code and the response's body.
async fn send(scheduler: &TestScheduler, method: &str, path: &str, body: &Value) -> (u16, String) {
    crate::keyspaces::send(scheduler, method, &format!("/pd/api/v1/{path}"), "", &body.to_string()).await
}

fn rule(id: &str, start: &[u8], end: &[u8]) -> Value {
    json!({
        "id": id, "index": 0, "labels": [{ "key": "data-type", "value": "meta" }], "rule_type": "key-range",
        "data": [{ "start_key": hex(&encode_bound(start)), "end_key": hex(&encode_bound(end)) }],
    })
}

#[tokio::test]
async fn the_minimum_resolved_timestamp_is_unknown_until_every_store_has_reported() {
    let scheduler = TestScheduler::bootstrapped().await;
    let client = scheduler.scheduler_client().await;
    let report = async |store_id, safe_ts| {
        client.report_store(StoreReport { store_id, format: 2, safe_ts, ..Default::default() }).await.unwrap();
    };
    assert!(!client.get_features().await.unwrap().wants_safe_ts);
    report(1, 30).await;
    report(2, 20).await;
    assert_eq!(api(&scheduler, "min-resolved-ts").await["min_resolved_ts"], 0);
    assert!(client.get_features().await.unwrap().wants_safe_ts, "the request has the stores compute theirs");
    let expected =
        json!({ "min_resolved_ts": 20, "is_real_time": true, "stores_min_resolved_ts": { "1": 30, "2": 20 } });
    assert_eq!(api(&scheduler, "min-resolved-ts?scope=1,2").await, expected);

    report(3, 25).await;
    assert_eq!(api(&scheduler, "min-resolved-ts").await["min_resolved_ts"], 20);
    assert_eq!(api(&scheduler, "min-resolved-ts?scope=cluster").await["stores_min_resolved_ts"]["3"], 25);
    assert_eq!(api(&scheduler, "min-resolved-ts/1").await["min_resolved_ts"], 30);
    assert_eq!(api(&scheduler, "min-resolved-ts?scope=1,99").await["min_resolved_ts"], 0);
    for (path, status) in [("min-resolved-ts/99", 404), ("min-resolved-ts?scope=1,x", 400)] {
        assert_eq!(send(&scheduler, "GET", path, &Value::Null).await.0, status, "{path}");
    }
}

#[tokio::test]
async fn a_pause_of_merges_is_durable_and_ends_on_time_or_on_request() {
    let scheduler = TestScheduler::bootstrapped().await;
    let is_paused = async |scheduler: &TestScheduler| api(scheduler, "checker/merge").await["paused"].as_bool();
    assert_eq!(is_paused(&scheduler).await, Some(false));
    assert_eq!(send(&scheduler, "POST", "checker/merge", &json!({ "delay": 300 })).await.0, 200);
    let scheduler = scheduler.restart().await;
    scheduler.clock.set(1_299_999);
    assert_eq!(is_paused(&scheduler).await, Some(true));
    scheduler.clock.set(1_300_000);
    assert_eq!(is_paused(&scheduler).await, Some(false));

    for (delay, paused) in [(u64::MAX, true), (0, false)] {
        assert_eq!(send(&scheduler, "POST", "checker/merge", &json!({ "delay": delay })).await.0, 200);
        assert_eq!(is_paused(&scheduler).await, Some(paused));
    }
    for (path, delay, named) in [("checker/replica", 5, "replica"), ("checker/merge", -5, "delay")] {
        let (status, why) = send(&scheduler, "POST", path, &json!({ "delay": delay })).await;
        assert!(status == 400 && why.contains(named), "{status} {why}");
    }
    assert_eq!(is_paused(&scheduler).await, Some(false));
}

#[tokio::test]
async fn label_rules_are_durable_and_split_regions_at_their_bounds() {
    let scheduler = TestScheduler::bootstrapped().await;
    let (meta, other) = (rule("ticdc/meta", b"p", b"q"), rule("other", b"", b"c"));
    let patch = json!({ "sets": [rule("ticdc/meta", b"x", b""), other], "deletes": null });
    assert_eq!(send(&scheduler, "PATCH", RULES, &patch).await.0, 200);
    assert_eq!(send(&scheduler, "POST", "config/region-label/rule", &meta).await.0, 200);
    let scheduler = scheduler.restart().await;
    assert_eq!(api(&scheduler, RULES).await, json!([other, meta]));
    assert_eq!(api(&scheduler, "config/region-label/rule/ticdc%2Fmeta").await, meta);
    assert_eq!(send(&scheduler, "DELETE", "config/region-label/rule/other", &Value::Null).await.0, 200);
    assert_eq!(send(&scheduler, "GET", "config/region-label/rule/other", &Value::Null).await.0, 404);

    let reports = || first_regions().into_iter().map(|region| heartbeat(region, 1));
    for report in reports() {
        scheduler.report(report).await;
    }
    let stats = StoreStats { store_id: 1, ..Default::default() };
    scheduler.scheduler_client().await.store_heartbeat(stats).await.unwrap();
    let mut ordered = Vec::new();
    for report in reports() {
        ordered.push(scheduler.report(report).await.split_region.map(|split| split.keys));
    }
    assert_eq!(ordered, [None, Some(vec![encode_bound(b"p"), encode_bound(b"q")])]);
}

#[tokio::test]
async fn a_patch_with_a_rule_that_cannot_be_honoured_changes_nothing() {
    let scheduler = TestScheduler::bootstrapped().await;
    let kept = rule("kept", b"a", b"b");
    assert_eq!(send(&scheduler, "PATCH", RULES, &json!({ "sets": [kept] })).await.0, 200);
    let range = rule("", b"p", b"q")["data"][0].clone();
    for (field, value, named) in [
        ("labels", json!([{ "key": "schedule", "value": "deny" }]), "\"schedule\""),
        ("labels", json!([{ "key": "k", "value": "v", "ttl": "1h" }]), "ttl"),
        ("labels", json!([]), "a label"),
        ("labels", json!([{ "key": "k", "value": "v".repeat(70_000) }]), "65536 bytes"),
        ("rule_type", json!("table"), "rule_type"),
        ("data", json!([{ "start_key": "6d", "end_key": "" }]), "memcomparable"),
        ("data", json!([{ "start_key": "zz", "end_key": "" }]), "hexadecimal"),
        ("data", rule("", b"q", b"p")["data"].clone(), "less than"),
        ("data", json!(vec![range; 512]), "512 key ranges"),
    ] {
        let mut wrong = rule("wrong", b"p", b"q");
        wrong[field] = value;
        let patch = json!({ "sets": [rule("valid", b"c", b"d"), wrong], "deletes": ["kept"] });
        let (status, why) = send(&scheduler, "PATCH", RULES, &patch).await;
        assert!(status == 400 && why.contains(named), "{named}: {status} {why}");
    }
    assert_eq!(api(&scheduler, RULES).await, json!([kept]));
}
