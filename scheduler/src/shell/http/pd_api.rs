//! `/pd/api/v1`: what official tools ask the scheduler of a TiKV cluster, in the shapes that they expect (`tikv/pd`: `server/api`, `pkg/response`).
//! Operators are started with `tinykv-ctl`, not here.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{OriginalUri, Path, State};
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router};
use proto::metapb::{Peer, PeerRole, Store};
use proto::pdpb::{Member, OperatorStatus, StoreStats};
use serde_json::{Value, json};
use storage::Engine;
use storage::hex::hex;

use super::region_scan::RegionScan;
use super::{Shared, Site, checkers, from_cluster, label_rules, resolved_ts};
use crate::shell::node::Cluster;
use crate::shell::pd::CLUSTER_VERSION;
use crate::state::{Error, RegionInfo, Result, StoreInfo};

/// What a path answers about the cluster. The number is the id in the path, 0 if there is none.
type Look<E> = fn(&Cluster<E>, u64) -> Result<Value>;

pub(super) fn routes<E: Engine>() -> Router<Arc<Site<E>>> {
    let about = |look: Look<E>| {
        get(move |State(site): Shared<E>, OriginalUri(uri): OriginalUri, id: Option<Path<u64>>| async move {
            from_cluster(&site.node, &uri, |cluster| look(cluster, id.map_or(0, |Path(id)| id)).map(Json))
        })
    };
    Router::new()
        .route("/ping", get(|| async {}))
        .route("/version", get(|| async { Json(json!({ "version": version() })) }))
        .route("/status", get(|| async { Json(json!({ "version": version(), "git_hash": "", "build_ts": "" })) }))
        .route("/health", get(health::<E>))
        .route("/members", get(members::<E>))
        .route("/leader", get(leader::<E>))
        .route(
            "/cluster",
            about(|cluster, _| Ok(json!({ "id": cluster.cluster_id(), "max_peer_count": replicas(cluster) }))),
        )
        .route("/cluster/status", about(|cluster, _| Ok(json!({ "is_initialized": !cluster.regions().is_empty() }))))
        .route(
            "/config",
            about(|cluster, _| Ok(json!({ "schedule": schedule(cluster), "replication": replication(cluster) }))),
        )
        .route("/config/schedule", about(|cluster, _| Ok(schedule(cluster))))
        .route("/config/replicate", about(|cluster, _| Ok(replication(cluster))))
        .route("/config/cluster-version", get(|| async { Json(CLUSTER_VERSION) }))
        // Placement rules are not known here; an SQL layer takes this for none.
        .route("/config/placement-rule", get(|| async { Json(json!([])) }))
        .nest("/config/region-label", label_rules::routes())
        .route("/checker/{name}", get(checkers::show::<E>).post(checkers::pause::<E>))
        .route("/min-resolved-ts", get(resolved_ts::of_scope::<E>))
        .route("/min-resolved-ts/{id}", get(resolved_ts::of_store::<E>))
        .route("/stores", about(|cluster, _| Ok(stores(cluster))))
        .route("/store/{id}", about(|cluster, id| Ok(store(cluster, cluster.stores().get(id)?, name(cluster, id)))))
        .route("/regions", about(|cluster, _| Ok(regions(cluster.regions().iter()))))
        .route("/regions/key", get(scan_regions::<E>))
        .route("/regions/count", about(|cluster, _| Ok(json!({ "count": cluster.regions().len() }))))
        .route(
            "/regions/store/{id}",
            about(|cluster, id| {
                cluster.stores().get(id)?;
                Ok(regions(
                    cluster.regions().iter().filter(|region| region.meta.peers.iter().any(|peer| peer.store_id == id)),
                ))
            }),
        )
        .route(
            "/region/id/{id}",
            about(|cluster, id| cluster.regions().get(id).map(region).ok_or(Error::UnknownRegion { region_id: id })),
        )
        .route("/operators", about(|cluster, _| Ok(operators(cluster))))
}

/// The release of TiKV whose protocol is spoken.
fn version() -> String {
    format!("v{CLUSTER_VERSION}")
}

async fn health<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri) -> Response {
    let health = |member: Member| {
        let health = site.node.hears(member.member_id);
        json!({ "name": member.name, "member_id": member.member_id, "client_urls": member.client_urls, "health": health })
    };
    // Only the one that leads hears of all others.
    from_cluster(&site.node, &uri, |_| Ok(Json(site.node.members().0.into_iter().map(health).collect::<Value>())))
}

async fn members<E: Engine>(State(site): Shared<E>) -> Json<Value> {
    let (members, leader) = site.node.members();
    let members: Vec<Value> = members.iter().map(member).collect();
    let (header, leader) = (json!({ "cluster_id": site.node.cluster_id }), leader.as_ref().map(member));
    Json(json!({ "header": header, "members": members, "leader": leader, "etcd_leader": leader }))
}

async fn leader<E: Engine>(State(site): Shared<E>) -> Json<Option<Value>> {
    Json(site.node.members().1.as_ref().map(member))
}

fn member(member: &Member) -> Value {
    json!({
        "name": member.name,
        "member_id": member.member_id,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "binary_version": version(),
    })
}

