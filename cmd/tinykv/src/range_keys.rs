//! Lists and counts the keys of a range without fetching their values.

use std::ops::Bound;

use bytes::Bytes;
use client::{CallError, Client};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, TryStreamExt};

use crate::error::Result;
use crate::pairs::Api;

/// The bounds of a key range.
pub type Bounds = (Bound<Bytes>, Bound<Bytes>);

/// The keys in ascending order. Transactional keys come from one new snapshot.
pub async fn list(client: &Client, api: Api, range: Bounds) -> Result<BoxStream<'static, Result<Bytes, CallError>>> {
    Ok(match api {
        Api::Raw => client.raw().scan_keys(range).boxed(),
        Api::Txn => client.transactions().snapshot().await?.scan_keys(range).boxed(),
    })
}

/// The number of items of a scan.
pub async fn count<T>(scan: impl Stream<Item = Result<T, CallError>>) -> Result<u64> {
    Ok(scan.try_fold(0, |count, _| std::future::ready(Ok(count + 1))).await?)
}

/// Whether the range has a key. A failure counts as no, because the result only decides on a hint.
pub async fn has_any(client: &Client, api: Api, range: Bounds) -> bool {
    let Ok(mut keys) = list(client, api, range).await else { return false };
    matches!(keys.next().await, Some(Ok(_)))
}
