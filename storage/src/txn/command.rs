//! What a transactional command is: a request that describes what it touches, and executes on a snapshot.
//!
//! A request implements [`TxnCommand`]. Generic code names the trait [`AnyCommand`], which has the same methods.

use bytes::Bytes;
use proto::kvrpcpb::{Context, KeyError};

#[cfg(without_compat)]
pub use self::TxnCommand as AnyCommand;
use super::TxnResponse;
#[cfg(not(without_compat))]
#[doc(inline)]
pub use crate::compat::command::AnyCommand;
use crate::ext::Options;
use crate::ext::orphans::Orphans;
use crate::mvcc::{Lock, LockRecords, MvccTxn};
use crate::raw::MemoryQuota;
use crate::{Modify, Reader, RegionReader, Result};

/// A transactional request that a store can execute.
///
/// No method has a default, so a wrapper cannot forget to forward one.
pub trait TxnCommand: Clone + Send + Sync + 'static {
    /// The type of its response.
    type Response: TxnResponse;
    /// Whether and what it writes.
    const KIND: CommandKind;

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// Returns the keys and timestamps that the store must know before it executes the command.
    fn describe(&self) -> Descriptor<'_>;

    /// Returns the parts of the description that are functions. Most commands return the default.
    fn callbacks(&self) -> Callbacks<Self>;

    /// Rejects a request that asks for something that stores do not implement, before anything else happens.
    ///
    /// # Errors
    /// [`Error::Key`](crate::Error::Key), which names the field.
    fn validate(&self, ctx: &Context) -> Result<()>;

    /// Computes the response and the changes.
    ///
    /// # Errors
    /// [`Error::Key`](crate::Error::Key) if the data rejects the command; the engine's errors. After an error nothing
    /// is written.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<Self::Response>;
}

/// A response, and the changes that must be written before it is sent.
pub type Executed<A> = Result<(A, Vec<Modify>)>;

/// The input of a command, besides its request.
pub struct Input<'a, R> {
    /// A snapshot that contains every write acknowledged before the command arrived.
    pub region: &'a RegionReader<R>,
    /// Lock records that take precedence over the snapshot's. [`Input::txn`] takes them into account.
    pub locks: &'a LockRecords,
    /// The request's context: its region, and the transaction outcomes that the client knows.
    pub ctx: &'a Context,
    /// The response's memory quota, which is charged before a pair is added.
    pub quota: &'a dyn MemoryQuota,
    /// For extensions: the lowest commit timestamp that the store grants a prewrite that skips the second phase.
    pub min_commit_ts: Option<u64>,
    /// For extensions: whether the prewrite is a blind write that need not conflict with newer versions.
    pub(crate) passes_versions: bool,
    /// For extensions: the transactions that earlier status checks did not find.
    pub(crate) orphans: Option<&'a Orphans>,
}

impl<'a, R: Reader> Input<'a, R> {
    /// Creates an input to which no extension has contributed.
    pub fn new(
        region: &'a RegionReader<R>,
        locks: &'a LockRecords,
        ctx: &'a Context,
        quota: &'a dyn MemoryQuota,
    ) -> Self {
        Self { region, locks, ctx, quota, min_commit_ts: None, passes_versions: false, orphans: None }
    }

    /// Creates an [`MvccTxn`] on the snapshot for the transaction that started at `start_ts`.
    pub fn txn(&self, start_ts: u64) -> MvccTxn<'a, R> {
        MvccTxn::new(&self.region.reader, start_ts).with_locks(self.locks)
    }
}

/// Whether and what a command writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandKind {
    /// It only reads.
    Read,
    /// It may write.
    Write,
    /// It only acquires locks whose loss the transaction would detect.
    PessimisticLock,
    /// It resolves locks. Its keys come from stored locks, and may exceed the configured size limit.
    Resolve,
}

impl CommandKind {
    /// Whether the command may write. If so, it holds the latches of its keys while it runs.
    pub const fn writes(self) -> bool {
        !matches!(self, Self::Read)
    }
}

/// The keys and timestamps of a command.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Descriptor<'a> {
    /// The user keys that it names.
    pub keys: Vec<Bytes>,
    /// The encoded bounds of the keys that it writes without naming them; an empty end is unbounded.
    pub range: Option<(Bytes, Bytes)>,
    /// The primary key that it stores in each lock, which counts towards the size limit.
    pub primary: &'a [u8],
    /// The secondary keys that it stores in its primary lock.
    pub secondaries: &'a [Bytes],
    /// The start timestamp of a transaction that reads values or locks keys. It must not be below the GC safe point.
    pub start_ts: Option<u64>,
    /// Its read timestamp, or the `start_ts` of the transaction that it may roll back. Once the command has run, no
    /// other transaction commits at that timestamp. 0 or `u64::MAX` if there is none.
    pub read_ts: u64,
    /// The highest timestamp that it names, or 0. The scheduler must already have allocated it, and `read_ts` too.
    pub newest_ts: u64,
    /// Whether it stores new user values. Only such a command is rejected on a nearly full disk ([`crate::space`]).
    pub adds_data: bool,
    /// The extensions that it uses.
    pub ext: Options,
}

impl Descriptor<'_> {
    /// Describes a read of `keys` at `ts`. A range read names no keys.
    pub fn read(keys: Vec<Bytes>, ts: u64) -> Self {
        Self { keys, start_ts: Some(ts), read_ts: ts, newest_ts: real_ts(ts), ..Self::default() }
    }
}

/// `ts`, or 0 for `u64::MAX`, which is no timestamp but stands for the newest data.
pub(crate) fn real_ts(ts: u64) -> u64 {
    if ts == u64::MAX { 0 } else { ts }
}

/// The functions that describe a command `C`.
#[non_exhaustive]
pub struct Callbacks<C: AnyCommand> {
    /// For a range read: whether the range contains this user key. By default it contains all.
    pub covers: fn(&C, &[u8]) -> bool,
    /// For a command that applies to all matching locks unless it names keys.
    pub lock_selector: Option<LockSelector<C>>,
    /// Builds the response to a key error, if [`TxnResponse::refused`] is not enough.
    pub reject: Option<fn(KeyError) -> C::Response>,
}

impl<C: AnyCommand> Callbacks<C> {
    /// The callbacks of a range read.
    pub fn range_read(covers: fn(&C, &[u8]) -> bool) -> Self {
        Self { covers, ..Self::default() }
    }
}

impl<C: AnyCommand> Default for Callbacks<C> {
    fn default() -> Self {
        Self { covers: |_, _| true, lock_selector: None, reject: None }
    }
}

/// How the store finds the keys of a command that names none.
#[non_exhaustive]
pub struct LockSelector<C> {
    /// Selects the locks to which the command applies.
    pub filter: fn(&C) -> LockFilter<'_>,
    /// Restricts the command to these user keys. With `None`, the store skips them.
    pub with_keys: fn(&C, Vec<Bytes>) -> Option<C>,
}

/// Whether a command applies to a lock.
pub type LockFilter<'a> = Box<dyn Fn(&Lock) -> bool + Send + Sync + 'a>;
