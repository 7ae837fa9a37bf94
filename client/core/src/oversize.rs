//! One error for an oversized key or value, whichever layer rejects it, and smaller reads for an oversized response.
//!
//! Limits are settings of the stores, and a request can fail at the gRPC decoder, the command or the Raft log. Released
//! stores report that only as text, without the key. Invariant: an [`Error::Refused`] changes only its text, and no
//! other error changes.

use bytes::Bytes;

use crate::error::{Error, Result};

/// A key, and the length of its value in a request.
pub(crate) type Size<'a> = (&'a Bytes, usize);

/// No configuration accepts more. Sending such a request could only break a connection that other calls share.
const MAX_KEY_BYTES: usize = 64 << 10;
const MAX_VALUE_BYTES: usize = 32 << 20;
const SHOWN_KEY_BYTES: usize = 100;

/// Rejects a pair that no store accepts.
pub(crate) fn check((key, value_len): Size<'_>) -> Result<()> {
    if key.len() > MAX_KEY_BYTES {
        return Err(key_error(key, None));
    }
    if value_len > MAX_VALUE_BYTES {
        return Err(value_error((key, value_len), None));
    }
    Ok(())
}

/// Rewrites a store's rejection if it concerns the size of this pair.
pub(crate) fn explain(error: Error, pair: Size<'_>) -> Error {
    rewrite(error, pair.0, pair)
}

/// Reads all keys at once, or else part after part, as many as their values fit into a response.
pub(crate) async fn read_in_parts<T: IntoIterator, F: Future<Output = Result<T>>>(
    mut keys: &[Bytes],
    read: impl Fn(Vec<Bytes>) -> F,
) -> Result<Vec<T::Item>> {
    let (mut found, mut part_len) = (Vec::new(), keys.len());
    while !keys.is_empty() {
        let (part, rest) = keys.split_at(part_len.min(keys.len()));
        match read(part.to_vec()).await {
            Err(error) if error.is_response_too_large() && part.len() > 1 => part_len = part.len().div_ceil(4),
            pairs => {
                found.extend(pairs?);
                keys = rest;
            }
        }
    }
    Ok(found)
}

/// The longest key and the largest value of a batch.
#[derive(Default)]
pub(crate) struct Largest {
    key: Bytes,
    value: (Bytes, usize),
}

impl Largest {
    /// Like [`check`], for a batch.
    pub(crate) fn check<'a>(pairs: impl IntoIterator<Item = Size<'a>>) -> Result<Self> {
        let mut largest = Self::default();
        for (key, value_len) in pairs {
            check((key, value_len))?;
            if key.len() > largest.key.len() {
                largest.key = key.clone();
            }
            if value_len > largest.value.1 {
                largest.value = (key.clone(), value_len);
            }
        }
        Ok(largest)
    }

    pub(crate) fn check_keys<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> Result<Self> {
        Self::check(keys.into_iter().map(|key| (key, 0)))
    }

    /// Like [`explain`], for a batch.
    pub(crate) fn explain(&self, error: Error) -> Error {
        rewrite(error, &self.key, (&self.value.0, self.value.1))
    }
}

fn rewrite(error: Error, longest_key: &[u8], largest: Size<'_>) -> Error {
    let Error::Refused(text) = &error else { return error };
    let number_after = |words: &str| text.split_once(words)?.1.split(' ').next()?.parse::<usize>().ok();
    if let Some(len) = number_after("the key is too long: ") {
        // A store counts the prefix of a keyspace too.
        let prefix_len = len.saturating_sub(longest_key.len());
        return key_error(longest_key, number_after("the limit is ").map(|limit| limit.saturating_sub(prefix_len)));
    }
    let entry_limit = number_after("the value is too long: ")
        .and(number_after("the limit is "))
        .or(number_after("entry of ").and(number_after("exceeds the limit of ")));
    let message_limit = number_after("length too large: found ").and(number_after("the limit is: "));
    // Under a low limit, many small pairs can exceed it together.
    match entry_limit.or(message_limit) {
        Some(limit) if largest.1 > limit / 2 => value_error(largest, entry_limit),
        _ => error,
    }
}

fn key_error(key: &[u8], limit: Option<usize>) -> Error {
    let limit = limit.map_or("8192 by default".to_owned(), |limit| limit.to_string());
    Error::Refused(format!(
        "the key is too long: {} bytes, the limit is {limit}; shorten the key {}, or raise storage.max-key-size (at \
         most 64KiB)",
        key.len(),
        quoted(key)
    ))
}

fn value_error((key, len): Size<'_>, limit: Option<usize>) -> Error {
    let limit = limit.map_or("8388608 by default".to_owned(), |limit| limit.to_string());
    Error::Refused(format!(
        "the value is too long: {len} bytes, the limit is {limit} with its key and headers; split the value of key {}, \
         or raise raftstore.max-entry-size (at most 32MiB)",
        quoted(key)
    ))
}

fn quoted(key: &[u8]) -> String {
    let (shown, rest) = key.split_at(key.len().min(SHOWN_KEY_BYTES));
    format!("\"{}\"{}", shown.escape_ascii(), if rest.is_empty() { "" } else { "..." })
}
