//! [`Scan`]: a range's pairs, readable without a stream library.
//!
//! Owned by the application. Invariant: a failed scan keeps failing, so it never looks complete.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use client_core::Result;
use tokio_stream::{Stream, StreamExt};

use crate::{CallError, Pair};

/// The pairs of a range. Pages are fetched on demand, so it is cheap to stop early.
///
/// Its methods fail as a `get` does.
#[must_use = "a scan reads nothing until `next`, `take` or `collect` is awaited"]
pub struct Scan {
    pairs: Pin<Box<dyn Stream<Item = Result<Pair>> + Send>>,
    /// Shared with the scan's transaction, if it has one.
    failure: Arc<OnceLock<CallError>>,
}

impl Scan {
    pub(super) fn new(pairs: impl Stream<Item = Result<Pair>> + Send + 'static) -> Self {
        Self { pairs: Box::pin(pairs.fuse()), failure: Arc::default() }
    }

    pub(super) fn sharing(self, failure: &Arc<OnceLock<CallError>>) -> Self {
        Self { failure: failure.clone(), ..self }
    }

    /// The next pair; `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<Pair>> {
        if let Some(failure) = self.failure.get() {
            return Err(failure.clone());
        }
        self.pairs.try_next().await.map_err(|error| self.failure.get_or_init(|| error).clone())
    }

    /// The next pairs, up to `limit`.
    pub async fn take(mut self, limit: usize) -> Result<Vec<Pair>> {
        let mut pairs = Vec::new();
        while pairs.len() < limit
            && let Some(pair) = self.next().await?
        {
            pairs.push(pair);
        }
        Ok(pairs)
    }

    /// All remaining pairs.
    pub async fn collect(self) -> Result<Vec<Pair>> {
        self.take(usize::MAX).await
    }
}
