//! Raft messages to the other schedulers: one stream for each, opened again whenever it breaks, and one more for each snapshot, so that
//! nothing waits behind it.
//!
//! A message that cannot leave now is dropped: Raft sends it again.
//!
//! Every stream names its sender's address, which overrides the member's record: updating that record needs a quorum,
//! and a quorum needs the addresses. Only the records decide who is a member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use client::link::Keepalive;
use prost::Message as _;
use proto::memberpb::Piece;
use proto::memberpb::members_client::MembersClient;
use proto::pdpb;
use raft_core::eraftpb::{Message, MessageType};
use security::Security;
use slog::{Logger, debug, info};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::replica::blocking;
use crate::group::Identity;

/// Messages that wait for a stream.
const QUEUE: usize = 1024;
/// The bytes of their entries. Flow control alone does not bound them, because Raft resends what seems lost.
const QUEUE_BYTES: usize = 32 << 20;
/// Bytes in a piece: less than what gRPC takes as one message.
const PIECE: usize = 1 << 20;
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
const KEEPALIVE: Keepalive = Keepalive::from_secs(2, 2);

const CLUSTER: &str = "source_cluster_id";
const MEMBER: &str = "source_member_id";
const ADDRESS: &str = "source_address";

/// Who wants to know what did not arrive.
pub(crate) trait Reports: Send + Sync {
    /// Messages to this member were lost.
    fn unreachable(&self, member_id: u64);
    /// How sending a snapshot to it went; told once for each.
    fn snapshot(&self, member_id: u64, arrived: bool);
}

/// Opens streams in the name of one member.
struct Dialer {
    identity: Identity,
    /// This member's advertised address.
    address: String,
    security: Security,
    reports: Mutex<Option<Weak<dyn Reports>>>,
    logger: Logger,
}

type Queued = (Message, OwnedSemaphorePermit);

struct Link {
    address: String,
    /// The address in the member's record. If that changes, it replaces one that the member has named.
    recorded: String,
    queue: mpsc::Sender<Queued>,
    quota: Arc<Semaphore>,
    task: AbortHandle,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// See the module's documentation.
pub(crate) struct Transport {
    dialer: Arc<Dialer>,
    runtime: Handle,
    links: Mutex<BTreeMap<u64, Link>>,
}

impl Transport {
    /// Its connections live on `runtime`.
    pub(crate) fn new(
        identity: Identity,
        address: String,
        security: Security,
        runtime: Handle,
        logger: Logger,
    ) -> Self {
        let dialer = Dialer { identity, address, security, reports: Mutex::new(None), logger };
        Self { dialer: Arc::new(dialer), runtime, links: Mutex::default() }
    }

    pub(crate) fn report_to(&self, reports: Weak<dyn Reports>) {
        *self.dialer.reports.lock().unwrap_or_else(PoisonError::into_inner) = Some(reports);
    }

    /// These are all members, and where they are. An empty list says nothing.
    pub(crate) fn know<'a>(&self, members: impl Iterator<Item = &'a pdpb::Member>) {
        let others = members.filter(|member| member.member_id != self.dialer.identity.member_id);
        let places: BTreeMap<u64, &str> =
            others.filter_map(|member| Some((member.member_id, member.address()?))).collect();
        if places.is_empty() {
            return;
        }
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.retain(|id, link| {
            places.get(id).is_some_and(|address| *address == link.recorded || *address == link.address)
        });
        for (id, address) in places {
            links.entry(id).or_insert_with(|| self.open_link(id, address)).recorded = address.to_owned();
        }
    }

    fn open_link(&self, member_id: u64, address: &str) -> Link {
        let (queue, messages) = mpsc::channel(QUEUE);
        let task = self.runtime.spawn(self.dialer.clone().keep_open(member_id, address.to_owned(), messages));
        let quota = Arc::new(Semaphore::new(QUEUE_BYTES));
        Link { address: address.to_owned(), recorded: address.to_owned(), queue, quota, task: task.abort_handle() }
    }

    /// Adopts the address from which a member speaks.
    pub(crate) fn learn_address(&self, member_id: u64, address: &str) {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(link) = links.get_mut(&member_id) else { return };
        if link.address != address {
            info!(self.dialer.logger, "another scheduler has a new address"; "member" => member_id, "to" => address);
            let recorded = std::mem::take(&mut link.recorded);
            *link = self.open_link(member_id, address);
            link.recorded = recorded;
        }
    }

    /// Sends this member's address, on an empty stream, to all known members and to the schedulers at `others`.
    pub(crate) fn announce(&self, others: &[String]) {
        let links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        let addresses: BTreeSet<String> = links.values().map(|link| &link.address).chain(others).cloned().collect();
        for address in addresses {
            let (dialer, (_, empty)) = (self.dialer.clone(), mpsc::channel(1));
            // The caller repeats this while it has no leader, so a failure needs no handling.
            self.runtime.spawn(async move { timeout(ANNOUNCE_TIMEOUT, dialer.stream(&address, empty, || ())).await });
        }
    }

