//! A region most of whose replicas are lost for good: those that are left go on with what they have, once people have said that the lost ones never come
//! back, by removing their stores.
//!
//! ```text
//! no leader for a while    ─→ the peer asks the scheduler (`destroy.rs`), and is told which stores were removed, and which are there
//! some members are lost    ─→ it asks every store that is there for its replica of the region
//! twice: nothing newer     ─→ if too few voters are left, Raft counts the lost ones no longer ([`raft_core::RawNode::exclude_lost_members`])
//! the region has a leader  ─→ its report makes the scheduler remove the lost members
//! ```
//!
//! All stores are asked and not only the members, because nobody who is left may know the newest ones: the lost ones may have added a replica and written
//! to it, and told nobody before they died. Who has an older replica waits until its vote is asked for; with the question it hears what is committed. A
//! store that does not answer is waited for, also one that only the region's members tell of: the scheduler may be a new one, with which it has not
//! registered yet.
//!
//! A member on a store that is there may have no replica: the lost ones had removed it, or it never got one, and perhaps cannot, as its store has missed the
//! split that made the region. It has nothing to say, and counts as lost. Nobody but the next leader knows that it has to be removed.
//!
//! A peer that has missed a split does not go on: others may serve a part of its keys, and who has such a part says so. When a snapshot takes that part
//! from it, its store sets the pairs aside, as they may be the last ones.
//!
//! Merges, flashbacks and assignments raise the version without taking keys from the region. A peer that has missed
//! only those continues, and its leader raises the version, because the scheduler and clients ignore an older one.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

use proto::{
    eraftpb::{ConfChangeType, Message, MessageType},
    format,
    metapb::{Peer as Member, PeerRole, Region},
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerRequest},
    raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage},
};
use raft_core::quorum::VoteResult;
use slog::{error, info};
use storage::Engine;

use super::losses_known;
use crate::{
    env::KnownRegion,
    ext::{keyspace, merge},
    message::Waiting,
    peer::{Effects, Peer},
    region::{check_range, peer_on_store},
    store::Tombstone,
};

/// What the peer knows of lost members.
#[derive(Default)]
pub(crate) struct Losses {
    /// Stores that were removed for good.
    stores: Vec<u64>,
    /// Members without a replica, on stores that are there.
    gone: Vec<u64>,
    /// Stores that have not told yet which replica they have.
    silent: BTreeSet<u64>,
    /// The tick at which they were asked.
    asked: u64,
    /// When all had told, and most voters were lost: that tick, and the lost members. Nothing has changed since.
    ///
    /// A store that hangs may answer before it reads the snapshot that the lost ones had sent it. An election timeout later it has.
    told: Option<(u64, Vec<u64>)>,
    /// The scheduler's record of the region, if its version is higher than this peer's.
    newer: Option<Box<Region>>,
}

impl Losses {
    fn members(&self, region: &Region) -> Vec<u64> {
        let is_lost = |peer: &&Member| self.stores.contains(&peer.store_id) || self.gone.contains(&peer.id);
        region.peers.iter().filter(is_lost).map(|peer| peer.id).collect()
    }
}

fn version(region: &Region) -> u64 {
    region.region_epoch.unwrap_or_default().version
}

