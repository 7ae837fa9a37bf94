//! `TxnHeartBeat`: extends the TTL of a long transaction's primary lock, so that other clients do not roll it back.
//!
//! A pipelined transaction also raises its `min_commit_ts`, so that readers pass its primary without pushing it.

use proto::kvrpcpb::{Context, TxnHeartBeatRequest, TxnHeartBeatResponse};

use crate::mvcc::{Key, Lock};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::{Executed, key_error};
use crate::{Reader, Result};

impl TxnCommand for TxnHeartBeatRequest {
    type Response = TxnHeartBeatResponse;
    const KIND: CommandKind = CommandKind::Write;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor {
            keys: vec![self.primary_lock.clone()],
            newest_ts: self.start_version.max(self.min_commit_ts),
            ..Descriptor::default()
        }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<TxnHeartBeatResponse> {
        let (key, mut txn) = (Key::new(&self.primary_lock), input.txn(self.start_version));
        let Some(lock) = txn.lock(&key)?.filter(|lock| lock.start_ts == txn.start_ts()) else {
            return Err(key_error::txn_not_found(self.start_version, self.primary_lock));
        };
        let lock_ttl = lock.ttl.max(self.advise_lock_ttl);
        let is_pipelined = txn.generation(&key)? > 0;
        let min_commit_ts = lock.min_commit_ts.max(if is_pipelined { self.min_commit_ts } else { 0 });
        if lock_ttl > lock.ttl || min_commit_ts > lock.min_commit_ts {
            txn.put_lock(&key, &Lock { ttl: lock_ttl, min_commit_ts, ..lock });
        }
        Ok((TxnHeartBeatResponse { lock_ttl, ..Default::default() }, txn.into_changes()))
    }
}
