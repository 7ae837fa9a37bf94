//! Pessimistic locks that only the leader of a region has.
//!
//! Such a lock keeps others away from a key until its transaction says what it writes. If it gets lost, nothing that was promised to anybody is
//! broken: the prewrite looks whether somebody has written the key meanwhile, and is refused then. So locking a key need not wait for a majority,
//! nor for a disk.
//!
//! | | |
//! |---|---|
//! | the leader locks a key | the lock stays here |
//! | anything is written to the lock of such a key | it goes into the log, and the lock here ends with that |
//! | the leadership is handed over, or the region is split | the locks go into the log first; until that is over, new ones do as well |
//! | the leader is deposed, or crashes | the locks are lost |
//!
//! A lock that is here counts, whatever the engine says of the key.
//!
//! Commands take their keys' latches before they look here, look here before they take their snapshot, and believe what they have seen only if the
//! snapshot is of the same term: so a lock that moves into the log is seen in one of the two places, and one that was lost in none.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use proto::kvrpcpb::Context;

use crate::mvcc::{LockRecord, LockRecords};
use crate::{Cf, Modify};

/// Bytes that the locks of a region may take: they have to fit into an entry of the log.
const REGION_BYTES: usize = 512 << 10;

/// Bytes that a lock takes beside its key and its record.
const OVERHEAD: usize = 128;

/// The locks of one store. Clones share everything.
#[derive(Clone, Debug, Default)]
pub struct InMemoryLocks(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Bytes for all regions; with 0 all locks go into the log.
    capacity: usize,
    /// Bytes that are taken. As a rule there are no such locks, and nobody has to look further.
    taken: AtomicUsize,
    /// How many were ever kept here.
    kept: AtomicU64,
    regions: Mutex<BTreeMap<u64, Led>>,
}

/// A region that this store leads.
#[derive(Debug)]
struct Led {
    term: u64,
    /// That of its epoch.
    version: u64,
    /// Whether new locks stay here.
    is_open: bool,
    locks: BTreeMap<Bytes, InMemory>,
    bytes: usize,
}

#[derive(Debug)]
struct InMemory {
    record: Bytes,
    /// The log has it as well.
    is_logged: bool,
}

/// Locks as they were when somebody looked.
pub(crate) struct Seen {
    term: u64,
    locks: LockRecords,
}

impl Seen {
    /// Those that count together with a snapshot of this term.
    pub(crate) fn in_term(self, term: u64) -> LockRecords {
        if self.term == term { self.locks } else { LockRecords::new() }
    }
}

