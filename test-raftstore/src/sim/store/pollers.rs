//! The pollers of a store, and how they are lent.
//!
//! In production a thread that brings a message to a peer at rest lets it work at once, with a poller that waits
//! ([`Shortcut`]). So a peer may work in the middle of what another stage does, and see what that has done by then, and
//! nothing of the rest. Here it is the same, in half of the seeds whose layout allows it. Such a peer is looked at, and
//! put back into its mailbox, when the step is over.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raftstore::batch::{ReadyMailbox, Shortcut};
use raftstore::poller::RaftPoller;
use raftstore::{Engines, Router};

use super::durable::Durable;
use crate::sim::checks::durability::check_own_disk;
use crate::sim::disk::SimDisk;
use crate::sim::world::Outbox;

type SimPoller = RaftPoller<SimDisk, Outbox>;

/// See the module. The router holds a handle to them, and they hold the router: when this value goes, the pollers go,
/// and with them the reference cycle.
pub struct Pollers(Arc<Shared>);

struct Shared {
    store: u64,
    engines: Engines<SimDisk>,
    pollers: Vec<Mutex<Option<SimPoller>>>,
    lent: Mutex<Lent>,
}

/// What became of the pollers that were lent in a step.
#[derive(Default)]
pub struct Lent {
    /// Those that have peers in their hands.
    pub pollers: BTreeSet<usize>,
    /// Why one of them has failed.
    pub failed: Option<raftstore::Error>,
    /// How a peer has broken R-OWN-DISK by the time it had worked.
    pub broken: Option<String>,
}

/// All of it runs on one thread; a poisoned lock only means that a stage has panicked, which the driver reports by
/// itself.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pollers {
    /// Those of a store that is being started.
    pub fn new(pollers: Vec<SimPoller>, store: u64, engines: Engines<SimDisk>) -> Self {
        let pollers = pollers.into_iter().map(|poller| Mutex::new(Some(poller))).collect();
        Self(Arc::new(Shared { store, engines, pollers, lent: Mutex::default() }))
    }

    /// From now on those that wait are lent.
    pub fn lend(&self, router: &Router<SimDisk>) {
        router.set_shortcut(Box::new(Lender(self.0.clone())));
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.pollers.len()
    }

    /// Whether a mailbox waits for one of them.
    pub fn are_wanted(&self) -> bool {
        self.with(0, |poller| !poller.ready().is_empty())
    }

    /// Lets one of them work. It is not lent meanwhile.
    pub fn with<R>(&self, poller: usize, work: impl FnOnce(&mut SimPoller) -> R) -> R {
        work(lock(&self.0.pollers[poller]).as_mut().expect("invariant: pollers go with the store"))
    }

    /// What became of those that were lent since the last call.
    pub fn take_lent(&self) -> Lent {
        std::mem::take(&mut lock(&self.0.lent))
    }
}

impl Drop for Pollers {
    fn drop(&mut self) {
        for poller in &self.0.pollers {
            let gone = lock(poller).take();
            drop(gone);
        }
    }
}

struct Lender(Arc<Shared>);

impl Shortcut<SimDisk> for Lender {
    fn handle(&self, ready: ReadyMailbox<SimDisk>) -> Option<ReadyMailbox<SimDisk>> {
        let Shared { store, engines, pollers, lent } = &*self.0;
        // One that is locked is at work; perhaps it is this very call that it works on.
        let idle = pollers.iter().enumerate().find_map(|(number, poller)| Some((number, poller.try_lock().ok()?)));
        let Some((number, mut poller)) = idle else { return Some(ready) };
        let Some(poller) = poller.as_mut().filter(|poller| poller.ready().is_empty() && lock(lent).failed.is_none())
        else {
            return Some(ready);
        };
        let handled = poller.handle(ready);
        let checked = poller.peers().filter(|peer| peer.is_serving());
        let checked =
            checked.map(|peer| check_own_disk(Durable { store: *store, engines }, peer)).find_map(Result::err);
        let mut lent = lock(lent);
        lent.pollers.insert(number);
        lent.broken = lent.broken.take().or(checked);
        lent.failed = lent.failed.take().or(handled.err());
        None
    }
}
