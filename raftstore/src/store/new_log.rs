//! A store whose Raft log is damaged begins a new one. It has forgotten votes, and entries that others count on.
//!
//! | other voters of a region | what becomes of the replica here |
//! |---|---|
//! | a majority | it is given up, and replaced from them ([`super::out_of_order`]) |
//! | none | it goes on with what it has applied: nobody knows more |
//! | too few | it cannot be done without, and must not vote: the store does not start |
//!
//! To be called while no store works with the engines. It can be repeated after a crash, with a raft engine that is empty again.

use prost::Message;
use proto::{
    eraftpb::HardState,
    metapb::{PeerRole, Region},
    raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RegionLocalState, StoreIdent},
};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::give_up;
use crate::{
    env::Engines,
    error::{Error, Result},
    keys,
    records::{applied_to, put_apply_state, read, region_states},
};

/// More than the terms that a region can have seen since its log was compacted last.
const TERMS_AHEAD: u64 = 1 << 20;

/// Can this store begin a new log?
///
/// # Errors
/// [`Error::Corrupted`] with the region that needs the old one; those of the engine.
pub fn check_new_log<E: Engine>(kv: &E) -> Result<()> {
    sort(kv).map(drop)
}

/// Begins a new log in an empty raft engine.
///
/// # Errors
/// As [`check_new_log`]; those of the engines.
pub fn begin_new_log<E: Engine>(engines: &Engines<E>) -> Result<()> {
    let (replaceable, alone) = sort(&engines.kv)?;
    let (mut raft, mut kv) = (WriteBatch::new(), WriteBatch::new());
    let ident = engines.kv.get(Cf::Raft, keys::STORE_IDENT)?.unwrap_or_default();
    raft.put(Cf::Default, keys::STORE_IDENT, ident);
    for region in alone.iter().filter_map(|state| state.region.as_ref()) {
        let apply: RaftApplyState = read(&engines.kv, Cf::Raft, &keys::apply_state(region.id))?.unwrap_or_default();
        let (index, term) = (apply.applied_index, apply.truncated_state.unwrap_or_default().term + TERMS_AHEAD);
        let state = RaftLocalState { hard_state: Some(HardState { term, vote: 0, commit: index }), last_index: index };
        raft.put(Cf::Default, keys::raft_state(region.id), state.encode_to_vec());
        put_apply_state(&mut kv, region.id, &applied_to(index, term));
    }
    engines.raft.write(raft, Durability::Sync)?;
    engines.kv.write(kv, Durability::Sync)?;
    give_up(&engines.kv, replaceable.into_iter())
}

/// The replicas that others can replace, and those without others.
fn sort<E: Engine>(kv: &E) -> Result<(Vec<RegionLocalState>, Vec<RegionLocalState>)> {
    let ident: StoreIdent = read(kv, Cf::Raft, keys::STORE_IDENT)?.unwrap_or_default();
    // How many others vote, and how many there are in all.
    let voters = |region: &Region| {
        let voters = || region.peers.iter().filter(|peer| peer.role() != PeerRole::Learner);
        (voters().filter(|peer| peer.store_id != ident.store_id).count(), voters().count())
    };
    let (mut replaceable, mut alone) = (Vec::new(), Vec::new());
    for state in region_states(kv)? {
        match (state.state(), state.region.as_ref().map(voters).unwrap_or_default()) {
            (PeerState::Normal | PeerState::Applying, (others, all)) if 2 * others > all => replaceable.push(state),
            (PeerState::Normal, (0, _)) => alone.push(state),
            (PeerState::Normal | PeerState::Applying, _) => {
                let id = state.region.unwrap_or_default().id;
                return Err(Error::Corrupted(format!(
                    "the other replicas of region {id} do not form a quorum without this one"
                )));
            }
            _ => {}
        }
    }
    Ok((replaceable, alone))
}
