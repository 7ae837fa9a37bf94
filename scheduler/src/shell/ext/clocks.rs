//! The scheduler's copy of the cluster time, and the service `healthpb.Clocks` through which members vote on it.
//!
//! Owner: the [`Node`]. A follower reports its wall clock as a store does, so it has the agreed time before it leads.
//! Invariant: until a majority has confirmed the time, timestamps and GC go by the earliest clock that was reported,
//! because neither can be taken back.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use client::clock::{MemberClock, Owner, Reading};
use client::{Endpoints, SchedulerClient};
use proto::healthpb::clocks_server::Clocks;
use proto::healthpb::{CompareClocksRequest, CompareClocksResponse};
use proto::pdpb;
use security::Security;
use slog::Logger;
use storage::Engine;
use tonic::{Request, Response, Status};

use crate::ext::clocks::LeaderClocks;
use crate::group::engine::unavailable;
use crate::shell::clock::Clock;
use crate::shell::node::{Cluster, Node};
use crate::state::{Error, Result};

/// How often a leader counts the vote by itself, and a follower looks for a leader.
const INTERVAL: Duration = Duration::from_millis(250);

/// The clocks of one scheduler.
pub(crate) struct ClusterTime {
    system: Arc<dyn Clock>,
    member: MemberClock,
    /// The monotonic time of the start.
    started_ms: u64,
    /// The earliest reported clock minus the monotonic time.
    earliest_offset_ms: AtomicI64,
    /// The last session in which the other members have had time to report.
    heard_session: AtomicU64,
}

fn read(clock: &dyn Clock) -> Reading {
    let wall_ms = clock.now_ms();
    Reading::new(clock.monotonic_ms().unwrap_or(wall_ms), wall_ms)
}

fn retry(message: &str) -> Error {
    Error::Storage(unavailable(message))
}

impl ClusterTime {
    pub(crate) fn new(member_id: u64, system: Arc<dyn Clock>, logger: Logger) -> Self {
        let clock = system.clone();
        let member = MemberClock::new(Owner::Scheduler(member_id), move || read(&*clock), logger);
        Self {
            started_ms: read(&*system).monotonic_ms,
            system,
            member,
            earliest_offset_ms: i64::MAX.into(),
            heard_session: u64::MAX.into(),
        }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.member.time().time_ms(self.monotonic_ms())
    }

    /// The time for decisions that cannot be taken back.
    pub(crate) fn earliest_ms(&self) -> u64 {
        if self.member.time().is_confirmed() {
            return self.now_ms();
        }
        self.now_ms().min(self.monotonic_ms().saturating_add_signed(self.earliest_offset_ms.load(Ordering::SeqCst)))
    }

    /// The TTL to store for a new GC hold. Fails with a retryable error while a vote on a jump of the clock is pending.
    pub(crate) fn hold_ttl(&self, seconds: i64) -> Result<i64> {
        if seconds <= 0 || seconds == i64::MAX {
            return Ok(seconds);
        }
        let pending = || retry("the scheduler's clock has jumped, and is being compared with the others; retry");
        Ok(seconds.saturating_add_unsigned(self.member.ttl_margin().ok_or_else(pending)?))
    }

    pub(crate) fn uptime_ms(&self) -> u64 {
        self.monotonic_ms().saturating_sub(self.started_ms)
    }

    fn monotonic_ms(&self) -> u64 {
        self.system.monotonic_ms().unwrap_or_else(|| self.system.now_ms())
    }

    fn votes(&self) -> bool {
        self.system.monotonic_ms().is_some()
    }
}

impl<E: Engine> Node<E> {
    /// Counts the vote with a member's report, and adopts the result.
    fn compare_clocks(&self, cluster: &mut Cluster<E>, report: &CompareClocksRequest) -> CompareClocksResponse {
        let schedulers = self.replica.view().borrow().members.clone();
        let now @ Reading { monotonic_ms, wall_ms, .. } = read(&*self.time.system);
        let cluster_ms = self.time.member.time().time_ms(monotonic_ms);
        let leader = LeaderClocks::new(self.own.member_id, monotonic_ms, wall_ms, cluster_ms);
        let vote = cluster.compare_clocks(report, leader, &schedulers);
        if self.time.votes() {
            let earliest_ms = cluster.clock_vote().earliest_ms().unwrap_or(wall_ms);
            self.time.earliest_offset_ms.store(earliest_ms.wrapping_sub(monotonic_ms) as i64, Ordering::SeqCst);
            if let Some(step_ms) = self.time.member.adopt(&vote, now) {
                cluster.on_time_step(step_ms);
            }
        }
        vote
    }

