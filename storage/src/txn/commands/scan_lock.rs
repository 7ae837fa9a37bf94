//! `ScanLock`: lists the locks of old transactions, so that a client can resolve them.

use std::ops::Bound;

use proto::kvrpcpb::{Context, LockInfo, ScanLockRequest, ScanLockResponse};

use crate::mvcc::{Key, Lock, LockRecord, LockRecords};
use crate::txn::Executed;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand, real_ts};
use crate::{Cf, Cursor, Reader, RegionReader, Result};

impl TxnCommand for ScanLockRequest {
    type Response = ScanLockResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor { newest_ts: real_ts(self.max_version), read_ts: self.max_version, ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// Lists each holder of a shared lock like an exclusive lock. Clients continue after the last key, so all its
    /// holders are listed even if they exceed the limit.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<ScanLockResponse> {
        // 0 means no limit.
        let limit = if self.limit == 0 { usize::MAX } else { self.limit as usize };
        let mut locks = Vec::new();
        visit_locks((input.region, input.locks), (&self.start_key, &self.end_key), |key, lock| {
            if lock.start_ts <= self.max_version {
                input.quota.take(size_of::<LockInfo>() + key.encoded().len() + lock.primary.len())?;
                locks.push(lock.info(key.to_user()?));
            }
            Ok(locks.len() < limit)
        })?;
        Ok((ScanLockResponse { locks, ..Default::default() }, Vec::new()))
    }
}

/// Visits the stored and in-memory locks in a range of user keys, until `visit` returns false. An empty end is
/// unbounded. It visits every holder of a shared lock, and stops only between two keys.
pub(crate) fn visit_locks<R: Reader>(
    (region, in_memory): (&RegionReader<R>, &LockRecords),
    (start, end): (&[u8], &[u8]),
    mut visit: impl FnMut(&Key, &Lock) -> Result<bool>,
) -> Result<()> {
    let (start, end) = (Key::bound(start), Key::bound(end));
    let Some((lower, upper)) = region.clamp(&start, &end) else { return Ok(()) };
    let mut cursor = region.reader.cursor(Cf::Lock, Some(lower), (!upper.is_empty()).then_some(upper))?;
    cursor.seek_to_first();
    let is_before_end = |key: &[u8]| upper.is_empty() || key < upper;
    let in_memory = in_memory.range::<[u8], _>((Bound::Included(lower), Bound::Unbounded));
    let mut in_memory = in_memory.take_while(|(key, _)| is_before_end(key)).peekable();
    loop {
        let stored = cursor.valid().then(|| cursor.key());
        let next = in_memory.next_if(|(key, _)| stored.is_none_or(|stored| key[..] <= *stored));
        let (key, record) = match (next, stored) {
            (Some((key, record)), _) => (&key[..], &record[..]),
            (None, Some(key)) => (key, cursor.value()),
            (None, None) => return cursor.status(),
        };
        let is_stored = stored == Some(key);
        let (key, mut continues) = (Key::from_encoded(key), true);
        for lock in LockRecord::parse(record)?.holders() {
            continues &= visit(&key, lock)?;
        }
        if !continues {
            return Ok(());
        }
        if is_stored {
            cursor.next();
        }
    }
}
