//! Drives the deletion of expired raw keys ([`raftstore::ext::expiry`]).
//!
//! Invariant: a key is deleted only after it has expired by both the store's and the scheduler's clock. A deletion is
//! final, so one clock that is far ahead must not cause it.

use std::cell::Cell;

use raftstore::ext::expiry::{Expirer, Sweep};
use slog::debug;
use storage::Engine;
use storage::kv::AnyStorage;
use storage::mvcc::physical;

use crate::{
    Event, Host, Rounds,
    jobs::{Jobs, Pace},
};

impl<H: Host, S: AnyStorage, E: Engine> Rounds<'_, H, S, E> {
    pub(crate) async fn keep_expiring(&self) {
        let expirer = Expirer::new(self.router.clone(), self.store.storage().clone(), self.settings.max_entry_bytes);
        let (pace, has_written) = (Pace::new(self.host, self.settings.rate), Cell::new(false));
        let mut jobs = Jobs::default();
        loop {
            jobs.during(self.host.sleep(self.settings.interval)).await;
            let now = match jobs.during(self.host.timestamp()).await {
                Ok(timestamp) => self.host.unix_ms().min(physical(timestamp)) / 1000,
                Err(error) => {
                    debug!(self.log, "cannot delete expired keys without the scheduler's time"; "error" => error);
                    continue;
                }
            };
            for sweep in expirer.due_except(now, jobs.running()) {
                jobs.run(sweep.region_id(), self.expire(expirer.clone(), sweep, &pace, &has_written), &pace).await;
                // Only a write wakes the region.
                if has_written.take() {
                    jobs.during(self.host.sleep(self.settings.region_pause)).await;
                }
            }
        }
    }

    async fn expire(&self, mut expirer: Expirer<E, S>, sweep: Sweep, pace: &Pace<'_, H>, has_written: &Cell<bool>) {
        let (region_id, mut rest) = (sweep.region_id(), Some(sweep));
        while let Some(sweep) = rest.take() {
            match expirer.step(sweep).await {
                Ok(progress) => {
                    self.host.observe(Event::Expired { region_id, keys: progress.expired });
                    has_written.set(has_written.get() || progress.expired > 0);
                    rest = progress.rest;
                    pace.step(progress.bytes).await;
                }
                Err(error) => debug!(self.log, "cannot delete expired keys"; "region" => region_id, "error" => %error),
            }
        }
    }
}
