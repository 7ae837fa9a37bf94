//! The data that a backup covers. The serialised forms of these types are part of the backup format.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::format::hex;

/// The kinds of data, which never share keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The scheduler's etcd keys without a lease.
    Etcd,
    /// Raw data.
    Raw,
    /// Transactional data.
    Transactional,
}

/// One ordered set of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dataset {
    /// Its kind.
    pub kind: Kind,
    /// The id of its keyspace; `None` for API V1 and for etcd.
    pub keyspace: Option<u32>,
}

impl Dataset {
    /// Names it in a message. Its keyspace is among `keyspaces`.
    pub(crate) fn describe<'a>(self, keyspaces: impl IntoIterator<Item = &'a Keyspace>) -> String {
        let kind = match self.kind {
            Kind::Etcd => return "the scheduler's etcd keys".to_owned(),
            Kind::Raw => "raw",
            Kind::Transactional => "transactional",
        };
        match keyspaces.into_iter().find(|keyspace| Some(keyspace.id) == self.keyspace) {
            Some(keyspace) => format!("the {kind} keys of keyspace {:?}", keyspace.name),
            None => format!("the {kind} keys outside all keyspaces"),
        }
    }
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key, without a keyspace's prefix.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// When a raw key expires, in Unix seconds; 0 for never.
    pub expires_at: u64,
}

impl Entry {
    pub(crate) fn size(&self) -> u64 {
        (self.key.len() + self.value.len()) as u64
    }

    pub(crate) fn has_expired(&self, now: u64) -> bool {
        self.expires_at != 0 && self.expires_at <= now
    }
}

/// The keys from `start` to before `end`. The default is all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    #[serde(with = "hex")]
    pub start: Bytes,
    /// The end, exclusive; empty for unbounded.
    #[serde(with = "hex")]
    pub end: Bytes,
}

impl KeyRange {
    pub(crate) fn ends_after(&self, key: &[u8]) -> bool {
        self.end.is_empty() || key < &self.end[..]
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.ends_after(key)
    }

    /// Divides the range, without gaps, at those of the ascending `keys` that lie inside it.
    pub(crate) fn cut(&self, keys: impl IntoIterator<Item = Bytes>) -> Vec<Self> {
        let (mut parts, mut start) = (Vec::new(), self.start.clone());
        for key in keys {
            if start < key && self.ends_after(&key) {
                parts.push(Self { start: std::mem::replace(&mut start, key.clone()), end: key });
            }
        }
        parts.push(Self { start, end: self.end.clone() });
        parts
    }
}

/// The part of a cluster that a backup or a restore covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// API V1 data, all keyspaces and the etcd keys.
    #[default]
    Everything,
    /// The data outside all keyspaces.
    ApiV1,
    /// The keyspace with this name.
    Keyspace(String),
}

impl Scope {
    pub(crate) fn includes(&self, keyspace: &Keyspace) -> bool {
        match self {
            Self::Everything => true,
            Self::ApiV1 => false,
            Self::Keyspace(name) => *name == keyspace.name,
        }
    }

    /// The keyspace, if it covers nothing else, given the keyspaces that it includes.
    pub(crate) fn only_keyspace<'a>(&self, keyspaces: &'a [Keyspace]) -> Option<&'a Keyspace> {
        keyspaces.first().filter(|_| matches!(self, Self::Keyspace(_)))
    }

    /// Its datasets, given the keyspaces that it includes.
    pub(crate) fn datasets(&self, keyspaces: &[Keyspace]) -> Vec<Dataset> {
        let etcd = (*self == Self::Everything).then_some(Dataset { kind: Kind::Etcd, keyspace: None });
        let v1 = (!matches!(self, Self::Keyspace(_))).then_some(None);
        let ids = v1.into_iter().chain(keyspaces.iter().map(|keyspace| Some(keyspace.id)));
        let both = |keyspace| [Kind::Raw, Kind::Transactional].map(|kind| Dataset { kind, keyspace });
        etcd.into_iter().chain(ids.flat_map(both)).collect()
    }
}

impl std::fmt::Display for Scope {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Everything => out.write_str("the whole cluster"),
            Self::ApiV1 => out.write_str("only the data outside all keyspaces"),
            Self::Keyspace(name) => write!(out, "only keyspace {name:?}"),
        }
    }
}

/// The state of a keyspace, in the order of its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum State {
    /// Clients can open it.
    Enabled,
    /// Clients cannot open it for now.
    Disabled,
    /// It cannot be enabled again.
    Archived,
    /// The final state.
    Tombstone,
}

/// A keyspace's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyspace {
    /// Its id in the cluster.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: State,
    /// Its config.
    pub config: BTreeMap<String, String>,
}

/// An amount of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// The number of keys.
    pub keys: u64,
    /// The size of the keys and values, uncompressed.
    pub bytes: u64,
}

/// The amount of data of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// Transactional data.
    pub transactional: Count,
    /// Raw data.
    pub raw: Count,
    /// The etcd keys.
    pub etcd: Count,
}

impl Contents {
    /// The size of all keys and values, uncompressed.
    pub fn bytes(&self) -> u64 {
        self.transactional.bytes + self.raw.bytes + self.etcd.bytes
    }

    pub(crate) fn count(&mut self, kind: Kind, entry: &Entry) {
        let count = match kind {
            Kind::Transactional => &mut self.transactional,
            Kind::Raw => &mut self.raw,
            Kind::Etcd => &mut self.etcd,
        };
        *count += Count { keys: 1, bytes: entry.size() };
    }
}

impl AddAssign for Count {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
    }
}

impl AddAssign for Contents {
    fn add_assign(&mut self, other: Self) {
        self.transactional += other.transactional;
        self.raw += other.raw;
        self.etcd += other.etcd;
    }
}
