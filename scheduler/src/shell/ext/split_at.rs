//! `SplitRegions`: waits until regions start at the requested keys, and reports the progress before the client's
//! deadline.
//!
//! The splits continue after the response, and a client may repeat the request until all are done.

use std::sync::Arc;
use std::time::Duration;

use proto::pdpb::{SplitRegionsRequest, SplitRegionsResponse};
use storage::Engine;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::shell::node::Node;

/// The longest wait.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// The wait if the deadline is not known. By default, PD's Go client gives up after 3 s.
const SHORT_WAIT: Duration = Duration::from_secs(2);
/// The interval between two checks of the progress.
const PAUSE: Duration = Duration::from_millis(20);
/// The interval at which orders are repeated. A store rejects an exact split until it has learned that those are
/// allowed.
const RESEND: Duration = Duration::from_millis(500);

/// Handles the RPC. It waits for at most two thirds of the request's timeout.
pub(crate) async fn split_regions_in_time<E: Engine>(
    node: Arc<Node<E>>,
    request: Request<SplitRegionsRequest>,
) -> Result<Response<SplitRegionsResponse>, Status> {
    let timeout = request.metadata().get("grpc-timeout").and_then(|value| parse_timeout(value.to_str().ok()?));
    split_within(node, request.into_inner(), timeout.map_or(MAX_WAIT, |timeout| MAX_WAIT.min(timeout / 3 * 2))).await
}

/// Splits regions as one step of a request whose deadline is not known.
pub(crate) async fn split_regions<E: Engine>(
    node: Arc<Node<E>>,
    request: SplitRegionsRequest,
) -> Result<Response<SplitRegionsResponse>, Status> {
    split_within(node, request, SHORT_WAIT).await
}

async fn split_within<E: Engine>(
    node: Arc<Node<E>>,
    request: SplitRegionsRequest,
    wait: Duration,
) -> Result<Response<SplitRegionsResponse>, Status> {
    let SplitRegionsRequest { header, split_keys, .. } = request;
    let (deadline, mut resend_at) = (Instant::now() + wait, Instant::now() + RESEND);
    loop {
        let (now_ms, must_resend) = (node.now_ms(), Instant::now() >= resend_at);
        if must_resend {
            resend_at += RESEND;
        }
        let answer = node.answer(header.as_ref(), |cluster| {
            let boundaries = cluster.boundaries_for(&split_keys)?;
            let progress = cluster.split_at(&boundaries, now_ms)?;
            let ordered = if must_resend { cluster.regions_being_split(&boundaries) } else { progress.begun };
            ordered.iter().for_each(|region_id| node.push_step(cluster, *region_id, now_ms));
            let finished_percentage = (100 * progress.done.len()).checked_div(split_keys.len()).unwrap_or(100) as u64;
            Ok(SplitRegionsResponse { finished_percentage, regions_id: progress.done, ..Default::default() })
        })?;
        let reply = answer.get_ref();
        let is_refused = reply.header.as_ref().is_some_and(|header| header.error.is_some());
        if is_refused || reply.finished_percentage == 100 || Instant::now() >= deadline {
            return Ok(answer);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Parses gRPC's timeout header: a number and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number.parse().ok()?)
}
