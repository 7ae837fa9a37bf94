//! Reports how far each entry has come on each store: Ready, sync, commit and apply, and compactions and snapshots.
//!
//! The events follow from Raft's state and the disks, so they are true for any student's code. They are recorded before
//! a step's messages leave, so a message that was sent too early precedes the sync that it should have waited for.

use std::collections::BTreeMap;

use prost::Message;
use proto::raft_serverpb::{PeerState, RaftApplyState, RegionLocalState};
use raftstore::keys;
use storage::{Cf, Reader};

use crate::sim::driver::Simulation;
use crate::sim::store::SimStore;
use crate::view::{DurableEntry, PeerKey, PeerView};

/// The log's length at which the leader compacts it, even if a follower still needs entries.
const LOG_LIMIT: u64 = 8;

/// The last index that has passed each stage on one peer.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Stages {
    incarnation: u64,
    /// With its term, because a new leader can replace the entry.
    appended: (u64, Option<u64>),
    synced: u64,
    committed: u64,
    applied: u64,
    truncated: u64,
    is_restoring: bool,
}

impl Stages {
    fn of(store: &SimStore, peer: &PeerView) -> Self {
        let (region, durable) = (peer.key.region, store.durable());
        let apply = apply_state(store, region);
        let state: Option<RegionLocalState> = record(store, &keys::region_state(region));
        let truncated = apply.truncated_state.unwrap_or_default().index;
        let is_synced = |index: &u64| {
            peer.log.term(*index).map(DurableEntry::Term) == Some(durable.entry(region, peer.peer, *index))
        };
        Self {
            incarnation: peer.incarnation,
            appended: (peer.last, peer.log.term(peer.last)),
            synced: (truncated..=peer.last).rfind(is_synced).unwrap_or(truncated),
            committed: peer.commit,
            applied: apply.applied_index,
            truncated,
            is_restoring: state.is_some_and(|state| state.state() == PeerState::Applying),
        }
    }

    /// The name of each stage that has advanced since `before`, with a sentence. Raft's log is `peer`'s.
    fn since(&self, before: &Self, peer: &PeerView) -> Vec<(&'static str, String)> {
        let Self { appended: (last, _), synced, committed, applied, truncated, .. } = *self;
        if self.is_restoring != before.is_restoring {
            return vec![match self.is_restoring {
                true => ("restore", format!("records the state Applying, for the snapshot at index {applied}")),
                false => ("restore", format!("has the data of index {applied}, and the state Normal again")),
            }];
        }
        if let Some(index) = peer.log.first().checked_sub(1).filter(|index| *index > truncated) {
            let is_new = self.appended != before.appended;
            return Vec::from_iter(is_new.then(|| ("restore", format!("accepts the snapshot at index {index}"))));
        }
        let stages = [
            ("Ready", self.appended != before.appended, format!("has entries up to {last} to persist")),
            ("sync", synced > before.synced, format!("has entries up to {synced} on disk")),
            ("commit", committed > before.committed, format!("knows that entries up to {committed} are committed")),
            ("apply", applied > before.applied, format!("has applied entries up to {applied} to its data")),
            ("compaction", truncated > before.truncated, format!("discards entries up to {truncated}")),
        ];
        stages.into_iter().filter(|(_, is_new, _)| *is_new).map(|(name, _, what)| (name, what)).collect()
    }
}

/// The apply worker's own record. Raft learns its index a step later.
pub(super) fn apply_state(store: &SimStore, region: u64) -> RaftApplyState {
    record(store, &keys::apply_state(region)).unwrap_or_default()
}

/// A record of the KV engine, synced or not.
fn record<M: Message + Default>(store: &SimStore, key: &[u8]) -> Option<M> {
    M::decode(store.engines.kv.get(Cf::Raft, key).ok()??).ok()
}

impl Simulation {
    /// Lets a simulation [by hand](Self::by_hand) report the stages of each entry.
    pub fn show_stages(&mut self) {
        self.playground.stages = Some(BTreeMap::new());
    }

    /// Lets the leaders of a simulation [by hand](Self::by_hand) compact short logs. Call this before the first step.
    pub fn start_compacting(&mut self) {
        (self.config.log_gc_ticks, self.config.log_gc_count_limit) = (1, LOG_LIMIT);
        self.config.log_gc_threshold = LOG_LIMIT;
    }

    /// Records the stages that a store's peers have passed in this step, if stages are shown.
    pub(crate) fn note_stages(&mut self, store: u64) {
        let (Some(known), Some(sim_store)) = (&mut self.playground.stages, self.stores.get(&store)) else { return };
        for (key @ PeerKey { region, .. }, peer) in self.view.peers.iter().filter(|(key, _)| key.store == store) {
            let now = Stages::of(sim_store, peer);
            let before = known.insert(*key, now).filter(|before| before.incarnation == now.incarnation);
            for (stage, what) in before.map(|before| now.since(&before, peer)).unwrap_or_default() {
                let kind = if ["compaction", "restore"].contains(&stage) { "log change" } else { "stage" };
                self.trace.record(
                    self.current,
                    kind,
                    store,
                    *region,
                    vec![("stage", stage.into()), ("what", what.into())],
                );
            }
        }
    }
}
