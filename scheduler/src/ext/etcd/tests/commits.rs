//! Writes share log entries, and are invisible until those are committed. The group's simulator adds faults.

use proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
use storage::{Durability, Engine, WriteBatch};

use super::*;
use crate::ext::etcd::Log;
use crate::group::Position;

/// A log that commits when the test says so.
#[derive(Default)]
struct ManualLog {
    engine: MemEngine,
    entries: Vec<WriteBatch>,
    committed: usize,
}

impl Log for ManualLog {
    fn propose(&mut self, changes: WriteBatch) -> storage::Result<Position> {
        self.entries.push(changes);
        Ok(Position { index: self.entries.len() as u64, term: 1 })
    }

    fn is_committed(&mut self, entry: Position) -> bool {
        entry.index <= self.committed as u64
    }

    fn outcome(&mut self, entry: Position) -> Option<storage::Result<()>> {
        self.is_committed(entry).then_some(Ok(()))
    }
}

impl ManualLog {
    fn commit_one(&mut self, etcd: &mut Etcd<MemEngine>) {
        etcd.advance(self, 0);
        self.engine.write(self.entries[self.committed].clone(), Durability::Sync).unwrap();
        self.committed += 1;
        etcd.advance(self, 0);
    }
}

fn start() -> (Etcd<MemEngine>, ManualLog) {
    let log = ManualLog::default();
    (open(&log.engine).with_group_commit(), log)
}

#[test]
fn queued_writes_share_an_entry_and_later_ones_do_not_wait_for_it() {
    let (mut etcd, mut log) = start();
    let receipts = ["k1", "k2"].map(|key| etcd.submit(|etcd| etcd.put(&put(key, ""))).1);
    etcd.advance(&mut log, 0);
    let (_, later) = etcd.submit(|etcd| etcd.put(&put("k3", "")));
    let (refused, barrier) = etcd.submit(|etcd| etcd.put(&put("", "")));
    etcd.advance(&mut log, 0);
    assert_eq!((log.entries.len(), etcd.revision(), found(&etcd, &prefix("k")).len()), (2, 1, 0));
    log.commit_one(&mut etcd);
    assert_eq!(found(&etcd, &prefix("k")), ["k1", "k2"]);
    assert!(receipts.iter().all(|receipt| etcd.outcome(*receipt).is_some_and(|outcome| outcome.is_ok())));
    assert!(refused.is_err() && etcd.outcome(later).is_none() && etcd.outcome(barrier).is_none());
}

#[test]
fn large_writes_keep_the_log_short_and_congest_the_queue() {
    let ((mut etcd, mut log), value) = (start(), "v".repeat(1 << 20));
    for _ in 0..12 {
        etcd.put(&put("k", &value)).unwrap();
        etcd.advance(&mut log, 0);
    }
    assert_eq!((log.entries.len(), etcd.is_congested()), (2, true));
    (0..3).for_each(|_| log.commit_one(&mut etcd));
    assert!(!etcd.is_congested());
}

#[test]
fn a_lease_is_read_and_renewed_as_committed_and_its_successor_does_not_inherit_its_deadline() {
    let (mut etcd, mut log) = start();
    let (grant, with_keys) = (LeaseGrantRequest { id: 7, ttl: 9 }, LeaseTimeToLiveRequest { id: 7, keys: true });
    etcd.grant(&grant, 0).unwrap();
    etcd.put(&PutRequest { lease: 7, ..put("k1", "") }).unwrap();
    assert_eq!((etcd.keep_alive(7, 0).ttl, etcd.time_to_live(&with_keys, 0).ttl), (0, -1));
    log.commit_one(&mut etcd);

    etcd.revoke(7).unwrap();
    etcd.grant(&grant, 10_000).unwrap();
    etcd.put(&PutRequest { lease: 7, ..put("k2", "") }).unwrap();
    assert_eq!(etcd.time_to_live(&with_keys, 0).keys, ["k1"]);
    assert_eq!(etcd.overdue(10_000), [7]);
    etcd.expire(7, 10_000).unwrap();
    log.commit_one(&mut etcd);
    assert_eq!(etcd.time_to_live(&with_keys, 10_000).keys, ["k2"]);
    assert_eq!(etcd.overdue(10_000), [0; 0]);
}
