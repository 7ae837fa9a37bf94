//! The paths, types and methods of earlier releases, kept so that their callers still compile. Do not use them.

#![allow(deprecated)]

mod event;
mod queues;
mod snapshot;

use std::collections::BTreeSet;

use proto::errorpb;
use storage::Engine;

pub(crate) use self::queues::wake_released_driver;
pub use self::{
    event::{Applied, Cause, Change, Event, Subscriber, What},
    snapshot::Origin,
};
use crate::{
    Error, ReadCommand, Refusal, Router, batch::Mailbox, message::PeerMessage, meta::StoreMeta, peer::Peer,
    split::RegionSize,
};
pub use crate::{
    batch::ReadyMailbox as Ready,
    ext::{
        exact_split::{self as exact, check_region_exactly},
        expiry, flashback, keyspace as assignment, lease,
        liveness::LivingStores,
        merge,
        recovery::{
            begin_new_log, check_new_log, losses_known, mark_unavailable as give_up, quarantine as aside,
            with_unseen_version,
        },
    },
};

impl<E: Engine> Router<E> {
    /// The former name of [`Router::deliver`].
    ///
    /// # Errors
    /// [`Refusal::RegionNotFound`] if the store has no peer of the region.
    #[deprecated(note = "renamed to `deliver`")]
    pub fn report(&self, region_id: u64, message: PeerMessage<E::Snapshot>) -> Result<(), Refusal> {
        self.deliver(region_id, message)
    }

    #[deprecated(note = "renamed to `read_index`")]
    pub fn read_after_a_round(&self, command: ReadCommand<E::Snapshot>) {
        self.read_index(command);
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

impl<E: Engine> Peer<E> {
    #[deprecated(note = "renamed to `prefers_batching`")]
    pub fn is_crowded(&self) -> bool {
        self.prefers_batching()
    }
}

impl<F, M> Mailbox<F, M> {
    #[deprecated(note = "renamed to `prefers_batching`")]
    pub fn is_crowded(&self) -> bool {
        self.prefers_batching()
    }

    #[deprecated(note = "renamed to `set_prefers_batching`")]
    pub fn set_crowded(&self, crowded: bool) {
        self.set_prefers_batching(crowded);
    }
}

impl StoreMeta {
    #[deprecated(note = "renamed to `on_event`")]
    pub fn take(&mut self, event: &Event) -> BTreeSet<u64> {
        self.on_event(&event.clone().into())
    }

    #[deprecated(note = "renamed to `remove_destroyed`")]
    pub fn bury(&mut self, region_id: u64) {
        self.remove_destroyed(region_id);
    }
}

impl RegionSize {
    #[deprecated(note = "renamed to `begin_scan`")]
    pub fn begin_walk(&mut self) -> u64 {
        self.begin_scan()
    }

    #[deprecated(note = "renamed to `is_scanning`")]
    pub fn is_walking(&self) -> bool {
        self.is_scanning()
    }

    #[deprecated(note = "renamed to `end_scan`")]
    pub fn end_walk(&mut self, bytes: u64, keys: u64) {
        self.end_scan(bytes, keys);
    }

    #[deprecated(note = "renamed to `abandon_scan`")]
    pub fn abandon_walk(&mut self) {
        self.abandon_scan();
    }
}
