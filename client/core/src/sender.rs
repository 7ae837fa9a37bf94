//! Routes requests to regions, and retries them.
//!
//! ```text
//! key ──► region, cached or from the scheduler ──► its leader ──► response
//!              ▲                                       │
//!              └──── update the cache, back off ◄──────┘ region error
//! ```
//!
//! A request with many keys is divided by region, and the parts are sent concurrently. A part whose region has changed
//! is divided again.
//!
//! With a keyspace, each attempt adds the prefix to the request's keys and removes it from the response's.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use proto::errorpb;
use proto::kvrpcpb::{ApiVersion, Context};
use proto::metapb::Peer;

use crate::budget::{Budget, Reason, before};
use crate::call::{Answer, Call};
use crate::error::{Error, Result, Unreachable};
use crate::layout::Layout;
use crate::regions::{Advice, Region, RegionCache};
use crate::replica::ReadPolicy;
use crate::session::Sessions;
use crate::{Cluster, Event};

/// The bytes of keys and values of one request, and how many.
pub(crate) const REQUEST_BYTES: usize = 512 << 10;
const REQUEST_ITEMS: usize = 4096;
/// The longest wait for a replica read, before the leader is asked.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(5);

/// The region error and the response of one request, if the store answered.
type Sent<T> = Result<(Option<errorpb::Error>, T), Unreachable>;

/// Something that belongs to the region of its key.
pub(crate) trait Item: Clone + Send + Sync {
    /// The user's key.
    fn key(&self) -> &Bytes;

    /// Its bytes in a request, about.
    fn size(&self) -> usize;

    /// Whether it may come after `previous` in one request.
    fn may_follow(&self, _previous: &Self) -> bool {
        true
    }
}

/// Whether the items would fill several requests even in one region. The timeout of such a call applies to each.
pub(crate) fn is_bulk(items: &[impl Item]) -> bool {
    items.len() > REQUEST_ITEMS || items.iter().map(Item::size).sum::<usize>() > REQUEST_BYTES
}

impl Item for Bytes {
    fn key(&self) -> &Bytes {
        self
    }

    fn size(&self) -> usize {
        self.len()
    }
}

/// Routes requests to the leaders of their regions, and retries them. Clones share the [`Cluster`] and the region
/// cache.
pub struct Sender<C> {
    cluster: Arc<C>,
    regions: Arc<RegionCache>,
    pub(crate) sessions: Arc<Sessions>,
    /// The time for one call.
    patience: Duration,
    grace: Duration,
    replica: ReadPolicy,
    keyspace: Option<u32>,
    is_for_flashback: bool,
}

impl<C> Clone for Sender<C> {
    fn clone(&self) -> Self {
        Self { cluster: self.cluster.clone(), regions: self.regions.clone(), sessions: self.sessions.clone(), ..*self }
    }
}

impl<C: Cluster> Sender<C> {
    /// Creates a sender with an empty region cache. `patience` is the timeout of each call.
    pub fn new(cluster: Arc<C>, patience: Duration) -> Self {
        Self {
            cluster,
            regions: Arc::default(),
            sessions: Arc::default(),
            patience,
            grace: Duration::ZERO,
            replica: ReadPolicy::LEADER,
            keyspace: None,
            is_for_flashback: false,
        }
    }

    /// Selects the keyspace with this id (API V2), or with `None` the data outside all keyspaces (API V1).
    pub fn in_keyspace(self, keyspace: Option<u32>) -> Self {
        Self { keyspace, ..self }
    }

    /// The id of its keyspace; `None` for API V1.
    pub fn keyspace(&self) -> Option<u32> {
        self.keyspace
    }

    /// The layout of its raw keys.
    pub fn raw_layout(&self) -> Layout {
        Layout::raw(self.keyspace)
    }

    /// The layout of its transactional keys.
    pub fn txn_layout(&self) -> Layout {
        Layout::transactional(self.keyspace)
    }

