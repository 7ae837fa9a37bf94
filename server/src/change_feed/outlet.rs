//! Messages on their way to one client, and the memory that they take.
//!
//! All feeds share the memory (`server.feed-memory`), by the rule of [`Shares`]: a client that does not read leaves as much for the next one as it has itself.
//!
//! An error must be sent even if it does not fit. The stream then accepts no requests until its client has read it, so
//! such errors number at most one per subscription.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use prometheus::IntGauge;
use prost::Message;
use proto::cdcpb::{ChangeDataEvent, Event, ResolvedTs, event};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tonic::Status;

use super::backlog::{Backlog, EVENT_BYTES};
use crate::service::shares::{Client, Shares};
use crate::stop::StopSignal;

/// A client that leaves a message unread for this long is stalled.
const STALL: Duration = Duration::from_secs(5);
/// Bytes of rows that a scan sends together. A large row makes a piece larger.
pub(super) const PIECE: usize = 256 << 10;
/// The scanned bytes that may wait for the client, in units of [`PIECE`]. A larger piece waits there alone.
const SCANNED: usize = 4;

/// See the module.
pub(super) struct Memory {
    shares: Shares,
    waiters: Mutex<Vec<Waiter>>,
}

/// A scan's client and the bytes that it waits for. Dropping the sender wakes it.
type Waiter = (Client, usize, oneshot::Sender<()>);

impl Memory {
    /// `taken` shows how much of it is taken.
    pub(super) fn new(limit: usize, taken: &IntGauge) -> Arc<Self> {
        Arc::new(Self { shares: Shares::new(limit, taken.clone()), waiters: Mutex::default() })
    }

    /// `None` if there is no room. What belongs to no client yet counts for nobody's.
    pub(super) fn hold(self: &Arc<Self>, client: Client, bytes: usize) -> Option<Held> {
        let is_taken = bytes == 0 || self.shares.take(client, bytes);
        is_taken.then(|| Held { memory: self.clone(), client, bytes })
    }

    /// Like [`Memory::hold`]. The error is a channel that closes when `bytes` fit.
    fn hold_or_wait(self: &Arc<Self>, client: Client, bytes: usize) -> Result<Held, oneshot::Receiver<()>> {
        // Locked first, so that no release is missed.
        let mut waiters = self.waiters();
        self.hold(client, bytes).ok_or_else(|| {
            let (wake, woken) = oneshot::channel();
            waiters.retain(|(.., wake)| !wake.is_closed());
            waiters.push((client, bytes, wake));
            woken
        })
    }

    fn waiters(&self) -> MutexGuard<'_, Vec<Waiter>> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Memory that is free again when this is dropped.
pub(super) struct Held {
    memory: Arc<Memory>,
    client: Client,
    bytes: usize,
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.memory.shares.give_back(self.client, self.bytes);
            self.memory.waiters().retain(|(client, bytes, _)| !self.memory.shares.fits(*client, *bytes));
        }
    }
}

/// The quota for one piece of a scan.
pub(super) struct Reserved {
    units: OwnedSemaphorePermit,
    held: Held,
}

/// `None` once the stream is closed or evicted.
type SharedBacklog = Arc<Mutex<Option<Backlog>>>;

fn lock(backlog: &SharedBacklog) -> MutexGuard<'_, Option<Backlog>> {
    backlog.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The sending end. Clones send to the same client.
#[derive(Clone)]
pub(super) struct Outlet {
    backlog: SharedBacklog,
    wake: mpsc::Sender<()>,
    memory: Arc<Memory>,
    client: Client,
    scanned: Arc<Semaphore>,
    /// Has a receiver for each unsent error that exceeds the quota.
    over_quota: watch::Sender<()>,
}

/// An outlet, and the stream that its client reads until `stop`.
pub(super) fn open(memory: &Arc<Memory>, client: Client, stop: StopSignal) -> (Outlet, Outflow) {
    let ((wake, woken), backlog) = (mpsc::channel(1), Arc::new(Mutex::new(Some(Backlog::default()))));
    let (memory, scanned) = (memory.clone(), Arc::new(Semaphore::new(SCANNED)));
    let outflow = Outflow { backlog: backlog.clone(), woken, stop: Box::pin(stop.stopped()) };
    (Outlet { backlog, wake, memory, client, scanned, over_quota: watch::Sender::new(()) }, outflow)
}

impl Outlet {
    fn update(&self, change: impl FnOnce(&mut Backlog)) {
        if let Some(backlog) = &mut *lock(&self.backlog) {
            change(backlog);
        }
        let _already_woken = self.wake.try_send(());
    }

    /// Sends an event that takes so many bytes. False if there is no room for it.
    pub(super) fn send(&self, event: Event, bytes: usize) -> bool {
        let Some(held) = self.memory.hold(self.client, bytes) else { return false };
        self.update(|backlog| backlog.push(event, bytes, held));
        true
    }

