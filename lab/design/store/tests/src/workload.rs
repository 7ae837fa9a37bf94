//! The keys, values and arguments that clients use.
//!
//! The history holds a short name such as `c1-17` for each value. Invariant: two values have the same name exactly if
//! they have the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use design_harness::sim_kit::history::{Answer, Operation, text};
use design_harness::sim_kit::rng::SeededRng;
use store_interface::{Command, Region, Reply};

/// The keys and the length of values in most tests.
pub const KEYS: [&str; 8] = ["b", "e", "h", "k", "n", "q", "t", "w"];
pub const VALUE_BYTES: usize = 1024;
/// The specification's limits.
pub const MAX_KEY_BYTES: usize = 4 * 1024;
pub const MAX_VALUE_BYTES: usize = 64 * 1024;

/// Lengths and limits at which an encoding or a narrow integer changes its behaviour.
const VALUE_LENGTHS: [usize; 12] = [0, 0, 1, 1, 8, 127, 128, 255, 256, 16_384, MAX_VALUE_BYTES - 1, MAX_VALUE_BYTES];
pub const SCAN_LIMITS: [usize; 8] = [1, 2, 3, 4, 256, 65_536, usize::MAX / 2 + 1, usize::MAX];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Get,
    Put,
    Delete,
    /// A compare-and-swap that expects the result of the latest acknowledged write.
    Swap,
    /// A compare-and-swap that expects something else.
    FailingSwap,
    /// From the key to the end of its region.
    Scan,
    /// From the key, with a random end and limit.
    PartialScan,
}

pub const WRITES: &[Kind] = &[Kind::Put, Kind::Delete, Kind::Swap];
/// The commands that return data and change none.
pub const READS: &[Kind] = &[Kind::Get, Kind::Scan, Kind::FailingSwap];
pub const ALL_KINDS: &[Kind] =
    &[Kind::Get, Kind::Delete, Kind::Put, Kind::Swap, Kind::FailingSwap, Kind::Scan, Kind::PartialScan];

pub struct Workload {
    /// The keys that clients use.
    pub keys: BTreeSet<Bytes>,
    /// Whether values have any length and content, instead of [`VALUE_BYTES`] that start with their name.
    pub has_any_values: bool,
    pub longest_value: usize,
    /// The name of each key's value after its latest acknowledged write.
    latest: BTreeMap<Bytes, Bytes>,
    values_by_name: BTreeMap<Bytes, Bytes>,
    names_by_value: BTreeMap<Bytes, Bytes>,
    rng: SeededRng,
}

impl Workload {
    pub fn new(rng: SeededRng) -> Self {
        Self {
            keys: KEYS.map(Bytes::from).into(),
            has_any_values: false,
            longest_value: VALUE_BYTES,
            latest: BTreeMap::new(),
            values_by_name: BTreeMap::new(),
            names_by_value: BTreeMap::new(),
            rng,
        }
    }

    pub fn keys_in(&self, region: &Region) -> Vec<Bytes> {
        self.keys.range(region.start.clone()..).take_while(|key| region.contains(key)).cloned().collect()
    }

    /// The first key that clients use in a region, or else its start. Only `["", "\0")` has no valid key.
    pub fn first_key(&self, region: &Region) -> Option<Bytes> {
        let smallest = region.start.clone().max(Bytes::from("\0"));
        self.keys_in(region).into_iter().chain([smallest]).find(|key| region.contains(key))
    }

    pub fn any_key(&self, rng: &mut SeededRng) -> Bytes {
        pick(rng, &Vec::from_iter(&self.keys)).clone()
    }

    /// Draws the arguments of an operation. A new value gets `name`.
    pub fn operation(&mut self, kind: Kind, key: Bytes, region: &Region, name: &str) -> Operation {
        let latest = self.latest.get(&key).cloned();
        match kind {
            Kind::Get => Operation::Get { key },
            Kind::Put => Operation::Put { key, value: self.new_value(name) },
            Kind::Delete => Operation::Delete { key },
            Kind::Swap => Operation::CompareAndSwap { key, expected: latest, value: self.new_value(name) },
            Kind::FailingSwap => {
                Operation::CompareAndSwap { key, expected: self.near_miss(latest), value: self.new_value(name) }
            }
            Kind::Scan => Operation::Scan { start: key, end: region.end.clone(), limit: self.keys.len().max(100) },
            Kind::PartialScan => {
                let ends = self.keys_in(region).into_iter().filter(|end| *end > key).chain([region.end.clone()]);
                let end = pick(&mut self.rng, &Vec::from_iter(ends));
                Operation::Scan { start: key, end, limit: self.rng.within(1..=4) as usize }
            }
        }
    }

    /// Draws a value, and returns its name.
    pub fn new_value(&mut self, name: &str) -> Bytes {
        if !self.has_any_values {
            return self.padded_value(name, VALUE_BYTES);
        }
        let length = pick(&mut self.rng, &VALUE_LENGTHS);
        let pattern = match self.rng.below(4) {
            0 => [pick(&mut self.rng, &[0, 1, 0xff]); 8],
            _ => self.rng.next_u64().to_le_bytes(),
        };
        let value = Bytes::from(pattern.repeat(length.div_ceil(8))).slice(..length);
        self.register(format!("{name}({length} bytes)"), value)
    }

