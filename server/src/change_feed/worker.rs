//! The thread `feeds`, which has all subscriptions of the store.
//!
//! It waits for nobody: scans have threads of their own, and a client without room is cut off.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use change_feed::errors::busy;
use change_feed::{Feeds, News, Told, Versions, Wanted, region, size_of_row};
use proto::cdcpb::event::{Entries, Event as What};
use proto::cdcpb::{Event, ResolvedTs};
use proto::metapb::RegionEpoch;
use raftstore::Router;
use raftstore::event::Interest;
use storage::Engine;
use storage::ext::watchdog::Wait;
use storage::kv::AnyStorage;
use storage::mvcc::physical;
use storage::txn::TxnStore;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

use super::backlog::EVENT_BYTES;
use super::inbox::{Inbox, Input};
use super::outlet::{Held, Memory, Outlet};
use super::rounds::Rounds;
use super::scan;
use super::service::ChangeDataService;
use crate::metrics::Metrics;
use crate::stop::StopSignal;

/// The time between two [`Rounds`].
const PAUSE: Duration = Duration::from_millis(200);
/// Scans that run at a time. The others wait, and those whose clients have to read first; the pool is there for everybody.
const SCANS: usize = 8;
/// Inputs that are looked at before something is sent.
const TOGETHER: usize = 1024;
/// How long changes gather. Nobody can use one before it is resolved, and a thread that is woken for each of them would take more from those who write than
/// everything else here.
const GATHER: Duration = Duration::from_millis(20);

/// What the feeds of a store work with.
pub(crate) struct Parts<E: Engine, S> {
    pub(crate) cluster_id: u64,
    pub(crate) kv: E,
    pub(crate) router: Router<E>,
    pub(crate) store: TxnStore<S>,
    /// Bytes of changes that may be under way.
    pub(crate) memory: usize,
    pub(crate) metrics: Arc<Metrics>,
}

/// Starts the thread, which ends at `stop`. Returns what clients call.
///
/// # Errors
/// The operating system gives no thread.
pub(crate) fn start<E: Engine, S: AnyStorage>(
    parts: Parts<E, S>,
    stop: StopSignal,
) -> std::io::Result<(ChangeDataService, JoinHandle<()>)> {
    #[allow(clippy::disallowed_methods, reason = "writes are charged to the feeds' quota, and requests hold permits")]
    let (sender, inputs) = channel();
    let inbox = Arc::new(Inbox::new(sender, Memory::new(parts.memory, &parts.metrics.feed_bytes)));
    parts.router.subscribers().subscribe(inbox.clone());
    let service = ChangeDataService::new(inbox.clone(), parts.cluster_id, &parts.metrics, stop.clone());
    tokio::spawn(keep_time(parts.store.clone(), inbox.clone(), stop));
    let clients = Clients { outlets: BTreeMap::new(), resolved: BTreeMap::new(), metrics: parts.metrics.clone() };
    let feeds = Feeds::new(Versions(parts.kv.clone()));
    let (runtime, threads) = (Handle::current(), Arc::new(Semaphore::new(SCANS)));
    let worker = Worker { parts, inbox, feeds, clients, rounds: Rounds::default(), runtime, threads };
    let thread = std::thread::Builder::new().name("feeds".to_owned()).spawn(move || worker.run(&inputs))?;
    Ok((service, thread))
}

/// Begins a round from time to time, as long as there are subscriptions.
async fn keep_time<S: AnyStorage>(store: TxnStore<S>, inbox: Arc<Inbox>, stop: StopSignal) {
    let rounds = async {
        loop {
            tokio::time::sleep(PAUSE).await;
            // Without the scheduler nothing gets resolved, and changes go on.
            if inbox.subscriptions() > 0
                && let Ok(ts) = store.feed_timestamp().await
            {
                inbox.put(Input::Round { ts });
            }
        }
    };
    tokio::select! {
        () = rounds => {}
        () = stop.stopped() => inbox.put(Input::Stop),
    }
}

struct Worker<E: Engine, S> {
    parts: Parts<E, S>,
    inbox: Arc<Inbox>,
    feeds: Feeds<Versions<E>>,
    clients: Clients,
    rounds: Rounds,
    runtime: Handle,
    /// Those that scans may have at a time.
    threads: Arc<Semaphore>,
}

