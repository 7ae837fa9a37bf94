//! Ballast: the keys that make a run large, such as `t~00017`.
//!
//! Invariant: each is written by one request, which is never repeated. So every scan can be checked against them at
//! once, and they stay out of the history, whose search would be slow.

use std::collections::BTreeMap;

use bytes::Bytes;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Broken, Checked};
use store_interface::{Command, Input, Region, Request};

use crate::scheduler::quote;
use crate::workload::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

/// Above the ids of the history's requests.
const FIRST_ID: u64 = 1 << 40;
/// One value in this many has the largest size, which makes 8 MiB of 5,000.
const LARGE_VALUE: usize = 38;
const LARGE_KEY: usize = 499;

struct Put {
    value: Bytes,
    is_refused: Option<bool>,
    /// The first request of the history that was sent after a client knew of the effect.
    visible_from: Option<usize>,
}

#[derive(Default)]
pub struct Ballast {
    pub responses: usize,
    pub acknowledged: usize,
    puts: Vec<Put>,
    /// Indexes into `puts`.
    keys: BTreeMap<Bytes, usize>,
    /// Random bytes, of which each value is a slice.
    noise: Bytes,
}

impl Ballast {
    /// Up to `count` requests that write new keys in `region`. Each key extends one of `stems`.
    pub fn puts(&mut self, region: &Region, stems: &[Bytes], count: usize) -> Vec<Input> {
        if self.noise.is_empty() {
            let mut rng = SeededRng::stream(0, "ballast");
            self.noise = (0..2 * MAX_VALUE_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
        }
        let mut requests = Vec::new();
        for stem in stems.iter().cycle().take(count) {
            let number = self.puts.len();
            let mut key = [stem, format!("~{number:05}").as_bytes()].concat();
            if number.is_multiple_of(LARGE_KEY) {
                key.resize(MAX_KEY_BYTES, b'x');
            }
            let length = if number.is_multiple_of(LARGE_VALUE) { MAX_VALUE_BYTES } else { 8 };
            let (key, value) = (Bytes::from(key), self.noise.slice(number % MAX_VALUE_BYTES..).slice(..length));
            if region.contains(&key) {
                self.keys.insert(key.clone(), number);
                self.puts.push(Put { value: value.clone(), is_refused: None, visible_from: None });
                let (id, command) = (FIRST_ID + number as u64, Command::Put { key, value });
                requests.push(Input::Request(Request { id, region_id: region.id, epoch: region.epoch, command }));
            }
        }
        requests
    }

    pub fn is_empty(&self) -> bool {
        self.puts.is_empty()
    }

    pub fn count_in(&self, region: &Region) -> usize {
        self.keys.range(region.start.clone()..).take_while(|(key, _)| region.contains(key)).count()
    }

    /// Whether the put with this request id was refused, once it has a response.
    pub fn is_refused(&self, id: u64) -> Option<bool> {
        self.puts.get(id.checked_sub(FIRST_ID)? as usize)?.is_refused
    }

    /// Records a response, if one of the puts awaits it. `next` is the number of the history's next request.
    pub fn complete(&mut self, id: u64, is_ok: bool, next: usize) -> bool {
        let put = id.checked_sub(FIRST_ID).and_then(|number| self.puts.get_mut(number as usize));
        let Some(put) = put.filter(|put| put.is_refused.is_none()) else { return false };
        put.is_refused = Some(!is_ok);
        put.visible_from = put.visible_from.or(is_ok.then_some(next));
        self.responses += 1;
        self.acknowledged += usize::from(is_ok);
        true
    }

    /// Checks the reply to request number `scan`, which had no effective limit, and returns its other pairs.
    pub fn check_scan(
        &mut self,
        [start, end]: [&Bytes; 2],
        pairs: Vec<(Bytes, Bytes)>,
        [scan, next]: [usize; 2],
    ) -> Checked<Vec<(Bytes, Bytes)>> {
        let (count, mut pairs, mut others) = (pairs.len(), pairs.into_iter().peekable(), Vec::new());
        for (key, &number) in self.keys.range(start.clone()..).take_while(|(key, _)| end.is_empty() || *key < end) {
            others.extend(std::iter::from_fn(|| pairs.next_if(|(found, _)| found < key)));
            let put = &mut self.puts[number];
            let (id, what) = match pairs.next_if(|(found, _)| found == key) {
                None if put.visible_from.is_none_or(|first| scan < first) => continue,
                None => ("LINEARIZABLE", "is missing, although its put was acknowledged or read before"),
                Some(_) if put.is_refused == Some(true) => ("S-ONCE", "is present, although its only put was refused"),
                Some((_, value)) if value != put.value => ("LINEARIZABLE", "has another value than its only put"),
                Some(_) => {
                    put.visible_from.get_or_insert(next);
                    continue;
                }
            };
            let (start, end, key) = (quote(start), quote(end), quote(key));
            return Err(Broken::safety(id, format!("a scan of [{start}, {end}) returns {count} pairs; {key} {what}")));
        }
        Ok(others.into_iter().chain(pairs).collect())
    }
}
