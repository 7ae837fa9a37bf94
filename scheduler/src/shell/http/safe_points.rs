//! `GET /pd/api/v1/gc/safepoint`: the cluster's GC safe point and service safe points, in the shape of PD's response.

use axum::Json;
use axum::extract::{OriginalUri, State};
use axum::response::Response;
use serde_json::json;
use storage::Engine;

use super::{Shared, from_cluster};
use crate::ext::gc::{GcCaller, ServiceSafePoint};

pub(super) async fn show<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri) -> Response {
    let now_ms = site.node.now_ms();
    from_cluster(&site.node, &uri, |cluster| {
        let services = cluster.gc_state(now_ms).services;
        let state = cluster.gc_state_in(None, GcCaller::Application, now_ms)?;
        let describe = |service: &ServiceSafePoint| {
            json!({
                "service_id": String::from_utf8_lossy(&service.service_id),
                "expired_at": i64::try_from(service.expires_at).unwrap_or(i64::MAX),
                "safe_point": service.safe_point,
            })
        };
        let minimum = services.iter().map(|service| service.safe_point).min().unwrap_or(state.gc_safe_point);
        Ok(Json(json!({
            "service_gc_safe_points": services.iter().map(describe).collect::<Vec<_>>(),
            "min_service_gc_safe_point": minimum,
            "gc_safe_point": state.gc_safe_point,
        })))
    })
}
