//! `tinykv-ctl` against a running cluster: stores, versions, region lookups, the replica count, and limited certificates.

use proto::featurepb::StoreReport;
use proto::metapb::Store;
use serde_json::{Value, json};
use test_cluster::ctl::{create_keyspace, ctl, run, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, ports};

use crate::certificates::Secured;

/// The error message of a command that must fail.
#[track_caller]
fn error_of(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = ctl(cluster, arguments);
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn rows(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

async fn one_store() -> Cluster {
    let scheduler_args = ["--manual", "--max-replicas", "1"].map(str::to_owned).into();
    let mut cluster = Cluster::prepare(Options::default().stores(1).scheduler_args(scheduler_args));
    cluster.start_scheduler().await;
    assert_eq!(run_json(&cluster, &["store", "list"]), json!([]), "listing needs no bootstrapped cluster");
    cluster.start_store(0);
    wait_for_replicas(&cluster, 1).await;
    cluster
}

/// Waits until every region has a leader and `count` replicas, all of them voters.
async fn wait_for_replicas(cluster: &Cluster, count: usize) {
    wait_until(&format!("{count} replicas of each region"), TIMEOUT, || async {
        let regions = test_cluster::rpc::scan_regions(cluster.scheduler_addr()).await?;
        let is_complete = regions.iter().all(|(region, leader)| {
            let is_led = leader.is_some_and(|leader| leader.id != 0);
            is_led && region.peers.len() == count && region.peers.iter().all(|peer| peer.role == 0)
        });
        if is_complete && !regions.is_empty() { Ok(()) } else { Err(format!("{regions:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_and_schedulers_are_shown_with_their_load_and_version() {
    let cluster = one_store().await;
    let id = run_json(&cluster, &["store", "list"])[0]["store"].to_string();
    run(&cluster, &["store", "label", &id, "zone=a", "rack=7"]);
    let list = run(&cluster, &["store", "list"]);
    let headings: Vec<_> = list.lines().next().expect("headings").split_whitespace().collect();
    let expected = "STORE STATE ADDRESS STATUS ADDRESS CORRUPTED REGIONS REGIONS LEADERS MIB LABELS VERSION";
    assert_eq!(headings.join(" "), expected);
    assert!(list.contains("rack=7,zone=a"), "{list}");

    let (store, regions) = (run_json(&cluster, &["store", "show", &id]), cluster.regions().await.len());
    assert_eq!((&store["regions"], &store["leaders"]), (&json!(regions), &json!(regions)), "{store}");
    assert_eq!(store["labels"], json!({"rack": "7", "zone": "a"}));
    assert_eq!(store["data_directory"], json!(cluster.data_dir(0)));
    let version = store["version"].as_str().expect("a version");
    assert!(version.starts_with(env!("CARGO_PKG_VERSION")), "{store}");
    assert_eq!(run_json(&cluster, &["scheduler", "member", "list"])[0]["version"], version);
    assert!(error_of(&cluster, &["store", "show", "999999"]).contains("`tinykv-ctl store list`"));
    assert_eq!(run_json(&cluster, &["status"]).get("versions"), None);

    // A store that registers without a version, as 0.1.0 does. The report lets it join a cluster of the current format.
    let scheduler = cluster.scheduler_client().await;
    let report = StoreReport { store_id: 9_000, format: proto::format::CURRENT, ..StoreReport::default() };
    scheduler.report_store(report).await.unwrap();
    scheduler.put_store(Store { id: 9_000, address: ports::free_address(), ..Store::default() }).await.unwrap();
    let old = &run_json(&cluster, &["store", "list"])[1];
    assert_eq!((&old["version"], &old["regions"], &old["leaders"]), (&Value::Null, &json!(0), &json!(0)), "{old}");
    let status = run(&cluster, &["status"]);
    assert!(status.contains("different versions") && status.contains("0.1.0 or unknown: store 9000"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_found_in_its_region_and_deleted() {
    let cluster = one_store().await;
    create_keyspace(&cluster, "shop").await;
    // Unencoded, the transactional key sorts before its own encoding, and so before the boundary.
    for (keyspace, kind) in [("", &["--txn"][..]), ("shop", &["--txn"]), ("shop", &[])] {
        let region = |command, key| [&["--keyspace", keyspace, "region", command, key][..], kind].concat();
        let parts = run_json(&cluster, &region("split", "m"));
        for (key, part) in [("l", &parts[0]), ("m", &parts[1])] {
            wait_until(&format!("{key} in {part}"), TIMEOUT, || async {
                let found = run_json(&cluster, &region("find", key));
                if found["region"]["region"] == part["region"] { Ok(()) } else { Err(found.to_string()) }
            })
            .await;
        }
    }
    let find = |arguments: &[&str]| run_json(&cluster, &[&["region", "find"], arguments].concat())["region"].clone();
    assert_eq!(find(&["m"])["region"], find(&["l", "--txn"])["region"]);

    run(&cluster, &["txn", "put", "k", "outside"]);
    run(&cluster, &["--keyspace", "shop", "txn", "put", "k", "inside"]);
    assert!(run_json(&cluster, &["--keyspace", "shop", "txn", "delete", "k"])["commit_ts"].is_u64());
    assert_eq!(error_of(&cluster, &["--keyspace", "shop", "txn", "get", "k"]), "");
    assert_eq!(run(&cluster, &["txn", "get", "k"]), "outside\n");
    assert_eq!(ctl(&cluster, &["--watch", "txn", "delete", "k"]).status.code(), Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn max_replicas_is_validated_applied_and_kept_across_a_restart() {
    let scheduler_args = ["--max-replicas", "1"].map(str::to_owned).into();
    let store_config = "[raftstore]\nstore-heartbeat = \"200ms\"\n";
    let mut cluster =
        Cluster::prepare(Options::default().stores(2).scheduler_args(scheduler_args).store_config(store_config));
    cluster.start_scheduler().await;
    cluster.start_store(0);
    wait_for_replicas(&cluster, 1).await;
    for (value, message) in [("0", "from 1 to 9"), ("10", "from 1 to 9"), ("two", "from 1 to 9"), ("2", "add stores")] {
        let error = error_of(&cluster, &["scheduler", "set", "max-replicas", value]);
        assert!(error.contains(message), "{error}");
    }

    cluster.start_store(1);
    wait_until("the second store", TIMEOUT, || async {
        let output = ctl(&cluster, &["scheduler", "set", "max-replicas", "2"]);
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
    wait_for_replicas(&cluster, 2).await;

    cluster.kill_scheduler();
    cluster.start_scheduler().await;
    let settings = run_json(&cluster, &["scheduler", "settings"]);
    let setting = rows(&settings).iter().find(|row| row["setting"] == "max-replicas").expect("the setting");
    assert_eq!(setting["value"], 2, "the command line still says 1");
    run(&cluster, &["scheduler", "set", "max-replicas", "1"]);
    wait_for_replicas(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_limited_certificate_inspects_exports_and_backs_up_its_own_keyspace_only() {
    let cluster = Secured::start();
    let call = |certificate, line: &str| {
        let arguments: Vec<_> = ["--json"].into_iter().chain(line.split(' ')).collect();
        let output = cluster.ctl(&arguments, &cluster.certificates, certificate);
        serde_json::from_slice::<Value>(&output.stdout).map_err(|_| format!("{line}: {output:?}"))
    };
    for name in ["shop", "bank"] {
        let keyspace = |verb| call("operator", &format!("keyspace {verb} {name}"));
        wait_until(name, TIMEOUT, || async { keyspace("create").or_else(|_| keyspace("show")) }).await;
    }
    security::make::make_for_keyspaces(&cluster.certificates, &["shop"], 30).expect("issue a certificate");
    let limited = |line: &str| call("keyspace-shop", line);

    let regions = limited("--keyspace shop region list").unwrap();
    assert_eq!(rows(&regions).iter().map(|row| &row["keyspace"]["name"]).collect::<Vec<_>>(), ["shop", "shop"]);
    assert_eq!(limited("keyspace show shop").unwrap()["keyspace"]["name"], "shop");
    assert_eq!(limited("--keyspace shop region find k").unwrap()["region"]["region"], regions[0]["region"]);
    let shown = limited(&format!("region show {}", regions[1]["region"])).unwrap();
    assert_eq!(shown["region"]["range"], regions[1]["range"]);
    let stores = limited("store list").unwrap();
    assert!(stores[0]["address"].is_string() && stores[0]["leaders"].is_null(), "{stores}");
    for line in ["keyspace show bank", "--keyspace bank region list", "region list", "region find k", "keyspace list"] {
        let error = limited(line).unwrap_err();
        assert!(error.contains("limited to"), "{error}");
    }
    cluster.tinykv("keyspace-shop", &["--keyspace", "shop", "put", "cart", "apples"]).output();
    let export = cluster.tinykv("keyspace-shop", &["--keyspace", "shop", "export", "--format", "csv", "-"]);
    assert_eq!(export.output(), "key,value\ncart,apples\n");

    let backups = tempfile::tempdir().expect("create a directory");
    let backup = ["--keyspace", "shop", "backup", backups.path().to_str().expect("UTF-8"), "--keep", "1", "--json"];
    let summary: Value = serde_json::from_str(&cluster.tinykv("keyspace-shop", &backup).output()).expect("JSON");
    assert_eq!(summary["backup"]["contents"]["transactional"]["keys"], 1);
    assert!(!summary["notes"].to_string().contains("Warning"), "{summary}");
}

#[test]
fn a_call_that_the_scheduler_lacks_asks_for_an_upgrade() {
    let code = tonic::Code::Unimplemented;
    let error = client::Error::Status { method: "CreateKeyspace", code, message: String::new() };
    let message = server::ctl::Error::from(error).to_string();
    assert!(message.contains("CreateKeyspace") && message.contains("upgrade"), "{message}");
}
