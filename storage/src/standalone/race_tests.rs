//! Project 1: a compare-and-swap and other writes exclude each other.
//!
//! Each test pauses one operation inside the engine, and starts a second one. A blocked thread looks like a slow one,
//! so the tests inspect the private lock `writes` to decide how long to wait for it.

use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use super::Standalone;
use crate::raw::value;
use crate::{Cf, CompareAndSwap, Durability, Engine, MemEngine, Modify, Reader, Result, WriteBatch};

/// Elapses only if something other than the expected guard of `writes` blocks the second operation.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Applies while the guard is held, to expose a second operation that only tries the lock.
const GUARDED_TIMEOUT: Duration = Duration::from_millis(20);

#[test]
fn write_excludes_swap_1() {
    let race = race(Operation::Put, Pause::BeforeWrite, Operation::Swap);
    assert!(!race.overlapped, "a swap ran while write_now was writing: hold the guard of self.writes until it ends");
}

#[test]
fn raw_swap_beside_put_1() {
    for pause in [Pause::AfterRead, Pause::BeforeWrite] {
        let found = race(Operation::Swap, pause, Operation::Put).value;
        assert_eq!(found, Some("Put".into()), "a swap that was paused at {pause:?} overwrote an acknowledged put");
        let successes = race(Operation::Swap, pause, Operation::Swap).successes;
        assert_eq!(successes, 1, "one of two swaps of a missing key must succeed; the first was paused at {pause:?}");
    }
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Put,
    /// Expects the key to be missing.
    Swap,
}

impl Operation {
    /// Writes the operation's name to the key `k`. Returns whether it succeeded.
    fn run(self, store: &Standalone<PausingEngine>) -> bool {
        let (cf, key) = (Cf::Raw, Bytes::from("k"));
        let value = value::encode(format!("{self:?}").as_bytes(), value::NEVER);
        match self {
            Self::Put => store.write_now(vec![Modify::Put { cf, key, value }]).map(|()| true).unwrap(),
            Self::Swap => store.swap_now(CompareAndSwap { cf, key, value, previous: None, now: 0 }).unwrap().succeeded,
        }
    }
}

struct RaceResult {
    /// Whether the second operation finished while the first was paused.
    overlapped: bool,
    successes: usize,
    value: Option<Bytes>,
}

#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
fn race(first: Operation, pause: Pause, second: Operation) -> RaceResult {
    let engine = PausingEngine { engine: MemEngine::new(), pause, callback: Arc::default() };
    let store = Standalone::new(engine.clone());
    let (clone, (sender, receiver)) = (store.clone(), mpsc::channel());
    *engine.callback.lock().unwrap() = Some(Box::new(move || {
        let holds_guard = match first {
            Operation::Put => clone.writes.try_write().is_err(),
            Operation::Swap => clone.writes.try_read().is_err(),
        };
        let ((start, started), (finish, finished)) = (mpsc::channel(), mpsc::channel());
        let thread = thread::spawn(move || {
            start.send(()).unwrap();
            let succeeded = second.run(&clone);
            // The receiver is gone if the first operation has resumed.
            _ = finish.send(());
            succeeded
        });
        started.recv().unwrap();
        let timeout = if holds_guard { GUARDED_TIMEOUT } else { TIMEOUT };
        sender.send((thread, finished.recv_timeout(timeout).is_ok())).unwrap();
    }));
    let succeeded = first.run(&store);
    let (thread, overlapped) = receiver.try_recv().unwrap_or_else(|_| panic!("the {first:?} never reached {pause:?}"));
    let successes = usize::from(succeeded) + usize::from(thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
    let value = engine.get(Cf::Raw, b"k").unwrap().and_then(|stored| value::live(&stored, 0).unwrap());
    RaceResult { overlapped, successes, value }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Pause {
    AfterRead,
    BeforeWrite,
}

type Callback = Box<dyn FnOnce() + Send>;

/// Runs `callback` when an operation first reaches `pause`.
#[derive(Clone)]
struct PausingEngine {
    engine: MemEngine,
    pause: Pause,
    callback: Arc<Mutex<Option<Callback>>>,
}

impl PausingEngine {
    fn reach(&self, pause: Pause) {
        let callback = self.callback.lock().unwrap().take_if(|_| pause == self.pause);
        if let Some(callback) = callback {
            callback();
        }
    }
}

impl Reader for PausingEngine {
    type Cursor<'a> = <MemEngine as Reader>::Cursor<'a>;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.snapshot().get(cf, key)
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        self.engine.cursor(cf, lower, upper)
    }
}

impl Engine for PausingEngine {
    type Snapshot = <MemEngine as Engine>::Snapshot;
    type TableWriter = <MemEngine as Engine>::TableWriter;

    fn snapshot(&self) -> Self::Snapshot {
        let snapshot = self.engine.snapshot();
        self.reach(Pause::AfterRead);
        snapshot
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        self.reach(Pause::BeforeWrite);
        self.engine.write(batch, durability)
    }

    fn sync(&self) -> Result<()> {
        self.engine.sync()
    }

    fn table_writer(&self, name: &str, cf: Cf) -> Result<Self::TableWriter> {
        self.engine.table_writer(name, cf)
    }

    fn check_tables(&self, name: &str, cf: Cf) -> Result<()> {
        self.engine.check_tables(name, cf)
    }

    fn ingest(&self, name: &str, cfs: &[Cf]) -> Result<()> {
        self.engine.ingest(name, cfs)
    }

    fn remove_tables(&self, name: &str) -> Result<()> {
        self.engine.remove_tables(name)
    }

    fn table_names(&self) -> Result<Vec<String>> {
        self.engine.table_names()
    }

    fn approximate_size(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<u64> {
        self.engine.approximate_size(cf, lower, upper)
    }
}
