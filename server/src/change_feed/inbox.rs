//! What the worker has to look at, in order.
//!
//! The events of a region come from the thread that works for its peer, and so does the word that they are complete up to some place. So either is in the right
//! order here without anybody waiting.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use change_feed::{Address, Open, Wanted};
use proto::cdcpb;
use proto::metapb::RegionEpoch;
use raftstore::event::{EventKind, EventSubscriber, RegionEvent};
use tokio::sync::OwnedSemaphorePermit;

use super::outlet::{Held, Memory, Outlet};

/// See the module.
pub(super) enum Input {
    /// A client has opened a stream.
    Opened { stream: u64, outlet: Outlet },
    /// It wants to know of a region as it was at this epoch, from a timestamp on. The subscription has its place as long as there is one.
    Subscribe { wanted: Wanted, epoch: RegionEpoch, since: u64, place: Held, permit: Option<OwnedSemaphorePermit> },
    /// It has enough of one.
    Unsubscribe(Address, OwnedSemaphorePermit),
    /// It is gone.
    Closed { stream: u64 },
    /// Something has happened to a region. What it takes is held until the worker has looked at it.
    Event(RegionEvent, Held),
    /// Something has happened to a region, and there was no room for it.
    Missed { region_id: u64 },
    /// A scan has its snapshot.
    Begin { number: u64, index: u64, locks: Vec<(Bytes, Open)> },
    /// A scan has sent everything.
    Initialized { number: u64 },
    /// A scan has failed.
    Failed { number: u64, error: cdcpb::Error },
    /// It is time to find out up to where regions are resolved.
    Round { ts: u64 },
    /// All events of a region have come that were there when it was asked behind `ts`.
    Confirmed { region_id: u64, ts: u64 },
    /// The store stops.
    Stop,
}

/// See the module.
pub(super) struct Inbox {
    inputs: Sender<Input>,
    memory: Arc<Memory>,
    /// How many subscriptions there are.
    subscriptions: AtomicUsize,
    missed: Mutex<BTreeSet<u64>>,
}

impl Inbox {
    pub(super) fn new(inputs: Sender<Input>, memory: Arc<Memory>) -> Self {
        Self { inputs, memory, subscriptions: AtomicUsize::new(0), missed: Mutex::default() }
    }

    /// When the worker has ended, nobody cares any more.
    pub(super) fn put(&self, input: Input) {
        let _over = self.inputs.send(input);
    }

    /// The regions for which an [`Input::Missed`] is queued. One is enough, because it ends all their subscriptions.
    pub(super) fn missed(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.missed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    pub(super) fn subscriptions(&self) -> usize {
        self.subscriptions.load(Ordering::SeqCst)
    }

    pub(super) fn set_subscriptions(&self, count: usize) {
        self.subscriptions.store(count, Ordering::SeqCst);
    }
}

impl EventSubscriber for Inbox {
    fn on_event(&self, event: &RegionEvent) {
        if self.subscriptions() == 0 {
            return;
        }
        let bytes = match &event.kind {
            EventKind::Written(changes) => {
                size_of::<Input>()
                    + changes.iter().map(|change| size_of_val(change) + change.op.size_bytes()).sum::<usize>()
            }
            _ => 0,
        };
        if let Some(held) = self.memory.hold(None, bytes) {
            return self.put(Input::Event(event.clone(), held));
        }
        // Locked until it is queued, so that no later input of the region gets ahead of it.
        let mut missed = self.missed();
        if missed.insert(event.region_id) {
            self.put(Input::Missed { region_id: event.region_id });
        }
    }
}
