//! The commands of transactions, over any [`Storage`].
//!
//! A command is a plain function from a snapshot and a request to an answer and changes: see [`Command`], and one file for each in
//! [`commands`]. [`TxnStore::run`] does what all of them need, always in this order:
//!
//! 1. settle the timestamp at which the command reads: nothing more will be committed there ([`concurrency`]);
//! 2. take the [`latches`] of the keys, if the command writes;
//! 3. take a snapshot, and check that the keys lie in the region;
//! 4. execute;
//! 5. write the changes for the term in which the snapshot was taken. If somebody else has led since, they are refused: the snapshot may be
//!    out of date then.
//!
//! Every command may come twice, late, or in another order than it was sent, and the outcome is the same. What the data says is in the
//! answer's `error` (`kvrpcpb.KeyError`); everything else that goes wrong is a region error, after which clients send the same command
//! again.
//!
//! A few requests work their way through a whole region instead ([`Chore`]): garbage collection ([`gc`]), and flashback.
//!
//! A request that locks keys before there is anything to write waits for the locks of others ([`lock_waits`]), and is executed again. Its locks
//! stay with the leader of the region if they can ([`in_memory_locks`]).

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

/// What a command works with.
pub struct Input<'a, R> {
    /// A snapshot that holds everything acknowledged before the command came.
    pub region: &'a RegionReader<R>,
    /// The locks in memory that concern the command.
    pub locks: &'a LockRecords,
    /// Whom the request is for, and what its sender knows.
    pub ctx: &'a Context,
    /// Asked before a pair is added to an answer of many.
    pub room: &'a dyn Room,
    /// For a command that [wants to promise](Command::least_promise) a commit timestamp: the one that it may. `None`: it must not.
    pub promise: Option<u64>,
}

impl<'a, R: Reader> Input<'a, R> {
    /// The transaction that began at `start_ts`, at work on the data.
    pub fn txn(&self, start_ts: u64) -> MvccTxn<'a, R> {
        MvccTxn::new(&self.region.reader, start_ts).with_locks(self.locks)
    }
}

/// An answer, and what has to be written before it is given.
pub type Executed<A> = Result<(A, Vec<Modify>)>;

/// A request of a transaction's client that can be executed.
pub trait Command: Clone + Send + Sync + 'static {
    /// The protocol's answer to it.
    type Answer: Answer;
    /// Whether it may write. Then no other command that writes runs on its keys meanwhile.
    const WRITES: bool;
    /// Whether it does nothing but lock keys, in a way that its transaction notices when the locks are lost.
    const MAY_BE_LOST: bool = false;

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// The timestamp as of which it reads, or at which the transaction began that wants to lock keys. It is refused if what has happened since may
    /// be forgotten ([`gc`]).
    fn as_of(&self) -> Option<u64> {
        None
    }

    /// The users' keys that it names one by one.
    fn keys(&self) -> Vec<Bytes>;

    /// The encoded bounds of the keys that it writes without naming them; an empty end is unbounded.
    fn range(&self) -> Option<(Bytes, Bytes)> {
        None
    }

    /// What it writes anew to each of its keys, however long that is.
    fn repeated(&self) -> &[u8] {
        &[]
    }

    /// The newest timestamp that it names, which the scheduler has to have given out; 0 if it names none. The store checks
    /// [`settles_ts`](Self::settles_ts) in any case.
    fn newest_ts(&self) -> u64 {
        0
    }

    /// The timestamp at which it reads, or the start of the transaction that it may roll back. No other transaction is committed there once
    /// the command has run. 0 or `u64::MAX` if there is none.
    fn settles_ts(&self) -> u64 {
        0
    }

    /// For a command that reads a range and names no keys: whether this user's key is in it.
    fn covers(&self, _key: &[u8]) -> bool {
        true
    }

    /// For a command whose answer may promise when its transaction is committed: the least timestamp that it accepts.
    fn least_promise(&self) -> Option<u64> {
        None
    }

    /// How it waits for a lock that is in its way. `None`: not at all.
    fn patience(&self) -> Option<Patience> {
        None
    }

    /// For a command that means all locks of a kind unless it names keys: which ones.
    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        Box::new(|_| false)
    }

    /// The same command for these keys, if it is one that finds its keys by [`means`](Self::means).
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

    /// Decides.
    ///
    /// # Errors
    /// [`Error::Key`] if the data refuses the command: nothing is written then. Those of the engine.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<Self::Answer>;
}

/// The commands of transactions over a storage. Clones share everything.
#[derive(Clone)]
pub struct TxnStore<S> {
    storage: S,
    limits: Limits,
    latches: Latches,
    in_memory_locks: InMemoryLocks,
    concurrency: Concurrency,
    waits: LockWaits,
    /// Without it nobody waits for a lock.
    timer: Option<Arc<dyn Timer>>,
    safe_point: SafePoint,
    resolved: Resolved,
    orphans: Orphans,
}

