//! One stream of `BatchCommands` to each store, which all calls share.
//!
//! ```text
//! calls ──► queue ──► one message with all that wait ──► store
//!   ▲                                                     │
//!   └────────── each answer finds its call by number ◄────┘
//! ```
//!
//! While a message is being sent others gather, so under load few messages carry many calls. When the stream breaks, all calls on it are told; the next one
//! opens another, which takes calls only when the store has passed a health check (`health.rs`).

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use client_core::Unreachable;
use prost::Message;
use proto::extpb::{CommandFields, WriteId};
use proto::tikvpb::BatchCommandsResponse;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd};
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::{Extended, codec};
use slab::Slab;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SetOnce, mpsc, oneshot};
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::codec::EncodeBuf;
use tonic::{Code, Status};

use crate::BoxFuture;
use crate::gathering::Gathering;
use crate::health::Health;
use crate::store_links::{Route, StoreChannel};

/// Calls that wait to be sent. Who comes next waits, too.
const QUEUE: usize = 4096;
/// The same in bytes. A call stays in the queue of a stalled stream even after its caller has given up.
const QUEUE_BYTES: usize = 64 << 20;
/// The most calls of one message, and when it is full before. One call may be larger on its own.
const TOGETHER: usize = 256;
const MESSAGE_BYTES: usize = 1 << 20;

const CLOSED: &str = "the connection was closed";

/// Commands and responses take hundreds of bytes, so they travel in boxes.
type Command = Box<Extended<Request, CommandFields>>;

/// `BatchCommandsRequest`, with the added fields of its commands.
#[derive(Message)]
struct Requests {
    #[prost(message, repeated, tag = "1")]
    requests: Vec<Command>,
    #[prost(uint64, repeated, tag = "2")]
    request_ids: Vec<u64>,
}

impl codec::Outgoing for Requests {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }
}

/// Who waits for an answer.
struct Reply {
    to: oneshot::Sender<Result<Box<Answer>, Unreachable>>,
    /// The bytes of the command.
    size: usize,
}

impl Reply {
    fn send(self, answer: Result<Box<Answer>, Unreachable>) {
        // Who has given up has dropped its end.
        let _gone = self.to.send(answer);
    }
}

/// What the two directions of a stream share.
#[derive(Default)]
struct InFlight {
    /// The calls that were sent, by their numbers on the stream.
    replies: Slab<Reply>,
    /// Why the stream has ended. Nothing is sent after that.
    end: Option<String>,
}

#[derive(Clone, Default)]
struct Waiting(Arc<Mutex<InFlight>>);

impl Waiting {
    fn lock(&self) -> MutexGuard<'_, InFlight> {
        // Nothing in here panics half way through a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails the calls that were sent, because the stream has ended with this status.
    fn fail(&self, status: &Status) {
        let (mut in_flight, reason) = (self.lock(), status.message());
        let is_unsent = status.metadata().contains_key(proto::WAS_DRAINED);
        // An earlier release also ends a stream for its quota while it applies the requests that it has accepted.
        let exceeds_quota = status.code() == Code::ResourceExhausted && is_unsent;
        let is_too_large = (exceeds_quota || status.code() == Code::OutOfRange)
            && !status.metadata().contains_key(proto::IS_TRANSIENT);
        // If any request is too large, then the largest is. Smaller ones may have been applied.
        let largest = in_flight.replies.iter().map(|(_, reply)| reply.size).fold(MESSAGE_BYTES + 1, usize::max);
        for reply in in_flight.replies.drain() {
            let is_final = is_too_large && reply.size == largest;
            reply.send(Err(Unreachable { reason: reason.to_owned(), is_unsent, is_final }));
        }
        in_flight.end = Some(reason.to_owned());
    }
}

/// A command on its way.
struct Call {
    command: Command,
    reply: Reply,
    _memory: OwnedSemaphorePermit,
}

/// See the module.
#[derive(Clone)]
pub(crate) struct StoreStream {
    calls: mpsc::Sender<Call>,
    quota: Arc<Semaphore>,
    connection: Arc<SetOnce<Result<(), String>>>,
    /// Of a store that has failed before.
    health: Option<Arc<Health>>,
}

