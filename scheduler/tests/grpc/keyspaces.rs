//! Keyspaces over gRPC and HTTP, with a task in place of the stores.

use std::collections::BTreeMap;

use proto::EpochVersion;
use proto::extpb::CheckPolicyExt;
use proto::featurepb::StoreReport;
use proto::keyspace;
use proto::keyspacepb::keyspace_client::KeyspaceClient;
use proto::keyspacepb::*;
use proto::metapb::Region;
use proto::pdpb::{ErrorType, ResponseHeader};
use security::{Security, Settings, make};
use serde_json::{Value, json};
use storage::MemEngine;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

use crate::common::*;
use crate::pages::ask;

/// A cluster at format 2 whose leaders execute every order, and report a region only when it changes.
#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
pub async fn with_stores() -> (TestScheduler, KeyspaceClient<Channel>) {
    let scheduler = TestScheduler::bootstrapped().await;
    let client = scheduler.scheduler_client().await;
    for store_id in 1..=3 {
        let report = StoreReport { store_id, format: proto::format::CURRENT, ..Default::default() };
        client.report_store(report).await.unwrap();
    }
    let (reports, outgoing) = mpsc::unbounded_channel();
    let mut regions = BTreeMap::from([(2, region(2, ("m", ""), 1))]);
    reports.send(heartbeat(regions[&2].clone(), 1)).unwrap();
    let stream = scheduler.client().await.region_heartbeat(UnboundedReceiverStream::new(outgoing)).await;
    let mut orders = stream.unwrap().into_inner();
    orders.message().await.unwrap().unwrap();
    tokio::spawn(async move {
        while let Ok(Some(response)) = orders.message().await {
            let mut rest = regions[&response.region_id].clone();
            let Some(order) = response.split_region.filter(|_| response.region_epoch == rest.region_epoch) else {
                continue;
            };
            let covered = keyspace::covered_by(&rest);
            let version = &mut rest.region_epoch.as_mut().unwrap().version;
            *version += order.keys.len() as u64;
            if order.policy == CheckPolicyExt::Assign as i32 {
                *version = EpochVersion::new(*version + 1).with_keyspace(covered.unwrap().1).get();
            }
            let mut parts = Vec::new();
            for (id, key) in (regions.len() as u64 + 2..).zip(order.keys) {
                let peers = (1..=3).map(|store| peer(id, store)).collect();
                parts.push(Region { id, peers, end_key: key.clone(), ..rest.clone() });
                rest.start_key = key;
            }
            for part in parts.into_iter().chain([rest]) {
                regions.insert(part.id, part.clone());
                reports.send(heartbeat(part, 1)).unwrap();
            }
        }
    });
    let keyspaces = KeyspaceClient::connect(format!("http://{}", scheduler.address)).await.unwrap();
    (scheduler, keyspaces)
}

fn load(name: &str) -> LoadKeyspaceRequest {
    LoadKeyspaceRequest { header: header(), name: name.to_owned(), ..Default::default() }
}

#[track_caller]
fn assert_rejected(header: Option<ResponseHeader>, kind: ErrorType, words: &str) {
    let error = header.unwrap().error.expect("the request is rejected");
    assert!(error.r#type() == kind && error.message.contains(words), "{error:?}");
}

/// The status and body of the response. `headers` are complete lines.
pub async fn send(scheduler: &TestScheduler, method: &str, path: &str, headers: &str, body: &str) -> (u16, String) {
    let more = format!("{headers}content-length: {}\r\n\r\n{body}", body.len());
    let (head, body) = ask(scheduler, &format!("{method} {path}"), &more).await;
    (head[9..12].parse().unwrap(), body)
}

const ROUTES: &str = "/pd/api/v2/keyspaces";
const JSON: &str = "content-type: application/json\r\n";

pub async fn call(scheduler: &TestScheduler, method: &str, path: &str, body: Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, body) = send(scheduler, method, &format!("{ROUTES}{path}"), JSON, &body).await;
    (status, serde_json::from_str(&body).unwrap_or_else(|error| panic!("{method} {path}: {status} {body}: {error}")))
}

