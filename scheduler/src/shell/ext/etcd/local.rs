//! What every scheduler answers by itself: `etcdserverpb.Cluster`, `Maintenance` and `Auth`.

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::auth_server::Auth;
use proto::etcdserverpb::cluster_server::Cluster;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, AuthStatusRequest, AuthStatusResponse, AuthenticateRequest,
    AuthenticateResponse, Member, MemberListRequest, MemberListResponse, ResponseHeader, StatusRequest, StatusResponse,
};
use proto::pdpb;
use storage::{Cf, Engine};
use tonic::{Request, Response, Status};

use super::{Answer, EtcdService};
use crate::ext::etcd::{Usage, newest_revision};
use crate::ext::health::etcd::full_quota;
use crate::state::Error;

/// The newest etcd whose behaviour is tested. From this version on, Kubernetes relies on progress notifications for
/// consistent reads from its cache, and for streaming lists; see `tests/grpc/etcd/progress.rs`.
const PROTOCOL_VERSION: &str = "3.5.13";

impl<E: Engine> EtcdService<E> {
    fn local<A: Answer>(&self, mut answer: A) -> Result<Response<A>, Status> {
        let revision = newest_revision(self.0.replica.engine.clone()).map_err(|error| match error {
            Error::Storage(cause) => self.0.broken(&cause),
            error => Status::internal(error.to_string()),
        })?;
        *answer.header() = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        Ok(Response::new(self.0.complete(answer)))
    }
}

#[tonic::async_trait]
impl<E: Engine> Cluster for EtcdService<E> {
    async fn member_list(&self, request: Request<MemberListRequest>) -> Result<Response<MemberListResponse>, Status> {
        if request.get_ref().linearizable {
            self.0.replica.session().map_err(|cause| self.0.refuse_etcd(cause.into()))?;
        }
        let learners = self.0.replica.view().borrow().learners.clone();
        let to_etcd = |member: pdpb::Member| Member {
            id: member.member_id,
            name: member.name,
            peer_ur_ls: member.peer_urls,
            client_ur_ls: member.client_urls,
            is_learner: learners.contains(&member.member_id),
        };
        let members = self.0.members().0.into_iter().map(to_etcd).collect();
        self.local(MemberListResponse { members, ..MemberListResponse::default() })
    }
}

#[tonic::async_trait]
impl<E: Engine> Maintenance for EtcdService<E> {
    /// Unlike etcd's, the alarm is not stored: it lasts exactly as long as the quota is full.
    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let AlarmRequest { action, alarm, .. } = request.into_inner();
        let usage = self.0.etcd_usage();
        let is_selected = matches!(AlarmType::try_from(alarm), Ok(AlarmType::None | AlarmType::Nospace));
        let alarms = match (AlarmAction::try_from(action), usage.and_then(full_quota).filter(|_| is_selected)) {
            (Ok(AlarmAction::Get | AlarmAction::Deactivate), None) => Vec::new(),
            (Ok(AlarmAction::Get), Some(_)) => {
                vec![AlarmMember { member_id: self.0.own.member_id, alarm: AlarmType::Nospace.into() }]
            }
            (Ok(AlarmAction::Deactivate), Some(full)) => {
                let message = format!("NOSPACE ends by itself once there is space. {} {}", full.cause, full.remedy);
                return Err(Status::failed_precondition(message));
            }
            // In etcd an alarm stops writes, and the caller would rely on that.
            (Ok(AlarmAction::Activate) | Err(_), _) => {
                return Err(Status::unimplemented(
                    "AlarmRequest.action must be GET or DEACTIVATE: only a full quota raises an alarm",
                ));
            }
        };
        self.local(AlarmResponse { alarms, ..AlarmResponse::default() })
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let view = self.0.replica.view().borrow().clone();
        let usage = self.0.etcd_usage();
        let estimate = || self.0.replica.engine.approximate_size(Cf::Default, None, None);
        let bytes = usage.map_or_else(estimate, |usage| Ok(usage.used as u64));
        // Tools divide by the size.
        let bytes = bytes.map_err(|cause| self.0.broken(&cause))?.max(1) as i64;
        let alarm =
            usage.is_some_and(Usage::is_full).then(|| format!("memberID:{} alarm:NOSPACE", self.0.own.member_id));
        self.local(StatusResponse {
            version: PROTOCOL_VERSION.to_owned(),
            db_size: bytes,
            db_size_in_use: bytes,
            errors: Vec::from_iter(alarm),
            leader: view.leader_id,
            raft_term: view.term,
            raft_index: view.applied,
            raft_applied_index: view.applied,
            is_learner: view.learners.contains(&self.0.own.member_id),
            ..StatusResponse::default()
        })
    }
}

#[tonic::async_trait]
impl<E: Engine> Auth for EtcdService<E> {
    async fn auth_status(&self, _: Request<AuthStatusRequest>) -> Result<Response<AuthStatusResponse>, Status> {
        self.local(AuthStatusResponse { enabled: false, auth_revision: 1, ..AuthStatusResponse::default() })
    }

    /// Certificates say who somebody is. Clients with a name and a password go on without them when they hear this.
    async fn authenticate(&self, _: Request<AuthenticateRequest>) -> Result<Response<AuthenticateResponse>, Status> {
        Err(Status::failed_precondition("etcdserver: authentication is not enabled"))
    }
}
