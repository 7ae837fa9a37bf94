//! A client that makes up a timestamp from the future, and sends it in any kind of request.
//!
//! A store must reject it (T-FUTURE). Otherwise it would commit later transactions in the future, where no reader sees
//! them (T-REAL-TIME).

use std::any::type_name;

use bytes::Bytes;
use coprocessor::Dag;
use proto::coprocessor::Request;
use proto::kvrpcpb::*;
use storage::mvcc::timestamp;
use storage::txn::command::AnyCommand;

use super::port::{Port, Step};
use super::queries;

/// Milliseconds by which the timestamp is ahead: far more than a run lasts.
const AHEAD: u64 = 1_000 * 3_600_000;

impl Port {
    /// Sends one such request. `now` is a timestamp of the scheduler that no transaction writes with.
    pub(super) async fn send_future_timestamp(&mut self, now: u64) -> Step<()> {
        let (future, key) = (now + timestamp(AHEAD, 0), queries::any_key(&mut self.rng));
        let keys = vec![key.clone()];
        // Each field is tried alone: one that is checked must not cover for another.
        let (mut times, primary) = ([now; 3], key.clone());
        times[self.rng.below(3) as usize] = future;
        let mutations = |op: Op| vec![Mutation { op: op as i32, key: key.clone(), ..Default::default() }];
        macro_rules! send {
            ($request:ident { $($fields:tt)* }) => {
                self.send_made_up(&key, $request { $($fields)*, ..Default::default() }).await
            };
        }
        match self.rng.below(14) {
            0 => send!(GetRequest { key: primary, version: future }),
            1 => send!(BatchGetRequest { keys, version: future }),
            2 => send!(ScanRequest { start_key: primary, limit: 1, version: future }),
            3 => send!(ScanLockRequest { max_version: future }),
            4 => self.send_made_up(&key, Dag(Request { start_ts: future, ..queries::of_all_rows() })).await,
            5 => send!(PrewriteRequest {
                mutations: mutations(Op::Lock),
                primary_lock: primary,
                try_one_pc: true,
                start_version: times[0],
                for_update_ts: times[1],
                min_commit_ts: times[2]
            }),
            6 => send!(PessimisticLockRequest {
                mutations: mutations(Op::PessimisticLock),
                primary_lock: primary,
                return_values: true,
                start_version: times[0],
                for_update_ts: times[1],
                min_commit_ts: times[2]
            }),
            7 => send!(CommitRequest { keys, start_version: now, commit_version: future }),
            8 => send!(BatchRollbackRequest { keys, start_version: future }),
            9 => send!(CleanupRequest { key: primary, start_version: future }),
            10 => send!(CheckTxnStatusRequest {
                primary_key: primary,
                lock_ts: times[0].max(times[1]),
                caller_start_ts: times[2]
            }),
            11 => send!(CheckSecondaryLocksRequest { keys, start_version: future }),
            12 => send!(TxnHeartBeatRequest { primary_lock: primary, start_version: future }),
            _ => send!(ResolveLockRequest { keys, start_version: times[0].max(times[1]), commit_version: times[2] }),
        }
    }

    async fn send_made_up<C: AnyCommand<Response: std::fmt::Debug>>(&mut self, key: &Bytes, command: C) -> Step<()> {
        let region = self.region_of(key).await?;
        if let Some(response) = self.send(&region, command, false).await? {
            let response = format!("{response:?}");
            let is_rejected = response.contains("is from the future");
            assert!(is_rejected, "invariant T-FUTURE: {} accepts a future timestamp: {response}", type_name::<C>());
        }
        Ok(())
    }
}
