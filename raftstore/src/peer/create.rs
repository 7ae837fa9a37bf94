//! How a peer comes into being: from what the engines hold, or from nothing, by a message.
//!
//! A store that has no peer of a region, and gets a message for one, may have become a member, or may have missed a split because a
//! snapshot has taken its parent past it. It makes an *uninitialised* peer: an empty log, no range, no members, no record in the kv
//! engine. Such a peer refuses appends (its log does not connect), which makes the leader send a snapshot, and that initialises it. It votes
//! like any member with an empty log: without its vote a region may have no majority. It cannot campaign, as it knows no members.
//!
//! Its term and vote are kept in the raft engine like those of any other peer, and are found there by whoever comes after it.

use std::sync::Arc;

use prost::Message;
use proto::{
    eraftpb::{Snapshot, SnapshotMetadata},
    metapb,
    raft_serverpb::RaftSnapshotData,
};
use raft_core::RawNode;
use slog::{info, o};
use storage::Engine;

use super::{
    HandOver, Leadership, LeaseHolder, LogGc, Losses, Membership, Peer, PeerContext, Proposals, ReadQueue, Readies,
    Redirects, ShortGrants, Sleep, Snapshots, Splits, Ticks, Traffic,
};
use crate::{
    config::Config,
    error::{Error, Result},
    membership::conf_state,
    peer_storage::PeerStorage,
    region::{self, INITIAL_INDEX, INITIAL_TERM},
};

impl<E: Engine> Peer<E> {
    /// Loads a peer from what the engines hold about its region.
    ///
    /// # Errors
    /// [`Error::Corrupted`] if the records contradict each other; the engine's errors.
    pub fn load(context: Arc<PeerContext<E>>, region: Arc<metapb::Region>) -> Result<Self> {
        let peer = *region::peer_on_store(&region, context.store_id).ok_or_else(|| {
            Error::Corrupted(format!("region {} has no peer on store {}", region.id, context.store_id))
        })?;
        let (storage, applied) = PeerStorage::load(&context.engines, &context.config, &region)?;
        let largest_id = storage.largest_id_after(applied)?;
        context.meta.lock().note_id(largest_id);
        Peer::new(context, region, peer, storage, applied)
    }

    /// Makes a peer of a region that this store knows nothing of.
    ///
    /// # Errors
    /// The engine's errors.
    pub fn uninitialized(context: Arc<PeerContext<E>>, region_id: u64, peer: metapb::Peer) -> Result<Self> {
        let storage = PeerStorage::uninitialized(&context.engines.raft, &context.config, region_id)?;
        let region = Arc::new(metapb::Region { id: region_id, ..Default::default() });
        Peer::new(context, region, peer, storage, 0)
    }

    fn new(
        context: Arc<PeerContext<E>>,
        region: Arc<metapb::Region>,
        peer: metapb::Peer,
        storage: PeerStorage<E>,
        applied: u64,
    ) -> Result<Self> {
        let logger = context.logger.new(o!("region" => region.id, "peer" => peer.id));
        // The first leader of any region has a later term than the initial one: who has not got past that has heard nobody.
        let term = storage.raft_state().hard_state.unwrap_or_default().term;
        let config = raft_core::Config {
            may_have_followed: term > INITIAL_TERM,
            ..raft_config(&context.config, peer.id, applied)
        };
        let node = RawNode::new(&config, storage, &logger)?;
        let leadership = Leadership { role: node.raft.role(), leader_id: 0, term: node.raft.term() };
        Ok(Peer {
            logger,
            ticks: Ticks::new(region.id),
            region,
            peer,
            node,
            leadership,
            readies: Readies::default(),
            proposals: Proposals::default(),
            reads: ReadQueue::default(),
            lease: LeaseHolder::default(),
            short_grants: ShortGrants::default(),
            are_locks_logged: false,
            sleep: Sleep::default(),
            log_gc: LogGc::default(),
            splits: Splits::default(),
            snapshots: Snapshots::default(),
            membership: Membership::default(),
            losses: Losses::default(),
            hand_over: HandOver::default(),
            next_escape: 0,
            redirects: Redirects::default(),
            silent_successor: None,
            damaged: false,
            acknowledged: 0,
            lagging: Vec::new(),
            traffic: Traffic::default(),
            crowded_until: 0,
            context,
        })
    }

    /// Whether the peer knows its region: by bootstrap, split or snapshot.
    pub fn is_initialized(&self) -> bool {
        !self.region.peers.is_empty()
    }

    /// Stands for election, unless somebody leads. Nothing to be done about it if that is not possible now: the next election timeout comes.
    pub(super) fn campaign(&mut self) {
        if self.node.raft.hears_leader() {
            return;
        }
        if let Err(error) = self.node.campaign() {
            info!(self.logger, "cannot start an election"; "error" => %error);
        }
    }

    /// A split has made the region of this peer, which has been here, uninitialised, before. The split has written the records of the
    /// region; what is left is raft-core's view of them, and that is the view of a snapshot at the initial index: the log is replaced,
    /// term and vote stay.
    pub(super) fn on_split_off(&mut self, region: &metapb::Region, campaign: bool) {
        // lab:begin 3B peer::on_split_off  hint="what was promised in the peer's name before the split? self.snapshots.taken_in remembers where the region came from"
        if self.is_initialized() || self.node.raft.pending_snapshot().is_some() {
            return; // a snapshot of the region was faster; it was made after the split
        }
        info!(self.logger, "initialised by a split");
        let metadata =
            SnapshotMetadata { conf_state: Some(conf_state(region)), index: INITIAL_INDEX, term: INITIAL_TERM };
        let data = RaftSnapshotData { region: Some(region.clone()), ..Default::default() }.encode_to_vec();
        let taken = self.node.restore(Snapshot { data: data.into(), metadata: Some(metadata) });
        assert!(taken, "invariant S-SPLIT-IDS: new region {} does not contain peer {}", region.id, self.peer.id);
        self.snapshots.taken_in = Some(super::snapshot::Origin::Split { campaign });
        // lab:end
    }
}

/// Settings of one peer's raft-core. Its seed differs from peer to peer, so that their elections do not collide for ever.
fn raft_config(config: &Config, peer_id: u64, applied: u64) -> raft_core::Config {
    raft_core::Config {
        id: peer_id,
        election_tick: config.election_ticks,
        heartbeat_tick: config.heartbeat_ticks,
        applied,
        max_size_per_msg: config.max_message_bytes,
        max_inflight_msgs: config.max_inflight_messages,
        max_inflight_bytes: config.max_inflight_bytes,
        max_uncommitted_size: config.max_uncommitted_bytes,
        skip_commit_broadcast: true,
        tell_only_applied: true,
        pre_vote: true,
        check_quorum: true,
        seed: config.seed ^ peer_id.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        ..Default::default()
    }
}
