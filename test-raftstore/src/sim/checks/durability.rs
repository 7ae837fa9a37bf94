//! Invariants that are checked in the middle of a step, because another thread may act, or the power may fail, before
//! the step ends.
//!
//! | Id | Invariant |
//! |---|---|
//! | R-PROMISE | the term, vote and entries that a message vouches for are durable when it is sent (Raft, figure 2) |
//! | R-OWN-DISK | what a peer considers persisted is durable, and what it considers applied is written |

use prost::Message;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::{RaftApplyState, RaftMessage};
use raft_rules::Said;
use raftstore::peer::Peer;
use raftstore::region::INITIAL_TERM;
use raftstore::{Engines, keys};
use storage::{Cf, Reader};

use crate::show::peer_or_none;
use crate::sim::disk::SimDisk;
use crate::sim::store::durable::Durable;
use crate::view::DurableEntry;

/// R-PROMISE, for a message that is about to leave.
///
/// # Errors
/// What it promises in vain.
pub fn check_promise(disks: Durable<'_>, message: &RaftMessage) -> Result<(), String> {
    let Some(inner) = &message.message else { return Ok(()) };
    let (region, peer) = (message.region_id, message.from_peer.map_or(0, |peer| peer.id));
    let Said { term, vote, .. } = Said::with(peer, inner);
    let kept = disks.hard_state(region).map_or((INITIAL_TERM, 0), |kept| (kept.term, kept.vote));
    let is_kept = term <= kept.0 && vote.is_none_or(|vote| vote.0 < kept.0 || vote == kept);
    let acknowledged = inner.msg_type() == MessageType::MsgAppendResponse && !inner.reject && inner.index > 0;
    // One sync may cover an entry and its truncation by a later leader. That equals a delay of the acknowledgement.
    let is_held = !acknowledged || term < kept.0 || disks.entry(region, peer, inner.index) != DurableEntry::Missing;
    if (is_kept && is_held) || disks.is_destroyed(region, peer) {
        return Ok(());
    }
    let sent = format!("store {} region {region}: peer {peer} sent {}", disks.store, inner.msg_type().as_str_name());
    if is_kept {
        return Err(format!(
            "{sent} to acknowledge entry {} in term {term}, but that entry is not durable",
            inner.index
        ));
    }
    let vote = vote.map(|(_, candidate)| format!(" with a vote for peer {candidate}")).unwrap_or_default();
    Err(format!(
        "{sent} in term {term}{vote}, but its durable hard state is term {}, vote: {}",
        kept.0,
        peer_or_none(kept.1)
    ))
}

/// R-OWN-DISK, for a peer that has just worked.
///
/// # Errors
/// What it believes in vain.
pub fn check_own_disk(disks: Durable<'_>, peer: &Peer<SimDisk>) -> Result<(), String> {
    let (id, raft) = (peer.region_id(), &peer.node().raft);
    let (persisted, term) = (raft.persisted(), raft.log_term(raft.persisted()));
    let found = disks.entry(id, peer.peer().id, persisted);
    if let Some(term) = term.filter(|term| persisted > 0 && !found.stands_for(*term)) {
        let found = match found {
            DurableEntry::Term(other) => format!("an entry of term {other}"),
            _ => "no entry".to_owned(),
        };
        return Err(format!(
            "the peer considers entry {persisted} of term {term} persisted, \
             but a power failure would leave {found} there"
        ));
    }
    match written(disks.engines, id) {
        Some(written) if written < peer.applied_index() => {
            Err(format!("the peer's applied index is {}, but the KV engine's is only {written}", peer.applied_index()))
        }
        _ => Ok(()),
    }
}

/// Up to which entry the data of a region is written.
fn written(engines: &Engines<SimDisk>, region: u64) -> Option<u64> {
    let state = engines.kv.get(Cf::Raft, &keys::apply_state(region)).ok()??;
    RaftApplyState::decode(state).ok().map(|state| state.applied_index)
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::{Entry, HardState, Message as RaftCoreMessage};
    use proto::metapb;
    use proto::raft_serverpb::RaftLocalState;
    use storage::{Durability, Engine, WriteBatch};

    use super::*;

    /// The disks of a store whose peer 2 of region 1 has written this much.
    fn disks(term: u64, vote: u64, last: u64, durability: Durability) -> Engines<SimDisk> {
        let engines = Engines { kv: SimDisk::new(None), raft: SimDisk::new(None) };
        let state = RaftLocalState { hard_state: Some(HardState { term, vote, commit: 0 }), last_index: last };
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, keys::raft_state(1), state.encode_to_vec());
        batch.put(
            Cf::Default,
            keys::raft_log(1, last),
            Entry { index: last, term, ..Entry::default() }.encode_to_vec(),
        );
        engines.raft.write(batch, durability).unwrap();
        engines
    }

    fn message(msg_type: MessageType, term: u64, to: u64, index: u64) -> RaftMessage {
        let peer = |id: u64| Some(metapb::Peer { id, store_id: id, ..Default::default() });
        let inner = RaftCoreMessage { msg_type: msg_type as i32, term, to, index, ..Default::default() };
        RaftMessage { region_id: 1, from_peer: peer(2), to_peer: peer(to), message: Some(inner), ..Default::default() }
    }

    #[test]
    fn a_promise_that_a_power_failure_takes_back_is_noticed() {
        let check = |engines: &Engines<SimDisk>, message: &RaftMessage| {
            check_promise(Durable { store: 2, engines }, message).is_ok()
        };
        let written = disks(7, 3, 9, Durability::Sync);
        let vote = |term, to| message(MessageType::MsgRequestVoteResponse, term, to, 0);
        assert!(check(&written, &vote(7, 3)));
        assert!(!check(&written, &vote(7, 1)), "it has voted for another one");
        assert!(!check(&written, &vote(8, 3)), "the term is not on the disk");
        let answer = |index| message(MessageType::MsgAppendResponse, 7, 3, index);
        assert!(check(&written, &answer(9)) && !check(&written, &answer(10)));
        assert!(check(&disks(8, 0, 9, Durability::Sync), &answer(10)), "a later leader has truncated the log");
        assert!(!check(&disks(7, 3, 9, Durability::Buffered), &answer(9)), "it is not synced");
        assert!(check(&written, &message(MessageType::MsgRequestPreVote, 8, 3, 9)), "nobody has entered that term");
    }
}
