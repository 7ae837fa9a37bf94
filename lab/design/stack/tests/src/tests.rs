//! Tests of the glue and the stand-ins, on the reference solutions. Handouts do not have this file.

mod journal;

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use design_harness::sim_kit::faults::Fault;
use design_harness::sim_kit::history::Operation;
use design_harness::{Broken, Checked, MILLISECOND, SECOND, World};
use design_stack::{Error, Layer, Layers, Settings};
use store_interface::Command;
use txn_interface::{KeyRange, Outcome};

use crate::clients::{Client, KEYS};
use crate::cluster::{Cluster, STORES};
use crate::diagnosis::diagnose;
use crate::{run, scenarios};

fn with_cluster(given: &str, seed: u64, test: impl FnOnce(&mut Cluster) -> Checked) {
    let mut world = World::new(seed, 0, None);
    let mut cluster = Cluster::sized(&mut world, Layers::from_given(given).unwrap()).unwrap();
    test(&mut cluster).unwrap_or_else(|broken| panic!("seed {seed}: {} {}", broken.id, broken.details));
}

#[test]
fn the_stand_ins_pass_by_themselves() {
    for scenario in
        [scenarios::everything, scenarios::split_races_with_move, scenarios::leader_dies, scenarios::largest_inputs]
    {
        assert_eq!(run("the_stand_ins_pass_by_themselves", &Layer::ALL, scenario), ExitCode::SUCCESS);
    }
}

#[test]
fn a_growing_region_splits_and_spreads_over_all_stores() {
    with_cluster("", 0, |cluster| {
        cluster.require(async |client| {
            for number in 0..24 {
                client.insist(Operation::Put { key: vec![number].into(), value: vec![number; 1000].into() }).await;
            }
        })?;
        let is_balanced = cluster.run_until(30 * SECOND, |cluster| {
            let status = cluster.gateway.database().status();
            status.stores.iter().all(|store| store.peers >= 2 && store.leaders >= 1)
                && status.regions.iter().all(|it| it.region.peers.len() == 3 && it.region.peer_on(1).is_some())
        })?;
        assert!(is_balanced && (4..=8).contains(&cluster.regions().len()), "{:?}", cluster.regions());
        cluster.audit()
    });
}

/// The crashes hit batches of several records, checkpoints and recovery, and each leaves requests that arrive late.
#[test]
fn a_journal_survives_repeated_crashes_of_the_gateway() {
    with_cluster("raft,store,txn", 0, |cluster| {
        for _ in 0..300 {
            cluster.clients.start(&cluster.gateway, 1, cluster.rng.fork("writer"), async |client| {
                for size in [0, 600, 0] {
                    let mut txn = client.begin().await;
                    client.get(&mut txn, "b".into()).await;
                    let value = format!("{:.<size$}", txn.start_ts());
                    client.commit(txn, [("b".into(), Some(value.into()))].into()).await;
                    client.pause(100).await;
                }
            });
            let duration = cluster.rng.below(200 * MILLISECOND);
            cluster.run_until(duration, |_| false)?;
            cluster.crash_gateway()?;
        }
        let record = cluster.clients.record.borrow();
        let writers = Vec::from_iter(record.transactions.transactions().filter(|txn| !txn.writes.is_empty()));
        assert!(writers.iter().filter(|txn| txn.is_committed()).count() >= 10);
        assert!(writers.iter().filter(|txn| txn.told.is_empty()).count() >= 10);
        drop(record);
        cluster.audit()
    });
}

#[test]
fn an_open_transaction_keeps_its_snapshot_through_a_collection() {
    for given in ["", "txn"] {
        with_cluster(given, 0, |cluster| {
            cluster.require(async |client| {
                client.insist_on_commit(&["b".into(), "e".into()], 0).await;
                let mut old = client.database.begin().await;
                let before = old.get("e".into()).await.unwrap().unwrap();
                client.insist_on_commit(&["c".into(), "e".into()], 0).await;
                client.collect_garbage().await;
                old.put("a".into(), "own".into()).unwrap();
                old.delete("b".into()).unwrap();
                let expected = vec![("a".into(), "own".into()), ("e".into(), before)];
                assert_eq!(old.scan(KeyRange::default(), 2).await, Ok(expected));
                old.delete("c".into()).unwrap();
                assert_eq!(old.commit().await, Outcome::Aborted);
            })
        });
    }
}

