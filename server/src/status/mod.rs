//! The status port: plain HTTP for people, scripts and Prometheus.
//!
//! `GET /status` answers JSON ([`StatusReport`]), `GET /metrics` the Prometheus text format, `GET /config` the part of
//! TiKV's configuration that clients read, and `GET /` a line on them. Nothing here changes anything, and
//! nothing waits for raft: the numbers are what the peers last published. `GET /health` and `GET /ready` are the
//! liveness and readiness probes.

mod probes;

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::status::{hex, serve};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use listener::{Http2, Listener};
use security::Security;
use security::expiry::Expiry;
use serde::{Deserialize, Serialize};

pub(crate) use self::probes::Readiness;
use self::probes::{Sources, Unavailable};
use crate::metrics::Metrics;

/// What `/status` answers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StatusReport {
    /// Id of this store; 0 in a standalone server.
    pub store_id: u64,
    /// Id of the cluster; 0 in a standalone server.
    pub cluster_id: u64,
    /// Version of this program.
    pub version: String,
    /// `standalone` or `replicated`.
    pub mode: String,
    /// Address that clients use.
    pub addr: String,
    /// Id of this process.
    pub pid: u32,
    /// The largest id of a store, region or peer that this store has ever known.
    pub largest_id: u64,
    /// The newest timestamp that this store has ever taken.
    pub newest_timestamp: u64,
    /// Where the schedulers of the cluster are, as far as this store knows.
    pub schedulers: Vec<String>,
    /// Regions whose replica on this store is damaged, until it is replaced.
    pub damaged_regions: Vec<u64>,
    /// How long the certificates of this process are good for; missing without certificates, less than 0 once they have run out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_seconds_left: Option<i64>,
    /// The peers on this store, by region id.
    pub regions: Vec<RegionStatus>,
}

/// The response of `/status`: the report, and the fields that were added after its release.
#[derive(Serialize, Deserialize)]
pub(crate) struct StatusPage {
    #[serde(flatten)]
    pub(crate) report: StatusReport,
    /// A `recoverypb.GcState` in hexadecimal, for `tinykv-ctl scheduler recover`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) gc_state: String,
    /// Why the store cannot read it. A recovery must not take that for a store without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gc_state_error: Option<String>,
}

/// One peer of `/status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RegionStatus {
    /// Id of the region.
    pub id: u64,
    /// First key, in hexadecimal; empty = the beginning of all keys.
    pub start_key: String,
    /// End of the keys, exclusive, in hexadecimal; empty = the end of all keys.
    pub end_key: String,
    /// Epoch: changes of membership.
    pub conf_ver: u64,
    /// Epoch: splits.
    pub version: u64,
    /// Id of the peer on this store.
    pub peer_id: u64,
    /// `leader`, `follower`, `candidate`, ...
    pub role: String,
    /// Peer id of the leader as this peer knows it; 0 = unknown.
    pub leader: u64,
    /// Store of that leader; 0 = unknown.
    pub leader_store_id: u64,
    /// Raft term.
    pub term: u64,
    /// Last committed index.
    pub commit: u64,
    /// Last applied index.
    pub applied: u64,
    /// Last index of the log.
    pub last: u64,
    /// Nobody uses the region, and its members sleep.
    #[serde(default)]
    pub asleep: bool,
    /// Milliseconds for which this peer may still answer reads without asking others; missing if it has to ask.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_millis: Option<u64>,
    /// All peers of the region.
    pub peers: Vec<PeerAddress>,
}

/// Where a peer is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PeerAddress {
    /// Id of the peer.
    pub id: u64,
    /// Id of its store.
    pub store_id: u64,
    /// It has no vote.
    pub learner: bool,
}

/// Who knows the numbers. Called from HTTP tasks; must not block for long.
pub trait StatusSource: Send + Sync + 'static {
    /// The report for `/status`.
    fn report(&self) -> StatusReport;
    /// Brings gauges and copied counters of `metrics` up to date, before they are printed.
    fn refresh(&self, metrics: &Metrics);
    /// Whether the store's disk is hung, which fails `/ready`. It must not touch the disk.
    fn is_disk_hung(&self) -> bool {
        false
    }
    /// The GC state on the store's disk, or why it cannot be read.
    fn gc_state(&self) -> Result<proto::recoverypb::GcState, String> {
        Ok(Default::default())
    }
}

#[derive(Clone)]
struct Shared {
    readiness: Readiness,
    security: Security,
}

impl Shared {
    fn certificate_seconds_left(&self) -> Option<i64> {
        self.security.expiry().map(Expiry::seconds_left)
    }
}

/// Serves the status port of a store that may still be starting, until `stop`.
pub(crate) async fn serve_from_start(
    listener: Listener,
    security: Security,
    http2: Http2,
    readiness: Readiness,
    stop: impl Future<Output = ()> + Send,
) {
    let routes = Router::new()
        .route("/", get(|| async { "tinykv store: see /status (JSON) and /metrics (Prometheus)\n" }))
        .route("/status", get(status))
        .route("/metrics", get(print_metrics))
        .route("/config", get(config))
        .route("/health", get(probes::health))
        .route("/ready", get(probes::ready))
        .fallback(|| async {
            (StatusCode::NOT_FOUND, "not found: try /status, /metrics, /config, /health or /ready\n")
        })
        .with_state(Shared { readiness, security: security.clone() });
    let http2 = Http2 { takes_http1: true, ..http2 };
    security.serve_pages(http2, routes.into(), listener, stop).await;
}

async fn status(State(shared): State<Shared>) -> Result<Json<StatusPage>, Unavailable> {
    let Sources { status, .. } = shared.readiness.sources().await?;
    let (gc_state, gc_state_error) = match status.gc_state() {
        Ok(state) => (storage::hex::hex(&prost::Message::encode_to_vec(&state)), None),
        Err(error) => (String::new(), Some(error)),
    };
    let certificate_seconds_left = shared.certificate_seconds_left();
    Ok(Json(StatusPage {
        report: StatusReport { certificate_seconds_left, ..status.report() },
        gc_state,
        gc_state_error,
    }))
}

/// Clients read `api-version` 2 as "API V1 is rejected". Every store serves API V1 with TTLs, so it is 1 although a
/// cluster also serves API V2 in its keyspaces.
async fn config() -> Json<serde_json::Value> {
    Json(serde_json::json!({ "storage": { "api-version": 1, "enable-ttl": true } }))
}

async fn print_metrics(State(shared): State<Shared>) -> Result<Response, Unavailable> {
    let Sources { status, metrics } = shared.readiness.sources().await?;
    status.refresh(&metrics);
    if let Some(left) = shared.certificate_seconds_left() {
        metrics.certificate_seconds_left.with_label_values(&["own"]).set(left);
    }
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.encode()).into_response())
}
