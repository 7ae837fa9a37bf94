//! The tasks, timers and random numbers of a gateway. Its driver supplies the time.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures_channel::oneshot;
use futures_executor::LocalSpawner;
use futures_util::future::{Either, select};
use futures_util::task::LocalSpawnExt;
use rand::Rng;
use rand_pcg::Pcg64;

pub struct Runtime {
    spawner: LocalSpawner,
    now: Cell<Duration>,
    timers: RefCell<BTreeMap<Duration, Vec<oneshot::Sender<()>>>>,
    rng: RefCell<Pcg64>,
}

impl Runtime {
    pub fn new(spawner: LocalSpawner, now: Duration, seed: u64) -> Self {
        Self { spawner, now: now.into(), timers: RefCell::default(), rng: Pcg64::new(seed.into(), 0).into() }
    }

    pub fn now(&self) -> Duration {
        self.now.get()
    }

    pub fn random(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        // This fails only in a destructor that runs while the gateway is dropped, which ends all tasks anyway.
        let _ = self.spawner.spawn_local(task);
    }

    /// Waits at least until the next step, so a task that polls in a loop does not block the gateway.
    pub async fn sleep(&self, duration: Duration) {
        let (timer, expired) = oneshot::channel();
        self.timers.borrow_mut().entry(self.now().saturating_add(duration)).or_default().push(timer);
        expired.await.expect_err("a timer expires by being dropped");
    }

    /// The result of `future`, unless it takes longer than `limit`.
    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), pin!(self.sleep(limit))).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        }
    }

    /// Sets the clock, and wakes the tasks whose timers have expired.
    pub fn advance_to(&self, now: Duration) {
        self.now.set(now.max(self.now()));
        let mut timers = self.timers.borrow_mut();
        while let Some(first) = timers.first_entry().filter(|first| *first.key() <= self.now()) {
            first.remove();
        }
    }

    /// When the next timer expires for which a task still waits.
    pub fn next_timer(&self) -> Option<Duration> {
        let mut timers = self.timers.borrow_mut();
        while let Some(first) = timers.first_entry().filter(|first| first.get().iter().all(|it| it.is_canceled())) {
            first.remove();
        }
        timers.keys().next().copied()
    }
}
