//! The change feeds of a simulated store: the crate `change-feed`, as the server drives it, without its threads.
//!
//! A stream is a list of messages here, which the client fetches piece by piece. With every fetch it says again what it has asked for on this stream. So it does not matter
//! which of them get lost or come twice; a store that was started again does not know the stream.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use change_feed::errors::unreadable;
use change_feed::{
    Address, Beginning, Feeds, News, Request, Scan, Ticket, Told, Versions, Wanted, check_history, region,
};
use futures_channel::oneshot;
use futures_util::future::join_all;
use proto::cdcpb::{ChangeDataEvent, ChangeDataRequest, Error, Event as Sent, ResolvedTs, event};
use raftstore::event::{EventSubscriber, RegionEvent};
use raftstore::{RegionSnapshot, Router};

use super::env::Commands;
use crate::sim::StoreSnapshot;
use crate::sim::disk::SimDisk;

/// Rows of a scan that are sent with one fetch.
const PIECE: usize = 3;
/// Unfetched messages at which a stream is congested. It stands in for the server's memory quota.
const BACKLOG: usize = 256;

/// What a client fetches.
#[derive(Clone)]
pub struct Fetch {
    /// Its name of the stream.
    pub stream: u64,
    /// The first fetch of a stream.
    pub is_new: bool,
    /// All that was asked for on it so far.
    pub requests: Vec<ChangeDataRequest>,
    /// How many messages have come.
    pub from: usize,
}

enum Input {
    Event(RegionEvent),
    Opened(u64, Result<RegionSnapshot<StoreSnapshot>, Error>),
    Confirmed { region: u64, ts: u64 },
}

/// What has happened and was not looked at yet.
#[derive(Default)]
struct Inbox {
    inputs: Mutex<VecDeque<Input>>,
    is_used: AtomicBool,
}

impl Inbox {
    fn inputs(&self) -> MutexGuard<'_, VecDeque<Input>> {
        self.inputs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl EventSubscriber for Inbox {
    fn on_event(&self, event: &RegionEvent) {
        if self.is_used.load(Ordering::Relaxed) {
            self.inputs().push_back(Input::Event(event.clone()));
        }
    }
}

#[derive(Default)]
struct Stream {
    messages: Vec<ChangeDataEvent>,
    /// How many of its requests were looked at.
    requests: usize,
    /// How many of its messages the client has received.
    fetched: usize,
}

struct Scanning {
    ticket: Ticket,
    wanted: Wanted,
    since: u64,
    /// What is sent of which state of the region.
    scan: Option<(Scan, RegionSnapshot<StoreSnapshot>)>,
}

struct State {
    feeds: Feeds<Versions<SimDisk>>,
    streams: BTreeMap<u64, Stream>,
    scans: BTreeMap<u64, Scanning>,
}

/// See the module.
pub struct ChangeService {
    router: Router<SimDisk>,
    inbox: Arc<Inbox>,
    state: RefCell<State>,
}

impl ChangeService {
    /// Those of a store that has just been started.
    pub fn new(router: Router<SimDisk>, kv: SimDisk) -> Self {
        let inbox = Arc::new(Inbox::default());
        router.subscribers().subscribe(inbox.clone());
        let (feeds, streams, scans) = (Feeds::new(Versions(kv)), BTreeMap::new(), BTreeMap::new());
        Self { router, inbox, state: RefCell::new(State { feeds, streams, scans }) }
    }

    /// The messages that the client does not have; `None` if the stream is gone.
    pub async fn fetch(&self, fetch: Fetch, commands: &Commands) -> Option<Vec<ChangeDataEvent>> {
        if fetch.is_new {
            self.state.borrow_mut().streams.entry(fetch.stream).or_default();
        }
        let known = self.state.borrow().streams.get(&fetch.stream)?.requests;
        for request in fetch.requests.iter().skip(known) {
            self.subscribe(fetch.stream, request);
        }
        self.confirm(commands).await;
        let state = &mut *self.state.borrow_mut();
        let stream = state.streams.get_mut(&fetch.stream)?;
        stream.fetched = stream.fetched.max(fetch.from);
        let inputs = std::mem::take(&mut *self.inbox.inputs());
        inputs.into_iter().for_each(|input| state.look_at(input, commands));
        state.scan(commands);
        state.tell();
        for region in state.feeds.take_abandoned() {
            let _gone = self.router.follow(region, raftstore::event::Interest::Nothing);
        }
        Some(state.streams.get(&fetch.stream)?.messages.iter().skip(fetch.from).cloned().collect())
    }

