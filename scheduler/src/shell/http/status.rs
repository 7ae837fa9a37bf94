//! `/status`: who this scheduler is, and if it leads, the cluster as it sees it. The page reads it every second.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use proto::EpochVersion;
use proto::metapb::{Peer, PeerRole};
use proto::pdpb::{self, OperatorStatus};
use security::expiry::Expiry;
use serde::Serialize;
use serde_json::Value;
use storage::Engine;
use storage::hex::hex;

use super::history::Load;
use super::{REGIONS, Shared, Site};
use crate::ext::health::{HealthProblem, Kind};
use crate::shell::node::Cluster;
use crate::state::{Operator, RegionInfo, StoreInfo};

/// Operators that have ended and are told.
const ENDED: usize = 40;

#[derive(Serialize)]
pub(super) struct Status {
    name: String,
    member_id: u64,
    cluster_id: u64,
    version: &'static str,
    addr: String,
    pid: u32,
    /// Only this one knows the cluster.
    leads: bool,
    /// How long the certificates of this process are good for; missing without certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_seconds_left: Option<i64>,
    schedulers: Vec<Scheduler>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterStatus>,
}

#[derive(Serialize)]
struct Scheduler {
    name: String,
    url: String,
    leads: bool,
    /// This scheduler has heard of it a moment ago. Those that do not lead hear of the leader alone.
    answers: bool,
    /// Empty for programs before 0.1.2.
    version: String,
}

#[derive(Serialize)]
struct ClusterStatus {
    /// Milliseconds since 1970.
    now_ms: u64,
    /// How many a region should have.
    replicas: u32,
    problems: Vec<Value>,
    /// The regions that serve nothing according to `problems`.
    unavailable_regions: Vec<u64>,
    /// How many others are one failure from an outage.
    regions_at_risk: usize,
    stores: Vec<StoreStatus>,
    region_count: usize,
    /// In the order of their keys; only the first of very many.
    regions: Vec<RegionStatus>,
    /// Those that run, then those that have ended, the newest first.
    operators: Vec<OperatorInfo>,
}

#[derive(Serialize)]
struct StoreStatus {
    id: u64,
    address: String,
    status_address: String,
    state: &'static str,
    /// Empty for programs before 0.1.2.
    version: String,
    labels: BTreeMap<String, String>,
    /// Bytes of its disk, as it has last said.
    capacity: u64,
    available: u64,
    /// What was asked of it: until when (milliseconds since 1970), reads a second, writes a second.
    load: Vec<(u64, f32, f32)>,
}

#[derive(Serialize)]
struct RegionStatus {
    id: u64,
    /// In hexadecimal, as the stores tell them.
    start_key: String,
    end_key: String,
    conf_ver: u64,
    /// Without the keyspace mark.
    version: u64,
    /// The name of its keyspace, or the id if that has no name.
    #[serde(skip_serializing_if = "Option::is_none")]
    keyspace: Option<String>,
    /// Rounded up.
    mib: u64,
    bytes: u64,
    keys: u64,
    /// The store that leads it; 0 = none is known.
    leader: u64,
    /// The stores with a replica.
    stores: Vec<u64>,
    /// Those whose replica has no vote, or lags behind.
    unready: Vec<u64>,
}

#[derive(Serialize)]
struct OperatorInfo {
    region: u64,
    what: String,
    why: String,
    by: &'static str,
    /// `running`, `done`, or how else it has ended.
    state: &'static str,
    begun_ms: u64,
    ended_ms: u64,
}

pub(super) async fn show<E: Engine>(State(site): Shared<E>) -> Json<Status> {
    let node = &site.node;
    let now_ms = node.now_ms();
    let cluster = node.with_health(|cluster, problems| cluster_status(cluster, &problems, &site, now_ms)).ok();
    let (members, leader) = node.members();
    let leader_id = leader.map_or(0, |leader| leader.member_id);
    let scheduler = |member: pdpb::Member| Scheduler {
        url: url(&member).to_owned(),
        leads: member.member_id == leader_id,
        answers: node.hears(member.member_id),
        name: member.name,
        version: member.git_hash,
    };
    let schedulers: Vec<Scheduler> = members.into_iter().map(scheduler).collect();
    Json(Status {
        name: node.own.name.clone(),
        member_id: node.own.member_id,
        cluster_id: node.cluster_id,
        version: program::version(),
        addr: node.own.address().unwrap_or_default().to_owned(),
        pid: std::process::id(),
        leads: cluster.is_some(),
        certificate_seconds_left: site.security.expiry().map(Expiry::seconds_left),
        schedulers,
        cluster,
    })
}

