//! Continues a region from its highest applied state, after most of its replicas have lost their logs.
//!
//! A *candidate* is an unavailable replica whose applied state is complete. It acts only once an operator has accepted
//! the loss: on this store, or by removing the stores of the region's majority. It then queries every remaining store.
//!
//! | The responses show | The candidate |
//! |---|---|
//! | a working quorum, or a working replica that has applied the most | yields, and counts as lost |
//! | a better candidate | waits for it |
//! | neither, twice in a row | becomes the region's only member, with a new log |
//!
//! The scheduler then replaces the other replicas.
//!
//! Owner: the store machine. The state is in the region map, and in memory only. Invariant: a replica that has
//! forgotten its log never votes beside a member that could rely on that log.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proto::{
    EpochVersion,
    eraftpb::{
        MessageType,
        term::{TERMS_AHEAD, losses_before},
    },
    metapb::{self, PeerRole, Region, RegionEpoch},
    raft_serverpb::{ExtraMessage, ExtraMessageType, PeerState, RaftApplyState, RaftLocalState, RaftMessage},
};
use slog::error;
use storage::{Cf, Durability, Engine, WriteBatch};

use super::{
    clearance::is_removed, last_copies::is_majority_removed, losses_known, new_log::put_empty_log, replica_query,
    unavailable,
};
use crate::{
    batch::Router,
    env::{Engines, KnownRegion},
    error::Result,
    keys,
    message::{Lookup, StoreMessage},
    meta::{StoreMeta, overlap},
    peer::{Peer, PeerContext},
    records::{applied_index, put_region, read, region_state},
    region::{has_quorum_without, peer_on_store},
    snapshot::abandon_restore,
    store::StoreMachine,
};

/// Bounds the load of one turn on the scheduler, and on the other stores' mailboxes.
const REGIONS_PER_TURN: usize = 128;
/// More conf changes than a lost log can hold, so that every other replica finds itself removed.
const CONF_VERS_AHEAD: u64 = 1 << 10;

/// The candidates of a store.
#[derive(Debug, Default)]
pub(crate) struct Salvage {
    is_loss_accepted: bool,
    candidates: BTreeMap<u64, Candidate>,
    turn_ticks: u64,
    next_region: u64,
    outbox: Vec<RaftMessage>,
}

#[derive(Debug, Default)]
struct Candidate {
    region: Arc<Region>,
    apply: RaftApplyState,
    /// The scheduler's last response.
    known: KnownRegion,
    has_consent: bool,
    yields: bool,
    /// The tick at which the current query began, and its responses by store.
    queried_at: u64,
    responses: BTreeMap<u64, Replica>,
    /// The responses to the previous query. A store may have answered it just before it restored a snapshot.
    previous: Option<BTreeMap<u64, Replica>>,
}

/// What another store has of a region.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Replica {
    /// 0 without usable data, and the maximum for a replica that may supersede the asker's.
    applied: u64,
    can_vote: bool,
}

enum Verdict {
    Yield,
    Wait,
    Continue,
}

fn epoch(region: &Region) -> RegionEpoch {
    region.region_epoch.unwrap_or_default()
}

pub(super) fn supersedes(newer: &Region, older: &Region) -> bool {
    newer.id != older.id && epoch(newer).version > epoch(older).version && overlap(newer, older)
}

/// Finds the candidates among the loaded `regions`.
pub(crate) fn load<E: Engine>(context: &PeerContext<E>, regions: &[Arc<Region>]) -> Result<()> {
    let mut meta = context.meta.lock();
    meta.ext.salvage.turn_ticks = 2 * context.config.election_ticks as u64;
    for region in regions {
        if meta.damaged().contains(&region.id)
            && let Some(apply) = complete_state(&context.engines, region.id)?
            && !regions.iter().any(|other| supersedes(other, region))
        {
            let candidate = Candidate { region: region.clone(), apply, ..Default::default() };
            meta.ext.salvage.candidates.insert(region.id, candidate);
        }
    }
    Ok(())
}

