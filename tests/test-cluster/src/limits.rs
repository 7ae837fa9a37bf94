//! The two sets of time limits under which the process tests run. Stateless.
//!
//! Relaxed limits, the default, outlast a busy machine, but also hide an outage of many seconds. The longer suites
//! therefore run the same tests with strict limits: clients, `tinykv-ctl` and stores keep the timeouts that users get.

use std::time::Duration;

use crate::wait::{TIMEOUT, retry};

/// Whether `TINYKV_STRICT_LIMITS` is set.
pub fn are_strict() -> bool {
    std::env::var_os("TINYKV_STRICT_LIMITS").is_some()
}

/// The bound of a wait that checks availability: `seconds` under strict limits, otherwise [`TIMEOUT`].
pub fn strict_bound(seconds: u64) -> Duration {
    if are_strict() { Duration::from_secs(seconds) } else { TIMEOUT }
}

/// Like [`retry`], but under strict limits the first attempt must succeed.
pub async fn retry_if_relaxed<T, E: ToString, F: Future<Output = Result<T, E>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    if are_strict() {
        return attempt().await.unwrap_or_else(|error| panic!("expected {what}: {}", error.to_string()));
    }
    retry(what, attempt).await
}
