//! One gRPC stream that feeds share, on a connection of its own. Owner: one task.
//!
//! Invariants: it never waits for a consumer. The hub learns of its end, even after a panic.

use std::sync::{Arc, Weak};

use client_core::Unreachable;
use client_core::feed::shared::StreamId;
use proto::cdcpb::changedata_client::ChangeDataClient;
use proto::cdcpb::{ChangeDataEvent, ChangeDataRequest, event};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::hub::Hub;
use crate::stores::Stores;

/// Requests that wait for the connection. Further ones stay in the hub.
const REQUESTS: usize = 1024;

/// Reports the stream's failure, if it has one, when it is dropped.
struct Stream {
    hub: Weak<Hub>,
    id: StreamId,
    failure: Option<Unreachable>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        if let (Some(hub), Some(cause)) = (self.hub.upgrade(), &self.failure) {
            hub.stream_failed(self.id, cause);
        }
    }
}

/// Connects at `start`, and runs until the stream fails or the hub drops the sender of `woken`.
pub(super) async fn run(
    hub: Weak<Hub>,
    stores: Arc<Stores>,
    id: StreamId,
    start: Option<Instant>,
    mut woken: watch::Receiver<()>,
) {
    let aborted = Unreachable { is_final: true, ..Unreachable::unsent(super::TASK_STOPPED) };
    let (mut stream, (requests, queue)) = (Stream { hub, id, failure: Some(aborted) }, mpsc::channel(REQUESTS));
    let send = async {
        let mut has_requests = true;
        loop {
            tokio::select! {
                changed = woken.changed() => match changed {
                    Ok(()) => has_requests = true,
                    Err(_) => return,
                },
                Ok(permit) = requests.reserve(), if has_requests => {
                    match stream.hub.upgrade().and_then(|hub| hub.with(|feeds| feeds.next_request(id))) {
                        Some(request) => permit.send(request),
                        None => has_requests = false,
                    }
                }
            }
        }
    };
    let failure = tokio::select! {
        () = send => None,
        ended = stream.receive(&stores, start, queue) => ended.err(),
    };
    stream.failure = failure;
}

impl Stream {
    async fn receive(
        &self,
        stores: &Stores,
        start: Option<Instant>,
        requests: mpsc::Receiver<ChangeDataRequest>,
    ) -> Result<(), Unreachable> {
        if let Some(start) = start {
            tokio::time::sleep_until(start).await;
        }
        let channel = stores.connect(self.id.store()).await?;
        let mut client = ChangeDataClient::new(channel).max_decoding_message_size(usize::MAX);
        let mut request = Request::new(ReceiverStream::new(requests));
        request.metadata_mut().insert("features", MetadataValue::from_static("stream-multiplexing"));
        let mut messages = client.event_feed_v2(request).await.map_err(stream_error)?.into_inner();
        while let Some(message) = messages.message().await.map_err(stream_error)? {
            let is_foreign = is_from_another_cluster(&message);
            let Some(hub) = self.hub.upgrade() else { return Ok(()) };
            hub.with(|feeds| feeds.receive(message));
            // That store keeps the stream open, but only a new stream can reach the wanted store at its new address.
            if is_foreign {
                return Err(Unreachable::unsent("a store of another cluster has taken the address"));
            }
            // A busy stream is always ready, and must not keep the consumers from running.
            tokio::task::coop::consume_budget().await;
        }
        Err(Unreachable::unsent("the store has closed the stream"))
    }
}

fn stream_error(status: Status) -> Unreachable {
    let is_final = matches!(status.code(), Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated);
    Unreachable { is_final, ..Unreachable::unsent(status.message()) }
}

fn is_from_another_cluster(message: &ChangeDataEvent) -> bool {
    let mut events = message.events.iter().map(|event| &event.event);
    events.any(|event| matches!(event, Some(event::Event::Error(error)) if error.cluster_id_mismatch.is_some()))
}
