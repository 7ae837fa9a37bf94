//! The engines of a simulated store, and the bugs that can be injected into them.
//!
//! A [`SimDisk`] is a [`MemEngine`], which models what a crash loses. A [`DiskBug`] violates one of its guarantees, so
//! that the crate's tests can prove that an invariant detects it.

use std::panic::RefUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use proto::raft_serverpb::RaftLocalState;
use storage::{Cf, Durability, Engine, Error, MemEngine, Modify, Reader, Result, TableWriter, WriteBatch};

use crate::rng::SeededRng;

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::DiskLie;

/// Creates, finishes, ingests or removes SST files.
pub(crate) type TableChange<'a> = Box<dyn FnOnce() -> Result<()> + 'a>;

/// Gets every change of a [`SimDisk`] that it is attached to, and decides whether to carry it out.
pub(crate) trait DiskInterceptor: Send + Sync + RefUnwindSafe {
    fn write(&self, disk: &SimDisk, batch: WriteBatch, durability: Durability) -> Result<()>;

    fn sync(&self, disk: &SimDisk) -> Result<()> {
        disk.sync_directly()
    }

    fn change_tables(&self, _: &SimDisk, _what: &str, _name: &str, change: TableChange<'_>) -> Result<()> {
        change()
    }
}

/// The name of the change that ingests SST files.
pub(crate) const INGESTED: &str = "ingested";

/// A guarantee that a disk violates on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskBug {
    /// `Sync` returns before anything is durable.
    SyncWithoutSyncing,
    /// A sync that writes nothing itself returns before what was written earlier is durable.
    BarrierWithoutSyncing,
    /// After a crash the raft state's vote is gone.
    ForgetVote,
    /// Apply states are never written: after a crash entries are applied again.
    ForgetApplyState,
}

/// One engine of a simulated store.
#[derive(Clone)]
pub struct SimDisk {
    engine: MemEngine,
    bug: Option<DiskBug>,
    interceptor: Option<Arc<dyn DiskInterceptor>>,
}

impl SimDisk {
    /// An empty disk.
    pub fn new(bug: Option<DiskBug>) -> Self {
        Self { engine: MemEngine::new(), bug, interceptor: None }
    }

    /// Passes all further changes to `interceptor`.
    pub(crate) fn intercept(&mut self, interceptor: impl DiskInterceptor + 'static) {
        assert!(self.interceptor.is_none(), "invariant: a disk has at most one interceptor");
        self.interceptor = Some(Arc::new(interceptor));
    }

    /// A copy of its current contents, without bugs or faults.
    pub fn copied(&self) -> Self {
        Self { engine: self.engine.copied(), bug: None, interceptor: None }
    }

    /// The engine behind it.
    pub fn engine(&self) -> &MemEngine {
        &self.engine
    }

    /// The power fails: handles to this disk fail from now on. Of the un-synced batches a prefix of random length
    /// survives.
    pub fn crash(&self, rng: &mut SeededRng) -> Self {
        let survivors = rng.below(self.engine.unsynced() as u64 + 1) as usize;
        self.crash_to(survivors)
    }

    /// The power fails. Of the un-synced batches the first `survivors` survive.
    pub(crate) fn crash_to(&self, survivors: usize) -> Self {
        let found = Self { engine: self.engine.crash(survivors), ..self.clone() };
        if self.bug == Some(DiskBug::ForgetVote) {
            found.forget_votes();
        }
        found
    }

    /// The value of a record that is certain to survive a crash.
    pub fn durable(&self, cf: Cf, key: &[u8]) -> Option<Bytes> {
        self.engine.durable(cf, key)
    }

    /// Creates, finishes, ingests or removes SST files.
    fn change_tables(&self, what: &str, name: &str, change: impl FnOnce() -> Result<()>) -> Result<()> {
        match &self.interceptor {
            Some(interceptor) => interceptor.change_tables(self, what, name, Box::new(change)),
            None => change(),
        }
    }

    pub(crate) fn write_directly(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        match self.bug {
            Some(DiskBug::SyncWithoutSyncing) => self.engine.write(batch, Durability::Buffered),
            Some(DiskBug::ForgetApplyState) if durability == Durability::Buffered => {
                let mut kept = WriteBatch::new();
                batch.into_ops().into_iter().filter(|op| !is_apply_state(op)).for_each(|op| kept.push(op));
                self.engine.write(kept, durability)
            }
            _ => self.engine.write(batch, durability),
        }
    }

