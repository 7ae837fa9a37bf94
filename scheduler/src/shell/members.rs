//! `memberpb.Members`, the service through which schedulers are one group, and the other side of it: how this scheduler becomes a member, and
//! stays one that the others find.

use std::time::Duration;

use bytes::BytesMut;
use client::{Endpoints, SchedulerClient};
use prost::Message as _;
use proto::memberpb::members_server::Members;
use proto::memberpb::{Done, JoinRequest, JoinResponse, Piece, RemoveRequest, RemoveResponse};
use proto::memberpb::{TransferLeaderRequest, TransferLeaderResponse};
use proto::pdpb;
use raft_core::eraftpb::{Message, MessageType};
use security::Security;
use slog::{Logger, info, warn};
use std::sync::Arc;
use storage::Engine;
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status, Streaming};

use super::error::{Error, Result};
use super::first_start;
use super::node::Node;
use super::transport::{check_sender, sender};
use crate::group::engine::{not_leading, undetermined};
use crate::group::transfer::Obstacle;
use crate::group::{Identity, Member, Progress, Refused, TICK_MS};

/// A change of the members that takes longer is asked for again by whoever wants it. Less than a call of our clients may take.
const PATIENCE: Duration = Duration::from_millis(2500);
/// How long a leadership transfer waits for its target to respond and catch up, as after an election or a restart.
const TRANSFER_WAIT: Duration = Duration::from_millis(1500);
/// The pause between two attempts to join the group.
const JOIN_RETRY: Duration = Duration::from_millis(250);
/// How often a scheduler looks whether the others know it.
const CHECK: Duration = Duration::from_secs(5);
/// The largest Raft message, which is a snapshot of the whole state. This is protobuf's own limit.
const MAX_MESSAGE_BYTES: usize = 2 << 30;

/// Implements the service.
pub(crate) struct MemberService<E: Engine>(pub(crate) Arc<Node<E>>);

impl<E: Engine> MemberService<E> {
    /// Rejects a scheduler that could misread the cluster's state.
    fn check_format(&self, member: &pdpb::Member) -> std::result::Result<(), Status> {
        let found = proto::format::of_version(&member.binary_version);
        if found >= proto::format::CURRENT {
            return Ok(());
        }
        let needed = self.0.with_cluster(|cluster| Ok(cluster.cluster_format()));
        match needed.map_err(|error| Status::unavailable(error.to_string()))? {
            needed if found < needed => Err(Status::failed_precondition(format!(
                "this scheduler supports data format {found}, but the cluster has format {needed}; run the same version \
                 of tinykv-scheduler as the other schedulers"
            ))),
            _ => Ok(()),
        }
    }

    /// Rejects a stream from a second process that runs as the same member. With `learns`, adopts the sender's address.
    fn admit(&self, sender: Option<(u64, &str)>, learns: bool) -> std::result::Result<(), Status> {
        let Some((member_id, address)) = sender else { return Ok(()) };
        if !self.0.replica.with_member(|member| member.admit_sender(member_id, address)) {
            return Err(Status::failed_precondition(format!("scheduler {member_id} is running at another address")));
        }
        if learns {
            self.0.replica.transport.learn_address(member_id, address);
        }
        Ok(())
    }

    /// Rejects a scheduler whose id or address a running one has. One that has just stopped is waited out.
    async fn check_no_rival(&self, candidate: &pdpb::Member, is_new: bool) -> std::result::Result<(), Status> {
        let deadline = self.0.replica.with_member(|member| member.rival_deadline());
        while self.0.replica.current_session().is_some()
            && let Some(rival) = self.0.replica.with_member(|member| member.rival_of(candidate, is_new, &self.0.own))
        {
            if self.0.replica.with_member(|member| member.has_passed(deadline)) {
                return Err(Status::failed_precondition(rival));
            }
            tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
        }
        self.0.replica.current_session().map(drop).ok_or_else(|| Status::unavailable(Refused::NotLeading.to_string()))
    }

