//! `Cleanup`: rolls a transaction back on one key, or reports that it has committed there.

use proto::kvrpcpb::{CleanupRequest, CleanupResponse, Context};

use crate::mvcc::Key;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::decide::{self, TxnOutcome};
use crate::txn::{Executed, key_error};
use crate::{Reader, Result};

impl TxnCommand for CleanupRequest {
    type Response = CleanupResponse;
    const KIND: CommandKind = CommandKind::Write;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor {
            keys: vec![self.key.clone()],
            newest_ts: self.start_version,
            read_ts: self.start_version,
            ..Descriptor::default()
        }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// Rolls the key back, unless `current_ts` is set and shows that the lock has not expired.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<CleanupResponse> {
        let (key, mut txn) = (Key::new(&self.key), input.txn(self.start_version));
        let lock = txn.lock(&key)?.filter(|lock| lock.start_ts == txn.start_ts());
        if let Some(lock) = lock.filter(|lock| self.current_ts != 0 && !lock.is_expired(self.current_ts)) {
            return Err(key_error::locked(lock.info(self.key)));
        }
        let commit_version = match decide::roll_back(&mut txn, &key)? {
            TxnOutcome::Committed(commit_ts) => commit_ts,
            TxnOutcome::RolledBack => 0,
        };
        Ok((CleanupResponse { commit_version, ..Default::default() }, txn.into_changes()))
    }
}
