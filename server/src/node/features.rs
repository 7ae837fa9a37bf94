//! The store's report to `featurepb.Features`, and the features that it learns from the response.
//!
//! Owner: one task per store. Invariant: the store reports only after its directory has the current format, so an older
//! program cannot take the place of a store that the scheduler counts as upgraded.

use std::time::Duration;

use client::SchedulerClient;
use proto::featurepb::{SplitLimits, StoreReport};
use proto::kvrpcpb::Context;
use proto::{format, keyspace};
use raftstore::Router;
use slog::{Logger, debug};
use storage::kv::AnyStorage;
use storage::txn::TxnStore;
use storage::{Cf, Cursor, Engine, Reader};
use tokio::runtime::Handle;

use super::garbage::context_of;
use crate::stop::StopSignal;

const INTERVAL: Duration = Duration::from_secs(1);
/// The split limits are repeated with one report in this many, because a new scheduler leader lacks them.
const REPORTS_PER_LIMITS: u32 = 10;

/// What a store can report before its regions run. Every transactional key counts as one of API V1 unless its prefix
/// is a keyspace's.
pub(super) fn first_report(store_id: u64, kv: &impl Reader) -> StoreReport {
    // A store that cannot tell must not enable exact splits.
    let has_v1_transactions = has_v1_transactions(kv, |_| false).unwrap_or(true);
    StoreReport { store_id, format: format::CURRENT, has_v1_transactions, ..Default::default() }
}

/// See the module.
pub(super) struct Reporter<S, E: Engine> {
    pub(super) store_id: u64,
    pub(super) split_limits: SplitLimits,
    pub(super) kv: E,
    pub(super) router: Router<E>,
    pub(super) store: TxnStore<S>,
    pub(super) scheduler: SchedulerClient,
    pub(super) log: Logger,
}

impl<S: AnyStorage, E: Engine> Reporter<S, E> {
    /// Reports until `stop`.
    pub(super) async fn run(self, stop: StopSignal) {
        let report_forever = async {
            let mut wants_safe_ts = false;
            let mut until_limits = 0_u32;
            loop {
                match self.scheduler.report_store(self.report(wants_safe_ts).await).await {
                    Ok(features) => {
                        self.router.features().set(features.format, features.exact_splits);
                        until_limits = until_limits.saturating_sub(1);
                        if until_limits == 0
                            && features.format > format::SECOND
                            && self.scheduler.report_split_limits(self.store_id, self.split_limits).await.is_ok()
                        {
                            until_limits = REPORTS_PER_LIMITS;
                        }
                        let was_wanted = std::mem::replace(&mut wants_safe_ts, features.wants_safe_ts);
                        if wants_safe_ts && !was_wanted {
                            continue;
                        }
                    }
                    Err(error) => debug!(self.log, "cannot fetch the cluster's features"; "error" => %error),
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = report_forever => {}
            () = stop.stopped() => {}
        }
    }

    async fn report(&self, wants_safe_ts: bool) -> StoreReport {
        let (kv, router) = (self.kv.clone(), self.router.clone());
        let is_in_v1_region = move |key: &[u8]| {
            let next = [key, &[0]].concat();
            router.meta().lock().overlapping(key, &next).any(|region| keyspace::of_region(region).is_none())
        };
        let found = tokio::task::spawn_blocking(move || has_v1_transactions(&kv, is_in_v1_region)).await;
        StoreReport {
            store_id: self.store_id,
            format: format::CURRENT,
            has_v1_transactions: !matches!(found, Ok(Ok(false))),
            unsplittable_regions: self.router.unsplittable_regions(),
            unheard_stores: self.router.unheard_stores(),
            safe_ts: if wants_safe_ts { self.safe_ts().await } else { 0 },
        }
    }

    /// The timestamp up to which all replicas of this store are resolved, or 0.
    async fn safe_ts(&self) -> u64 {
        let regions: Vec<Context> = self.router.statuses().iter().map(context_of).collect();
        if self.store.track_resolved(&regions) == 0 {
            // The resolver's next round may be a second away. A round that fails leaves the result at 0.
            let (store, runtime) = (self.store.clone(), Handle::current());
            let round = move || runtime.block_on(async { tokio::time::timeout(INTERVAL, store.resolve()).await });
            drop(tokio::task::spawn_blocking(round).await);
        }
        self.store.track_resolved(&regions)
    }
}

/// Whether the engine has a commit record outside all keyspaces. It seeks once per keyspace.
fn has_v1_transactions(kv: &impl Reader, is_in_v1_region: impl Fn(&[u8]) -> bool) -> storage::Result<bool> {
    let mut cursor = kv.cursor(Cf::Write, None, None)?;
    cursor.seek_to_first();
    while cursor.valid() {
        match keyspace::of_key(cursor.key()).filter(|_| !is_in_v1_region(cursor.key())) {
            Some((mode, id)) => cursor.seek(&mode.bounds(id).1),
            None => return Ok(true),
        }
    }
    cursor.status().map(|()| false)
}

#[cfg(test)]
mod tests {
    use storage::mvcc::Key;
    use storage::{Durability, MemEngine, WriteBatch};

    use super::*;

    #[test]
    fn only_commit_records_outside_keyspaces_count() {
        let engine = MemEngine::new();
        let put = |cf, key: &[u8]| {
            let mut batch = WriteBatch::new();
            batch.put(cf, Key::new(key).at(5), "");
            engine.write(batch, Durability::Sync).unwrap();
        };
        put(Cf::Raw, b"a");
        put(Cf::Write, b"x\0\0\0a");
        put(Cf::Write, b"x\0\0\x01");
        assert_eq!(has_v1_transactions(&engine, |_| false), Ok(false));
        assert_eq!(has_v1_transactions(&engine, |key| key.starts_with(b"x\0\0\x01")), Ok(true));
        put(Cf::Write, b"xylophone");
        assert!(first_report(1, &engine).has_v1_transactions);
    }
}
