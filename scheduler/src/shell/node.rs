//! The running scheduler: its member of the group, the state while it leads, and what all services share.
//!
//! State machine and oracle stand behind a mutex each, so that timestamps do not wait for other state. Both are loaded when the first client of a session
//! asks, and are of no use after it: see [`crate::group`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use parking_lot::MappedMutexGuard;
use proto::pdpb;
use slog::{Logger, error, warn};
use storage::Engine;
use tokio::sync::watch;
use tonic::{Code, Response, Status};

use super::access::{Loaded, QUEUE_TIMEOUT, SharedCluster};
use super::clock::Clock;
use super::config::EtcdQuota;
use super::ext::clocks::ClusterTime;
use super::ext::etcd::EtcdState;
use super::http::{Counters, History, LoadHistory};
use super::lanes::Lanes;
use super::replica::Replica;
use super::reply::Reply;
use super::streams::HeartbeatStreams;
use crate::group::{ELECTION_TICKS, Member, Replicated, TICK_MS};
use crate::state::{self, Error, FAR_AHEAD_MS, Options, Result};

/// The longest that an election takes if there is a majority: the longest timeout, and some more.
const ELECTION: Duration = Duration::from_millis(5 * ELECTION_TICKS as u64 * TICK_MS / 2);

/// After its start a scheduler waits for the stores so long, if it has to: they find it again within a second.
const REPORT_WAIT_MS: u64 = 10_000;

/// How this scheduler presents itself to clients.
#[derive(Debug, Clone)]
pub struct Identity {
    /// A name, not empty; clients of etcd's protocol require one.
    pub name: String,
    /// `host:port` at which clients and stores reach it.
    pub advertise_addr: String,
}

impl Identity {
    /// As clients get it. The id is that of the group's member.
    pub(crate) fn to_wire(&self, scheme: &str, member_id: u64) -> pdpb::Member {
        let urls = vec![format!("{scheme}://{}", self.advertise_addr)];
        pdpb::Member {
            name: self.name.clone(),
            member_id,
            client_urls: urls.clone(),
            peer_urls: urls,
            binary_version: proto::format::versioned(env!("CARGO_PKG_VERSION")),
            git_hash: program::version().to_owned(),
            ..Default::default()
        }
    }
}

/// The state machine, whose changes go through the group's log.
pub(crate) type Cluster<E> = state::Cluster<Replicated<E>>;
type TimestampOracle<E> = state::TimestampOracle<Replicated<E>>;

/// See the module's documentation.
pub(crate) struct Node<E: Engine> {
    /// This scheduler, as clients get it.
    pub(crate) own: pdpb::Member,
    pub(crate) cluster_id: u64,
    pub(super) options: Options,
    pub(super) location_labels: state::LocationLabels,
    pub(crate) replica: Arc<Replica<E>>,
    pub(crate) logger: Logger,
    /// Becomes true when the process stops; streams end then.
    pub(crate) stop: watch::Receiver<bool>,
    pub(crate) time: ClusterTime,
    pub(crate) heartbeat_streams: HeartbeatStreams,
    pub(crate) counters: Counters,
    pub(crate) history: History,
    pub(crate) load: parking_lot::Mutex<LoadHistory>,
    pub(super) lanes: Arc<Lanes>,
    pub(super) cluster: SharedCluster<E>,
    pub(super) oracle: Loaded<TimestampOracle<E>>,
    /// The last session in which enough stores were found to have reported.
    reported_session: AtomicU64,
    /// The small etcd, which nothing else waits for.
    pub(crate) etcd: EtcdState<E>,
    /// People have heard that the clock is wrong, or was.
    is_clock_doubted: Once,
}

impl<E: Engine> Node<E> {
    pub(crate) fn new(
        own: pdpb::Member,
        cluster_id: u64,
        options: Options,
        replica: Arc<Replica<E>>,
        clock: Arc<dyn Clock>,
        stop: watch::Receiver<bool>,
        logger: Logger,
    ) -> Self {
        Self {
            time: ClusterTime::new(own.member_id, clock, logger.clone()),
            own,
            cluster_id,
            options: Options { new_cluster_id: None, ..options },
            location_labels: state::LocationLabels::default(),
            cluster: SharedCluster::new(replica.clone()),
            replica,
            logger,
            stop,
            heartbeat_streams: HeartbeatStreams::default(),
            counters: Counters::new(),
            history: History::default(),
            load: Default::default(),
            lanes: Arc::default(),
            oracle: Loaded::default(),
            reported_session: AtomicU64::new(0),
            etcd: EtcdState::new(EtcdQuota::default()),
            is_clock_doubted: Once::new(),
        }
    }

