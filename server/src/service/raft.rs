//! `Raft`, `BatchRaft` and `Snapshot`: messages from other stores, handed to the router.
//!
//! A stream belongs to one store and lives as long as its connection. One that does not come from a store of this cluster is refused
//! before anything of it is read ([`Identity`]). A message for another store (an address was given to a new store) or without an address
//! is dropped and counted: raft treats it as lost. A stream ends with an error if its very first message is for another store, so that
//! the sender looks the address up again.

use std::sync::Arc;

use proto::raft_serverpb::{Done, ExtraMessageType, RaftMessage, SnapshotChunk};
use proto::tikvpb::BatchRaftMessage;
use raftstore::snapshot::ReceivedSnapshot;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use super::incoming::Incoming;
use crate::identity::Identity;
use crate::metrics::Metrics;
use crate::snapshots::SnapshotTraffic;
use crate::stop::StopSignal;

/// Takes raft messages; in production the router. Calls come from gRPC threads and must not block.
pub trait RaftInbox: Send + Sync + 'static {
    /// Which store this is; `None` = this node does not replicate and takes no messages.
    fn identity(&self) -> Option<Identity>;
    /// The id of this store; 0 if the node does not replicate.
    #[cfg(not(without_compat))]
    #[deprecated(note = "use `identity`")]
    fn store_id(&self) -> u64 {
        self.identity().map_or(0, |identity| identity.store_id)
    }
    /// A message for a peer of this store. May be dropped; the implementation counts what it drops.
    fn deliver(&self, message: RaftMessage);
    /// The same for the messages of one frame, in order.
    fn deliver_all(&self, messages: Vec<RaftMessage>) {
        messages.into_iter().for_each(|message| self.deliver(message));
    }
    /// A snapshot for a peer of this store, with its message. May be dropped, too.
    fn deliver_snapshot(&self, snapshot: ReceivedSnapshot);
    /// Whether the disk has space for a snapshot's files. Peers decide about entries themselves.
    fn takes_entries(&self) -> bool;
    /// The applied index of a region's peer on this store, or 0.
    fn applied_index(&self, _region_id: u64) -> u64 {
        0
    }
    /// A store has opened a stream to this one: it is alive.
    fn heard_from(&self, store_id: u64);
    /// A stream was refused because it does not come from this cluster. People have to hear of it.
    fn refused(&self, reason: &str);
}

/// A node without replication.
#[derive(Clone, Copy, Debug)]
pub struct NoRaft;

impl RaftInbox for NoRaft {
    fn identity(&self) -> Option<Identity> {
        None
    }

    fn deliver(&self, _message: RaftMessage) {}

    fn deliver_snapshot(&self, _snapshot: ReceivedSnapshot) {}

    fn takes_entries(&self) -> bool {
        false
    }

    fn heard_from(&self, _store_id: u64) {}

    fn refused(&self, _reason: &str) {}
}

/// The receiving end of the two RPCs.
#[derive(Clone)]
pub struct RaftReceiver {
    inbox: Arc<dyn RaftInbox>,
    metrics: Arc<Metrics>,
    stop: StopSignal,
}

impl RaftReceiver {
    /// Hands messages to `inbox` until `stop`.
    pub fn new(inbox: Arc<dyn RaftInbox>, metrics: Arc<Metrics>, stop: StopSignal) -> Self {
        Self { inbox, metrics, stop }
    }

    /// Serves one `BatchRaft` stream.
    pub async fn batch_raft(&self, request: Request<Streaming<BatchRaftMessage>>) -> Result<Response<Done>, Status> {
        self.receive(request, |frame: BatchRaftMessage| frame.msgs).await
    }

    /// Serves one `Raft` stream.
    pub async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> Result<Response<Done>, Status> {
        self.receive(request, |message: RaftMessage| vec![message]).await
    }

