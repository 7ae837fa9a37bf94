//! The environment of clients and commands. They queue effects here, which the driver carries out after each turn.

use std::any::Any;
use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_channel::oneshot;
use proto::kvrpcpb::Context;
use raftstore::RaftStorage;
use storage::ext::RegionCommand;
use storage::ext::async_commit::Timestamps;
use storage::ext::lock_wait::{Sleep, Timer};
use storage::raw::Unlimited;
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;

use super::changes::{ChangeService, Fetch};
use super::own_client::{GcWorld, Tenants};
use super::sharing::Shares;
use super::subscriber::Fed;
use crate::sim::disk::SimDisk;
use crate::snapshot_isolation::History;

/// The commands of transactions on one store.
pub type Commands = TxnStore<RaftStorage<SimDisk>>;

/// What a store does for clients.
#[derive(Clone)]
pub struct Service {
    /// The commands of transactions.
    pub commands: Commands,
    /// The feeds of what they change.
    pub changes: Rc<ChangeService>,
}

/// The answer to a command, which knows its type.
pub type Reply = Box<dyn Any>;

/// A store at a command.
type Work = Pin<Box<dyn Future<Output = Reply>>>;

/// A command on its way. It may arrive more than once.
#[derive(Clone)]
pub struct Letter {
    /// Its name in traces.
    pub name: &'static str,
    /// The region that it is for.
    pub region: u64,
    run: Rc<dyn Fn(Service) -> Work>,
    /// Lets the sender count the copies that are still in flight.
    pub(super) token: Option<Arc<()>>,
    pub(super) is_duplicated: Rc<Cell<bool>>,
    /// How long it asks the store to queue it for a lock, in microseconds.
    pub(super) lock_wait: u64,
}

impl Letter {
    /// A command with the context that its sender gives it.
    pub fn new<C: AnyCommand + Clone>(ctx: Context, command: C) -> Self {
        let name = std::any::type_name::<C>().rsplit("::").next().unwrap_or_default();
        Self::for_work(name, ctx.region_id, move |service| {
            let (ctx, command) = (ctx.clone(), command.clone());
            async move { service.commands.run(&ctx, command, &Unlimited).await }
        })
    }

    /// A request that works its way through a region.
    pub fn for_chore<C: RegionCommand + Clone>(ctx: Context, chore: C) -> Self {
        let name = std::any::type_name::<C>().rsplit("::").next().unwrap_or_default();
        Self::for_work(name, ctx.region_id, move |service| {
            let (ctx, chore) = (ctx.clone(), chore.clone());
            async move { service.commands.run_on_region(&ctx, chore).await }
        })
    }

    /// Any work of a store, whose result is the reply.
    pub fn for_work<F: Future<Output: Any> + 'static>(
        name: &'static str,
        region: u64,
        work: impl Fn(Service) -> F + 'static,
    ) -> Self {
        let run = move |service: Service| -> Work {
            let work = work(service);
            Box::pin(async move { Box::new(work.await) as Reply })
        };
        Self { name, region, run: Rc::new(run), token: None, is_duplicated: Rc::default(), lock_wait: 0 }
    }

    /// Asks for changes.
    pub fn for_changes(fetch: Fetch) -> Self {
        let run = move |service: Service| -> Work {
            let fetch = fetch.clone();
            Box::pin(async move { Box::new(service.changes.fetch(fetch, &service.commands).await) as Reply })
        };
        Self { name: "Fetch", region: 0, run: Rc::new(run), token: None, is_duplicated: Rc::default(), lock_wait: 0 }
    }

    /// A store does what it says.
    pub async fn open(self, service: Service) -> Reply {
        (self.run)(service).await
    }
}

/// An effect that a client or a command requests.
pub enum Effect {
    /// A client sends a command to a store.
    Send {
        /// The client.
        client: u64,
        /// The store.
        store: u64,
        /// The command.
        letter: Letter,
        /// Where the answer goes; nobody gets one if it is dropped.
        reply: oneshot::Sender<Reply>,
    },
    /// A store answers.
    Answer {
        /// The call.
        call: u64,
        /// The answer.
        reply: Reply,
    },
    /// Somebody asks the scheduler for a timestamp.
    Timestamp(oneshot::Sender<u64>),
    /// Somebody waits for so many microseconds.
    Pause(u64, oneshot::Sender<()>),
    /// A client's process does something beside its transactions.
    Spawn(u64, Pin<Box<dyn Future<Output = ()> + Send>>),
    /// A client adds a line to the trace.
    Log(String),
}

/// Where the commands of stores queue their effects. Commands move between threads in production, so this is `Send`.
#[derive(Clone, Default)]
pub struct StoreEnv(Arc<Mutex<StoreEffects>>);

/// Who wants a timestamp, and who wants to sleep for how many milliseconds.
#[derive(Default)]
struct StoreEffects {
    timestamps: Vec<oneshot::Sender<u64>>,
    sleeps: Vec<(u64, oneshot::Sender<()>)>,
}

impl StoreEnv {
    fn effects(&self) -> MutexGuard<'_, StoreEffects> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Timestamps for StoreEnv {
    fn take(&self) -> Pin<Box<dyn Future<Output = storage::Result<u64>> + Send + '_>> {
        let (reply, answer) = oneshot::channel();
        self.effects().timestamps.push(reply);
        Box::pin(async { answer.await.map_err(|_| storage::Error::Stopped) })
    }
}

impl Timer for StoreEnv {
    fn sleep(&self, millis: u64) -> Sleep {
        let (done, waiting) = oneshot::channel();
        self.effects().sleeps.push((millis, done));
        Box::pin(async {
            let _ = waiting.await;
        })
    }
}

