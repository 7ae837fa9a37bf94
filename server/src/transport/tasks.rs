//! The tasks of one HTTP/2 connection, which a thread that sends a message may run itself.
//!
//! On an idle store, waking a thread of the runtime takes longer than the write to the socket. So the sender polls the
//! tasks, which never block. A task of the runtime polls them whenever else they are woken.
//!
//! Owner: whichever thread has set `is_running`. Invariant: that thread checks `is_woken` after it has cleared the
//! flag, so no wake-up is lost.

use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::Handle;

/// After this many polls, the runtime's task continues when it next has its turn.
const ROUNDS: usize = 4;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Clones share the tasks.
#[derive(Clone)]
pub(super) struct Tasks(Arc<Shared>);

struct Shared {
    runtime: Handle,
    /// Tasks that were not polled yet. A running task may add to them.
    spawned: Mutex<Vec<Task>>,
    running: Mutex<FuturesUnordered<Task>>,
    signal: Arc<Signal>,
}

/// The waker of all tasks.
#[derive(Default)]
struct Signal {
    is_woken: AtomicBool,
    is_running: AtomicBool,
    driver: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        if !self.is_running.load(SeqCst) {
            self.driver.wake();
        }
    }
}

impl hyper::rt::Executor<Task> for Tasks {
    fn execute(&self, task: Task) {
        // As in the runtime, a task that panics ends alone.
        lock(&self.0.spawned).push(Box::pin(AssertUnwindSafe(task).catch_unwind().map(drop)));
        self.0.signal.wake_by_ref();
    }
}

impl Tasks {
    pub(super) fn new(runtime: Handle) -> Self {
        Self(Arc::new(Shared { runtime, spawned: Mutex::default(), running: Mutex::default(), signal: Arc::default() }))
    }

    /// Runs the tasks until `work` has ended or is cancelled. They are then dropped, which closes their connection.
    pub(super) async fn drive<T>(&self, work: impl Future<Output = T>) -> T {
        let _tasks = DropTasks(&self.0);
        let mut work = std::pin::pin!(work);
        poll_fn(|context| {
            self.0.signal.driver.register(context.waker());
            self.run_after(|| ());
            work.as_mut().poll(context)
        })
        .await
    }

    /// Calls `wake`, and runs the tasks that it wakes on this thread, unless another thread is running them.
    pub(super) fn run_after<T>(&self, wake: impl FnOnce() -> T) -> T {
        let Shared { runtime, spawned, running, signal } = &*self.0;
        if signal.is_running.swap(true, SeqCst) {
            return wake();
        }
        let (result, _runtime) = (wake(), runtime.enter());
        let (waker, mut running) = (Waker::from(signal.clone()), lock(running));
        for _ in (0..ROUNDS).take_while(|_| signal.is_woken.swap(false, SeqCst)) {
            running.extend(std::mem::take(&mut *lock(spawned)));
            while running.poll_next_unpin(&mut Context::from_waker(&waker)) == Poll::Ready(Some(())) {}
        }
        drop(running);
        signal.is_running.store(false, SeqCst);
        if signal.is_woken.load(SeqCst) {
            signal.driver.wake();
        }
        result
    }
}

struct DropTasks<'a>(&'a Shared);

impl Drop for DropTasks<'_> {
    fn drop(&mut self) {
        let running = std::mem::take(&mut *lock(&self.0.running));
        let spawned = std::mem::take(&mut *lock(&self.0.spawned));
        drop((running, spawned));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use hyper::rt::Executor;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    /// Adds a task that reports the thread on which it has received each message.
    #[allow(clippy::disallowed_methods, reason = "the tests send two messages at a time")]
    fn echo(tasks: &Tasks) -> (mpsc::UnboundedSender<()>, mpsc::UnboundedReceiver<thread::ThreadId>) {
        let ((input, mut messages), (threads, output)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        tasks.execute(Box::pin(async move {
            while messages.recv().await.is_some() {
                threads.send(thread::current().id()).unwrap();
            }
        }));
        (input, output)
    }

    #[tokio::test]
    async fn a_sender_runs_the_tasks_that_it_wakes() {
        let tasks = Tasks::new(Handle::current());
        let (input, mut output) = echo(&tasks);
        tasks.execute(Box::pin(async { panic!("the other task continues") }));
        let sender = thread::spawn(move || (0..2).for_each(|_| tasks.run_after(|| input.send(()).unwrap())));
        let sender_id = sender.thread().id();
        sender.join().unwrap();
        assert_eq!([output.try_recv(), output.try_recv()], [Ok(sender_id); 2]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_up_is_lost_between_senders_and_the_runtime() {
        const MESSAGES: usize = 20_000;
        let tasks = Tasks::new(Handle::current());
        let (input, mut output) = echo(&tasks);
        let (driven, (stop, stopped)) = (tasks.clone(), oneshot::channel::<()>());
        let driver = tokio::spawn(async move { driven.drive(stopped).await });
        for _ in 0..MESSAGES {
            let (other_tasks, other_input) = (tasks.clone(), input.clone());
            tokio::spawn(async move { other_tasks.run_after(|| other_input.send(()).unwrap()) });
            input.send(()).unwrap();
            let both = async { output.recv().await.and(output.recv().await) };
            assert!(tokio::time::timeout(Duration::from_secs(60), both).await.is_ok_and(|last| last.is_some()));
        }
        stop.send(()).unwrap();
        driver.await.unwrap().unwrap();
        assert!(input.is_closed(), "the tasks end with their driver");
    }
}
