//! Updates the region cache from a region error, and decides whether to retry.

use std::sync::Arc;
use std::time::Duration;

use proto::errorpb;
use proto::metapb;

use super::{Region, RegionCache};
use crate::budget::Reason;
use crate::error::Error;

/// The next step after a region error.
#[derive(Debug)]
pub enum Advice {
    /// Retry without a delay: the error named the leader or the current regions.
    AtOnce,
    /// Back off for this reason, and then retry.
    Wait(Reason),
    /// Fail the call with this error. After [`Error::Undetermined`], an idempotent request may be sent again.
    GiveUp(Error),
}

impl RegionCache {
    /// Updates the cache from the error with which `store` rejected a request for `region`, and returns the next step.
    pub fn refused(
        &self,
        region: &Arc<Region>,
        store: u64,
        error: errorpb::Error,
        (now, random): (Duration, u64),
    ) -> Advice {
        if let Some(not_leader) = error.not_leader {
            return match not_leader.leader {
                // Two stores that each name the other one must not keep a client running in circles: it waits a little.
                Some(leader) if leader.store_id != store && region.is_led_by(leader.store_id) => Advice::AtOnce,
                // It has got this peer since.
                Some(leader) if leader.store_id != store => {
                    let mut meta = region.meta().clone();
                    meta.peers.push(leader);
                    self.learn([(meta, Some(leader))], now, random);
                    Advice::AtOnce
                }
                _ => {
                    region.try_another_than(store);
                    Advice::Wait(Reason::Election)
                }
            };
        }
        if let Some(moved) = error.epoch_not_match {
            return self.moved(region, store, moved.current_regions, (now, random));
        }
        if error.raft_entry_too_large.is_some() {
            return Advice::GiveUp(Error::Refused(error.message));
        }
        if error.undetermined_result.is_some() {
            // The store has usually been deposed.
            region.try_another_than(store);
            return Advice::GiveUp(Error::Undetermined(error.message));
        }
        if error.server_is_busy.is_some() || error.disk_full.is_some() || error.flashback_in_progress.is_some() {
            return Advice::Wait(Reason::Busy);
        }
        let is_on_its_way = error.stale_command.is_some()
            || error.max_timestamp_not_synced.is_some()
            || error.read_index_not_ready.is_some()
            || error.proposal_in_merging_mode.is_some()
            || error.data_is_not_ready.is_some()
            || error.region_not_initialized.is_some();
        if !is_on_its_way {
            // It is not here, or for a reason that this client does not know.
            region.try_another_than(store);
            self.forget(region);
        }
        Advice::Wait(Reason::Moved)
    }

    /// The region was split, merged, or has other members; `current` is what has become of it there.
    fn moved(
        &self,
        region: &Arc<Region>,
        store: u64,
        current: Vec<metapb::Region>,
        (now, random): (Duration, u64),
    ) -> Advice {
        let asked = region.meta().region_epoch.unwrap_or_default();
        let is_behind = |there: &metapb::Region| {
            let epoch = there.region_epoch.unwrap_or_default();
            there.id == region.id() && (epoch.version, epoch.conf_ver) < (asked.version, asked.conf_ver)
        };
        if current.iter().any(is_behind) {
            // The store has yet to hear of what the client knows, or nobody knows that any more.
            region.doubt();
            return Advice::Wait(Reason::Moved);
        }
        self.forget(region);
        if current.is_empty() {
            return Advice::Wait(Reason::Moved);
        }
        let led_there = |region: metapb::Region| {
            let leader = region.peers.iter().find(|peer| peer.store_id == store).copied();
            (region, leader)
        };
        self.learn(current.into_iter().map(led_there), now, random);
        Advice::AtOnce
    }
}
