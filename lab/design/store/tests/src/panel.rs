//! The state panel of the trace viewer.
//!
//! The tests cannot look into a store, so they infer each peer's state from its messages and reports. No check reads
//! the result.

use std::collections::BTreeMap;

use design_harness::sim_kit::trace::Trace;
use design_harness::sim_kit::view::{PeerKey, PeerRole, PeerView};
use eraftpb::MessageType::{
    MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgRequestPreVote, MsgRequestVote,
    MsgRequestVoteResponse, MsgSnapshot,
};
use raft_rules::{Entry, LogMirror};
use store_interface::{Envelope, Peer, Region};

use crate::wire::last_index;

/// The viewer shows only the end of a log.
const SHOWN_ENTRIES: usize = 18;

#[derive(Default)]
pub struct Panel {
    /// By peer id.
    peers: BTreeMap<u64, PeerView>,
    /// The terms of the entries that leaders have sent, by region, leader's term and index.
    entry_terms: BTreeMap<(u64, u64, u64), u64>,
    /// The highest term and index that each peer has sent or acknowledged.
    log_ends: BTreeMap<u64, (u64, u64)>,
    /// The highest commit index that each peer has received. Its responses do not carry one.
    received_commits: BTreeMap<u64, u64>,
    /// Each state of a region, with the commit index at which it was first reported.
    states: Vec<(u64, Region)>,
}

impl Panel {
    pub fn bootstrap(&mut self, trace: &mut Trace, region: &Region) {
        self.states.push((0, region.clone()));
        for &peer in &region.peers {
            let view = view_of(&mut self.peers, region.id, peer, 0);
            set_region(view, region);
            trace.believe(view);
        }
    }

    pub fn crash(&mut self, trace: &mut Trace, store: u64) {
        for view in self.peers.values_mut().filter(|view| view.key.store == store) {
            (view.role, view.leader) = (PeerRole::Follower, 0);
            trace.believe(view);
        }
    }

    /// Records a state that the scheduler has just learned.
    pub fn change(&mut self, trace: &mut Trace, region: &Region) {
        let views = self.peers.values().filter(|view| view.key.region == region.id);
        self.states.push((views.map(|view| view.commit).max().unwrap_or(0), region.clone()));
        self.peers.retain(|&id, view| {
            let is_removed = view.key.region == region.id && region.peers.iter().all(|peer| peer.id != id);
            if is_removed {
                trace.depart(view.key);
            }
            !is_removed
        });
    }

    pub fn report(&mut self, trace: &mut Trace, region: &Region, leader: Peer, term: u64) {
        let view = view_of(&mut self.peers, region.id, leader, term);
        (view.role, view.leader, view.vote) = (PeerRole::Leader, leader.id, leader.id);
        set_region(view, region);
        trace.believe(view);
    }

    pub fn receive(&mut self, envelope: &Envelope) {
        let Some(message) = &envelope.raft else { return };
        let commit = self.received_commits.entry(envelope.to.id).or_default();
        *commit = (*commit).max(if message.snapshot.is_some() { last_index(message) } else { message.commit });
    }

    pub fn send(&mut self, trace: &mut Trace, envelope: &Envelope) {
        // Only the repetition of a failed run keeps its trace.
        let Some(message) = envelope.raft.as_ref().filter(|_| trace.events().next().is_some()) else { return };
        let (Envelope { region_id, from, to, .. }, kind) = (envelope, message.msg_type());
        let (role, leader, vote) = match kind {
            MsgAppend | MsgHeartbeat | MsgSnapshot => (PeerRole::Leader, from.id, Some(from.id)),
            MsgAppendResponse | MsgHeartbeatResponse => (PeerRole::Follower, to.id, None),
            MsgRequestPreVote => (PeerRole::Candidate, 0, None),
            MsgRequestVote => (PeerRole::Candidate, 0, Some(from.id)),
            MsgRequestVoteResponse if !message.reject => (PeerRole::Follower, 0, Some(to.id)),
            _ => return,
        };
        // A pre-vote names the term after the sender's.
        let term = message.term.saturating_sub(u64::from(kind == MsgRequestPreVote));
        let view = view_of(&mut self.peers, *region_id, *from, term);
        (view.role, view.leader, view.vote) = (role, leader, vote.unwrap_or(view.vote));
        view.commit = view.commit.max(message.commit);
        self.entry_terms.extend(message.entries.iter().map(|entry| ((*region_id, term, entry.index), entry.term)));
        let (last, log_end) = (last_index(message), self.log_ends.entry(from.id).or_default());
        if role == PeerRole::Candidate {
            view.last = last;
        } else if matches!(kind, MsgAppend | MsgAppendResponse)
            && !message.reject
            && last > 0
            && (term, last) > *log_end
        {
            *log_end = (term, last);
            let terms = (1..=last).rev().map_while(|index| self.entry_terms.get(&(*region_id, term, index)).copied());
            set_log(view, last, terms.take(SHOWN_ENTRIES).collect());
        }
        if let Some(&commit) = self.received_commits.get(&from.id).filter(|_| log_end.0 == term) {
            view.commit = view.commit.max(commit.min(log_end.1));
        }
        let state = self.states.iter().rfind(|(commit, state)| state.id == *region_id && *commit <= view.commit);
        if let Some((_, region)) = state.filter(|_| view.last > 0) {
            set_region(view, region);
        }
        trace.believe(view);
        view.log_changed_from = None;
    }
}

/// The view of a peer that is now in `term`.
fn view_of(peers: &mut BTreeMap<u64, PeerView>, region: u64, peer: Peer, term: u64) -> &mut PeerView {
    let key = PeerKey { store: peer.store, region };
    let view = peers.entry(peer.id).or_insert_with(|| PeerView { key, peer: peer.id, ..PeerView::default() });
    if view.term != term {
        (view.term, view.vote) = (term, 0);
    }
    view
}

fn set_region(view: &mut PeerView, region: &Region) {
    // Every state in the trace repeats the bounds, so long ones are cut.
    let [start, end] = [&region.start, &region.end].map(|key| key.slice(..key.len().min(24)));
    (view.epoch, view.range) = ((region.epoch.conf_ver, region.epoch.version), (start, end));
}

fn set_log(view: &mut PeerView, last: u64, terms_backwards: Vec<u64>) {
    let first = last + 1 - terms_backwards.len() as u64;
    let entries = terms_backwards.into_iter().rev().map(|term| Entry { term, digest: None, changes_members: false });
    view.log = LogMirror::default();
    view.log.compact(first, None);
    view.log.replace(first, entries);
    (view.last, view.log_changed_from) = (last, Some(first));
}
