//! The store's own state machine: what belongs to no region.
//!
//! Owner: the poller that took it out of its mailbox.

use std::{ops::ControlFlow, sync::Arc};

use proto::{pdpb::StoreStats, raft_serverpb::RaftMessage};
use storage::Engine;

use super::create;
use crate::{
    batch::{Router, StoreHandler},
    config::Config,
    env::SchedulerLink,
    error::Result,
    ext::{self, hooks, liveness::LivingStores, state::StoreExtensions},
    message::{Lookup, StoreMessage},
    peer::PeerContext,
};

/// The state machine that sends store heartbeats and creates peers for incoming messages.
pub struct StoreMachine {
    pub(crate) store_id: u64,
    pub(crate) heartbeat_ticks: u64,
    snapshot_gc_ticks: u64,
    pub(crate) ticks: u64,
    pub(crate) scheduler: Arc<dyn SchedulerLink>,
    pub(crate) ext: StoreExtensions,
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
            ext: StoreExtensions::new(store_id, config, living),
            scheduler,
        }
    }
}

impl<E: Engine> StoreHandler<E> for StoreMachine {
    fn on_tick(&mut self, router: &Router<E>, messages: &mut Vec<RaftMessage>) -> bool {
        let is_due = self.ticks.is_multiple_of(self.heartbeat_ticks);
        if let Some(stats) = hooks::on_store_tick(self, router, is_due) {
            self.scheduler.store_heartbeat(StoreStats {
                store_id: self.store_id,
                region_count: router.region_ids().len() as u32,
                largest_id: router.meta().lock().largest_id(),
                ..stats
            });
        }
        hooks::after_store_tick(self, router, is_due, messages);
        self.ticks += 1;
        self.ticks.is_multiple_of(self.snapshot_gc_ticks)
    }

    fn on_message(
        &mut self,
        message: StoreMessage,
        router: &Router<E>,
        context: &Arc<PeerContext<E>>,
    ) -> Result<Option<RaftMessage>> {
        match hooks::on_store_message(self, message, router, context)? {
            ControlFlow::Continue(message) => create::on_raft_message(*message, router, context),
            ControlFlow::Break(response) => Ok(response),
        }
    }

    fn on_lookup(
        &mut self,
        lookup: Lookup,
        router: &Router<E>,
        context: &Arc<PeerContext<E>>,
    ) -> Result<Option<RaftMessage>> {
        ext::recovery::on_lookup(self, lookup, router, context).map(|()| None)
    }
}
