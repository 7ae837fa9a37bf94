//! Runs the jobs of a round one after another, each on one region, without waiting for a blocked one.
//!
//! Owner: one loop. A job that makes no progress continues in the background. It is not cancelled, because its proposal
//! would stay in the log, and every round would add another. Invariant: a region has at most one job.

use std::{
    cell::Cell,
    collections::BTreeSet,
    future::poll_fn,
    pin::pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::LocalBoxFuture, stream::FuturesUnordered};

use crate::Host;

/// A job counts as blocked after this time without a step.
const BLOCKED_AFTER: Duration = Duration::from_millis(250);
/// The unused time that later steps may make up for.
const BURST: Duration = Duration::from_millis(50);

/// The rate limit that the jobs of a loop share.
pub(crate) struct Pace<'a, H> {
    host: &'a H,
    bytes_per_second: u64,
    /// When the rate allows the next step.
    next_step: Cell<Duration>,
}

impl<'a, H: Host> Pace<'a, H> {
    pub(crate) fn new(host: &'a H, bytes_per_second: u64) -> Self {
        Self { host, bytes_per_second, next_step: Cell::default() }
    }

    /// Waits after a step that scanned `bytes`. It always yields, so that the other loops run.
    pub(crate) async fn step(&self, bytes: usize) {
        let nanos = (bytes as u64).saturating_mul(1_000_000_000).checked_div(self.bytes_per_second).unwrap_or(0);
        let now = self.host.now();
        self.next_step.set(self.next_step.get().max(now.saturating_sub(BURST)) + Duration::from_nanos(nanos));
        match self.next_step.get().saturating_sub(now) {
            Duration::ZERO => yield_now().await,
            wait => self.host.sleep(wait).await,
        }
    }

    /// Returns once no job has taken a step, or waited for the rate, for [`BLOCKED_AFTER`].
    async fn blocked(&self) {
        let mut wait = BLOCKED_AFTER;
        while !wait.is_zero() {
            self.host.sleep(wait).await;
            wait = (self.next_step.get() + BLOCKED_AFTER).saturating_sub(self.host.now());
        }
    }
}

async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Unfinished jobs, by the id of their region or keyspace.
#[derive(Default)]
pub(crate) struct Jobs<'a> {
    futures: FuturesUnordered<LocalBoxFuture<'a, u64>>,
    running: BTreeSet<u64>,
}

impl<'a> Jobs<'a> {
    pub(crate) fn running(&self) -> &BTreeSet<u64> {
        &self.running
    }

    /// Adds a background job, unless `id` has one. Returns whether it did.
    pub(crate) fn start(&mut self, id: u64, job: impl Future<Output = ()> + 'a) -> bool {
        let is_new = self.running.insert(id);
        if is_new {
            self.futures.push(job.map(move |()| id).boxed_local());
        }
        is_new
    }

    /// Like [`start`](Self::start), and waits until the job has finished or is blocked.
    pub(crate) async fn run(&mut self, id: u64, job: impl Future<Output = ()> + 'a, pace: &Pace<'_, impl Host>) {
        if !self.start(id, job) {
            return;
        }
        let mut blocked = pin!(pace.blocked());
        poll_fn(|context| {
            self.poll(context);
            if self.running.contains(&id) { blocked.as_mut().poll(context) } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Runs the background jobs while waiting for `future`.
    pub(crate) async fn during<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|context| {
            self.poll(context);
            future.as_mut().poll(context)
        })
        .await
    }

    fn poll(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(id)) = self.futures.poll_next_unpin(context) {
            self.running.remove(&id);
        }
    }
}
