//! An ordered map in memory, and the encoding of changes to it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{DecodeError, Message};
use txn_interface::Batch;

pub type Pairs = BTreeMap<Bytes, Bytes>;

#[derive(Message)]
struct Changes {
    #[prost(message, repeated, tag = "1")]
    changes: Vec<Change>,
}

#[derive(Message)]
struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    value: Option<Bytes>,
}

pub fn encode(batch: Batch) -> Bytes {
    Changes { changes: batch.into_iter().map(|(key, value)| Change { key, value }).collect() }.encode_to_vec().into()
}

/// Encodes the batch that builds `pairs` from an empty map.
pub fn encode_all(pairs: &Pairs) -> Bytes {
    encode(pairs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect())
}

pub fn decode(bytes: &[u8]) -> Result<Batch, DecodeError> {
    Ok(Changes::decode(bytes)?.changes.into_iter().map(|change| (change.key, change.value)).collect())
}

pub fn apply(pairs: &mut Pairs, batch: Batch) {
    for (key, value) in batch {
        match value {
            Some(value) => pairs.insert(key, value),
            None => pairs.remove(&key),
        };
    }
}