impl<E: Engine> Peer<E> {
    /// Asks all stores, if some that had a replica were removed and nobody leads.
    pub(crate) fn ask_for_newer_replicas(&mut self, known: &KnownRegion, effects: &mut Effects<E>) {
        if !self.is_leader_missing() {
            return;
        }
        let newer = (version(&known.region) > version(&self.region)).then(|| Box::new(known.region.clone()));
        let is_outdated = newer.as_ref().is_some_and(|newer| !self.can_supersede(newer));
        let mut members = known.region.peers.iter().chain(&self.region.peers).map(|member| member.store_id);
        let is_lost = |id: &u64| known.removed_stores.contains(id);
        let is_there = |id: &u64| *id != self.peer.store_id && !is_lost(id);
        let silent = known.stores.iter().copied().chain(members.clone()).filter(is_there).collect();
        // Who was silent may have hung since all had told.
        let told = self.ext.losses.told.take().filter(|_| self.ext.losses.silent.is_empty());
        let (stores, asked) = (known.removed_stores.clone(), self.ticks.now());
        let losses = Losses { stores, gone: Vec::new(), silent, asked, told, newer };
        if is_outdated || !members.any(|store_id| is_lost(&store_id)) {
            return;
        }
        info!(self.logger, "some replicas are lost; querying all stores for newer ones"; "stores" => ?Vec::from_iter(&losses.silent));
        effects.messages.extend(losses.silent.iter().map(|store_id| RaftMessage {
            from_peer: Some(self.peer),
            to_peer: Some(Member { store_id: *store_id, ..Default::default() }),
            region_epoch: self.region.region_epoch,
            start_key: self.region.start_key.clone(),
            end_key: self.region.end_key.clone(),
            extra_msg: Some(ExtraMessage {
                r#type: ExtraMessageType::MsgReplicaRequest as i32,
                index: self.region.id,
                question: self.question(*store_id, asked),
                ..Default::default()
            }),
            ..Default::default()
        }));
        self.ext.losses = losses;
        self.recover_if_all_responded();
    }

    /// Whether a newer state of the region has all of this peer's keys, and the cluster can raise a version.
    fn can_supersede(&self, newer: &Region) -> bool {
        check_range(newer, &self.region.start_key, &self.region.end_key).is_ok()
            && self.context.meta.features().require_format(format::THIRD, "merges").is_ok()
    }

    /// Proposes a version above that of the lost state `newer`; see [`crate::split::with_unseen_version`].
    fn supersede(&mut self, newer: &Region) {
        // The log may still hold the missed commands. A frozen source gets its version from its rollback.
        if self.node.raft.log_term(self.applied_index()) != Some(self.node.raft.term()) || self.is_frozen() {
            return;
        }
        if proto::keyspace::of_region(newer) == proto::keyspace::of_region(&self.region) {
            self.propose_admin(merge::rollback(0), Waiting::Nobody);
        } else if keyspace::keyspace_for(&self.region).is_ok()
            && keyspace::is_empty(&self.context.engines.kv, &self.region) == Ok(true)
        {
            self.propose_admin(keyspace::command(), Waiting::Nobody);
        }
    }

    /// The number that a store has to repeat in its answer. Nobody can guess it, not even a store that was asked at the same tick.
    fn question(&self, store_id: u64, tick: u64) -> u64 {
        let mut number = DefaultHasher::new();
        (self.context.config.seed, self.region.id, store_id, tick).hash(&mut number);
        number.finish()
    }

    /// A store has said which state of the region it has, if any.
    pub(crate) fn on_replica_response(&mut self, store_id: u64, answer: &ExtraMessage) {
        if answer.question != self.question(store_id, self.ext.losses.asked) {
            return;
        }
        let (own, theirs) = (self.region.region_epoch.unwrap_or_default(), answer.region_epoch);
        if theirs.is_some_and(|theirs| theirs.conf_ver > own.conf_ver || theirs.version > own.version) {
            return info!(self.logger, "waiting for a newer replica"; "store" => store_id, "epoch" => crate::display::epoch(theirs));
        }
        if self.ext.losses.silent.remove(&store_id) {
            let gone = peer_on_store(&self.region, store_id).filter(|_| theirs.is_none());
            self.ext.losses.gone.extend(gone.map(|member| member.id));
            self.recover_if_all_responded();
        }
    }

    fn recover_if_all_responded(&mut self) {
        if !self.ext.losses.silent.is_empty() {
            return;
        }
        // Who hears a leader has lost nothing, whatever others say of their replicas.
        if !self.is_leader_missing() {
            self.ext.losses.told = None;
            return;
        }
        let (now, lost) = (self.ticks.now(), self.ext.losses.members(&self.region));
        let voters = &self.node.raft.tracker().configuration().voters;
        if voters.vote_result(|id| Some(!lost.contains(&id))) != VoteResult::Lost {
            self.ext.losses.told = None;
            return;
        }
        match &self.ext.losses.told {
            Some((tick, before)) if *before == lost => {
                if now >= tick + self.context.config.election_ticks as u64 {
                    error!(self.logger, "majority of replicas lost; continuing with the survivors' data"; "lost_peers" => ?lost);
                    let newest = self.ext.losses.newer.as_deref().unwrap_or(&self.region);
                    self.node.exclude_lost_members(&lost, losses_known(newest));
                    // Whatever this one has forgotten, its vote is needed, and goes to a log that is no shorter.
                    self.ext.acknowledged = 0;
                }
            }
            _ => self.ext.losses.told = Some((now, lost)),
        }
    }

