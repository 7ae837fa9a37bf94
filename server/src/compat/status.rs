//! The released items of the status port.

use std::sync::Arc;

use listener::{Http2, Listener};
use security::Security;
pub use storage::hex::hex;

use crate::metrics::Metrics;
use crate::status::{Readiness, StatusSource, serve_from_start};
use crate::stop::StopSignal;

/// Serves the status port of a store that is ready, until `stop`.
#[deprecated(note = "a node serves its status port itself")]
pub async fn serve(
    listener: Listener,
    security: Security,
    http2: Http2,
    source: Arc<dyn StatusSource>,
    metrics: Arc<Metrics>,
    stop: StopSignal,
) {
    let readiness = Readiness::starting();
    readiness.set_sources(source, metrics);
    readiness.set_ready();
    serve_from_start(listener, security, http2, readiness, stop.stopped()).await;
}
