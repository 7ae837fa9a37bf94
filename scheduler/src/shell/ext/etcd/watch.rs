//! `etcdserverpb.Watch`: one task for each stream, with all its watches.
//!
//! Nothing is queued for a slow client: its watches read further events only when it has taken the previous ones.
//! Invariant: a progress notification follows all events up to its revision, and precedes all later ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::watch_server::Watch as WatchService;
use proto::etcdserverpb::{Event, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use storage::Engine;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::subscriptions::{Inbox, SubscribedWatch};
use super::{Etcd, EtcdService};
use crate::ext::etcd::{MAX_REQUEST_BYTES, News, Refusal};
use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::quota::{Client, Reservation};
use crate::shell::streams::Answers;

/// Answers that gRPC has not taken yet.
pub(super) const OUTGOING: usize = 1;
/// The interval of progress notifications for idle watches that request them. etcd has a setting, which Kubernetes'
/// installers lower to this.
const PROGRESS: Duration = Duration::from_secs(5);
/// What a watch takes in memory beside its keys, roughly.
const WATCH_BYTES: usize = 300;
/// Stands for all watches of a stream, and for one that did not come into being.
const NO_WATCH: i64 = -1;

#[tonic::async_trait]
impl<E: Engine> WatchService for EtcdService<E> {
    type WatchStream = Answers<WatchResponse>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Self::WatchStream>, Status> {
        let (answers, outgoing) = mpsc::channel(OUTGOING);
        let stream = Stream {
            node: self.0.clone(),
            client: request.remote_addr(),
            inbox: Arc::default(),
            watches: BTreeMap::new(),
            next_id: 0,
            answers: answers.clone(),
        };
        let requests = request.into_inner();
        tokio::spawn(async move {
            if let Err(End::Broken(status)) = stream.run(requests).await {
                // A client that has gone does not hear it.
                drop(answers.send(Err(status)).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }
}

/// One watch of a stream.
struct Watcher {
    watch: SubscribedWatch,
    /// As requested; 0 for a watch that began at its creation.
    start_revision: i64,
    /// Large answers come in parts.
    in_parts: bool,
    /// It has requested progress notifications.
    wants_progress: bool,
    /// It has received events since the last progress interval.
    was_told: bool,
    _room: Reservation,
}

impl Watcher {
    /// Whether the watch may be notified of progress up to `revision`. A client resumes after that revision, which must
    /// not take it to before its start.
    fn has_reached(&mut self, revision: i64) -> bool {
        self.watch.is_up_to(revision) && revision + 1 >= self.start_revision
    }
}

/// Why a stream is over.
enum End {
    /// The client has gone.
    Left,
    /// The client should reconnect.
    Broken(Status),
}

impl From<Status> for End {
    fn from(status: Status) -> Self {
        Self::Broken(status)
    }
}

struct Stream<E: Engine> {
    node: Arc<Node<E>>,
    client: Client,
    inbox: Arc<Inbox>,
    watches: BTreeMap<i64, Watcher>,
    next_id: i64,
    answers: mpsc::Sender<Result<WatchResponse, Status>>,
}

impl<E: Engine> Stream<E> {
    async fn run(mut self, mut requests: Streaming<WatchRequest>) -> Result<(), End> {
        let node = self.node.clone();
        let mut deposed = std::pin::pin!(node.deposed());
        let (mut revisions, inbox) = (self.node.etcd.subscriptions.revisions(), self.inbox.clone());
        let mut progress = interval_at(Instant::now() + PROGRESS, PROGRESS);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let answers = self.answers.clone();
        let (mut listens, mut asked) = (true, false);
        while listens || !self.watches.is_empty() {
            tokio::select! {
                status = &mut deposed => return Err(status.into()),
                () = answers.closed() => return Err(End::Left),
                // A client that has closed its side still receives events.
                request = requests.message(), if listens => match request? {
                    Some(request) => asked |= self.on_request(request).await?,
                    None => listens = false,
                },
                _ = revisions.changed(), if asked => {}
                () = inbox.wait() => {}
                _ = progress.tick() => self.send_progress().await?,
            }
            let revision = *revisions.borrow_and_update();
            self.send_events(revision, asked).await?;
            if asked && self.watches.values_mut().all(|followed| followed.has_reached(revision)) {
                asked = false;
                self.send(revision, WatchResponse { watch_id: NO_WATCH, ..WatchResponse::default() }).await?;
            }
        }
        Ok(())
    }

    /// Returns true for a progress request.
    async fn on_request(&mut self, request: WatchRequest) -> Result<bool, End> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(&request).await?,
            Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id).await?,
            Some(RequestUnion::ProgressRequest(_)) => {
                // Also what was written just now is told before.
                self.revision().await?;
                return Ok(true);
            }
            None => {}
        }
        Ok(false)
    }

    async fn cancel(&mut self, watch_id: i64) -> Result<(), End> {
        if self.watches.remove(&watch_id).is_none() {
            return Ok(());
        }
        self.send(self.revision().await?, WatchResponse { watch_id, canceled: true, ..WatchResponse::default() }).await
    }

    async fn revision(&self) -> Result<i64, Status> {
        self.node.read_etcd(Lane::Etcd, |etcd, _| Ok(etcd.revision())).await
    }

    async fn create(&mut self, request: &WatchCreateRequest) -> Result<(), End> {
        let subscriptions = &self.node.etcd.subscriptions;
        let watch_id = match request.watch_id {
            0 => (self.next_id..).find(|id| !self.watches.contains_key(id)).unwrap_or(NO_WATCH),
            chosen => chosen,
        };
        let start =
            |etcd: &mut Etcd<E>, _| Ok((subscriptions.watch(etcd, request, &self.inbox, watch_id), etcd.revision()));
        let (watch, revision) = self.node.read_etcd(Lane::Etcd, start).await?;
        let (watch_id, cancel_reason) = match self.add(watch_id, request, watch) {
            Ok(()) => (watch_id, String::new()),
            Err(reason) => (NO_WATCH, reason),
        };
        let canceled = watch_id == NO_WATCH;
        let answer = WatchResponse { watch_id, created: true, canceled, cancel_reason, ..WatchResponse::default() };
        self.send(revision, answer).await
    }

    /// The error is the reason for the client.
    fn add(&mut self, id: i64, request: &WatchCreateRequest, watch: SubscribedWatch) -> Result<(), String> {
        if request.start_revision < 0 {
            return Err(Refusal::Compacted.to_string());
        }
        if watch.is_empty() {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        if id == NO_WATCH || self.watches.contains_key(&id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        if request.watch_id == 0 {
            self.next_id = id + 1;
        }
        let room = reserve_memory(&self.node, self.client, request)?;
        let followed = Watcher {
            watch,
            start_revision: request.start_revision,
            in_parts: request.fragment,
            wants_progress: request.progress_notify,
            was_told: false,
            _room: room,
        };
        self.watches.insert(id, followed);
        Ok(())
    }

    /// Sends one batch of events to each watch that has some up to this revision. If a progress notification for it is
    /// due, newer events wait: the notification would move the client back to before them.
    async fn send_events(&mut self, revision: i64, is_progress_due: bool) -> Result<(), End> {
        for watch_id in self.inbox.take() {
            let Some(followed) = self.watches.get_mut(&watch_id) else { continue };
            if followed.watch.is_up_to(revision) {
                continue;
            }
            let read = |etcd: &mut Etcd<E>, _| {
                let now = if is_progress_due { revision } else { etcd.revision() };
                Ok((followed.watch.news_up_to(etcd, now), now))
            };
            let (news, now) = self.node.read_etcd(Lane::Etcd, read).await?;
            match news {
                News::Events(events) if events.is_empty() => {}
                News::Events(events) => {
                    followed.was_told = true;
                    let parts = if followed.in_parts { parts(events) } else { vec![events] };
                    let last = parts.len() - 1;
                    for (part, events) in parts.into_iter().enumerate() {
                        let answer = WatchResponse { watch_id, events, fragment: part < last, ..Default::default() };
                        self.send(now, answer).await?;
                    }
                }
                News::Compacted(compact_revision) => {
                    self.watches.remove(&watch_id);
                    let answer = WatchResponse { watch_id, canceled: true, compact_revision, ..Default::default() };
                    self.send(now, answer).await?;
                }
            }
        }
        Ok(())
    }

    /// Sends progress notifications to the idle watches that have requested them.
    async fn send_progress(&mut self) -> Result<(), End> {
        if !self.watches.values().any(|followed| followed.wants_progress) {
            return Ok(());
        }
        let revision = self.revision().await?;
        let mut quiet = Vec::new();
        for (id, followed) in &mut self.watches {
            let was_told = std::mem::take(&mut followed.was_told);
            if followed.wants_progress && !was_told && followed.has_reached(revision) {
                quiet.push(*id);
            }
        }
        for watch_id in quiet {
            self.send(revision, WatchResponse { watch_id, ..WatchResponse::default() }).await?;
        }
        Ok(())
    }

    async fn send(&self, revision: i64, answer: WatchResponse) -> Result<(), End> {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        let answer = self.node.complete(WatchResponse { header, ..answer });
        self.answers.send(Ok(answer)).await.map_err(|_| End::Left)
    }
}

/// Reserves the memory of one watch.
pub(super) fn reserve_memory<E: Engine>(
    node: &Node<E>,
    client: Client,
    request: &WatchCreateRequest,
) -> Result<Reservation, &'static str> {
    let bytes = WATCH_BYTES + request.key.len() + request.range_end.len();
    let room = node.etcd.watch_quota.reserve(client, bytes);
    room.ok_or("etcdserver: too many requests: the memory quota for watches is exhausted")
}

/// Events in parts that clients with the usual limit can read. One event is never cut.
fn parts(events: Vec<Event>) -> Vec<Vec<Event>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for event in events {
        let event_bytes = event.encoded_len();
        if bytes + event_bytes > MAX_REQUEST_BYTES && bytes > 0 {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += event_bytes;
        parts.last_mut().expect("invariant: there is always a part").push(event);
    }
    parts
}