    pub(crate) fn sync_directly(&self) -> Result<()> {
        match self.bug {
            Some(DiskBug::SyncWithoutSyncing | DiskBug::BarrierWithoutSyncing) => Ok(()),
            _ => self.engine.sync(),
        }
    }

    fn forget_votes(&self) {
        let Ok(cursor) = self.engine.cursor(Cf::Default, None, None) else { return };
        let mut batch = WriteBatch::new();
        for (key, value) in pairs(cursor) {
            let Ok(mut state) = RaftLocalState::decode(value) else { continue };
            // Raft states are the records of nine bytes (see raftstore::keys).
            if let (9, Some(hard_state)) = (key.len(), state.hard_state.as_mut()) {
                hard_state.vote = 0;
                batch.put(Cf::Default, key, state.encode_to_vec());
            }
        }
        // If this write fails, the disk merely keeps its votes.
        let _ = self.engine.write(batch, Durability::Sync);
    }
}

/// All pairs under a cursor.
pub fn pairs(mut cursor: impl storage::Cursor) -> Vec<(Bytes, Bytes)> {
    let mut pairs = Vec::new();
    cursor.seek_to_first();
    while cursor.valid() {
        pairs.push((Bytes::copy_from_slice(cursor.key()), Bytes::copy_from_slice(cursor.value())));
        cursor.next();
    }
    pairs
}

impl Reader for SimDisk {
    type Cursor<'a> = <MemEngine as Reader>::Cursor<'a>;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(cf, key)
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        self.engine.cursor(cf, lower, upper)
    }
}

impl Engine for SimDisk {
    type Snapshot = <MemEngine as Engine>::Snapshot;
    type TableWriter = SimTableWriter;

    fn snapshot(&self) -> Self::Snapshot {
        self.engine.snapshot()
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        match &self.interceptor {
            Some(interceptor) => interceptor.write(self, batch, durability),
            None => self.write_directly(batch, durability),
        }
    }

    fn sync(&self) -> Result<()> {
        self.interceptor.as_ref().map_or_else(|| self.sync_directly(), |interceptor| interceptor.sync(self))
    }

    fn table_writer(&self, name: &str, cf: Cf) -> Result<Self::TableWriter> {
        let mut inner = None;
        self.change_tables("created", name, || {
            inner = Some(self.engine.table_writer(name, cf)?);
            Ok(())
        })?;
        Ok(SimTableWriter { inner: inner.ok_or(Error::Stopped)?, disk: self.clone(), name: name.to_owned() })
    }

    fn check_tables(&self, name: &str, cf: Cf) -> Result<()> {
        self.engine.check_tables(name, cf)
    }

    fn ingest(&self, name: &str, cfs: &[Cf]) -> Result<()> {
        cfs.iter().try_for_each(|cf| self.engine.check_tables(name, *cf))?;
        // A crash may come between two column families.
        cfs.iter().try_for_each(|cf| {
            self.change_tables(INGESTED, name, || match self.bug {
                Some(DiskBug::SyncWithoutSyncing) => {
                    self.engine.write(self.engine.ingestion(name, &[*cf])?, Durability::Buffered)
                }
                _ => self.engine.ingest(name, &[*cf]),
            })
        })
    }

    fn remove_tables(&self, name: &str) -> Result<()> {
        self.change_tables("removed", name, || self.engine.remove_tables(name))
    }

    fn table_names(&self) -> Result<Vec<String>> {
        self.engine.table_names()
    }

    fn approximate_size(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<u64> {
        self.engine.approximate_size(cf, lower, upper)
    }
}

/// Writes SST files for a simulated disk.
pub struct SimTableWriter {
    inner: <MemEngine as Engine>::TableWriter,
    disk: SimDisk,
    name: String,
}

impl TableWriter for SimTableWriter {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.inner.put(key, value)
    }

    fn finish(self) -> Result<()> {
        let Self { inner, disk, name } = self;
        disk.change_tables("finished", &name, || inner.finish())
    }
}

fn is_apply_state(op: &Modify) -> bool {
    matches!(op, Modify::Put { cf: Cf::Raft, key, .. } if key.first() == Some(&0x03))
}
