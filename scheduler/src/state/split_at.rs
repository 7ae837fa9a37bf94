//! Regions are to begin at certain keys, because a client wants to write there from several places at once (`SplitRegions`).

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::Engine;

use super::cluster::{Cluster, MAX_SPLIT_COUNT};
use super::error::{Error, Result};
use super::limits::MAX_BOUND_BYTES;
use super::operators::{Author, OperatorKind};
use super::placement::Decision;

/// How far splits at some keys have come.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SplitProgress {
    /// The regions that begin at one of the keys.
    pub done: Vec<u64>,
    /// Regions that got an operator just now.
    pub begun: Vec<u64>,
}

impl<E: Engine> Cluster<E> {
    /// Has regions split at these keys, unless something is under way for them. To be called again until all of them are done.
    ///
    /// # Errors
    /// Keys that are too long or too many.
    pub fn split_at(&mut self, keys: &[Bytes], now_ms: u64) -> Result<SplitProgress> {
        self.require_bootstrapped()?;
        if keys.len() > MAX_SPLIT_COUNT as usize || keys.iter().any(|key| key.len() > MAX_BOUND_BYTES) {
            let limits = format!("{MAX_SPLIT_COUNT} keys of up to {MAX_BOUND_BYTES} bytes each");
            return Err(Error::invalid(format!("a split request is limited to {limits}")));
        }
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
            let why = "a client requested a split at specific keys".to_owned();
            let decision = Decision { region_id, kind: OperatorKind::Split, author: Author::People, why };
            self.start_operator(decision, keys, now_ms)?;
            progress.begun.push(region_id);
        }
        Ok(progress)
    }
}
