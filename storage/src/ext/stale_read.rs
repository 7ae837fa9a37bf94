//! Stale reads: a replica serves a read at a slightly old timestamp without contacting the leader.
//!
//! A region is *resolved* up to a timestamp if the replica has every commit up to it, and no more can come. Every
//! second ([`TxnStore::resolve`]) a store takes a timestamp and makes a follower read of the region. Afterwards:
//!
//! - The snapshot has the versions or the locks of each transaction that commits up to that timestamp.
//! - A later prewrite commits above it: its commit timestamp is issued later, or is above `max_ts`
//!   ([`async_commit`](super::async_commit)). Pessimistic locks do not matter, because a prewrite must follow them.
//!
//! So the region is resolved up to its oldest lock, or else up to the timestamp. That holds under any leader and in
//! every later snapshot of this store. A reader therefore looks up the resolved timestamp before it takes its snapshot,
//! whose locks then belong to transactions that commit later or never.
//!
//! Only regions with stale reads are tracked; others cost nothing and may hibernate. A region's first stale read fails
//! with `DataIsNotReady`, and official clients retry on the leader.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use futures_util::future::join_all;
use proto::errorpb;
use proto::kvrpcpb::Context;

use crate::ext::Replica;
use crate::kv::{AnyStorage, ReadFrom};
use crate::mvcc::LockRecords;
use crate::txn::TxnStore;
use crate::txn::commands::visit_locks;
use crate::{Error, RegionReader, Result};

/// A region is no longer tracked after this many rounds without a read.
const ROUNDS: u32 = 60;

/// The tracked regions of a store. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Resolved(Arc<Mutex<BTreeMap<u64, Region>>>);

#[derive(Default)]
struct Region {
    /// The resolved timestamp.
    ts: u64,
    /// The keys for which that holds. A merge adds keys that may be resolved less far.
    range: (Bytes, Bytes),
    /// The version of the region with that range.
    version: u64,
    /// The region's epoch and peer, from the last rejected read.
    ctx: Context,
    rounds_left: u32,
}

/// Whether a region lies inside a range.
fn covers<R>((start, end): &(Bytes, Bytes), region: &RegionReader<R>) -> bool {
    *start <= region.start_key && (end.is_empty() || (!region.end_key.is_empty() && region.end_key <= *end))
}

impl Resolved {
    fn regions(&self) -> MutexGuard<'_, BTreeMap<u64, Region>> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }

    /// A region's resolved timestamp, or 0, and the keys for which it holds.
    fn get(&self, region_id: u64) -> (u64, (Bytes, Bytes)) {
        self.regions().get_mut(&region_id).map_or_else(Default::default, |region| {
            region.rounds_left = ROUNDS;
            (region.ts, region.range.clone())
        })
    }

    /// Starts or continues tracking a local region.
    fn track(&self, ctx: &Context) {
        let Context { region_id, region_epoch, peer, .. } = *ctx;
        let mut regions = self.regions();
        let region = regions.entry(region_id).or_default();
        region.ctx = Context { region_id, region_epoch, peer, replica_read: true, ..Context::default() };
        region.rounds_left = ROUNDS;
    }

    /// The regions to resolve in the next round.
    fn next_round(&self) -> Vec<Context> {
        let mut regions = self.regions();
        regions.retain(|_, region| {
            region.rounds_left = region.rounds_left.saturating_sub(1);
            region.rounds_left > 0
        });
        regions.values().map(|region| region.ctx.clone()).collect()
    }

    fn advance<R>(&self, ctx: &Context, ts: u64, read: &RegionReader<R>) {
        if let Some(region) = self.regions().get_mut(&ctx.region_id) {
            region.version = ctx.region_epoch.unwrap_or_default().version;
            region.ts = if covers(&region.range, read) { region.ts.max(ts) } else { ts };
            region.range = (read.start_key.clone(), read.end_key.clone());
        }
    }
}

impl<S: AnyStorage> TxnStore<S> {
    /// The lowest resolved timestamp of the tracked regions; 0 if there is none.
    pub fn safe_ts(&self) -> u64 {
        self.ext.resolved.regions().values().map(|region| region.ts).filter(|ts| *ts > 0).min().unwrap_or(0)
    }

    /// Keeps these regions resolved, as a stale read of each would. Returns the timestamp up to which all of them are
    /// resolved; 0 if one is not resolved yet, or if there are none.
    pub fn track_resolved(&self, regions: &[Context]) -> u64 {
        let track = |ctx: &Context| {
            self.ext.resolved.track(ctx);
            let (regions, version) = (self.ext.resolved.regions(), ctx.region_epoch.unwrap_or_default().version);
            regions.get(&ctx.region_id).filter(|region| region.version == version).map_or(0, |region| region.ts)
        };
        regions.iter().map(track).min().unwrap_or(0)
    }

    /// A snapshot of the local replica, if it is resolved up to `ts`.
    pub(crate) fn stale_reader(&self, ctx: &Context, ts: u64) -> Result<RegionReader<S::Reader>> {
        // Before the snapshot: that may lack what was resolved after it.
        let (resolved, range) = self.ext.resolved.get(ctx.region_id);
        let region = self.storage.replica().local_reader(ctx)?;
        let resolved = if region.as_ref().is_none_or(|region| covers(&range, region)) { resolved } else { 0 };
        match region {
            Some(region) if ts <= resolved => Ok(region),
            region => {
                if region.is_some() {
                    self.ext.resolved.track(ctx);
                }
                Err(not_resolved(ctx, ts, resolved))
            }
        }
    }

    /// Advances the resolved timestamps of the tracked regions, if there are any. A region whose leader does not
    /// respond keeps its timestamp.
    ///
    /// # Errors
    /// The store cannot get a timestamp.
    pub async fn resolve(&self) -> Result<()> {
        let regions = self.ext.resolved.next_round();
        if regions.is_empty() {
            return Ok(());
        }
        let ts = self.ext.concurrency.new_timestamp().await?;
        let reads = regions.iter().map(|ctx| async move {
            match self.resolved_up_to(ctx, ts).await {
                Ok((resolved, region)) => self.ext.resolved.advance(ctx, resolved, &region),
                Err(error) => _ = super::hooks::on_error(&self.storage, ctx, error),
            }
        });
        join_all(reads).await;
        Ok(())
    }

    /// Reads a region at `ts`, and returns its resolved timestamp.
    async fn resolved_up_to(&self, ctx: &Context, ts: u64) -> Result<(u64, RegionReader<S::Reader>)> {
        self.wait_for_commits(ctx.region_id, ts).await;
        let (region, mut resolved) = (self.storage.reader(ctx, ReadFrom::Replica { ts }).await?, ts);
        visit_locks((&region, &LockRecords::new()), (b"", b""), |_, lock| {
            if lock.changes_value() {
                resolved = resolved.min(lock.start_ts.max(lock.min_commit_ts).saturating_sub(1));
            }
            Ok(true)
        })?;
        Ok((resolved, region))
    }
}

/// This replica may still miss commits at or before `ts`. The client retries on the leader.
pub(crate) fn not_resolved(ctx: &Context, ts: u64, safe_ts: u64) -> Error {
    let (region_id, peer_id) = (ctx.region_id, ctx.peer.unwrap_or_default().id);
    let message = format!(
        "region {region_id} is not ready for a stale read at timestamp {ts}: its resolved timestamp is {safe_ts}"
    );
    let data_is_not_ready = Some(errorpb::DataIsNotReady { region_id, peer_id, safe_ts });
    Error::Region(Box::new(errorpb::Error { message, data_is_not_ready, ..Default::default() }))
}
