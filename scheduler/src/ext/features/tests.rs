//! The cluster format and the setting for exact splits.

use proto::featurepb::{ExactSplits, StoreReport};
use proto::metapb::Store;
use proto::{format, pdpb};
use storage::{Durability, Engine, MemEngine, WriteBatch};

use crate::state::tests::{bootstrapped, open, store};
use crate::state::{Cluster, records};

fn report(store_id: u64) -> StoreReport {
    StoreReport { store_id, format: format::CURRENT, ..Default::default() }
}

fn upgraded(engine: &MemEngine) -> Cluster<MemEngine> {
    let mut cluster = bootstrapped(engine);
    (1..=3).for_each(|id| cluster.report_store(report(id)).unwrap());
    cluster
}

fn put_scheduler(engine: &MemEngine, binary_version: String) {
    let member = pdpb::Member { name: "b".into(), member_id: 9, binary_version, ..Default::default() };
    let mut batch = WriteBatch::new();
    records::put_message(&mut batch, records::key_of(records::MEMBERS, 9), &member);
    engine.write(batch, Durability::Sync).unwrap();
}

fn problems(cluster: &Cluster<MemEngine>) -> String {
    cluster.problems().iter().map(|problem| format!("{} {}\n", problem.cause, problem.remedy)).collect()
}

#[test]
fn the_format_rises_with_the_last_member_and_then_keeps_older_stores_out() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    put_scheduler(&engine, "0.1.0".into());
    (1..=2).for_each(|id| cluster.report_store(report(id)).unwrap());
    let error = cluster.require_format(format::SECOND, "keyspaces").unwrap_err().to_string();
    assert!(error.contains("upgrade or remove store 3, scheduler b"), "{error}");
    assert!(problems(&cluster).contains("Upgrade or remove store 3, scheduler b."));
    cluster.start_store(&store(3), 0).unwrap();

    let mut cluster = open(&engine);
    cluster.report_store(report(3)).unwrap();
    assert_eq!((cluster.cluster_format(), cluster.exact_splits()), (format::FIRST, false));
    put_scheduler(&engine, format::versioned("0.1.0"));
    cluster.report_store(report(3)).unwrap();

    let mut cluster = open(&engine);
    assert_eq!((cluster.cluster_format(), cluster.exact_splits()), (format::CURRENT, true));
    assert!(!problems(&cluster).contains("upgrade"));
    let error = cluster.start_store(&store(4), 0).unwrap_err().to_string();
    assert!(error.contains("store 4 supports data format 1, but the cluster has format 9"), "{error}");
    cluster.report_store(report(4)).unwrap();
    cluster.start_store(&store(4), 0).unwrap();
}

#[test]
fn transactional_data_of_api_v1_stops_exact_splits_until_the_operator_allows_them() {
    let engine = MemEngine::new();
    let mut cluster = upgraded(&engine);
    cluster.report_store(StoreReport { has_v1_transactions: true, ..report(1) }).unwrap();
    let mut cluster = open(&engine);
    assert!(!cluster.exact_splits());
    cluster.report_store(StoreReport { unsplittable_regions: vec![2], ..report(3) }).unwrap();
    let text = problems(&cluster);
    assert!(text.contains("1 region (2) above the size limit") && text.contains("exact-raw-splits on"), "{text}");

    cluster.set_exact_splits(ExactSplits::On).unwrap();
    assert!(open(&engine).exact_splits() && !problems(&cluster).contains("size limit"));
    cluster.report_store(report(1)).unwrap();
    cluster.set_exact_splits(ExactSplits::Off).unwrap();
    assert!(!cluster.exact_splits());
}

#[test]
fn released_stores_under_an_upgraded_scheduler_are_a_problem() {
    let mut cluster = bootstrapped(&MemEngine::new());
    cluster.start_store(&Store { start_timestamp: 7, ..store(1) }, 0).unwrap();
    assert!(problems(&cluster).contains("Upgrade or remove store 1, store 2, store 3."), "{}", problems(&cluster));
}