/// What became of clients and of the locks that they came upon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionCounters {
    /// Transactions that were committed.
    pub committed: u64,
    /// Those of them that were committed without a second phase.
    pub promised: u64,
    /// Transactions that wrote something and were rolled back.
    pub rolled_back: u64,
    /// Clients that died in the middle of a transaction.
    pub died: u64,
    /// Locks that were in somebody's way.
    pub met: u64,
    /// Locks that readers went past.
    pub passed: u64,
    /// Locks that somebody else removed.
    pub resolved: u64,
    /// Heartbeats of transactions.
    pub heartbeats: u64,
    /// Readers that saw the outcome of a write skew.
    pub skewed: u64,
    /// Reads that any replica was asked for, and answered.
    pub elsewhere: u64,
    /// Those of them that it answered without its leader.
    pub stale: u64,
    /// Pessimistic locks that stayed in the memory of leaders, as far as their stores ran to the end.
    pub in_memory: u64,
    /// Those of them that were written down before somebody else led their keys.
    pub handed_over: u64,
    /// Queries of regions that were answered.
    pub queried: u64,
    /// Changes that a subscriber was told of.
    pub fed: u64,
}

impl TransactionCounters {
    /// Adds those of another run.
    pub fn add(&mut self, other: &Self) {
        self.committed += other.committed;
        self.promised += other.promised;
        self.rolled_back += other.rolled_back;
        self.died += other.died;
        self.met += other.met;
        self.passed += other.passed;
        self.resolved += other.resolved;
        self.heartbeats += other.heartbeats;
        self.skewed += other.skewed;
        self.elsewhere += other.elsewhere;
        self.stale += other.stale;
        self.in_memory += other.in_memory;
        self.handed_over += other.handed_over;
        self.queried += other.queried;
        self.fed += other.fed;
    }
}

/// How often each call of the own client had each outcome, such as `("lock", "timed out")`.
pub type CallCounts = BTreeMap<(&'static str, &'static str), u64>;

/// What the clients of a run share with the driver.
#[derive(Default)]
pub struct ClientEnv {
    effects: RefCell<Vec<Effect>>,
    /// The part of the stores.
    pub stores: StoreEnv,
    history: RefCell<History>,
    counters: RefCell<TransactionCounters>,
    fed: RefCell<Fed>,
    pub(crate) shares: RefCell<Shares>,
    pub(super) gc: GcWorld,
    pub(super) tenants: Tenants,
    calls: RefCell<CallCounts>,
    /// The first invariant that a client found broken, and how.
    pub(super) violation: RefCell<Option<(&'static str, String)>>,
    /// The command that each client has sent last, and the region it went to.
    last_sent: RefCell<BTreeMap<u64, (&'static str, u64)>>,
    /// The transactions whose own client has reported a failure. Unlike a resolver, it may not be misled by GC.
    pub(crate) failed: RefCell<BTreeSet<u64>>,
    /// Whether the own client's messages to and from the scheduler can be lost or late.
    pub(super) has_delays: Cell<bool>,
    /// No more transactions are to be begun.
    is_closed: Cell<bool>,
    /// Workloads run the clients, the stores' GC and expiry jobs, and the check of the history. The safe points are
    /// then those of the run's scheduler instead of `gc`, and may pass running transactions.
    pub(crate) is_combined: bool,
}

impl ClientEnv {
    pub(super) fn for_combined() -> Self {
        Self { is_combined: true, ..Self::default() }
    }

    /// Adds a line to the trace.
    pub(crate) fn log(&self, line: String) {
        self.request(Effect::Log(line));
    }

    /// Queues an effect.
    pub fn request(&self, effect: Effect) {
        if let Effect::Send { client, letter, .. } = &effect {
            self.last_sent.borrow_mut().insert(*client, (letter.name, letter.region));
        }
        self.effects.borrow_mut().push(effect);
    }

    /// Takes the effects that were requested since the last call.
    pub fn take(&self) -> Vec<Effect> {
        let (mut effects, of_stores) = (self.effects.take(), std::mem::take(&mut *self.stores.effects()));
        effects.extend(of_stores.timestamps.into_iter().map(Effect::Timestamp));
        effects.extend(of_stores.sleeps.into_iter().map(|(millis, done)| Effect::Pause(millis * 1_000, done)));
        effects
    }

    /// What clients saw.
    pub fn history(&self) -> RefMut<'_, History> {
        self.history.borrow_mut()
    }

    /// What became of them.
    pub fn counters(&self) -> RefMut<'_, TransactionCounters> {
        self.counters.borrow_mut()
    }

    /// Ends the run after this turn, with the invariant `rule`, unless it `holds`.
    pub fn require(&self, rule: &'static str, holds: bool, details: impl FnOnce() -> String) {
        if !holds {
            self.violation.borrow_mut().get_or_insert_with(|| (rule, details()));
        }
    }

    /// Counts a call of the own client.
    pub fn count_call(&self, call: &'static str, outcome: &'static str) {
        *self.calls.borrow_mut().entry((call, outcome)).or_default() += 1;
    }

    /// What was counted.
    pub fn calls(&self) -> CallCounts {
        self.calls.borrow().clone()
    }

    /// What a subscriber was told.
    pub fn fed(&self) -> RefMut<'_, Fed> {
        self.fed.borrow_mut()
    }

    /// What a client has sent last.
    pub fn last_sent(&self, client: u64) -> String {
        let last = self.last_sent.borrow().get(&client).copied();
        last.map_or("has sent nothing".to_owned(), |(name, region)| format!("last sent {name} to region {region}"))
    }

    /// From now on no transaction is begun.
    pub fn close(&self) {
        self.is_closed.set(true);
    }

    /// Whether clients stop after their present transaction.
    pub fn is_closed(&self) -> bool {
        self.is_closed.get()
    }
}
