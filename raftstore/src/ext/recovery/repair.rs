//! Decides how a store with a corrupted engine is repaired. The driver supplies the files and engines.
//!
//! Owner: the driver, while the store is stopped. It gets a [clearance](super::clearance) for a new log, keeps the old
//! files [of a rebuild](super::reinstate), and repeats an interrupted repair at the next start.
//!
//! Invariant: a replica never runs beside its peers without its data or its log.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::sync::Arc;

use bytes::Bytes;
use proto::{
    metapb::Region,
    raft_serverpb::{PeerState, RegionLocalState},
};
use storage::Engine;

pub use super::new_log::discard_log;
use super::{begin_new_log, check_new_log, mark_unavailable, new_log::sort, quarantine::gaps};
use crate::{
    env::Engines,
    error::{Error, Result},
    records::region_state,
    region::peer_on_store,
};

/// Classifies an error of the Raft engine. Any corruption counts as the loss of the whole log.
pub fn log_error(error: storage::Error) -> Error {
    if let storage::Error::Corrupted { message } = error { Error::LogLost(message) } else { Error::Engine(error) }
}

/// Whether a store that has failed with this error needs [`reset_log`].
pub fn is_log_lost(error: &Error) -> bool {
    matches!(error, Error::LogLost(_))
}

/// Checks that [`reset_log`] would lose no acknowledged write. A region's only replica loses those that its applied
/// state lacks, so the driver resets its log only with an operator's consent.
///
/// # Errors
/// [`Error::Corrupted`] with a region that needs the old log; the errors of the engine.
pub fn check_lossless_reset<E: Engine>(kv: &E) -> Result<()> {
    let (_, alone) = sort(kv)?;
    alone.first().map_or(Ok(()), |region| Err(Error::Corrupted(format!("region {} has no other replica", region.id))))
}

/// Begins a new log, if every region can do without the old one. `replace_log` puts an empty Raft engine in its place.
///
/// # Errors
/// [`Error::Corrupted`] if a region needs the old log, which is then untouched; the errors of the engines.
pub fn reset_log<E: Engine>(kv: &E, replace_log: impl FnOnce() -> storage::Result<E>) -> Result<()> {
    check_new_log(kv)?;
    begin_new_log(&Engines { kv: kv.clone(), raft: replace_log()? })
}

/// Marks the peers as unavailable that the scheduler's `regions` list on this store, and that an old copy of its KV
/// engine does not know. A message would otherwise create them again, without their votes.
///
/// # Errors
/// Those of the engine.
pub fn fence_unknown_peers<E: Engine>(kv: &E, store_id: u64, regions: impl Iterator<Item = Region>) -> Result<()> {
    let records = unknown_peers(kv, store_id, regions)?.into_iter().map(|mut region| {
        // It has no data, so it must not supersede a replica that has missed its split.
        region.region_epoch.get_or_insert_default().version = 0;
        RegionLocalState { region: Some(region), ..Default::default() }
    });
    mark_unavailable(kv, records)
}

/// Those of `regions` whose peer on this store is newer than any that the KV engine knows.
pub(super) fn unknown_peers<E: Engine>(
    kv: &E,
    store_id: u64,
    regions: impl Iterator<Item = Region>,
) -> Result<Vec<Region>> {
    let peer_id = |region: &Region| peer_on_store(region, store_id).map(|peer| peer.id);
    let mut unknown = Vec::new();
    for region in regions {
        let own = region_state(kv, region.id)?.unwrap_or_default();
        let newest = own.removed_records.iter().map(|peer| peer.id).chain(own.region.as_ref().and_then(peer_id)).max();
        if peer_id(&region) > newest {
            unknown.push(region);
        }
    }
    Ok(unknown)
}

/// A key range whose data is copied when a corrupted column family is rebuilt.
#[derive(Debug)]
#[non_exhaustive]
pub struct KeptRange {
    /// `[start, end)`; an empty end is unbounded.
    pub range: (Bytes, Bytes),
    /// The replica to [give up](super::mark_unavailable) if some of the range cannot be read.
    pub state: Option<RegionLocalState>,
}

