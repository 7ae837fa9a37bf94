//! The client's collection on a store's real commands: it resolves every lock below the safe point, and no other.

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use client_core::{
    Answer, Call, Cluster, Located, Maintenance, Sender, Unreachable,
    call::{Incoming, Outgoing},
    maintenance::SafePoints,
};
use pollster::block_on;
use proto::{
    kvrpcpb::{Context, GetRequest, Op, PrewriteRequest},
    metapb::{Peer, Region},
    pdpb::GcState,
    tikvpb::{batch_commands_request::request::Cmd as Request, batch_commands_response::response::Cmd as Response},
};
use storage::mvcc::{Lock, LockKind, Write, WriteKind};

use crate::txn_fixture::{Fixture, mutation};

/// One region, and a scheduler without barriers.
impl Cluster for Fixture {
    fn cluster_id(&self) -> u64 {
        1
    }

    async fn regions(&self, _: Bytes, _: u32) -> Result<Vec<Located>, Unreachable> {
        let peers = vec![Peer { id: 1, store_id: 1, ..Default::default() }];
        Ok(vec![(Region { id: 1, peers, region_epoch: Some(Default::default()), ..Default::default() }, None)])
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        Ok(100)
    }

    async fn send<C: Call>(&self, _: u64, call: C) -> Result<C::Answer, Unreachable> {
        let Outgoing::Batched(request) = call.into_outgoing() else { panic!("GC sends only batched requests") };
        let response = match request {
            Request::ScanLock(request) => Response::ScanLock(self.run(request)),
            Request::CheckTxnStatus(request) => Response::CheckTxnStatus(self.run(request)),
            Request::CheckSecondaryLocks(request) => Response::CheckSecondaryLocks(self.run(request)),
            Request::ResolveLock(request) => Response::ResolveLock(self.run(request)),
            Request::PessimisticRollback(request) => Response::PessimisticRollback(self.run(request)),
            other => panic!("GC does not send {other:?}"),
        };
        Ok(C::Answer::from_incoming(Incoming::Batched(response)).unwrap())
    }

    fn is_elsewhere(&self, _: u64) {}

    fn is_near(&self, _: u64) -> bool {
        false
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep(&self, _: Duration) {
        panic!("no request needs a retry");
    }

    fn spawn(&self, _: Pin<Box<dyn Future<Output = ()> + Send>>) {
        panic!("GC runs nothing in the background");
    }

    fn random(&self) -> u64 {
        0
    }
}

impl SafePoints for Fixture {
    async fn gc_state(&self) -> Result<GcState, Unreachable> {
        Ok(GcState::default())
    }

    async fn advance_safe_point(&self, ts: u64) -> Result<u64, Unreachable> {
        self.store.safe_point().advance(ts);
        Ok(ts)
    }

    async fn update_service_safe_point(&self, _: &str, ts: u64, _: i64) -> Result<u64, Unreachable> {
        Ok(ts)
    }
}

fn collect(fixture: &Arc<Fixture>, safe_point: u64) {
    let maintenance = Maintenance::new(Sender::new(fixture.clone(), Duration::from_secs(1)));
    block_on(maintenance.collect_garbage(safe_point, Duration::ZERO)).unwrap();
    block_on(fixture.store.sweep(&Context::default(), b"", safe_point)).unwrap();
}

fn prewrite(key: &str, start_version: u64) -> PrewriteRequest {
    let (mutations, primary_lock) = (vec![mutation(Op::Put, key, "v")], key.to_owned().into());
    PrewriteRequest { mutations, primary_lock, start_version, ..Default::default() }
}

fn lock(primary: &str) -> Lock {
    Lock { primary: primary.to_owned().into(), start_ts: 5, ttl: 1, short_value: Some("v".into()), ..Lock::default() }
}

#[test]
fn a_transaction_at_the_safe_point_keeps_its_locks() {
    let fixture = Arc::new(Fixture::new());
    fixture.prewritten("below", "v", 9, 1);
    fixture.prewritten("at", "v", 10, 1);
    collect(&fixture, 10);
    assert!(fixture.lock_on("below").is_none() && fixture.lock_on("at").is_some());
}

#[test]
fn a_transaction_at_the_safe_point_stays_rolled_back() {
    let overlapped = |kind| Write { overlapped_rollback: true, ..Write::new(kind, 8) };
    for record in [Write::new(WriteKind::Rollback, 10), overlapped(WriteKind::Delete), overlapped(WriteKind::Lock)] {
        let fixture = Arc::new(Fixture::new());
        fixture.committed("a", "old", 1, 2);
        fixture.put_record("a", 10, &record);
        collect(&fixture, 10);
        assert_ne!(fixture.run(prewrite("a", 10)).errors, [], "{record:?}");
        let read = fixture.run(GetRequest { key: "a".into(), version: 10, ..Default::default() });
        assert_eq!(read.not_found, record.kind() == WriteKind::Delete);
        collect(&fixture, 11);
        assert_eq!(fixture.record_at("a", 10), None);
    }
}

#[test]
fn oversized_secondaries_are_rejected_and_stored_ones_are_rolled_back() {
    for length in [9000, 64 << 10, (64 << 10) + 1] {
        let (fixture, secondaries) = (Arc::new(Fixture::new()), vec![Bytes::from("k".repeat(length))]);
        let request = PrewriteRequest { use_async_commit: true, secondaries: secondaries.clone(), ..prewrite("a", 5) };
        assert!(fixture.run(request).errors[0].abort.contains("too long"));
        fixture.locked("a", &Lock { use_async_commit: true, min_commit_ts: 6, secondaries, ..lock("a") });
        collect(&fixture, 10);
        assert_eq!(fixture.records(), (0, 0, 0));
    }
}

#[test]
fn locks_from_before_a_lower_key_size_limit_are_resolved() {
    let (fixture, [a, b, c]) = (Arc::new(Fixture::new()), ["a", "b", "c"].map(|key| key.repeat(9000)));
    let committed = Lock { use_async_commit: true, min_commit_ts: 6, ..lock(&a) };
    fixture.locked(&b, &committed);
    fixture.locked(&a, &Lock { secondaries: vec![b.into()], ..committed });
    fixture.locked(&c, &Lock { kind: LockKind::Pessimistic as i32, start_ts: 7, for_update_ts: 7, ..lock("d") });
    collect(&fixture, 10);
    assert_eq!(fixture.records(), (0, 0, 2));
}

#[test]
fn a_cycle_of_primaries_is_rolled_back() {
    for use_async_commit in [false, true] {
        let fixture = Arc::new(Fixture::new());
        for (key, primary) in [("a", "b"), ("b", "c"), ("c", "b")] {
            fixture.locked(key, &Lock { use_async_commit, min_commit_ts: 6, ..lock(primary) });
        }
        collect(&fixture, 10);
        assert_eq!(fixture.records(), (0, 0, 0));
    }
}

#[test]
fn a_chain_of_primaries_follows_its_committed_end() {
    let fixture = Arc::new(Fixture::new());
    fixture.locked("a", &lock("b"));
    fixture.locked("b", &lock("c"));
    fixture.committed("c", "v", 5, 6);
    collect(&fixture, 10);
    assert_eq!(fixture.records(), (1, 0, 3));
}
