//! The raw API: keys and values without transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use proto::kvrpcpb::*;

use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::layout::Layout;
use crate::oversize::{self, Largest};
use crate::regions::Region;
use crate::scan::{Page, Range, Source, pairs};
use crate::sender::{Item, Sender};
use crate::{Cluster, Pair};

/// The result of [`RawClient::compare_and_swap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swapped {
    /// Whether the key had the expected value, and the new value was written.
    pub is_done: bool,
    /// The value that the store found; `None` if the key had none.
    pub previous: Option<Bytes>,
}

/// Reads and writes keys without transactions. Clones share their connections and region cache.
///
/// Raw and transactional data are separate, even under the same key. A call on several keys is not atomic.
///
/// A write whose response is lost is sent again. It takes effect at most once, and never after the call has returned,
/// unless the error is [`Error::Undetermined`]. That needs cluster format 7: earlier stores may apply a resent write
/// twice, or late.
pub struct RawClient<C> {
    sender: Sender<C>,
}

impl<C> Clone for RawClient<C> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone() }
    }
}

impl Item for Pair {
    fn key(&self) -> &Bytes {
        &self.0
    }

    fn size(&self) -> usize {
        self.0.len() + self.1.len()
    }
}

impl<C: Cluster> RawClient<C> {
    /// Creates a client with the keyspace, timeout and region cache of `sender`.
    pub fn new(sender: Sender<C>) -> Self {
        Self { sender }
    }

    /// The sender that routes this client's requests.
    pub fn sender(&self) -> &Sender<C> {
        &self.sender
    }

