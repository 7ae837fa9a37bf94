//! The transactional commands, over any [`Storage`].
//!
//! A command is a pure function from a snapshot and a request to a response and changes: see [`Command`], and one file
//! for each in [`commands`]. [`TxnStore::run`] executes every command in these steps:
//!
//! 1. Raise `max_ts` to the command's read timestamp, so that no async commit goes below it ([`concurrency`]).
//! 2. Acquire the [`latches`] of the keys, if the command writes.
//! 3. Take a snapshot, and check that the keys are in the region.
//! 4. Execute the command.
//! 5. Write the changes in the snapshot's Raft term. If the leader has changed since, the snapshot may be stale, and
//!    the write is rejected.
//!
//! Requests may be duplicated, delayed or reordered, so every command is idempotent. A rejection that the data causes
//! is a key error (`kvrpcpb.KeyError`) in the response. Any other failure is a region error, after which the client
//! sends the same request again.
//!
//! A few requests process a whole region instead ([`Chore`]): garbage collection ([`gc`]) and flashback.
//!
//! A pessimistic lock request waits for other transactions' locks ([`lock_waits`]), and is then executed again. Where
//! possible, its locks stay in the leader's memory ([`in_memory_locks`]).

mod answer;
mod chore;
pub mod commands;
pub mod concurrency;
mod decide;
mod feed;
mod flashback;
pub mod gc;
pub mod in_memory_locks;
pub mod latches;
pub mod lock_waits;
mod max_ts;
pub mod orphans;
mod refusals;
mod reservations;
mod shared_locks;
pub mod stale;
mod steps;
mod unsupported;
pub mod wait_graph;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::kvrpcpb::{Context, KeyError, LockInfo};

pub use answer::Answer;
pub use chore::Chore;
pub use concurrency::Timestamps;

use self::{
    concurrency::Concurrency,
    gc::SafePoint,
    in_memory_locks::InMemoryLocks,
    latches::Latches,
    lock_waits::{LockWaits, Patience, Timer},
    orphans::Orphans,
    stale::Resolved,
    steps::{Needs, Waiting, give_way},
};
use crate::{
    Error, Modify, Reader, RegionReader, Result, Storage,
    mvcc::{Key, Lock, LockRecords, MvccTxn},
    raw::{Limits, Room},
};

/// The highest key size limit that a store can be configured with.
const LONGEST_KEY: usize = 64 << 10;

/// The input of a command, besides its request.
pub struct Input<'a, R> {
    /// A snapshot that contains every write acknowledged before the command arrived.
    pub region: &'a RegionReader<R>,
    /// The in-memory locks that concern the command and, if it writes, the shared and flushed locks on its keys.
    pub locks: &'a LockRecords,
    /// The request's context: its region, and the transaction outcomes that the client knows.
    pub ctx: &'a Context,
    /// The response's memory quota, which is charged before a pair is added.
    pub room: &'a dyn Room,
    /// The `min_commit_ts` for a command that [requests one](Command::least_promise) for async or one-phase commit.
    /// With `None`, it must use two-phase commit.
    pub promise: Option<u64>,
}

impl<'a, R: Reader> Input<'a, R> {
    /// Creates an [`MvccTxn`] on the snapshot for the transaction that started at `start_ts`.
    pub fn txn(&self, start_ts: u64) -> MvccTxn<'a, R> {
        MvccTxn::new(&self.region.reader, start_ts).with_locks(self.locks)
    }
}

/// A response, and the changes that must be written before it is sent.
pub type Executed<A> = Result<(A, Vec<Modify>)>;

