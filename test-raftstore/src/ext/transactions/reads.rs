//! The ways in which a transaction reads: key by key, several at a time, a range from either end, or as a query. All of them give the same.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{BatchGetRequest, GetRequest, KvPair, ScanRequest};

use super::port::Step;
use super::queries::end_in;
use super::transaction::Transaction;

/// What a reader found at some keys.
pub type Values = BTreeMap<Bytes, Option<Bytes>>;

/// The smallest range with all these keys.
pub(super) fn span(keys: &[Bytes]) -> Option<(Bytes, Bytes)> {
    let (first, last) = (keys.iter().min()?, keys.iter().max()?);
    Some((first.clone(), [&last[..], b"\0"].concat().into()))
}

impl Transaction<'_> {
    /// Reads a key as of its start.
    pub async fn get(&mut self, key: &Bytes) -> Step<Option<Bytes>> {
        loop {
            let context = self.context();
            let request = GetRequest { context, key: key.clone(), version: self.start_ts, ..Default::default() };
            let answer = self.port.ask_for(key, request).await?;
            let Some(error) = answer.error else {
                let value = (!answer.not_found).then_some(answer.value);
                self.note_read(key, value.clone(), self.start_ts);
                return Ok(value);
            };
            self.clear(error).await?;
        }
    }

    /// Reads keys in one of the ways.
    pub async fn read(&mut self, keys: &[Bytes]) -> Step<Values> {
        match self.port.rng.below(4) {
            0 => self.get_each(keys).await,
            1 => self.get_together(keys).await,
            2 => self.query(keys).await,
            _ => self.scan(keys).await,
        }
    }

    async fn get_each(&mut self, keys: &[Bytes]) -> Step<Values> {
        let mut values = Values::new();
        for key in keys {
            let value = self.get(key).await?;
            values.insert(key.clone(), value);
        }
        Ok(values)
    }

    async fn get_together(&mut self, keys: &[Bytes]) -> Step<Values> {
        let (context, version) = (self.context(), self.start_ts);
        let request = |keys: &[Bytes]| BatchGetRequest {
            context: context.clone(),
            keys: keys.to_vec(),
            version,
            ..Default::default()
        };
        let answers = self.port.ask(keys, request).await?;
        self.sort(keys, answers.into_iter().flat_map(|(_, answer)| answer.pairs)).await
    }

    /// Reads everything from the first of these keys to the last, in both directions.
    async fn scan(&mut self, keys: &[Bytes]) -> Step<Values> {
        let Some((mut start, end)) = span(keys) else { return Ok(Values::new()) };
        let (mut pairs, mut is_retry) = (Vec::new(), false);
        while start < end {
            let region = self.port.region_of(&start).await?;
            let reverse = self.port.rng.chance(500);
            // From the upper end nothing tells where a short answer stopped.
            let limit = if reverse { 1_000 } else { self.port.rng.within(1..=8) as u32 };
            let (start_key, end_key) =
                if reverse { (end.clone(), start.clone()) } else { (start.clone(), end.clone()) };
            let (context, version) = (self.context(), self.start_ts);
            let request = ScanRequest { context, start_key, end_key, limit, version, reverse, ..Default::default() };
            let answer = self.port.send(&region, request, std::mem::replace(&mut is_retry, true)).await?;
            let Some(answer) = answer else { continue };
            let (is_full, last) = (answer.pairs.len() >= limit as usize, answer.pairs.last().map(|pair| &pair.key));
            start = match last {
                Some(last) if is_full => [&last[..], b"\0"].concat().into(),
                _ => end_in(&region, &end),
            };
            pairs.extend(answer.pairs);
        }
        self.sort(keys, pairs).await
    }

    /// Takes note of pairs that were read together. Keys that are not among them have no value; those with locks are read again.
    pub(super) async fn sort(&mut self, keys: &[Bytes], pairs: impl IntoIterator<Item = KvPair>) -> Step<Values> {
        let mut found: BTreeMap<Bytes, KvPair> = pairs.into_iter().map(|pair| (pair.key.clone(), pair)).collect();
        let mut values = Values::new();
        for key in keys {
            let pair = found.remove(key);
            let value = match pair {
                Some(KvPair { error: Some(error), .. }) => {
                    self.clear(*error).await?;
                    self.get(key).await?
                }
                other => {
                    let value = other.map(|pair| pair.value);
                    self.note_read(key, value.clone(), self.start_ts);
                    value
                }
            };
            values.insert(key.clone(), value);
        }
        for (key, pair) in found.into_iter().filter(|(_, pair)| pair.error.is_none()) {
            self.note_read(&key, Some(pair.value), self.start_ts);
        }
        Ok(values)
    }
}
