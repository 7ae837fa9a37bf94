//! Etcd's protocol on the scheduler's port, around [`crate::ext::etcd`].
//!
//! | service | answered by |
//! |---|---|
//! | KV, Watch, Lease, Lock, Election; PD's MetaStorage | the scheduler that leads; the others pass calls and streams on to it (`to_leader.rs`) |
//! | serializable reads of KV; Cluster, Maintenance, Auth | whoever is asked, but a linearizable `MemberList` is for the leader (`route.rs`) |
//!
//! While a scheduler leads, one task commits the writes (`commits.rs`), and another ends expired leases.

mod answers;
mod backup_records;
mod commits;
mod concurrency;
mod health_records;
mod kv;
mod lease;
mod links;
mod local;
mod meta_storage;
mod route;
mod subscriptions;
mod tidb_version;
mod to_leader;
mod usage;
mod watch;

use std::sync::{Arc, Mutex, PoisonError};

use prost::Message;
use proto::etcdserverpb::{self, ResponseHeader};
use proto::{v3electionpb, v3lockpb};
use storage::Engine;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use self::answers::{AnswerMemory, Taken};
pub(crate) use self::commits::keep_committing;
use self::commits::{Leading, STOPPED, Signals};
pub(crate) use self::lease::end_leases;
pub(crate) use self::links::Links;
use self::subscriptions::Subscriptions;
pub(crate) use self::to_leader::{ToLeader, remote_address};
use crate::ext::etcd::{self, Deadlines, MAX_REQUEST_BYTES, Refusal, SerializableReader, Usage};
use crate::group::Replicated;
use crate::shell::access::Loaded;
use crate::shell::config::EtcdQuota;
use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::quota::{Client, Quota};
use crate::shell::replica::blocking;
use crate::state::{Error, Result};

/// Most bytes of a message: those of a request, and some around it.
pub(crate) const MAX_MESSAGE_BYTES: usize = MAX_REQUEST_BYTES + (512 << 10);
/// Bytes of memory that the watches of all clients may take.
const WATCH_BYTES: usize = 128 << 20;

type Etcd<E> = etcd::Etcd<Replicated<E>>;

/// Implements the services.
pub(crate) struct EtcdService<E: Engine>(pub(crate) Arc<Node<E>>);

/// What a scheduler has in memory of it.
pub(crate) struct EtcdState<E> {
    loaded: Loaded<Leading<E>>,
    signals: Signals,
    /// Apart from `loaded`, which only a leader has.
    local: Mutex<SerializableReader>,
    /// Those of the loaded state, and its session.
    deadlines: Loaded<Deadlines>,
    usage: Loaded<Usage>,
    pub(crate) quota: EtcdQuota,
    subscriptions: Arc<Subscriptions>,
    contenders: concurrency::Contenders,
    watch_quota: Quota,
    answers: AnswerMemory,
}

impl<E> EtcdState<E> {
    pub(crate) fn new(quota: EtcdQuota) -> Self {
        Self {
            loaded: Loaded::default(),
            signals: Signals::default(),
            local: Mutex::default(),
            deadlines: Loaded::default(),
            usage: Loaded::default(),
            quota,
            subscriptions: Arc::default(),
            contenders: concurrency::Contenders::default(),
            watch_quota: Quota::new(WATCH_BYTES),
            answers: AnswerMemory::new(quota.bytes()),
        }
    }
}

/// An answer with a header.
trait Answer: Message {
    fn header(&mut self) -> &mut Option<ResponseHeader>;
}

macro_rules! answers {
    ($package:ident: $($answer:ident),* $(,)?) => {
        $(impl Answer for $package::$answer {
            fn header(&mut self) -> &mut Option<ResponseHeader> {
                &mut self.header
            }
        })*
    };
}

answers!(
    etcdserverpb:
    AlarmResponse,
    AuthStatusResponse,
    CompactionResponse,
    DeleteRangeResponse,
    LeaseGrantResponse,
    LeaseKeepAliveResponse,
    LeaseLeasesResponse,
    LeaseRevokeResponse,
    LeaseTimeToLiveResponse,
    MemberListResponse,
    PutResponse,
    RangeResponse,
    StatusResponse,
    TxnResponse,
    WatchResponse,
);
answers!(v3electionpb: CampaignResponse, LeaderResponse, ProclaimResponse, ResignResponse);
answers!(v3lockpb: LockResponse, UnlockResponse);

impl<E: Engine> Node<E> {
    /// The error as etcd's clients know it.
    fn refuse_etcd(&self, error: Error) -> Status {
        match error {
            Error::Etcd(refusal) => refuse(refusal),
            Error::Storage(storage::Error::Region(cause)) => Status::unavailable(match &*cause {
                // This is how etcd reports a proposal that may still be applied.
                cause if cause.undetermined_result.is_some() => "etcdserver: request timed out",
                cause if cause.not_leader.is_some() => "etcdserver: leader changed",
                cause => &cause.message,
            }),
            Error::Storage(cause) => self.broken(&cause),
            error @ Error::InvalidRequest { .. } => Status::invalid_argument(error.to_string()),
            error => Status::internal(error.to_string()),
        }
    }

