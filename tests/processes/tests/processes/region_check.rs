//! `tinykv-ctl region check` names a replica whose data was changed on disk, and its remedy repairs the region.

use serde_json::{Value, json};
use storage::{Cf, Durability, Engine, WriteBatch};
use test_cluster::ctl::{ctl, run};
use test_cluster::wait::wait_true;
use test_cluster::{Cluster, Options, TIMEOUT};

use crate::engine;

fn check(cluster: &Cluster, arguments: &[&str]) -> (Option<i32>, Value) {
    let output = ctl(cluster, &[&["--json", "region", "check"], arguments].concat());
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}")))
}

fn stores_in(state: &str, problem: &Value) -> Vec<String> {
    let replicas = problem["replicas"].as_array().unwrap().iter();
    replicas.filter(|replica| replica["state"] == state).map(|replica| replica["store"].to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_differing_leader_is_named_and_the_printed_commands_repair_it() {
    let store_config = "[raftstore]\nstore-heartbeat = \"500ms\"\nregion-heartbeat = \"500ms\"\n";
    let mut cluster =
        Cluster::start_with(Options::default().store_config(store_config).scheduler_args(Vec::new())).await;
    run(&cluster, &["raw", "put", "k", "right"]);
    let regions = cluster.regions().await.len();
    let clean = json!({ "consistent": regions, "inconsistent": 0, "incomplete": 0, "problems": [] });
    assert_eq!(check(&cluster, &[]), (Some(0), clean.clone()));
    assert_eq!(ctl(&cluster, &["region", "check", "999999"]).status.code(), Some(1));
    assert_eq!(ctl(&cluster, &["region", "check", "--rate", "0"]).status.code(), Some(2));

    let located = cluster.locate(b"k").await;
    let (context, number) = (located.context(), cluster.number_of(&located.address));
    let (region, store) = (&context.region_id.to_string()[..], &context.peer.unwrap().store_id.to_string()[..]);
    cluster.stop_store(number).await;
    let (code, report) = check(&cluster, &[]);
    assert_eq!((code, &report["incomplete"]), (Some(1), &json!(regions)), "{report}");
    assert_eq!(stores_in("unchecked", &report["problems"][0]), [store], "{report}");

    let mut batch = WriteBatch::new();
    batch.put(Cf::Raw, b"k".to_vec(), storage::raw::value::encode(b"wrong", 0));
    engine::open(&cluster, number).write(batch, Durability::Sync).unwrap();
    cluster.start_store(number);
    let mut found = (None, Value::Null);
    // Leader balancing may undo the transfer.
    wait_true("a check while the changed replica leads", TIMEOUT, || {
        ctl(&cluster, &["region", "transfer-leader", region, store]);
        found = check(&cluster, &[region]);
        found.1["problems"][0]["commands"][0].to_string().contains("transfer-leader")
    })
    .await;
    let problem = &found.1["problems"][0];
    assert_eq!((found.0, stores_in("differs", problem)), (Some(1), vec![store.to_owned()]), "{problem}");
    let text = String::from_utf8(ctl(&cluster, &["region", "check"]).stdout).unwrap();
    assert!(text.contains("raw CF: keys 1") && text.contains(&format!("remove-peer {region} {store}")), "{text}");

    for command in problem["commands"].as_array().unwrap() {
        run(&cluster, &Vec::from_iter(command.as_str().unwrap().split(' ').skip(1)));
    }
    cluster.wait_serving(TIMEOUT).await;
    wait_true("a clean check", TIMEOUT, || check(&cluster, &[]) == (Some(0), clean.clone())).await;
    assert_eq!(run(&cluster, &["raw", "get", "k"]), "right\n");
    cluster.stop_store(number).await;
    let stored = storage::Reader::get(&engine::open(&cluster, number), Cf::Raw, b"k").unwrap();
    assert_eq!(stored, Some(storage::raw::value::encode(b"right", 0)));
}