/// The apply state of a replica that has lost only its log. Earlier releases also kept that of a replica without its
/// data, which then still has its log, or the record of a restore.
fn complete_state<E: Engine>(engines: &Engines<E>, region_id: u64) -> Result<Option<RaftApplyState>> {
    let log: RaftLocalState = read(&engines.raft, Cf::Default, &keys::raft_state(region_id))?.unwrap_or_default();
    let restore: Option<RaftLocalState> = read(&engines.kv, Cf::Raft, &keys::snapshot_raft_state(region_id))?;
    // Only an interrupted `revive` leaves such a term.
    let has_old_log = log.last_index > 0 && !log.hard_state.unwrap_or_default().term.is_multiple_of(TERMS_AHEAD);
    let is_complete = region_state(&engines.kv, region_id)?.is_some_and(|it| it.state() == PeerState::Unavailable)
        && !has_old_log
        && restore.is_none_or(|state| state.last_index == 0);
    Ok(read(&engines.kv, Cf::Raft, &keys::apply_state(region_id))?.filter(|_| is_complete))
}

impl<E: Engine> Router<E> {
    /// Lets the regions of this store's unavailable replicas continue without a quorum, and so perhaps without some
    /// acknowledged writes. The consent lasts until the store stops.
    pub fn accept_loss(&self) {
        self.meta().lock().ext.salvage.is_loss_accepted = true;
    }
}

impl Salvage {
    pub(super) fn is_loss_accepted(&self) -> bool {
        self.is_loss_accepted
    }

    pub(crate) fn is_candidate(&self, region_id: u64) -> bool {
        self.candidates.contains_key(&region_id)
    }

    pub(crate) fn regions(&self) -> impl Iterator<Item = &Arc<Region>> {
        self.candidates.values().map(|candidate| &candidate.region)
    }

    pub(crate) fn remove(&mut self, region_id: u64) {
        self.candidates.remove(&region_id);
    }

    /// Whether an unavailable replica lets its region continue without it.
    fn yields(&self, region_id: u64) -> bool {
        self.candidates.get(&region_id).map_or(self.is_loss_accepted, |candidate| candidate.yields)
    }

    /// Prompts a peer that looks for a leader to query the stores, if the unavailable addressee yields.
    pub(crate) fn prompt(&self, message: &RaftMessage, store_id: u64) -> Option<RaftMessage> {
        let seeks_leader = message.message.as_ref().is_some_and(|it| it.msg_type() == MessageType::MsgRequestPreVote)
            || message.extra_msg.as_ref().is_some_and(|it| it.r#type() == ExtraMessageType::MsgCheckStalePeer);
        let replica = ExtraMessage { wait_data: true, ..Default::default() };
        (seeks_leader && self.yields(message.region_id))
            .then(|| replica_query::response(message.region_id, message, store_id, replica))
    }

    /// The candidates whose turn it is.
    fn due(&mut self, tick: u64, is_heartbeat_due: bool) -> Vec<Arc<Region>> {
        let idle = self.candidates.values().take_while(|_| is_heartbeat_due).filter(|it| !it.has_consent);
        let mut due: Vec<_> = idle.map(|it| it.region.clone()).collect();
        if tick.is_multiple_of(self.turn_ticks) {
            let mut active = self.candidates.range(self.next_region..).filter(|(_, it)| it.has_consent);
            due.extend(active.by_ref().take(REGIONS_PER_TURN).map(|(_, it)| it.region.clone()));
            self.next_region = active.next().map_or(0, |(id, _)| *id);
        }
        due
    }
}

/// Completes the response to a replica query of `theirs` with the rank and the state of the replica.
pub(super) fn describe<E: Engine>(kv: &E, meta: &StoreMeta, theirs: &Region, replica: &mut ExtraMessage) -> Result<()> {
    let salvage = &meta.ext.salvage;
    if replica.index == u64::MAX {
        return Ok(());
    }
    if let Some(newer) = salvage.regions().find(|other| supersedes(other, theirs)) {
        (replica.region_epoch, replica.index, replica.wait_data) = (newer.region_epoch, u64::MAX, true);
        return Ok(());
    }
    // The asker may continue with the keys of an unrestored part, which must then never serve them.
    for &id in meta.damaged().iter().filter(|id| !salvage.is_candidate(**id)) {
        let unrestored = region_state(kv, id)?.filter(|record| record.state() == PeerState::Applying);
        if unrestored.and_then(|record| record.region).is_some_and(|part| supersedes(&part, theirs)) {
            abandon_restore(kv, id)?;
        }
    }
    let is_same_version = replica.region_epoch.is_some_and(|own| own.version == epoch(theirs).version);
    match region_state(kv, theirs.id)?.map_or(PeerState::Tombstone, |record| record.state()) {
        // A working parent may still apply the split that creates the replica.
        PeerState::Tombstone => {
            replica.index = meta.overlapping(&theirs.start_key, &theirs.end_key).next().map_or(0, |_| 1)
        }
        // A frozen source has the same data as the asker, and its target may yet absorb it.
        PeerState::Merging if is_same_version => replica.index = u64::MAX,
        state @ (PeerState::Applying | PeerState::Unavailable) if meta.damaged().contains(&theirs.id) => {
            // Replicas that count as lost could form a second quorum if their files were restored.
            if state == PeerState::Applying && salvage.yields(theirs.id) {
                abandon_restore(kv, theirs.id)?;
            }
            replica.index = salvage.candidates.get(&theirs.id).map_or(0, |it| it.apply.applied_index);
            replica.wait_data = true;
            replica.region_epoch.take_if(|_| salvage.yields(theirs.id));
        }
        // The apply worker may be destroying the replica. The asker then yields until its next query.
        _ => replica.index = applied_index(kv, theirs.id).unwrap_or(u64::MAX),
    }
    Ok(())
}

impl Candidate {
    /// The remaining stores that have not responded. Some members may be unknown to a rebuilt scheduler.
    fn silent(&self, own: u64) -> BTreeSet<u64> {
        let members = self.region.peers.iter().chain(&self.known.region.peers).map(|peer| peer.store_id);
        let stores = self.known.stores.iter().copied().chain(members);
        stores
            .filter(|id| *id != own && !self.known.removed_stores.contains(id) && !self.responses.contains_key(id))
            .collect()
    }

