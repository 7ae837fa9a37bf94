//! Gives raw writes the ids by which a region applies each of their items at most once.
//!
//! Owner: shared by a sender and its clones. Invariants: a slot carries one call at a time, an item keeps its number in
//! every attempt, and a call keeps its stamp while the outcome of an attempt is unknown.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::extpb::WriteId;
use proto::kvrpcpb::Context;
use proto::session::SLOTS;

use crate::budget::{Budget, Reason};
use crate::call::{Call, Outgoing};
use crate::error::{Error, Result};
use crate::sender::{Item, Sender};
use crate::{Cluster, Layout};

/// A client's sessions. It opens another when all slots are in use.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<Slots>);

#[derive(Default)]
struct Slots {
    session_ids: Vec<u64>,
    /// The index and the last call of each free slot. The lowest is used first, which keeps the regions' records small.
    free: BinaryHeap<Reverse<(u32, u64)>>,
}

impl Sessions {
    fn lock(&self) -> MutexGuard<'_, Slots> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, cluster: &impl Cluster) -> Slot<'_> {
        let mut slots = self.lock();
        let Reverse((index, last_call)) = slots.free.pop().unwrap_or_else(|| {
            let first = slots.session_ids.len() as u32 * SLOTS;
            slots.session_ids.push(cluster.random());
            slots.free.extend((first + 1..first + SLOTS).map(|index| Reverse((index, 0))));
            Reverse((first, 0))
        });
        Slot { sessions: self, session_id: slots.session_ids[(index / SLOTS) as usize], index, call: last_call + 1 }
    }
}

struct Slot<'a> {
    sessions: &'a Sessions,
    session_id: u64,
    index: u32,
    call: u64,
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.sessions.lock().free.push(Reverse((self.index, self.call)));
    }
}

/// One raw write in progress. It has no slot if the cluster has no sessions.
pub(crate) struct WriteCall<'a>(Option<Slot<'a>>);

impl WriteCall<'_> {
    /// Adds the id to a request whose first item has these `numbers`.
    pub(crate) fn identify<R>(&self, request: R, numbers: Range<u64>, budget: &Budget) -> Identified<R> {
        let id = self.0.as_ref().zip(budget.stamp).map(|(slot, stamp)| {
            let mut id = WriteId::default();
            (id.session, id.slot, id.call, id.stamp) = (slot.session_id, slot.index % SLOTS, slot.call, stamp);
            (id.first_item, id.spare_items) = (numbers.start, numbers.end - numbers.start - 1);
            id
        });
        Identified { request, id }
    }
}

impl<C: Cluster> Sender<C> {
    /// Begins a raw write, and stamps its budget.
    pub(crate) async fn begin_write(&self, budget: &mut Budget) -> Result<WriteCall<'_>> {
        let cluster = &**self.cluster();
        let time = loop {
            match budget.at_scheduler(cluster, cluster.session_time()).await? {
                Ok(time) => break time,
                Err(error) if error.is_final => return Err(Error::Refused(error.reason)),
                Err(error) => budget.wait(cluster, Reason::Scheduler, &error.reason).await?,
            }
        };
        budget.stamp = time.map(|time| (time.as_millis() as u64).max(1));
        Ok(WriteCall(time.map(|_| self.sessions.take(cluster))))
    }
}

/// A raw write with its id.
#[derive(Clone)]
pub(crate) struct Identified<R> {
    request: R,
    id: Option<WriteId>,
}

impl<R: Call> Call for Identified<R> {
    type Answer = R::Answer;

    fn set_context(&mut self, context: Context) {
        self.request.set_context(context);
    }

    fn take_context(&mut self) -> Context {
        self.request.take_context()
    }

    fn into_outgoing(self) -> Outgoing {
        self.request.into_outgoing()
    }

    fn layout(keyspace: Option<u32>) -> Layout {
        R::layout(keyspace)
    }

    fn add_prefix(&mut self, layout: Layout) {
        self.request.add_prefix(layout);
    }

    fn write_id(&self) -> Option<WriteId> {
        self.id
    }
}

/// An item of a batch, with its position in key order.
#[derive(Clone)]
pub(crate) struct Numbered<T> {
    pub(crate) number: u64,
    pub(crate) item: T,
}

impl<T: Item> Item for Numbered<T> {
    fn key(&self) -> &Bytes {
        self.item.key()
    }

    fn size(&self) -> usize {
        self.item.size()
    }

    /// An id names only the first number.
    fn may_follow(&self, previous: &Self) -> bool {
        self.number == previous.number + 1
    }
}