    /// A header with the newest committed revision, for a response that does not lock the state.
    fn etcd_header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.etcd.subscriptions.revision(), ..ResponseHeader::default() })
    }

    /// Fills in what the state does not know of itself.
    fn complete<A: Answer>(&self, mut answer: A) -> A {
        let header = answer.header().get_or_insert_default();
        (header.cluster_id, header.member_id) = (self.cluster_id, self.own.member_id);
        header.raft_term = self.replica.view().borrow().term;
        answer
    }

    /// Waits until this scheduler cannot answer any more. Returns what clients are told: they ask another one, or
    /// again.
    async fn deposed(&self) -> Status {
        let (mut stop, mut view) = (self.stop.clone(), self.replica.view());
        tokio::select! {
            _ = view.wait_for(|view| !view.leads) => Status::unavailable("etcdserver: leader changed"),
            _ = stop.wait_for(|stopped| *stopped) => Status::unavailable(STOPPED),
        }
    }

    /// Responds with the result of [`Node::read_etcd`].
    async fn answer_read<A: Answer>(
        &self,
        lane: Lane,
        client: Client,
        call: impl FnOnce(&mut Etcd<E>, u64) -> Result<A>,
    ) -> std::result::Result<Response<A>, Status> {
        self.read_etcd(lane, |etcd, now_ms| self.within_quota(etcd, client, |etcd| call(etcd, now_ms))).await
    }

    /// Responds with the result of [`Node::write_etcd`].
    async fn answer_write<A: Answer>(
        &self,
        lane: Lane,
        client: Client,
        call: impl FnOnce(&mut Etcd<E>, u64) -> Result<A>,
    ) -> std::result::Result<Response<A>, Status> {
        self.write_etcd(lane, |etcd, now_ms| self.within_quota(etcd, client, |etcd| call(etcd, now_ms))).await
    }

    fn within_quota<A: Answer>(
        &self,
        etcd: &mut Etcd<E>,
        client: Client,
        call: impl FnOnce(&mut Etcd<E>) -> Result<A>,
    ) -> Result<Response<A>> {
        let room = self.etcd.answers.largest(client);
        etcd.limit_answers(room);
        let answer = call(etcd).map_err(|error| self.etcd.answers.finalize(error, room))?;
        let taken = self.etcd.answers.take(client, answer.encoded_len());
        Ok(self.respond(answer, taken))
    }

    /// Answers from what this member has applied. `read` also gets the number of bytes that the response may take.
    fn answer_locally<A: Answer>(
        &self,
        client: Client,
        read: impl FnOnce(&mut SerializableReader, usize) -> Result<A>,
    ) -> std::result::Result<Response<A>, Status> {
        // The first read loads the whole history.
        let outcome = blocking(|| {
            if let Some(outdated) = self.replica.with_member(|member| member.outdated_error()) {
                return Err(outdated.into());
            }
            let mut local = self.etcd.local.lock().unwrap_or_else(PoisonError::into_inner);
            local.catch_up(&self.replica.engine.snapshot())?;
            let room = self.etcd.answers.largest(client);
            let answer = read(&mut local, room).map_err(|error| self.etcd.answers.finalize(error, room))?;
            let taken = self.etcd.answers.take(client, answer.encoded_len());
            Ok(self.respond(answer, taken))
        });
        outcome.map_err(|error| self.refuse_etcd(error))
    }

    fn respond<A: Answer>(&self, answer: A, taken: Option<Taken>) -> Response<A> {
        let mut response = Response::new(self.complete(answer));
        taken.map(|taken| response.extensions_mut().insert(taken));
        response
    }
}

/// Clients compare etcd's whole text, so the cause goes into the metadata.
pub(crate) fn too_many_requests(cause: &str) -> Status {
    const TEXT: &str = "etcdserver: too many requests";
    let mut status = Status::resource_exhausted(TEXT);
    if let Ok(cause) = MetadataValue::try_from(cause.trim_start_matches(TEXT).trim_start_matches(": ")) {
        status.metadata_mut().insert("tinykv-cause", cause);
    }
    status
}

pub(crate) fn refuse(refusal: Refusal) -> Status {
    let status = match refusal {
        Refusal::EmptyKey
        | Refusal::KeyNotFound
        | Refusal::ValueProvided
        | Refusal::LeaseProvided
        | Refusal::InvalidSort
        | Refusal::TooManyOperations
        | Refusal::DuplicateKey
        | Refusal::TooLarge => Status::invalid_argument,
        Refusal::Compacted | Refusal::FutureRevision | Refusal::TtlTooLarge => Status::out_of_range,
        Refusal::NoSpace => Status::resource_exhausted,
        Refusal::TooManyLeases | Refusal::TooManyAnswers => return too_many_requests(&refusal.to_string()),
        Refusal::LeaseNotFound => Status::not_found,
        Refusal::LeaseExists => Status::failed_precondition,
    };
    status(refusal.to_string())
}
