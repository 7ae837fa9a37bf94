//! The JSON forms of Raft's types. They have the fields that the specification names, and no others.
//!
//! Invariant: a value that has only such fields survives the conversion to its JSON form and back.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message as _;
use raft_interface::eraftpb::{self, ConfChangeType, EntryType, MessageType};
use raft_interface::{Bytes, Stored, Write};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Declares JSON objects. A field after the semicolon is omitted if it has its default, and may be absent or `null`.
macro_rules! objects {
    ($($(#[$doc:meta])* $name:ident { $($required:ident: $kind:ty),*; $($field:ident: $type:ty),* })*) => {$(
        $(#[$doc])*
        #[derive(PartialEq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            $($required: $kind,)*
            $(#[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")] $field: $type,)*
        }
    )*};
}

objects! {
    Message {
        msg_type: Name<MessageType>;
        to: u64, from: u64, term: u64, log_term: u64, index: u64, commit: u64, reject: bool, reject_hint: u64,
        context: Base64, snapshot: Option<Snapshot>, entries: Vec<Entry>
    }
    EntryFields { ; entry_type: Name<EntryType>, term: u64, index: u64, data: Base64, change: Option<ConfChange> }
    ConfChange { change_type: Name<ConfChangeType>; node_id: u64, id: u64, context: Base64 }
    HardState { ; term: u64, vote: u64, commit: u64 }
    Snapshot { metadata: SnapshotMetadata; data: Base64 }
    SnapshotMetadata { conf_state: ConfState; index: u64, term: u64 }
    ConfState { ; voters: Vec<u64> }
    /// A `Stored` or a `Write`.
    Disk { ; hard_state: Option<HardState>, snapshot: Option<Snapshot>, entries: Vec<Entry> }
}

/// An entry whose type agrees with its contents.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(try_from = "EntryFields")]
pub struct Entry(EntryFields);

impl TryFrom<EntryFields> for Entry {
    type Error = &'static str;

    fn try_from(entry: EntryFields) -> Result<Self, Self::Error> {
        match (entry.entry_type.0, &entry.change) {
            (EntryType::EntryNormal, None) => Ok(Self(entry)),
            (EntryType::EntryConfChange, Some(_)) if entry.data.0.is_empty() => Ok(Self(entry)),
            _ => Err(
                "an entry is either an EntryNormal without `change`, or an EntryConfChange with `change` and no `data`",
            ),
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[derive(Default, PartialEq)]
pub struct Base64(pub Bytes);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64_STANDARD.decode(String::deserialize(deserializer)?);
        bytes
            .map(|bytes| Self(bytes.into()))
            .map_err(|error| D::Error::custom(format!("bytes must be base64: {error}")))
    }
}

/// A protobuf enum, by the name of its value.
#[derive(Default, PartialEq)]
struct Name<T>(T);

macro_rules! names {
    ($($enum:ident),*) => {$(
        impl Serialize for Name<$enum> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.0.as_str_name())
            }
        }

        impl<'de> Deserialize<'de> for Name<$enum> {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let name = String::deserialize(deserializer)?;
                let unknown = || D::Error::custom(format!("there is no {} `{name}`", stringify!($enum)));
                $enum::from_str_name(&name).map(Self).ok_or_else(unknown)
            }
        }
    )*};
}

names!(MessageType, EntryType, ConfChangeType);

fn convert<A, B: From<A>>(entries: Vec<A>) -> Vec<B> {
    entries.into_iter().map(B::from).collect()
}

impl From<eraftpb::Message> for Message {
    fn from(message: eraftpb::Message) -> Self {
        let eraftpb::Message { to, from, term, log_term, index, commit, reject, reject_hint, .. } = message;
        let (msg_type, context) = (Name(message.msg_type()), Base64(message.context));
        let (snapshot, entries) = (message.snapshot.map(|it| (*it).into()), convert(message.entries));
        Self { msg_type, to, from, term, log_term, index, commit, reject, reject_hint, context, snapshot, entries }
    }
}

impl From<Message> for eraftpb::Message {
    fn from(message: Message) -> Self {
        let Message { to, from, term, log_term, index, commit, reject, reject_hint, .. } = message;
        Self {
            msg_type: message.msg_type.0.into(),
            context: message.context.0,
            snapshot: message.snapshot.map(|it| Box::new(it.into())),
            entries: convert(message.entries),
            ..Self { to, from, term, log_term, index, commit, reject, reject_hint, ..Self::default() }
        }
    }
}

impl From<eraftpb::Entry> for Entry {
    fn from(entry: eraftpb::Entry) -> Self {
        let entry_type = Name(entry.entry_type());
        let is_change = entry_type.0 == EntryType::EntryConfChange;
        let change = is_change.then(|| eraftpb::ConfChange::decode(entry.data.clone()).ok()).flatten();
        let data = if change.is_some() { Base64::default() } else { Base64(entry.data) };
        Self(EntryFields { entry_type, term: entry.term, index: entry.index, data, change: change.map(Into::into) })
    }
}

impl From<Entry> for eraftpb::Entry {
    fn from(Entry(EntryFields { entry_type, term, index, data, change }): Entry) -> Self {
        let data = change.map_or(data.0, |change| eraftpb::ConfChange::from(change).encode_to_vec().into());
        Self { entry_type: entry_type.0.into(), term, index, data, ..Self::default() }
    }
}

impl From<eraftpb::ConfChange> for ConfChange {
    fn from(change: eraftpb::ConfChange) -> Self {
        let change_type = Name(change.change_type());
        Self { change_type, node_id: change.node_id, id: change.id, context: Base64(change.context) }
    }
}

impl From<ConfChange> for eraftpb::ConfChange {
    fn from(ConfChange { change_type, node_id, id, context }: ConfChange) -> Self {
        Self { change_type: change_type.0.into(), node_id, id, context: context.0 }
    }
}

impl From<eraftpb::Snapshot> for Snapshot {
    fn from(snapshot: eraftpb::Snapshot) -> Self {
        let eraftpb::SnapshotMetadata { conf_state, index, term } = snapshot.metadata.unwrap_or_default();
        let conf_state = ConfState { voters: conf_state.unwrap_or_default().voters };
        Self { metadata: SnapshotMetadata { conf_state, index, term }, data: Base64(snapshot.data) }
    }
}

impl From<Snapshot> for eraftpb::Snapshot {
    fn from(snapshot: Snapshot) -> Self {
        let SnapshotMetadata { conf_state, index, term } = snapshot.metadata;
        let conf_state = Some(eraftpb::ConfState { voters: conf_state.voters, ..Default::default() });
        Self { metadata: Some(eraftpb::SnapshotMetadata { conf_state, index, term }), data: snapshot.data.0 }
    }
}

impl From<Stored> for Disk {
    fn from(stored: Stored) -> Self {
        let eraftpb::HardState { term, vote, commit } = stored.hard_state;
        let hard_state = Some(HardState { term, vote, commit });
        Self { hard_state, snapshot: Some(stored.snapshot.into()), entries: convert(stored.entries) }
    }
}

impl From<Disk> for Write {
    fn from(disk: Disk) -> Self {
        let hard_state =
            disk.hard_state.map(|HardState { term, vote, commit }| eraftpb::HardState { term, vote, commit });
        Self { hard_state, snapshot: disk.snapshot.map(Into::into), entries: convert(disk.entries) }
    }
}
