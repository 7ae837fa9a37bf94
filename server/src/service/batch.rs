//! `BatchCommands`: many commands on one stream, each answered as soon as it is done.
//!
//! The answer stream itself drives the commands: when the connection asks for more output, it first takes what the client has
//! sent, then advances the commands that can advance, and packs all answers that are ready into one message. So there is no
//! task, channel or lock per command, and under load answers batch up by themselves. A command that waits (for the
//! log, for a blocking scan) delays no other.
//!
//! At most `limit` commands of a stream run at a time. The others of the same message wait for their turn; meanwhile the stream is not
//! read, and HTTP/2 flow control holds the client back. What the commands and their answers take is counted (see [`super::requests`] and
//! [`super::answers`]).

use std::collections::VecDeque;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use coprocessor::Dag;
use futures_util::stream::{FuturesUnordered, Stream};
use proto::extpb::{BatchRequestExt, batch_request_ext::Cmd as AddedRequest};
use proto::extpb::{BatchResponseExt, batch_response_ext::Cmd as AddedResponse};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::{Response, response::Cmd as Answer};
use proto::tikvpb::{BatchCommandsEmptyResponse, BatchCommandsRequest};
use proto::{Added, kvrpcpb};
use tonic::{Status, Streaming};

use super::answers::{AnswerMemory, AnswerRoom, Unsent};
use super::feedback::{self, Feedback};
use super::raw::RawCommands;
use super::requests::{RequestRoom, Taken};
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
    command: AnyRequest,
    message: Arc<Message<S>>,
}

/// A command that has ended.
struct Done {
    id: u64,
    answer: AnyResponse,
    room: Arc<AnswerRoom>,
}

/// The answers of one `BatchCommands` stream.
pub struct BatchStream<S: AnyStorage, Q: Batch = BatchCommandsRequest> {
    requests: Streaming<Q>,
    /// The client has sent everything.
    finished: bool,
    /// Commands of the last message that wait until others have ended.
    waiting: VecDeque<Waiting<S>>,
    running: FuturesUnordered<Running>,
    limit: usize,
    raw: RawCommands<S>,
    txn: TxnCommands<S>,
    answers: Arc<AnswerMemory>,
    client: Option<SocketAddr>,
    library: ClientLibrary,
    /// What the stream takes.
    room: Option<Arc<RequestRoom>>,
    unsent: Unsent,
    metrics: Arc<Metrics>,
    feedback: Option<Arc<Feedback>>,
    /// When the stream last carried health feedback, or was opened.
    reported_at: Instant,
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
        Self {
            client: request.remote_addr(),
            library: ClientLibrary::of(&request),
            room: request.extensions().get().cloned(),
            requests: request.into_inner(),
            finished: false,
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            limit,
            raw,
            txn,
            answers,
            unsent: Unsent::default(),
            metrics,
            feedback: None,
            reported_at: Instant::now(),
            stop,
        }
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
        self.running.push(Box::pin(async move {
            let cmd = match command.base.cmd {
                Some(command) => library.batched(run(&message, command, &room).await),
                None => None,
            };
            let extra = match command.extra {
                Added::Declared(added) => Added::Declared(Box::pin(run_added(&message.txn, added, &room)).await),
                Added::Unknown(unknown) => {
                    let (number, _) = *unknown;
                    Added::Unknown(Box::new((number, unsupported::reject_in_batch(number).into())))
                }
                _ => Added::None,
            };
            let answer = AnyResponse { base: Response { cmd }, extra };
            drop(message);
            Done { id, answer, room }
        }));
    }

    /// Starts commands up to the limit, and reads the stream when none waits any more.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while self.running.len() < self.limit {
            if let Some(waiting) = self.waiting.pop_front() {
                self.start(waiting);
                continue;
            }
            if self.finished {
                break;
            }
            let (item, parts) = proto::codec::bounded(MOST_PARTS, || Pin::new(&mut self.requests).poll_next(cx));
            match item {
                Poll::Ready(Some(Ok(batch))) => self.accept(batch.into(), parts)?,
                Poll::Ready(Some(Err(status))) => return Err(status),
                Poll::Ready(None) => self.finished = true,
                Poll::Pending => break,
            }
        }
        Ok(())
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
        let mut answers = Responses::default();
        let mut bytes = 0;
        while answers.request_ids.len() < MESSAGE_ANSWERS && bytes < MESSAGE_BYTES {
            if !this.finished && this.stop.as_mut().poll(cx).is_ready() {
                this.finished = true;
            }
            if let Err(status) = this.poll_requests(cx) {
                return Poll::Ready(Some(Err(status)));
            }
            let before = answers.request_ids.len();
            while answers.request_ids.len() < MESSAGE_ANSWERS
                && bytes < MESSAGE_BYTES
                && let Poll::Ready(Some(Done { id, answer, room })) = Pin::new(&mut this.running).poll_next(cx)
            {
                answers.request_ids.push(id);
                answers.responses.push(answer);
                bytes += room.bytes();
                this.unsent.add(room);
            }
            // Answers made room below the limit: look once more whether the client has sent something.
            if answers.request_ids.len() == before {
                break;
            }
        }
        if !answers.request_ids.is_empty() {
            this.report_health(&mut answers);
            Poll::Ready(Some(Ok(answers.into())))
        } else if this.finished && this.running.is_empty() {
            Poll::Ready(None)
        } else {
            Poll::Pending
        }
    }
}