impl<E: Engine, S: AnyStorage> Worker<E, S> {
    fn run(mut self, inputs: &Receiver<Input>) {
        while let Ok(first) = inputs.recv() {
            let mut count = 0;
            for input in std::iter::once(first).chain(inputs.try_iter().take(TOGETHER)) {
                if matches!(input, Input::Stop) {
                    return;
                }
                self.look_at(input);
                count += 1;
            }
            self.feeds.deliver(|told| self.clients.send(told));
            self.clients.send_resolved();
            self.rest();
            if count <= TOGETHER {
                #[allow(clippy::disallowed_methods, reason = "this thread pauses to gather writes")]
                std::thread::sleep(GATHER);
            }
        }
    }

    fn look_at(&mut self, input: Input) {
        match input {
            Input::Opened { stream, outlet } => drop(self.clients.outlets.insert(stream, outlet)),
            Input::Subscribe { wanted, epoch, since, place, permit } => {
                self.subscribe(wanted, epoch, since, place, permit)
            }
            Input::Unsubscribe(address, _permit) => self.feeds.unsubscribe(address),
            Input::Closed { stream } => {
                self.feeds.close(stream);
                self.rounds.on_closed(stream);
                self.clients.outlets.remove(&stream);
            }
            Input::Event(event, _held) => self.feeds.on_event(&event),
            Input::Missed { region_id } => {
                self.inbox.missed().remove(&region_id);
                self.feeds.missed(region_id);
            }
            Input::Begin { number, index, locks } => self.feeds.begin(number, index, locks),
            Input::Initialized { number } => self.feeds.initialized(number),
            Input::Failed { number, error } => self.feeds.end(number, error),
            Input::Round { ts } => self.round(ts),
            Input::Confirmed { region_id, ts } => self.feeds.confirm(region_id, ts),
            Input::Stop => {}
        }
    }

    fn subscribe(&mut self, wanted: Wanted, epoch: RegionEpoch, since: u64, place: Held, permit: impl Send + 'static) {
        let (stream, region_id) = (wanted.address.stream, wanted.address.region_id);
        // A client that is gone may have left thousands of these.
        let Some(outlet) = self.clients.outlets.get(&stream).filter(|outlet| !outlet.is_closed()).cloned() else {
            return;
        };
        let place = Arc::new(place);
        let Some(ticket) = self.feeds.subscribe(wanted.clone(), place.clone()) else { return };
        if self.parts.router.is_blocked() {
            return self.feeds.redirect(region_id);
        }
        self.count();
        self.rounds.on_subscribed(stream);
        let opening = self.watch_opening(region_id, ticket.number(), permit);
        let (inbox, threads) = (self.inbox.clone(), self.threads.clone());
        let task = scan::Task { ticket, _place: place, wanted, since, outlet, inbox, threads };
        let (runtime, store) = (self.runtime.clone(), self.parts.store.clone());
        region::open(&self.parts.router, region_id, epoch, move |opened| {
            drop(opening);
            match opened {
                Ok(snapshot) => drop(runtime.spawn(task.run(snapshot, store))),
                Err(error) => task.inbox.put(Input::Failed { number: task.ticket.number(), error }),
            }
        });
    }

    /// Ends a subscription unless the result is dropped within the watchdog's limits. Holds `permit` until then.
    fn watch_opening(&self, region_id: u64, number: u64, permit: impl Send + 'static) -> oneshot::Sender<()> {
        let ((opening, opened), inbox, store) =
            (oneshot::channel::<()>(), self.inbox.clone(), self.parts.store.clone());
        self.runtime.spawn(async move {
            // Unlike a wait for keys, this kind leaves it to the peer to say whether it leads.
            if let Err(error) = store.watched(region_id, Wait::Scheduler, opened).await {
                inbox.put(Input::Failed { number, error: busy(&error) });
            }
            drop(permit);
        });
        opening
    }