#[test]
fn a_store_that_sends_heartbeats_and_is_not_heard_by_the_others_is_a_problem() {
    let mut cluster = upgraded(&MemEngine::new());
    for now_ms in [1_000, 2_000, 7_000] {
        assert!(!problems(&cluster).contains("Raft messages"), "at {now_ms}");
        for store_id in 1..=3 {
            cluster.store_heartbeat(pdpb::StoreStats { store_id, ..Default::default() }, now_ms).unwrap();
        }
        (1..=2).for_each(|id| cluster.report_store(StoreReport { unheard_stores: vec![3, 99], ..report(id) }).unwrap());
    }
    let text = problems(&cluster);
    assert!(text.contains("Store 3 is running, but its Raft messages do not reach stores 1"), "{text}");
    (1..=2).for_each(|id| cluster.report_store(report(id)).unwrap());
    assert!(!problems(&cluster).contains("Raft messages"));
}

#[test]
fn a_cluster_of_format_2_keeps_its_features_until_the_last_store_brings_merges() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let second = |store_id| StoreReport { format: format::SECOND, ..report(store_id) };
    for report in [report(1), report(2), second(3)] {
        cluster.report_store(report).unwrap();
    }
    assert_eq!((cluster.cluster_format(), cluster.exact_splits()), (format::SECOND, true));
    cluster.require_format(format::SECOND, "keyspaces").unwrap();
    let error = cluster.require_format(format::CURRENT, "merges").unwrap_err().to_string();
    assert!(error.contains("need data format 9, but the cluster has format 2; upgrade or remove store 3"), "{error}");
    assert!(problems(&cluster).contains("incomplete: region merges are off"));

    cluster.report_store(report(3)).unwrap();
    cluster.require_format(format::CURRENT, "merges").unwrap();
    cluster.report_store(second(4)).unwrap();
    let error = cluster.start_store(&store(4), 0).unwrap_err().to_string();
    assert!(error.contains("store 4 supports data format 2, but the cluster has format 9"), "{error}");
}

#[test]
fn an_incomplete_upgrade_names_what_the_cluster_format_lacks() {
    for (format, lack) in [
        (format::THIRD, "a scheduler recovery would discard all history"),
        (format::FOURTH, "reads of often locked keys stay slow"),
        (format::SIXTH, "a resent raw write can be applied twice"),
        (format::WRITE_SESSIONS, "a large etcd deletion can stall the schedulers"),
        (
            format::ETCD_PIECES,
            "`can-stop` may count a member that is shutting down, and an outdated scheduler may vote",
        ),
    ] {
        let mut cluster = bootstrapped(&MemEngine::new());
        cluster.start_store(&Store { start_timestamp: 7, ..store(3) }, 0).unwrap();
        for report in [report(1), report(2), StoreReport { format, ..report(3) }] {
            cluster.report_store(report).unwrap();
        }
        let text = problems(&cluster);
        assert!(text.contains(&format!("incomplete: {lack}. Upgrade or remove store 3.")), "format {format}: {text}");
    }
}

#[test]
fn after_a_recovery_an_older_store_joins_only_if_another_member_is_as_old() {
    let mut cluster = bootstrapped(&MemEngine::new());
    // A recovery leaves such reports, for stores that have not started since.
    (1..=4).for_each(|id| cluster.report_store(StoreReport { format: format::FOURTH, ..report(id) }).unwrap());
    let error = cluster.start_store(&store(4), 0).unwrap_err().to_string();
    assert!(error.contains("store 4 supports data format 4"), "{error}");
    assert!(!problems(&cluster).contains("upgrade"), "no store is known to be old");
    cluster.start_store(&Store { start_timestamp: 7, ..store(1) }, 0).unwrap();
    cluster.start_store(&store(4), 0).unwrap();
    assert!(problems(&cluster).contains("incomplete: reads of often locked keys"));
}

#[test]
fn write_ids_that_are_off_after_a_recovery_are_a_problem_until_the_last_store_starts() {
    let mut cluster = bootstrapped(&MemEngine::new());
    (1..=3).for_each(|id| cluster.report_store(StoreReport { format: format::FOURTH, ..report(id) }).unwrap());
    for id in 1..=3 {
        assert!(problems(&cluster).contains("Write ids are off"), "{}", problems(&cluster));
        assert_eq!(problems(&cluster).contains("Start or remove store 3."), id == 3);
        cluster.report_store(report(id)).unwrap();
        cluster.start_store(&Store { start_timestamp: 7, ..store(id) }, 0).unwrap();
    }
    assert!(!problems(&cluster).contains("Write ids are off"));
}