/// Runs one command; its answer has the number of the command.
async fn run<S: AnyStorage>(Message { raw, txn, .. }: &Message<S>, command: Request, room: &Arc<AnswerRoom>) -> Answer {
    match command {
        Request::RawGet(request) => Answer::RawGet(raw.get(request, room).await),
        Request::RawBatchGet(request) => Answer::RawBatchGet(raw.batch_get(request, room).await),
        Request::RawPut(request) => Answer::RawPut(raw.put(request).await),
        Request::RawBatchPut(request) => Answer::RawBatchPut(raw.batch_put(request).await),
        Request::RawDelete(request) => Answer::RawDelete(raw.delete(request).await),
        Request::RawBatchDelete(request) => Answer::RawBatchDelete(raw.batch_delete(request).await),
        Request::RawScan(request) => Answer::RawScan(raw.scan(request, room).await),
        Request::RawDeleteRange(request) => Answer::RawDeleteRange(raw.delete_range(request).await),
        Request::RawBatchScan(request) => Answer::RawBatchScan(raw.batch_scan(request, room).await),
        Request::Get(request) => Answer::Get(txn.run(request, room).await),
        Request::BatchGet(request) => Answer::BatchGet(txn.run(request, room).await),
        Request::Scan(request) => Answer::Scan(txn.run(request, room).await),
        Request::Prewrite(request) => Answer::Prewrite(txn.run(request, room).await),
        Request::Commit(request) => Answer::Commit(txn.run(request, room).await),
        Request::Cleanup(request) => Answer::Cleanup(txn.run(request, room).await),
        Request::BatchRollback(request) => Answer::BatchRollback(txn.run(request, room).await),
        Request::PessimisticLock(request) => Answer::PessimisticLock(txn.run(request, room).await),
        Request::PessimisticRollback(request) => Answer::PessimisticRollback(txn.run(request, room).await),
        Request::TxnHeartBeat(request) => Answer::TxnHeartBeat(txn.run(request, room).await),
        Request::CheckTxnStatus(request) => Answer::CheckTxnStatus(txn.run(request, room).await),
        Request::CheckSecondaryLocks(request) => Answer::CheckSecondaryLocks(txn.run(request, room).await),
        Request::ScanLock(request) => Answer::ScanLock(txn.run(request, room).await),
        Request::ResolveLock(request) => Answer::ResolveLock(txn.run(request, room).await),
        Request::DeleteRange(request) => Answer::DeleteRange(Box::pin(txn.delete_range(request, room)).await),
        Request::Gc(request) => Answer::Gc(txn.run_on_region(request, room).await),
        Request::PrepareFlashbackToVersion(request) => {
            Answer::PrepareFlashbackToVersion(txn.run_on_region(request, room).await)
        }
        Request::FlashbackToVersion(request) => Answer::FlashbackToVersion(txn.run_on_region(request, room).await),
        Request::Coprocessor(request) => Answer::Coprocessor(txn.run(Dag(request), room).await),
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
        let bytes = size_of_val(&run(&message, Request::Empty(Default::default()), &room));
        assert!(bytes <= 4096, "{bytes} bytes");
    }
}
