//! Commands find their regions.
//!
//! ```text
//! key ──► region that is known, or the scheduler's ──► who leads it ──► answer
//!              ▲                                          │
//!              └── what the refusal says, and a pause ◄───┘
//! ```
//!
//! A command about many keys goes to all their regions at a time, in parts. A part whose region has moved is taken apart again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use proto::errorpb;
use proto::kvrpcpb::Context;
use proto::metapb::Peer;

use crate::budget::{Budget, Reason};
use crate::call::{Answer, Call};
use crate::error::{Error, Result, Unreachable};
use crate::regions::{Advice, Region, RegionCache};
use crate::{Cluster, Located, Replica};

/// Regions that the scheduler is asked for at a time: those behind the first one are often wanted next.
const AHEAD: u32 = 16;
/// The same when all of them are wanted.
const ALL_AHEAD: u32 = 1024;
/// The bytes of keys and values of one request, and how many.
pub(crate) const REQUEST_BYTES: usize = 512 << 10;
const REQUEST_ITEMS: usize = 4096;

/// The region error and the response of one request, if the store answered.
type Sent<T> = Result<(Option<errorpb::Error>, T), Unreachable>;

/// Something that belongs to the region of its key.
pub(crate) trait Item: Clone + Send + Sync {
    /// The key, encoded like the bounds of regions.
    fn place(&self) -> &[u8];

    /// Its bytes in a request, about.
    fn size(&self) -> usize;
}

impl Item for Bytes {
    fn place(&self) -> &[u8] {
        self
    }

    fn size(&self) -> usize {
        self.len()
    }
}

/// See the module. Clones share what they know.
pub struct Sender<C> {
    cluster: Arc<C>,
    regions: Arc<RegionCache>,
    /// The time for one call.
    patience: Duration,
    replica: Replica,
}

impl<C> Clone for Sender<C> {
    fn clone(&self) -> Self {
        Self { cluster: self.cluster.clone(), regions: self.regions.clone(), ..*self }
    }
}

impl<C: Cluster> Sender<C> {
    /// A sender that knows nothing yet, and gives each call so much time.
    pub fn new(cluster: Arc<C>, patience: Duration) -> Self {
        Self { cluster, regions: Arc::default(), patience, replica: Replica::Leader }
    }

    /// The same with another choice for commands that any replica can answer. They say so themselves, by `replica_read` in their context.
    pub(crate) fn reading_from(self, replica: Replica) -> Self {
        Self { replica, ..self }
    }

    /// The same sender with another time limit for each call.
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// The world outside.
    pub fn cluster(&self) -> &Arc<C> {
        &self.cluster
    }

    /// What is known of regions.
    pub fn regions(&self) -> &RegionCache {
        &self.regions
    }

    /// The time for a call that begins now.
    pub fn budget(&self) -> Budget {
        Budget::new(&*self.cluster, self.patience)
    }