/// A transactional request that a store can execute.
pub trait Command: Clone + Send + Sync + 'static {
    /// The type of its response.
    type Answer: Answer;
    /// Whether it may write. If so, it holds the latches of its keys while it runs.
    const WRITES: bool;
    /// Whether it only acquires locks whose loss the transaction would detect.
    const MAY_BE_LOST: bool = false;
    /// Whether it resolves locks. Its keys then come from stored locks, and may exceed the configured size limit.
    const RESOLVES: bool = false;

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// Its read timestamp, or the `start_ts` of the transaction that locks keys. The request is rejected if that is
    /// older than the GC safe point ([`gc`]).
    fn as_of(&self) -> Option<u64> {
        None
    }

    /// Whether it stores new user values. Only such a command is rejected on a nearly full disk ([`crate::space`]).
    fn adds_data(&self) -> bool {
        false
    }

    /// The user keys that it names.
    fn keys(&self) -> Vec<Bytes>;

    /// The encoded bounds of the keys that it writes without naming them; an empty end is unbounded.
    fn range(&self) -> Option<(Bytes, Bytes)> {
        None
    }

    /// Bytes that it writes once for each of its keys, which count towards the size limit.
    fn repeated(&self) -> &[u8] {
        &[]
    }

    /// The secondary keys that it stores in its primary lock.
    fn secondaries(&self) -> &[Bytes] {
        &[]
    }

    /// The highest timestamp that it names, which the scheduler must already have allocated; 0 if it names none. The
    /// store checks [`settles_ts`](Self::settles_ts) in any case.
    fn newest_ts(&self) -> u64 {
        0
    }

    /// Its read timestamp, or the `start_ts` of the transaction that it may roll back. Once the command has run, no
    /// other transaction commits at that timestamp. 0 or `u64::MAX` if there is none.
    fn settles_ts(&self) -> u64 {
        0
    }

    /// For a range read that names no keys: whether the range contains this user key.
    fn covers(&self, _key: &[u8]) -> bool {
        true
    }

    /// For an async or one-phase commit: the lowest commit timestamp that it accepts.
    fn least_promise(&self) -> Option<u64> {
        None
    }

    /// How it waits for a blocking lock. With `None` it does not wait.
    fn patience(&self) -> Option<Patience> {
        None
    }

    /// Whether a wait that ends because the key is free is reported as a write conflict, for the client to retry.
    /// Otherwise the command runs again.
    fn reports_wake_up(&self) -> bool {
        false
    }

    /// The user keys on which it acquires shared locks.
    fn shared_keys(&self) -> Vec<Bytes> {
        Vec::new()
    }

    /// The name of the feature that it uses, if that writes records which only the current data format has.
    fn feature(&self) -> Option<&'static str> {
        None
    }

    /// For a command that applies to all matching locks unless it names keys: which locks match.
    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        Box::new(|_| false)
    }

    /// Restricts the command to these keys, if it is one that finds its keys with [`means`](Self::means).
    fn narrowed(&self, _keys: Vec<Bytes>) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Rejects a request that asks for something that stores do not implement, before anything else happens.
    ///
    /// # Errors
    /// [`Error::Key`], which names the field.
    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// Builds the response to a key error, if [`Answer::refused`] is not enough for this request.
    fn rejection(&self) -> Option<fn(KeyError) -> Self::Answer> {
        None
    }

    /// Lets a status check find out, just before it executes, that it must roll back an abandoned transaction.
    ///
    /// # Errors
    /// Those of the engine.
    fn detect_orphan<R: Reader>(&mut self, _orphans: &Orphans, _input: &Input<'_, R>) -> Result<()> {
        Ok(())
    }

    /// Computes the response and the changes.
    ///
    /// # Errors
    /// [`Error::Key`] if the data rejects the command; the engine's errors. After an error nothing is written.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<Self::Answer>;
}

/// Runs transactional commands on a storage. Clones share everything.
#[derive(Clone)]
pub struct TxnStore<S> {
    storage: S,
    limits: Limits,
    latches: Latches,
    in_memory_locks: InMemoryLocks,
    concurrency: Concurrency,
    waits: LockWaits,
    /// Without a timer, no request waits for a lock.
    timer: Option<Arc<dyn Timer>>,
    safe_point: SafePoint,
    resolved: Resolved,
    orphans: Orphans,
}

impl<S: Storage> TxnStore<S> {
    /// Creates the commands over `storage`. Nothing else may read or write transactional data there.
    pub fn new(storage: S, limits: Limits) -> Self {
        let (latches, waits, resolved, orphans) = Default::default();
        let (in_memory_locks, concurrency) = (storage.in_memory_locks(), storage.concurrency());
        let safe_point = concurrency.safe_point().clone();
        Self {
            storage,
            limits,
            latches,
            in_memory_locks,
            concurrency,
            waits,
            timer: None,
            safe_point,
            resolved,
            orphans,
        }
    }

    /// Enables async commit and one-phase commit, for which the store needs timestamps. Without them, clients that
    /// request either fall back to two-phase commit.
    pub fn with_timestamps(self, timestamps: Arc<dyn Timestamps>) -> Self {
        Self { concurrency: self.concurrency.with_timestamps(timestamps), ..self }
    }

