//! Sends what a region held when its subscription began, as fast as the client reads.
//!
//! The engine is read in the pool for blocking work, a piece at a time. While a scan waits for its client it has no thread: others need those, and a client may
//! pause for hours.

use std::sync::Arc;

use change_feed::errors::{busy, congested};
use change_feed::{Address, Beginning, Scan, Ticket, Wanted, size_of_row};
use proto::cdcpb::event::Entries;
use proto::cdcpb::{Compatibility, Error, Event, event};
use proto::kvrpcpb::Context;
use raftstore::RegionSnapshot;
use storage::txn::TxnStore;
use storage::{Reader, Storage};
use tokio::sync::Semaphore;

use super::inbox::{Inbox, Input};
use super::outlet::Outlet;
use crate::blocking::in_pool;

/// Bytes of rows that are sent together.
const PIECE: usize = 256 << 10;

/// One scan.
pub(super) struct Task {
    pub(super) ticket: Ticket,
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
        S: Storage,
    {
        let number = self.ticket.number();
        let ctx = Context { region_epoch: snapshot.region.region_epoch, ..Default::default() };
        let done = match store.check_history_in(&ctx, self.since) {
            // The one error that ends a client's feed for good, and is shown to people.
            Err(error) => Err(Box::new(Error {
                compatibility: Some(Compatibility { required_version: error.to_string() }),
                ..Default::default()
            })),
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
        while !self.ticket.is_over() {
            let Some(place) = self.outlet.place().await else { break };
            let snapshot = snapshot.clone();
            let read = move || scan.next_rows(&snapshot.snapshot, PIECE).map(|rows| (rows, scan));
            let (entries, rest) = self.read(read).await?.map_err(|error| Box::new(busy(&error)))?;
            scan = rest;
            if entries.is_empty() {
                break;
            }
            let bytes = entries.iter().map(size_of_row).sum();
            let event = Some(event::Event::Entries(Entries { entries }));
            if !self.outlet.send_scanned(Event { region_id, request_id, index: 0, event }, bytes, place) {
                return Err(Box::new(congested(region_id)));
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