    /// Reads the latest value of a key; `None` if it has none.
    ///
    /// # Errors
    /// [`Error::TimedOut`] or [`Error::Refused`], as for all raw reads.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>> {
        let key = key.into();
        oversize::check((&key, 0))?;
        let request = RawGetRequest { key: key.clone(), ..Default::default() };
        let answer = self.sender.ask_key(&key, &request, &mut self.sender.budget()).await?;
        Error::refused(answer.error).map_err(|error| oversize::explain(error, (&key, 0)))?;
        Ok((!answer.not_found).then_some(answer.value))
    }

    /// Writes a value that never expires.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::TimedOut`] or [`Error::Undetermined`], as for all raw writes. After the last one,
    /// the write may have been applied. That also holds after a rejection, if an earlier attempt got no response.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<()> {
        self.put_with_ttl(key, value, 0).await
    }

    /// Writes a value that expires after `ttl` seconds, or never if that is 0.
    pub async fn put_with_ttl(&self, key: impl Into<Bytes>, value: impl Into<Bytes>, ttl: u64) -> Result<()> {
        let key = key.into();
        let request = RawPutRequest { key: key.clone(), value: value.into(), ttl, ..Default::default() };
        self.sender.write((&key, request.value.len()), &request).await
    }

    /// Deletes a key. It succeeds also if the key does not exist.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<()> {
        let key = key.into();
        let request = RawDeleteRequest { key: key.clone(), ..Default::default() };
        self.sender.write((&key, 0), &request).await
    }

    /// Reads several keys, and returns the pairs that exist, in key order.
    pub async fn batch_get(&self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Result<Vec<Pair>> {
        let request = |keys: &[Bytes]| RawBatchGetRequest { keys: keys.to_vec(), ..Default::default() };
        let keys = Vec::from_iter(keys.into_iter().map(Into::into).collect::<BTreeSet<Bytes>>());
        let largest = Largest::check_keys(&keys)?;
        let read = |keys| async {
            let responses = self.sender.ask_all(keys, request, &mut self.sender.budget()).await?;
            responses.into_iter().flat_map(|(_, response)| response.pairs).map(checked).collect::<Result<Vec<_>>>()
        };
        let mut pairs = oversize::read_in_parts(&keys, read).await.map_err(|error| largest.explain(error))?;
        pairs.sort();
        Ok(pairs)
    }

    /// Writes several pairs; the last value of a repeated key wins. After an error, some may have been written.
    pub async fn batch_put(&self, pairs: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>) -> Result<()> {
        let request = |pairs: Vec<Pair>| {
            let pair = |(key, value)| KvPair { key, value, ..Default::default() };
            RawBatchPutRequest { pairs: pairs.into_iter().map(pair).collect(), ..Default::default() }
        };
        // The last value of a key wins. Sent in separate requests, either could.
        let pairs: BTreeMap<Bytes, Bytes> = pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        self.sender.write_all(pairs.into_iter().collect(), request).await
    }

    /// Deletes several keys. After an error, some may have been deleted.
    pub async fn batch_delete(&self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Result<()> {
        let request = |keys| RawBatchDeleteRequest { keys, ..Default::default() };
        let keys = keys.into_iter().map(Into::into).collect();
        self.sender.write_all(keys, request).await
    }

    /// Deletes all keys of a range, region by region, with a new timeout for each. After an error, some may have been
    /// deleted.
    pub async fn delete_range(&self, range: impl RangeBounds<Bytes>) -> Result<()> {
        self.sender.delete_range(Range::of(&range)).await
    }

    /// Atomically writes `value` if the key has the value `expected`, where `None` expects no value.
    ///
    /// A mismatch is not an error: check [`Swapped::is_done`].
    ///
    /// # Errors
    /// Those of [`put`](Self::put). Before cluster format 7, a request without a response is not sent again, and is
    /// [`Error::Undetermined`] at once.
    pub async fn compare_and_swap(
        &self,
        key: impl Into<Bytes>,
        expected: Option<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Swapped> {
        let request = RawCasRequest {
            key: key.into(),
            value: value.into(),
            previous_not_exist: expected.is_none(),
            previous_value: expected.unwrap_or_default(),
            ..Default::default()
        };
        let size = (&request.key, request.value.len().max(request.previous_value.len()));
        oversize::check(size)?;
        let answer = self.sender.swap(&request).await.map_err(|error| oversize::explain(error, size))?;
        Ok(Swapped { is_done: answer.succeed, previous: (!answer.previous_not_exist).then_some(answer.previous_value) })
    }

    /// Streams the pairs of a range in key order. The scan may or may not see concurrent writes.
    ///
    /// Pages are fetched on demand, each with a new timeout, so it is cheap to stop early. An error ends the stream.
    pub fn scan<R: RangeBounds<Bytes>>(&self, range: R) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        pairs(RawPairs { client: self.clone(), key_only: false }, Range::of(&range), false)
    }

    /// Like [`scan`](Self::scan), in descending key order.
    pub fn scan_backwards<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        pairs(RawPairs { client: self.clone(), key_only: false }, Range::of(&range), true)
    }

    /// Like [`scan`](Self::scan), without fetching the values.
    pub fn scan_keys<R: RangeBounds<Bytes>>(&self, range: R) -> impl Stream<Item = Result<Bytes>> + Send + use<C, R> {
        pairs(RawPairs { client: self.clone(), key_only: true }, Range::of(&range), false).map_ok(|(key, _)| key)
    }
}

/// The source of a raw scan.
struct RawPairs<C> {
    client: RawClient<C>,
    key_only: bool,
}

impl<C> Clone for RawPairs<C> {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), key_only: self.key_only }
    }
}

impl<C: Cluster> Source<C> for RawPairs<C> {
    fn sender(&self) -> &Sender<C> {
        &self.client.sender
    }

    fn layout(&self) -> Layout {
        self.client.sender.raw_layout()
    }

    async fn fetch(
        &self,
        region: &Arc<Region>,
        Range { start, end }: Range,
        reverse: bool,
        limit: u32,
        budget: &mut Budget,
    ) -> Result<Option<Page>> {
        let (start_key, end_key) = if reverse { (end, start) } else { (start, end) };
        let request =
            RawScanRequest { start_key, end_key, limit, reverse, key_only: self.key_only, ..Default::default() };
        let Some(answer) = self.client.sender.attempt(region, request, budget).await? else { return Ok(None) };
        let pairs = answer.kvs.into_iter().map(checked).collect::<Result<Vec<Pair>>>()?;
        let stopped_at = pairs.last().filter(|_| pairs.len() >= limit as usize).map(|(key, _)| key.clone());
        Ok(Some(Page { pairs, stopped_at }))
    }
}

pub(crate) fn checked(pair: KvPair) -> Result<Pair> {
    match pair.error {
        Some(error) => Err(Error::Refused(error.abort)),
        None => Ok((pair.key, pair.value)),
    }
}
