//! `Commit`, the second phase of two-phase commit: it replaces locks with write records.
//!
//! The transaction is committed as soon as its primary is. The secondaries are committed later, by its client or by any
//! client that meets their locks.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::kvrpcpb::{CommitRequest, CommitResponse, Context};

use crate::mvcc::{Key, MvccTxn};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::decide::{self, TxnOutcome};
use crate::txn::{Executed, key_error, unsupported};
use crate::{Reader, Result};

impl TxnCommand for CommitRequest {
    type Response = CommitResponse;
    const KIND: CommandKind = CommandKind::Write;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor { keys: self.keys.clone(), newest_ts: self.commit_version, ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        if self.is_txn_file { Err(unsupported::txn_file("CommitRequest.is_txn_file")) } else { Ok(()) }
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<CommitResponse> {
        let (start_ts, commit_ts) = (self.start_version, self.commit_version);
        if commit_ts <= start_ts {
            return Err(key_error::commit_before_start(start_ts, commit_ts));
        }
        let mut txn = input.txn(start_ts);
        for user_key in self.keys.into_iter().collect::<BTreeSet<_>>() {
            commit_key(&mut txn, user_key, commit_ts)?;
        }
        Ok((CommitResponse { commit_version: commit_ts, ..Default::default() }, txn.into_changes()))
    }
}

/// Commits the transaction on one key. A retry succeeds and changes nothing.
fn commit_key<R: Reader>(txn: &mut MvccTxn<'_, R>, user_key: Bytes, commit_ts: u64) -> Result<()> {
    // lab:begin 4B commit::commit_key  hint="only the own lock is committed; the result is a success exactly if the transaction is committed on the key afterwards; with the addition, a commit_ts below the lock's min_commit_ts is rejected"
    let key = Key::new(&user_key);
    match txn.lock(&key)?.filter(|lock| lock.start_ts == txn.start_ts()) {
        Some(lock) if lock.min_commit_ts > commit_ts => {
            Err(key_error::commit_ts_expired(txn.start_ts(), commit_ts, user_key, lock.min_commit_ts))
        }
        Some(lock) => {
            decide::commit(txn, &key, lock, commit_ts);
            Ok(())
        }
        None => match decide::outcome(txn, &key)? {
            Some(TxnOutcome::Committed(_)) => Ok(()),
            Some(TxnOutcome::RolledBack) | None => Err(key_error::lock_not_found(txn.start_ts(), user_key)),
        },
    }
    // lab:end
}
