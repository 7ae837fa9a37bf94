//! Builds the snapshots of the state. Reading a large one can outlast the election timeout, so the member's owner does
//! that on another thread, while Raft keeps requesting it.
//!
//! Owner: the [`Log`](super::log::Log). Invariant: at most one such image is being built or kept.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use storage::{Cf, Cursor, Engine, Reader, Result};

use super::change;
use super::log::{APPLIED, Applied, load};
use super::settings::ELECTION_TICKS;

/// How long an image is kept. Raft requests it again with each heartbeat, unless the follower has gone.
const KEPT_TICKS: usize = 2 * ELECTION_TICKS;

/// The encoded state at an applied index.
pub(crate) struct StateImage {
    pub(super) applied: Applied,
    pub(super) data: Bytes,
}

impl StateImage {
    /// Reads the state, unless it exceeds `max_bytes`.
    pub(crate) fn read(engine: &impl Engine, max_bytes: Option<usize>) -> Result<Option<Self>> {
        let state = engine.snapshot();
        let (applied, mut data) = (load(&state, APPLIED)?.unwrap_or_default(), Vec::new());
        let mut cursor = state.passing_cursor(Cf::Default, None, None)?;
        cursor.seek_to_first();
        while cursor.valid() {
            change::append_put(&mut data, cursor.key(), cursor.value());
            if max_bytes.is_some_and(|limit| data.len() > limit) {
                return Ok(None);
            }
            cursor.next();
        }
        cursor.status()?;
        Ok(Some(Self { applied, data: data.into() }))
    }
}

#[derive(Default)]
pub(crate) struct SnapshotBuilder {
    /// The owner builds larger images. `None` for an owner that builds none.
    max_inline_bytes: Option<usize>,
    /// Raft requests a snapshot through a shared reference.
    build: Mutex<Build>,
}

#[derive(Default)]
struct Build {
    is_requested: bool,
    result: Option<Result<StateImage>>,
    /// The ticks since the result arrived.
    age: usize,
}

impl SnapshotBuilder {
    /// An image, which may be some seconds old, or `None` while the owner builds one.
    pub(super) fn take(&self, engine: &impl Engine) -> Result<Option<StateImage>> {
        let mut build = self.build.lock().unwrap_or_else(PoisonError::into_inner);
        if build.is_requested || build.result.is_some() {
            return build.result.take().transpose();
        }
        let image = StateImage::read(engine, self.max_inline_bytes)?;
        build.is_requested = image.is_none();
        Ok(image)
    }

    pub(super) fn tick(&mut self) {
        let build = self.build();
        build.age += usize::from(build.result.is_some());
        if build.age > KEPT_TICKS {
            *build = Build::default();
        }
    }

    fn build(&mut self) -> &mut Build {
        self.build.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(any(feature = "shell", test))]
impl SnapshotBuilder {
    /// Leaves images of more than this size to the owner.
    pub(crate) fn offload_above(&mut self, bytes: usize) {
        self.max_inline_bytes = Some(bytes);
    }

    /// Whether the owner is to call [`StateImage::read`], and pass the result to [`Self::finish`].
    pub(crate) fn is_requested(&mut self) -> bool {
        self.build().is_requested
    }

    pub(crate) fn finish(&mut self, result: Result<Option<StateImage>>) {
        *self.build() = Build { result: result.transpose(), ..Build::default() };
    }
}
