//! `BatchCommands`: many commands on one stream, each answered as soon as it is done.
//!
//! One task for each stream reads the requests, runs their commands, and packs all responses that are ready into one
//! message. So there is no task, channel or lock per command, and responses form batches under load.
//!
//! Invariants:
//!
//! - A command that has started runs to its end whether or not the client reads, because it may hold latches.
//! - At most `limit` commands run or wait to be packed. Beyond that the stream is not read, and HTTP/2 flow control
//!   holds the client back. [`super::requests`] and [`super::answers`] count their memory.
//! - A rejected message ends the stream only after the responses to all earlier ones.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use coprocessor::Dag;
use futures_util::stream::{FuturesUnordered, Stream};
use proto::extpb::{BatchRequestExt, WriteId, batch_request_ext::Cmd as AddedRequest};
use proto::extpb::{BatchResponseExt, batch_response_ext::Cmd as AddedResponse};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::{Response, response::Cmd as Answer};
use proto::tikvpb::{BatchCommandsEmptyResponse, BatchCommandsRequest};
use proto::{Added, kvrpcpb};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::{Status, Streaming};

use super::answers::{AnswerMemory, AnswerRoom, Unsent};
use super::feedback::{self, Feedback};
use super::raw::RawCommands;
use super::requests::{RequestRoom, Taken, unexecuted};
use super::txn::TxnCommands;
use super::undetermined::ClientLibrary;
use super::unsupported;
use super::wire::{AnyRequest, AnyResponse, Batch, Requests, Responses};
use crate::metrics::Metrics;
use crate::stop::StopSignal;
use storage::kv::AnyStorage;

type Running = Pin<Box<dyn Future<Output = Done> + Send>>;

/// Most answers in one message.
const MESSAGE_ANSWERS: usize = 1024;
/// A message is closed once its answers take this many bytes. One answer may be larger on its own.
const MESSAGE_BYTES: usize = 1 << 20;

/// Parts that a message may have. Fewer than elsewhere: the smallest command has two, and takes hundreds of bytes.
const MOST_PARTS: usize = 1 << 16;
/// What a command takes while it waits, in parts of a message.
const COMMAND_PARTS: usize = size_of::<Request>() / 64;

/// What the commands of one message share.
struct Message<S> {
    raw: RawCommands<S>,
    /// Each of these has a view of its own: what it reads depends on what it tells others first.
    txn: TxnCommands<S>,
    /// The bytes of the message.
    _taken: Option<Taken>,
}

/// A command that waits for its turn.
struct Waiting<S> {
    id: u64,
    command: Box<AnyRequest>,
    message: Arc<Message<S>>,
}

/// A command that has ended.
struct Done {
    id: u64,
    answer: Box<AnyResponse>,
    room: Arc<AnswerRoom>,
}

/// A message of responses, and their memory.
type Packed = Result<(Responses, Vec<Arc<AnswerRoom>>), Status>;

/// A runner, and the channel for its responses.
type Unspawned<S, Q> = (Box<Runner<S, Q>>, mpsc::Sender<Packed>);

/// The answers of one `BatchCommands` stream.
pub struct BatchStream<S: AnyStorage, Q: Batch = BatchCommandsRequest> {
    /// Until the first poll spawns it.
    runner: Option<Unspawned<S, Q>>,
    /// Dropping it cancels the commands.
    task: JoinSet<()>,
    packed: mpsc::Receiver<Packed>,
    unsent: Unsent,
    metrics: Arc<Metrics>,
    feedback: Option<Arc<Feedback>>,
    /// When the stream last carried health feedback, or was opened.
    reported_at: Instant,
}

/// Runs the commands of a stream.
struct Runner<S: AnyStorage, Q> {
    requests: Streaming<Q>,
    /// No further message is read.
    finished: bool,
    rejection: Option<Status>,
    /// Commands of the last message that wait until others have ended.
    waiting: VecDeque<Waiting<S>>,
    running: FuturesUnordered<Running>,
    done: VecDeque<Done>,
    done_bytes: usize,
    limit: usize,
    raw: RawCommands<S>,
    txn: TxnCommands<S>,
    answers: Arc<AnswerMemory>,
    client: Option<SocketAddr>,
    library: ClientLibrary,
    /// What the stream takes.
    room: Option<Arc<RequestRoom>>,
    metrics: Arc<Metrics>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
}

// Nothing in it is pinned in place: what has to be is boxed.
impl<S: AnyStorage, Q: Batch> Unpin for BatchStream<S, Q> {}