    /// Lets requests wait for locks. Otherwise they are rejected at once, and clients retry.
    pub fn with_waiting(self, timer: Arc<dyn Timer>, waits: LockWaits) -> Self {
        Self { timer: Some(timer), waits, ..self }
    }

    /// The underlying storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    pub(crate) fn orphans(&self) -> &Orphans {
        &self.orphans
    }

    /// Runs a command whose context was taken out. Errors are returned in the response.
    pub async fn run<C: Command>(&self, ctx: &Context, command: C, room: &dyn Room) -> C::Answer {
        self.answer(ctx, self.try_run(ctx, command, room).await)
    }

    /// Like [`run`](Self::run), for a caller that handles some errors itself instead of calling
    /// [`answer`](Self::answer).
    ///
    /// # Errors
    /// Those of [`Command::execute`], and of the storage.
    pub async fn try_run<C: Command>(&self, ctx: &Context, command: C, room: &dyn Room) -> Result<C::Answer> {
        command.validate(ctx)?;
        if let Some(feature) = command.feature() {
            self.storage.features().require_format(proto::format::SECOND, feature)?;
        }
        let rejection = command.rejection();
        let ran = match command.keys().is_empty() && command.narrowed(Vec::new()).is_some() {
            true => self.run_for_locks(ctx, &command, room).await,
            false => match (command.patience(), &self.timer) {
                (Some(patience), Some(timer)) => self.run_patiently(ctx, &command, room, patience, &**timer).await,
                _ => self.run_once(ctx, command, room, &mut |_, _| {}).await,
            },
        };
        match (ran, rejection) {
            (Err(Error::Key(error)), Some(reject)) => Ok(reject(*error)),
            (ran, _) => ran,
        }
    }

    /// Converts a command's result into its response. Corruption is reported to the storage, because other replicas may
    /// have the data.
    pub fn answer<A: Answer>(&self, ctx: &Context, ran: Result<A>) -> A {
        ran.unwrap_or_else(|error| match error {
            Error::Corrupted { .. } => {
                A::failed(self.storage.on_damage(ctx.region_id, ctx.peer.unwrap_or_default(), error))
            }
            other => A::failed(other),
        })
    }

    /// Retries a command until no lock blocks it, or its wait times out.
    async fn run_patiently<C: Command>(
        &self,
        ctx: &Context,
        command: &C,
        room: &dyn Room,
        patience: Patience,
        timer: &dyn Timer,
    ) -> Result<C::Answer> {
        let mut waiting = Waiting::new(patience, timer, command.reports_wake_up());
        let is_shared = !command.shared_keys().is_empty();
        let result = loop {
            let mut next = None;
            let mut in_the_way = |lock: &LockInfo, is_lock_shared: bool| {
                if is_lock_shared && !is_shared {
                    self.waits.reservations.reserve(&lock.key, patience, timer);
                }
                next = Some(self.waits.enter(patience, lock, is_shared, &ctx.resource_group_tag));
            };
            let ran = self.run_once(ctx, command.clone(), room, &mut in_the_way).await;
            let has_yielded = ran.as_ref().is_err_and(shared_locks::has_yielded);
            let retries = match next {
                Some(waiter) => waiting.turn(waiter).await,
                None => Ok(has_yielded && waiting.pause().await),
            };
            match retries {
                Ok(true) => {}
                Ok(false) => break ran,
                Err(error) => break Err(error),
            }
        };
        if !result.as_ref().is_err_and(shared_locks::is_retried) {
            self.waits.reservations.cancel(patience.txn, command.keys());
        }
        result
    }

    /// Runs a command once. If a lock blocks it, calls `in_the_way` with that lock and whether it is shared, while the
    /// keys are still latched.
    async fn run_once<C: Command>(
        &self,
        ctx: &Context,
        mut command: C,
        room: &dyn Room,
        in_the_way: &mut (dyn FnMut(&LockInfo, bool) + Send),
    ) -> Result<C::Answer> {
        let needs = self.needs(&command)?;
        let mut entered = self.enter(ctx, &needs, &|key| command.covers(key)).await?;
        check_keys(&entered.region, ctx, &needs.keys)?;
        entered.load_whole_records(&needs)?;
        let promise = entered.promise.as_ref().map(|made| made.ts);
        let input = Input { region: &entered.region, locks: &entered.locks, ctx, room, promise };
        let txn = input.txn(needs.as_of.unwrap_or_default());
        let executed = shared_locks::yield_to_writers(&txn, &needs.shared_keys, &self.waits)
            .and_then(|()| command.detect_orphan(&self.orphans, &input))
            .and_then(|()| command.execute(&input));
        if let Err(Error::Key(refusal)) = &executed
            && let Some(lock) = &refusal.locked
        {
            in_the_way(lock, C::WRITES && txn.shared_lock(&Key::new(&lock.key))?.is_some());
        }
        let (answer, changes) = executed?;
        self.leave(ctx, &needs, entered, changes).await?;
        Ok(answer)
    }

    /// Runs a command on all matching locks of the region, in batches. After an error, earlier batches stay written,
    /// and the client retries.
    async fn run_for_locks<C: Command>(&self, ctx: &Context, command: &C, room: &dyn Room) -> Result<C::Answer> {
        let (needs, means, mut from) = (self.needs(command)?, command.means(), Bytes::new());
        loop {
            let (keys, rest) = self.find_locks(ctx, &needs, &from, &*means).await?;
            if !keys.is_empty()
                && let Some(portion) = command.narrowed(keys)
            {
                self.run_once(ctx, portion, room, &mut |_, _| {}).await?;
            }
            match rest {
                Some(rest) => from = rest,
                None => return Ok(C::Answer::default()),
            }
            give_way().await;
        }
    }

    /// Takes a snapshot for a command that only reads, which can then be executed on any thread.
    ///
    /// # Errors
    /// For [`answer`](Self::answer), here and from [`Prepared::execute`].
    pub async fn prepare<C: Command>(&self, ctx: &Context, command: C) -> Result<Prepared<C, S::Reader>> {
        assert!(!C::WRITES, "a command that writes needs its latches");
        command.validate(ctx)?;
        let needs = self.needs(&command)?;
        self.settle(ctx, &needs, &|key| command.covers(key)).await?;
        let (region, locks) = self.look(ctx, &needs).await?;
        self.safe_point.check(ctx, needs.as_of)?;
        Ok(Prepared { command, ctx: ctx.clone(), keys: needs.keys, region, locks })
    }

    /// Checks the sizes of a command's keys, and collects what the execution steps need to know.
    fn needs<C: Command>(&self, command: &C) -> Result<Needs> {
        let (keys, repeated) = (command.keys(), command.repeated());
        let limit = self.limits.max_key_len;
        let check = |key: &[u8], max_key_len| Limits { max_key_len, ..self.limits }.check_key(key);
        let key_limit = if C::RESOLVES { limit.max(LONGEST_KEY) } else { limit };
        keys.iter().map(|key| &key[..]).chain([repeated]).try_for_each(|key| check(key, key_limit))?;
        command.secondaries().iter().try_for_each(|key| check(key, limit.min(LONGEST_KEY)))?;
        self.limits.check_value_len(keys.len() * repeated.len())?;
        Ok(Needs::new(command, keys.iter().map(|key| Key::new(key).encoded().clone()).collect()))
    }
}

/// A read-only command with its snapshot.
pub struct Prepared<C, R> {
    command: C,
    ctx: Context,
    keys: Vec<Bytes>,
    region: RegionReader<R>,
    locks: LockRecords,
}

impl<C: Command, R: Reader> Prepared<C, R> {
    /// Executes it.
    ///
    /// # Errors
    /// Those of [`Command::execute`].
    pub fn execute(self, room: &dyn Room) -> Result<C::Answer> {
        let Self { command, ctx, keys, region, locks } = self;
        let input = Input { region: &region, locks: &locks, ctx: &ctx, room, promise: None };
        check_keys(&region, &ctx, &keys)?;
        command.execute(&input).map(|(answer, _)| answer)
    }
}

fn check_keys<R: Reader>(region: &RegionReader<R>, ctx: &Context, keys: &[Bytes]) -> Result<()> {
    keys.iter().try_for_each(|key| region.check_key(ctx, key))
}

/// The bytes to charge for a per-key error in a response.
fn size_of_error(error: &KeyError) -> usize {
    size_of::<KeyError>() + error.encoded_len()
}