    /// Makes a value of `name`, `|` and incompressible bytes, and returns its name.
    pub fn padded_value(&mut self, name: &str, length: usize) -> Bytes {
        let mut value = format!("{name}|").into_bytes();
        while value.len() < length {
            value.extend_from_slice(&self.rng.next_u64().to_le_bytes());
        }
        value.truncate(length);
        self.register(name.to_owned(), value.into())
    }

    /// Returns the value's name, which is `name` unless it already has one.
    pub fn register(&mut self, name: String, value: Bytes) -> Bytes {
        self.longest_value = self.longest_value.max(value.len());
        let name = if value.is_empty() { "(empty)".to_owned() } else { name };
        let name = self.names_by_value.entry(value.clone()).or_insert(name.into()).clone();
        self.values_by_name.insert(name.clone(), value);
        name
    }

    /// An expectation that a careless comparison takes for `actual`.
    fn near_miss(&mut self, actual: Option<Bytes>) -> Option<Bytes> {
        let Some(name) = actual else {
            let length = if self.has_any_values { 0 } else { VALUE_BYTES };
            return Some(self.register("(never written)".to_owned(), vec![b'?'; length].into()));
        };
        let mut value = self.values_by_name[&name].to_vec();
        let difference = match self.rng.below(if self.has_any_values { 4 } else { 2 }) {
            1 => value.last_mut().map(|last| *last ^= 1).map(|()| "last byte changed"),
            2 => value.pop().map(|_| "last byte removed"),
            3 if value.len() < MAX_VALUE_BYTES => {
                value.push(0);
                Some("zero appended")
            }
            _ => None,
        }?;
        Some(self.register(format!("{}({difference})", text(&name)), value.into()))
    }

    /// The command that a store gets for an operation.
    pub fn command(&mut self, operation: Operation) -> Command {
        self.keys.extend(operation.key().cloned());
        let bytes = |name: Bytes| self.values_by_name[&name].clone();
        match operation {
            Operation::Get { key } => Command::Get { key },
            Operation::Put { key, value } => Command::Put { key, value: bytes(value) },
            Operation::Delete { key } => Command::Delete { key },
            Operation::CompareAndSwap { key, expected, value } => {
                Command::CompareAndSwap { key, expected: expected.map(bytes), value: bytes(value) }
            }
            Operation::Scan { start, end, limit } => Command::Scan { start, end, limit },
        }
    }

    /// Translates a reply for the history, and remembers what the operation wrote.
    pub fn answer(&mut self, operation: &Operation, reply: Reply) -> Result<Answer, String> {
        let name = |value: Bytes| {
            self.names_by_value.get(&value).cloned().ok_or_else(|| {
                let start = text(&value[..value.len().min(24)]);
                format!("a value of {} bytes that no client wrote: {start}...", value.len())
            })
        };
        match (operation, reply) {
            (Operation::Put { key, value }, Reply::Done) => {
                self.latest.insert(key.clone(), value.clone());
                Ok(Answer::Done)
            }
            (Operation::Delete { key }, Reply::Done) => {
                self.latest.remove(key);
                Ok(Answer::Done)
            }
            (Operation::Get { .. }, Reply::Value(value)) => Ok(Answer::Value(value.map(name).transpose()?)),
            (Operation::CompareAndSwap { key, expected, value }, Reply::Value(previous)) => {
                let previous = previous.map(name).transpose()?;
                let succeeded = previous == *expected;
                match if succeeded { Some(value) } else { previous.as_ref() } {
                    Some(current) => self.latest.insert(key.clone(), current.clone()),
                    None => self.latest.remove(key),
                };
                Ok(Answer::Swapped { succeeded, previous })
            }
            (Operation::Scan { .. }, Reply::Pairs(pairs)) => {
                let named = pairs.into_iter().map(|(key, value)| Ok((key, name(value)?)));
                named.collect::<Result<_, _>>().map(Answer::Pairs)
            }
            _ => Err("the reply of another kind of command".to_owned()),
        }
    }
}

pub fn pick<T: Clone>(rng: &mut SeededRng, choices: &[T]) -> T {
    rng.pick(choices).expect("there is a choice").clone()
}

/// Abbreviates a line with long keys or many pairs. `x{4095}` stands for that many `x`.
pub fn abbreviate(line: &str) -> String {
    const LONGEST_RUN: usize = 100;
    const LONGEST_LINE: usize = 400;
    if line.len() <= LONGEST_RUN {
        return line.to_owned();
    }
    let (mut short, mut rest) = (String::new(), line);
    while let Some(first) = rest.chars().next() {
        if short.len() >= LONGEST_LINE {
            return short + "...";
        }
        let (run, after) = rest.split_at(rest.len() - rest.trim_start_matches(first).len());
        if run.len() > LONGEST_RUN {
            short += &format!("{first}{{{}}}", run.len());
        } else {
            short += run;
        }
        rest = after;
    }
    short
}