impl<S: AnyStorage, Q: Batch> BatchStream<S, Q> {
    /// Answers the commands of `request`, at most `limit` at a time, until the client ends the stream or the server stops.
    pub fn new(
        request: tonic::Request<Streaming<Q>>,
        (raw, txn): (RawCommands<S>, TxnCommands<S>),
        answers: Arc<AnswerMemory>,
        limit: usize,
        metrics: Arc<Metrics>,
        stop: StopSignal,
    ) -> Self {
        metrics.batch_streams.inc();
        let stop = Box::pin(async move { stop.stopped().await });
        let runner = Runner {
            client: request.remote_addr(),
            library: ClientLibrary::of(&request),
            room: request.extensions().get().cloned(),
            requests: request.into_inner(),
            finished: false,
            rejection: None,
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            done: VecDeque::new(),
            done_bytes: 0,
            limit,
            raw,
            txn,
            answers,
            metrics: metrics.clone(),
            stop,
        };
        let (sender, packed) = mpsc::channel(1);
        let (runner, task) = (Some((Box::new(runner), sender)), JoinSet::new());
        Self { runner, task, packed, unsent: Unsent::default(), metrics, feedback: None, reported_at: Instant::now() }
    }

    /// The same, with health feedback in its responses.
    pub(super) fn with_feedback(mut self, feedback: Arc<Feedback>) -> Self {
        self.feedback = Some(feedback);
        self
    }

    /// Adds health feedback if it is due, or requested. client-go only acts on the copy outside the responses.
    fn report_health(&mut self, message: &mut Responses) {
        let Some(feedback) = &self.feedback else { return };
        let (now, report) = (Instant::now(), &mut message.health_feedback);
        let next = || feedback.report(now, || self.metrics.short_writes());
        for response in &mut message.responses {
            if let Some(Answer::GetHealthFeedback(response)) = &mut response.base.cmd {
                response.health_feedback = Some(*report.get_or_insert_with(next));
            }
        }
        if now - self.reported_at >= feedback::INTERVAL {
            report.get_or_insert_with(next);
            self.reported_at = now;
        }
    }

    /// The answers that the next frame will carry; belongs into the extensions of the response.
    pub fn unsent(&self) -> &Unsent {
        &self.unsent
    }
}

impl<S: AnyStorage, Q: Batch> Runner<S, Q> {
    async fn run(mut self: Box<Self>, packed: mpsc::Sender<Packed>) {
        loop {
            let mut free = pin!(packed.reserve());
            let next = poll_fn(|cx| {
                self.advance(cx);
                let has_output = !self.done.is_empty() || (self.finished && self.running.is_empty());
                if has_output { free.as_mut().poll(cx) } else { Poll::Pending }
            });
            let Ok(permit) = next.await else { return };
            if self.done.is_empty() {
                if let Some(status) = self.rejection.take() {
                    permit.send(Err(unexecuted(status)));
                }
                return;
            }
            permit.send(Ok(self.pack()));
        }
    }

    /// Advances the running commands. Starts others unless a message of responses already waits for the client, so that
    /// large reads are delayed instead of exhausting the response quota.
    fn advance(&mut self, cx: &mut Context<'_>) {
        self.finished = self.finished || self.stop.as_mut().poll(cx).is_ready();
        loop {
            while let Poll::Ready(Some(done)) = Pin::new(&mut self.running).poll_next(cx) {
                self.done_bytes += done.room.bytes();
                self.done.push_back(done);
            }
            if self.running.len() + self.done.len() >= self.limit || self.done_bytes >= MESSAGE_BYTES {
                return;
            }
            match self.next_command(cx) {
                Ok(Some(command)) => self.start(command),
                Ok(None) => return,
                Err(status) => (self.finished, self.rejection) = (true, Some(status)),
            }
        }
    }

    fn pack(&mut self) -> (Responses, Vec<Arc<AnswerRoom>>) {
        let count = self.done.len().min(MESSAGE_ANSWERS);
        let (mut message, mut rooms, mut bytes) = (Responses::default(), Vec::with_capacity(count), 0);
        message.responses.reserve_exact(count);
        message.request_ids.reserve_exact(count);
        while rooms.len() < count
            && bytes < MESSAGE_BYTES
            && let Some(Done { id, answer, room }) = self.done.pop_front()
        {
            message.request_ids.push(id);
            message.responses.push(*answer);
            bytes += room.bytes();
            rooms.push(room);
        }
        self.done_bytes = self.done.iter().map(|done| done.room.bytes()).sum();
        (message, rooms)
    }

