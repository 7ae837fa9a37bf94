//! `BatchCommands`: many commands on one stream, each of which gets its response as soon as it completes.
//!
//! One task for each stream reads the requests, runs their commands, and packs all responses that are ready into one
//! message. So there is no task, channel or lock per command, and responses form batches under load.
//!
//! Invariants:
//!
//! - A command that has started runs to completion whether or not the client reads, because it may hold latches.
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
use proto::tikvpb::batch_commands_response::{Response, response::Cmd as ResponseCmd};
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

/// The maximum number of responses in one message.
const MESSAGE_RESPONSES: usize = 1024;
/// A message is full once its responses reach this many bytes. A single response may be larger.
const MESSAGE_BYTES: usize = 1 << 20;

/// The limit on the parts of a message (see [`proto::codec`]). It is lower than for other RPCs, because the smallest
/// command has two parts and occupies hundreds of bytes.
const MAX_PARTS: usize = 1 << 16;
/// The memory of a queued command, in parts of a message.
const COMMAND_PARTS: usize = size_of::<Request>() / 64;

/// The state that the commands of one message share.
struct Message<S> {
    raw: RawCommands<S>,
    /// Each transactional command takes its own snapshot, because its read depends on what it first announces to other
    /// transactions.
    txn: TxnCommands<S>,
    /// The message's share of the memory quota for requests.
    _reservation: Option<Taken>,
}

/// A command that has not started yet.
struct Waiting<S> {
    id: u64,
    command: Box<AnyRequest>,
    message: Arc<Message<S>>,
}

/// A completed command. An [`AnswerRoom`] is the memory quota of one response.
struct Done {
    id: u64,
    response: Box<AnyResponse>,
    quota: Arc<AnswerRoom>,
}

/// A message of responses, and their memory quotas.
type Packed = Result<(Responses, Vec<Arc<AnswerRoom>>), Status>;

/// A runner, and the channel for its responses.
type Unspawned<S, Q> = (Box<Runner<S, Q>>, mpsc::Sender<Packed>);

/// The responses of one `BatchCommands` stream.
pub struct BatchStream<S: AnyStorage, Q: Batch = BatchCommandsRequest> {
    /// `Some` until the first poll spawns the runner.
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
    /// Commands of the last message that wait for others to complete.
    waiting: VecDeque<Waiting<S>>,
    running: FuturesUnordered<Running>,
    done: VecDeque<Done>,
    done_bytes: usize,
    limit: usize,
    raw: RawCommands<S>,
    txn: TxnCommands<S>,
    response_memory: Arc<AnswerMemory>,
    client: Option<SocketAddr>,
    library: ClientLibrary,
    /// The stream's share of the memory quota for requests.
    request_quota: Option<Arc<RequestRoom>>,
    metrics: Arc<Metrics>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
}

// No field is structurally pinned: those that need pinning are boxed.
impl<S: AnyStorage, Q: Batch> Unpin for BatchStream<S, Q> {}

impl<S: AnyStorage, Q: Batch> BatchStream<S, Q> {
    /// Serves the commands of `request`, at most `limit` concurrently, until the client ends the stream or the server
    /// stops. `response_memory` is the memory quota for responses.
    pub fn new(
        request: tonic::Request<Streaming<Q>>,
        (raw, txn): (RawCommands<S>, TxnCommands<S>),
        response_memory: Arc<AnswerMemory>,
        limit: usize,
        metrics: Arc<Metrics>,
        stop: StopSignal,
    ) -> Self {
        metrics.batch_streams.inc();
        let stop = Box::pin(async move { stop.stopped().await });
        let runner = Runner {
            client: request.remote_addr(),
            library: ClientLibrary::of(&request),
            request_quota: request.extensions().get().cloned(),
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
            response_memory,
            metrics: metrics.clone(),
            stop,
        };
        let (sender, packed) = mpsc::channel(1);
        let (runner, task) = (Some((Box::new(runner), sender)), JoinSet::new());
        Self { runner, task, packed, unsent: Unsent::default(), metrics, feedback: None, reported_at: Instant::now() }
    }

