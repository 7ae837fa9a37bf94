//! `CheckSecondaryLocks`: is a transaction prewritten at all of these keys? If not, it never will be: a rollback is left where its lock is
//! missing.

use bytes::Bytes;
use proto::kvrpcpb::{CheckSecondaryLocksRequest, CheckSecondaryLocksResponse, Context};

use crate::{
    Reader,
    mvcc::Key,
    txn::{
        Command, Executed, Input,
        decide::{self, Fate},
    },
};

impl Command for CheckSecondaryLocksRequest {
    type Answer = CheckSecondaryLocksResponse;
    const WRITES: bool = true;
    const RESOLVES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn keys(&self) -> Vec<Bytes> {
        self.keys.clone()
    }

    fn newest_ts(&self) -> u64 {
        self.start_version
    }

    fn settles_ts(&self) -> u64 {
        self.start_version
    }

    /// The locks, if all are there; else none, and the commit timestamp if the transaction is committed.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<CheckSecondaryLocksResponse> {
        let mut txn = input.txn(self.start_version);
        let mut answer = CheckSecondaryLocksResponse::default();
        for user_key in self.keys {
            let key = Key::new(&user_key);
            let lock = txn.lock(&key)?.filter(|lock| lock.start_ts == txn.start_ts() && !lock.is_pessimistic());
            if let Some(lock) = lock {
                answer.locks.push(lock.info(user_key));
                continue;
            }
            answer.locks.clear();
            if let Fate::Committed(commit_ts) = decide::roll_back(&mut txn, &key)? {
                answer.commit_ts = commit_ts;
            }
            break;
        }
        Ok((answer, txn.into_changes()))
    }
}
