//! Advances the scheduler's safe points.
//!
//! The store that leads the first region collects. Two may do so at once after a leader change, which is harmless.
//! Invariant: API V1 data and the keyspaces are collected side by side, so one that is slow or fails delays no other.

use std::{cell::RefCell, time::Duration};

use client_core::maintenance::{Collection, KeyspaceRotation, ScopeSafePoint};
use slog::{debug, info};
use storage::Engine;
use storage::kv::AnyStorage;
use storage::mvcc::physical;

use crate::{Host, Rounds, ago, jobs::Jobs};

/// A restart or a recovery of the scheduler puts timestamps ahead by less than this.
const JUMP_MS: u64 = 60_000;

impl<H: Host, S: AnyStorage, E: Engine> Rounds<'_, H, S, E> {
    pub(crate) async fn keep_advancing(&self) {
        let mut held_back_by = None;
        loop {
            self.host.sleep(self.settings.interval).await;
            if self.leads_first_region()
                && let Some(done) = self.collect(None).await
            {
                if let Some(service) = done.held_back_by.as_ref().filter(|_| done.held_back_by != held_back_by) {
                    info!(self.log, "a service holds the GC safe point back; see `tinykv-ctl gc status`";
                        "service" => service);
                }
                held_back_by = done.held_back_by;
            }
        }
    }

    pub(crate) async fn keep_advancing_keyspaces(&self) {
        let rotation = &RefCell::new(KeyspaceRotation::default());
        let mut jobs = Jobs::default();
        loop {
            jobs.during(self.host.sleep(self.settings.interval)).await;
            if !self.leads_first_region() {
                continue;
            }
            let scopes = jobs.during(self.scopes()).await;
            let due = scopes.iter().filter(|scope| scope.is_due(!self.settings.life_time.is_zero()));
            let due: Vec<u32> = due.filter_map(|scope| scope.keyspace).collect();
            let started = rotation.borrow_mut().start(&due);
            for (position, keyspace) in (0..).zip(started) {
                jobs.start(keyspace.into(), async move {
                    self.host.sleep(self.settings.region_pause.saturating_mul(position)).await;
                    self.collect(Some(keyspace)).await;
                    rotation.borrow_mut().finish(keyspace);
                });
            }
        }
    }

    /// Corrects a scheduler that was restored from an old backup, or rebuilt without this store.
    pub(crate) async fn keep_republishing(&self) {
        loop {
            self.host.sleep(self.settings.interval.min(Duration::from_secs(1))).await;
            for (keyspace, ts) in self.forgotten.take() {
                if let Err(error) = self.host.republish(keyspace, ts).await {
                    debug!(self.log, "cannot republish the GC safe point"; "error" => error);
                }
            }
        }
    }

    /// Empty if the scheduler does not respond.
    async fn scopes(&self) -> Vec<ScopeSafePoint> {
        let listed = self.host.gc_states().await;
        let listed = listed.inspect_err(|error| debug!(self.log, "cannot list the GC safe points"; "error" => error));
        listed.unwrap_or_default().gc_states.iter().map(ScopeSafePoint::of).collect()
    }

    /// Without automatic GC, the stores still have to follow the safe points that applications set.
    async fn collect(&self, keyspace: Option<u32>) -> Option<Collection> {
        let collected = async {
            let wanted = match self.settings.life_time.is_zero() {
                true => 0,
                false => ago(self.present_ms(self.host.timestamp().await?), self.settings.life_time),
            };
            self.host.collect(keyspace, wanted, self.settings.region_pause).await
        };
        let collected = collected.await;
        let log = keyspace.map_or_else(|| self.log.clone(), |id| self.log.new(slog::o!("keyspace" => id)));
        match &collected {
            Ok(done) => debug!(log, "GC round finished";
                "safe_point" => done.safe_point, "locks" => done.locks, "held_back_by" => &done.held_back_by),
            Err(error) => info!(log, "cannot advance the GC safe point"; "error" => error),
        }
        collected.ok()
    }

    /// The time from which the life time counts back. A wrong clock that nobody could outvote leaves timestamps ahead
    /// for good. Snapshots from before that jump look old, so the store goes by the cluster time until they are.
    fn present_ms(&self, timestamp: u64) -> u64 {
        let (now, unix_ms) = (self.host.now(), self.host.unix_ms());
        let lead_ms = physical(timestamp).saturating_sub(unix_ms);
        let known = self.lead.get().filter(|(known_ms, _)| known_ms.abs_diff(lead_ms) <= JUMP_MS);
        self.lead.set((lead_ms > JUMP_MS).then(|| known.unwrap_or((lead_ms, now))));
        match self.lead.get() {
            Some((_, since)) if now - since < self.settings.life_time => unix_ms,
            _ => physical(timestamp),
        }
    }

    fn leads_first_region(&self) -> bool {
        self.led_regions().any(|status| status.region.start_key.is_empty())
    }
}
