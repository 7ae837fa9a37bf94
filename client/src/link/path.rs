//! What a process has measured of the network path to an address: its delay, and whether bulk data is moving.
//!
//! Owner: the process, so that a new connection profits from what a broken one has measured. Invariant: a delay is
//! bounded, and decays unless it is measured again.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use tonic::transport::Uri;

/// The longest delay to which timeouts adapt.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(10);
const HALF_LIFE: Duration = Duration::from_secs(10);
/// The slowest supported link, in bytes per second.
const SLOWEST_RATE: f64 = 8192.0;
/// The time that a flow-control window of data takes on such a link.
const MAX_BACKLOG: Duration = Duration::from_secs(64);
/// A download that pauses for longer has ended.
const DOWNLOAD_PAUSE: Duration = Duration::from_secs(2);
/// How often a call that is past its base timeout checks whether it may still wait.
const RECHECK: Duration = Duration::from_millis(250);

static PATHS: Mutex<BTreeMap<String, Path>> = Mutex::new(BTreeMap::new());

/// The path to one address. Clones share their measurements.
#[derive(Clone)]
pub struct Path(Arc<Mutex<Measurements>>);

struct Measurements {
    delay: Duration,
    measured_at: Instant,
    downloads_until: Instant,
    /// An estimate, because buffers along the path hide the progress of an upload.
    uploads_until: Instant,
}

impl Measurements {
    fn delay(&self) -> Duration {
        self.delay.mul_f64((-self.measured_at.elapsed().div_duration_f64(HALF_LIFE)).exp2())
    }
}

impl Path {
    /// The path to `host:port`.
    pub fn to(address: &str) -> Self {
        let mut paths = PATHS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = paths.get(address) {
            return path.clone();
        }
        paths.retain(|_, path| Arc::strong_count(&path.0) > 1 || path.slack() > RECHECK);
        let now = Instant::now();
        let unknown =
            Measurements { delay: Duration::ZERO, measured_at: now, downloads_until: now, uploads_until: now };
        paths.entry(address.to_owned()).or_insert(Self(Arc::new(Mutex::new(unknown)))).clone()
    }

    pub(crate) fn of(uri: &Uri) -> Self {
        Self::to(super::address_of(uri))
    }

    /// Waits for a `call` over this path: for `base` plus twice the path's delay, and then while a download continues.
    /// `None` after that.
    pub async fn timeout<T, E>(
        &self,
        base: Duration,
        call: impl Future<Output = Result<T, E>>,
    ) -> Option<Result<T, E>> {
        let (mut call, began, mut wait) = (pin!(call), Instant::now(), base);
        loop {
            let result = timeout(wait, call.as_mut()).await.ok();
            let waited = began.elapsed();
            match result {
                Some(Ok(_)) if waited > base => self.raise_delay(waited),
                // A prompt response shows that an earlier silence was a pause of the peer.
                Some(Ok(_)) => self.lower_delay(waited),
                None if waited < base + self.slack() || (waited < MAX_BACKLOG && self.is_downloading()) => {
                    wait = RECHECK;
                    continue;
                }
                Some(Err(_)) | None => {}
            }
            return result;
        }
    }

    /// What a timeout must add for this path.
    pub fn slack(&self) -> Duration {
        2 * self.lock().delay()
    }

    /// Whether the link explains why a request has `waited` this long.
    pub(crate) fn is_transferring(&self, waited: Duration) -> bool {
        waited < 2 * self.slack() || self.is_downloading() || Instant::now() < self.lock().uploads_until
    }

    fn is_downloading(&self) -> bool {
        Instant::now() < self.lock().downloads_until
    }

    pub(super) fn raise_delay(&self, sample: Duration) {
        let mut path = self.lock();
        (path.delay, path.measured_at) = (path.delay().max(sample.min(MAX_DELAY)), Instant::now());
    }

    fn lower_delay(&self, round_trip: Duration) {
        let mut path = self.lock();
        path.delay = path.delay.min(round_trip);
    }

    pub(super) fn on_download(&self) {
        let mut path = self.lock();
        path.downloads_until = Instant::now() + DOWNLOAD_PAUSE + 2 * path.delay();
    }

    pub(super) fn on_upload(&self, bytes: usize) {
        let (mut path, now) = (self.lock(), Instant::now());
        let ends = path.uploads_until.max(now) + Duration::from_secs_f64(bytes as f64 / SLOWEST_RATE);
        path.uploads_until = ends.min(now + MAX_BACKLOG);
    }

    fn lock(&self) -> MutexGuard<'_, Measurements> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
