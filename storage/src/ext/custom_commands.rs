//! The constructors with which another crate defines a command, or wraps one of ours.

use bytes::Bytes;

use super::WaitPolicy;
use crate::txn::command::{AnyCommand, Callbacks, Input, LockFilter, LockSelector};

impl<C: AnyCommand> Callbacks<C> {
    /// The callbacks of a wrapper, which all forward to its inner command.
    pub fn forward<Inner: AnyCommand<Response = C::Response>>(wrapper: &C) -> Self
    where
        C: AsRef<Inner> + AsMut<Inner>,
    {
        let Callbacks { covers: _, lock_selector, reject } = wrapper.as_ref().callbacks();
        let selector = LockSelector::<C>::new(
            |wrapper| match wrapper.as_ref().callbacks().lock_selector {
                Some(selector) => (selector.filter)(wrapper.as_ref()),
                None => Box::new(|_| false),
            },
            |wrapper, keys| {
                let (inner, mut batch) = (wrapper.as_ref(), wrapper.clone());
                *batch.as_mut() = (inner.callbacks().lock_selector?.with_keys)(inner, keys)?;
                Some(batch)
            },
        );
        Self {
            covers: |wrapper, key| (wrapper.as_ref().callbacks().covers)(wrapper.as_ref(), key),
            lock_selector: lock_selector.and(Some(selector)),
            reject,
        }
    }
}

impl<C> LockSelector<C> {
    /// Creates a selector from its two functions.
    pub fn new(filter: fn(&C) -> LockFilter<'_>, with_keys: fn(&C, Vec<Bytes>) -> Option<C>) -> Self {
        Self { filter, with_keys }
    }
}

impl WaitPolicy {
    /// A wait after which the command runs again.
    pub fn new(start_ts: u64, for_update_ts: u64, timeout_ms: u64) -> Self {
        Self { start_ts, for_update_ts, timeout_ms, reports_wake_up: false }
    }
}

/// A wrapper that changes a field starts from a clone, which keeps the contributions of the extensions.
impl<R> Clone for Input<'_, R> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}
