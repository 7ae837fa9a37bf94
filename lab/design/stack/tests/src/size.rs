//! The size of a run's inputs, which its seed decides.
//!
//! Keys and values are padded on their way to the database, so the histories and reports have their short forms.
//! Invariant: padding keeps the order of keys, and damaged bytes never shorten to something that a client has written.

use bytes::Bytes;
use store_interface::{Command, Reply};

/// These keys have the greatest length in a run of long inputs. Regions split at them too.
const LONG_KEYS: [&[u8]; 2] = [b"e", b"q"];
/// It sorts before every byte of a short key.
const FILLER: u8 = b' ';

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Size {
    #[default]
    Small,
    /// The longest keys and values.
    Long,
    /// Many keys in a region, and the most in a transaction.
    Many,
}

impl Size {
    pub fn of_seed(seed: u64) -> Self {
        match seed % 10 {
            2 => Self::Long,
            4 => Self::Many,
            _ => Self::Small,
        }
    }

    pub fn raw(self) -> Padding {
        if self == Self::Long { Padding { key: 4094, value: 64 << 10 } } else { Padding::default() }
    }

    pub fn transactional(self) -> Padding {
        if self == Self::Long { Padding { key: 1000, value: 1000 } } else { Padding::default() }
    }

    /// Raw pairs that a run writes first, and must find at its end. They sort before the clients' keys.
    pub fn preloaded(self) -> Vec<(Bytes, Bytes)> {
        let count = if self == Self::Many { 1100 } else { 0 };
        (0..count).map(|number| (format!("a{number:04}").into(), number.to_string().into())).collect()
    }
}

/// The lengths of a long key and of a value, or 0 for no padding.
#[derive(Clone, Copy, Default)]
pub struct Padding {
    key: usize,
    value: usize,
}

impl Padding {
    pub fn key(self, key: Bytes) -> Bytes {
        if LONG_KEYS.contains(&&key[..]) { pad(key, self.key) } else { key }
    }

    pub fn value(self, value: Bytes) -> Bytes {
        pad(value, self.value)
    }

    pub fn command(self, mut command: Command) -> Command {
        let (key, values) = match &mut command {
            Command::Get { key } | Command::Delete { key } | Command::Scan { start: key, .. } => (key, [None, None]),
            Command::Put { key, value } => (key, [Some(value), None]),
            Command::CompareAndSwap { key, expected, value } => (key, [Some(value), expected.as_mut()]),
        };
        *key = self.key(key.clone());
        values.into_iter().flatten().for_each(|value| *value = self.value(value.clone()));
        command
    }

    pub fn short_value(self, value: Bytes) -> Bytes {
        self.shorten(value, Self::value)
    }

    pub fn short_pairs(self, pairs: Vec<(Bytes, Bytes)>) -> Vec<(Bytes, Bytes)> {
        pairs.into_iter().map(|(key, value)| (self.shorten(key, Self::key), self.short_value(value))).collect()
    }

    pub fn short_reply(self, reply: Reply) -> Reply {
        match reply {
            Reply::Value(value) => Reply::Value(value.map(|value| self.short_value(value))),
            Reply::Pairs(pairs) => Reply::Pairs(self.short_pairs(pairs)),
            Reply::Done => Reply::Done,
        }
    }

    fn shorten(self, long: Bytes, lengthen: fn(Self, Bytes) -> Bytes) -> Bytes {
        if self.value == 0 {
            return long;
        }
        let short = long.slice(..long.iter().take(32).take_while(|&&byte| byte != FILLER).count());
        match lengthen(self, short.clone()) == long {
            true => short,
            false => format!("{} (damaged: {} bytes)", short.escape_ascii(), long.len()).into(),
        }
    }
}

fn pad(short: Bytes, length: usize) -> Bytes {
    if short.len() >= length { short } else { [&short[..], &vec![FILLER; length - short.len()]].concat().into() }
}