    /// Takes what one message of so many parts asks for.
    fn accept(&mut self, batch: Requests, parts: usize) -> Result<(), Status> {
        if batch.requests.len() != batch.request_ids.len() {
            return Err(Status::invalid_argument(format!(
                "the number of requests ({}) differs from the number of request ids ({})",
                batch.requests.len(),
                batch.request_ids.len()
            )));
        }
        self.metrics.batch_commands.inc_by(batch.requests.len() as u64);
        let parts = parts + batch.requests.len() * COMMAND_PARTS;
        let taken = self.room.as_ref().map(|room| room.next_message(parts)).transpose()?;
        let raw = self.raw.together();
        let message = Arc::new(Message { txn: self.txn.arrived_at(raw.arrived), raw, _taken: taken });
        let commands = batch.request_ids.into_iter().zip(batch.requests);
        self.waiting.extend(commands.map(|(id, command)| Waiting { id, command, message: message.clone() }));
        Ok(())
    }

    fn start(&mut self, Waiting { id, command, message }: Waiting<S>) {
        let (room, library) = (self.answers.room(self.client), self.library);
        let write_id = command.extra.write_id();
        self.running.push(Box::pin(async move {
            let cmd = match command.base.base.cmd {
                Some(command) => library.batched(run(&message, command, write_id, &room).await),
                None => None,
            };
            let extra = match command.base.extra {
                Added::Declared(added) => Added::Declared(Box::pin(run_added(&message.txn, added, &room)).await),
                Added::Unknown(unknown) => {
                    let (number, _) = *unknown;
                    Added::Unknown(Box::new((number, unsupported::reject_in_batch(number).into())))
                }
                _ => Added::None,
            };
            let answer = Box::new(AnyResponse { base: Response { cmd }, extra });
            drop(message);
            Done { id, answer, room }
        }));
    }

    /// The next command to start. The stream is read when none waits any more.
    fn next_command(&mut self, cx: &mut Context<'_>) -> Result<Option<Waiting<S>>, Status> {
        while self.waiting.is_empty() && !self.finished {
            let (item, parts) = proto::codec::bounded(MOST_PARTS, || Pin::new(&mut self.requests).poll_next(cx));
            match item {
                Poll::Ready(Some(Ok(batch))) => self.accept(batch.into(), parts)?,
                Poll::Ready(Some(Err(status))) => return Err(status),
                Poll::Ready(None) => self.finished = true,
                Poll::Pending => break,
            }
        }
        Ok(self.waiting.pop_front())
    }
}

impl<S: AnyStorage, Q: Batch> Drop for BatchStream<S, Q> {
    fn drop(&mut self) {
        self.metrics.batch_streams.dec();
    }
}

impl<S: AnyStorage, Q: Batch> Stream for BatchStream<S, Q> {
    type Item = Result<Q::Responses, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if let Some((runner, sender)) = this.runner.take() {
            this.task.spawn(runner.run(sender));
        }
        Poll::Ready(ready!(this.packed.poll_recv(cx)).map(|packed| {
            let (mut responses, rooms) = packed?;
            rooms.into_iter().for_each(|room| this.unsent.add(room));
            this.report_health(&mut responses);
            Ok(responses.into())
        }))
    }
}

