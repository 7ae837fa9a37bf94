//! Bounded waiting: a probe is asked again and again until it succeeds or the bound has passed.

use std::future::Future;
use std::time::{Duration, Instant};

/// The limit of every wait and request. It only ends a test that hangs, so it is far more than a busy machine needs.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Asks `probe` until it answers `Ok`; panics after `bound`, naming what it waited for and the last refusal.
pub async fn wait_until<T, F, P>(what: &str, bound: Duration, mut probe: P) -> T
where
    P: FnMut() -> F,
    F: Future<Output = Result<T, String>>,
{
    let started = Instant::now();
    let mut refusal = "no answer at all".to_owned();
    loop {
        let left = bound.saturating_sub(started.elapsed());
        // The last probe may be cut short; what the one before has said tells more.
        match tokio::time::timeout(left.max(POLL_INTERVAL), probe()).await {
            Ok(Ok(answer)) => return answer,
            Ok(Err(error)) => refusal = error,
            Err(_) => {}
        }
        assert!(started.elapsed() < bound, "waited {bound:?} for {what}; the last answer: {refusal}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Repeats `attempt` until it succeeds, for up to [`TIMEOUT`].
pub async fn retry<T, E: ToString, F: Future<Output = Result<T, E>>>(what: &str, mut attempt: impl FnMut() -> F) -> T {
    wait_until(what, TIMEOUT, || {
        let result = attempt();
        async move { result.await.map_err(|error| error.to_string()) }
    })
    .await
}

/// Asks `question` until it answers `true`; see [`wait_until`].
pub async fn wait_true<P: FnMut() -> bool>(what: &str, bound: Duration, mut question: P) {
    wait_until(what, bound, || {
        let answer = question();
        async move { answer.then_some(()).ok_or_else(|| "not yet".to_owned()) }
    })
    .await;
}