    fn verdict(&self, own: u64) -> Verdict {
        let can_vote = |store_id| self.responses.get(&store_id).is_some_and(|it| it.can_vote);
        let can_lead = |peer: &metapb::Peer| {
            peer.role() != PeerRole::Learner && can_vote(peer.store_id) && self.responses[&peer.store_id].applied > 0
        };
        if self.region.peers.iter().any(can_lead) && has_quorum_without(&self.region, |peer| !can_vote(peer.store_id)) {
            return Verdict::Yield;
        }
        // A working replica wins a tie, because its log may hold more.
        let best = self.responses.iter().map(|(id, it)| (it.applied, it.can_vote, Reverse(*id))).max();
        match best.filter(|best| *best > (self.apply.applied_index, false, Reverse(own))) {
            Some((_, true, _)) => Verdict::Yield,
            None if self.previous.as_ref() == Some(&self.responses) => Verdict::Continue,
            _ => Verdict::Wait,
        }
    }

    /// The region with this replica as its only member, newer than all that the scheduler knows of its range. `None` if
    /// the replica has missed the assignment of its keys to a keyspace.
    fn sole_region(&self, own: u64) -> Option<Region> {
        let peer = metapb::Peer { role: PeerRole::Voter as i32, ..*peer_on_store(&self.region, own)? };
        let own = EpochVersion::of(&self.region);
        let newest = self.known.heirs.iter().map(EpochVersion::of).fold(own, Ord::max);
        let region_epoch = Some(RegionEpoch {
            conf_ver: epoch(&self.region).conf_ver.max(epoch(&self.known.region).conf_ver) + CONF_VERS_AHEAD,
            version: newest.get() + u64::from(newest > own),
        });
        (newest.keyspace() == own.keyspace()).then(|| Region {
            region_epoch,
            peers: vec![peer],
            ..(*self.region).clone()
        })
    }
}

/// Handles a response to a candidate. Returns false for any other message.
pub(in crate::ext) fn on_message<E: Engine>(message: &StoreMessage, context: &Arc<PeerContext<E>>) -> bool {
    matches!(message, StoreMessage::Raft(message) if record_response(message, context).is_some())
}

impl StoreMachine {
    /// Asks the scheduler about the candidates, and sends their queries.
    pub(in crate::ext) fn tick_salvage<E: Engine>(
        &self,
        router: &Router<E>,
        is_heartbeat_due: bool,
        messages: &mut Vec<RaftMessage>,
    ) {
        let mut meta = router.meta().lock();
        messages.append(&mut meta.ext.salvage.outbox);
        let due = meta.ext.salvage.due(self.ticks, is_heartbeat_due);
        drop(meta);
        for region in due {
            let router = router.clone();
            let callback = Box::new(move |known: KnownRegion| {
                let region = known.region.clone();
                router.meta().lock().ext.salvage.candidates.entry(region.id).and_modify(|it| it.known = known);
                router.deliver_lookup(Lookup::of(region));
            });
            self.scheduler.ask_region(&region, callback);
        }
    }