    /// The current session, if its time is unconfirmed and the other members may not have reported yet.
    pub(crate) fn session_awaiting_clocks(&self) -> Result<Option<u64>> {
        if self.time.member.time().is_confirmed() || !self.time.votes() {
            return Ok(None);
        }
        let session = self.replica.session()?;
        Ok((session != self.time.heard_session.load(Ordering::SeqCst)).then_some(session))
    }

    /// Fails with a retryable error while a new leader with an unconfirmed time waits for the other members' clocks.
    pub(crate) fn check_clock_reports(&self, cluster: &mut Cluster<E>) -> Result<()> {
        let Some(session) = self.session_awaiting_clocks()? else { return Ok(()) };
        self.compare_clocks(cluster, &CompareClocksRequest::default());
        if cluster.clock_vote().awaits_reports() {
            return Err(retry("the new scheduler leader is comparing its clock with the other members'; retry"));
        }
        self.time.heard_session.store(session, Ordering::SeqCst);
        Ok(())
    }
}

/// Takes part in the vote until the scheduler stops.
pub(crate) async fn keep_comparing<E: Engine>(node: Arc<Node<E>>, security: Security) {
    let mut stop = node.stop.clone();
    let comparing = async {
        let mut link: Option<(String, SchedulerClient)> = None;
        while node.time.votes() {
            let view = node.replica.view().borrow().clone();
            let leader = view.members.get(&view.leader_id).and_then(pdpb::Member::address).filter(|_| !view.leads);
            if link.as_ref().map(|(address, _)| address.as_str()) != leader {
                link = leader.and_then(|address| {
                    let endpoints = Endpoints::new(vec![address.to_owned()], security.clone());
                    let client = SchedulerClient::unconnected(endpoints, node.cluster_id, node.logger.clone());
                    Some((address.to_owned(), client.ok()?))
                });
            }
            if view.leads {
                let _no_longer_leads = node.look_up(|it| Ok(node.compare_clocks(it, &Default::default())));
            }
            let pause = match &link {
                Some((_, leader)) => node.time.member.compare(leader).await,
                None => INTERVAL,
            };
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        () = comparing => {}
        _ = stop.wait_for(|stopped| *stopped) => {}
    }
}

type Answer = std::result::Result<Response<CompareClocksResponse>, Status>;

/// Implements the service. Each role has its own method, so a store's certificate cannot vote for a scheduler.
pub(crate) struct ClockService<E: Engine>(pub(crate) Arc<Node<E>>);

impl<E: Engine> ClockService<E> {
    fn report(&self, report: &CompareClocksRequest) -> Answer {
        self.0.answer_lookup(report.header.as_ref(), |cluster| Ok(self.0.compare_clocks(cluster, report)))
    }
}

#[tonic::async_trait]
impl<E: Engine> Clocks for ClockService<E> {
    async fn get_time(&self, request: Request<CompareClocksRequest>) -> Answer {
        self.0.check_cluster(request.get_ref().header.as_ref())?;
        let counts = self.0.time.member.confirmation().cloned().unwrap_or_default();
        let (header, token, time_ms) = (self.0.header(None), self.0.time.monotonic_ms(), self.0.now_ms());
        Ok(Response::new(CompareClocksResponse { header, token, time_ms, ..counts }))
    }

    async fn report_store_clock(&self, request: Request<CompareClocksRequest>) -> Answer {
        self.report(&CompareClocksRequest { member_id: 0, ..request.into_inner() })
    }

    async fn report_scheduler_clock(&self, request: Request<CompareClocksRequest>) -> Answer {
        self.report(&CompareClocksRequest { store_id: 0, ..request.into_inner() })
    }
}
