//! The keys that the gateway writes to the store.
//!
//! | Key | Value |
//! |---|---|
//! | `r`, a client's raw key | the client's value |
//! | `t`, shard, stripe, record number | a record of that shard's journal |

use bytes::Bytes;

const RAW: u8 = b'r';
const JOURNAL: u8 = b't';

/// Consecutive records go to different stripes. Otherwise a journal would leave a trail of empty regions.
const STRIPES: u64 = 16;

pub(crate) fn raw(key: &[u8]) -> Bytes {
    [&[RAW], key].concat().into()
}

/// The end of a range of raw keys, where an empty one means no upper bound.
pub(crate) fn raw_end(end: &[u8]) -> Bytes {
    if end.is_empty() { vec![RAW + 1].into() } else { raw(end) }
}

/// The client's key in a result of [`raw`].
pub(crate) fn from_raw(key: &Bytes) -> Bytes {
    key.slice(1..)
}

/// The first key of a shard's journal.
pub(crate) fn journal(shard: u8) -> Bytes {
    vec![JOURNAL, shard].into()
}

pub(crate) fn record(shard: u8, number: u64) -> Bytes {
    [&[JOURNAL, shard, (number % STRIPES) as u8][..], &number.to_be_bytes()].concat().into()
}

/// The start or end of a region for people: a raw key in quotes, or a shard and stripe of the transactions' journals.
pub fn describe_boundary(key: &[u8]) -> String {
    match key {
        [] => "-".to_owned(),
        [RAW, key @ ..] => format!("\"{}\"", key.escape_ascii()),
        [JOURNAL, shard, stripe, ..] => format!("txn {shard}.{stripe}"),
        _ => key.escape_ascii().to_string(),
    }
}