    /// Adds health feedback to the stream's responses.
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
            if let Some(ResponseCmd::GetHealthFeedback(response)) = &mut response.base.cmd {
                response.health_feedback = Some(*report.get_or_insert_with(next));
            }
        }
        if now - self.reported_at >= feedback::INTERVAL {
            report.get_or_insert_with(next);
            self.reported_at = now;
        }
    }

    /// The quotas of the responses that the next frame will carry. Insert it into the extensions of the gRPC response.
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
                self.done_bytes += done.quota.bytes();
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
        let count = self.done.len().min(MESSAGE_RESPONSES);
        let (mut message, mut quotas, mut bytes) = (Responses::default(), Vec::with_capacity(count), 0);
        message.responses.reserve_exact(count);
        message.request_ids.reserve_exact(count);
        while quotas.len() < count
            && bytes < MESSAGE_BYTES
            && let Some(Done { id, response, quota }) = self.done.pop_front()
        {
            message.request_ids.push(id);
            message.responses.push(*response);
            bytes += quota.bytes();
            quotas.push(quota);
        }
        self.done_bytes = self.done.iter().map(|done| done.quota.bytes()).sum();
        (message, quotas)
    }

    /// Charges a message of `parts` parts to the request quota, and queues its commands.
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
        let reservation = self.request_quota.as_ref().map(|quota| quota.next_message(parts)).transpose()?;
        // The raw reads of one message may share a snapshot.
        let raw = self.raw.together();
        let message = Arc::new(Message { txn: self.txn.arrived_at(raw.arrived), raw, _reservation: reservation });
        let commands = batch.request_ids.into_iter().zip(batch.requests);
        self.waiting.extend(commands.map(|(id, command)| Waiting { id, command, message: message.clone() }));
        Ok(())
    }

    fn start(&mut self, Waiting { id, command, message }: Waiting<S>) {
        let (quota, library) = (self.response_memory.room(self.client), self.library);
        let write_id = command.extra.write_id();
        self.running.push(Box::pin(async move {
            let cmd = match command.base.base.cmd {
                Some(command) => library.batched(run(&message, command, write_id, &quota).await),
                None => None,
            };
            let extra = match command.base.extra {
                Added::Declared(added) => Added::Declared(Box::pin(run_added(&message.txn, added, &quota)).await),
                Added::Unknown(unknown) => {
                    let (number, _) = *unknown;
                    Added::Unknown(Box::new((number, unsupported::reject_in_batch(number).into())))
                }
                _ => Added::None,
            };
            let response = Box::new(AnyResponse { base: Response { cmd }, extra });
            drop(message);
            Done { id, response, quota }
        }));
    }

    /// The next command to start. Reads from the stream only when no command is queued.
    fn next_command(&mut self, cx: &mut Context<'_>) -> Result<Option<Waiting<S>>, Status> {
        while self.waiting.is_empty() && !self.finished {
            let (item, parts) = proto::codec::bounded(MAX_PARTS, || Pin::new(&mut self.requests).poll_next(cx));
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
            let (mut responses, quotas) = packed?;
            quotas.into_iter().for_each(|quota| this.unsent.add(quota));
            this.report_health(&mut responses);
            Ok(responses.into())
        }))
    }
}