fn replicas<E: Engine>(cluster: &Cluster<E>) -> u32 {
    cluster.config().max_peer_count
}

fn schedule<E: Engine>(cluster: &Cluster<E>) -> Value {
    let schedule = cluster.schedule();
    json!({
        "max-store-down-time": format!("{}s", schedule.max_store_down_seconds),
        "leader-schedule-limit": schedule.leaders_at_a_time,
        "region-schedule-limit": schedule.replicas_at_a_time,
        "replica-schedule-limit": schedule.replicas_at_a_time,
    })
}

fn replication<E: Engine>(cluster: &Cluster<E>) -> Value {
    let labels = cluster.location_labels().keys().join(",");
    json!({ "max-replicas": replicas(cluster), "location-labels": labels, "enable-placement-rules": "false" })
}

fn stores<E: Engine>(cluster: &Cluster<E>) -> Value {
    let states = cluster.store_states();
    let name = |store: &StoreInfo| states.get(&store.meta.id).copied().unwrap_or_default();
    let there = cluster.stores().iter().filter(|store| !store.is_tombstone());
    let stores: Vec<Value> = there.map(|info| store(cluster, info, name(info))).collect();
    json!({ "count": stores.len(), "stores": stores })
}

fn name<E: Engine>(cluster: &Cluster<E>, store_id: u64) -> &'static str {
    cluster.store_states().get(&store_id).copied().unwrap_or_default()
}

fn store<E: Engine>(cluster: &Cluster<E>, info: &StoreInfo, state_name: &str) -> Value {
    let Store { id, address, status_address, version, labels, state, last_heartbeat, .. } = info.to_wire();
    let labels: Vec<Value> = labels.iter().map(|label| json!({ "key": label.key, "value": label.value })).collect();
    let StoreStats { capacity, available, used_size, .. } = info.stats.clone().unwrap_or_default();
    let load = cluster.regions().load_of(id);
    json!({
        "store": {
            "id": id, "address": address, "status_address": status_address, "version": version, "labels": labels,
            "state": state, "state_name": state_name, "last_heartbeat": last_heartbeat,
        },
        "status": {
            "capacity": size(capacity), "available": size(available), "used_size": size(used_size),
            "leader_count": load.leader_count, "leader_size": load.leader_size,
            "region_count": load.region_count, "region_size": load.region_size,
            "pending_peer_count": load.pending_count,
        },
    })
}

/// Such as 1.5GiB.
fn size(bytes: u64) -> String {
    let (mut number, mut units) = (bytes as f64, ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"].iter());
    let mut unit = units.next();
    while number >= 1024.0 {
        (number, unit) = (number / 1024.0, units.next());
    }
    format!("{}{}", (number * 100.0).round() / 100.0, unit.copied().unwrap_or_default())
}

async fn scan_regions<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri) -> Response {
    from_cluster(&site.node, &uri, |cluster| {
        let RegionScan { key, end_key, limit } = RegionScan::parse(uri.query().unwrap_or_default())?;
        Ok(Json(regions(cluster.regions().scan(&key, &end_key).take(limit))))
    })
}

fn regions<'a>(found: impl Iterator<Item = &'a RegionInfo>) -> Value {
    let regions: Vec<Value> = found.map(region).collect();
    json!({ "count": regions.len(), "regions": regions })
}

fn region(info: &RegionInfo) -> Value {
    let (meta, epoch) = (&info.meta, info.epoch());
    let peers = |peers: &[Peer]| peers.iter().map(peer).collect::<Vec<Value>>();
    let down = info
        .down_peers
        .iter()
        .filter_map(|down| Some(json!({ "peer": peer(down.peer.as_ref()?), "down_seconds": down.down_seconds })));
    json!({
        "id": meta.id,
        "start_key": hex(&meta.start_key).to_uppercase(),
        "end_key": hex(&meta.end_key).to_uppercase(),
        "epoch": { "conf_ver": epoch.conf_ver, "version": epoch.version },
        "peers": peers(&meta.peers),
        "leader": info.leader.as_ref().map_or_else(|| json!({ "role_name": "" }), peer),
        "down_peers": down.collect::<Vec<Value>>(),
        "pending_peers": peers(&info.pending_peers),
        "approximate_size": info.approximate_size,
        "approximate_keys": info.approximate_keys,
    })
}

fn peer(peer: &Peer) -> Value {
    let (role, is_learner) = (peer.role(), peer.role() == PeerRole::Learner);
    json!({ "id": peer.id, "store_id": peer.store_id, "role": role as i32, "role_name": role.as_str_name(), "is_learner": is_learner })
}

fn operators<E: Engine>(cluster: &Cluster<E>) -> Value {
    let running = cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Running);
    running
        .map(|(region_id, operator)| {
            let since = Duration::from_millis(operator.begun_ms).as_secs();
            json!({ "region_id": region_id, "desc": operator.kind.to_string(), "by": operator.author.name(), "created": since })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::size;

    #[test]
    fn sizes_have_units() {
        assert_eq!([size(0), size(1023), size(1536), size(5 << 40)], ["0B", "1023B", "1.5KiB", "5TiB"]);
        assert_eq!(size(u64::MAX), "16EiB");
    }
}
