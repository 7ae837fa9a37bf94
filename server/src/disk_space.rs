//! Room on the disk, watched so that a full one ends nothing.
//!
//! An engine that cannot write its log stops the store, and a store that has stopped frees no room. So a reserve is kept
//! (`storage.reserve-space`):
//!
//! | free | what this store does |
//! |---|---|
//! | more than the reserve | everything |
//! | less | all but writes of new values ([`storage::space`]), which are rejected with `DiskFull` |
//! | less than a quarter of it | reads; as a follower it takes no entries and no snapshots, and catches up later |
//!
//! The reserve is for what goes on meanwhile: deletes are written before they free anything, and so are compactions. Nobody has to start
//! anything again when there is room.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use proto::kvrpcpb;
use proto::metapb::Peer;
use slog::{Logger, error, info, warn};
use storage::txn::concurrency::Concurrency;
use storage::txn::in_memory_locks::InMemoryLocks;
use storage::{CasOutcome, CompareAndSwap, Error, Held, Modify, RegionReader, Result, Storage};

use crate::metrics::Metrics;
use crate::stop::StopSignal;

/// How often the disk is asked. The reserve has to last for what is written in between.
const INTERVAL: Duration = Duration::from_millis(500);

/// The most that has to be free beyond a limit until what was refused is taken again.
const SLACK: u64 = 64 << 20;

/// How much may still be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Room {
    Enough,
    /// Only what frees room.
    Low,
    Gone,
}

/// What is known of the disk's room. Clones share it.
#[derive(Clone, Debug)]
pub struct DiskSpace {
    room: Arc<AtomicU8>,
    reserve: u64,
}

impl DiskSpace {
    /// Watches the disk that `folder` is on until `stop`. It has to keep `reserve` bytes free; 0 = it is not watched.
    pub fn watch(folder: &Path, reserve: u64, metrics: Arc<Metrics>, stop: StopSignal, log: &Logger) -> Self {
        let space = Self { room: Arc::new(AtomicU8::new(Room::Enough as u8)), reserve };
        metrics.disk_reserve.set(i64::try_from(reserve).unwrap_or(i64::MAX));
        if reserve > 0 {
            space.look(folder, &metrics, log);
            tokio::spawn(space.clone().keep_looking(folder.to_path_buf(), metrics, stop, log.clone()));
        }
        space
    }

    async fn keep_looking(self, folder: PathBuf, metrics: Arc<Metrics>, stop: StopSignal, log: Logger) {
        let stopped = stop.stopped();
        tokio::pin!(stopped);
        while tokio::time::timeout(INTERVAL, &mut stopped).await.is_err() {
            self.look(&folder, &metrics, &log);
        }
    }

    fn look(&self, folder: &Path, metrics: &Metrics, log: &Logger) {
        let free = match rustix::fs::statvfs(folder) {
            Ok(disk) => disk.f_bavail.saturating_mul(disk.f_frsize),
            Err(error) => return warn!(log, "cannot read the free disk space"; "error" => %error),
        };
        metrics.disk_free.set(i64::try_from(free).unwrap_or(i64::MAX));
        let before = self.room();
        let now = next(before, free, self.reserve);
        self.room.store(now as u8, Ordering::Relaxed);
        if now == before {
            return;
        }
        match now {
            Room::Enough => info!(log, "disk space has recovered, accepting writes"; "free_bytes" => free),
            Room::Low => error!(log, "the disk is almost full, rejecting new values"; "free_bytes" => free,
                "reserve_bytes" => self.reserve, "data_dir" => %folder.display()),
            Room::Gone => error!(log, "the disk is full, accepting only reads"; "free_bytes" => free,
                "reserve_bytes" => self.reserve, "data_dir" => %folder.display()),
        }
    }

    fn room(&self) -> Room {
        match self.room.load(Ordering::Relaxed) {
            room if room == Room::Enough as u8 => Room::Enough,
            room if room == Room::Low as u8 => Room::Low,
            _ => Room::Gone,
        }
    }

    /// Whether entries and snapshots of other leaders can be taken.
    pub fn takes_entries(&self) -> bool {
        self.room() != Room::Gone
    }