/// Runs one command. Its response has the same field number as its request.
///
/// Large commands are boxed, because every get and put would otherwise allocate and copy a future of their size.
async fn run<S: AnyStorage>(
    Message { raw, txn, .. }: &Message<S>,
    command: Request,
    id: Option<WriteId>,
    quota: &Arc<AnswerRoom>,
) -> ResponseCmd {
    match command {
        Request::RawGet(request) => ResponseCmd::RawGet(raw.get(request, quota).await),
        Request::RawBatchGet(request) => ResponseCmd::RawBatchGet(Box::pin(raw.batch_get(request, quota)).await),
        Request::RawPut(request) => ResponseCmd::RawPut(raw.for_write(id).put(request).await),
        Request::RawBatchPut(request) => ResponseCmd::RawBatchPut(raw.for_write(id).batch_put(request).await),
        Request::RawDelete(request) => ResponseCmd::RawDelete(raw.for_write(id).delete(request).await),
        Request::RawBatchDelete(request) => ResponseCmd::RawBatchDelete(raw.for_write(id).batch_delete(request).await),
        Request::RawScan(request) => ResponseCmd::RawScan(Box::pin(raw.scan(request, quota)).await),
        Request::RawDeleteRange(request) => {
            ResponseCmd::RawDeleteRange(Box::pin(raw.for_write(id).delete_range(request)).await)
        }
        Request::RawBatchScan(request) => ResponseCmd::RawBatchScan(Box::pin(raw.batch_scan(request, quota)).await),
        Request::Get(request) => ResponseCmd::Get(Box::pin(txn.run(request, quota)).await),
        Request::BatchGet(request) => ResponseCmd::BatchGet(Box::pin(txn.run(request, quota)).await),
        Request::Scan(request) => ResponseCmd::Scan(Box::pin(txn.run(request, quota)).await),
        Request::Prewrite(request) => ResponseCmd::Prewrite(Box::pin(txn.run(request, quota)).await),
        Request::Commit(request) => ResponseCmd::Commit(Box::pin(txn.run(request, quota)).await),
        Request::Cleanup(request) => ResponseCmd::Cleanup(Box::pin(txn.run(request, quota)).await),
        Request::BatchRollback(request) => ResponseCmd::BatchRollback(Box::pin(txn.run(request, quota)).await),
        Request::PessimisticLock(request) => ResponseCmd::PessimisticLock(Box::pin(txn.run(request, quota)).await),
        Request::PessimisticRollback(request) => {
            ResponseCmd::PessimisticRollback(Box::pin(txn.run(request, quota)).await)
        }
        Request::TxnHeartBeat(request) => ResponseCmd::TxnHeartBeat(Box::pin(txn.run(request, quota)).await),
        Request::CheckTxnStatus(request) => ResponseCmd::CheckTxnStatus(Box::pin(txn.run(request, quota)).await),
        Request::CheckSecondaryLocks(request) => {
            ResponseCmd::CheckSecondaryLocks(Box::pin(txn.run(request, quota)).await)
        }
        Request::ScanLock(request) => ResponseCmd::ScanLock(Box::pin(txn.run(request, quota)).await),
        Request::ResolveLock(request) => ResponseCmd::ResolveLock(Box::pin(txn.run(request, quota)).await),
        Request::DeleteRange(request) => ResponseCmd::DeleteRange(Box::pin(txn.delete_range(request, quota)).await),
        Request::Gc(request) => ResponseCmd::Gc(Box::pin(txn.run_on_region(request, quota)).await),
        Request::PrepareFlashbackToVersion(request) => {
            ResponseCmd::PrepareFlashbackToVersion(Box::pin(txn.run_on_region(request, quota)).await)
        }
        Request::FlashbackToVersion(request) => {
            ResponseCmd::FlashbackToVersion(Box::pin(txn.run_on_region(request, quota)).await)
        }
        Request::Coprocessor(request) => ResponseCmd::Coprocessor(Box::pin(txn.run(Dag(request), quota)).await),
        Request::Empty(request) => {
            if request.delay_time > 0 {
                tokio::time::sleep(std::time::Duration::from_millis(request.delay_time.min(10_000))).await;
            }
            ResponseCmd::Empty(BatchCommandsEmptyResponse { test_id: request.test_id })
        }
        Request::GetHealthFeedback(_) => ResponseCmd::GetHealthFeedback(kvrpcpb::GetHealthFeedbackResponse::default()),
    }
}

/// Runs a command that `extpb.proto` declares.
async fn run_added<S: AnyStorage>(
    txn: &TxnCommands<S>,
    command: Box<BatchRequestExt>,
    quota: &Arc<AnswerRoom>,
) -> Box<BatchResponseExt> {
    let mut response = Box::<BatchResponseExt>::default();
    response.cmd = Some(match command.cmd {
        Some(AddedRequest::Flush(request)) => AddedResponse::Flush(txn.run(request, quota).await),
        Some(AddedRequest::BufferBatchGet(request)) => AddedResponse::BufferBatchGet(txn.run(request, quota).await),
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
        let (storage, quota) = (TestStorage::new(MemEngine::new()), AnswerMemory::new(1 << 20, &metrics).room(None));
        let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 0, metrics);
        (Message { txn: raw.transactions(), raw, _reservation: None }, quota)
    }

    #[tokio::test]
    async fn every_added_command_gets_the_response_with_its_number() {
        let (message, quota) = fixture();
        for &number in BatchRequestExt::MEMBERS {
            let mut empty_command = Vec::new();
            encoding::message::encode(number, &(), &mut empty_command);
            let request = Box::new(BatchRequestExt::decode(&empty_command[..]).unwrap());
            let response = run_added(&message.txn, request, &quota).await.encode_to_vec();
            let found = encoding::decode_key(&mut &response[..]).ok().map(|(number, _)| number);
            assert_eq!(found, Some(number), "run_added needs an arm that responds to member {number}");
        }
    }

    /// The future of `run` is as large as that of the largest command, and all of it is copied when a command starts.
    #[test]
    fn little_is_copied_when_a_command_starts() {
        let (message, quota) = fixture();
        let bytes = size_of_val(&run(&message, Request::Empty(Default::default()), None, &quota));
        assert!(bytes <= 4096, "{bytes} bytes");
    }
}
