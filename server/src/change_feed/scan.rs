//! Sends what a region held when its subscription began, as fast as the client reads.
//!
//! The engine is read in the pool for blocking work, a piece at a time. Owner: one task for each scan. Invariant: a scan
//! that waits for its client has no thread, and keeps its snapshot through a pause of at most [`MAX_PAUSE`].

use std::sync::Arc;
use std::time::Duration;

use change_feed::errors::{busy, unreadable};
use change_feed::{Address, Beginning, Scan, Ticket, Wanted, check_history, size_of_row};
use proto::cdcpb::event::Entries;
use proto::cdcpb::{Error, Event, event};
use raftstore::RegionSnapshot;
use storage::Reader;
use storage::kv::AnyStorage;
use storage::txn::TxnStore;
use tokio::sync::Semaphore;

use super::inbox::{Inbox, Input};
use super::outlet::{Held, Outlet, PIECE, Reserved};
use crate::blocking::in_pool;

/// Compaction frees nothing that a snapshot sees, in any region. Yet a scan that is ended must start again, so this is long.
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// One scan.
pub(super) struct Task {
    pub(super) ticket: Ticket,
    /// A scan that waits for its client may outlive its subscription, and still counts towards their limit.
    pub(super) _place: Arc<Held>,
    pub(super) wanted: Wanted,
    pub(super) since: u64,
    pub(super) outlet: Outlet,
    pub(super) inbox: Arc<Inbox>,
    /// The threads that all scans share.
    pub(super) threads: Arc<Semaphore>,
}

impl Task {
    /// Sends everything that was committed later than `since`. The inbox is told how it goes.
    pub(super) async fn run<R, S>(self, snapshot: RegionSnapshot<R>, store: TxnStore<S>)
    where
        R: Reader + Send + Sync + 'static,
        S: AnyStorage,
    {
        let number = self.ticket.number();
        let done = match check_history(&store, &snapshot.region, self.since) {
            Err(error) => Err(error),
            Ok(()) => self.send_all(snapshot, store).await,
        };
        self.inbox.put(match done {
            Ok(()) => Input::Initialized { number },
            Err(error) => Input::Failed { number, error: *error },
        });
    }

    async fn send_all<R, S>(&self, snapshot: RegionSnapshot<R>, store: TxnStore<S>) -> Result<(), Box<Error>>
    where
        R: Reader + Send + Sync + 'static,
        S: AnyStorage,
    {
        let Address { region_id, request_id, .. } = self.wanted.address;
        let (snapshot, wanted) = (Arc::new(snapshot), self.wanted.clone());
        let (begins, own_store) = (snapshot.clone(), store.clone());
        let Beginning { range, index, locks } =
            self.read(move || Beginning::in_store(&own_store, &begins, &wanted)).await??;
        self.inbox.put(Input::Begin { number: self.ticket.number(), index, locks });
        let mut scan = Scan::new(range, self.since, self.wanted.old_values);
        // The size of the next piece, once it is known.
        let mut bytes = 0;
        while !self.ticket.is_over() {
            let Some(reserved) = reserve(&self.outlet, bytes).await? else { break };
            let (snapshot, mut rest) = (snapshot.clone(), scan.clone());
            let read = move || rest.next_rows(&snapshot.snapshot, PIECE).map(|rows| (rows, rest));
            let (entries, rest) = self.read(read).await?.map_err(|error| unreadable(&store, region_id, error))?;
            if entries.is_empty() {
                break;
            }
            bytes = entries.iter().map(size_of_row).sum();
            let event = Some(event::Event::Entries(Entries { entries }));
            // A piece that does not fit is read again when it does, so that a waiting scan holds no rows.
            if self.outlet.send_scanned(Event { region_id, request_id, index: 0, event }, bytes, reserved) {
                (scan, bytes) = (rest, 0);
            }
        }
        Ok(())
    }

    async fn read<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Box<Error>> {
        // Nobody closes it.
        let _thread = self.threads.acquire().await;
        in_pool(work).await.map_err(|error| Box::new(busy(&error)))
    }
}

/// [`Outlet::reserve`], which fails after the client has paused for [`MAX_PAUSE`].
async fn reserve(outlet: &Outlet, bytes: usize) -> Result<Option<Reserved>, Box<Error>> {
    tokio::select! {
        biased;
        reserved = outlet.reserve(bytes) => Ok(reserved),
        () = outlet.unread_for(MAX_PAUSE) => Err(Box::new(busy(&"the initial scan was not read; subscribe again"))),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use tokio::time::timeout;

    use super::*;
    use crate::change_feed::outlet::{Memory, open};

    #[tokio::test(start_paused = true)]
    async fn a_scan_waits_for_a_slow_client_but_not_for_one_that_has_stopped() {
        let (metrics, (_trigger, stop)) = (crate::metrics::Metrics::new(), crate::stop::pair());
        let (outlet, mut outflow) = open(&Memory::new(100 * PIECE, &metrics.feed_bytes), None, stop);
        let _other_scan = outlet.reserve(4 * PIECE).await;
        assert!((0..4).all(|_| outlet.send(Event::default(), 4 * PIECE)));
        let mut waiting = Box::pin(reserve(&outlet, 0));
        for _ in 0..3 {
            assert!(timeout(MAX_PAUSE / 2, &mut waiting).await.is_err());
            outflow.next().await;
        }
        assert!(matches!(timeout(2 * MAX_PAUSE, waiting).await, Ok(Err(error)) if error.server_is_busy.is_some()));
    }
}
