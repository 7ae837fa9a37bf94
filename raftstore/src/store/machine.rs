//! The store's own state machine: what belongs to no region.
//!
//! Owner: the poller that took it out of its mailbox.

use std::sync::Arc;

use proto::{metapb::Region, pdpb::StoreStats, raft_serverpb::RaftMessage};
use storage::Engine;

use super::{
    contact::Prober,
    create,
    neighbours::{LivingStores, Neighbours, is_sign_of_life},
    out_of_order, replica,
};
use crate::{
    batch::{Router, StoreHandler},
    config::Config,
    disk::DiskState,
    env::{KnownRegion, SchedulerLink},
    error::Result,
    merge::is_merged_away,
    message::StoreMessage,
    peer::PeerContext,
    records::region_state,
};

/// See the module.
pub struct StoreMachine {
    store_id: u64,
    heartbeat_ticks: u64,
    snapshot_gc_ticks: u64,
    ticks: u64,
    /// The damaged regions of the last report.
    damaged: Vec<u64>,
    /// The tick at which they became others.
    damaged_since: u64,
    neighbours: Neighbours,
    prober: Prober,
    scheduler: Arc<dyn SchedulerLink>,
}

impl StoreMachine {
    /// The machine of a store that reports to the scheduler every `store_heartbeat_ticks`, and at its first tick.
    pub fn new(store_id: u64, config: &Config, living: Arc<LivingStores>, scheduler: Arc<dyn SchedulerLink>) -> Self {
        let (heartbeat_ticks, snapshot_gc_ticks) = (config.store_heartbeat_ticks, config.snapshot_gc_ticks);
        StoreMachine {
            store_id,
            heartbeat_ticks,
            snapshot_gc_ticks,
            ticks: 0,
            damaged: Vec::new(),
            damaged_since: 0,
            neighbours: Neighbours::new(store_id, config, living),
            prober: Prober::default(),
            scheduler,
        }
    }

    fn report<E: Engine>(&mut self, router: &Router<E>, damaged: Vec<u64>) {
        self.damaged.clone_from(&damaged);
        self.scheduler.store_heartbeat(StoreStats {
            store_id: self.store_id,
            region_count: router.region_ids().len() as u32,
            largest_id: router.meta().lock().largest_id(),
            damaged_regions_id: damaged,
            is_busy: router.disk().state() == DiskState::Full,
            ..Default::default()
        });
    }

    /// What is damaged is told at once, because somebody has to replace it; and some times more before the next report is due, because the scheduler
    /// does nothing as long as it knows too little of the region's new leader.
    fn is_damage_news(&self, damaged: &[u64]) -> bool {
        let (since, pause) = (self.ticks - self.damaged_since, (self.heartbeat_ticks / 10).max(1));
        damaged != self.damaged || (!damaged.is_empty() && since < self.heartbeat_ticks && since.is_multiple_of(pause))
    }

    /// A replica without a peer cannot ask by itself whether it is still wanted.
    fn ask_for_out_of_order<E: Engine>(&self, router: &Router<E>) {
        for region_id in self.damaged.iter().filter(|id| !router.has_peer(**id)) {
            let router = router.clone();
            let callback = Box::new(move |known: KnownRegion| {
                router.store_answer(StoreMessage::RegionKnown(Box::new(known.region)));
            });
            self.scheduler.ask_region(&Region { id: *region_id, ..Default::default() }, callback);
        }
    }

    /// Asks again, with the range, about a replica whose region the scheduler does not know: it may have merged away.
    fn ask_for_heirs<E: Engine>(&self, region_id: u64, router: &Router<E>, kv: &E) -> Result<()> {
        let Some(asked) = region_state(kv, region_id)?.and_then(|record| record.region) else { return Ok(()) };
        let (router, mut region) = (router.clone(), asked.clone());
        let callback = Box::new(move |known: KnownRegion| {
            if is_merged_away(&region, &known) {
                // For the replica, that equals a conf change that has removed all peers.
                region.peers.clear();
                region.region_epoch.get_or_insert_default().conf_ver += 1;
                router.store_answer(StoreMessage::RegionKnown(Box::new(region)));
            }
        });
        self.scheduler.ask_region(&asked, callback);
        Ok(())
    }
}

impl<E: Engine> StoreHandler<E> for StoreMachine {
    fn on_tick(&mut self, router: &Router<E>, messages: &mut Vec<RaftMessage>) -> bool {
        let is_due = self.ticks.is_multiple_of(self.heartbeat_ticks);
        let damaged: Vec<u64> = router.meta().lock().damaged().iter().copied().collect();
        if damaged != self.damaged {
            self.damaged_since = self.ticks;
        }
        if is_due || self.is_damage_news(&damaged) {
            self.report(router, damaged);
        }
        if is_due {
            self.ask_for_out_of_order(router);
            self.neighbours.set_members(router.meta().lock().stores());
        }
        let contact = self.prober.tick(self.ticks, &*self.scheduler);
        self.neighbours.set_contact(self.store_id, contact, router);
        messages.extend(self.neighbours.tick(self.ticks, router));
        let frozen = router.meta().lock().merge_sources();
        router.meta().last_tick.publish(frozen);
        self.ticks += 1;
        self.ticks.is_multiple_of(self.snapshot_gc_ticks)
    }

    fn on_message(
        &mut self,
        message: StoreMessage,
        router: &Router<E>,
        context: &Arc<PeerContext<E>>,
    ) -> Result<Option<RaftMessage>> {
        match message {
            StoreMessage::Raft(message) if is_sign_of_life(&message) => {
                self.neighbours.hear(&message, self.ticks, router);
                Ok(None)
            }
            StoreMessage::Raft(message) => match replica::asked_for(&message) {
                Some(region_id) => replica::tell(region_id, &message, context),
                None => create::on_raft_message(*message, router, context),
            },
            StoreMessage::RegionKnown(region) if region.region_epoch.is_none() => {
                self.ask_for_heirs(region.id, router, &context.engines.kv).map(|()| None)
            }
            StoreMessage::RegionKnown(region) => out_of_order::on_region_known(&region, router, context).map(|()| None),
        }
    }
}
