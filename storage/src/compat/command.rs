//! The released form of [`TxnCommand`], and the links between the two.

use std::any::Any;

use bytes::Bytes;
use proto::kvrpcpb::{Context, KeyError};

use super::{raw::Room, txn::Answer};
use crate::ext::{Options, WaitPolicy, hooks, orphans::Orphans};
use crate::mvcc::{Lock, LockRecords, MvccTxn};
use crate::txn::command::{self, Callbacks, CommandKind, Descriptor, Executed, LockSelector, TxnCommand};
use crate::{Reader, RegionReader, Result};

/// A [`TxnCommand`], or a command written for an earlier release. Use it in bounds; `TxnCommand` documents the methods.
pub trait AnyCommand: Clone + Send + Sync + 'static {
    type Response: Answer;
    const KIND: CommandKind;

    fn take_context(&mut self) -> Context;
    fn describe(&self) -> Descriptor<'_>;
    fn callbacks(&self) -> Callbacks<Self>;
    fn validate(&self, ctx: &Context) -> Result<()>;
    fn execute<R: Reader>(self, input: &command::Input<'_, R>) -> Executed<Self::Response>;
}

/// The input of a command, besides its request.
#[deprecated(note = "use `txn::command::Input`")]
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
    /// See [`command::Input::txn`].
    pub fn txn(&self, start_ts: u64) -> MvccTxn<'a, R> {
        self.convert(None).txn(start_ts)
    }

    fn convert(&self, orphans: Option<&'a Orphans>) -> command::Input<'a, R> {
        let Self { region, locks, ctx, room, promise } = *self;
        command::Input { region, locks, ctx, quota: room, min_commit_ts: promise, orphans }
    }
}

/// How a request waits for a lock.
#[derive(Clone, Copy, Debug)]
#[deprecated(note = "only the deprecated `Command` uses it")]
pub struct Patience {
    /// The transaction's `start_ts`.
    pub txn: u64,
    /// Its `for_update_ts`.
    pub seen: u64,
    /// The timeout in milliseconds.
    pub millis: u64,
}

/// A transactional request that a store can execute.
#[deprecated(note = "implement `txn::command::TxnCommand`, and write bounds with `AnyCommand`")]
pub trait Command: Clone + Send + Sync + 'static {
    /// The type of its response.
    type Answer: Answer;
    /// Whether it may write. If so, it holds the latches of its keys while it runs.
    const WRITES: bool;
    /// Whether it only acquires locks whose loss the transaction would detect.
    const MAY_BE_LOST: bool = false;
    #[doc(hidden)]
    const COMPAT_KIND: CommandKind = match (Self::WRITES, Self::MAY_BE_LOST) {
        (false, _) => CommandKind::Read,
        (true, false) => CommandKind::Write,
        (true, true) => CommandKind::PessimisticLock,
    };

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// Its read timestamp, or the `start_ts` of the transaction that locks keys. The request is rejected if that is
    /// older than the GC safe point.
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
    /// `Error::Key`, which names the field.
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
    /// `Error::Key` if the data rejects the command; the engine's errors. After an error nothing is written.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<Self::Answer>;

    #[doc(hidden)]
    fn compat_describe(&self) -> Descriptor<'_> {
        let wait = self.patience().map(|Patience { txn, seen, millis }| WaitPolicy {
            start_ts: txn,
            for_update_ts: seen,
            timeout_ms: millis,
            reports_wake_up: self.reports_wake_up(),
        });
        let (min_commit_ts, shared_keys, feature) = (self.least_promise(), self.shared_keys(), self.feature());
        Descriptor {
            keys: self.keys(),
            range: self.range(),
            primary: self.repeated(),
            secondaries: self.secondaries(),
            start_ts: self.as_of(),
            read_ts: self.settles_ts(),
            newest_ts: self.newest_ts(),
            adds_data: self.adds_data(),
            ext: Options { min_commit_ts, wait, shared_keys, feature },
        }
    }

    #[doc(hidden)]
    fn compat_callbacks(&self) -> Callbacks<Self> {
        let selects_locks = self.keys().is_empty() && self.narrowed(Vec::new()).is_some();
        let lock_selector = selects_locks.then_some(LockSelector { filter: Self::means, with_keys: Self::narrowed });
        Callbacks { covers: Self::covers, lock_selector, reject: self.rejection() }
    }

    #[doc(hidden)]
    fn compat_execute<R: Reader>(mut self, input: &command::Input<'_, R>) -> Executed<Self::Answer> {
        let command::Input { region, locks, ctx, quota, min_commit_ts, orphans } = *input;
        let input = Input { region, locks, ctx, room: quota, promise: min_commit_ts };
        if let Some(orphans) = orphans {
            self.detect_orphan(orphans, &input)?;
        }
        self.execute(&input)
    }
}

