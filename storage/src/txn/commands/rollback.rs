//! `BatchRollback`: aborts a transaction that has not committed.

use std::collections::BTreeSet;

use proto::kvrpcpb::{BatchRollbackRequest, BatchRollbackResponse, Context};

use crate::mvcc::Key;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::decide::{self, TxnOutcome};
use crate::txn::{Executed, key_error};
use crate::{Reader, Result};

impl TxnCommand for BatchRollbackRequest {
    type Response = BatchRollbackResponse;
    const KIND: CommandKind = CommandKind::Write;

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

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<BatchRollbackResponse> {
        // lab:begin 4C rollback::execute  hint="the transaction is rolled back on every key; if it has committed any of them, the command fails with key_error::abort and changes nothing"
        let mut txn = input.txn(self.start_version);
        for user_key in self.keys.into_iter().collect::<BTreeSet<_>>() {
            if let TxnOutcome::Committed(commit_ts) = decide::roll_back(&mut txn, &Key::new(&user_key))? {
                let (start_ts, key) = (txn.start_ts(), user_key.escape_ascii());
                return Err(key_error::abort(format!(
                    "transaction {start_ts} committed key \"{key}\" at commit_ts {commit_ts} and cannot be rolled back"
                )));
            }
        }
        Ok((BatchRollbackResponse::default(), txn.into_changes()))
        // lab:end
    }
}
