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
use crate::regions::Region;
use crate::scan::{Page, Range, Source, next_part, pairs};
use crate::sender::{Item, Sender};
use crate::{Call, Cluster, Pair};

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
/// A write whose response is lost is sent again, so it may be applied twice, and the second time overwrite a concurrent
/// write. Only [`compare_and_swap`](Self::compare_and_swap) is applied at most once.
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

    async fn write<R: Call>(&self, key: &Bytes, request: &R) -> Result<R::Answer> {
        let mut budget = self.sender.budget();
        self.sender.ask_key(key, request, &mut budget).await.map_err(|error| budget.write_error(error))
    }

    pub(crate) async fn write_all<T: Item, R: Call>(
        &self,
        items: Vec<T>,
        request: impl Fn(&[T]) -> R + Sync,
    ) -> Result<Vec<(Vec<T>, R::Answer)>> {
        let mut budget = self.sender.budget();
        self.sender.ask_all(items, request, &mut budget).await.map_err(|error| budget.write_error(error))
    }

    /// Reads the latest value of a key; `None` if it has none.
    ///
    /// # Errors
    /// [`Error::TimedOut`] or [`Error::Refused`], as for all raw reads.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>> {
        let key = key.into();
        let request = RawGetRequest { key: key.clone(), ..Default::default() };
        let answer = self.sender.ask_key(&key, &request, &mut self.sender.budget()).await?;
        Error::refused(answer.error)?;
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
        Error::refused(self.write(&key, &request).await?.error)
    }

    /// Deletes a key. It succeeds also if the key does not exist.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<()> {
        let key = key.into();
        let request = RawDeleteRequest { key: key.clone(), ..Default::default() };
        Error::refused(self.write(&key, &request).await?.error)
    }

    /// Reads several keys, and returns the pairs that exist, in key order.
    pub async fn batch_get(&self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Result<Vec<Pair>> {
        let request = |keys: &[Bytes]| RawBatchGetRequest { keys: keys.to_vec(), ..Default::default() };
        let keys: BTreeSet<Bytes> = keys.into_iter().map(Into::into).collect();
        let mut pairs = Vec::new();
        for (_, answer) in self.sender.ask_all(keys.into_iter().collect(), request, &mut self.sender.budget()).await? {
            for pair in answer.pairs {
                pairs.push(checked(pair)?);
            }
        }
        pairs.sort();
        Ok(pairs)
    }

    /// Writes several pairs; the last value of a repeated key wins. After an error, some may have been written.
    pub async fn batch_put(&self, pairs: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>) -> Result<()> {
        let request = |pairs: &[Pair]| {
            let pair = |(key, value): &Pair| KvPair { key: key.clone(), value: value.clone(), ..Default::default() };
            RawBatchPutRequest { pairs: pairs.iter().map(pair).collect(), ..Default::default() }
        };
        // The last value of a key wins. Sent in separate requests, either could.
        let pairs: BTreeMap<Bytes, Bytes> = pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        let answers = self.write_all(pairs.into_iter().collect(), request).await?;
        answers.into_iter().try_for_each(|(_, answer)| Error::refused(answer.error))
    }

    /// Deletes several keys. After an error, some may have been deleted.
    pub async fn batch_delete(&self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Result<()> {
        let request = |keys: &[Bytes]| RawBatchDeleteRequest { keys: keys.to_vec(), ..Default::default() };
        let keys = keys.into_iter().map(Into::into).collect();
        let answers = self.write_all(keys, request).await?;
        answers.into_iter().try_for_each(|(_, answer)| Error::refused(answer.error))
    }

    /// Deletes all keys of a range, region by region, with a new timeout for each. After an error, some may have been
    /// deleted.
    pub async fn delete_range(&self, range: impl RangeBounds<Bytes>) -> Result<()> {
        let (mut rest, mut budget) = (Range::of(&range), self.sender.budget());
        while let Some(range) = rest.clone() {
            let next = next_part(&self.sender, self.sender.raw_layout(), &range, false, &mut budget).await;
            let (region, part) = next.map_err(|error| budget.write_error(error))?;
            let (start_key, end_key, end) = (part.start, part.end, range.end);
            let request = RawDeleteRangeRequest { start_key, end_key: end_key.clone(), ..Default::default() };
            let answer = self.sender.attempt(&region, request, &mut budget).await;
            let Some(answer) = answer.map_err(|error| budget.write_error(error))? else { continue };
            Error::refused(answer.error)?;
            budget = self.sender.budget();
            rest = (!end_key.is_empty()).then_some(Range { start: end_key, end }).and_then(Range::checked);
        }
        Ok(())
    }

    /// Atomically writes `value` if the key has the value `expected`, where `None` expects no value.
    ///
    /// A mismatch is not an error: check [`Swapped::is_done`].
    ///
    /// # Errors
    /// [`Error::Undetermined`] if the request got no response. It is not sent again, because another client may have
    /// restored the expected value, and the swap would be applied twice. Also [`Error::TimedOut`] and
    /// [`Error::Refused`].
    pub async fn compare_and_swap(
        &self,
        key: impl Into<Bytes>,
        expected: Option<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Swapped> {
        let (key, mut budget) = (key.into(), self.sender.budget());
        budget.is_sent_once = true;
        let request = RawCasRequest {
            key: key.clone(),
            value: value.into(),
            previous_not_exist: expected.is_none(),
            previous_value: expected.unwrap_or_default(),
            ..Default::default()
        };
        let answer = loop {
            let region = self.sender.region_of(&self.sender.raw_layout().place(&key), &mut budget).await?;
            let answer = self.sender.attempt(&region, request.clone(), &mut budget).await;
            if budget.is_in_doubt {
                return Err(Error::Undetermined("a store did not respond".to_owned()));
            }
            if let Some(answer) = answer? {
                break answer;
            }
        };
        Error::refused(answer.error)?;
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