    fn subscribe(&self, stream: u64, request: &ChangeDataRequest) {
        let ChangeDataRequest { region_id, request_id, .. } = *request;
        let state = &mut *self.state.borrow_mut();
        state.streams.entry(stream).or_default().requests += 1;
        // There is only one simulated cluster.
        let cluster_id = request.header.as_ref().map_or(0, |header| header.cluster_id);
        let (wanted, epoch, since) = match Request::parse(request.clone(), stream, cluster_id) {
            Ok(Request::Subscribe { wanted, epoch, since }) => (wanted, epoch, since),
            Ok(Request::Unsubscribe(address)) => return state.feeds.unsubscribe(address),
            Ok(_) => return,
            Err(error) => {
                let to = Address { stream, request_id, region_id };
                return tell(&mut state.streams, Told { to, news: News::Ended(*error) });
            }
        };
        let Some(ticket) = state.feeds.subscribe(wanted.clone(), ()) else { return };
        let (number, inbox) = (ticket.number(), self.inbox.clone());
        state.scans.insert(number, Scanning { ticket, wanted, since, scan: None });
        inbox.is_used.store(true, Ordering::Relaxed);
        region::open(&self.router, region_id, epoch, move |read| inbox.inputs().push_back(Input::Opened(number, read)));
    }

    /// Finds out up to where regions are resolved. One whose leader is elsewhere says nothing.
    async fn confirm(&self, commands: &Commands) {
        let regions: Vec<u64> = self.state.borrow().feeds.regions().collect();
        let Ok(ts) = commands.feed_timestamp().await else { return };
        self.state.borrow_mut().feeds.confirm_empty(ts);
        join_all(regions.into_iter().map(|region| async move {
            commands.wait_for_commits(region, ts).await;
            let (inbox, (done, answer)) = (self.inbox.clone(), oneshot::channel::<()>());
            region::confirm(&self.router, region, move || {
                inbox.inputs().push_back(Input::Confirmed { region, ts });
                drop(done);
            });
            let _ = answer.await;
        }))
        .await;
    }
}

impl State {
    fn look_at(&mut self, input: Input, commands: &Commands) {
        match input {
            Input::Event(event) => self.feeds.on_event(&event),
            Input::Confirmed { region, ts } => self.feeds.confirm(region, ts),
            Input::Opened(number, Err(error)) => self.feeds.end(number, error),
            Input::Opened(number, Ok(snapshot)) => {
                let Some(scanning) = self.scans.get_mut(&number) else { return };
                let checked = check_history(commands, &snapshot.region, scanning.since);
                match checked.and_then(|()| Beginning::in_store(commands, &snapshot, &scanning.wanted)) {
                    Ok(Beginning { range, index, locks }) => {
                        scanning.scan = Some((Scan::new(range, scanning.since, scanning.wanted.old_values), snapshot));
                        self.feeds.begin(number, index, locks);
                    }
                    Err(error) => self.feeds.end(number, *error),
                }
            }
        }
        // Rows of events keep their place among those of scans.
        self.tell();
    }

    /// Each scan goes on by a piece.
    fn scan(&mut self, commands: &Commands) {
        self.scans.retain(|_, scanning| !scanning.ticket.is_over());
        let mut done = Vec::new();
        for (number, Scanning { wanted, scan, .. }) in &mut self.scans {
            let Some((scan, snapshot)) = scan else { continue };
            let pieces = (0..PIECE).map(|_| scan.next_rows(&snapshot.snapshot, 1));
            match pieces.collect::<Result<Vec<_>, _>>().map(|pieces| pieces.concat()) {
                Ok(rows) if rows.is_empty() => done.push(*number),
                Ok(rows) => tell(&mut self.streams, Told { to: wanted.address, news: News::Rows { index: 0, rows } }),
                Err(error) => self.feeds.end(*number, *unreadable(commands, snapshot.region.id, error)),
            }
        }
        for number in done {
            self.scans.remove(&number);
            self.feeds.initialized(number);
        }
    }

    fn tell(&mut self) {
        self.feeds.deliver(|told| {
            let backlog = self
                .streams
                .get(&told.to.stream)
                .map_or(0, |stream| stream.messages.len().saturating_sub(stream.fetched));
            let fits = backlog < BACKLOG || !matches!(told.news, News::Rows { .. });
            if fits {
                tell(&mut self.streams, told);
            }
            fits
        });
    }
}

fn tell(streams: &mut BTreeMap<u64, Stream>, Told { to, news }: Told) {
    let Address { stream, request_id, region_id } = to;
    let event = |event| vec![Sent { region_id, request_id, index: 0, event: Some(event) }];
    let mut message = ChangeDataEvent::default();
    match news {
        News::Rows { rows, .. } => message.events = event(event::Event::Entries(event::Entries { entries: rows })),
        News::Ended(error) => message.events = event(event::Event::Error(error)),
        News::Resolved(ts) => message.resolved_ts = Some(ResolvedTs { regions: vec![region_id], ts, request_id }),
    }
    if let Some(stream) = streams.get_mut(&stream) {
        stream.messages.push(message);
    }
}
