//! Decides whether a scheduler with an empty data directory creates the cluster or joins it.
//!
//! Owner: the start-up task; the server's gate reads its [`Progress`]. Invariants: with `initial-schedulers`, only the
//! first of them creates a cluster, and only after all others have responded, in one round, that they are empty and
//! wait to join. A scheduler that has found a cluster no longer responds so. Nothing is stored before the decision.
//!
//! The probe is `GetMembers`, to which a member of any release responds, even without a quorum. An empty scheduler
//! rejects it with its [`Role`] in the metadata. An older one names no role, which counts as silence.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::pdpb::GetMembersRequest;
use proto::pdpb::pd_client::PdClient;
use security::Security;
use slog::{Logger, info, warn};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::codegen::http::HeaderMap;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// The metadata key that marks a probe, and holds the role in its response.
const PROBE: &str = "tinykv-first-start";
/// Longer than a starting scheduler delays a request.
const PROBE_TIMEOUT: Duration = Duration::from_secs(6);
const PAUSE: Duration = Duration::from_millis(250);
/// Schedulers that are started together find each other within this time, without a warning.
const QUIET: Duration = Duration::from_secs(2);

/// What an empty scheduler does if there is no cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Creator,
    Joiner,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Creator => "creator",
            Self::Joiner => "joiner",
        }
    }
}

/// What a starting scheduler reports. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// Set while it is empty and knows of no cluster.
    role: Arc<Mutex<Option<Role>>>,
    reason: Arc<Mutex<Option<String>>>,
}

impl Progress {
    pub(super) fn set_role(&self, role: Option<Role>) {
        *self.role.lock() = role;
    }

    pub(super) fn set_reason(&self, reason: String) {
        *self.reason.lock() = Some(reason);
    }

    /// Why `/ready` fails.
    pub(super) fn obstacle(&self) -> String {
        let default = "loading the state, or waiting for the other schedulers";
        format!("starting: {}", self.reason.lock().as_deref().unwrap_or(default))
    }

    /// The response to a request with these headers, if it is a probe and this scheduler is empty.
    pub(super) fn respond_to_probe(&self, headers: &HeaderMap) -> Option<Status> {
        let role = headers.get(PROBE).and_then(|_| *self.role.lock())?;
        let mut status = Status::unavailable("this scheduler has no cluster yet");
        status.metadata_mut().insert(PROBE, MetadataValue::from_static(role.name()));
        Some(status)
    }
}

/// The result of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Peer {
    HasCluster,
    Empty(Role),
    Unknown(String),
}

/// How an empty scheduler proceeds.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Create,
    /// Join through these addresses.
    Join(Vec<String>),
}

/// Probes the `others` until their responses permit a decision.
pub(super) async fn wait_for_decision(
    role: Role,
    others: &[String],
    security: &Security,
    progress: &Progress,
    logger: &Logger,
) -> Decision {
    let start = Instant::now();
    loop {
        let probes = others.iter().cloned().map(|address| {
            let security = security.clone();
            async move {
                let peer = timeout(PROBE_TIMEOUT, probe(&address, &security)).await;
                (address, peer.unwrap_or_else(|_| Peer::Unknown(format!("no response within {PROBE_TIMEOUT:?}"))))
            }
        });
        let mut peers = probes.collect::<JoinSet<_>>().join_all().await;
        peers.sort_by_key(|(address, _)| others.iter().position(|other| other == address));
        match decide(role, &peers) {
            Ok(decision) => {
                progress.set_role(None);
                if decision == Decision::Create {
                    info!(logger, "creating a cluster: all initial schedulers are empty");
                }
                return decision;
            }
            Err(reason) => {
                if start.elapsed() >= QUIET {
                    warn!(logger, "waiting for the other schedulers"; "reason" => &reason);
                }
                progress.set_reason(reason);
            }
        }
        sleep(PAUSE).await;
    }
}

