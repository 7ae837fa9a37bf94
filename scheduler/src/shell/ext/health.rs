//! `healthpb.Health`, and the driver of [`crate::ext::health`].
//!
//! Owner: the request handlers, and one task that ticks. Invariant: every view of the problems gets the state through
//! [`Node::with_health`], so all show the same list.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::healthpb::health_server::Health;
use proto::healthpb::{
    CanStopRequest, CheckReadyRequest, GetHealthRequest, GetHealthResponse, RedundancyResponse, ReportHealthRequest,
    ReportHealthResponse, ReportLoadRequest, ReportReplicasRequest,
};
use proto::pdpb::RequestHeader;
use storage::Engine;
use tonic::{Request, Response, Status};

use crate::ext::health::{HealthProblem, Observations, TICK_MS, schedulers};
use crate::group::reach;
use crate::group::transfer::Obstacle;
use crate::shell::node::{Cluster, Node};
use crate::shell::replica::{CORRUPTION_REMEDY, blocking};
use crate::shell::reply::Reply;
use crate::state::{Error, Result};

type Answer<T> = std::result::Result<Response<T>, Status>;

/// `CanStop` looks for new reports this often, and this many times. Stores report every second, and a caller waits for
/// three.
const REPORT_POLL: Duration = Duration::from_millis(100);
const REPORT_POLLS: usize = 18;

/// Implements the service.
pub(crate) struct HealthService<E: Engine>(pub(crate) Arc<Node<E>>);

#[tonic::async_trait]
impl<E: Engine> Health for HealthService<E> {
    async fn report_load(&self, request: Request<ReportLoadRequest>) -> Answer<ReportHealthResponse> {
        let ReportLoadRequest { header, report } = request.into_inner();
        self.0.check_cluster(header.as_ref())?;
        let report = report.unwrap_or_default();
        let registered = self.0.look_up(|cluster| cluster.stores().get_live(report.store_id).map(drop));
        self.0.reply(registered.map(|()| {
            let now_ms = self.0.now_ms();
            self.0.load.lock().add_report(&report, now_ms);
            ReportHealthResponse::default()
        }))
    }

    async fn report_health(&self, request: Request<ReportHealthRequest>) -> Answer<ReportHealthResponse> {
        let ReportHealthRequest { header, report } = request.into_inner();
        self.0.answer_lookup(header.as_ref(), |cluster| {
            cluster.report_health(report.unwrap_or_default())?;
            Ok(ReportHealthResponse::default())
        })
    }

    async fn get_health(&self, request: Request<GetHealthRequest>) -> Answer<GetHealthResponse> {
        self.0.check_cluster(request.get_ref().header.as_ref())?;
        let response = |problems: Vec<HealthProblem>| GetHealthResponse {
            problems: problems.iter().map(HealthProblem::to_wire).collect(),
            ..Default::default()
        };
        let result = self.0.with_health(|cluster, problems| GetHealthResponse {
            store_states: cluster.store_states().into_iter().map(|(id, state)| (id, state.to_owned())).collect(),
            ..response(problems)
        });
        // A caller without a header has already searched for a leader in vain. Others retry during an election.
        let causes = || if request.get_ref().header.is_none() { self.0.known_faults() } else { self.0.outage_causes() };
        self.0.reply(result.or_else(|error| causes().map(response).ok_or(error)))
    }

    async fn report_replicas(&self, request: Request<ReportReplicasRequest>) -> Answer<ReportHealthResponse> {
        let ReportReplicasRequest { header, report, .. } = request.into_inner();
        self.0.answer_lookup(header.as_ref(), |cluster| {
            cluster.report_replicas(report.unwrap_or_default())?;
            Ok(ReportHealthResponse::default())
        })
    }

    async fn can_stop(&self, request: Request<CanStopRequest>) -> Answer<RedundancyResponse> {
        let CanStopRequest { header, ids, are_schedulers, .. } = request.into_inner();
        self.0.check_cluster(header.as_ref())?;
        let ids = Vec::from_iter(BTreeSet::from_iter(ids));
        let obstacle =
            if are_schedulers { self.scheduler_obstacle(&ids).await } else { self.store_obstacle(&ids).await };
        self.0.reply(obstacle.map(redundancy_response))
    }

    async fn check_ready(&self, request: Request<CheckReadyRequest>) -> Answer<RedundancyResponse> {
        let CheckReadyRequest { header, store_id, .. } = request.into_inner();
        self.0.answer_lookup(header.as_ref(), |cluster| cluster.ready_obstacle(store_id).map(redundancy_response))
    }
}

fn redundancy_response(obstacle: Option<String>) -> RedundancyResponse {
    let mut response = RedundancyResponse::default();
    response.obstacle = obstacle.unwrap_or_default();
    response
}