    /// Sends a message, or drops it. Never waits.
    pub(crate) fn send(&self, message: Message) {
        let links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(link) = links.get(&message.to) else { return };
        if message.msg_type() == MessageType::MsgSnapshot {
            self.runtime.spawn(self.dialer.clone().send_snapshot(link.address.clone(), message));
        } else if !message.entries.is_empty() || link.queue.capacity() > QUEUE / 2 {
            // On a slow link, heartbeats pile up behind entries. They must not displace further entries.
            let bytes = message.entries.iter().map(raft_core::entry_size).sum::<u64>().min(QUEUE_BYTES as u64);
            // Who is so far behind hears of it with the next heartbeat.
            if let Ok(permit) = link.quota.clone().try_acquire_many_owned(bytes as u32) {
                drop(link.queue.try_send((message, permit)));
            }
        }
    }
}

impl Dialer {
    fn report(&self, tell: impl FnOnce(&dyn Reports)) {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner).as_ref().and_then(Weak::upgrade);
        if let Some(reports) = reports {
            tell(&*reports);
        }
    }

    async fn keep_open(self: Arc<Self>, to: u64, address: String, mut messages: mpsc::Receiver<Queued>) {
        let mut pause = FIRST_PAUSE;
        loop {
            let (pieces, outgoing) = mpsc::channel(16);
            let fed = async {
                while let Some((message, _permit)) = messages.recv().await {
                    if !send_pieces(&pieces, message.encode_to_vec()).await {
                        break;
                    }
                }
            };
            let reason = tokio::select! {
                ended = self.stream(&address, outgoing, || pause = FIRST_PAUSE) => ended.err().map_or_else(String::new, |status| status.to_string()),
                () = fed => String::new(),
            };
            debug!(self.logger, "Raft stream to another scheduler is down"; "to" => &address, "reason" => reason);
            // What waits is out of date by the time there is a stream.
            while messages.try_recv().is_ok() {}
            self.report(|reports| reports.unreachable(to));
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    async fn send_snapshot(self: Arc<Self>, address: String, message: Message) {
        let (pieces, outgoing) = mpsc::channel(4);
        let fed = async {
            let sent = send_pieces(&pieces, blocking(|| message.encode_to_vec())).await;
            drop(pieces);
            sent
        };
        let (ended, sent) = tokio::join!(self.stream(&address, outgoing, || ()), fed);
        match &ended {
            Ok(()) => info!(self.logger, "snapshot sent"; "to" => &address, "bytes" => message.encoded_len()),
            Err(error) => info!(self.logger, "cannot send a snapshot"; "to" => &address, "error" => error.message()),
        }
        self.report(|reports| reports.snapshot(message.to, sent && ended.is_ok()));
    }

    /// One stream, until the other side ends it or there is nothing more to send.
    async fn stream(
        &self,
        address: &str,
        pieces: mpsc::Receiver<Piece>,
        connected: impl FnOnce(),
    ) -> Result<(), Status> {
        let mut client = self.connect(address).await?;
        connected();
        let mut request = Request::new(ReceiverStream::new(pieces));
        request.metadata_mut().insert(CLUSTER, self.identity.cluster_id.into());
        request.metadata_mut().insert(MEMBER, self.identity.member_id.into());
        if let Ok(own) = self.address.parse() {
            request.metadata_mut().insert(ADDRESS, own);
        }
        client.raft(request).await.map(drop)
    }

    async fn connect(&self, address: &str) -> Result<MembersClient<Channel>, Status> {
        let unreachable = |error: &dyn std::error::Error| Status::unavailable(error.to_string());
        let endpoint = self.security.endpoint(address).map_err(|error| unreachable(&error))?;
        Ok(MembersClient::new(KEEPALIVE.connect(endpoint).await.map_err(|error| unreachable(&error))?))
    }
}

/// Returns false if the stream is over.
async fn send_pieces(stream: &mpsc::Sender<Piece>, message: Vec<u8>) -> bool {
    let mut rest = Bytes::from(message);
    loop {
        let data = rest.split_to(rest.len().min(PIECE));
        let continues = !rest.is_empty();
        if stream.send(Piece { data, continues }).await.is_err() {
            return false;
        }
        if !continues {
            return true;
        }
    }
}

/// The member id and the address of a stream's sender. Earlier releases name no address.
pub(crate) fn sender(metadata: &MetadataMap) -> Option<(u64, &str)> {
    let text = |key: &str| metadata.get(key)?.to_str().ok();
    Some((text(MEMBER)?.parse().ok()?, text(ADDRESS)?))
}

/// Does a stream with this metadata come from a scheduler of this cluster?
///
/// # Errors
/// Why it is refused, for the logs on both sides.
pub(crate) fn check_sender(cluster_id: u64, metadata: &MetadataMap) -> Result<(), Status> {
    let named: Option<u64> = metadata.get(CLUSTER).and_then(|value| value.to_str().ok()?.parse().ok());
    match named {
        Some(named) if named == cluster_id => Ok(()),
        Some(other) => Err(Status::failed_precondition(format!(
            "the stream comes from a scheduler of cluster {other}, but this scheduler belongs to cluster {cluster_id}"
        ))),
        None => Err(Status::failed_precondition("the stream carries no cluster id")),
    }
}