    /// Whether a client's write can be taken.
    ///
    /// # Errors
    /// [`Error::DiskFull`] with the remedy.
    fn check(&self, adds_data: bool) -> Result<()> {
        let (limit, remedy) = match self.room() {
            Room::Low if adds_data => (self.reserve, "delete data or free disk space"),
            Room::Gone => (self.reserve / 4, "free disk space, or restart it with a lower storage.reserve-space"),
            Room::Enough | Room::Low => return Ok(()),
        };
        Err(Error::DiskFull { message: format!("less than {limit} bytes are free on this store's disk; {remedy}") })
    }
}

/// What `free` bytes mean. What was refused is taken again only when a little more than needed is free, or the answers would change with every
/// compaction.
fn next(before: Room, free: u64, reserve: u64) -> Room {
    let is_above = |limit: u64, was_above: bool| free >= if was_above { limit } else { limit + (limit / 8).min(SLACK) };
    if is_above(reserve, before == Room::Enough) {
        Room::Enough
    } else if is_above(reserve / 4, before != Room::Gone) {
        Room::Low
    } else {
        Room::Gone
    }
}

/// A storage that refuses what there is no room for.
#[derive(Clone)]
pub struct Roomy<S> {
    inner: S,
    space: DiskSpace,
}

impl<S: Storage> Roomy<S> {
    /// `inner`, as long as there is room.
    pub fn new(inner: S, space: DiskSpace) -> Self {
        Self { inner, space }
    }
}

impl<S: Storage> Storage for Roomy<S> {
    type Reader = S::Reader;

    async fn reader(&self, ctx: &kvrpcpb::Context) -> Result<RegionReader<S::Reader>> {
        self.inner.reader(ctx).await
    }

    async fn replica_reader(&self, ctx: &kvrpcpb::Context, ts: u64) -> Result<RegionReader<S::Reader>> {
        self.inner.replica_reader(ctx, ts).await
    }

    fn own_reader(&self, ctx: &kvrpcpb::Context) -> Result<Option<RegionReader<S::Reader>>> {
        self.inner.own_reader(ctx)
    }

    fn together(&self) -> Self {
        Self { inner: self.inner.together(), space: self.space.clone() }
    }

    fn in_flashback(&self, start_ts: u64) -> Self {
        Self { inner: self.inner.in_flashback(start_ts), space: self.space.clone() }
    }

    async fn close_to_others(&self, ctx: &kvrpcpb::Context, flashback: Option<u64>) -> Result<()> {
        self.inner.close_to_others(ctx, flashback).await
    }

    async fn write_holding(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>, held: Held) -> Result<()> {
        self.space.check(storage::space::adds_data(ctx, &modifies))?;
        self.inner.write_holding(ctx, modifies, held).await
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.space.check(true)?;
        self.inner.compare_and_swap(ctx, cas).await
    }

    fn in_memory_locks(&self) -> InMemoryLocks {
        self.inner.in_memory_locks()
    }

    fn concurrency(&self) -> Concurrency {
        self.inner.concurrency()
    }

    fn features(&self) -> storage::Features {
        self.inner.features()
    }

    fn on_damage(&self, region_id: u64, peer: Peer, error: Error) -> Error {
        self.inner.on_damage(region_id, peer, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_is_taken_again_only_when_there_is_clearly_room() {
        let rooms = |before, steps: &[u64]| {
            let mut room = before;
            steps.iter().map(|free| (room = next(room, *free, 800), room).1).collect::<Vec<_>>()
        };
        use Room::{Enough, Gone, Low};
        assert_eq!(
            rooms(Enough, &[5000, 800, 799, 850, 899, 900, 800]),
            [Enough, Enough, Low, Low, Low, Enough, Enough]
        );
        assert_eq!(rooms(Enough, &[199, 210, 225, 200, 5000]), [Gone, Gone, Low, Low, Enough]);
    }

    #[test]
    fn a_full_disk_takes_what_frees_it_as_long_as_that_can_be_written() {
        let space = DiskSpace { room: Arc::new(AtomicU8::new(Room::Low as u8)), reserve: 7 };
        assert!(matches!(space.check(true), Err(Error::DiskFull { message }) if message.contains("less than 7 bytes")));
        assert!(space.check(false).is_ok() && space.takes_entries());
        space.room.store(Room::Gone as u8, Ordering::Relaxed);
        assert!(space.check(false).is_err() && !space.takes_entries());
    }
}
