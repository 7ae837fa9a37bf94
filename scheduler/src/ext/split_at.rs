//! `SplitRegions`: splits at a client's keys, typically before a parallel bulk load.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::keyspace;
use storage::codec::is_encoded;
use storage::{Engine, boundary};

use crate::state::limits::{MAX_BOUND_BYTES, MAX_SPLIT_COUNT};
use crate::state::{Author, Cluster, Decision, Error, OperatorKind, Result};

/// How far splits at some keys have come.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SplitProgress {
    /// The regions that begin at one of the keys.
    pub done: Vec<u64>,
    /// Regions that got an operator just now.
    pub begun: Vec<u64>,
}

impl<E: Engine> Cluster<E> {
    /// The region boundary for each of a client's split keys. It is the key itself, unless exact splits are not allowed
    /// and the key is a short raw one, for which an encoding has the same effect.
    ///
    /// # Errors
    /// A key that cannot become a boundary, with the remedy; keys that are too long or too many.
    pub fn boundaries_for(&self, keys: &[Bytes]) -> Result<Vec<Bytes>> {
        check_limits(keys)?;
        let exact_splits = self.exact_splits();
        let boundary_for = |key: &Bytes| {
            let region = self.regions.find(key).map(|region| &region.meta);
            if region.is_some_and(|region| region.start_key == *key) {
                return Ok(key.clone());
            }
            let keyspace = region.and_then(keyspace::of_region);
            boundary::check(key, keyspace, exact_splits).map(|()| key.clone()).or_else(|reason| {
                boundary::encoding_for_raw(key).filter(|_| keyspace.is_none()).ok_or_else(|| Error::invalid(reason))
            })
        };
        keys.iter().map(boundary_for).collect()
    }

    /// The regions with one of these keys whose split is in progress.
    pub fn regions_being_split(&self, keys: &[Bytes]) -> Vec<u64> {
        let regions: BTreeSet<u64> = keys.iter().filter_map(|key| Some(self.regions.find(key)?.id())).collect();
        let splits = self.operators.running().filter(|(_, operator)| operator.kind == OperatorKind::Split);
        splits.map(|(region_id, _)| region_id).filter(|region_id| regions.contains(region_id)).collect()
    }

    /// Starts splits at these keys, except in regions with a running operator. Repeat the call until all are done.
    ///
    /// # Errors
    /// Keys that are too long or too many.
    pub fn split_at(&mut self, keys: &[Bytes], now_ms: u64) -> Result<SplitProgress> {
        self.require_bootstrapped()?;
        check_limits(keys)?;
        let mut progress = SplitProgress::default();
        let mut wanted: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
        for key in keys {
            match self.regions.find(key) {
                Some(region) if region.meta.start_key == *key => progress.done.push(region.id()),
                Some(region) if region.leader.is_some() && !self.operators.is_running(region.id()) => {
                    wanted.entry(region.id()).or_default().push(key.clone());
                }
                _ => {}
            }
        }
        for (region_id, mut keys) in wanted {
            keys.sort();
            keys.dedup();
            if !keys.iter().all(|key| is_encoded(key)) {
                // The leader adds up to two encodings to each key, and needs ids for those regions too.
                keys.truncate(MAX_SPLIT_COUNT as usize / 3);
            }
            let why = "a client requested a split at specific keys".to_owned();
            let decision = Decision { region_id, kind: OperatorKind::Split, author: Author::People, why };
            self.start_operator(decision, keys, now_ms)?;
            progress.begun.push(region_id);
        }
        Ok(progress)
    }
}

fn check_limits(keys: &[Bytes]) -> Result<()> {
    if keys.len() > MAX_SPLIT_COUNT as usize || keys.iter().any(|key| key.len() > MAX_BOUND_BYTES) {
        let limits = format!("{MAX_SPLIT_COUNT} keys of up to {MAX_BOUND_BYTES} bytes each");
        return Err(Error::invalid(format!("a split request is limited to {limits}")));
    }
    Ok(())
}
