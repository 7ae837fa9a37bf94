//! Tracks which stores are catching up, so that they get no leaders while another store can lead.
//!
//! Only the senders know a backlog. Their pings list its store in `check_peers`. That store then sets `wait_data` in
//! its own pings, and `is_apply_busy` in its heartbeats. Earlier releases ignore all three.
//!
//! Owner: the store's state machine; peers read it. Invariant: the status expires unless a ping renews it, or
//! the store hears no other.

use std::{collections::BTreeMap, sync::Mutex};

use proto::raft_serverpb::RaftMessage;
use storage::Engine;

use super::budget::lock;
use crate::{batch::Router, ext::liveness::is_liveness_ping, peer::Peer, store::StoreMachine};

/// How long the status lasts. This covers the time in which leaders find a backlog, after a restart or an election.
const HOLD_TICKS: u64 = 40;

/// The stores that are catching up, including this one, each with the tick at which that expires.
#[derive(Debug, Default)]
pub(crate) struct CatchingUp(Mutex<BTreeMap<u64, u64>>);

impl StoreMachine {
    /// Updates this store's status at a tick. Returns whether it has changed.
    pub(in crate::ext) fn refresh_catch_up<E: Engine>(&mut self, router: &Router<E>) -> bool {
        let meta = router.meta();
        let is_isolated =
            if self.ticks == 0 { meta.lock().stores().len() > 1 } else { self.ext.neighbours.is_isolated() };
        let may_lag = is_isolated && meta.ext.catch_up.reader.get().is_some();
        let mut stores = lock(&meta.ext.catching_up.0);
        stores.extend(may_lag.then_some((self.store_id, self.ticks + HOLD_TICKS)));
        stores.retain(|_, until| self.ticks < *until);
        let is_catching_up = stores.contains_key(&self.store_id);
        std::mem::replace(&mut self.ext.is_catching_up, is_catching_up) != is_catching_up
    }

    /// Completes the pings among `messages`.
    pub(in crate::ext) fn announce_catch_up<E: Engine>(&self, router: &Router<E>, messages: &mut [RaftMessage]) {
        let lagging = router.meta().ext.catch_up.lagging_stores();
        for ping in messages.iter_mut().filter(|message| is_liveness_ping(message)) {
            let extra = ping.extra_msg.get_or_insert_default();
            extra.wait_data = self.ext.is_catching_up;
            extra.check_peers.extend(ping.to_peer.filter(|to| lagging.contains(&to.store_id)));
        }
    }

    /// Handles another store's ping.
    pub(in crate::ext) fn record_catch_up<E: Engine>(&self, router: &Router<E>, ping: &RaftMessage) {
        let (Some(from), Some(extra)) = (&ping.from_peer, &ping.extra_msg) else { return };
        let (mut stores, until) = (lock(&router.meta().ext.catching_up.0), self.ticks + HOLD_TICKS);
        match extra.wait_data {
            true => stores.insert(from.store_id, until),
            false => stores.remove(&from.store_id),
        };
        if extra.check_peers.iter().any(|peer| peer.store_id == self.store_id) {
            stores.insert(self.store_id, until);
        }
    }
}

impl<E: Engine> Peer<E> {
    /// Whether a member's store is catching up, in this region or in others.
    pub(in crate::ext) fn is_on_lagging_store(&self, peer_id: u64) -> bool {
        let member = self.region.peers.iter().find(|peer| peer.id == peer_id);
        member.is_some_and(|peer| lock(&self.context.meta.ext.catching_up.0).contains_key(&peer.store_id))
    }

    /// Whether a member's store may be catching up without being able to say so.
    pub(in crate::ext) fn is_on_silent_store(&self, peer_id: u64) -> bool {
        self.context.meta.ext.catch_up.reader.get().is_some() && !self.is_on_live_store(peer_id)
    }
}