impl StoreStream {
    /// Begins to connect.
    pub(crate) fn open(route: Route, has_failed: bool) -> Self {
        let (calls, queue) = mpsc::channel(QUEUE);
        let health = has_failed.then(|| Arc::new(Health::unknown()));
        let connection = Arc::new(SetOnce::new());
        tokio::spawn(carry(route, queue, health.clone(), connection.clone()));
        Self { calls, quota: Arc::new(Semaphore::new(QUEUE_BYTES)), connection, health }
    }

    /// Waits until the stream is connected.
    pub(crate) async fn connection(&self) -> Result<(), Unreachable> {
        self.connection.wait().await.clone().map_err(Unreachable::unsent)
    }

    pub(crate) fn is_connected(&self) -> bool {
        !self.is_broken() && self.connection.get().is_some_and(Result::is_ok)
    }

    /// Whether the store should be asked.
    pub(crate) async fn health(&self) -> Result<(), Unreachable> {
        match &self.health {
            Some(health) => health.verdict().await.map_err(Unreachable::unsent),
            None => Ok(()),
        }
    }

    /// Whether it is of no use any more.
    pub(crate) fn is_broken(&self) -> bool {
        self.calls.is_closed()
    }

    /// Waits until it is.
    pub(crate) async fn broken(&self) {
        self.calls.closed().await;
    }

    /// Whether it takes calls now.
    pub(crate) fn is_healthy(&self) -> bool {
        !self.is_broken() && self.health.as_ref().is_none_or(|health| health.has_passed())
    }

    /// The same after its health check has ended, however long that takes.
    pub(crate) async fn passes_check(&self) -> bool {
        if let Some(health) = &self.health {
            health.ended().await;
        }
        self.is_healthy()
    }

    /// Sends a command and waits for its answer. The caller's budget bounds both.
    pub(crate) async fn send(&self, command: Cmd, id: Option<WriteId>) -> Result<Answer, Unreachable> {
        let (to, answer) = oneshot::channel();
        let reply = Reply { to, size: command.encoded_len() };
        let extra = id.map(|id| CommandFields::with_write_id(&command, id)).unwrap_or_default();
        let command = Box::new(Extended { base: Request { cmd: Some(command) }, extra });
        let memory = self.quota.clone().acquire_many_owned(reply.size.min(QUEUE_BYTES) as u32).await;
        let call = Call { command, reply, _memory: memory.expect("invariant: the semaphore is never closed") };
        self.calls.send(call).await.map_err(|_| Unreachable::unsent(CLOSED))?;
        let lost = |_| Unreachable { is_unsent: false, ..Unreachable::unsent(CLOSED) };
        Ok(*answer.await.map_err(lost)??)
    }
}

/// Lives as long as the stream.
async fn carry(
    route: Route,
    queue: mpsc::Receiver<Call>,
    health: Option<Arc<Health>>,
    connection: Arc<SetOnce<Result<(), String>>>,
) {
    let waiting = Waiting::default();
    let outbox =
        Outbox { queue, next: Vec::new(), gathering: Gathering::default(), pause: None, waiting: waiting.clone() };
    let mut connected = route.connect().await;
    if let Some(health) = health {
        connected = health.check(connected, &route).await;
    }
    connection.set(connected.clone().map(drop)).expect("invariant: a stream connects once");
    let status = match connected {
        Err(reason) => Status::unavailable(reason),
        Ok(channel) => match receive(channel, outbox, &waiting).await {
            Ok(()) => Status::unavailable("the store has closed the stream"),
            Err(status) => status,
        },
    };
    waiting.fail(&status);
}