/// The decision after one round of probes, or the reason to wait.
fn decide(role: Role, peers: &[(String, Peer)]) -> Result<Decision, String> {
    if peers.iter().any(|(_, peer)| *peer == Peer::HasCluster) {
        // An empty scheduler would delay each request.
        let members = peers.iter().filter(|(_, peer)| !matches!(peer, Peer::Empty(_)));
        return Ok(Decision::Join(members.map(|(address, _)| address.clone()).collect()));
    }
    let cause = |(address, peer): &(String, Peer)| match peer {
        Peer::Unknown(cause) => Some(format!("{address}: {cause}")),
        Peer::HasCluster | Peer::Empty(_) => None,
    };
    let causes: Vec<_> = peers.iter().filter_map(cause).collect();
    if !causes.is_empty() {
        let remedy = "Start all initial schedulers with this release, and check DNS, the network and the certificates";
        return Err(format!("cannot tell whether a cluster exists: {}. {remedy}", causes.join("; ")));
    }
    let remedy = "give all schedulers the same initial-schedulers, each spelled like its advertise-addr";
    match (role, peers.iter().find(|(_, peer)| *peer == Peer::Empty(Role::Creator))) {
        (Role::Creator, None) => Ok(Decision::Create),
        (Role::Creator, Some((address, _))) => Err(format!("{address} would create a cluster too; {remedy}")),
        (Role::Joiner, Some((address, _))) => Err(format!("waiting for {address} to create the cluster")),
        (Role::Joiner, None) => Err(format!("all schedulers wait to join; {remedy}, and do not set join")),
    }
}

/// The leader of another group of this cluster, if one of the `others` knows one. A scheduler that believes that it is
/// alone asks before it serves: its directory may be from before the others joined, or one of several recovered ones.
pub(super) async fn rival_leader(cluster_id: u64, own: &str, others: &[String], security: &Security) -> Option<String> {
    let asked = others.iter().filter_map(|address| security.endpoint(address).ok()).map(|endpoint| async move {
        let mut client = PdClient::new(endpoint.connect_lazy());
        let members = timeout(QUIET, client.get_members(GetMembersRequest::default())).await.ok()?.ok()?.into_inner();
        let leader = members.leader.filter(|_| members.header.is_some_and(|header| header.cluster_id == cluster_id))?;
        leader.address().map(str::to_owned)
    });
    asked.collect::<JoinSet<_>>().join_all().await.into_iter().flatten().find(|address| address != own)
}

async fn probe(address: &str, security: &Security) -> Peer {
    let channel = match security.endpoint(address) {
        Ok(endpoint) => endpoint.connect_lazy(),
        Err(error) => return Peer::Unknown(error.to_string()),
    };
    let mut request = Request::new(GetMembersRequest::default());
    request.metadata_mut().insert(PROBE, MetadataValue::from_static("probe"));
    let Err(status) = PdClient::new(channel).get_members(request).await else { return Peer::HasCluster };
    let is_named = |role: &Role| status.metadata().get(PROBE).is_some_and(|name| name == role.name());
    if let Some(role) = [Role::Creator, Role::Joiner].into_iter().find(is_named) {
        return Peer::Empty(role);
    }
    // The message of a transport error omits its cause.
    let cause = std::iter::successors(status.source(), |error| (*error).source()).last();
    Peer::Unknown(cause.map_or_else(|| format!("{:?}: {}", status.code(), status.message()), ToString::to_string))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_creator_creates_and_only_if_all_others_wait_to_join() {
        let joiner = Peer::Empty(Role::Joiner);
        let states = [joiner.clone(), Peer::Empty(Role::Creator), Peer::HasCluster, Peer::Unknown("DNS".to_owned())];
        for role in [Role::Creator, Role::Joiner] {
            for (b, c) in states.iter().flat_map(|b| states.iter().map(move |c| (b, c))) {
                let decision = decide(role, &[("b:1".to_owned(), b.clone()), ("c:1".to_owned(), c.clone())]);
                let expected = ((role, b, c) == (Role::Creator, &joiner, &joiner), [b, c].contains(&&Peer::HasCluster));
                let found = (decision == Ok(Decision::Create), matches!(decision, Ok(Decision::Join(_))));
                assert_eq!(found, expected, "{role:?}, {b:?}, {c:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_accepts_and_never_responds_decides_nothing() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (others, security) = ([silent.local_addr().unwrap().to_string()], Security::default());
        let (progress, logger) = (Progress::default(), Logger::root(slog::Discard, slog::o!()));
        let waiting = wait_for_decision(Role::Creator, &others, &security, &progress, &logger);
        assert!(timeout(Duration::from_secs(300), waiting).await.is_err());
        assert!(progress.obstacle().contains(&others[0]), "{}", progress.obstacle());
    }
}