impl<C: TxnCommand> Command for C {
    type Answer = C::Response;
    const WRITES: bool = C::KIND.writes();
    const MAY_BE_LOST: bool = matches!(C::KIND, CommandKind::PessimisticLock);
    const COMPAT_KIND: CommandKind = C::KIND;

    fn take_context(&mut self) -> Context {
        TxnCommand::take_context(self)
    }

    fn as_of(&self) -> Option<u64> {
        self.describe().start_ts
    }

    fn adds_data(&self) -> bool {
        self.describe().adds_data
    }

    fn keys(&self) -> Vec<Bytes> {
        self.describe().keys
    }

    fn range(&self) -> Option<(Bytes, Bytes)> {
        self.describe().range
    }

    fn secondaries(&self) -> &[Bytes] {
        self.describe().secondaries
    }

    fn newest_ts(&self) -> u64 {
        self.describe().newest_ts
    }

    fn repeated(&self) -> &[u8] {
        self.describe().primary
    }

    fn settles_ts(&self) -> u64 {
        self.describe().read_ts
    }

    fn covers(&self, key: &[u8]) -> bool {
        (self.callbacks().covers)(self, key)
    }

    fn least_promise(&self) -> Option<u64> {
        self.describe().ext.min_commit_ts
    }

    fn patience(&self) -> Option<Patience> {
        let wait = self.describe().ext.wait?;
        Some(Patience { txn: wait.start_ts, seen: wait.for_update_ts, millis: wait.timeout_ms })
    }

    fn reports_wake_up(&self) -> bool {
        self.describe().ext.wait.is_some_and(|wait| wait.reports_wake_up)
    }

    fn shared_keys(&self) -> Vec<Bytes> {
        self.describe().ext.shared_keys
    }

    fn feature(&self) -> Option<&'static str> {
        self.describe().ext.feature
    }

    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        match self.callbacks().lock_selector {
            Some(selector) => (selector.filter)(self),
            None => Box::new(|_| false),
        }
    }

    fn narrowed(&self, keys: Vec<Bytes>) -> Option<Self> {
        (self.callbacks().lock_selector?.with_keys)(self, keys)
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        TxnCommand::validate(self, ctx)
    }

    fn rejection(&self) -> Option<fn(KeyError) -> Self::Answer> {
        self.callbacks().reject
    }

    fn detect_orphan<R: Reader>(&mut self, orphans: &Orphans, input: &Input<'_, R>) -> Result<()> {
        let Some(status_check) = (self as &mut dyn Any).downcast_mut() else { return Ok(()) };
        hooks::before_status_check(status_check, &input.convert(Some(orphans)))
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<Self::Answer> {
        TxnCommand::execute(self, &input.convert(None))
    }

    fn compat_describe(&self) -> Descriptor<'_> {
        self.describe()
    }

    fn compat_callbacks(&self) -> Callbacks<Self> {
        self.callbacks()
    }

    fn compat_execute<R: Reader>(self, input: &command::Input<'_, R>) -> Executed<Self::Answer> {
        TxnCommand::execute(self, input)
    }
}

impl<C: Command> AnyCommand for C {
    type Response = C::Answer;
    const KIND: CommandKind = C::COMPAT_KIND;

    fn take_context(&mut self) -> Context {
        Command::take_context(self)
    }

    fn describe(&self) -> Descriptor<'_> {
        self.compat_describe()
    }

    fn callbacks(&self) -> Callbacks<Self> {
        self.compat_callbacks()
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        Command::validate(self, ctx)
    }

    fn execute<R: Reader>(self, input: &command::Input<'_, R>) -> Executed<Self::Response> {
        self.compat_execute(input)
    }
}
