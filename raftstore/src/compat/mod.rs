//! Methods that an earlier release had, kept so that its callers still compile. Nothing in this crate uses them.

use proto::errorpb;
use storage::Engine;

use crate::{Error, Refusal, Router, message::PeerMessage};

impl<E: Engine> Router<E> {
    /// The former name of [`Router::deliver`].
    ///
    /// # Errors
    /// [`Refusal::RegionNotFound`] if the store has no peer of the region.
    #[deprecated(note = "renamed to `deliver`")]
    pub fn report(&self, region_id: u64, message: PeerMessage<E::Snapshot>) -> Result<(), Refusal> {
        self.deliver(region_id, message)
    }
}

/// The variants for which these methods returned anything else have moved to [`Refusal`].
impl Error {
    /// Whether a client may retry. Always false: the error is local to the store.
    #[deprecated(note = "request errors are `Refusal`s; use `Refusal::is_retryable`")]
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Whether every replica gets this error from the same entry. Always false: the error is local to the store.
    #[deprecated(note = "request errors are `Refusal`s; use `Refusal::is_deterministic`")]
    pub fn is_deterministic(&self) -> bool {
        false
    }

    /// The same outcome for another client whose write is in the same entry.
    ///
    /// # Panics
    /// Always, as it did for these variants: an error that is local to the store is never the outcome of an entry.
    #[deprecated(note = "the outcome of an entry is a `Refusal`")]
    pub fn for_another_client(&self) -> Error {
        panic!("invariant R-APPLY-SAME: an entry ended with a local error: {self}")
    }

    /// The region error for a client. Always `None`: the error is local to the store.
    #[deprecated(note = "request errors are `Refusal`s; use `Refusal::to_region_error`")]
    pub fn to_region_error(&self) -> Option<errorpb::Error> {
        None
    }
}