/// A problem with the fields `what` and `heals`, which are released.
fn problem_status(problem: &HealthProblem) -> Value {
    let mut status = super::problems::to_json(problem);
    status["what"] = problem.cause.as_str().into();
    status["heals"] = problem.heals().into();
    status
}

/// Where a scheduler's pages are.
pub(super) fn url(member: &pdpb::Member) -> &str {
    member.client_urls.first().map_or("", String::as_str)
}

fn cluster_status<E: Engine>(
    cluster: &Cluster<E>,
    problems: &[HealthProblem],
    site: &Site<E>,
    now_ms: u64,
) -> ClusterStatus {
    let stores = cluster.store_states();
    let outages = problems.iter().filter(|problem| problem.kind.is_leaderless() || problem.kind == Kind::RegionClosed);
    let all = cluster.stores().iter().filter(|store| !store.is_tombstone());
    ClusterStatus {
        now_ms,
        replicas: cluster.config().max_peer_count,
        problems: problems.iter().map(problem_status).collect(),
        unavailable_regions: outages.flat_map(|problem| problem.regions().iter().take(REGIONS)).copied().collect(),
        regions_at_risk: cluster.regions_at_risk().len(),
        stores: all.map(|store| store_status(store, &stores, site.node.history.of(store.meta.id))).collect(),
        region_count: cluster.regions().len(),
        regions: cluster.regions().iter().take(REGIONS).map(|region| region_status(cluster, region)).collect(),
        operators: operators(cluster),
    }
}

fn store_status(store: &StoreInfo, states: &BTreeMap<u64, &'static str>, load: Vec<Load>) -> StoreStatus {
    let stats = store.stats.as_ref();
    StoreStatus {
        id: store.meta.id,
        address: store.meta.address.clone(),
        status_address: store.meta.status_address.clone(),
        state: states.get(&store.meta.id).copied().unwrap_or_default(),
        version: store.meta.git_hash.clone(),
        labels: store.meta.labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect(),
        capacity: stats.map_or(0, |stats| stats.capacity),
        available: stats.map_or(0, |stats| stats.available),
        load: load.into_iter().map(|load| (load.until_ms, load.reads, load.writes)).collect(),
    }
}

fn region_status<E: Engine>(cluster: &Cluster<E>, region: &RegionInfo) -> RegionStatus {
    let name = |id| cluster.keyspace_by_id(id).map_or_else(|| format!("(id {id})"), |keyspace| keyspace.name.clone());
    let (meta, epoch) = (&region.meta, region.epoch());
    let lags = |peer: &&Peer| region.pending_peers.iter().any(|pending| pending.id == peer.id);
    let is_unready = |peer: &&Peer| peer.role() == PeerRole::Learner || lags(peer);
    RegionStatus {
        id: meta.id,
        start_key: hex(&meta.start_key),
        end_key: hex(&meta.end_key),
        conf_ver: epoch.conf_ver,
        version: EpochVersion::new(epoch.version).without_keyspace(),
        keyspace: proto::keyspace::of_region(meta).map(name),
        mib: region.approximate_size.into(),
        bytes: cluster.region_bytes(region),
        keys: region.approximate_keys,
        leader: region.leader.map_or(0, |leader| leader.store_id),
        stores: meta.peers.iter().map(|peer| peer.store_id).collect(),
        unready: meta.peers.iter().filter(is_unready).map(|peer| peer.store_id).collect(),
    }
}

fn operators<E: Engine>(cluster: &Cluster<E>) -> Vec<OperatorInfo> {
    let is_running = |(_, operator): &(u64, &Operator)| operator.status == OperatorStatus::Running;
    let info = |(region, operator): (u64, &Operator)| OperatorInfo {
        region,
        what: operator.kind.to_string(),
        why: operator.why.clone(),
        by: operator.author.name(),
        state: match operator.status {
            OperatorStatus::Running => "running",
            OperatorStatus::Success => "done",
            OperatorStatus::Timeout => "timed out",
            OperatorStatus::Cancel => "impossible",
            OperatorStatus::Replace => "replaced",
        },
        begun_ms: operator.begun_ms,
        ended_ms: operator.ended_ms,
    };
    let running = cluster.operators().filter(is_running);
    running.chain(cluster.operators().filter(|operator| !is_running(operator)).take(ENDED)).map(info).collect()
}