    /// Sends an event that ends or rejects a subscription, even if the quota is exhausted.
    pub(super) fn send_error(&self, mut event: Event) {
        // A region takes several times its encoded size.
        let bytes = EVENT_BYTES + 4 * event.encoded_len();
        if let Some(held) = self.memory.hold(self.client, bytes) {
            return self.update(|backlog| backlog.push(event, bytes, held));
        }
        if let Some(event::Event::Error(error)) = &mut event.event
            && let Some(mismatch) = &mut error.epoch_not_match
        {
            mismatch.current_regions = Vec::new();
        }
        self.update(|backlog| backlog.push(event, EVENT_BYTES, self.over_quota.subscribe()));
    }

    /// Waits until the client has read the errors that exceed its quota.
    pub(super) async fn within_quota(&self) {
        self.over_quota.closed().await;
    }

    /// The memory of the unsent events, if the client is stalled.
    pub(super) fn stalled_bytes(&self) -> Option<usize> {
        let backlog = lock(&self.backlog);
        let Backlog { unread_since, bytes, .. } = backlog.as_ref()?;
        unread_since.is_some_and(|since| since.elapsed() >= STALL).then_some(*bytes)
    }

    /// Returns when the client has read nothing for `limit`, although a message waits.
    pub(super) async fn unread_for(&self, limit: Duration) {
        let unread = || Some(lock(&self.backlog).as_ref()?.unread_since?.elapsed());
        while let Some(rest) = limit.checked_sub(unread().unwrap_or_default()).filter(|rest| !rest.is_zero()) {
            tokio::time::sleep(rest).await;
        }
    }

    /// Discards the unsent messages, stops the scans, and fails the stream.
    pub(super) fn evict(&self) {
        *lock(&self.backlog) = None;
        self.scanned.close();
        let _already_woken = self.wake.try_send(());
    }

    /// The units and the memory that a piece is charged. Both are capped, so that any row can be sent eventually.
    fn cost(&self, bytes: usize) -> (u32, usize) {
        ((bytes / PIECE).clamp(1, SCANNED) as u32, bytes.min(self.memory.shares.largest() / 2))
    }

    /// Waits until a piece of `bytes` fits, or with 0 until a scan may read its next piece. `None`: the client is gone.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<Reserved> {
        let (units, bytes) = self.cost(bytes);
        let reserve = async {
            let units = self.scanned.clone().acquire_many_owned(units).await.ok()?;
            loop {
                match self.memory.hold_or_wait(self.client, bytes) {
                    Ok(held) => return Some(Reserved { units, held }),
                    Err(fits) => _ = fits.await,
                }
            }
        };
        tokio::select! {
            biased;
            () = self.closed() => None,
            reserved = reserve => reserved,
        }
    }

    /// Sends a piece of a scan. False if it needs more than was reserved, and that is not free now.
    pub(super) fn send_scanned(&self, event: Event, bytes: usize, Reserved { mut units, held }: Reserved) -> bool {
        let (needed, bytes) = self.cost(bytes);
        let missing = needed.saturating_sub(units.num_permits() as u32);
        let Ok(more) = self.scanned.clone().try_acquire_many_owned(missing) else { return false };
        units.merge(more);
        let held = if held.bytes >= bytes { Some(held) } else { self.memory.hold(self.client, bytes) };
        let Some(held) = held else { return false };
        self.update(|backlog| backlog.push(event, held.bytes, (held, units)));
        true
    }

    /// Is the client gone?
    pub(super) fn is_closed(&self) -> bool {
        self.wake.is_closed()
    }

    /// Returns when the client is gone.
    pub(super) async fn closed(&self) {
        self.wake.closed().await;
    }

    pub(super) fn send_resolved(&self, resolved: ResolvedTs) {
        self.update(|backlog| backlog.resolve(resolved));
    }
}

/// What a client reads.
pub struct Outflow {
    backlog: SharedBacklog,
    woken: mpsc::Receiver<()>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Stream for Outflow {
    type Item = Result<ChangeDataEvent, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        loop {
            let Some(message) = lock(&self.backlog).as_mut().map(Backlog::pop) else {
                let reason = "the change feed was not read while server.feed-memory ran out; subscribe again";
                return Poll::Ready(Some(Err(Status::resource_exhausted(reason))));
            };
            if message.is_some() || ready!(self.woken.poll_recv(cx)).is_none() {
                return Poll::Ready(message.map(Ok));
            }
        }
    }
}

impl Drop for Outflow {
    fn drop(&mut self) {
        *lock(&self.backlog) = None;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt};

    use super::*;
    use crate::metrics::Metrics;

    fn event(index: u64) -> Event {
        Event { index, ..Default::default() }
    }

