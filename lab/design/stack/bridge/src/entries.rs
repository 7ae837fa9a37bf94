//! Converts between the store's entries and the node's.
//!
//! A store proposes a context beside the data, and either may be empty. A node takes only data that is not empty, so the
//! store's whole entry travels inside the node's. The store's disk holds its own form, as it does with `raft-core`.

use bytes::Bytes;
use eraftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use prost::Message as _;
use raft_core::{Error, Result};

const CHANGED: &str = "the Raft node has changed the data of an entry";

/// What the node is given for the store's entry.
pub fn command(entry: &Entry) -> Bytes {
    Entry { index: 0, term: 0, ..entry.clone() }.encode_length_delimited_to_vec().into()
}

/// What the node is given for the store's conf change entry.
pub fn conf_change(entry: &Entry) -> Result<ConfChange> {
    match &raft_core::decode_conf_change(entry)?.changes[..] {
        [one] if one.change_type() != ConfChangeType::AddLearnerNode => {
            Ok(ConfChange { id: 0, change_type: one.change_type, node_id: one.node_id, context: command(entry) })
        }
        _ => Err(Error::ConfChangeInvalid { reason: "the Raft project adds or removes exactly one voter" }),
    }
}

/// The conf change in one of the node's entries, if it has one.
pub fn conf_change_in(entry: &Entry) -> Option<ConfChange> {
    raft_core::is_conf_change(entry).then(|| ConfChange::decode(entry.data.clone()).expect(CHANGED))
}

pub fn to_node(entry: &Entry) -> Result<Entry> {
    let (entry_type, data) = if raft_core::is_conf_change(entry) {
        (EntryType::EntryConfChange, conf_change(entry)?.encode_to_vec().into())
    } else if entry.data.is_empty() && entry.context.is_empty() {
        (EntryType::EntryNormal, Bytes::new())
    } else {
        (EntryType::EntryNormal, command(entry))
    };
    Ok(Entry { entry_type: entry_type.into(), index: entry.index, term: entry.term, data, ..Entry::default() })
}

pub fn to_store(entry: Entry) -> Entry {
    if entry.data.is_empty() {
        return entry;
    }
    let command = conf_change_in(&entry).map_or(entry.data, |change| change.context);
    Entry { index: entry.index, term: entry.term, ..Entry::decode_length_delimited(command).expect(CHANGED) }
}
