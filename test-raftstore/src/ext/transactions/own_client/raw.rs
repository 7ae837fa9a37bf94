//! A random program over the whole raw API, on keys that no other client writes.
//!
//! C-RAW: a key has the value of the last successful write, or of a write that has a request without a response. Such
//! a request may take effect at any later time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use client_core::{Error, RawClient};
use futures_util::TryStreamExt;
use storage::codec::decode_bytes_exact;

use super::Process;
use super::program::{draw_range, scanned};
use crate::show::Show;

/// No other key of a run begins with this byte. The keys differ in the next one, so regions can split between them.
const PREFIX: u8 = b'~';
/// The end of every raw key of the own client.
pub(crate) const SUFFIX: &[u8] = b" of the own client";
const KEYS: u8 = 5;

pub(in crate::ext::transactions) fn own_raw_keys() -> impl Iterator<Item = Bytes> {
    (0..KEYS).map(|index| [&[PREFIX, b'a' + index][..], SUFFIX].concat().into())
}

/// Whether a stored raw key belongs to this program, which repeats writes and checks its own history.
pub(crate) fn is_own_raw_key(key: &[u8]) -> bool {
    key.ends_with(SUFFIX) || decode_bytes_exact(key).is_ok_and(|in_keyspace| in_keyspace.ends_with(SUFFIX))
}

/// What a key may hold.
#[derive(Default)]
struct Register {
    current: Option<Bytes>,
    in_doubt: BTreeSet<Option<Bytes>>,
}

struct Model {
    process: Process,
    keys: Vec<Bytes>,
    registers: BTreeMap<Bytes, Register>,
    values_written: u64,
}

/// Makes calls until the run ends.
pub(in crate::ext::transactions) async fn use_raw_keys(process: Process) {
    Model::run(process, own_raw_keys().collect()).await;
}

/// The same with other keys, which are sorted and have no others between them. In the end it reads them all.
pub(crate) async fn use_and_read_back(process: Process, keys: Vec<Bytes>) {
    let mut model = Model::run(process, keys.clone()).await;
    let found: BTreeMap<Bytes, Bytes> = loop {
        match RawClient::new(model.process.sender.clone()).batch_get(keys.clone()).await {
            Ok(found) => break found.into_iter().collect(),
            Err(_) => model.process.restart(),
        }
        model.process.pause(40_000).await;
    };
    keys.iter().for_each(|key| model.saw(key, found.get(key).cloned()));
}

impl Model {
    async fn run(process: Process, keys: Vec<Bytes>) -> Self {
        let mut model = Model { process, keys, registers: BTreeMap::new(), values_written: 0 };
        while !model.process.desk.is_closed() {
            model.make_call().await;
            model.process.pause(40_000).await;
            if model.process.rng.chance(20) {
                model.process.restart();
            }
        }
        model
    }

    async fn make_call(&mut self) {
        let raw = RawClient::new(self.process.sender.clone());
        let (key, value) = (self.draw_key(), self.draw_value());
        let some: Vec<Bytes> = (0..self.process.rng.within(0..=4)).map(|_| self.draw_key()).collect();
        let range = self.draw_range();
        match self.process.rng.below(12) {
            0 => {
                let found = self.counted("raw get", raw.get(key.clone()).await);
                found.into_iter().for_each(|value| self.saw(&key, value));
            }
            1 => {
                let Some(found) = self.counted("raw batch_get", raw.batch_get(some.clone()).await) else { return };
                let is_valid = found.is_sorted_by(|one, next| one.0 < next.0);
                require!(
                    self.process.desk,
                    "C-RAW",
                    is_valid,
                    "a batch get of {} returned unsorted or duplicate keys: {}",
                    some.show(),
                    found.show()
                );
                let found: BTreeMap<Bytes, Bytes> = found.into_iter().collect();
                some.iter().for_each(|key| self.saw(key, found.get(key).cloned()));
            }
            choice @ (2 | 3) => {
                let pairs = match choice {
                    2 => self.counted("raw scan", raw.scan(range.clone()).try_collect().await),
                    _ => self.counted("raw scan_backwards", raw.scan_backwards(range.clone()).try_collect().await),
                };
                let values = pairs
                    .map(|pairs| scanned(&self.process.desk, pairs, &self.keys, &range, choice == 3))
                    .unwrap_or_default();
                values.into_iter().for_each(|(key, value)| self.saw(&key, value));
            }
            4 => {
                let listed = raw.scan_keys(range.clone()).try_collect::<Vec<_>>().await;
                let Some(listed) = self.counted("raw scan_keys", listed) else { return };
                let pairs = listed.into_iter().map(|key| (key, Bytes::new())).collect();
                for (key, found) in scanned(&self.process.desk, pairs, &self.keys, &range, false) {
                    let Register { current, in_doubt } = self.registers.entry(key.clone()).or_default();
                    let is_possible =
                        in_doubt.iter().chain([&*current]).any(|value| value.is_some() == found.is_some());
                    require!(
                        self.process.desk,
                        "C-RAW",
                        is_possible,
                        "a key-only scan {} key {}, which holds {}",
                        if found.is_some() { "returned" } else { "missed" },
                        key.show(),
                        current.show()
                    );
                }
            }
            5 => self.write("raw put", vec![(key.clone(), Some(value.clone()))], raw.put(key, value)).await,
            6 => {
                let writes = vec![(key.clone(), Some(value.clone()))];
                self.write("raw put_with_ttl", writes, raw.put_with_ttl(key, value, 3600)).await;
            }
            7 => self.write("raw delete", vec![(key.clone(), None)], raw.delete(key)).await,
            8 => {
                let pairs: Vec<_> = some.into_iter().map(|key| (key, self.draw_value())).collect();
                let last: BTreeMap<_, _> =
                    pairs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
                self.write("raw batch_put", last.into_iter().collect(), raw.batch_put(pairs)).await;
            }
            9 => {
                let writes = some.iter().map(|key| (key.clone(), None)).collect();
                self.write("raw batch_delete", writes, raw.batch_delete(some)).await;
            }
            10 => {
                let inside = self.keys.iter().filter(|key| range.contains(*key));
                let writes = inside.map(|key| (key.clone(), None)).collect();
                self.write("raw delete_range", writes, raw.delete_range(range)).await;
            }
            _ => self.swap(&raw, key, value).await,
        }
    }

