//! When a try of an S3 request is abandoned, and for how long the request is repeated. The requesting task owns it.
//!
//! The retries of `object_store` are off, because they ignore S3's error codes, reuse a signature that expires, and
//! count a slow first try against the time for the others.
//!
//! Invariant: every request may take effect twice, or after it was abandoned.

use std::cell::Cell;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use object_store::{Error, Result};
use tokio::time::{Instant, sleep, timeout_at};

use super::outage;
use super::problem::Problem;

/// How long a request is repeated after its first failure.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(120);
/// However long they take. Amazon's SDKs make as many.
const MIN_TRIES: u32 = 3;
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How long a try may receive nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload gets one more second for this many bytes, because socket buffers and proxies hide its progress. The
/// kernel notices a dead connection sooner.
const UPLOAD_RATE: usize = 32 * 1024;
/// Each stall lengthens the timeout, in case that the server or the link is only slow.
const TIMEOUT_FACTORS: [u32; MIN_TRIES as usize] = [1, 3, MAX_TIMEOUT_FACTOR];
const MAX_TIMEOUT_FACTOR: u32 = 10;

/// The codes that Amazon's SDKs for Go, Java, JavaScript or Python retry, and S3's codes for a conflict between
/// requests or a body that was cut or altered on its way.
const TRANSIENT_CODES: &[&str] = &[
    "BadDigest",
    "BandwidthLimitExceeded",
    "ConditionalRequestConflict",
    "EC2ThrottledException",
    "IDPCommunicationError",
    "IncompleteBody",
    "InternalError",
    "LimitExceededException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "TransactionInProgressException",
    "XAmzContentSHA256Mismatch",
];
/// The signature or the credentials may have expired while the request was delayed.
const EXPIRY_CODES: &[&str] =
    &["ExpiredToken", "ExpiredTokenException", "RequestExpired", "RequestInTheFuture", "RequestTimeTooSkewed"];

tokio::task_local! {
    /// When the running try started, or last received something.
    static LAST_PROGRESS: Cell<Instant>;
}

/// Records that the running try has received a part of its response.
pub(super) fn record_progress() {
    let _fails_outside_a_try = LAST_PROGRESS.try_with(|time| time.set(Instant::now()));
}

/// Whether another try can cure a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Never,
    /// A new signature cures it at once, or not at all.
    Briefly,
    /// For [`RETRY_TIME`].
    Persistently,
    /// The try has stalled.
    WithLongerTimeout,
}

impl Retry {
    /// For a response with this status and S3 error code.
    pub(super) fn of(status: u16, code: &str) -> Self {
        match (status, code) {
            (501, _) | (_, "NotImplemented") => Self::Never,
            (408 | 429 | 500.., _) => Self::Persistently,
            _ if TRANSIENT_CODES.contains(&code) => Self::Persistently,
            _ if EXPIRY_CODES.contains(&code) => Self::Briefly,
            _ => Self::Never,
        }
    }
}

/// The timeout factor that a destination's uploads have needed, so that a slow link does not cost each file a try.
#[derive(Default)]
pub(super) struct UploadFactor(AtomicU32);

/// The tries of one request. They must run inside [`Outages::watch`](outage::Outages::watch).
#[derive(Default)]
pub(super) struct Tries<'a> {
    upload_size: usize,
    upload_factor: Option<&'a UploadFactor>,
    stalls: usize,
    expiries: u32,
    failures: u32,
    first_failure: Option<Instant>,
}

impl<'a> Tries<'a> {
    pub(super) fn of_upload(size: usize, factor: &'a UploadFactor) -> Self {
        Self { upload_size: size, upload_factor: Some(factor), ..Self::default() }
    }

    /// Repeats `request` until it succeeds, or no try is left.
    pub(super) async fn repeat<T, F: Future<Output = Result<T>>>(mut self, request: impl Fn() -> F) -> Result<T> {
        loop {
            match self.run(request()).await {
                Ok(response) => return Ok(response),
                Err(error) => self.back_off(error).await?,
            }
        }
    }

    /// Runs one try, which fails if it stalls.
    pub(super) async fn run<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let base = STALL_TIMEOUT + Duration::from_secs((self.upload_size / UPLOAD_RATE) as u64);
        let learned = self.upload_factor.map_or(0, |factor| factor.0.load(Relaxed));
        let started = Instant::now();
        let response = unless_stalled(base * TIMEOUT_FACTORS[self.stalls].max(learned), request).await?;
        if let Some(factor) = self.upload_factor {
            let with_margin = (2 * started.elapsed()).div_duration_f64(base).ceil() as u32;
            factor.0.fetch_max(with_margin.min(MAX_TIMEOUT_FACTOR), Relaxed);
        }
        Ok(response)
    }

    /// Waits until the next try is due, or returns the error of the last one.
    pub(super) async fn back_off(&mut self, error: Error) -> Result<()> {
        let has_next = match outage::latest_retry() {
            Retry::Never => return Err(error),
            Retry::Briefly => {
                self.expiries += 1;
                self.expiries < MIN_TRIES
            }
            Retry::Persistently => {
                self.failures += 1;
                self.first_failure.get_or_insert_with(Instant::now).elapsed() < RETRY_TIME || self.failures < MIN_TRIES
            }
            Retry::WithLongerTimeout => {
                self.stalls += 1;
                self.stalls < TIMEOUT_FACTORS.len()
            }
        };
        if !has_next {
            // The library reports a conflict as `AlreadyExists`, but a transient failure says nothing about the file.
            return Err(Error::Generic { store: "S3", source: error.into() });
        }
        let longest = FIRST_BACKOFF.saturating_mul(2_u32.saturating_pow(self.failures)).min(MAX_BACKOFF);
        sleep(longest.mul_f64(rand::random_range(0.5..1.0))).await;
        Ok(())
    }
}

async fn unless_stalled<T>(limit: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    let watched = async {
        let mut request = pin!(request);
        while LAST_PROGRESS.with(Cell::get).elapsed() < limit {
            if let Ok(result) = timeout_at(LAST_PROGRESS.with(Cell::get) + limit, &mut request).await {
                return result;
            }
        }
        Err(outage::fail(Problem::stalled(limit)))
    };
    LAST_PROGRESS.scope(Cell::new(Instant::now()), watched).await
}
