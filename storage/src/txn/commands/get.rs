//! `Get` and `BatchGet`: point reads at a timestamp.

use bytes::Bytes;
use proto::kvrpcpb::{BatchGetRequest, BatchGetResponse, Context, GetRequest, GetResponse, KvPair};

use crate::mvcc::{Key, LockCheck, LockKind, MvccTxn, View};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::{Executed, key_error, size_of_error};
use crate::{Error, Reader, Result};

impl TxnCommand for GetRequest {
    type Response = GetResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor::read(vec![self.key.clone()], self.version)
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<GetResponse> {
        let found = read_key(&input.region.reader, &view(input.ctx, self.version, self.need_commit_ts), &self.key)?;
        let response = match found {
            Some((commit_ts, value)) => {
                input.quota.take(value.len())?;
                GetResponse { value, commit_ts: if self.need_commit_ts { commit_ts } else { 0 }, ..Default::default() }
            }
            None => GetResponse { not_found: true, ..Default::default() },
        };
        Ok((response, Vec::new()))
    }
}

impl TxnCommand for BatchGetRequest {
    type Response = BatchGetResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor::read(self.keys.clone(), self.version)
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// Omits missing keys. A locked key is a pair with an error, which the client resolves for that key alone.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<BatchGetResponse> {
        let view = view(input.ctx, self.version, self.need_commit_ts);
        let mut pairs = Vec::with_capacity(self.keys.len());
        for key in self.keys {
            let pair = match read_key(&input.region.reader, &view, &key) {
                Ok(None) => continue,
                Ok(Some((commit_ts, value))) => {
                    let commit_ts = if self.need_commit_ts { commit_ts } else { 0 };
                    KvPair { key, value, commit_ts, error: None }
                }
                Err(Error::Key(error)) => {
                    input.quota.take(size_of_error(&error))?;
                    KvPair { error: Some(error), key, ..Default::default() }
                }
                Err(error) => return Err(error),
            };
            input.quota.take(pair.key.len() + pair.value.len())?;
            pairs.push(pair);
        }
        Ok((BatchGetResponse { pairs, ..Default::default() }, Vec::new()))
    }
}

/// A lock has no commit timestamp, so a reader that needs one must resolve the lock instead of reading through it.
fn view(ctx: &Context, ts: u64, needs_commit_ts: bool) -> View {
    let view = View::of(ctx, ts);
    if needs_commit_ts { view.without_committed_locks() } else { view }
}

/// Returns the value of a key as `view` sees it, with its commit timestamp.
///
/// # Errors
/// [`Error::Key`] with the blocking lock, or with a write conflict under `RCCheckTS`; the engine's errors.
pub fn read_key<R: Reader>(reader: &R, view: &View, user_key: &Bytes) -> Result<Option<(u64, Bytes)>> {
    view.before_get(reader, user_key)?;
    // lab:begin 4B get::read  hint="no value is returned that a lock may still change; the result is the key's state as of view.ts; with the addition, a transaction that the client knows to be committed is visible before its lock is resolved"
    let (key, txn) = (Key::new(user_key), MvccTxn::new(reader, view.ts));
    if let Some(lock) = txn.lock(&key)? {
        match view.check_lock(user_key, &lock) {
            LockCheck::Clear => {}
            LockCheck::Blocked => return Err(key_error::locked(lock.info(user_key.clone()))),
            LockCheck::Committed if lock.kind() == LockKind::Delete => return Ok(None),
            LockCheck::Committed => {
                return txn.value_at(&key, lock.start_ts, lock.short_value).map(|value| Some((0, value)));
            }
        }
    }
    let Some((commit_ts, write)) = txn.version(&key, view.ts)? else { return Ok(None) };
    txn.value_at(&key, write.start_ts, write.short_value).map(|value| Some((commit_ts, value)))
    // lab:end
}