/// Both answers rest on messages that arrive after the request, so a member that has just crashed does not count.
impl<E: Engine> HealthService<E> {
    async fn store_obstacle(&self, ids: &[u64]) -> Result<Option<String>> {
        let since = self.0.look_up(|cluster| Ok(cluster.report_mark()))?;
        for _ in 0..REPORT_POLLS {
            tokio::time::sleep(REPORT_POLL).await;
            if self.0.look_up(|cluster| Ok(cluster.have_all_reported(since)))? {
                break;
            }
        }
        self.0.look_up(|cluster| cluster.stop_obstacle(ids, since))
    }

    async fn scheduler_obstacle(&self, ids: &[u64]) -> Result<Option<String>> {
        let (members, _) = self.0.look_up(|_| Ok(())).map(|()| self.0.members())?;
        if let Some(id) = ids.iter().find(|id| members.iter().all(|member| member.member_id != **id)) {
            return Err(Error::invalid(Obstacle::Unknown(*id).to_string()));
        }
        // By then, the responses from before the request have expired.
        tokio::time::sleep(Duration::from_millis(reach::REPORT_MS) + REPORT_POLL).await;
        Ok(self.0.replica.with_member(|member| member.stop_obstacle(ids))?)
    }
}

impl<E: Engine> Node<E> {
    /// Like [`Node::answer`], for a response that shows the problems.
    pub(crate) fn answer_with_health<R: Reply>(
        &self,
        header: Option<&RequestHeader>,
        show: impl FnOnce(&Cluster<E>, Vec<HealthProblem>) -> R,
    ) -> Answer<R> {
        self.check_cluster(header)?;
        self.reply(self.with_health(show))
    }

    fn scheduler_problems(&self) -> Vec<HealthProblem> {
        self.replica.with_member(|group| {
            let members = group.view().members;
            members
                .iter()
                .flat_map(|(&id, member)| schedulers::problems_of(member, &group.status_of(id), group.is_lagging(id)))
                .collect()
        })
    }

    /// If this scheduler cannot serve, and knows no other leader: the faults that explain it.
    pub(crate) fn outage_causes(&self) -> Option<Vec<HealthProblem>> {
        let has_failed = self.replica.view().borrow().failure.is_some();
        if has_failed { self.known_faults() } else { None }
    }

    /// The faults of all members as causes of an outage, unless another scheduler leads.
    fn known_faults(&self) -> Option<Vec<HealthProblem>> {
        let view = self.replica.view().borrow().clone();
        if !view.leads && view.leader_id != 0 {
            return None;
        }
        let mut problems = self.scheduler_problems();
        problems.extend(self.replica.corruption().map(|_| schedulers::unreadable(&self.own, CORRUPTION_REMEDY)));
        (!problems.is_empty()).then(|| problems.into_iter().map(schedulers::during_outage).collect())
    }

    /// Calls `show` with the state and its current problems.
    ///
    /// # Errors
    /// This scheduler is not the leader, or cannot read its state.
    pub(crate) fn with_health<R>(&self, show: impl FnOnce(&Cluster<E>, Vec<HealthProblem>) -> R) -> Result<R> {
        let mut corrupted = self.replica.with_member(|member| member.corrupted_members());
        let read = self.restore_markers().and_then(|markers| Ok((markers, self.pruning_records()?)));
        let (restore_markers, pruning_records) = match read {
            Ok(found) => found,
            Err(error @ Error::Storage(storage::Error::Region(_) | storage::Error::DiskFull { .. })) => {
                return Err(error);
            }
            // Unreadable etcd keys must not hide the other problems.
            Err(_) => {
                corrupted.insert(self.own.member_id);
                Default::default()
            }
        };
        let (members, _) = self.members();
        let observations = Observations {
            restore_markers,
            pruning_records,
            etcd_usage: self.etcd_usage(),
            scheduler_problems: self.scheduler_problems(),
            unreachable_schedulers: members.iter().filter(|it| !self.hears(it.member_id)).cloned().collect(),
            corrupted_schedulers: members.into_iter().filter(|it| corrupted.contains(&it.member_id)).collect(),
        };
        self.look_up(|cluster| {
            cluster.observe(observations);
            Ok(show(cluster, cluster.problems()))
        })
    }
}

/// Ticks the health model whenever this scheduler leads, until it stops.
pub(crate) async fn tick<E: Engine>(node: Arc<Node<E>>) {
    let mut stop = node.stop.clone();
    while tokio::time::timeout(Duration::from_millis(TICK_MS), stop.wait_for(|stopped| *stopped)).await.is_err() {
        let _not_leader = blocking(|| {
            let awaits_reports = node.look_up(|cluster| {
                cluster.tick_health();
                Ok(cluster.has_operator_awaiting_reports())
            })?;
            if !awaits_reports {
                return Ok(());
            }
            node.with_cluster(|cluster| {
                node.reconsider(cluster);
                Ok(())
            })
        });
    }
}
