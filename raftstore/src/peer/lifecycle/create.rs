//! Creates peers: from the records on disk, or uninitialised, for a message.
//!
//! A store can get a message for an unknown region because it has become a member, or because a snapshot made it skip
//! the split that created the region. It then creates an *uninitialised* peer, which has an empty log, no range, no
//! members and no record in the KV engine. That peer rejects AppendEntries, so the leader sends a snapshot, which
//! initialises it. It votes, because the region may have no majority without it. It cannot start an election.
//!
//! Its term and vote are persisted in the Raft engine, where a later peer of the region finds them.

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

use super::destroy::Membership;
use crate::{
    config::Config,
    error::{Error, Result},
    ext::state::Extensions,
    membership::conf_state,
    peer::{
        Peer, PeerContext,
        admin::{log_gc::LogGc, split::Splits},
        raft::ready::{Leadership, Readies},
        read::ReadQueue,
        report::traffic::Traffic,
        snapshot::{Origin, Snapshots},
        ticks::Ticks,
        write::proposals::Proposals,
    },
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

    /// Creates an uninitialised peer.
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
        // A region's first leader has a term above the initial one, so a peer in that term has followed no leader.
        let term = storage.raft_state().hard_state.unwrap_or_default().term;
        let config = raft_core::Config {
            may_have_followed: term > INITIAL_TERM,
            ..raft_config(&context.config, peer.id, applied)
        };
        let mut node = RawNode::new(&config, storage, &logger)?;
        node.enable_adaptive_timeouts();
        let leadership = Leadership { role: node.raft.role(), leader_id: 0, term: node.raft.term() };
        crate::ext::recovery::with_marks(Peer {
            logger,
            ticks: Ticks::new(region.id),
            region,
            peer,
            node,
            leadership,
            readies: Readies::default(),
            backlog: Default::default(),
            proposals: Proposals::default(),
            reads: ReadQueue::default(),
            log_gc: LogGc::default(),
            splits: Splits::default(),
            snapshots: Snapshots::default(),
            membership: Membership::default(),
            silent_successor: None,
            lagging: Vec::new(),
            traffic: Traffic::default(),
            batching_until: 0,
            ext: Extensions::default(),
            context,
            // lab:begin FIELDS Peer::initial  hint="the initial values of your own fields"
            // lab:end
        })
    }

    /// Whether the peer knows its region: by bootstrap, split or snapshot.
    pub fn is_initialized(&self) -> bool {
        !self.region.peers.is_empty()
    }

    /// Starts an election, unless there is a leader. If that fails, the next election timeout starts one.
    pub(crate) fn campaign(&mut self) {
        if self.node.raft.hears_leader() {
            return;
        }
        if let Err(error) = self.node.campaign() {
            info!(self.logger, "cannot start an election"; "error" => %error);
        }
    }

    /// Initialises this peer after a split has written its region's records. Raft treats that as a snapshot at the
    /// initial index, which replaces the log and keeps the term and vote.
    pub(crate) fn on_split_off(&mut self, region: &metapb::Region, campaign: bool) {
        // lab:begin 3B peer::on_split_off  hint="unless the peer is initialised or has a pending snapshot, Raft has accepted a snapshot of the region at the initial index and term, and snapshots.accepted is Origin::Split"
        if self.is_initialized() || self.node.raft.pending_snapshot().is_some() {
            return; // a real snapshot arrived first, and is newer than the split
        }
        info!(self.logger, "initialised by a split");
        let metadata =
            SnapshotMetadata { conf_state: Some(conf_state(region)), index: INITIAL_INDEX, term: INITIAL_TERM };
        let data = RaftSnapshotData { region: Some(region.clone()), ..Default::default() }.encode_to_vec();
        let taken = self.node.restore(Snapshot { data: data.into(), metadata: Some(metadata) });
        assert!(taken, "invariant S-SPLIT-IDS: new region {} does not contain peer {}", region.id, self.peer.id);
        self.snapshots.accepted = Some(Origin::Split { campaign });
        // lab:end
    }
}

/// The raft-core settings of one peer. Each peer has its own seed, so that elections do not keep colliding.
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