    /// Asks for a change of the members until it is done.
    async fn change(
        &self,
        ask: impl Fn(&mut Member<E>) -> std::result::Result<Progress, Refused>,
    ) -> std::result::Result<(), Status> {
        let deadline = Instant::now() + PATIENCE;
        let (mut view, mut is_proposed) = (self.0.replica.view(), false);
        loop {
            let asked = self.0.replica.drive(|member, _| ask(member));
            is_proposed |= asked == Ok(Progress::Pending);
            let refused = match asked {
                Ok(Progress::Done) => return Ok(()),
                Ok(Progress::Pending) => None,
                Err(Refused::NotLeading) if is_proposed => return Err(self.0.broken(&undetermined(&not_leading()))),
                Err(Refused::NotLeading) => return Err(Status::unavailable(Refused::NotLeading.to_string())),
                // Who runs is not known at every moment.
                Err(refused @ Refused::Needed(_)) => Some(refused),
                Err(refused) => return Err(Status::failed_precondition(refused.to_string())),
            };
            // The view does not signal all progress, such as that of the log.
            let _unchanged = timeout(Duration::from_millis(TICK_MS), view.changed()).await;
            if Instant::now() >= deadline {
                return Err(match refused {
                    Some(refused) => Status::failed_precondition(refused.to_string()),
                    None => Status::unavailable("the membership change is still in progress: try again"),
                });
            }
        }
    }
}

#[tonic::async_trait]
impl<E: Engine> Members for MemberService<E> {
    async fn raft(&self, request: Request<Streaming<Piece>>) -> std::result::Result<Response<Done>, Status> {
        check_sender(self.0.cluster_id, request.metadata())?;
        let (metadata, _, mut pieces) = request.into_parts();
        let sender = sender(&metadata);
        self.admit(sender, true)?;
        let mut stop = self.0.stop.clone();
        let mut message = BytesMut::new();
        loop {
            let piece = tokio::select! {
                _ = stop.wait_for(|stopped| *stopped) => return Err(Status::unavailable("the scheduler is stopping")),
                piece = pieces.message() => piece?,
            };
            let Some(Piece { data, continues }) = piece else { return Ok(Response::new(Done {})) };
            if message.len() + data.len() > MAX_MESSAGE_BYTES {
                return Err(Status::resource_exhausted("the Raft message exceeds the limit of 2 GiB"));
            }
            message.extend_from_slice(&data);
            if !continues {
                let whole = Message::decode(std::mem::take(&mut message).freeze());
                let whole = whole.map_err(|error| Status::invalid_argument(error.to_string()))?;
                if whole.to != self.0.own.member_id {
                    let (wanted, own) = (whole.to, self.0.own.member_id);
                    return Err(Status::failed_precondition(format!(
                        "the message is for member {wanted}, and this is member {own}"
                    )));
                }
                // An outdated record from the log may have replaced the address since the stream opened.
                let learns = matches!(whole.msg_type(), MessageType::MsgHeartbeat | MessageType::MsgRequestPreVote);
                self.admit(sender, learns)?;
                self.0.replica.step(whole);
            }
        }
    }

