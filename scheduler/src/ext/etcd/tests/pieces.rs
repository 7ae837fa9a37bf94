//! Large changes are written in pieces, and take effect whole or not at all, wherever they are interrupted.

use std::sync::{Arc, Mutex};

use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, LeaseGrantRequest};
use proto::format;
use storage::{Cf, Durability, Engine, Reader, WriteBatch};

use super::*;
use crate::ext::etcd::{SerializableReader, newest_revision};
use crate::group::{Proposer, Replicated, not_leading};
use crate::state::records::{ETCD_OPEN_REVISION, FORMAT, Records};

const KEYS: usize = 10;
const LEASE: i64 = 7;
/// Three versions.
const PIECE_BYTES: usize = 700;

/// A log that fails once it has taken a given number of writes.
#[derive(Default)]
struct Log {
    engine: MemEngine,
    writes_left: Mutex<Option<usize>>,
    most_records: Mutex<usize>,
}

impl Proposer for Log {
    fn commit(&self, _: u64, changes: WriteBatch, durability: Durability) -> storage::Result<()> {
        if let Some(left) = &mut *self.writes_left.lock().unwrap() {
            *left = left.checked_sub(1).ok_or_else(not_leading)?;
        }
        let mut most = self.most_records.lock().unwrap();
        *most = changes.ops().len().max(*most);
        self.engine.write(changes, durability)
    }
}

type State = Etcd<Replicated<MemEngine>>;

impl Log {
    fn with_keys(format: u32) -> (Arc<Self>, State) {
        let log = Arc::new(Self::default());
        Records::new(log.engine.clone()).commit_u64(FORMAT, format.into()).unwrap();
        let mut etcd = log.open();
        etcd.grant(&LeaseGrantRequest { id: LEASE, ttl: 9 }, 0).unwrap();
        for key in 0..KEYS {
            etcd.put(&PutRequest { lease: LEASE, ..put(&format!("k{key}"), "") }).unwrap();
        }
        (log, etcd)
    }

    fn open(self: &Arc<Self>) -> State {
        let etcd = Etcd::open(Replicated::new(self.engine.clone(), 1, self.clone()), 0).unwrap();
        etcd.with_piece_bytes(PIECE_BYTES)
    }

    /// Whether `call` succeeds within this many writes.
    fn suffices<T>(&self, writes: usize, call: impl FnOnce() -> Result<T>) -> bool {
        *self.writes_left.lock().unwrap() = Some(writes);
        let result = call();
        *self.writes_left.lock().unwrap() = None;
        result.is_ok()
    }

    /// Checks the leader, a new leader, and a follower's views against each other, and returns the number of keys.
    fn agreed_keys(self: &Arc<Self>, etcd: &State, follower: &mut SerializableReader) -> usize {
        let (found, successor) = (etcd.range(&prefix("k")).unwrap(), self.open());
        assert_eq!((successor.history.readable(), successor.leases()), (etcd.history.readable(), etcd.leases()));
        follower.catch_up(&self.engine.snapshot()).unwrap();
        assert_eq!(follower.range(&prefix("k"), usize::MAX).unwrap(), found);
        assert_eq!(newest_revision(self.engine.clone()).unwrap(), etcd.revision());
        found.kvs.len()
    }
}

fn delete_all(etcd: &mut State) -> Result<()> {
    etcd.delete_range(&DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false }).map(drop)
}

fn compact(etcd: &mut State) -> Result<()> {
    etcd.compact(&CompactionRequest { revision: etcd.revision(), physical: true }).map(drop)
}

#[test]
fn an_interrupted_deletion_deletes_nothing_even_if_its_clean_up_is_interrupted_too() {
    for delete in [delete_all, |etcd: &mut State| etcd.revoke(LEASE).map(drop)] {
        for (writes, later_writes) in (0..=4).flat_map(|writes| (0..=5).map(move |later| (writes, later))) {
            for has_failover in [false, true] {
                let ((log, mut etcd), follower) = (Log::with_keys(format::ETCD_PIECES), &mut Default::default());
                assert_eq!(log.suffices(writes, || delete(&mut etcd)), writes == 4);
                let keys = if writes == 4 { 0 } else { KEYS };
                assert_eq!(log.agreed_keys(&etcd, follower), keys, "after {writes} writes");
                if has_failover {
                    etcd = log.open();
                }
                log.suffices(later_writes, || etcd.put(&put("other", "")));
                assert_eq!(log.agreed_keys(&etcd, follower), keys, "after {writes} and {later_writes} writes");
                etcd.put(&put("k-new", "")).unwrap();
                assert_eq!(log.agreed_keys(&etcd, follower), keys + 1);
                assert_eq!(log.engine.get(Cf::Default, ETCD_OPEN_REVISION).unwrap(), None);
                assert!(*log.most_records.lock().unwrap() <= 4);
            }
        }
    }
}

#[test]
fn an_interrupted_compaction_restores_no_key_and_the_next_one_completes_it() {
    for (writes, has_failover) in (0..=7).flat_map(|writes| [(writes, false), (writes, true)]) {
        let ((log, mut etcd), follower) = (Log::with_keys(format::ETCD_PIECES), &mut Default::default());
        delete_all(&mut etcd).unwrap();
        etcd.put(&put("other", "")).unwrap();
        assert_eq!(log.suffices(writes, || compact(&mut etcd)), writes == 7);
        assert_eq!(log.agreed_keys(&etcd, follower), 0, "after {writes} writes");
        assert_eq!(follower.past_bytes() == 0, writes > 0, "after {writes} writes");
        if has_failover {
            etcd = log.open();
        }
        etcd.put(&put("k-new", "")).unwrap();
        compact(&mut etcd).unwrap();
        assert_eq!((log.agreed_keys(&etcd, follower), etcd.bytes().1), (1, 0));
        assert!(*log.most_records.lock().unwrap() <= 4);
    }
}

#[test]
fn a_revision_is_one_write_until_every_member_can_read_pieces() {
    let (log, mut etcd) = Log::with_keys(format::ETCD_PIECES - 1);
    assert!(log.suffices(1, || delete_all(&mut etcd)));
    assert_eq!(log.agreed_keys(&etcd, &mut Default::default()), 0);
}