    /// The same with another choice for commands that any replica can answer. They say so themselves, by `replica_read` in their context.
    pub(crate) fn reading_from(self, replica: ReadPolicy) -> Self {
        Self { replica, ..self }
    }

    /// The same sender, which can also resolve the locks of regions that a flashback has closed.
    pub(crate) fn for_flashback(self) -> Self {
        Self { is_for_flashback: true, ..self }
    }

    /// Sets the timeout of each call.
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// The transport and clock that the sender uses.
    pub fn cluster(&self) -> &Arc<C> {
        &self.cluster
    }

    /// The region cache.
    pub fn regions(&self) -> &RegionCache {
        &self.regions
    }

    /// Creates the budget of a call that begins now.
    pub fn budget(&self) -> Budget {
        let mut budget = Budget::new(&*self.cluster, self.patience);
        budget.grace = self.grace;
        budget
    }

    /// The same sender, whose calls stop retrying at their timeout, but wait for responses for `grace` longer.
    #[must_use]
    pub fn with_grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Gets a timestamp from the scheduler, retrying within `budget`.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn timestamp(&self, budget: &mut Budget) -> Result<u64> {
        loop {
            match budget.at_scheduler(&*self.cluster, self.cluster.timestamp()).await? {
                Ok(ts) => return Ok(ts),
                Err(error) => budget.wait(&*self.cluster, Reason::Scheduler, &error.reason).await?,
            }
        }
    }

    /// Like [`ask`](Self::ask), for a user's key.
    pub(crate) async fn ask_key<R: Call>(&self, key: &Bytes, call: &R, budget: &mut Budget) -> Result<R::Answer> {
        self.ask(&R::layout(self.keyspace).place(key), call, budget).await
    }

    /// Sends a request to the region of `key`, and retries until it gets a response without a region error. The key is
    /// in the [encoding of region boundaries](Layout::place).
    ///
    /// # Errors
    /// [`Error::TimedOut`], or [`Error::Refused`] for a failure that must not be retried. For a write, pass
    /// them through [`Budget::write_error`].
    pub async fn ask<R: Call>(&self, key: &[u8], call: &R, budget: &mut Budget) -> Result<R::Answer> {
        loop {
            let region = self.region_of(key, budget).await?;
            if let Some(answer) = self.attempt(&region, call.clone(), budget).await? {
                return Ok(answer);
            }
        }
    }

    /// Sends a request to a region once.
    ///
    /// `None` means that the caller must look the region up again and retry. The cache has then been updated, and the
    /// backoff has passed.
    ///
    /// # Errors
    /// Those of [`ask`](Self::ask).
    pub async fn attempt<R: Call>(
        &self,
        region: &Arc<Region>,
        mut call: R,
        budget: &mut Budget,
    ) -> Result<Option<R::Answer>> {
        let Some((peer, mut context)) = self.target(region, call.take_context(), budget).await? else {
            return Ok(None);
        };
        let is_replica_read = std::mem::take(&mut context.replica_read) && self.replica != ReadPolicy::LEADER;
        if is_replica_read {
            self.refresh_down_peers(region);
        }
        if is_replica_read
            && !budget.needs_leader
            && let timeout = REPLICA_TIMEOUT.min(self.patience / 3)
            && budget.left(self.cluster.now()) > timeout
            && let down = before(&*self.cluster, timeout / 2, Box::pin(self.cluster.down_stores()).as_mut()).await
            && let Some(replica) = self.replica.choose(region, &down.unwrap_or_default(), &*self.cluster)
        {
            let timeout = timeout.min(budget.left(self.cluster.now()));
            let answer = self.attempt_at(replica, region, (call, context), timeout).await;
            budget.needs_leader = answer.is_none();
            if answer.is_none() {
                self.cluster.observe(Event::ReplicaFallback);
                region.down_peers.on_failure(self.cluster.now());
            }
            return Ok(answer);
        }
        call.set_context(region.context(peer, context));
        let sent = self.response(region, peer.store_id, pin!(self.send(peer.store_id, call)), budget).await?;
        // The response stays here, so that `conclude` is compiled once for all types of requests.
        let mut response = None;
        let sent = sent.map(|it| (response.insert(it).take_region_error(), ()));
        Ok(self.conclude(region, peer, sent, budget).await?.and(response).map(|response| *response))
    }