    /// Finds out for the next regions whether everything has come that was committed up to `ts`.
    fn round(&mut self, ts: u64) {
        // A blocked peer emits no event when it is replaced.
        if self.parts.router.is_blocked() {
            for region_id in Vec::from_iter(self.feeds.regions()) {
                self.feeds.redirect(region_id);
            }
        }
        if self.rounds.starts_pass() {
            self.feeds.confirm_empty(ts);
        }
        self.evict_stalled();
        let (starting, outlets) = (self.rounds.take_starting(self.feeds.len()), self.clients.outlets.iter());
        let reading =
            outlets.filter(|(stream, outlet)| !starting.contains(*stream) && outlet.stalled_bytes().is_none());
        for region_id in self.rounds.next(reading.map(|(stream, _)| self.feeds.regions_of(*stream))) {
            let (inbox, store, router) = (self.inbox.clone(), self.parts.store.clone(), self.parts.router.clone());
            self.runtime.spawn(async move {
                if store.watched(region_id, Wait::Keys, store.wait_for_commits(region_id, ts)).await.is_ok() {
                    region::confirm(&router, region_id, move || inbox.put(Input::Confirmed { region_id, ts }));
                }
            });
        }
    }

    /// Evicts the largest stalled stream if memory is scarce. Each may hold half of what the others have left, so a few
    /// of them would starve the clients that read.
    fn evict_stalled(&mut self) {
        let stalled = self.clients.outlets.iter().filter_map(|(id, outlet)| Some((outlet.stalled_bytes()?, *id)));
        if self.parts.metrics.feed_bytes.get() as usize > self.parts.memory / 4 * 3
            && let Some((1.., stream)) = stalled.max()
        {
            self.clients.outlets[&stream].evict();
            self.parts.metrics.feeds_congested.inc_by(self.feeds.regions_of(stream).count() as u64);
            self.look_at(Input::Closed { stream });
        }
    }

    /// Regions without subscriptions cost nothing.
    fn rest(&mut self) {
        for region_id in self.feeds.take_abandoned() {
            // One that is gone does not care.
            let _gone = self.parts.router.follow(region_id, Interest::Nothing);
        }
        self.count();
    }

    /// Events are told from the first subscription on.
    fn count(&self) {
        self.inbox.set_subscriptions(self.feeds.len());
    }
}

/// The open streams.
struct Clients {
    outlets: BTreeMap<u64, Outlet>,
    /// Regions by stream, request and timestamp, to be told together.
    resolved: BTreeMap<(u64, u64, u64), Vec<u64>>,
    metrics: Arc<Metrics>,
}

impl Clients {
    /// Returns false if rows exceed the client's quota.
    fn send(&mut self, Told { to, news }: Told) -> bool {
        let Some(outlet) = self.outlets.get(&to.stream).cloned() else { return true };
        let event =
            |index, event| Event { region_id: to.region_id, request_id: to.request_id, index, event: Some(event) };
        match news {
            News::Rows { index, mut rows } => {
                // A slice would keep its whole log entry in memory, uncharged.
                rows.iter_mut().for_each(|row| row.value = Bytes::copy_from_slice(&row.value));
                rows.shrink_to_fit();
                let bytes = EVENT_BYTES + rows.iter().map(size_of_row).sum::<usize>();
                self.metrics.feed_rows.inc_by(rows.len() as u64);
                return outlet.send(event(index, What::Entries(Entries { entries: rows })), bytes);
            }
            News::Resolved(ts) => {
                self.resolved.entry((to.stream, to.request_id, ts)).or_default().push(to.region_id);
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
                self.metrics.feed_delay.observe(now.saturating_sub(physical(ts)) as f64 / 1000.0);
            }
            News::Ended(error) => {
                self.send_resolved();
                if error.congested.is_some() {
                    self.metrics.feeds_congested.inc();
                }
                outlet.send_error(event(0, What::Error(error)));
            }
        }
        true
    }

