//! What an entry of the log says: writes to the state's column family, which every member makes in one step. A snapshot is written in the same way.

use bytes::Bytes;
use prost::Message;
use storage::{Cf, Modify, Result, WriteBatch};

#[derive(Clone, PartialEq, prost::Message)]
struct Change {
    #[prost(message, repeated, tag = "1")]
    writes: Vec<Write>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Write {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// `None` removes the key.
    #[prost(bytes = "bytes", optional, tag = "2")]
    value: Option<Bytes>,
}

/// The change that a batch makes.
///
/// # Errors
/// [`storage::Error::Engine`] for what the state never writes: ranges, and other column families.
pub(crate) fn encode(batch: WriteBatch) -> Result<Bytes> {
    let write = |op: Modify| match op {
        Modify::Put { cf: Cf::Default, key, value } => Ok(Write { key, value: Some(value) }),
        Modify::Delete { cf: Cf::Default, key } => Ok(Write { key, value: None }),
        other => Err(storage::Error::Engine {
            message: format!(
                "the scheduler's log supports only puts and deletes in column family default, not this write to {}",
                other.cf().name()
            ),
        }),
    };
    let writes = batch.into_ops().into_iter().map(write).collect::<Result<_>>()?;
    Ok(Change { writes }.encode_to_vec().into())
}

/// Adds a put to an encoded change. Protobuf merges concatenated messages.
pub(super) fn append_put(change: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let writes = vec![Write { key: Bytes::copy_from_slice(key), value: Some(Bytes::copy_from_slice(value)) }];
    Change { writes }.encode(change).expect("invariant: a vector grows as needed");
}

/// Adds a change to a batch. The empty entry with which a leader begins changes nothing.
pub(super) fn add_to(batch: &mut WriteBatch, data: Bytes) -> Result<(), prost::DecodeError> {
    for Write { key, value } in Change::decode(data)?.writes {
        match value {
            Some(value) => batch.put(Cf::Default, key, value),
            None => batch.delete(Cf::Default, key),
        }
    }
    Ok(())
}