impl<S: Storage> TxnStore<S> {
    /// Commands over `storage`. Nothing else may read or write transactional data there.
    pub fn new(storage: S, limits: Limits) -> Self {
        let (latches, waits, safe_point, resolved, orphans) = Default::default();
        let (in_memory_locks, concurrency) = (storage.in_memory_locks(), storage.concurrency());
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

    /// The same with async commit and one-phase commit, for which the store needs timestamps itself. Without them clients that ask for
    /// either are told to commit in two phases.
    pub fn with_timestamps(self, timestamps: Arc<dyn Timestamps>) -> Self {
        Self { concurrency: self.concurrency.with_timestamps(timestamps), ..self }
    }

    /// The same with requests that wait for locks. Without, they are refused at once, and clients ask again.
    pub fn with_waiting(self, timer: Arc<dyn Timer>, waits: LockWaits) -> Self {
        Self { timer: Some(timer), waits, ..self }
    }

    /// The storage below.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// Runs a command whose context was taken out. Errors are in the answer.
    pub async fn run<C: Command>(&self, ctx: &Context, command: C, room: &dyn Room) -> C::Answer {
        self.answer(ctx, self.try_run(ctx, command, room).await)
    }

    /// The same, for who has something else in mind for some errors than [`answer`](Self::answer).
    ///
    /// # Errors
    /// Those of [`Command::execute`], and of the storage.
    pub async fn try_run<C: Command>(&self, ctx: &Context, command: C, room: &dyn Room) -> Result<C::Answer> {
        command.validate(ctx)?;
        let rejection = command.rejection();
        let ran = match command.keys().is_empty() && command.narrowed(Vec::new()).is_some() {
            true => self.run_for_locks(ctx, &command, room).await,
            false => match (command.patience(), &self.timer) {
                (Some(patience), Some(timer)) => self.run_patiently(ctx, &command, room, patience, &**timer).await,
                _ => self.run_once(ctx, command, room, &mut |_| {}).await,
            },
        };
        match (ran, rejection) {
            (Err(Error::Key(error)), Some(reject)) => Ok(reject(*error)),
            (ran, _) => ran,
        }
    }

    /// The answer to what a command came to. Damaged data is made known to the storage: others may have it.
    pub fn answer<A: Answer>(&self, ctx: &Context, ran: Result<A>) -> A {
        ran.unwrap_or_else(|error| match error {
            Error::Corrupted { .. } => {
                A::failed(self.storage.on_damage(ctx.region_id, ctx.peer.unwrap_or_default(), error))
            }
            other => A::failed(other),
        })
    }

    /// Runs a command again and again until no lock is in its way, or its time is over.
    async fn run_patiently<C: Command>(
        &self,
        ctx: &Context,
        command: &C,
        room: &dyn Room,
        patience: Patience,
        timer: &dyn Timer,
    ) -> Result<C::Answer> {
        let mut waiting = Waiting::new(patience, timer);
        loop {
            let mut next = None;
            let mut in_the_way = |lock: &LockInfo| next = Some(self.waits.enter(patience, lock));
            let ran = self.run_once(ctx, command.clone(), room, &mut in_the_way).await;
            let Some(waiter) = next else { return ran };
            if !waiting.turn(waiter).await? {
                return ran;
            }
        }
    }

    /// `in_the_way` is told of the lock because of which the command is refused, while its keys are still latched.
    async fn run_once<C: Command>(
        &self,
        ctx: &Context,
        mut command: C,
        room: &dyn Room,
        in_the_way: &mut (dyn FnMut(&LockInfo) + Send),
    ) -> Result<C::Answer> {
        let needs = self.needs(&command)?;
        let entered = self.enter(ctx, &needs, &|key| command.covers(key)).await?;
        let promise = entered.promise.as_ref().map(|made| made.ts);
        let input = Input { region: &entered.region, locks: &entered.locks, ctx, room, promise };
        let executed = check_keys(&input, &needs.keys)
            .and_then(|()| command.detect_orphan(&self.orphans, &input))
            .and_then(|()| command.execute(&input));
        if let Err(Error::Key(refusal)) = &executed
            && let Some(lock) = &refusal.locked
        {
            in_the_way(lock);
        }
        let (answer, changes) = executed?;
        self.leave(ctx, &needs, entered, changes).await?;
        Ok(answer)
    }

    /// Runs a command for all locks of the region that it means, some at a time. What was done before an error stays done; the client comes
    /// again.
    async fn run_for_locks<C: Command>(&self, ctx: &Context, command: &C, room: &dyn Room) -> Result<C::Answer> {
        let (needs, means, mut from) = (self.needs(command)?, command.means(), Bytes::new());
        loop {
            let (keys, rest) = self.find_locks(ctx, &needs, &from, &*means).await?;
            if !keys.is_empty()
                && let Some(portion) = command.narrowed(keys)
            {
                self.run_once(ctx, portion, room, &mut |_| {}).await?;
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
        self.safe_point.check(needs.as_of)?;
        Ok(Prepared { command, ctx: ctx.clone(), keys: needs.keys, region, locks })
    }

    /// What the steps have to know of a command, whose keys are not too long.
    fn needs<C: Command>(&self, command: &C) -> Result<Needs> {
        let (keys, repeated) = (command.keys(), command.repeated());
        keys.iter().map(|key| &key[..]).chain([repeated]).try_for_each(|key| self.limits.check_key(key))?;
        self.limits.check_value_len(keys.len() * repeated.len())?;
        Ok(Needs::new(command, keys.iter().map(|key| Key::new(key).encoded().clone()).collect()))
    }
}

/// A command that reads, with its snapshot.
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
        check_keys(&input, &keys)?;
        command.execute(&input).map(|(answer, _)| answer)
    }
}

fn check_keys<R: Reader>(input: &Input<'_, R>, keys: &[Bytes]) -> Result<()> {
    keys.iter().try_for_each(|key| input.region.check_key(input.ctx, key))
}

/// What an error takes that is one of many in an answer.
fn size_of_error(error: &KeyError) -> usize {
    size_of::<KeyError>() + error.encoded_len()
}
