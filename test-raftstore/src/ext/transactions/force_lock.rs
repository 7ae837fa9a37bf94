//! Pessimistic locks in the mode `ForceLock`, which client-go calls fair locking: one key in a request, and a write
//! conflict yields the lock and the newest value instead of an error.
//!
//! Invariant: the prewrite names the `for_update_ts` of each such lock, so that the store detects one that was lost
//! and acquired again by a late request.

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::ForUpdateTsConstraint;
use proto::kvrpcpb::{PessimisticLockKeyResultType, PessimisticLockRequest, PessimisticLockWakeUpMode};

use super::port::Step;
use super::requests::Plan;
use super::transaction::{PATIENCE, Transaction};

impl Transaction<'_> {
    /// Locks a key, and returns its newest value.
    pub(super) async fn force_lock(&mut self, key: &Bytes) -> Step<Option<Bytes>> {
        for _ in 0..PATIENCE {
            self.plan.for_update_ts = self.port.timestamp().await?.max(self.plan.for_update_ts);
            let request = PessimisticLockRequest {
                wake_up_mode: PessimisticLockWakeUpMode::WakeUpModeForceLock as i32,
                ..self.plan.pessimistic_lock(std::slice::from_ref(key))
            };
            let mut response = self.port.ask_for(key, request).await?;
            let result = response.results.pop().expect("invariant T-STATUS: a forced lock has a result");
            if !response.errors.is_empty() {
                self.give_way(response.errors).await?;
                continue;
            }
            let locked_at = self.plan.for_update_ts.max(result.locked_with_conflict_ts);
            let value = result.existence.then_some(result.value);
            self.note_read(key, value.clone(), locked_at);
            self.port.history().of(self.start_ts).holds.insert(key.clone(), locked_at);
            self.plan.forced.insert(key.clone(), locked_at);
            let has_conflict = result.locked_with_conflict_ts > 0;
            let is_marked = result.r#type == PessimisticLockKeyResultType::LockResultLockedWithConflict as i32;
            assert_eq!(is_marked, has_conflict, "invariant T-STATUS: a forced lock's type shows its conflict");
            self.port.env().count_call("forced lock", if has_conflict { "conflict" } else { "ok" });
            if has_conflict {
                // The client repeats its statement at a timestamp that sees the conflicting write.
                self.plan.for_update_ts = self.port.timestamp().await?.max(locked_at);
            }
            return Ok(value);
        }
        Err(self.abort().await?)
    }
}

impl Plan {
    /// What the prewrite of these keys expects of their forced locks.
    pub(super) fn constraints(&self, keys: &[Bytes]) -> Vec<ForUpdateTsConstraint> {
        let constraint =
            |(index, key)| self.forced.get(key).map(|ts| ForUpdateTsConstraint { index, expected_for_update_ts: *ts });
        (0..).zip(keys).filter_map(constraint).collect()
    }
}