/// Runs one command; its answer has the number of the command.
///
/// Large commands are boxed, because every get and put would otherwise allocate and copy a future of their size.
async fn run<S: AnyStorage>(
    Message { raw, txn, .. }: &Message<S>,
    command: Request,
    id: Option<WriteId>,
    room: &Arc<AnswerRoom>,
) -> Answer {
    match command {
        Request::RawGet(request) => Answer::RawGet(raw.get(request, room).await),
        Request::RawBatchGet(request) => Answer::RawBatchGet(Box::pin(raw.batch_get(request, room)).await),
        Request::RawPut(request) => Answer::RawPut(raw.for_write(id).put(request).await),
        Request::RawBatchPut(request) => Answer::RawBatchPut(raw.for_write(id).batch_put(request).await),
        Request::RawDelete(request) => Answer::RawDelete(raw.for_write(id).delete(request).await),
        Request::RawBatchDelete(request) => Answer::RawBatchDelete(raw.for_write(id).batch_delete(request).await),
        Request::RawScan(request) => Answer::RawScan(Box::pin(raw.scan(request, room)).await),
        Request::RawDeleteRange(request) => {
            Answer::RawDeleteRange(Box::pin(raw.for_write(id).delete_range(request)).await)
        }
        Request::RawBatchScan(request) => Answer::RawBatchScan(Box::pin(raw.batch_scan(request, room)).await),
        Request::Get(request) => Answer::Get(Box::pin(txn.run(request, room)).await),
        Request::BatchGet(request) => Answer::BatchGet(Box::pin(txn.run(request, room)).await),
        Request::Scan(request) => Answer::Scan(Box::pin(txn.run(request, room)).await),
        Request::Prewrite(request) => Answer::Prewrite(Box::pin(txn.run(request, room)).await),
        Request::Commit(request) => Answer::Commit(Box::pin(txn.run(request, room)).await),
        Request::Cleanup(request) => Answer::Cleanup(Box::pin(txn.run(request, room)).await),
        Request::BatchRollback(request) => Answer::BatchRollback(Box::pin(txn.run(request, room)).await),
        Request::PessimisticLock(request) => Answer::PessimisticLock(Box::pin(txn.run(request, room)).await),
        Request::PessimisticRollback(request) => Answer::PessimisticRollback(Box::pin(txn.run(request, room)).await),
        Request::TxnHeartBeat(request) => Answer::TxnHeartBeat(Box::pin(txn.run(request, room)).await),
        Request::CheckTxnStatus(request) => Answer::CheckTxnStatus(Box::pin(txn.run(request, room)).await),
        Request::CheckSecondaryLocks(request) => Answer::CheckSecondaryLocks(Box::pin(txn.run(request, room)).await),
        Request::ScanLock(request) => Answer::ScanLock(Box::pin(txn.run(request, room)).await),
        Request::ResolveLock(request) => Answer::ResolveLock(Box::pin(txn.run(request, room)).await),
        Request::DeleteRange(request) => Answer::DeleteRange(Box::pin(txn.delete_range(request, room)).await),
        Request::Gc(request) => Answer::Gc(Box::pin(txn.run_on_region(request, room)).await),
        Request::PrepareFlashbackToVersion(request) => {
            Answer::PrepareFlashbackToVersion(Box::pin(txn.run_on_region(request, room)).await)
        }
        Request::FlashbackToVersion(request) => {
            Answer::FlashbackToVersion(Box::pin(txn.run_on_region(request, room)).await)
        }
        Request::Coprocessor(request) => Answer::Coprocessor(Box::pin(txn.run(Dag(request), room)).await),
        Request::Empty(request) => {
            if request.delay_time > 0 {
                tokio::time::sleep(std::time::Duration::from_millis(request.delay_time.min(10_000))).await;
            }
            Answer::Empty(BatchCommandsEmptyResponse { test_id: request.test_id })
        }
        Request::GetHealthFeedback(_) => Answer::GetHealthFeedback(kvrpcpb::GetHealthFeedbackResponse::default()),
    }
}

/// Runs a command that `extpb.proto` declares.
async fn run_added<S: AnyStorage>(
    txn: &TxnCommands<S>,
    command: Box<BatchRequestExt>,
    room: &Arc<AnswerRoom>,
) -> Box<BatchResponseExt> {
    let mut response = Box::<BatchResponseExt>::default();
    response.cmd = Some(match command.cmd {
        Some(AddedRequest::Flush(request)) => AddedResponse::Flush(txn.run(request, room).await),
        Some(AddedRequest::BufferBatchGet(request)) => AddedResponse::BufferBatchGet(txn.run(request, room).await),
        Some(AddedRequest::BroadcastTxnStatus(_)) => AddedResponse::BroadcastTxnStatus(Default::default()),
        // The enum is non-exhaustive, so a test checks that each member has an arm.
        _ => return response,
    });
    response
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost::encoding;
    use proto::OneOf;
    use storage::MemEngine;

    use super::*;
    use crate::clock::SystemClock;
    use crate::test_storage::TestStorage;

    fn fixture() -> (Message<TestStorage>, Arc<AnswerRoom>) {
        let metrics = Arc::new(Metrics::new());
        let (storage, room) = (TestStorage::new(MemEngine::new()), AnswerMemory::new(1 << 20, &metrics).room(None));
        let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 0, metrics);
        (Message { txn: raw.transactions(), raw, _taken: None }, room)
    }

    #[tokio::test]
    async fn every_added_command_gets_the_response_with_its_number() {
        let (message, room) = fixture();
        for &number in BatchRequestExt::MEMBERS {
            let mut empty_command = Vec::new();
            encoding::message::encode(number, &(), &mut empty_command);
            let request = Box::new(BatchRequestExt::decode(&empty_command[..]).unwrap());
            let response = run_added(&message.txn, request, &room).await.encode_to_vec();
            let found = encoding::decode_key(&mut &response[..]).ok().map(|(number, _)| number);
            assert_eq!(found, Some(number), "run_added needs an arm that responds to member {number}");
        }
    }

    /// The future of a command has room for the largest of all, and all of it is copied when one starts.
    #[test]
    fn little_is_copied_when_a_command_starts() {
        let (message, room) = fixture();
        let bytes = size_of_val(&run(&message, Request::Empty(Default::default()), None, &room));
        assert!(bytes <= 4096, "{bytes} bytes");
    }
}
