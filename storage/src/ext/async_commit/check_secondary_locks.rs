//! `CheckSecondaryLocks`: whether a transaction has prewritten all of these keys. If not, a rollback record on the
//! first key without a lock ensures that it never will.

use proto::kvrpcpb::{CheckSecondaryLocksRequest, CheckSecondaryLocksResponse, Context};

use crate::mvcc::Key;
use crate::txn::Executed;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::decide::{self, TxnOutcome};
use crate::{Reader, Result};

impl TxnCommand for CheckSecondaryLocksRequest {
    type Response = CheckSecondaryLocksResponse;
    const KIND: CommandKind = CommandKind::Resolve;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor {
            keys: self.keys.clone(),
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

    /// Returns the locks if all exist. Otherwise returns none, and the commit timestamp if the transaction has one.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<CheckSecondaryLocksResponse> {
        let mut txn = input.txn(self.start_version);
        let mut response = CheckSecondaryLocksResponse::default();
        for user_key in self.keys {
            let key = Key::new(&user_key);
            let lock = txn.lock(&key)?.filter(|lock| lock.start_ts == txn.start_ts() && !lock.is_pessimistic());
            if let Some(lock) = lock {
                response.locks.push(lock.info(user_key));
                continue;
            }
            response.locks.clear();
            if let TxnOutcome::Committed(commit_ts) = decide::roll_back(&mut txn, &key)? {
                response.commit_ts = commit_ts;
            }
            break;
        }
        Ok((response, txn.into_changes()))
    }
}
