//! A uniform sample of the keys of served requests, for the dashboard's heatmap.
//!
//! Each request draws a random rank, and the sample consists of the lowest ranks. Under load, almost every request is
//! above the threshold, and so takes no lock and copies no key.
//!
//! Owner: shared by all requests. Invariant: it holds at most [`CAPACITY`] keys of bounded length.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use proto::extpb::KeySample;
use storage::codec::encode_bytes;

use crate::metrics::Command;

const CAPACITY: usize = 128;
/// Longer keys are truncated.
const KEY_BYTES: usize = 96;

/// A running request that enters the sample if it succeeds.
pub(crate) struct Candidate {
    rank: u64,
    key: Vec<u8>,
    is_truncated: bool,
}

/// The sample since it was last taken.
pub(crate) struct KeySampler {
    /// The lowest rank that has been evicted.
    threshold: AtomicU64,
    by_rank: Mutex<BTreeMap<u64, KeySample>>,
}

impl KeySampler {
    pub(crate) fn new() -> Self {
        Self { threshold: AtomicU64::new(u64::MAX), by_rank: Mutex::default() }
    }

    /// Decides whether a starting request is a candidate, and only then calls `key`. The box keeps its future small.
    pub(crate) fn consider(&self, key: impl FnOnce() -> Option<Bytes>) -> Option<Box<Candidate>> {
        let rank = rand::random::<u64>();
        let key = (rank < self.threshold.load(Ordering::Relaxed)).then(key)??;
        // A copy, because a slice would keep the whole request alive.
        let start = key[..key.len().min(KEY_BYTES)].to_vec();
        Some(Box::new(Candidate { rank, key: start, is_truncated: key.len() > KEY_BYTES }))
    }

    /// Adds a served request. `is_encoded` says whether its region stores the key in the memcomparable encoding.
    pub(crate) fn add(&self, candidate: Candidate, region_id: u64, command: Command, is_encoded: bool) {
        let mut sample = KeySample::default();
        sample.key = if is_encoded { encode_bytes(&candidate.key) } else { candidate.key }.into();
        (sample.is_truncated, sample.region_id) = (candidate.is_truncated, region_id);
        (sample.is_write, sample.is_scan) = (command.is_write(), command.is_scan());
        let mut by_rank = self.by_rank.lock().unwrap_or_else(PoisonError::into_inner);
        by_rank.insert(candidate.rank, sample);
        if by_rank.len() > CAPACITY
            && let Some((rank, _)) = by_rank.pop_last()
        {
            self.threshold.fetch_min(rank, Ordering::Relaxed);
        }
    }

    /// Returns the sample, and starts a new one.
    pub(crate) fn take(&self) -> Vec<KeySample> {
        let mut by_rank = self.by_rank.lock().unwrap_or_else(PoisonError::into_inner);
        self.threshold.store(u64::MAX, Ordering::Relaxed);
        std::mem::take(&mut *by_rank).into_values().collect()
    }
}

/// A random item, which stands for its batch.
pub(crate) fn any_of<T>(items: &[T]) -> Option<&T> {
    items.get(rand::random_range(0..items.len().max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_is_bounded_uniform_and_cheap() {
        let (sampler, key) = (KeySampler::new(), Bytes::from(vec![7; 4096]));
        for _ in 0..2 {
            let mut candidates = 0;
            for number in 0..100_000 {
                if let Some(candidate) = sampler.consider(|| Some(key.clone())) {
                    candidates += 1;
                    sampler.add(*candidate, number, Command::RawGet, false);
                }
            }
            let samples = sampler.take();
            assert_eq!(samples.len(), CAPACITY);
            assert!(samples.iter().all(|sample| sample.is_truncated && sample.key.len() == KEY_BYTES));
            // Both ranges allow at least seven standard deviations.
            let early = samples.iter().filter(|sample| sample.region_id < 50_000).count();
            assert!((24..=104).contains(&early), "{early} samples from the first half");
            assert!((700..1300).contains(&candidates), "{candidates} requests copied their keys");
        }
        assert_eq!(sampler.take(), []);
    }
}