    /// Sends a request once, within the keyspace. The response is boxed, because it passes through many futures.
    async fn send<R: Call>(&self, store: u64, mut call: R) -> Result<Box<R::Answer>, Unreachable> {
        let layout = self.keyspace.is_some().then(|| R::layout(self.keyspace));
        if let Some(layout) = layout {
            call.add_prefix(layout);
        }
        let mut answer = Box::new(self.cluster.send(store, call).await?);
        let outside = |error: Error| Unreachable { reason: error.to_string(), is_unsent: false, is_final: true };
        layout.map_or(Ok(()), |layout| answer.strip_prefix(layout)).map_err(outside)?;
        Ok(answer)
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
            let mut answer = self.send(store, call).await?;
            let mut error = answer.take_region_error();
            let accepted = error.take_if(|error| accepts(error));
            Ok((error, (*answer, accepted)))
        };
        self.attempt_with(region, send, budget).await
    }

    /// Like [`ask`](Self::ask), for a request that does not implement [`Call`].
    ///
    /// `send` sends it once to a store, with the given context, and returns the region error beside the response. It
    /// must also add and remove a keyspace's prefix.
    ///
    /// # Errors
    /// Those of [`ask`](Self::ask).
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

    pub(crate) async fn attempt_with<T, F: Future<Output = Sent<T>>>(
        &self,
        region: &Arc<Region>,
        send: impl FnOnce(u64, Context) -> F,
        budget: &mut Budget,
    ) -> Result<Option<T>> {
        let Some((peer, context)) = self.target(region, Context::default(), budget).await? else { return Ok(None) };
        // Boxed, because unoptimised callers keep several copies of this future on the stack.
        let mut request = Box::pin(send(peer.store_id, region.context(peer, context)));
        let sent = self.response(region, peer.store_id, request.as_mut(), budget).await?;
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
        if let Some(id) = self.keyspace {
            // The cache may know the region from before the keyspace was created.
            if !self.txn_layout().owns(region.meta()) {
                self.regions.forget(region);
                let last = format!("region {} is not assigned to keyspace {id}; does the keyspace exist?", region.id());
                budget.wait(&*self.cluster, Reason::Moved, &last).await?;
                return Ok(None);
            }
            (context.api_version, context.keyspace_id) = (ApiVersion::V2 as i32, id);
        }
        if self.is_for_flashback {
            context.request_source = proto::flashback::LOCK_RESOLVER.to_owned();
        }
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
                // Waiting cannot help, because the flashback itself keeps the region closed.
                if self.is_for_flashback && error.flashback_in_progress.is_some() {
                    let (store, region) = (peer.store_id, region.id());
                    return Err(Error::Refused(format!(
                        "store {store} cannot resolve a lock in the closed region {region}; stop the writers or finish \
                         the upgrade"
                    )));
                }
                budget.is_in_doubt |= budget.is_committing && error.stale_command.is_some();
                if error.store_not_match.is_some() {
                    self.cluster.is_elsewhere(peer.store_id);
                }
                let last = format!("store {}: {}", peer.store_id, error.message);
                let moment = (self.cluster.now(), self.cluster.random());
                let advice = match proto::session::horizon_in(&error) {
                    // The region no longer knows whether it has applied the earlier attempt.
                    Some(_) if budget.is_in_doubt => return Err(Error::Undetermined(last)),
                    Some(horizon) => {
                        budget.stamp = Some(horizon.saturating_add(1));
                        Advice::AtOnce
                    }
                    // For this store, the upgrade has not ended yet.
                    None if proto::session::is_disabled(&error) && !budget.is_in_doubt => {
                        budget.stamp = None;
                        Advice::AtOnce
                    }
                    None => self.regions.refused(region, peer.store_id, error, moment),
                };
                match advice {
                    Advice::AtOnce if budget.may_hurry() => {
                        self.cluster.observe(Event::Retry(Reason::Moved));
                        return Ok(None);
                    }
                    Advice::AtOnce => (Reason::Moved, last),
                    Advice::Wait(reason) => (reason, last),
                    // The same as a lost response.
                    Advice::GiveUp(Error::Undetermined(_)) => {
                        budget.is_in_doubt = true;
                        (Reason::Election, last)
                    }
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
        timeout: Duration,
    ) -> Option<R::Answer> {
        self.replica.allow(&mut context);
        call.set_context(region.context(replica, context));
        let Some(Ok(mut answer)) = before(&*self.cluster, timeout, pin!(self.send(replica.store_id, call))).await
        else {
            self.regions.store_failed(region, replica.store_id, self.cluster.now());
            return None;
        };
        answer.take_region_error().is_none().then_some(*answer)
    }

    /// Sends a command to each region that has some of the items, all at a time, until every item has been answered for.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or what no other try would change. Other parts may have been carried out.
    pub(crate) fn ask_all<T: Item, R: Call>(
        &self,
        items: Vec<T>,
        call: impl Fn(&[T]) -> R + Sync,
        budget: &mut Budget,
    ) -> impl Future<Output = Result<Vec<(Vec<T>, R::Answer)>>> {
        self.ask_all_with(items, move |part: &[T], _: &Budget| call(part), budget)
    }

    /// Like [`ask_all`](Self::ask_all), for requests that depend on the state of the call.
    pub(crate) async fn ask_all_with<T: Item, R: Call>(
        &self,
        mut items: Vec<T>,
        call: impl Fn(&[T], &Budget) -> R + Sync,
        budget: &mut Budget,
    ) -> Result<Vec<(Vec<T>, R::Answer)>> {
        let mut answers = Vec::new();
        items.sort_by(|one, other| one.key().cmp(other.key()));
        let is_bulk = is_bulk(&items) && budget.begin_bulk();
        while !items.is_empty() {
            let parts = self.divide(std::mem::take(&mut items), R::layout(self.keyspace), budget).await?;
            let tries = parts.into_iter().map(|(region, part)| {
                let (mut budget, call) = (budget.clone(), &call);
                async move {
                    let answer = self.attempt(&region, call(&part, &budget), &mut budget).await;
                    if is_bulk && matches!(answer, Ok(Some(_))) {
                        budget.on_progress(&*self.cluster);
                    }
                    ((answer, part), budget)
                }
            });
            let (results, spent): (Vec<_>, _) = join_all(tries).await.into_iter().unzip();
            budget.join(spent);
            for (answer, part) in results {
                match answer? {
                    Some(answer) => answers.push((part, answer)),
                    None => items.extend(part),
                }
            }
        }
        Ok(answers)
    }

    /// Sorted items by their regions, in parts that fit into requests.
    pub(crate) async fn divide<T: Item>(
        &self,
        items: Vec<T>,
        layout: Layout,
        budget: &mut Budget,
    ) -> Result<Vec<(Arc<Region>, Vec<T>)>> {
        let mut parts: Vec<(Arc<Region>, Vec<T>)> = Vec::new();
        let mut bytes = 0;
        for item in items {
            let place = layout.place(item.key());
            bytes += item.size();
            match parts.last_mut() {
                Some((region, part))
                    if region.contains(&place)
                        && bytes <= REQUEST_BYTES
                        && part.len() < REQUEST_ITEMS
                        && part.last().is_some_and(|last| item.may_follow(last)) =>
                {
                    part.push(item);
                }
                _ => {
                    bytes = item.size();
                    parts.push((self.region_of(&place, budget).await?, vec![item]));
                }
            }
        }
        Ok(parts)
    }
}