    fn send_resolved(&mut self) {
        for ((stream, request_id, ts), regions) in std::mem::take(&mut self.resolved) {
            if let Some(outlet) = self.outlets.get(&stream) {
                outlet.send_resolved(ResolvedTs { regions, ts, request_id });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use change_feed::Address;
    use proto::metapb::Region;
    use proto::raft_serverpb::{RaftMessage, StoreIdent};
    use proto::{cdcpb, pdpb};
    use raftstore::snapshot::{MemDir, SnapshotStore};
    use raftstore::store::{Layout, bootstrap};
    use raftstore::{Config, Engines, RaftStorage, RegionCallback, SchedulerLink, SplitIdsCallback, Transport};
    use storage::MemEngine;

    use super::*;
    use crate::change_feed::outlet;

    #[derive(Clone)]
    struct Disconnected;

    impl Transport for Disconnected {
        fn send(&mut self, _: RaftMessage) {}
        fn flush(&mut self) {}
    }

    impl SchedulerLink for Disconnected {
        fn region_heartbeat(&self, _: pdpb::RegionHeartbeatRequest) {}
        fn store_heartbeat(&self, _: pdpb::StoreStats) {}
        fn ask_split(&self, _: Region, _: u32, _: SplitIdsCallback) {}
        fn ask_region(&self, _: &Region, _: RegionCallback) {}
        fn report_split(&self, _: Vec<Region>) {}
        fn has_admitted(&self) -> bool {
            true
        }
    }

    #[track_caller]
    fn end_of(feeds: &mut Feeds<Versions<MemEngine>>) -> cdcpb::Error {
        match feeds.take_told().pop() {
            Some(Told { news: News::Ended(error), .. }) => error,
            other => panic!("the subscription has not ended: {other:?}"),
        }
    }

    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    #[tokio::test]
    async fn subscriptions_end_if_their_peer_never_responds() {
        let (kv, region) = (MemEngine::new(), bootstrap::initial_regions(&[1], &mut (10..)).unwrap().remove(0));
        let engines = Engines { kv: kv.clone(), raft: MemEngine::new() };
        bootstrap::write_ident(&engines, &StoreIdent { cluster_id: 1, store_id: 1, ..Default::default() }).unwrap();
        bootstrap::create_initial_peer(&engines, 1, &region).unwrap();
        let snapshots = SnapshotStore::new(Arc::new(MemDir::new()), kv.clone());
        let (link, log) = (Arc::new(Disconnected), slog::Logger::root(slog::Discard, slog::o!()));
        // Its poller never runs.
        let stages =
            raftstore::build(Config::default(), Layout::default(), engines, snapshots, Disconnected, link, &log)
                .unwrap();
        let (router, metrics) = (&stages.router, Arc::new(Metrics::new()));
        let store = TxnStore::new(RaftStorage::new(router.clone()), Default::default());
        let ((sender, inputs), memory) = (channel(), Memory::new(1 << 20, &metrics.feed_bytes));
        let (outlet, _client) = outlet::open(&memory, None, crate::stop::pair().1);
        let mut worker = Worker {
            inbox: Arc::new(Inbox::new(sender, memory.clone())),
            feeds: Feeds::new(Versions(kv.clone())),
            clients: Clients { outlets: [(1, outlet)].into(), resolved: BTreeMap::new(), metrics: metrics.clone() },
            parts: Parts { cluster_id: 1, kv, router: router.clone(), store, memory: 1 << 20, metrics },
            rounds: Rounds::default(),
            runtime: Handle::current(),
            threads: Arc::new(Semaphore::new(SCANS)),
        };
        let address = Address { stream: 1, request_id: 1, region_id: region.id };
        let wanted = || Wanted { address, start: Bytes::new(), end: Bytes::new(), old_values: false };

        worker.subscribe(wanted(), region.region_epoch.unwrap(), 0, memory.hold(None, 0).unwrap(), ());
        for _ in 0..300 {
            router.tick();
            tokio::task::yield_now().await;
        }
        inputs.try_iter().for_each(|input| worker.look_at(input));
        assert!(end_of(&mut worker.feeds).server_is_busy.is_some());

        // By now the store counts as blocked, for new subscriptions and for existing ones.
        worker.subscribe(wanted(), region.region_epoch.unwrap(), 0, memory.hold(None, 0).unwrap(), ());
        assert!(end_of(&mut worker.feeds).not_leader.is_some());
        assert!(worker.feeds.subscribe(wanted(), ()).is_some());
        worker.round(1);
        assert!(end_of(&mut worker.feeds).not_leader.is_some());
    }
}
