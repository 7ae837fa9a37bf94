//! Sends what a region held when its subscription began, as fast as the client reads.
//!
//! The engine is read in the pool for blocking work, a piece at a time. While a scan waits for its client it has no thread: others need those, and a client may
//! pause for hours.

use std::sync::Arc;

use change_feed::errors::busy;
use change_feed::{Address, Beginning, Scan, Ticket, Wanted, check_history, size_of_row};
use proto::cdcpb::event::Entries;
use proto::cdcpb::{Error, Event, event};
use raftstore::RegionSnapshot;
use storage::Reader;
use storage::kv::AnyStorage;
use storage::txn::TxnStore;
use tokio::sync::Semaphore;

use super::inbox::{Inbox, Input};
use super::outlet::{Held, Outlet, PIECE};
use crate::blocking::in_pool;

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
            Ok(()) => self.send_all(snapshot).await,
        };
        self.inbox.put(match done {
            Ok(()) => Input::Initialized { number },
            Err(error) => Input::Failed { number, error: *error },
        });
    }

    async fn send_all<R: Reader + Send + Sync + 'static>(&self, snapshot: RegionSnapshot<R>) -> Result<(), Box<Error>> {
        let Address { region_id, request_id, .. } = self.wanted.address;
        let (snapshot, wanted) = (Arc::new(snapshot), self.wanted.clone());
        let begins = snapshot.clone();
        let Beginning { range, index, locks } = self.read(move || Beginning::of(&begins, &wanted)).await??;
        self.inbox.put(Input::Begin { number: self.ticket.number(), index, locks });
        let mut scan = Scan::new(range, self.since, self.wanted.old_values);
        // The size of the next piece, once it is known.
        let mut bytes = 0;
        while !self.ticket.is_over() {
            let Some(reserved) = self.outlet.reserve(bytes).await else { break };
            let (snapshot, mut rest) = (snapshot.clone(), scan.clone());
            let read = move || rest.next_rows(&snapshot.snapshot, PIECE).map(|rows| (rows, rest));
            let (entries, rest) = self.read(read).await?.map_err(|error| Box::new(busy(&error)))?;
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
