//! Messages on their way to one client, and the memory that they take.
//!
//! All feeds share the memory (`server.feed-memory`), by the rule of [`Shares`]: a client that does not read leaves as much for the next one as it has itself.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use prometheus::IntGauge;
use proto::cdcpb::{ChangeDataEvent, Event, ResolvedTs};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::Status;

use crate::service::shares::{Client, Shares};
use crate::stop::StopSignal;

/// Events are joined into messages of about this size.
const MESSAGE_BYTES: usize = 512 << 10;
/// Bytes of rows that a scan sends together. A large row makes a piece larger.
pub(super) const PIECE: usize = 256 << 10;
/// The scanned bytes that may wait for the client, in units of [`PIECE`]. A larger piece waits there alone.
const SCANNED: usize = 4;

/// See the module.
pub(super) struct Memory {
    shares: Shares,
    released: Notify,
}

impl Memory {
    /// `taken` shows how much of it is taken.
    pub(super) fn new(limit: usize, taken: &IntGauge) -> Arc<Self> {
        Arc::new(Self { shares: Shares::new(limit, taken.clone()), released: Notify::new() })
    }

    /// `None` if there is no room. What belongs to no client yet counts for nobody's.
    pub(super) fn hold(self: &Arc<Self>, client: Client, bytes: usize) -> Option<Held> {
        let is_taken = bytes == 0 || self.shares.take(client, bytes);
        is_taken.then(|| Held { memory: self.clone(), client, bytes })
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
            self.memory.released.notify_waiters();
        }
    }
}

/// The quota for one piece of a scan.
pub(super) struct Reserved {
    units: OwnedSemaphorePermit,
    held: Held,
}

/// What is sent.
enum Parcel {
    Event { event: Box<Event>, held: Held, _scanned: Option<OwnedSemaphorePermit> },
    Resolved(ResolvedTs),
}

/// The sending end. Clones send to the same client.
#[derive(Clone)]
pub(super) struct Outlet {
    parcels: mpsc::UnboundedSender<Parcel>,
    memory: Arc<Memory>,
    client: Client,
    scanned: Arc<Semaphore>,
}

/// An outlet, and the stream that its client reads until `stop`.
pub(super) fn open(memory: &Arc<Memory>, client: Client, stop: StopSignal) -> (Outlet, Outflow) {
    let (sender, parcels) = mpsc::unbounded_channel();
    let (memory, scanned) = (memory.clone(), Arc::new(Semaphore::new(SCANNED)));
    let stop = Box::pin(stop.stopped());
    (Outlet { parcels: sender, memory, client, scanned }, Outflow { parcels, next: VecDeque::new(), stop })
}

impl Outlet {
    /// Sends an event that takes so many bytes. False if there is no room for it.
    pub(super) fn send(&self, event: Event, bytes: usize) -> bool {
        let Some(held) = self.memory.hold(self.client, bytes) else { return false };
        // A client that is gone is closed soon.
        let _gone = self.parcels.send(Parcel::Event { event: Box::new(event), held, _scanned: None });
        true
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
                let released = self.memory.released.notified();
                match self.memory.hold(self.client, bytes) {
                    Some(held) => return Some(Reserved { units, held }),
                    None => released.await,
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
        let _gone = self.parcels.send(Parcel::Event { event: Box::new(event), held, _scanned: Some(units) });
        true
    }

    /// Is the client gone?
    pub(super) fn is_closed(&self) -> bool {
        self.parcels.is_closed()
    }

    /// Returns when the client is gone.
    pub(super) async fn closed(&self) {
        self.parcels.closed().await;
    }

    pub(super) fn send_resolved(&self, resolved: ResolvedTs) {
        let _gone = self.parcels.send(Parcel::Resolved(resolved));
    }
}

/// What a client reads.
pub struct Outflow {
    parcels: mpsc::UnboundedReceiver<Parcel>,
    /// Taken, and belonging into another message than those before.
    next: VecDeque<Parcel>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Stream for Outflow {
    type Item = Result<ChangeDataEvent, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        let (mut message, mut bytes) = (ChangeDataEvent::default(), 0);
        if this.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        let is_over = loop {
            let parcel = match this.next.pop_front() {
                Some(parcel) => parcel,
                None => match this.parcels.poll_recv(cx) {
                    Poll::Ready(Some(parcel)) => parcel,
                    Poll::Ready(None) => break true,
                    Poll::Pending => break false,
                },
            };
            match parcel {
                Parcel::Event { event, held, .. } => {
                    bytes += held.bytes;
                    message.events.push(*event);
                }
                // Clients expect it in a message of its own.
                Parcel::Resolved(resolved) if message.events.is_empty() => message.resolved_ts = Some(resolved),
                resolved @ Parcel::Resolved(_) => this.next.push_front(resolved),
            }
            if bytes >= MESSAGE_BYTES || message.resolved_ts.is_some() || !this.next.is_empty() {
                break false;
            }
        };
        match message.events.is_empty() && message.resolved_ts.is_none() {
            true if is_over => Poll::Ready(None),
            true => Poll::Pending,
            false => Poll::Ready(Some(Ok(message))),
        }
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
        outlet.send_resolved(ResolvedTs { ts: 7, ..Default::default() });
        outlet.send(event(4), 0);
        assert_eq!(metrics.feed_bytes.get(), 500);
        let mut next = || outflow.next().now_or_never().flatten().expect("a message").expect("no error");
        assert_eq!(next().events.iter().map(|event| event.index).collect::<Vec<_>>(), [1, 2]);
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
}