    async fn write(
        &mut self,
        name: &'static str,
        writes: Vec<(Bytes, Option<Bytes>)>,
        call: impl Future<Output = Result<(), Error>>,
    ) {
        let unanswered = self.process.sender.cluster().unanswered();
        let is_done = self.counted(name, call.await).is_some();
        let may_come_again = !is_done || self.process.sender.cluster().unanswered() > unanswered;
        for (key, value) in writes {
            let register = self.registers.entry(key).or_default();
            register.in_doubt.extend(may_come_again.then(|| value.clone()));
            if is_done {
                register.current = value;
            }
        }
    }

    async fn swap(&mut self, raw: &RawClient<super::World>, key: Bytes, value: Bytes) {
        let current = self.registers.entry(key.clone()).or_default().current.clone();
        let expected = current.filter(|_| self.process.rng.chance(800));
        let swapped = raw.compare_and_swap(key.clone(), expected.clone(), value.clone()).await;
        self.process.count("raw compare_and_swap", &swapped);
        match swapped {
            Ok(swapped) => {
                let is_right = swapped.is_done == (swapped.previous == expected);
                require!(
                    self.process.desk,
                    "C-RAW",
                    is_right,
                    "a compare-and-swap expected {} and found {}, but {}",
                    expected.show(),
                    swapped.previous.show(),
                    if swapped.is_done { "swapped" } else { "did not swap" }
                );
                self.saw(&key, swapped.previous);
                if swapped.is_done {
                    self.registers.entry(key).or_default().current = Some(value);
                }
            }
            Err(Error::Undetermined(_)) => _ = self.registers.entry(key).or_default().in_doubt.insert(Some(value)),
            // Any other error promises that the swap was not carried out.
            Err(_) => {}
        }
    }

    fn saw(&mut self, key: &Bytes, value: Option<Bytes>) {
        let Register { current, in_doubt } = self.registers.entry(key.clone()).or_default();
        let is_possible = value == *current || in_doubt.contains(&value);
        require!(
            self.process.desk,
            "C-RAW",
            is_possible,
            "key {}: read {}, expected {} or one of the undetermined writes {}",
            key.show(),
            value.show(),
            current.show(),
            in_doubt.show()
        );
        *current = value;
    }

    fn counted<T>(&self, call: &'static str, result: Result<T, Error>) -> Option<T> {
        self.process.count(call, &result);
        result.ok()
    }

    /// Where the program is alone in a keyspace, its ranges may be unbounded.
    fn draw_range(&mut self) -> (Bound<Bytes>, Bound<Bytes>) {
        let is_alone = self.process.sender.keyspace().is_some() && !self.process.desk.is_combined;
        let rng = &mut self.process.rng;
        let bounds: [Bound<Bytes>; 2] = draw_range(rng, &self.keys).into();
        bounds.map(|bound| if is_alone && rng.chance(300) { Bound::Unbounded } else { bound }).into()
    }

    fn draw_key(&mut self) -> Bytes {
        self.keys[self.process.rng.below(self.keys.len() as u64) as usize].clone()
    }

    fn draw_value(&mut self) -> Bytes {
        self.values_written += 1;
        format!("{:-<60}", format!("{} of client {}", self.values_written, self.process.client)).into()
    }
}