#[tokio::test]
async fn concurrent_first_loads_of_default_wait_for_one_creation() {
    let (_scheduler, mut client) = with_stores().await;
    let (mut first, mut second) = (client.clone(), client.clone());
    let (first, second) = tokio::join!(first.load_keyspace(load("DEFAULT")), second.load_keyspace(load("DEFAULT")));
    let default = first.unwrap().into_inner().keyspace.unwrap();
    assert_eq!((default.id, default.state()), (0, KeyspaceState::Enabled));
    assert_eq!(second.unwrap().into_inner().keyspace.as_ref(), Some(&default));
    let all = client.get_all_keyspaces(GetAllKeyspacesRequest::default()).await.unwrap().into_inner();
    assert_eq!(all.keyspaces, [default]);

    let unknown = client.load_keyspace(load("other")).await.unwrap().into_inner();
    assert_rejected(unknown.header, ErrorType::EntryNotFound, "keyspace does not exist");
    let v3 = LoadKeyspaceByIdRequest { keyspace_identity: Some(Default::default()), ..Default::default() };
    assert_rejected(client.load_keyspace_by_id(v3).await.unwrap().into_inner().header, ErrorType::InvalidValue, "V3");
}

#[tokio::test]
async fn a_watch_gets_all_keyspaces_and_then_the_changed_ones() {
    let (scheduler, mut client) = with_stores().await;
    for name in ["a", "b"] {
        assert_eq!(call(&scheduler, "POST", "", json!({ "name": name })).await.0, 200);
    }
    let mut watch = client.watch_keyspaces(WatchKeyspacesRequest { header: header() }).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().keyspaces.len(), 2);
    let to = |state: i32| UpdateKeyspaceStateRequest { id: 2, state, ..Default::default() };
    let unknown = client.update_keyspace_state(to(9)).await.unwrap().into_inner();
    assert_rejected(unknown.header, ErrorType::InvalidValue, "unknown target state");
    let updated = client.update_keyspace_state(to(KeyspaceState::Disabled as i32)).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().keyspaces, [updated.keyspace.unwrap()]);
    scheduler.stop().await;
    assert_eq!(watch.message().await.unwrap_err().code(), tonic::Code::Unavailable);
}

#[tokio::test]
async fn our_client_administers_keyspaces() {
    let (scheduler, _) = with_stores().await;
    let client = scheduler.scheduler_client().await;
    let entry = |key: &str| BTreeMap::from([(key.to_owned(), "v".to_owned())]);
    assert_eq!(client.create_keyspace("a", entry("old"), Some(9)).await.unwrap().config, entry("old"));
    client.change_keyspace_config("a", entry("new"), vec!["old".to_owned()]).await.unwrap();
    let disabled = client.set_keyspace_state(9, KeyspaceState::Disabled).await.unwrap();
    assert_eq!((disabled.state(), &disabled.config), (KeyspaceState::Disabled, &entry("new")));
    assert_eq!(client.keyspaces().await.unwrap(), [disabled]);
    let error = client.restore_keyspace(9, "b", BTreeMap::new()).await.unwrap_err().to_string();
    assert!(error.contains("is named a"), "{error}");
}

