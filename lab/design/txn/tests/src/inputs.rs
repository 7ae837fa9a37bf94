//! The inputs of a run: plain ones that are easy to read, or random ones from the whole specified range.
//!
//! A scenario names its keys by the letters of [`PLAIN_KEYS`]. Invariant: the keys that replace them have the same
//! order, and none is itself such a letter.

use std::collections::BTreeSet;

use design_harness::sim_kit::rng::SeededRng;
use design_harness::{MILLISECOND, SECOND};
use txn_interface::{Bytes, KeyRange, ShardId, Timestamp};

use crate::size::Size;
use crate::workload::{PLAIN_KEYS, pick};

/// The most bytes in a key or a value.
pub const MAX_LENGTH: usize = 1_000;
/// The most keys that a transaction writes.
pub const MAX_WRITES: usize = 100;
pub const YEAR: u64 = 365 * 24 * 3_600 * SECOND;

pub struct Inputs {
    pub is_random: bool,
    pub size: Size,
    pub ranges: Vec<(ShardId, KeyRange)>,
    pub first_timestamp: Timestamp,
    pub timestamp_step: Timestamp,
    /// What the clients' clock shows at the start of the run.
    pub clock: u64,
    keys: Vec<Bytes>,
}

impl Inputs {
    pub fn plain() -> Self {
        Self::sized(Size::Small)
    }

    pub fn sized(size: Size) -> Self {
        let key = |letter| if size == Size::Long { padded(letter, MAX_LENGTH) } else { Bytes::from_static(letter) };
        let ranges = ranges(vec![1, 2, 3], &[key(b"h"), key(b"p")]);
        let keys = PLAIN_KEYS.iter().copied().map(key).collect();
        Self { is_random: false, size, ranges, first_timestamp: 10, timestamp_step: 10, clock: 0, keys }
    }

    pub fn draw(rng: &mut SeededRng) -> Self {
        let prefix_length = pick(rng, &[0, 0, 0, 7, 254, MAX_LENGTH - 2]);
        let prefix = draw_bytes(rng, prefix_length);
        let mut known = BTreeSet::from_iter(rng.chance(400).then(Bytes::new));
        let keys = add_keys(rng, &mut known, &prefix, PLAIN_KEYS.len());
        let mut boundaries = add_keys(rng, &mut known, &prefix, 16).split_off(1);
        let mut ids = Vec::from_iter(1..=pick(rng, &[1, 2, 3, 5, 8, 16]));
        rng.shuffle(&mut ids);
        rng.shuffle(&mut boundaries);
        boundaries.truncate(ids.len() - 1);
        boundaries.sort();
        // The timestamps and the clock pass a power of two early in the run.
        let (bits, timestamp_step) = pick(rng, &[(8, 1), (16, 10), (32, 1), (32, 10), (56, 1 << 33), (63, 1)]);
        let first_timestamp = (1 << bits) - rng.below(12) * timestamp_step;
        let clock = pick(rng, &[1 << 32, MILLISECOND << 32, 100 * YEAR]) - rng.below(3 * SECOND);
        let ranges = ranges(ids, &boundaries);
        Self { is_random: true, size: Size::Small, ranges, first_timestamp, timestamp_step, clock, keys }
    }

    /// The key for which a letter stands. Any other key stands for itself.
    pub fn key(&self, name: &[u8]) -> Bytes {
        let index = PLAIN_KEYS.iter().position(|letter| *letter == name);
        index.map_or_else(|| Bytes::copy_from_slice(name), |index| self.keys[index].clone())
    }

    /// A key near that of a letter, different for each number.
    pub fn numbered_key(&self, name: &[u8], number: usize) -> Bytes {
        let (stem, suffix) = (self.key(name), format!("-{number:04}"));
        [&stem[..stem.len().min(MAX_LENGTH - suffix.len())], suffix.as_bytes()].concat().into()
    }
}

pub fn padded(text: &[u8], length: usize) -> Bytes {
    [text, &vec![b'.'; length.saturating_sub(text.len())]].concat().into()
}

fn ranges(ids: Vec<ShardId>, boundaries: &[Bytes]) -> Vec<(ShardId, KeyRange)> {
    let starts = [Bytes::new()].into_iter().chain(boundaries.iter().cloned());
    let ranges = starts.enumerate().map(|(index, start)| KeyRange { start, end: boundaries.get(index).cloned() });
    ids.into_iter().zip(ranges).collect()
}

/// Adds keys until there are `count`, and returns all in order. Many extend another key.
fn add_keys(rng: &mut SeededRng, keys: &mut BTreeSet<Bytes>, prefix: &[u8], count: usize) -> Vec<Bytes> {
    while keys.len() < count {
        let stem = keys.iter().nth(rng.below(2 * keys.len() as u64) as usize).map_or(prefix, |key| key);
        let length = if rng.chance(700) { pick(rng, &[1, 1, 2, 8]) } else { draw_length(rng) };
        let mut key = [stem, &draw_bytes(rng, length)].concat();
        key.truncate(MAX_LENGTH);
        if !PLAIN_KEYS.contains(&&key[..]) {
            keys.insert(key.into());
        }
    }
    keys.iter().cloned().collect()
}

/// A value that contains `label` if it is long enough.
pub fn draw_value(rng: &mut SeededRng, label: &str) -> Bytes {
    let length = draw_length(rng);
    let mut value = draw_bytes(rng, length);
    if length > label.len() + 1 {
        value[1..=label.len()].copy_from_slice(label.as_bytes());
    }
    value.into()
}

fn draw_length(rng: &mut SeededRng) -> usize {
    let (short, any) = (rng.below(20) as usize, rng.below(MAX_LENGTH as u64) as usize);
    let near_power_of_two = (1 << rng.within(6..=8)) + rng.below(3) as usize - 1;
    pick(rng, &[0, 1, short, short, near_power_of_two, near_power_of_two, any, MAX_LENGTH])
}

/// Any two bytes at each end, most often `00` or `ff`. The middle is uniform, so that a report can leave it out.
fn draw_bytes(rng: &mut SeededRng, length: usize) -> Vec<u8> {
    let mut bytes = vec![pick(rng, &[0, 0x80, 0xff]); length];
    for index in (0..length.min(2)).chain(length.saturating_sub(2)..length) {
        let any = rng.next_u64() as u8;
        bytes[index] = pick(rng, &[0, 0xff, any, any]);
    }
    bytes
}