#[test]
fn only_a_write_without_a_response_is_undetermined() {
    with_cluster("", 0, |cluster| {
        let attempt = |command: Command, expected| {
            async move |client: &mut Client| {
                let deadline = client.database.now() + Duration::from_millis(100);
                assert_eq!(client.database.raw_until(command, deadline).await, Err(expected));
                assert!(client.database.now() < deadline + Duration::from_millis(1));
            }
        };
        let (read, write) = (Command::Get { key: "b".into() }, Command::Delete { key: "b".into() });
        // No leader has reported yet, so nothing is sent.
        cluster.require(attempt(write.clone(), Error::Unavailable))?;
        cluster.run_until(3 * SECOND, |_| false)?;
        cluster.world().inject(&Fault::CrashAll { down: SECOND });
        cluster.require(attempt(read, Error::Unavailable))?;
        cluster.require(attempt(write, Error::Undetermined))
    });
}

#[test]
fn inputs_beyond_a_limit_are_rejected_and_change_nothing() {
    with_cluster("", 0, |cluster| {
        cluster.require(async |client| {
            let bytes = |length| Bytes::from(vec![1; length]);
            for (key, value) in [(4095, 1), (1, 65_537)] {
                let result = client.database.raw(Command::Put { key: bytes(key), value: bytes(value) }).await;
                assert!(matches!(result, Err(Error::TooLarge { .. })), "{result:?}");
            }
            let mut txn = client.database.begin().await;
            assert!(txn.put(bytes(1001), bytes(1)).is_err() && txn.put(bytes(500), bytes(1001)).is_err());
            (0..100).chain([7]).for_each(|length| txn.put(bytes(length), bytes(1)).unwrap());
            let error = txn.put(bytes(100), bytes(1)).unwrap_err();
            assert_eq!(error.to_string(), "101 keys in a transaction are too many; use at most 100");
            assert_eq!(txn.scan(KeyRange::default(), usize::MAX).await.unwrap().len(), 100);
        })
    });
    assert!(Layers::from_given("raft,stores").unwrap_err().contains("`stores`; use raft, store or txn"));
}

#[test]
fn a_diagnosis_names_the_lowest_and_smallest_swap() {
    fn unless(passes: bool) -> Checked {
        if passes { Ok(()) } else { Err(Broken::safety("TEST", "")) }
    }
    let advice = |scenario| diagnose(scenario, Layers::default(), 0);
    let either = advice(|_, layers| unless(layers.is_given(Layer::Store) || layers.is_given(Layer::Txn)));
    assert!(either.ends_with("5 of 5 seeds fail\nadding store to GIVEN cures it: none of them fails"), "{either}");
    let both = advice(|_, layers| unless(layers.is_given(Layer::Raft) && layers.is_given(Layer::Txn)));
    assert!(both.contains("adding raft,txn to GIVEN cures"), "{both}");
    // Swapping the Raft only moves this failure to other seeds.
    let moved = advice(|world, layers| {
        unless(layers.is_given(Layer::Txn) || world.seed() % 10 != u64::from(layers.is_given(Layer::Raft)))
    });
    assert!(moved.contains("3 of 25 seeds fail\nadding txn to GIVEN cures") && moved.contains("rare"), "{moved}");
    assert!(advice(|_, _| unless(false)).contains("no swap cures it"));
}

/// Every write outlasts `CALL_TIMEOUT`, and a server may write again for each retry.
#[test]
fn transactions_commit_on_disks_that_stay_slow() {
    let mut world = World::new(0, 0, None);
    let mut cluster = Cluster::new(&mut world, Settings::new(Layers::default(), 0)).unwrap();
    cluster.run_until(3 * SECOND, |_| false).unwrap();
    (1..=STORES).for_each(|store| cluster.world().inject(&Fault::SetDisk { store, sync_micros: 260 * MILLISECOND }));
    for (id, key) in (1..).zip(KEYS) {
        let write = async move |client: &mut Client| client.insist_on_commit(&[key.into()], 0).await;
        cluster.clients.start(&cluster.gateway, id, cluster.rng.fork("writer"), write);
    }
    cluster.await_clients().and_then(|()| cluster.audit()).unwrap();
}
