//! Keeps a store stopped until it may reset its Raft log. [`Clearance`] decides; this module talks to the scheduler.
//!
//! Owner: the start-up task. Invariant: it writes nothing to the data directory.

use std::path::Path;
use std::time::Duration;

use client::{Error as SchedulerError, SchedulerClient};
use futures_util::{StreamExt, stream};
use proto::featurepb::StoreReport;
use proto::metapb::Store;
use proto::pdpb::StoreStats;
use raftstore::ext::recovery::clearance::Clearance;
use slog::{Logger, error};
use storage::engine::folder::ACCEPT_LOSS;
use tokio::time::Instant;

use super::bootstrap::scheduler_error;
use super::scheduler_link::ask_region;
use super::starts::Starts;
use crate::config::Config;
use crate::status::Readiness;
use crate::{Error, Result};

const POLL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(30);
const CONCURRENT_LOOKUPS: usize = 16;

/// The consent is a file in the data directory, not in an engine's. There it would let a shortened log open, and its
/// replicas vote.
pub(super) fn is_loss_accepted(data: &Path) -> bool {
    data.join(ACCEPT_LOSS).exists()
}

/// What a starting store needs to get a repair cleared.
pub(super) struct Gate<'a> {
    pub(super) store_id: u64,
    pub(super) config: &'a Config,
    pub(super) scheduler: &'a SchedulerClient,
    pub(super) readiness: Readiness,
    pub(super) log: &'a Logger,
}

impl Gate<'_> {
    /// Waits until no region needs the affected replicas, or the operator accepts the loss.
    ///
    /// # Errors
    /// Waiting is futile: a region has no other replica, the store was removed, or the directory is an old copy.
    pub(super) async fn wait(&self, mut clearance: Clearance, damage: &str) -> Result<()> {
        let data = &self.config.storage.data_dir;
        let remedy = format!(
            "Nothing was changed: to lose no data, restore the files and restart the store. If they are gone, restore \
             a backup, or copy the data directory and create the file {} on every affected store, to continue from \
             the highest applied state, without the writes that only the lost logs had",
            data.join(ACCEPT_LOSS).display()
        );
        let refuse =
            |cause: &str| Error::DataDir { path: data.clone(), reason: format!("{damage}, and {cause}. {remedy}") };
        let (starts, mut next_line) = (Starts::of(data), Instant::now());
        while let Some(first) = clearance.pending().first().filter(|_| !is_loss_accepted(data)) {
            if let Some(sole) = clearance.pending().iter().find(|region| region.peers.len() == 1) {
                return Err(refuse(&format!("region {} has no other replica", sole.id)));
            }
            let reason = format!(
                "{damage}. The store repairs itself once the quorums of its regions have removed the affected replicas \
                 (left: {}, such as that of region {}). If this lasts, start all stores and run `tinykv-ctl health`. \
                 {remedy}",
                clearance.pending().len(),
                first.id
            );
            self.readiness.set_not_ready(reason.clone());
            let polled = match self.last_incarnation().await {
                Ok(last) if last != 0 && starts.are_there() && !starts.have(last)? => {
                    return Err(refuse("the store has run since this data directory was copied"));
                }
                Ok(last) => self.poll(&mut clearance, last, starts.newest_timestamp()?).await,
                Err(error) => Err(error),
            };
            if let Err(removed @ SchedulerError::StoreTombstone { .. }) = polled {
                return Err(scheduler_error(removed));
            }
            if Instant::now() >= next_line {
                next_line = Instant::now() + LOG_INTERVAL;
                error!(self.log, "waiting for a quorum before repairing the store"; "reason" => reason,
                    "scheduler" => polled.map_or_else(|error| error.to_string(), |()| "responds".to_owned()));
            }
            if !clearance.pending().is_empty() {
                logging::supervisor::started();
                tokio::time::sleep(POLL).await;
            }
        }
        if !clearance.pending().is_empty() {
            error!(
                self.log,
                "repairing the store without a quorum, because its data directory has the file ACCEPT_LOSS"
            );
        }
        self.readiness.set_not_ready("starting: repairing the data directory");
        Ok(())
    }

    /// The last start of this store that the scheduler knows, or 0.
    pub(super) async fn last_incarnation(&self) -> client::Result<u64> {
        match self.scheduler.get_store(self.store_id).await {
            Err(SchedulerError::StoreNotFound { .. }) => Ok(0),
            store => Ok(store?.incarnation),
        }
    }

    /// Reports in the name of the last start. A new one would make the files that are put back look outdated.
    async fn poll(&self, clearance: &mut Clearance, incarnation: u64, newest_timestamp: u64) -> client::Result<()> {
        let look_up = |region| async move { ask_region(self.scheduler, &region).await };
        let regions = clearance.pending().to_vec();
        let mut records = stream::iter(regions).map(look_up).buffer_unordered(CONCURRENT_LOOKUPS);
        while let Some(known) = records.next().await {
            clearance.on_region_known(&known?);
        }
        let stats = StoreStats { incarnation, newest_timestamp, ..clearance.heartbeat() };
        match self.scheduler.store_heartbeat(stats).await {
            // A rebuilt scheduler knows only the stores that were running.
            Err(SchedulerError::StoreNotFound { .. }) => {
                let (id, address) = (self.store_id, self.config.server.public_addr().to_owned());
                // A store that cannot tell must not enable exact splits.
                let report = StoreReport {
                    store_id: id,
                    format: proto::format::CURRENT,
                    has_v1_transactions: true,
                    ..Default::default()
                };
                self.scheduler.report_store(report).await?;
                self.scheduler.put_store(Store { id, address, ..Default::default() }).await
            }
            sent => sent.map(drop),
        }
    }
}