    fn lock_oracle(&self) -> Result<MappedMutexGuard<'_, TimestampOracle<E>>> {
        self.in_session(&self.oracle, QUEUE_TIMEOUT, |engine| {
            let mut oracle = TimestampOracle::load(engine)?;
            oracle.set_sync_time(self.sync_ms());
            Ok(oracle)
        })
    }

    /// How long the group's syncs have recently taken.
    pub(super) fn sync_ms(&self) -> u64 {
        u64::from(self.replica.with_member(|member| member.sync_ticks())) * TICK_MS
    }

    /// The cluster time, in milliseconds since the Unix epoch.
    pub(crate) fn now_ms(&self) -> u64 {
        self.time.now_ms()
    }

    pub(crate) fn timestamp(&self, count: u32) -> Result<pdpb::Timestamp> {
        let mut oracle = self.lock_oracle()?;
        // Read behind the lock, so that times come in order.
        let now_ms = self.time.earliest_ms();
        let timestamp = oracle.generate(count, now_ms)?;
        self.counters.timestamps.inc_by(u64::from(count));
        let ahead_ms = (timestamp.physical as u64).saturating_sub(now_ms);
        if ahead_ms > FAR_AHEAD_MS {
            self.is_clock_doubted.call_once(|| {
                warn!(self.logger, "timestamps are far ahead of the system clock and cannot go back; check the clock";
                    "ahead_seconds" => ahead_ms / 1000);
            });
        }
        Ok(timestamp)
    }

    /// Right after a start: have the stores told which timestamps they have taken, and what their clocks show?
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`] if they have not; those of [`with_cluster`](Self::with_cluster).
    pub(crate) fn check_store_reports(&self) -> Result<()> {
        if self.time.uptime_ms() < REPORT_WAIT_MS {
            let session = self.replica.session()?;
            if self.reported_session.load(Ordering::Relaxed) != session {
                self.look_up(|cluster| cluster.check_stores_reported())?;
                self.reported_session.store(session, Ordering::Relaxed);
            }
        }
        if self.session_awaiting_clocks()?.is_some() {
            self.look_up(|cluster| self.check_clock_reports(cluster))?;
        }
        Ok(())
    }

    /// After a store's heartbeat: once enough stores have reported, later leaders need not wait for them again.
    pub(crate) fn on_store_report(&self, cluster: &Cluster<E>) {
        if cluster.check_stores_reported().is_ok() {
            self.replica.with_member(Member::mark_state_current);
        }
    }

    /// Counts a request as a ping if its header names a store of this cluster.
    pub(crate) fn note_ping(&self, header: Option<&pdpb::RequestHeader>) {
        let is_ping = |header: &&pdpb::RequestHeader| {
            header.cluster_id == self.cluster_id && header.caller_component == proto::STORE_COMPONENT
        };
        if let Some(header) = header.filter(is_ping) {
            self.replica.with_member(|member| member.record_ping(header.sender_id));
        }
    }

    /// A store has taken this timestamp.
    ///
    /// # Errors
    /// As [`state::TimestampOracle::note`].
    pub(crate) fn note_timestamp(&self, taken: u64) -> Result<()> {
        self.lock_oracle()?.note(taken, self.now_ms())
    }

    /// A safe point never goes back, and transactions that began before it are ended. One from the future would end all of them, for ever.
    pub(crate) fn check_safe_point(&self, cluster: &mut Cluster<E>, safe_point: u64) -> Result<()> {
        self.check_clock_reports(cluster)?;
        let now = self.timestamp(1)?;
        let newest = storage::mvcc::timestamp(now.physical as u64, now.logical as u64);
        match safe_point > newest {
            true => Err(Error::InvalidRequest {
                reason: format!("the safe point {safe_point} is in the future: the newest timestamp is {newest}"),
            }),
            false => Ok(()),
        }
    }

    /// Waits for an election that may be under way: official clients that hear of no leader pause for a second before they ask again.
    pub(crate) async fn await_leader(&self) {
        let mut view = self.replica.view();
        // If it takes longer, there is no majority, and that is the answer.
        let _ = tokio::time::timeout(ELECTION, view.wait_for(|view| view.leader_id != 0)).await;
    }

    /// All schedulers, and the one that answers clients, as far as this one knows.
    pub(crate) fn members(&self) -> (Vec<pdpb::Member>, Option<pdpb::Member>) {
        let view = self.replica.view().borrow().clone();
        let mut members = (*view.members).clone();
        // Others may not have heard yet where this one is now.
        members.insert(self.own.member_id, self.own.clone());
        // One that cannot reach the others may lead no more without knowing it. One that cannot write is still named,
        // so that clients learn the cause from it.
        let leads = view.leader_id != self.own.member_id || view.failure.is_some() || self.replica.session().is_ok();
        let leader = members.get(&view.leader_id).filter(|_| leads).cloned();
        (members.into_values().collect(), leader)
    }

    /// Is a scheduler there, as far as this one can tell?
    pub(crate) fn hears(&self, member_id: u64) -> bool {
        member_id == self.own.member_id || self.replica.hears(member_id)
    }

    /// Is this request meant for this cluster? 0 = the client does not know yet.
    pub(crate) fn check_cluster(&self, header: Option<&pdpb::RequestHeader>) -> std::result::Result<(), Status> {
        match header.map_or(0, |header| header.cluster_id) {
            0 => Ok(()),
            asked if asked == self.cluster_id => Ok(()),
            asked => Err(Status::failed_precondition(format!(
                "mismatched cluster id: the request is for cluster {asked}, this scheduler belongs to cluster {}",
                self.cluster_id
            ))),
        }
    }

    /// The header of an answer.
    pub(crate) fn header(&self, error: Option<&Error>) -> Option<pdpb::ResponseHeader> {
        let error = error.map(|error| pdpb::Error { r#type: error.kind() as i32, message: error.to_string() });
        Some(pdpb::ResponseHeader { cluster_id: self.cluster_id, error })
    }

    /// Carries one call out on the state machine. Refusals travel in the answer's header, as clients expect; a failing disk is a gRPC
    /// error, and so is a scheduler that does not lead.
    pub(crate) fn answer<R: Reply>(
        &self,
        header: Option<&pdpb::RequestHeader>,
        call: impl FnOnce(&mut Cluster<E>) -> Result<R>,
    ) -> std::result::Result<Response<R>, Status> {
        self.check_cluster(header)?;
        self.reply(self.with_cluster(call))
    }

    /// [`Node::answer`] through [`Node::with_deferred_commit`].
    pub(crate) fn answer_deferred<R: Reply>(
        &self,
        header: Option<&pdpb::RequestHeader>,
        call: impl FnOnce(&mut Cluster<E>) -> Result<R>,
    ) -> std::result::Result<Response<R>, Status> {
        self.check_cluster(header)?;
        self.reply(self.with_deferred_commit(call))
    }

    /// [`Node::answer`] through [`Node::look_up`].
    pub(crate) fn answer_lookup<R: Reply>(
        &self,
        header: Option<&pdpb::RequestHeader>,
        call: impl FnOnce(&mut Cluster<E>) -> Result<R>,
    ) -> std::result::Result<Response<R>, Status> {
        self.check_cluster(header)?;
        self.reply(self.look_up(call))
    }

    /// The response for the result of a call.
    pub(crate) fn reply<R: Reply>(&self, result: Result<R>) -> std::result::Result<Response<R>, Status> {
        let (mut reply, header) = match result {
            Ok(reply) => (reply, self.header(None)),
            Err(error) => (R::default(), self.refuse(&error)?),
        };
        reply.set_header(header);
        Ok(Response::new(reply))
    }

    /// The header of an answer that says why a call was refused.
    pub(crate) fn refuse(&self, error: &Error) -> std::result::Result<Option<pdpb::ResponseHeader>, Status> {
        match error {
            Error::Storage(cause) => Err(self.broken(cause)),
            // Clients try again by themselves, and a moment later the stores will have reported.
            Error::StoresNotHeard { .. } => Err(Status::unavailable(error.to_string())),
            refusal => {
                self.raise_alarm(refusal);
                Ok(self.header(Some(refusal)))
            }
        }
    }

    /// Says loudly what somebody has to look at.
    pub(crate) fn raise_alarm(&self, refusal: &Error) {
        if refusal.is_alarming() {
            error!(self.logger, "conflicting region metadata, request rejected"; "reason" => %refusal);
        }
    }

    /// The gRPC status for a disk that fails, or a scheduler that does not lead. For the latter clients look for a text.
    pub(crate) fn broken(&self, cause: &storage::Error) -> Status {
        if let storage::Error::Region(refusal) = cause {
            return Status::unavailable(refusal.message.clone());
        }
        error!(self.logger, "storage failed"; "error" => %cause);
        self.replica.report_error(cause);
        // Another member takes over from a full one, so the client should retry.
        let is_full = matches!(cause, storage::Error::DiskFull { .. });
        Status::new(
            if is_full { Code::Unavailable } else { Code::Internal },
            format!("the scheduler's storage failed: {cause}"),
        )
    }
}
