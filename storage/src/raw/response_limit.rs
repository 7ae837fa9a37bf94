//! A fixed limit on the size of one response.
//!
//! A response over the limit is an error and is never truncated: clients take a short scan for the end of the region.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::MemoryQuota;
use crate::{Error, Result};

/// Limits the bytes of keys and values in one response. Create one for each request, and pass it to
/// [`RawStore::with_quota`](super::RawStore::with_quota).
pub struct ResponseLimit {
    max: usize,
    used: AtomicUsize,
    inner: Arc<dyn MemoryQuota>,
}

impl ResponseLimit {
    /// Returns [`Error::ResponseTooLarge`] above `max` bytes. `inner` is charged for the bytes within the limit.
    pub fn new(max: usize, inner: Arc<dyn MemoryQuota>) -> Self {
        Self { max, used: AtomicUsize::new(0), inner }
    }
}

impl MemoryQuota for ResponseLimit {
    fn take(&self, bytes: usize) -> Result<()> {
        if self.used.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes) > self.max {
            return Err(Error::ResponseTooLarge { max: self.max });
        }
        self.inner.take(bytes)
    }

    fn check_wanted(&self) -> Result<()> {
        self.inner.check_wanted()
    }
}