    /// Serves one `Snapshot` stream. Raft gets its message when the files are here.
    pub async fn snapshot(
        &self,
        traffic: &SnapshotTraffic,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        let own = self.admit(request.metadata())?;
        let mut stream = Incoming::of(request);
        let no_message = || Status::invalid_argument("a snapshot stream must begin with its Raft message");
        let (first, _taken) = stream.next().await?.ok_or_else(no_message)?;
        let message = first.message.ok_or_else(no_message)?;
        self.greet(own, &message)?;
        if !is_addressed(&message) {
            return Err(Status::invalid_argument("the snapshot's Raft message lacks a region id or a peer"));
        }
        let check_space = || match self.inbox.takes_entries() {
            true => Ok(()),
            false => Err(Status::resource_exhausted("the disk of this store is full")),
        };
        check_space()?;
        traffic.note_applied(message.to_peer.unwrap_or_default().id, self.inbox.applied_index(message.region_id));
        let received = tokio::select! {
            biased;
            received = traffic.receive_checked(message, &mut stream, check_space) => received?,
            () = self.stop.clone().stopped() => return Err(Status::unavailable("the store is stopping")),
        };
        self.metrics.raft_received.inc();
        self.inbox.deliver_snapshot(received);
        Ok(Response::new(Done {}))
    }

    async fn receive<T>(
        &self,
        request: Request<Streaming<T>>,
        messages: impl Fn(T) -> Vec<RaftMessage>,
    ) -> Result<Response<Done>, Status> {
        let own = self.admit(request.metadata())?;
        let mut stream = Incoming::of(request);
        let stopped = self.stop.clone().stopped();
        tokio::pin!(stopped);
        let mut first = true;
        loop {
            let item = tokio::select! {
                biased;
                item = stream.next() => item?,
                () = &mut stopped => return Err(Status::unavailable("the store is stopping")),
            };
            // What it takes is free again when all of it is handed on.
            let Some((item, _taken)) = item else { return Ok(Response::new(Done {})) };
            let mut messages = messages(item);
            if let Some(message) = messages.first().filter(|_| std::mem::take(&mut first)) {
                self.greet(own, message)?;
            }
            messages.retain(|message| self.accepts(own, message));
            self.metrics.raft_received.inc_by(messages.len() as u64);
            self.inbox.deliver_all(messages);
        }
    }

    /// Lets a stream in if it comes from a store of this cluster. Returns who this store is.
    fn admit(&self, metadata: &MetadataMap) -> Result<Identity, Status> {
        let own = self.inbox.identity();
        let own = own.ok_or_else(|| Status::unimplemented("a standalone store does not accept Raft messages"))?;
        own.check_stream(metadata).map_err(|reason| {
            self.metrics.raft_dropped.with_label_values(&["stream of another cluster"]).inc();
            self.inbox.refused(&reason);
            Status::failed_precondition(reason)
        })?;
        Ok(own)
    }

    /// The first message of a stream says who is there and whom they wanted to reach.
    fn greet(&self, own: Identity, message: &RaftMessage) -> Result<(), Status> {
        let (wanted, actual) = (message.to_peer.as_ref().map_or(0, |peer| peer.store_id), own.store_id);
        if wanted != actual {
            self.metrics.raft_dropped.with_label_values(&["for another store"]).inc();
            return Err(Status::failed_precondition(format!("this is store {actual}, not store {wanted}")));
        }
        if let Some(from) = &message.from_peer {
            self.inbox.heard_from(from.store_id);
        }
        Ok(())
    }

    /// Whether a message may be delivered. Counts one that may not.
    fn accepts(&self, own: Identity, message: &RaftMessage) -> bool {
        let reason = if !is_addressed(message) {
            "malformed"
        } else if message.to_peer.is_some_and(|to| to.store_id != own.store_id) {
            "for another store"
        } else {
            return true;
        };
        self.metrics.raft_dropped.with_label_values(&[reason]).inc();
        false
    }
}

/// Does a message say from whom to whom it is, and about which region?
fn is_addressed(message: &RaftMessage) -> bool {
    let kind = message.extra_msg.as_ref().map(|extra| extra.r#type());
    let is_for_a_store = matches!(kind, Some(ExtraMessageType::MsgStoreAlive | ExtraMessageType::MsgReplicaRequest));
    (message.region_id != 0 || is_for_a_store) && message.from_peer.is_some() && message.to_peer.is_some()
}
