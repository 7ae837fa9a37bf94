//! Reads a peer's beliefs off raft-core and its storage into the view that the invariants see.

use std::hash::{Hash, Hasher};
use std::mem::take;

use proto::eraftpb::Entry;
use raft_core::{Raft, Role};
use raft_rules::{LogChange, LogMirror, Transfer, Voters};
use raftstore::peer::Peer;
use raftstore::peer_storage::PeerStorage;
use rustc_hash::FxHasher;

use crate::sim::disk::SimDisk;
use crate::view::{ClusterView, PeerKey, PeerRole, PeerView};

/// What has become of a peer since it was looked at last.
#[derive(Clone, Copy, Debug)]
pub struct Observed {
    /// Its role and term then.
    pub leadership_before: Option<(PeerRole, u64)>,
    /// Something is other than it was, so that the invariants have to look at it.
    pub changed: bool,
    /// See [`raft_core::RawNode::quorum_latency`].
    pub quorum_latency: usize,
}

/// Brings the view of one peer up to date.
pub fn observe(view: &mut ClusterView, key: PeerKey, incarnation: u64, peer: &Peer<SimDisk>) -> Observed {
    let raft = &peer.node().raft;
    let stored = raft.store().truncated();
    // While a snapshot is being restored there is no log but what comes behind it.
    let truncated = raft.pending_snapshot().unwrap_or((stored.index, stored.term));
    let known = view.peers.remove(&key);
    let leadership_before = known.as_ref().map(|known| (known.role, known.term));
    let same_life = known.filter(|known| known.incarnation == incarnation && known.peer == peer.peer().id);
    let is_new = same_life.is_none();
    let mut before = same_life.unwrap_or_default();
    let mut seen = marks_of(key, incarnation, peer);
    seen.log = take(&mut before.log);
    let first = seen.log.first();
    seen.log_changed_from = follow_log(&mut seen.log, raft, truncated).from;
    let log_changed = seen.log_changed_from.is_some() || seen.log.first() != first;
    follow_voters(&mut seen, &mut before, raft, is_new);
    let changed = is_new || log_changed || seen.voters_before.is_some() || seen.marks() != before.marks();
    if changed {
        view.stores.extend(peer.region().peers.iter().map(|other| ((key.region, other.id), other.store_id)));
    }
    view.peers.insert(key, seen);
    Observed { leadership_before, changed, quorum_latency: peer.node().quorum_latency() }
}

/// The view of a peer without its log and its voters.
fn marks_of(key: PeerKey, incarnation: u64, peer: &Peer<SimDisk>) -> PeerView {
    let raft = &peer.node().raft;
    PeerView {
        key,
        peer: peer.peer().id,
        incarnation,
        role: match raft.role() {
            Role::Leader => PeerRole::Leader,
            Role::Follower => PeerRole::Follower,
            _ => PeerRole::Candidate,
        },
        term: raft.term(),
        vote: raft.vote(),
        leader: raft.leader_id(),
        truncated: raft.store().truncated().index,
        applied: peer.applied_index(),
        commit: raft.committed(),
        last: raft.last_index(),
        epoch: peer.region().region_epoch.map_or((0, 0), |epoch| (epoch.conf_ver, epoch.version)),
        range: (peer.region().start_key.clone(), peer.region().end_key.clone()),
        transfer: raft.transfer_target().map(|to| Transfer {
            to,
            elapsed: (raft.transfer_elapsed() + peer.node().transfer_extension()) as u64,
            limit: (raft.config().election_tick + peer.node().transfer_extension()) as u64,
        }),
        size_bound: peer.size_bound(),
        clients: peer.waiting_clients(),
        ticks: peer.ticks(),
        ..PeerView::default()
    }
}

/// Takes over the voters if they are those of before; otherwise the ones from before are noted as such.
fn follow_voters(seen: &mut PeerView, before: &mut PeerView, raft: &Raft<PeerStorage<SimDisk>>, is_new: bool) {
    let voters = raft.tracker().voters();
    let now = [voters.incoming.voters(), voters.outgoing.voters()];
    seen.voters = take(&mut before.voters);
    if seen.voters != now {
        let before: Voters = std::mem::replace(&mut seen.voters, now.map(<[u64]>::to_vec));
        seen.voters_before = (!is_new).then_some(before);
    }
}

fn follow_log(log: &mut LogMirror, raft: &Raft<PeerStorage<SimDisk>>, truncated: (u64, u64)) -> LogChange {
    log.compact(truncated.0 + 1, Some(truncated.1));
    let last = raft.last_index();
    let common = log.common_with(last, |index| raft.log_term(index));
    log.replace(common + 1, (common + 1..=last).map(|index| identify(raft, index)))
}

fn identify(raft: &Raft<PeerStorage<SimDisk>>, index: u64) -> raft_rules::Entry {
    let Some(term) = raft.log_term(index) else { panic!("contract: the log has no term at index {index}") };
    // A disk that fails just now tells nothing.
    let found = raft.log_entries(index, index + 1, u64::MAX).ok().and_then(|entries| entries.into_iter().next());
    let found = found.filter(|entry| entry.term == term);
    raft_rules::Entry {
        term,
        digest: found.as_ref().map(hash),
        changes_members: found.as_ref().is_some_and(raft_core::is_conf_change),
    }
}

fn hash(entry: &Entry) -> u64 {
    let mut hasher = FxHasher::default();
    (entry.entry_type, &entry.data).hash(&mut hasher);
    hasher.finish()
}
