//! Tells the user why an operation waits for its destination.
//!
//! Invariant: however many requests wait, at most one report and one recovery are noted in each [`NOTE_INTERVAL`].

use std::cell::RefCell;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::problem::Problem;
use super::retry::{RETRY_TIME, Retry};
use crate::work::Observer;

/// How long a request may take without a report.
const SILENT_WAIT: Duration = Duration::from_secs(3);
const NOTE_INTERVAL: Duration = Duration::from_secs(15);

tokio::task_local! {
    /// Why the running request's latest try failed. `object_store` does not reveal the response.
    static LATEST: RefCell<Option<Problem>>;
}

/// Records the outcome of one try of the request that [`Outages::watch`] is running.
pub(super) fn record(problem: Option<Problem>) {
    let _fails_if_unwatched = LATEST.try_with(|latest| latest.replace(problem));
}

/// Records a failure that the HTTP client has not seen, and returns it as an error.
pub(super) fn fail(problem: Problem) -> object_store::Error {
    record(Some(problem.clone()));
    object_store::Error::Generic { store: "S3", source: problem.into() }
}

/// Whether another try can cure the failure of the running request's latest one.
pub(super) fn latest_retry() -> Retry {
    LATEST.with(|latest| latest.borrow().as_ref().map_or(Retry::Never, |problem| problem.retry))
}

#[derive(Default)]
pub(super) struct Outages(Mutex<State>);

#[derive(Default)]
struct State {
    name: String,
    /// Weak, because a progress bar disappears when its operation drops it.
    observer: Option<Weak<dyn Observer>>,
    last_completion: Option<Instant>,
    last_report: Option<Instant>,
}

impl Outages {
    pub(super) fn report_to(&self, name: &str, observer: &Arc<dyn Observer>) {
        *self.state() = State { name: name.to_owned(), observer: Some(Arc::downgrade(observer)), ..State::default() };
    }

    /// Runs a request that is to `action`, as in "read FILE". An error comes with the problem of the last try.
    pub(super) async fn watch<T, E>(
        &self,
        action: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, (E, Option<Problem>)> {
        let watched = async {
            let (mut request, started, mut is_reported) = (pin!(request), Instant::now(), false);
            let result = loop {
                match timeout(SILENT_WAIT, &mut request).await {
                    Ok(result) => break result,
                    Err(_) => is_reported |= self.report(action, started.elapsed().as_secs()),
                }
            };
            let mut state = self.state();
            state.last_completion = Some(Instant::now());
            if is_reported && result.is_ok() {
                state.note(&format!("{} has responded after {} s", state.name, started.elapsed().as_secs()));
            }
            result.map_err(|error| (error, LATEST.with(RefCell::take)))
        };
        LATEST.scope(RefCell::default(), watched).await
    }

    /// Returns whether a report was due.
    fn report(&self, action: &str, seconds: u64) -> bool {
        let (mut state, problem) = (self.state(), LATEST.with(|latest| latest.borrow().clone()));
        let is_recent = |time: Option<Instant>| time.is_some_and(|time| time.elapsed() < NOTE_INTERVAL);
        // A slow link is no outage while other requests complete.
        if is_recent(state.last_report) || (problem.is_none() && is_recent(state.last_completion)) {
            return false;
        }
        let reason = match problem {
            Some(problem) if problem.retry == Retry::Persistently => {
                format!("{problem}. A request is retried for {} s", RETRY_TIME.as_secs())
            }
            Some(problem) => format!("{problem}. The request was sent again"),
            None => "it is slow or does not respond".to_owned(),
        };
        state.last_report = Some(Instant::now());
        state.note(&format!("Waiting for {} to {action} ({seconds} s so far): {reason}", state.name));
        true
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn note(&self, text: &str) {
        if let Some(observer) = self.observer.as_ref().and_then(Weak::upgrade) {
            observer.note(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Lines(Mutex<Vec<String>>);

    impl Observer for Lines {
        fn note(&self, text: &str) {
            self.0.lock().unwrap().push(text.to_owned());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_requests_share_their_reports_and_slow_ones_get_none() {
        let (outages, lines) = (Outages::default(), Arc::new(Lines::default()));
        outages.report_to("DEST", &(lines.clone() as Arc<dyn Observer>));
        let request = |seconds| {
            outages.watch("read FILE", async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok::<_, ()>(())
            })
        };
        futures_util::future::join_all([20; 8].map(request)).await;
        assert!(request(10).await.is_ok());
        let waiting =
            |seconds| format!("Waiting for DEST to read FILE ({seconds} s so far): it is slow or does not respond");
        assert_eq!(*lines.0.lock().unwrap(), [waiting(3), waiting(18), "DEST has responded after 20 s".to_owned()]);
    }
}