    /// Members change. The lost ones may have wanted a replica on one of their own stores, and the log says so only now. One that was gone may come back.
    pub(crate) fn count_lost_in(&mut self, region: &Region) {
        self.ext.losses.gone.retain(|id| region.peers.iter().any(|member| member.id == *id));
        self.node.update_lost_members(&self.ext.losses.members(region));
    }

    /// The other parts of a region that is split while most of its replicas are lost have lost theirs on the same stores. They need not ask anybody.
    pub(crate) fn pass_losses_on(&self, parts: &mut [Box<Self>]) {
        if !self.node.raft.tracker().needs_all() {
            return;
        }
        let gone = self.region.peers.iter().filter(|member| self.ext.losses.gone.contains(&member.id));
        let gone: Vec<u64> = gone.map(|member| member.store_id).collect();
        for part in parts {
            let without = part.region.peers.iter().filter(|member| gone.contains(&member.store_id));
            let gone = without.map(|member| member.id).collect();
            part.ext.losses = Losses { stores: self.ext.losses.stores.clone(), gone, ..Default::default() };
            part.node.exclude_lost_members(&part.ext.losses.members(&part.region), losses_known(&part.region));
            if self.is_leader() {
                part.campaign();
            }
        }
    }

    /// Somebody leads, and brings those up to date that were gone.
    pub(crate) fn count_gone_again(&mut self) {
        self.ext.losses.gone.clear();
        self.node.update_lost_members(&self.ext.losses.members(&self.region));
    }

    /// The leader of a region that has gone on without others removes a member that has no replica. Elsewhere that one will get its snapshot. Called like
    /// [`Peer::leave_joint`].
    ///
    /// It supersedes a lost version first: once the region has a quorum again, no peer asks the scheduler for it.
    pub(crate) fn remove_gone(&mut self) {
        if !self.is_leader() || !self.node.has_lost_majority() || !self.proposals.changes.is_empty() {
            return;
        }
        if let Some(newer) =
            self.ext.losses.newer.as_ref().filter(|newer| version(newer) > version(&self.region)).cloned()
        {
            return self.supersede(&newer);
        }
        let Some(gone) = self.region.peers.iter().find(|member| self.ext.losses.gone.contains(&member.id)) else {
            return;
        };
        // It may be the last voter.
        let (change_type, peer) = match self.peer.role() {
            PeerRole::Learner => (ConfChangeType::AddNode, self.peer),
            _ => (ConfChangeType::RemoveNode, *gone),
        };
        let change_peer = Some(ChangePeerRequest { change_type: change_type as i32, peer: Some(peer) });
        let cmd_type = AdminCmdType::ChangePeer as i32;
        self.on_conf_change_request(AdminRequest { cmd_type, change_peer, ..Default::default() }, Waiting::Nobody);
    }
}

impl Tombstone {
    /// Responds to a member's stale-peer check as to a pre-vote. After a majority loss a learner can lead and apply its
    /// own removal, and no follower would request its vote.
    pub(crate) fn answer_stale_check(&self, message: &RaftMessage) -> Option<RaftMessage> {
        message.extra_msg.as_ref().filter(|extra| extra.r#type() == ExtraMessageType::MsgCheckStalePeer)?;
        let (msg_type, term) = (MessageType::MsgRequestPreVote as i32, self.removed_by.1 + 1);
        let pre_vote = Some(Message { msg_type, term, ..Default::default() });
        self.answer(&RaftMessage { message: pre_vote, ..message.clone() }).filter(|response| !response.is_tombstone)
    }
}
