//! A peer's status for monitoring, and a leader's region heartbeats.

pub(super) mod traffic;

use std::sync::Arc;

use proto::{metapb, pdpb};
use raft_core::Role;
use slog::info;
use storage::Engine;

use super::{Effects, Peer};
use crate::{
    event::{ChangeCause, EventKind, RegionEvent},
    ext::hooks,
};

/// State of a peer for the status page and for tools. Published once a tick and when the role changes.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// The region as of the last applied entry.
    pub region: Arc<metapb::Region>,
    /// The peer on this store.
    pub peer: metapb::Peer,
    /// Its role.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<metapb::Peer>,
    /// Its term.
    pub term: u64,
    /// Last index that is no longer in its log.
    pub truncated: u64,
    /// Last index known to be committed.
    pub commit: u64,
    /// Last index applied.
    pub applied: u64,
    /// Last index of its log.
    pub last: u64,
    /// Whether the peer hibernates.
    pub asleep: bool,
}

impl<E: Engine> Peer<E> {
    /// Handles an event; see [`Peer::on_event`]. Logs it, and reports it to the scheduler at once.
    pub(crate) fn report(&mut self, event: &RegionEvent, effects: &mut Effects<E>) {
        let metrics = &self.context.metrics;
        match &event.kind {
            EventKind::Changed(change) => {
                let region = &change.after;
                info!(self.logger, "region changed"; "reason" => change.name(), "index" => event.index,
                    "epoch" => crate::display::epoch(region.region_epoch), "peers" => crate::display::peers(&region.peers));
                match &change.cause {
                    ChangeCause::Split(split) => {
                        metrics.regions_split.inc();
                        if self.is_leader() {
                            effects.splits.push(split.parts.iter().map(|part| (**part).clone()).collect());
                        }
                        self.traffic.divide(split.parts.len() as u64);
                    }
                    ChangeCause::ConfChange(_) => metrics.members_changed.inc(),
                    ChangeCause::Snapshot(_) | ChangeCause::Extension(_) => {}
                }
            }
            EventKind::BecameLeader => {
                info!(self.logger, "became leader"; "term" => self.leadership.term);
                self.traffic.restart(&self.ticks);
                metrics.elections_won.inc();
            }
            EventKind::SteppedDown => {}
            _ => return,
        }
        if self.is_leader() {
            effects.heartbeats.push(self.heartbeat());
        }
        effects.statuses.push(self.status());
    }

    pub(crate) fn status(&self) -> PeerStatus {
        PeerStatus {
            region: self.region.clone(),
            peer: self.peer,
            role: self.leadership.role,
            leader: self.region.peers.iter().find(|p| p.id == self.leadership.leader_id).copied(),
            term: self.leadership.term,
            truncated: self.node.store().truncated().index,
            commit: self.node.raft.committed(),
            applied: self.applied_index(),
            last: self.node.raft.last_index(),
            asleep: self.is_asleep(),
        }
    }

    /// The peers that need a snapshot, because the entries that they lack are compacted.
    fn pending_peers(&self) -> Vec<metapb::Peer> {
        let truncated = self.node.store().truncated().index;
        let lags = |peer: &&metapb::Peer| {
            self.node.raft.tracker().get(peer.id).is_some_and(|progress| progress.matched < truncated)
        };
        self.region.peers.iter().filter(|peer| peer.id != self.peer.id).filter(lags).copied().collect()
    }

    /// Sends a heartbeat as soon as any lagging peer has caught up, because the scheduler's next step waits for that.
    pub(crate) fn report_caught_up(&mut self, effects: &mut Effects<E>) {
        if self.lagging.is_empty() || !self.is_leader() {
            return;
        }
        let pending = self.pending_peers();
        if self.lagging.iter().any(|id| pending.iter().all(|peer| peer.id != *id)) {
            effects.heartbeats.push(self.heartbeat());
        }
    }

    /// Builds the leader's region heartbeat.
    pub(crate) fn heartbeat(&mut self) -> pdpb::RegionHeartbeatRequest {
        let (approximate_size, approximate_keys) = self.approximate_size();
        let pending_peers = self.pending_peers();
        self.lagging = pending_peers.iter().map(|peer| peer.id).collect();
        hooks::before_heartbeat(self);
        let shortest = self.context.config.region_heartbeat_ticks / 2;
        let (keys_read, keys_written, interval) = self.traffic.report(&self.ticks, shortest);
        pdpb::RegionHeartbeatRequest {
            approximate_size,
            approximate_keys,
            region: Some((*self.region).clone()),
            leader: Some(self.peer),
            term: self.leadership.term,
            pending_peers,
            keys_read,
            keys_written,
            interval: Some(interval),
            ..Default::default()
        }
    }
}