    /// Acts on the scheduler's record, and on the responses since the last turn. Returns false without a candidate.
    pub(in crate::ext) fn take_turn<E: Engine>(
        &self,
        region_id: u64,
        router: &Router<E>,
        context: &Arc<PeerContext<E>>,
    ) -> Result<bool> {
        let mut meta = context.meta.lock();
        let Salvage { is_loss_accepted, candidates, outbox, .. } = &mut meta.ext.salvage;
        let Some(candidate) = candidates.get_mut(&region_id) else { return Ok(false) };
        let (own, region) = (self.store_id, candidate.region.clone());
        candidate.has_consent = *is_loss_accepted || is_majority_removed(&region, &candidate.known);
        // After a loss, even a removed replica may be the best that is left.
        if (!candidate.has_consent || candidate.yields) && is_removed(&region, own, &candidate.known) {
            let record = region_state(&context.engines.kv, region_id)?.expect("invariant: a candidate has a record");
            return unavailable::destroy(record, context, &mut meta).map(|_| true);
        }
        if !candidate.has_consent || candidate.known.removed_stores.contains(&own) {
            return Ok(true);
        }
        if candidate.silent(own).is_empty() {
            candidate.responses.retain(|id, _| !candidate.known.removed_stores.contains(id));
            let verdict = candidate.verdict(own);
            candidate.yields = matches!(verdict, Verdict::Yield);
            (candidate.previous, candidate.queried_at) = (Some(std::mem::take(&mut candidate.responses)), self.ticks);
            if let (Verdict::Continue, Some(sole)) = (verdict, candidate.sole_region(own).map(Arc::new)) {
                let apply = candidate.apply;
                if revive(&sole, apply, context, &mut meta)? {
                    drop(meta);
                    router.start(Box::new(Peer::load(context.clone(), sole)?));
                }
                return Ok(true);
            }
        }
        let from = peer_on_store(&region, own).copied().unwrap_or_default();
        outbox.extend(candidate.silent(own).into_iter().map(|store_id| {
            let nonce = replica_query::nonce(context.config.seed, region_id, store_id, candidate.queried_at);
            replica_query::request(&region, from, store_id, nonce)
        }));
        Ok(true)
    }
}

/// `None` if the message is not a response to a candidate's current query.
fn record_response<E: Engine>(message: &RaftMessage, context: &PeerContext<E>) -> Option<()> {
    let response = message.extra_msg.as_ref().filter(|it| it.r#type() == ExtraMessageType::MsgReplicaResponse)?;
    let (store_id, mut meta) = (message.from_peer?.store_id, context.meta.lock());
    let candidate = meta.ext.salvage.candidates.get_mut(&message.region_id)?;
    let nonce = replica_query::nonce(context.config.seed, message.region_id, store_id, candidate.queried_at);
    // Earlier releases send no applied index. Nor does a replica that may yet be reinstated.
    let is_unknown = response.index == 0 && response.region_epoch.is_some();
    let replica =
        Replica { applied: if is_unknown { u64::MAX } else { response.index }, can_vote: !response.wait_data };
    (response.question == nonce).then(|| candidate.responses.extend([(store_id, replica)]))
}

/// Durably turns a candidate into a working replica of `region`, unless a neighbour has taken some of its range. The
/// log is written first, so a crash in between leaves a candidate.
fn revive<E: Engine>(
    region: &Arc<Region>,
    apply: RaftApplyState,
    context: &PeerContext<E>,
    meta: &mut StoreMeta,
) -> Result<bool> {
    if meta.reserve(region.clone()).is_err() {
        return Ok(false);
    }
    error!(context.logger, "majority of replicas lost; continuing from the highest applied state";
        "region" => region.id, "applied" => apply.applied_index);
    let losses = losses_before(apply.truncated_state.unwrap_or_default().term).max(losses_known(region));
    let (mut raft, mut kv) = (WriteBatch::new(), WriteBatch::new());
    put_empty_log(&mut raft, &mut kv, region.id, apply.applied_index, (losses + 1) * TERMS_AHEAD);
    put_region(&mut kv, region, PeerState::Normal);
    context.engines.raft.write(raft, Durability::Sync)?;
    context.engines.kv.write(kv, Durability::Sync)?;
    meta.ext.salvage.remove(region.id);
    meta.restored(region.clone());
    Ok(true)
}
