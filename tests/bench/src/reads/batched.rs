//! Gets as the official Go client sends them: those that are there at the same time share a message of one `BatchCommands` stream.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::StreamExt;
use proto::kvrpcpb::{Context, RawGetRequest, RawGetResponse};
use proto::tikvpb::batch_commands_request::{Request, request};
use proto::tikvpb::batch_commands_response::response;
use proto::tikvpb::tikv_client::TikvClient;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

/// Most commands in a message.
const MESSAGE: usize = 128;

type Waiting = Arc<Mutex<BTreeMap<u64, oneshot::Sender<RawGetResponse>>>>;

/// One stream; clones share it.
#[derive(Clone)]
pub struct Batched {
    context: Box<Context>,
    requests: mpsc::UnboundedSender<(RawGetRequest, oneshot::Sender<RawGetResponse>)>,
}

impl Batched {
    pub async fn open(mut client: TikvClient<Channel>, context: Box<Context>) -> Self {
        let (requests, asked) = mpsc::unbounded_channel();
        let (waiting, mut last_id) = (Waiting::default(), 0);
        let answered = waiting.clone();
        let messages = UnboundedReceiverStream::new(asked).ready_chunks(MESSAGE).map(move |asked| {
            let mut message = BatchCommandsRequest::default();
            let mut waiting = waiting.lock().expect("the lock is not poisoned");
            for (request, answer) in asked {
                last_id += 1;
                waiting.insert(last_id, answer);
                message.request_ids.push(last_id);
                message.requests.push(Request { cmd: Some(request::Cmd::RawGet(request)) });
            }
            message
        });
        let answers = client.batch_commands(messages).await.expect("open a stream of commands").into_inner();
        tokio::spawn(take_answers(answers, answered));
        Self { context, requests }
    }

    /// Reads one key, which must exist.
    pub async fn get(&self, key: Bytes) -> Result<(), String> {
        let (sender, answer) = oneshot::channel();
        let request = RawGetRequest { context: Some((*self.context).clone()), key, ..Default::default() };
        self.requests.send((request, sender)).map_err(|_| "the stream has ended".to_owned())?;
        match answer.await {
            Ok(RawGetResponse { region_error: None, not_found: false, error, .. }) if error.is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    }
}

async fn take_answers(mut answers: Streaming<BatchCommandsResponse>, waiting: Waiting) {
    while let Some(Ok(message)) = answers.next().await {
        let mut waiting = waiting.lock().expect("the lock is not poisoned");
        for (id, answer) in message.request_ids.into_iter().zip(message.responses) {
            if let (Some(sender), Some(response::Cmd::RawGet(answer))) = (waiting.remove(&id), answer.cmd) {
                let _gone = sender.send(answer);
            }
        }
    }
}
