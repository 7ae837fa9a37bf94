//! Times the [stages](storage::ext::stages) of one request.
//!
//! Owner: the request's task. The clock is read when the request starts, and around each wait that names a stage.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Instant;

use storage::ext::stages::{self, Stage, StageTimes};

/// The times of a running request.
pub(crate) struct Stopwatch {
    /// When its message was read.
    pub arrived: Instant,
    /// When it began to run.
    pub started: Instant,
    pub times: StageTimes,
}

impl Stopwatch {
    /// Starts timing a request, which has been queued if it `arrived` earlier.
    pub fn start(arrived: Option<Instant>) -> Self {
        let (started, mut times) = (Instant::now(), StageTimes::default());
        let arrived = arrived.unwrap_or(started);
        times[Stage::Queue] = started - arrived;
        Self { arrived, started, times }
    }

    /// Awaits the request, and adds up its stages. It is borrowed, so that the caller's future holds it only once.
    pub fn time<F: Future>(&mut self, mut request: Pin<&mut F>) -> impl Future<Output = F::Output> {
        let mut waiting: Option<(Stage, Instant)> = None;
        poll_fn(move |context| {
            if let Some((stage, since)) = waiting {
                self.times[stage] += since.elapsed();
            }
            stages::reset();
            let polled = request.as_mut().poll(context);
            waiting = stages::collect(&mut self.times).map(|stage| (stage, Instant::now()));
            polled
        })
    }
}