/// The ranges of all working replicas, and those of no replica, which the next start quarantines. They are disjoint and
/// in key order, although an unavailable replica may overlap others.
pub fn kept_ranges(states: Vec<RegionLocalState>) -> Vec<KeptRange> {
    let (mut kept, mut regions) = (Vec::new(), Vec::new());
    for state in states {
        let Some(region) = state.region.clone() else { continue };
        let range = (region.start_key.clone(), region.end_key.clone());
        match state.state() {
            PeerState::Normal | PeerState::Merging => kept.push(KeptRange { range, state: Some(state) }),
            PeerState::Applying | PeerState::Unavailable => {} // a snapshot replaces the data
            PeerState::Tombstone => continue,
        }
        regions.push(Arc::new(region));
    }
    kept.extend(gaps(regions).into_iter().map(|range| KeptRange { range, state: None }));
    kept.sort_by(|a, b| a.range.cmp(&b.range));
    kept
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, PeerRole, Region};
    use proto::raft_serverpb::StoreIdent;
    use storage::{Durability, MemEngine, WriteBatch};

    use super::*;
    use crate::{records::put_first_state, store::bootstrap::write_ident};

    /// Each kept range as text, with a star if it has a replica.
    fn kept(replicas: &[(&'static str, &'static str, PeerState)]) -> Vec<String> {
        let states = replicas.iter().map(|&(start, end, state)| {
            let region = Region { start_key: start.into(), end_key: end.into(), ..Default::default() };
            RegionLocalState { state: state as i32, region: Some(region), ..Default::default() }
        });
        let text = |KeptRange { range: (start, end), state }| {
            format!("{}-{}{}", start.escape_ascii(), end.escape_ascii(), state.map_or("", |_| "*"))
        };
        kept_ranges(states.collect()).into_iter().map(text).collect()
    }

    #[test]
    fn a_rebuild_keeps_all_data_but_that_of_replaced_replicas() {
        use PeerState::{Applying, Merging, Normal, Tombstone, Unavailable};
        let disjoint = [("m", "", Normal), ("c", "f", Applying), ("f", "k", Merging), ("a", "z", Tombstone)];
        assert_eq!(kept(&disjoint), ["-c", "f-k*", "k-m", "m-*"]);
        assert_eq!(kept(&[("", "", Unavailable), ("", "g", Normal)]), ["-g*"], "a part of a missed split");
        assert_eq!(kept(&[("", "z", Normal), ("g", "m", Unavailable)]), ["-z*", "z-"], "an absorbed source");
    }

    #[test]
    fn a_log_is_replaced_only_if_no_region_needs_it() {
        use PeerRole::{DemotingVoter, IncomingVoter, Learner, Voter};
        // The first role is that of this store's peer.
        let cases: [(&[PeerRole], bool); 7] = [
            (&[Voter], true),
            (&[Learner, Voter], true),
            (&[Voter, Voter, Voter], true),
            (&[Voter, Voter, DemotingVoter, IncomingVoter], true),
            (&[Voter, Voter], false),
            (&[Voter, Learner], false),
            (&[Voter, DemotingVoter, IncomingVoter], false),
        ];
        for (roles, is_allowed) in cases {
            let engines = Engines { kv: MemEngine::new(), raft: MemEngine::new() };
            write_ident(&engines, &StoreIdent { store_id: 1, ..Default::default() }).unwrap();
            let peers =
                (1..).zip(roles).map(|(id, role)| Peer { id, store_id: id, role: *role as i32, ..Default::default() });
            let mut batch = WriteBatch::new();
            put_first_state(&mut batch, &Region { id: 9, peers: peers.collect(), ..Default::default() });
            engines.kv.write(batch, Durability::Sync).unwrap();
            assert_eq!(check_lossless_reset(&engines.kv).is_ok(), is_allowed && roles.len() > 1, "{roles:?}");
            let mut is_replaced = false;
            let result = reset_log(&engines.kv, || {
                is_replaced = true;
                Ok(MemEngine::new())
            });
            assert_eq!((result.is_ok(), is_replaced), (is_allowed, is_allowed), "{roles:?}");
        }
    }

    #[test]
    fn only_corruption_counts_as_a_lost_log() {
        assert!(is_log_lost(&log_error(storage::Error::Corrupted { message: String::new() })));
        assert!(!is_log_lost(&log_error(storage::Error::DiskFull { message: String::new() })));
    }
}