#[tokio::test]
async fn the_http_routes_have_pds_json() {
    let (scheduler, _) = with_stores().await;
    let call = async |method, path, body| call(&scheduler, method, path, body).await;
    assert_eq!(call("GET", "/DEFAULT", Value::Null).await.0, 404, "a GET creates nothing");
    let a = json!({
        "id": 1, "name": "a", "state": "ENABLED", "created_at": 1000, "state_changed_at": 1000, "config": { "k": "v" }
    });
    assert_eq!(call("POST", "", json!({ "name": "a", "config": { "k": "v" } })).await, (200, a.clone()));
    assert_eq!(call("POST", "", json!({ "name": "a" })).await, (409, json!("keyspace already exists: a")));
    assert_eq!(call("POST", "", json!({ "name": "a b" })).await.0, 400);
    assert_eq!(call("POST", "/id", json!({ "id": 7, "name": "id", "config": null })).await.1["id"], 7);
    assert_eq!(call("GET", "/id", Value::Null).await.1["id"], 7);
    for path in ["/a", "/id/1"] {
        assert_eq!(call("GET", path, Value::Null).await, (200, a.clone()));
    }
    assert_eq!(call("GET", "?limit=1", Value::Null).await.1, json!({ "keyspaces": [a], "next_page_token": "7" }));
    let (_, last) = call("GET", "?limit=1&page_token=7", Value::Null).await;
    assert_eq!((&last["keyspaces"][0]["id"], &last["next_page_token"]), (&json!(7), &json!("")));

    let change = json!({ "config": { "k": null, "n": "1" }, "preconditions": { "k": "v" } });
    assert_eq!(call("PATCH", "/a/config", change.clone()).await.1["config"], json!({ "n": "1" }));
    assert_eq!(call("PATCH", "/a/config", change).await.0, 409);
    assert_eq!(call("PUT", "/id/state", json!({ "state": "disabled" })).await.1["state"], "DISABLED");
    assert_eq!(call("PUT", "/a/state", json!({ "state": "gone" })).await.0, 400);
}

#[tokio::test]
async fn the_dashboard_gets_a_regions_keyspace_and_plain_version() {
    let (scheduler, mut client) = with_stores().await;
    client.load_keyspace(load("DEFAULT")).await.unwrap();
    let status: Value = serde_json::from_str(&send(&scheduler, "GET", "/status", "", "").await.1).unwrap();
    let regions = status["cluster"]["regions"].as_array().unwrap().iter();
    let versions: Vec<_> = regions.filter(|it| it["keyspace"] == "DEFAULT").map(|it| &it["version"]).collect();
    assert_eq!(versions, [6, 6]);
}

#[tokio::test]
async fn a_web_page_cannot_create_a_keyspace() {
    let (scheduler, _) = with_stores().await;
    let own_origin = format!("{JSON}origin: http://{}\r\n", scheduler.address);
    for (headers, status) in [("content-type: text/plain\r\n", 400), ("", 400), (&own_origin, 403)] {
        assert_eq!(send(&scheduler, "POST", ROUTES, headers, r#"{"name":"a"}"#).await.0, status, "{headers}");
    }
    assert_eq!(call(&scheduler, "GET", "", Value::Null).await.1["keyspaces"], json!([]));
}

#[tokio::test]
async fn under_tls_only_an_operator_changes_the_cluster_over_http() {
    let directory = tempfile::tempdir().unwrap();
    make::make(directory.path(), &[], 1).unwrap();
    let security = |name: &str| {
        let path = |file: String| directory.path().join(file);
        let (cert_path, key_path) = (path(format!("{name}.pem")), path(format!("{name}-key.pem")));
        let settings = Settings { ca_path: path("ca.pem".into()), cert_path, key_path, open_network: false };
        Security::open(&settings, &logger()).unwrap()
    };
    let clock = HandClock::at(1_000_000);
    let scheduler = TestScheduler::start_secured(MemEngine::new(), clock, "127.0.0.1:0", security("scheduler")).await;
    // An operator's request gets as far as the check of its body.
    for (name, method, status) in [("client", "GET", 200), ("client", "POST", 403), ("operator", "POST", 400)] {
        let endpoint = security(name).endpoint(&scheduler.address).unwrap();
        let mut channel = proto::client::connect(endpoint).await.unwrap();
        std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        let request = http::Request::builder().method(method).uri(ROUTES).body(Body::empty());
        assert_eq!(channel.call(request.unwrap()).await.unwrap().status(), status, "{name} {method}");
    }
}