    async fn join(&self, request: Request<JoinRequest>) -> std::result::Result<Response<JoinResponse>, Status> {
        let JoinRequest { header, member, is_new } = request.into_inner();
        self.0.check_cluster(header.as_ref())?;
        let member = member.filter(|member| member.member_id != 0 && member.address().is_some());
        let member = member.ok_or_else(|| Status::invalid_argument("a scheduler needs an id and an address"))?;
        self.check_format(&member)?;
        self.check_no_rival(&member, is_new).await?;
        self.change(|group| group.register(&member, is_new)).await?;
        Ok(Response::new(JoinResponse { header: self.0.header(None), members: self.0.members().0 }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> std::result::Result<Response<RemoveResponse>, Status> {
        let RemoveRequest { header, member_id } = request.into_inner();
        self.0.check_cluster(header.as_ref())?;
        let begun = std::sync::atomic::AtomicBool::new(false);
        let remove = |group: &mut Member<E>| match group.remove(member_id) {
            Err(Refused::Unknown(_)) if begun.load(std::sync::atomic::Ordering::Relaxed) => Ok(Progress::Done),
            result => {
                begun.fetch_or(result.is_ok(), std::sync::atomic::Ordering::Relaxed);
                result
            }
        };
        self.change(remove).await?;
        Ok(Response::new(RemoveResponse { header: self.0.header(None) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> std::result::Result<Response<TransferLeaderResponse>, Status> {
        let TransferLeaderRequest { header, member_id } = request.into_inner();
        self.0.check_cluster(header.as_ref())?;
        let deadline = Instant::now() + TRANSFER_WAIT;
        loop {
            match self.0.replica.drive(|member, _| member.transfer_leadership(member_id)) {
                Ok(()) => return Ok(Response::new(TransferLeaderResponse { header: self.0.header(None) })),
                Err(obstacle @ Obstacle::NotLeading) => return Err(Status::unavailable(obstacle.to_string())),
                Err(Obstacle::Unresponsive(_) | Obstacle::Lagging(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
                }
                Err(obstacle) => return Err(Status::failed_precondition(obstacle.to_string())),
            }
        }
    }
}

/// An id for a member that nobody has had before.
pub(crate) fn new_id() -> u64 {
    rand::random_range(1..=u64::MAX)
}

/// Makes a scheduler with an empty disk a member of the group that one of `endpoints` belongs to. Returns the others.
///
/// # Errors
/// [`Error::Join`]: it is refused, or an endpoint is not a scheduler.
pub(crate) async fn join_group(
    endpoints: Endpoints,
    member: impl Fn(u64) -> pdpb::Member,
    progress: &first_start::Progress,
    logger: &Logger,
) -> Result<(Identity, Vec<pdpb::Member>)> {
    let client = retry_join(progress, logger, || SchedulerClient::connect(endpoints.clone(), logger.clone())).await?;
    progress.set_role(None);
    let identity = Identity { cluster_id: client.cluster_id(), member_id: new_id() };
    info!(logger, "joining the scheduler group"; "cluster_id" => identity.cluster_id, "member" => identity.member_id);
    let member = member(identity.member_id);
    let members = retry_join(progress, logger, || client.join_schedulers(member.clone(), true)).await?;
    Ok((identity, members))
}

/// Repeats a step for as long as the group is unreachable, has no leader, or is changing its members.
async fn retry_join<T, F: Future<Output = client::Result<T>>>(
    progress: &first_start::Progress,
    logger: &Logger,
    step: impl Fn() -> F,
) -> Result<T> {
    loop {
        match step().await {
            Err(error) if error.is_retryable() => {
                info!(logger, "waiting for the scheduler"; "error" => %error);
                progress.set_reason(format!("waiting to join the other schedulers: {error}"));
            }
            result => return result.map_err(|error| Error::Join { reason: error.to_string() }),
        }
        tokio::time::sleep(JOIN_RETRY).await;
    }
}

/// Sees to it that the group knows this member and its address, as long as the process runs.
///
/// # Errors
/// [`Error::Join`]: it was removed.
pub(crate) async fn stay_known<E: Engine>(node: Arc<Node<E>>, join: Vec<String>, security: Security) -> Result<()> {
    let mut view = node.replica.view();
    let mut checks_join = !join.is_empty();
    loop {
        let now = view.borrow_and_update().clone();
        let is_known = now.members.get(&node.own.member_id) == Some(&node.own);
        let others = || {
            let members = now.members.values().filter(|member| member.member_id != node.own.member_id);
            let addresses = members.filter_map(pdpb::Member::address).map(str::to_owned).chain(join.iter().cloned());
            Endpoints::new(addresses.collect(), security.clone())
        };
        if now.leads && !is_known {
            // What hinders it now is tried again.
            drop(node.replica.drive(|member, _| member.register(&node.own, false)));
        } else if node.replica.with_member(|member| member.is_outdated()) {
            // It must not take the record from the original, which may only be down.
            node.replica.transport.announce(&join);
            if now.leader_id == 0 && was_removed(&node, others()).await {
                return Err(Error::Join { reason: Refused::Removed(node.own.member_id).to_string() });
            }
        } else if !now.leads && (!is_known || now.leader_id == 0) {
            node.replica.transport.announce(&join);
            match tell_others(&node, others()).await {
                Ok(members) => node.replica.know(&members),
                Err(client::Error::Status { code: tonic::Code::FailedPrecondition, message, .. }) => {
                    return Err(Error::Join { reason: message });
                }
                Err(error) => warn!(node.logger, "cannot register with the other schedulers"; "error" => %error),
            }
        }
        if checks_join {
            let has_warned = warn_of_other_clusters(&node, Endpoints::new(join.clone(), security.clone())).await;
            // A sole member keeps checking, because the schedulers that it was meant to join may be down.
            checks_join = !has_warned && now.members.len() <= 1;
        }
        tokio::time::sleep(CHECK).await;
    }
}

/// Logs the `--join` addresses that belong to another cluster, and returns whether there are any. The scheduler keeps
/// running, because the other one may be the one that lost its data.
async fn warn_of_other_clusters<E: Engine>(node: &Node<E>, join: Endpoints) -> bool {
    let Ok(client) = SchedulerClient::unconnected(join, node.cluster_id, node.logger.clone()) else { return false };
    let foreign = client.foreign_endpoints().await;
    for (address, other) in &foreign {
        warn!(
            node.logger,
            "ignoring a --join address of another cluster: if this scheduler or that one lost its data and created a \
             new cluster, stop it, move its data directory aside, and start it with --join; otherwise correct --join";
            "address" => address.as_str(), "its_cluster_id" => *other, "own_cluster_id" => node.cluster_id
        );
    }
    !foreign.is_empty()
}

/// Whether the others have a leader, and no longer list this member.
async fn was_removed<E: Engine>(node: &Node<E>, others: Endpoints) -> bool {
    let Ok(client) = SchedulerClient::unconnected(others, node.cluster_id, node.logger.clone()) else { return false };
    let is_other = |member: &pdpb::Member| member.member_id != node.own.member_id;
    client.get_members().await.is_ok_and(|(members, leader)| leader.is_some() && members.iter().all(is_other))
}

async fn tell_others<E: Engine>(node: &Node<E>, others: Endpoints) -> client::Result<Vec<pdpb::Member>> {
    let client = SchedulerClient::unconnected(others, node.cluster_id, node.logger.clone())?;
    // It has been a member since before it got its identity. If it is none now it was removed, and asking as a new one would undo that.
    client.join_schedulers(node.own.clone(), false).await
}

#[cfg(test)]
mod tests {
    use proto::pdpb::pd_server::Pd;

    use super::*;
    use crate::shell::{self, ServeOptions, clock::SystemClock, pd::PdService, server};
    use crate::{group, state};

    #[tokio::test(start_paused = true)]
    async fn a_scheduler_lists_its_group_before_its_first_snapshot() {
        let options = ServeOptions {
            identity: shell::Identity { name: "new".into(), advertise_addr: "127.0.0.1:0".into() },
            state: state::Options { new_cluster_id: None, max_peer_count: 3, schedule: state::MANUAL },
            clock: Arc::new(SystemClock),
            security: Security::default(),
            join: Vec::new(),
        };
        let (_stop, stopped) = tokio::sync::watch::channel(false);
        let (engine, log) = (storage::MemEngine::new(), Logger::root(slog::Discard, slog::o!()));
        group::join(&engine, Identity { cluster_id: 7, member_id: 2 }).unwrap();
        let (node, _threads) =
            server::open(engine, &options, Default::default(), &Default::default(), stopped, &log).await.unwrap();
        let members = [pdpb::Member { member_id: 1, ..Default::default() }, node.own.clone()];
        node.replica.know(&members);
        let response = PdService(node).get_members(Request::new(pdpb::GetMembersRequest::default())).await.unwrap();
        assert_eq!(response.into_inner().members, members);
    }

    #[tokio::test(start_paused = true)]
    async fn joining_waits_for_a_silent_group_but_not_for_an_invalid_address() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let logger = Logger::root(slog::Discard, slog::o!());
        let progress = first_start::Progress::default();
        let join = |address: String| join_group(vec![address].into(), |_| pdpb::Member::default(), &progress, &logger);
        let waiting = join(silent.local_addr().unwrap().to_string());
        assert!(tokio::time::timeout(Duration::from_secs(120), waiting).await.is_err());
        assert!(matches!(join("no port".to_owned()).await, Err(Error::Join { .. })));
    }
}
