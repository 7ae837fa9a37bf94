//! `/pd/api/v1/checker/NAME`: pausing one of PD's background checkers. Only `merge` can be paused here.

use axum::Json;
use axum::body::Bytes;
use axum::extract::{OriginalUri, Path, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use storage::Engine;

use super::{Shared, from_cluster};
use crate::state::{Error, Result};

#[derive(Deserialize)]
struct Pause {
    /// In seconds. 0 resumes.
    delay: u64,
}

pub(super) async fn show<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Path(name): Path<String>,
) -> Response {
    from_cluster(&site.node, &uri, |cluster| {
        check_name(&name)?;
        Ok(Json(json!({ "paused": cluster.are_merges_paused(site.node.now_ms())? })))
    })
}

/// The body is parsed here because client-java sends it without a content type.
pub(super) async fn pause<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    let pause = serde_json::from_slice(&body)
        .map_err(|error| Error::invalid(format!("the body must be {{\"delay\": SECONDS}}: {error}")));
    from_cluster(&site.node, &uri, |cluster| {
        check_name(&name)?;
        let Pause { delay } = pause?;
        cluster.pause_merges(delay, site.node.now_ms())?;
        Ok(Json(if delay == 0 { "The checker is resumed." } else { "The checker is paused." }))
    })
}

fn check_name(name: &str) -> Result<()> {
    match name {
        "merge" => Ok(()),
        _ => Err(Error::invalid(format!(
            "the checker \"{name:.64}\" is not supported, only \"merge\"; use tinykv-ctl to turn repair or balancing off"
        ))),
    }
}
