//! The released form of [`TxnCommand`], and the links between the two.

use std::any::Any;

use bytes::Bytes;
use proto::kvrpcpb::{Context, KeyError};

use super::{raw::Room, txn::Answer};
use crate::ext::{Options, WaitPolicy, hooks, orphans::Orphans};
use crate::mvcc::{Lock, LockRecords, MvccTxn};
use crate::txn::command::{self, Callbacks, CommandKind, Descriptor, Executed, LockSelector, TxnCommand};
use crate::{Reader, RegionReader, Result};

/// A [`TxnCommand`], or a command written for an earlier release. Use it in bounds.
pub trait AnyCommand: Clone + Send + Sync + 'static {
    /// See [`TxnCommand::Response`].
    type Response: Answer;
    /// See [`TxnCommand::KIND`].
    const KIND: CommandKind;

    /// See [`TxnCommand::take_context`].
    fn take_context(&mut self) -> Context;
    /// See [`TxnCommand::describe`].
    fn describe(&self) -> Descriptor<'_>;
    /// See [`TxnCommand::callbacks`].
    fn callbacks(&self) -> Callbacks<Self>;
    /// See [`TxnCommand::validate`].
    fn validate(&self, ctx: &Context) -> Result<()>;
    /// See [`TxnCommand::execute`].
    fn execute<R: Reader>(self, input: &command::Input<'_, R>) -> Executed<Self::Response>;
}

/// The input of a command, besides its request.
#[deprecated(note = "use `txn::command::Input`; instead of a struct literal, call its `new` or `clone`")]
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
        command::Input { region, locks, ctx, quota: room, min_commit_ts: promise, passes_versions: false, orphans }
    }
}

/// How a request waits for a lock.
#[derive(Clone, Copy, Debug)]
#[deprecated(note = "set `Descriptor::ext.wait` to an `ext::WaitPolicy`")]
pub struct Patience {
    /// The transaction's `start_ts`.
    pub txn: u64,
    /// Its `for_update_ts`.
    pub seen: u64,
    /// The timeout in milliseconds.
    pub millis: u64,
}

/// A transactional request that a store can execute.
///
/// | item | its replacement, which documents it |
/// |---|---|
/// | `Answer`; `WRITES`, `MAY_BE_LOST` | [`TxnCommand::Response`]; [`TxnCommand::KIND`] |
/// | `take_context`, `validate`, `execute` | [`TxnCommand`]: the same names |
/// | `keys`, `range`, `secondaries`, `newest_ts`, `adds_data` | [`Descriptor`]: the same names |
/// | `as_of`, `settles_ts`, `repeated` | [`Descriptor`]: `start_ts`, `read_ts`, `primary` |
/// | `least_promise`, `shared_keys`, `feature` | [`Options`]: `min_commit_ts`, `shared_keys`, `feature` |
/// | `patience`, `reports_wake_up` | [`Options::wait`] |
/// | `covers`, `rejection` | [`Callbacks`]: `covers`, `reject` |
/// | `means`, `narrowed` | [`LockSelector`]: `filter`, `with_keys` |
/// | `detect_orphan` | none: a status check detects an abandoned transaction in its `execute` |
///
/// Start from the default of `Descriptor` or `Callbacks`, and assign its fields. A wrapper returns the descriptor of
/// its inner command, and [`Callbacks::forward`].
#[deprecated(
    note = "implement `txn::command::TxnCommand` (see this trait's table), and write bounds with `AnyCommand`"
)]
pub trait Command: Clone + Send + Sync + 'static {
    type Answer: Answer;
    const WRITES: bool;
    const MAY_BE_LOST: bool = false;
    #[doc(hidden)]
    const COMPAT_KIND: CommandKind = match (Self::WRITES, Self::MAY_BE_LOST) {
        (false, _) => CommandKind::Read,
        (true, false) => CommandKind::Write,
        (true, true) => CommandKind::PessimisticLock,
    };

    fn take_context(&mut self) -> Context;

    fn as_of(&self) -> Option<u64> {
        None
    }

    fn adds_data(&self) -> bool {
        false
    }

    fn keys(&self) -> Vec<Bytes>;

    fn range(&self) -> Option<(Bytes, Bytes)> {
        None
    }

    fn repeated(&self) -> &[u8] {
        &[]
    }

    fn secondaries(&self) -> &[Bytes] {
        &[]
    }

    fn newest_ts(&self) -> u64 {
        0
    }

    fn settles_ts(&self) -> u64 {
        0
    }

    fn covers(&self, _key: &[u8]) -> bool {
        true
    }

    fn least_promise(&self) -> Option<u64> {
        None
    }

    fn patience(&self) -> Option<Patience> {
        None
    }

    fn reports_wake_up(&self) -> bool {
        false
    }

    fn shared_keys(&self) -> Vec<Bytes> {
        Vec::new()
    }

    fn feature(&self) -> Option<&'static str> {
        None
    }

    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        Box::new(|_| false)
    }

    fn narrowed(&self, _keys: Vec<Bytes>) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn rejection(&self) -> Option<fn(KeyError) -> Self::Answer> {
        None
    }

    fn detect_orphan<R: Reader>(&mut self, _orphans: &Orphans, _input: &Input<'_, R>) -> Result<()> {
        Ok(())
    }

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
            ext: Options { min_commit_ts, wait, shared_keys, feature, ..Options::default() },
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
        let command::Input { region, locks, ctx, quota, min_commit_ts, orphans, .. } = *input;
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