/// Hands answers out until there are no more.
async fn receive(channel: StoreChannel, outbox: Outbox, waiting: &Waiting) -> Result<(), Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    let mut answers = proto::client::streaming(&mut grpc, "/tikvpb.Tikv/BatchCommands", outbox).await?.into_inner();
    while let Some(BatchCommandsResponse { request_ids, responses, .. }) = answers.message().await? {
        let mut waiting = waiting.lock();
        for (id, response) in request_ids.into_iter().zip(responses) {
            let (Some(reply), Some(answer)) = (waiting.replies.try_remove(id as usize), response.cmd) else { continue };
            reply.send(Ok(Box::new(answer)));
        }
    }
    Ok(())
}

/// What the connection asks for the next message.
struct Outbox {
    queue: mpsc::Receiver<Call>,
    /// Those that were taken from the queue and found no place in a message yet.
    next: Vec<Call>,
    gathering: Gathering,
    pause: Option<BoxFuture<'static, ()>>,
    waiting: Waiting,
}

impl Outbox {
    /// As many of the calls at hand as fit into a message. Who waits for their answers is noted.
    fn message(&mut self) -> Option<Requests> {
        let (mut message, mut bytes) = (Requests::default(), 0);
        let mut fits = |call: &Call| {
            let is_first = bytes == 0;
            bytes += call.reply.size;
            is_first || bytes <= MESSAGE_BYTES
        };
        let count = self.next.iter().take_while(|call| fits(call)).count();
        let mut waiting = self.waiting.lock();
        if waiting.end.is_some() {
            return None;
        }
        for Call { command, reply, .. } in self.next.drain(..count).filter(|call| !call.reply.to.is_closed()) {
            message.request_ids.push(waiting.replies.insert(reply) as u64);
            message.requests.push(command);
        }
        Some(message)
    }
}

/// Fails the calls that were never sent.
impl Drop for Outbox {
    fn drop(&mut self) {
        let error = Unreachable::unsent(self.waiting.lock().end.as_deref().unwrap_or(CLOSED));
        self.queue.close();
        let queued = std::iter::from_fn(|| self.queue.try_recv().ok());
        self.next.drain(..).chain(queued).for_each(|call| call.reply.send(Err(error.clone())));
    }
}

impl Stream for Outbox {
    type Item = Requests;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if this.next.is_empty() {
                if ready!(this.queue.poll_recv_many(cx, &mut this.next, TOGETHER)) == 0 {
                    return Poll::Ready(None);
                }
                this.pause = this.gathering.pause().map(|pause| Box::pin(pause) as _);
            }
            if let Some(pause) = &mut this.pause {
                ready!(pause.as_mut().poll(cx));
                this.pause = None;
                let room = TOGETHER - this.next.len();
                this.next.extend(std::iter::from_fn(|| this.queue.try_recv().ok()).take(room));
            }
            this.gathering.on_batch(this.next.len());
            let message = this.message();
            if message.as_ref().is_none_or(|message| !message.requests.is_empty()) {
                return Poll::Ready(message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::RawPutRequest;

    use super::*;

    #[test]
    fn the_quota_of_an_earlier_release_leaves_a_large_request_in_doubt() {
        let (waiting, (to, mut response)) = (Waiting::default(), oneshot::channel());
        waiting.lock().replies.insert(Reply { to, size: 7 << 20 });
        waiting.fail(&Status::resource_exhausted("no memory"));
        let error = response.try_recv().unwrap().unwrap_err();
        assert!(!error.is_final && !error.is_unsent, "{error:?}");
    }

    #[test]
    fn abandoned_calls_on_a_stalled_stream_are_bounded_in_bytes() {
        let (calls, mut queue) = mpsc::channel(QUEUE);
        let stream = StoreStream {
            calls,
            quota: Arc::new(Semaphore::new(QUEUE_BYTES)),
            connection: Arc::default(),
            health: None,
        };
        let put = Cmd::RawPut(RawPutRequest { value: vec![0; 6 << 20].into(), ..Default::default() });
        let mut context = Context::from_waker(std::task::Waker::noop());
        for _ in 0..2 {
            assert!((0..20).all(|_| std::pin::pin!(stream.send(put.clone(), None)).poll(&mut context).is_pending()));
            assert_eq!(std::iter::from_fn(|| queue.try_recv().ok()).count(), 10);
        }
    }
}