    #[tokio::test]
    async fn a_client_gets_what_has_room_and_resolved_timestamps_by_themselves() {
        let metrics = Metrics::new();
        let (_trigger, stop) = crate::stop::pair();
        let (outlet, mut outflow) = open(&Memory::new(1000, &metrics.feed_bytes), None, stop);
        assert!(outlet.send(event(1), 300) && outlet.send(event(2), 200));
        assert!(!outlet.send(event(3), 300), "half of the memory is for others");
        outlet.send_resolved(ResolvedTs { regions: vec![1], ts: 7, request_id: 1 });
        assert_eq!(metrics.feed_bytes.get(), 500);
        let mut next = || outflow.next().now_or_never().flatten().expect("a message").expect("no error");
        assert_eq!(next().events.iter().map(|event| event.index).collect::<Vec<_>>(), [1, 2]);
        outlet.send(event(4), 0);
        let resolved = next();
        assert!(resolved.events.is_empty() && resolved.resolved_ts.is_some());
        assert_eq!((next().events.len(), metrics.feed_bytes.get()), (1, 0));
        drop(outlet);
        assert!(outflow.next().await.is_none());
    }

    #[tokio::test]
    async fn a_scan_waits_for_the_client() {
        let (metrics, (_trigger, stop)) = (Metrics::new(), crate::stop::pair());
        let (outlet, mut outflow) = open(&Memory::new(1000, &metrics.feed_bytes), None, stop);
        for piece in 0..SCANNED as u64 {
            let place = outlet.reserve(0).await.unwrap();
            assert!(outlet.send_scanned(event(piece), 1, place));
        }
        assert!(outlet.reserve(0).now_or_never().is_none());
        outflow.next().await;
        let place = outlet.reserve(0).await.unwrap();
        assert!(outlet.send_scanned(event(9), 1, place));
        drop(outflow);
        assert!(outlet.is_closed() && outlet.reserve(0).await.is_none());
    }

    #[tokio::test]
    async fn a_large_piece_waits_for_memory_and_leaves_some_for_new_changes() {
        let (metrics, (_trigger, stop)) = (Metrics::new(), crate::stop::pair());
        let (outlet, mut outflow) = open(&Memory::new(16 * PIECE, &metrics.feed_bytes), None, stop);
        let large = 40 * PIECE;
        assert!(outlet.send(event(1), 8 * PIECE));
        assert!(!outlet.send_scanned(event(2), large, outlet.reserve(0).await.unwrap()));
        let mut waiting = Box::pin(outlet.reserve(large));
        assert!((&mut waiting).now_or_never().is_none());
        outflow.next().await;
        assert!(outlet.send_scanned(event(2), large, waiting.now_or_never().flatten().unwrap()));
        assert!(outlet.reserve(0).now_or_never().is_none(), "the next piece waits for the client");
        assert!(outlet.send(event(3), PIECE));
    }

    #[tokio::test]
    async fn errors_are_charged_and_beyond_the_quota_hold_up_requests() {
        let (metrics, (_trigger, stop)) = (Metrics::new(), crate::stop::pair());
        let (outlet, mut outflow) = open(&Memory::new(20 * EVENT_BYTES, &metrics.feed_bytes), None, stop);
        let accepted = (0..100).map_while(|_| outlet.within_quota().now_or_never());
        assert_eq!(accepted.inspect(|()| outlet.send_error(event(0))).count(), 11);
        assert_eq!(metrics.feed_bytes.get() as usize, 10 * EVENT_BYTES);
        assert_eq!(outflow.next().await.unwrap().unwrap().events.len(), 11);
        assert!(outlet.within_quota().now_or_never().is_some());
    }

    #[tokio::test]
    async fn evicting_a_stalled_client_frees_its_memory_and_sends_nothing_after_the_gap() {
        let (metrics, (_trigger, stop)) = (Metrics::new(), crate::stop::pair());
        let (outlet, mut outflow) = open(&Memory::new(1000, &metrics.feed_bytes), None, stop);
        assert_eq!(outlet.stalled_bytes(), None);
        outlet.send(event(1), 300);
        outlet.update(|backlog| *backlog.unread_since.as_mut().unwrap() -= STALL);
        assert_eq!(outlet.stalled_bytes(), Some(300));
        outlet.evict();
        outlet.send(event(2), 300);
        assert!(metrics.feed_bytes.get() == 0 && outlet.reserve(0).await.is_none());
        assert_eq!(outflow.next().await.unwrap().unwrap_err().code(), tonic::Code::ResourceExhausted);
    }

    #[test]
    fn a_release_wakes_only_the_scans_that_now_fit() {
        let (memory, other) = (Memory::new(1000, &Metrics::new().feed_bytes), Some(([127, 0, 0, 1], 1).into()));
        let [_own, small, large] = [(None, 400), (other, 10), (other, 200)].map(|(of, bytes)| memory.hold(of, bytes));
        let mut fits = memory.hold_or_wait(None, 100).err().unwrap();
        drop(small);
        assert!((&mut fits).now_or_never().is_none());
        drop(large);
        assert!(fits.now_or_never().is_some());
    }
}