impl InMemoryLocks {
    /// Room for so many bytes of locks.
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Shared { capacity, ..Shared::default() }))
    }

    fn regions(&self) -> MutexGuard<'_, BTreeMap<u64, Led>> {
        self.0.regions.lock().expect("invariant: the lock is not poisoned")
    }

    /// The locks on these encoded keys; without keys all of the region.
    pub(crate) fn snapshot(&self, region_id: u64, keys: &[Bytes]) -> Seen {
        let nothing = Seen { term: 0, locks: LockRecords::new() };
        if self.0.taken.load(Ordering::Acquire) == 0 {
            return nothing;
        }
        let regions = self.regions();
        let Some(led) = regions.get(&region_id) else { return nothing };
        let locks = match keys {
            [] => led.locks.iter().map(|(key, lock)| (key.clone(), lock.record.clone())).collect(),
            _ => keys.iter().filter_map(|key| Some((key.clone(), led.locks.get(key)?.record.clone()))).collect(),
        };
        Seen { term: led.term, locks }
    }

    /// Keeps the locks that `changes` put, all of them or none. The term in `ctx` is that of the snapshot on which they stand. False if they have
    /// to go into the log.
    pub(crate) fn keep(&self, ctx: &Context, changes: &[Modify]) -> bool {
        // Other holders depend on the record of a shared lock.
        let is_shared = |change: &Modify| matches!(change, Modify::Put { value, .. } if !LockRecord::is_plain(value));
        if self.0.capacity == 0 || changes.iter().any(is_shared) {
            return false;
        }
        let (mut regions, version) = (self.regions(), ctx.region_epoch.unwrap_or_default().version);
        let is_current = |led: &&mut Led| led.is_open && (led.term, led.version) == (ctx.term, version);
        let Some(led) = regions.get_mut(&ctx.region_id).filter(|led| is_current(led)) else { return false };
        let bytes: usize = changes.iter().map(size).sum();
        let taken = self.0.taken.load(Ordering::Relaxed);
        if led.bytes + bytes > REGION_BYTES || taken + bytes > self.0.capacity {
            return false;
        }
        for change in changes {
            let Modify::Put { cf: Cf::Lock, key, value } = change else {
                unreachable!("invariant: a command that uses in-memory locks only puts locks")
            };
            self.0.remove(led, key);
            self.0.put(led, key.clone(), value.clone());
        }
        self.0.kept.fetch_add(changes.len() as u64, Ordering::Relaxed);
        true
    }

    /// This store leads a region from now on, or the region has got other bounds under its lead. What was here before is lost, or in the log.
    pub fn lead(&self, region_id: u64, term: u64, version: u64) {
        self.end(region_id);
        let led = Led { term, version, is_open: true, locks: BTreeMap::new(), bytes: 0 };
        self.regions().insert(region_id, led);
    }

    /// This store does not lead the region any more.
    pub fn end(&self, region_id: u64) {
        if let Some(led) = self.regions().remove(&region_id) {
            self.0.taken.fetch_sub(led.bytes, Ordering::AcqRel);
        }
    }

    /// Which locks of a region these changes replace.
    pub fn replaced_by(&self, region_id: u64, changes: &[Modify]) -> Vec<Bytes> {
        if self.0.taken.load(Ordering::Acquire) == 0 {
            return Vec::new();
        }
        let regions = self.regions();
        let Some(led) = regions.get(&region_id).filter(|led| !led.locks.is_empty()) else { return Vec::new() };
        let mut replaced = Vec::new();
        for change in changes.iter().filter(|change| change.cf() == Cf::Lock) {
            match change {
                Modify::Put { key, .. } | Modify::Delete { key, .. } => {
                    replaced.extend(led.locks.contains_key(key).then(|| key.clone()));
                }
                Modify::DeleteRange { start, end, .. } => {
                    let locks = led.locks.range::<Bytes, _>(start..).map(|(key, _)| key);
                    replaced.extend(locks.take_while(|key| end.is_empty() || *key < end).cloned());
                }
            }
        }
        replaced
    }

    /// The log has something newer than these locks.
    pub fn forget(&self, region_id: u64, keys: &[Bytes]) {
        if keys.is_empty() {
            return;
        }
        if let Some(led) = self.regions().get_mut(&region_id) {
            keys.iter().for_each(|key| self.0.remove(led, key));
        }
    }

    /// From now on all locks of the region go into the log. Returns what has to be written there for those that are only here.
    pub fn close(&self, region_id: u64, term: u64) -> Vec<Modify> {
        let mut regions = self.regions();
        let Some(led) = regions.get_mut(&region_id).filter(|led| led.term == term) else { return Vec::new() };
        led.is_open = false;
        let write = |(key, lock): (&Bytes, &mut InMemory)| {
            let is_logged = std::mem::replace(&mut lock.is_logged, true);
            (!is_logged).then(|| Modify::Put { cf: Cf::Lock, key: key.clone(), value: lock.record.clone() })
        };
        led.locks.iter_mut().filter_map(write).collect()
    }

    /// How many locks were kept here so far, each time that one was taken or renewed.
    pub fn kept(&self) -> u64 {
        self.0.kept.load(Ordering::Relaxed)
    }

    /// New locks stay here again.
    pub fn open(&self, region_id: u64) {
        if let Some(led) = self.regions().get_mut(&region_id) {
            led.is_open = true;
        }
    }
}

/// What a lock takes.
fn size(change: &Modify) -> usize {
    change.size_bytes() + OVERHEAD
}

impl Shared {
    fn put(&self, led: &mut Led, key: Bytes, record: Bytes) {
        let bytes = key.len() + record.len() + OVERHEAD;
        led.bytes += bytes;
        self.taken.fetch_add(bytes, Ordering::AcqRel);
        led.locks.insert(key, InMemory { record, is_logged: false });
    }

    fn remove(&self, led: &mut Led, key: &Bytes) {
        if let Some(lock) = led.locks.remove(key) {
            let bytes = key.len() + lock.record.len() + OVERHEAD;
            led.bytes -= bytes;
            self.taken.fetch_sub(bytes, Ordering::AcqRel);
        }
    }
}
