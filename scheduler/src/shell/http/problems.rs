//! The cluster's problems as JSON, and `/health/cluster`, the probe for external monitors.
//!
//! Invariant: a member's own `/health` and `/ready` do not depend on this list, so that a supervisor never restarts a
//! healthy member because another one is sick.

use axum::Json;
use axum::extract::{OriginalUri, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::healthpb::Problem;
use serde_json::Value;
use storage::Engine;

use super::{Shared, failure};
use crate::ext::health::{HealthProblem, Severity};

pub(super) async fn probe<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri) -> Response {
    let problems = site.node.with_health(|_, problems| problems);
    let response = problems.or_else(|error| site.node.outage_causes().ok_or(error)).map(|problems| {
        let is_healthy = problems.iter().all(|problem| problem.severity == Severity::Notice);
        let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        (status, Json(problems.iter().map(to_json).collect::<Value>()))
    });
    response.map_or_else(|error| failure(&site.node, &uri, error), IntoResponse::into_response)
}

/// The form that `tinykv-ctl --json health` prints too.
pub(super) fn to_json(problem: &HealthProblem) -> Value {
    Problem::JSON_KEYS.into_iter().zip(problem.to_wire().json_values::<Value>()).collect()
}
