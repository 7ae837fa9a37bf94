//! What a simulated store talks to: its transport, the scheduler, and the clients' callbacks. Each only queues what it
//! gets, and the driver picks that up after the step.
//!
//! Owner: the driver's thread. The locks exist only because raftstore's traits require `Send`.

use std::sync::{Mutex, MutexGuard};

mod answers;
mod mail;
pub(crate) mod messages;
mod outbox;
pub(crate) mod scheduler;

pub use self::answers::{Answers, CallId, StoreAnswer};
pub use self::outbox::Outbox;
pub use self::scheduler::{SchedulerMail, SimScheduler};

/// One end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Node {
    Store(u64),
    Scheduler,
    Clients,
}

/// All simulation runs on one thread; a poisoned lock only means that a stage panicked, which the driver reports by
/// itself.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
