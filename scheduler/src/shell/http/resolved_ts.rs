//! `GET /pd/api/v1/min-resolved-ts`: up to which timestamp all replicas of stores are resolved, as they last reported.
//!
//! Stores compute this only for a while after a request. 0 means unknown, and makes the minimum 0 too.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::extract::{OriginalUri, Path, Query, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use storage::Engine;
use tokio::time::{Instant, sleep};

use super::{Shared, from_cluster};
use crate::shell::node::{Cluster, Node};
use crate::state::{Error, Result};

/// How long a request for stores' values waits for their first reports. client-go would otherwise ask each store.
const PATIENCE: Duration = Duration::from_millis(700);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Deserialize)]
pub(super) struct Parameters {
    /// `cluster`, or store ids separated by commas. Without it the response has only the cluster's minimum.
    #[serde(default)]
    scope: String,
}

pub(super) async fn of_scope<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Query(Parameters { scope }): Query<Parameters>,
) -> Response {
    if !scope.is_empty() {
        await_reports(&site.node, &scope).await;
    }
    from_cluster(&site.node, &uri, |cluster| {
        let stores = safe_timestamps(cluster, &scope, site.node.now_ms())?;
        let stores: BTreeMap<u64, u64> = stores.into_iter().map(|(id, ts)| (id, ts.unwrap_or(0))).collect();
        let minimum = stores.values().copied().min().unwrap_or(0);
        Ok(response(minimum, (!scope.is_empty()).then_some(stores)))
    })
}

pub(super) async fn of_store<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Path(store_id): Path<u64>,
) -> Response {
    await_reports(&site.node, &store_id.to_string()).await;
    from_cluster(&site.node, &uri, |cluster| {
        cluster.stores().get(store_id)?;
        Ok(response(cluster.store_safe_ts(store_id).unwrap_or(0), None))
    })
}

/// Waits while a store in the scope reports 0. An error ends the wait: the caller meets it again, and responds with it.
async fn await_reports<E: Engine>(node: &Node<E>, scope: &str) {
    let deadline = Instant::now() + PATIENCE;
    let is_pending = || {
        let stores = node.with_cluster(|cluster| safe_timestamps(cluster, scope, node.now_ms()));
        stores.is_ok_and(|stores| stores.values().any(|ts| *ts == Some(0)))
    };
    while is_pending() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}

/// The latest report of each store in the scope, if it has made one. Has the stores keep reporting.
fn safe_timestamps<E: Engine>(
    cluster: &mut Cluster<E>,
    scope: &str,
    now_ms: u64,
) -> Result<BTreeMap<u64, Option<u64>>> {
    let ids: Vec<u64> = match scope {
        "" | "cluster" => cluster.stores().iter().filter(|it| !it.is_tombstone()).map(|it| it.meta.id).collect(),
        ids => {
            let invalid = |_| Error::invalid("scope must be \"cluster\", or store ids separated by commas");
            ids.split(',').map(|id| id.parse::<u64>().map_err(invalid)).collect::<Result<_>>()?
        }
    };
    cluster.want_safe_ts(now_ms);
    Ok(ids.into_iter().map(|id| (id, cluster.store_safe_ts(id))).collect())
}

fn response(minimum: u64, stores: Option<BTreeMap<u64, u64>>) -> Json<Value> {
    // PD's client discards a response without `is_real_time`.
    Json(json!({ "min_resolved_ts": minimum, "is_real_time": true, "stores_min_resolved_ts": stores }))
}
