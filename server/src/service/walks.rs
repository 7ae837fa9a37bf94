//! Walks over many keys: scans, checksums, large batches of reads.
//!
//! A few bytes of request can make a store look at millions of keys, and one message can bring thousands of them. So the walks of one connection run a
//! few at a time, on threads that give way to those of raft. The others wait where they cost nothing, and end with the client that has
//! sent them.
//!
//! Invariants: walks leave part of the pool to the store's own work, such as its heartbeat. A write, which may hold
//! latches, never waits for the turn of a read.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use storage::ext::stages::{self, Stage, StageTimes};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::shares::Client;
use crate::blocking::{self, Erased, Work};

/// A batch get of up to this many keys runs on the calling thread. It usually takes less than a millisecond, and on a
/// busy machine a low-priority thread may wait a hundred times as long for a core.
pub(super) const INLINE_GETS: usize = 128;
/// A scan of up to this many pairs first tries the calling thread, under [`storage::engine::with_step_limit`].
pub(super) const INLINE_PAIRS: u32 = 256;
/// Walks of one connection that run at a time.
pub(super) const AT_A_TIME: usize = 8;
/// The reads and the writes of all connections that run at a time. The pool has 64 threads.
const ALL_READS: usize = 40;
const ALL_WRITES: usize = 16;
/// How long a request may wait for its turn and run, unless its client allows less.
pub(super) const LONGEST_WALK: Duration = Duration::from_secs(60);

/// The error of a read that has taken too long. The official Go client knows its words.
pub(super) fn deadline_exceeded() -> storage::Error {
    storage::Error::server_is_busy("deadline is exceeded")
}

/// See the module. Clones share everything.
#[derive(Clone, Default)]
pub struct Walks(Arc<Queues>);

struct Queues {
    by_client: Mutex<BTreeMap<(Client, Kind), Weak<Semaphore>>>,
    reads: Arc<Semaphore>,
    writes: Arc<Semaphore>,
}

// Part of the released API. A semaphore has no state that a panic could leave half changed.
impl std::panic::RefUnwindSafe for Queues {}

impl Default for Queues {
    fn default() -> Self {
        let [reads, writes] = [ALL_READS, ALL_WRITES].map(Semaphore::new).map(Arc::new);
        Self { by_client: Mutex::default(), reads, writes }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Read,
    Write,
}

/// The right to walk once.
pub struct Turn {
    permit: OwnedSemaphorePermit,
    /// Acquired only for the walk itself, because a turn may first wait for a stalled region.
    threads: Arc<Semaphore>,
}

impl Walks {
    /// Waits until fewer walks of this client run.
    ///
    /// # Errors
    /// None for now; a closed queue would be a stop.
    pub async fn turn(&self, client: Client) -> storage::Result<Turn> {
        self.turn_of(client, Kind::Read).await
    }

    async fn turn_of(&self, client: Client, kind: Kind) -> storage::Result<Turn> {
        let threads = if kind == Kind::Read { self.0.reads.clone() } else { self.0.writes.clone() };
        let permit = stages::during(Stage::Queue, self.queue((client, kind)).acquire_owned()).await;
        Ok(Turn { permit: permit.map_err(|_| storage::Error::Stopped)?, threads })
    }

    /// Runs a future that may walk whenever it is its turn. While it waits for something else it has neither a turn nor a thread.
    ///
    /// # Errors
    /// [`storage::Error::Stopped`] if the pool is closed.
    pub async fn run<T: Send + 'static>(&self, client: Client, future: Running<T>) -> storage::Result<T> {
        self.run_as(client, Kind::Read, future).await
    }

    pub(super) async fn run_as<T: Send + 'static>(
        &self,
        client: Client,
        kind: Kind,
        future: Running<T>,
    ) -> storage::Result<T> {
        self.run_erased(client, kind, Box::pin(async { Erased::new(future.await) })).await.map(Erased::restore)
    }

    async fn run_erased(&self, client: Client, kind: Kind, mut future: Running<Erased>) -> storage::Result<Erased> {
        let bell = Arc::new(Bell::default());
        loop {
            let waker = Waker::from(bell.clone());
            let step = move || {
                let mut times = StageTimes::default();
                stages::reset();
                let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
                (polled, future, stages::collect(&mut times), times)
            };
            let (polled, rest, waiting_in, times) = self.turn_of(client, kind).await?.walk(step).await?;
            // The request's stopwatch does not see what was reported on the other thread.
            stages::report(&times);
            match (polled, waiting_in) {
                (Poll::Ready(result), _) => return Ok(result),
                (Poll::Pending, Some(stage)) => stages::during(stage, bell.0.notified()).await,
                (Poll::Pending, None) => bell.0.notified().await,
            }
            future = rest;
        }
    }

    /// Lives as long as somebody of the client waits or walks.
    fn queue(&self, client: (Client, Kind)) -> Arc<Semaphore> {
        let mut queues = self.0.by_client.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(queue) = queues.get(&client).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(Semaphore::new(AT_A_TIME));
        queues.insert(client, Arc::downgrade(&queue));
        queue
    }
}