    /// A timestamp, as soon as the scheduler gives one.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn timestamp(&self, budget: &mut Budget) -> Result<u64> {
        loop {
            match self.cluster.timestamp().await {
                Ok(ts) => return Ok(ts),
                Err(error) => budget.wait(&*self.cluster, Reason::Scheduler, &error.reason).await?,
            }
        }
    }

    /// The region of a key.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while nobody knows it.
    pub async fn region_of(&self, key: &[u8], budget: &mut Budget) -> Result<Arc<Region>> {
        self.find(budget, (key, AHEAD), |regions, now| regions.locate(key, now)).await
    }

    /// The region of the keys in front of `end`; an empty `end` is behind all keys.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while nobody knows it.
    pub async fn region_before(&self, end: &[u8], budget: &mut Budget) -> Result<Arc<Region>> {
        // The scheduler finds regions by keys that they have. The key in front of `end` cannot be told, but one that is near is enough: what lies
        // between them comes with it.
        let near = match end.split_last() {
            None => Bytes::from_static(&[0xff; 64]),
            Some((0, rest)) => Bytes::copy_from_slice(rest),
            Some((last, rest)) => [rest, &[last - 1], &[0xff; 64]].concat().into(),
        };
        self.find(budget, (&near, AHEAD), |regions, now| regions.locate_end(end, now)).await
    }

    /// The regions with the keys from `start` to before `end`, in order and without a gap; an empty `end` is behind all keys. The scheduler is asked
    /// only from where one is missing, and again where it knows none yet.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while nobody knows the region of some keys.
    pub async fn regions_between(&self, start: &[u8], end: &[u8]) -> Result<Vec<Arc<Region>>> {
        let (mut from, mut found) = (Bytes::copy_from_slice(start), Vec::new());
        while end.is_empty() || from < end {
            let locate = |regions: &RegionCache, now| regions.locate(&from, now);
            let region = self.find(&mut self.budget(), (&from, ALL_AHEAD), locate).await?;
            from = region.end().clone();
            found.push(region);
            if from.is_empty() {
                break;
            }
        }
        Ok(found)
    }

    /// What is `known`, after the scheduler was asked for so many regions from a key on if need be.
    async fn find(
        &self,
        budget: &mut Budget,
        (from, count): (&[u8], u32),
        known: impl Fn(&RegionCache, Duration) -> Option<Arc<Region>>,
    ) -> Result<Arc<Region>> {
        loop {
            if let Some(region) = known(&self.regions, self.cluster.now()) {
                return Ok(region);
            }
            let last = match self.load(Bytes::copy_from_slice(from), count).await {
                Ok(()) if known(&self.regions, self.cluster.now()).is_some() => continue,
                Ok(()) => "the scheduler has no region for the key yet".to_owned(),
                Err(reason) => reason,
            };
            budget.wait(&*self.cluster, Reason::Scheduler, &last).await?;
        }
    }

    /// Takes in what the scheduler knows of some regions.
    async fn load(&self, start: Bytes, limit: u32) -> Result<(), String> {
        let located = self.cluster.regions(start, limit).await;
        self.regions.scheduler_answers(located.is_ok(), self.cluster.now());
        let located: Vec<Located> = located.map_err(|unreachable| unreachable.reason)?;
        self.regions.learn(located, self.cluster.now(), self.cluster.random());
        Ok(())
    }

    /// Sends a command to the region of one key until it is answered.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or what no other try would change.
    pub async fn ask<R: Call>(&self, key: &[u8], call: &R, budget: &mut Budget) -> Result<R::Answer> {
        loop {
            let region = self.region_of(key, budget).await?;
            if let Some(answer) = self.attempt(&region, call.clone(), budget).await? {
                return Ok(answer);
            }
        }
    }

    /// Sends a command to a region once. `None` if it came to the wrong place or got lost: then more is known by now, and has been waited for.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or what no other try would change.
    pub async fn attempt<R: Call>(
        &self,
        region: &Arc<Region>,
        mut call: R,
        budget: &mut Budget,
    ) -> Result<Option<R::Answer>> {
        let Some((peer, mut context)) = self.target(region, call.take_context(), budget).await? else {
            return Ok(None);
        };
        if std::mem::take(&mut context.replica_read)
            && !budget.needs_leader
            && let Some(replica) = self.replica.choose(region, &*self.cluster)
        {
            let answer = self.attempt_at(replica, region, (call, context)).await;
            budget.needs_leader = answer.is_none();
            return Ok(answer);
        }
        call.set_context(region.context(peer, context));
        let sent = self.cluster.send(peer.store_id, call).await;
        self.conclude(region, peer, sent.map(|mut answer| (answer.take_region_error(), answer)), budget).await
    }

    /// Like [`attempt`](Self::attempt), but returns a response whose region error the caller `accepts`.
    pub(crate) async fn attempt_accepting<R: Call>(
        &self,
        region: &Arc<Region>,
        mut call: R,
        accepts: impl Fn(&errorpb::Error) -> bool,
        budget: &mut Budget,
    ) -> Result<Option<(R::Answer, Option<errorpb::Error>)>> {
        let send = |store, context| async move {
            call.set_context(context);
            let mut answer = self.cluster.send(store, call).await?;
            let mut error = answer.take_region_error();
            let accepted = error.take_if(|error| accepts(error));
            Ok((error, (answer, accepted)))
        };
        self.attempt_with(region, send, budget).await
    }

    /// Like [`ask`](Self::ask), for a request that is no [`Call`]. `send` sends it once to a store, with the given
    /// context, and returns the region error beside the response.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or what no other try would change.
    pub async fn ask_with<T, F>(&self, key: &[u8], send: impl Fn(u64, Context) -> F, budget: &mut Budget) -> Result<T>
    where
        F: Future<Output = Sent<T>>,
    {
        loop {
            let region = self.region_of(key, budget).await?;
            if let Some(answer) = self.attempt_with(&region, &send, budget).await? {
                return Ok(answer);
            }
        }
    }

    async fn attempt_with<T, F: Future<Output = Sent<T>>>(
        &self,
        region: &Arc<Region>,
        send: impl FnOnce(u64, Context) -> F,
        budget: &mut Budget,
    ) -> Result<Option<T>> {
        let Some((peer, context)) = self.target(region, Context::default(), budget).await? else { return Ok(None) };
        let sent = send(peer.store_id, region.context(peer, context)).await;
        self.conclude(region, peer, sent, budget).await
    }

    /// The presumed leader, and `context` with what every request says. `None`: the region must be looked up again.
    async fn target(
        &self,
        region: &Arc<Region>,
        mut context: Context,
        budget: &mut Budget,
    ) -> Result<Option<(Peer, Context)>> {
        let Some(peer) = region.leader() else {
            self.regions.forget(region);
            budget.wait(&*self.cluster, Reason::Moved, "the region has no peers").await?;
            return Ok(None);
        };
        (context.is_retry_request, context.cluster_id) = (budget.is_retry, self.cluster.cluster_id());
        Ok(Some((peer, context)))
    }

    /// Returns the response of an attempt, or learns from its failure and waits for the next one.
    async fn conclude<T>(
        &self,
        region: &Arc<Region>,
        peer: Peer,
        sent: Sent<T>,
        budget: &mut Budget,
    ) -> Result<Option<T>> {
        let (reason, last) = match sent {
            Ok((region_error, answer)) => {
                let Some(error) = region_error else {
                    self.regions.confirm(region, self.cluster.now());
                    return Ok(Some(answer));
                };
                if error.store_not_match.is_some() {
                    self.cluster.is_elsewhere(peer.store_id);
                }
                let last = format!("store {}: {}", peer.store_id, error.message);
                let moment = (self.cluster.now(), self.cluster.random());
                match self.regions.refused(region, peer.store_id, error, moment) {
                    Advice::AtOnce if budget.may_hurry() => return Ok(None),
                    Advice::AtOnce => (Reason::Moved, last),
                    Advice::Wait(reason) => (reason, last),
                    Advice::GiveUp(error) => return Err(error),
                }
            }
            Err(unreachable) if unreachable.is_final => return Err(Error::Refused(unreachable.reason)),
            Err(unreachable) => {
                self.regions.store_failed(region, peer.store_id, self.cluster.now());
                budget.is_in_doubt |= !unreachable.is_unsent;
                (Reason::Connection, format!("store {}: {}", peer.store_id, unreachable.reason))
            }
        };
        budget.wait(&*self.cluster, reason, &last).await?;
        Ok(None)
    }

    /// The same for a read that need not go to the leader. What is wrong there says nothing about who leads, and is not waited for.
    async fn attempt_at<R: Call>(
        &self,
        replica: Peer,
        region: &Arc<Region>,
        (mut call, mut context): (R, Context),
    ) -> Option<R::Answer> {
        self.replica.allow(&mut context);
        call.set_context(region.context(replica, context));
        let Ok(mut answer) = self.cluster.send(replica.store_id, call).await else {
            self.regions.store_failed(region, replica.store_id, self.cluster.now());
            return None;
        };
        answer.take_region_error().is_none().then_some(answer)
    }

    /// Sends a command to each region that has some of the items, all at a time, until every item has been answered for.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or what no other try would change. Other parts may have been carried out.
    pub(crate) async fn ask_all<T: Item, R: Call>(
        &self,
        mut items: Vec<T>,
        call: impl Fn(&[T]) -> R + Sync,
        budget: &mut Budget,
    ) -> Result<Vec<(Vec<T>, R::Answer)>> {
        let mut answers = Vec::new();
        items.sort_by(|one, other| one.place().cmp(other.place()));
        while !items.is_empty() {
            let parts = self.divide(std::mem::take(&mut items), budget).await?;
            let tries = parts.into_iter().map(|(region, part)| {
                let (mut budget, call) = (budget.clone(), &call);
                async move { (self.attempt(&region, call(&part), &mut budget).await, part, budget) }
            });
            let mut spent = Vec::new();
            for (answer, part, budget) in join_all(tries).await {
                match answer? {
                    Some(answer) => answers.push((part, answer)),
                    None => items.extend(part),
                }
                spent.push(budget);
            }
            budget.join(spent);
        }
        Ok(answers)
    }

    /// Sorted items by their regions, in parts that fit into requests.
    async fn divide<T: Item>(&self, items: Vec<T>, budget: &mut Budget) -> Result<Vec<(Arc<Region>, Vec<T>)>> {
        let mut parts: Vec<(Arc<Region>, Vec<T>)> = Vec::new();
        let mut bytes = 0;
        for item in items {
            bytes += item.size();
            match parts.last_mut() {
                Some((region, part))
                    if region.contains(item.place()) && bytes <= REQUEST_BYTES && part.len() < REQUEST_ITEMS =>
                {
                    part.push(item);
                }
                _ => {
                    bytes = item.size();
                    parts.push((self.region_of(item.place(), budget).await?, vec![item]));
                }
            }
        }
        Ok(parts)
    }
}

impl Error {
    /// What a store's answer says in its own words, if it says anything.
    pub(crate) fn refused(text: String) -> Result<()> {
        if text.is_empty() { Ok(()) } else { Err(Self::Refused(text)) }
    }
}
