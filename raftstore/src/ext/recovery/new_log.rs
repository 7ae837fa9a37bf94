//! Begins a new Raft log on a store that has lost its log, and with it votes and acknowledged entries.
//!
//! A region's only replica continues from its applied state. Every other replica becomes
//! [unavailable](super::unavailable). Neither can be undone, so the driver first needs a clearance (`clearance.rs`).
//! Uninitialised peers also sync their votes to the KV engine, so the new log keeps those.
//!
//! Owner: the start-up code, before the store runs. Invariant (WRITE-ORDER): the new log gets the store's
//! identity last, so no store starts in between. After a crash the work is repeated with an empty Raft engine.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use prost::Message;
use proto::{
    eraftpb::{HardState, term::TERMS_AHEAD},
    metapb::Region,
    raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, StoreIdent},
};
use storage::{Cf, Cursor, Durability, Engine, WriteBatch};

use crate::{
    env::Engines,
    error::{Error, Result},
    keys,
    records::{applied_to, decode, put_apply_state, put_region, read, region_state, region_states},
    region::has_quorum_without,
};

/// Checks that the other members of each region would form a quorum. They may have lost their logs too.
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
    check_new_log(&engines.kv)?;
    discard_log(engines)
}

/// Begins a new log in an empty Raft engine, even if a region has no quorum without this store.
///
/// # Errors
/// Those of the engines.
pub fn discard_log<E: Engine>(engines: &Engines<E>) -> Result<()> {
    let (replaceable, alone) = partition(&engines.kv)?;
    let (mut raft, mut kv) = (WriteBatch::new(), WriteBatch::new());
    let ident = engines.kv.get(Cf::Raft, keys::STORE_IDENT)?.unwrap_or_default();
    raft.put(Cf::Default, keys::STORE_IDENT, ident);
    restore_uninitialized_votes(&engines.kv, &mut raft)?;
    for region in &alone {
        let apply: RaftApplyState = read(&engines.kv, Cf::Raft, &keys::apply_state(region.id))?.unwrap_or_default();
        let (index, term) = (apply.applied_index, apply.truncated_state.unwrap_or_default().term + TERMS_AHEAD);
        put_empty_log(&mut raft, &mut kv, region.id, index, term);
    }
    for region in &replaceable {
        // It describes a snapshot that was not fully restored.
        if region_state(&engines.kv, region.id)?.is_some_and(|record| record.state() == PeerState::Applying) {
            kv.delete(Cf::Raft, keys::apply_state(region.id));
        }
        put_region(&mut kv, region, PeerState::Unavailable);
    }
    engines.kv.write(kv, Durability::Sync)?;
    Ok(engines.raft.write(raft, Durability::Sync)?)
}

/// Adds the records of a log that begins after the applied entry `index`.
pub(super) fn put_empty_log(raft: &mut WriteBatch, kv: &mut WriteBatch, region_id: u64, index: u64, term: u64) {
    let state = RaftLocalState { hard_state: Some(HardState { term, vote: 0, commit: index }), last_index: index };
    raft.put(Cf::Default, keys::raft_state(region_id), state.encode_to_vec());
    put_apply_state(kv, region_id, &applied_to(index, term));
}

/// Copies the vote of an uninitialised peer to the KV engine. Such a peer has no region state through which a new log
/// could give it up, so it would be created again and vote a second time.
pub(crate) fn copy_uninitialized_vote(kv: &mut WriteBatch, region_id: u64, state: Option<RaftLocalState>) {
    if let Some(state) = state.filter(|state| state.last_index == 0 && state.hard_state.is_some_and(|it| it.vote != 0))
    {
        kv.put(Cf::Raft, keys::snapshot_raft_state(region_id), state.encode_to_vec());
    }
}

/// Adds those copies to the new log. One that has outlived its peer only withholds a vote in an old term.
fn restore_uninitialized_votes<E: Engine>(kv: &E, raft: &mut WriteBatch) -> Result<()> {
    let (start, end) = (keys::snapshot_raft_state(0), keys::snapshot_raft_state(u64::MAX));
    let mut copies = kv.cursor(Cf::Raft, Some(&start), Some(&end))?;
    copies.seek_to_first();
    while copies.valid() {
        let state: RaftLocalState = decode(copies.value().to_vec().into(), copies.key())?;
        if let (0, Some(region_id)) = (state.last_index, copies.key().last_chunk()) {
            raft.put(Cf::Default, keys::raft_state(u64::from_be_bytes(*region_id)), state.encode_to_vec());
        }
        copies.next();
    }
    Ok(copies.status()?)
}

/// The replicas that others can replace, and those without others.
pub(crate) fn sort<E: Engine>(kv: &E) -> Result<(Vec<Region>, Vec<Region>)> {
    let ident: StoreIdent = read(kv, Cf::Raft, keys::STORE_IDENT)?.unwrap_or_default();
    let (replaceable, alone) = partition(kv)?;
    if let Some(region) = replaceable.iter().find(|it| !has_quorum_without(it, |peer| peer.store_id == ident.store_id))
    {
        let reason = format!("the other replicas of region {} do not form a quorum without this one", region.id);
        return Err(Error::Corrupted(reason));
    }
    Ok((replaceable, alone))
}

/// The replicas that must be given up, and those that can continue alone.
fn partition<E: Engine>(kv: &E) -> Result<(Vec<Region>, Vec<Region>)> {
    let (mut replaceable, mut alone) = (Vec::new(), Vec::new());
    for state in region_states(kv)? {
        let has_data = match state.state() {
            PeerState::Normal | PeerState::Merging => true,
            PeerState::Applying => false,
            PeerState::Tombstone | PeerState::Unavailable => continue,
        };
        let Some(region) = state.region else { continue };
        // Even a learner rules out continuing alone: it may have applied entries that the new log would replace.
        if has_data && region.peers.len() == 1 {
            alone.push(region);
        } else {
            replaceable.push(region);
        }
    }
    Ok((replaceable, alone))
}