/// What [`Walks::run`] runs.
pub type Running<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Rings when a future can go on.
#[derive(Default)]
struct Bell(Notify);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Turn {
    /// Walks in the pool for blocking work.
    ///
    /// # Errors
    /// [`storage::Error::Stopped`] if the pool is closed.
    pub async fn walk<T: Send + 'static>(self, walk: impl FnOnce() -> T + Send + 'static) -> storage::Result<T> {
        self.walk_erased(Box::new(move || Erased::new(walk()))).await.map(Erased::restore)
    }

    async fn walk_erased(self, walk: Work) -> storage::Result<Erased> {
        let queued = Instant::now();
        let thread = self.threads.acquire_owned().await.map_err(|_| storage::Error::Stopped)?;
        let task = blocking::spawn(Box::new(move || {
            let mut times = StageTimes::default();
            times[Stage::Queue] = queued.elapsed();
            raftstore::threads::give_way();
            let result = walk();
            drop((self.permit, thread));
            Erased::new((result, times))
        }));
        let (result, times): (Erased, StageTimes) = task.await?.restore();
        stages::report(&times);
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn who_waits_leaves_its_turn_to_others() {
        let (walks, mut turns) = (Walks::default(), Vec::new());
        for _ in 1..AT_A_TIME {
            turns.push(walks.turn(None).await.unwrap());
        }
        let ((begin, begun), (answer, answered)) = (oneshot::channel(), oneshot::channel());
        let waits = Box::pin(async move {
            begin.send(()).unwrap();
            answered.await.unwrap()
        });
        let waiting = tokio::spawn({
            let walks = walks.clone();
            async move { walks.run(None, waits).await }
        });
        begun.await.unwrap();
        let last = tokio::time::timeout(Duration::from_secs(60), walks.turn(None)).await;
        drop(last.expect("there is one turn left").unwrap());
        answer.send(7).unwrap();
        assert_eq!(waiting.await.unwrap(), Ok(7));
    }

    #[tokio::test]
    async fn one_client_leaves_others_their_turn() {
        let client = |port: u16| Some(SocketAddr::from(([127, 0, 0, 1], port)));
        let walks = Walks::default();
        let mut turns = Vec::new();
        for _ in 0..AT_A_TIME {
            turns.push(walks.turn(client(1)).await.unwrap());
        }
        let mut next = std::pin::pin!(walks.turn(client(1)));
        assert!(futures_util::poll!(next.as_mut()).is_pending());
        assert_eq!(walks.turn(client(2)).await.unwrap().walk(|| 7).await, Ok(7));
        assert_eq!(turns.pop().unwrap().walk(|| 8).await, Ok(8));
        drop(next.await.unwrap());
        drop(turns);
        drop(walks.turn(client(3)).await.unwrap());
        assert_eq!(walks.0.by_client.lock().unwrap().len(), 1, "nothing is kept of those that are gone");
    }

    #[test]
    fn scans_take_neither_the_whole_pool_nor_the_turns_of_writes() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(64).enable_time().build();
        runtime.unwrap().block_on(async {
            let (walks, client) = (Walks::default(), |port| Some(std::net::SocketAddr::from(([127, 0, 0, 1], port))));
            let ((_hold, held), mut scans) = (tokio::sync::broadcast::channel::<()>(1), Vec::new());
            for number in 0..100 {
                let mut held = held.resubscribe();
                let scan = walks.run(client(number / 10), Box::pin(async move { held.blocking_recv() }));
                let mut scan = Box::pin(tokio::task::unconstrained(scan));
                assert!(futures_util::poll!(&mut scan).is_pending());
                scans.push(scan);
            }
            let write = walks.run_as(client(0), Kind::Write, Box::pin(async {}));
            tokio::time::timeout(LONGEST_WALK, write).await.unwrap().unwrap();
        });
    }
}
