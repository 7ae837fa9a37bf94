//! `MvccGetByKey` and `MvccGetByStartTs`, for debugging: all records of a key, or of a transaction's first key.

use bytes::Bytes;
use proto::kvrpcpb::{
    Context, MvccGetByKeyRequest, MvccGetByKeyResponse, MvccGetByStartTsRequest, MvccGetByStartTsResponse, MvccInfo,
    MvccLock, MvccValue, MvccWrite, Op,
};

use crate::mvcc::{Key, LockRecord, Write, WriteKind, split_versioned};
use crate::txn::Executed;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::commands::visit_locks;
use crate::{Cf, Cursor, Reader, RegionReader, Result};

impl TxnCommand for MvccGetByKeyRequest {
    type Response = MvccGetByKeyResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor { keys: vec![self.key.clone()], ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<MvccGetByKeyResponse> {
        let info = Some(info(input, &Key::new(&self.key), 0)?);
        Ok((MvccGetByKeyResponse { info, ..Default::default() }, Vec::new()))
    }
}

impl TxnCommand for MvccGetByStartTsRequest {
    type Response = MvccGetByStartTsResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor::default()
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// Scans the whole region, because transactions have no index.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<MvccGetByStartTsResponse> {
        let mut key = None;
        visit_locks((input.region, input.locks), (b"", b""), |locked, lock| {
            if lock.start_ts == self.start_ts {
                key = Some(locked.clone());
            }
            Ok(key.is_none())
        })?;
        if key.is_none() {
            key = key_written_by(input.region, self.start_ts)?;
        }
        let Some(key) = key else { return Ok((MvccGetByStartTsResponse::default(), Vec::new())) };
        let (info, key) = (Some(info(input, &key, self.start_ts)?), key.to_user()?);
        Ok((MvccGetByStartTsResponse { key, info, ..Default::default() }, Vec::new()))
    }
}

fn key_written_by<R: Reader>(region: &RegionReader<R>, start_ts: u64) -> Result<Option<Key>> {
    let upper = (!region.end_key.is_empty()).then_some(&region.end_key[..]);
    let mut cursor = region.reader.passing_cursor(Cf::Write, Some(&region.start_key), upper)?;
    cursor.seek_to_first();
    while cursor.valid() {
        if Write::parse(cursor.value())?.start_ts == start_ts {
            return Ok(Some(Key::from_encoded(split_versioned(cursor.key())?.0)));
        }
        cursor.next();
    }
    cursor.status()?;
    Ok(None)
}

/// The response has room for one lock. Of a shared lock, that is the holder `start_ts`, or else the oldest.
fn info<R: Reader>(input: &Input<'_, R>, key: &Key, start_ts: u64) -> Result<MvccInfo> {
    let reader = &input.region.reader;
    let stored = match input.locks.get(key.encoded()) {
        Some(in_memory) => Some(in_memory.clone()),
        None => reader.get(Cf::Lock, key.encoded())?,
    };
    let lock = stored.map(|stored| LockRecord::parse(&stored)).transpose()?.map(|record| lock_info(record, start_ts));
    let write = |ts, stored: &[u8]| {
        input.quota.take(size_of::<MvccWrite>() + stored.len())?;
        Ok(write_info(ts, Write::parse(stored)?))
    };
    let writes = versions(reader, Cf::Write, key, write)?;
    let value = |start_ts, stored: &[u8]| {
        input.quota.take(stored.len())?;
        Ok(MvccValue { start_ts, value: Bytes::copy_from_slice(stored) })
    };
    let values = versions(reader, Cf::Default, key, value)?;
    Ok(MvccInfo { lock, writes, values })
}

/// The key's records in a column family, newest first.
fn versions<R: Reader, T>(reader: &R, cf: Cf, key: &Key, describe: impl Fn(u64, &[u8]) -> Result<T>) -> Result<Vec<T>> {
    let mut cursor = reader.cursor(cf, Some(&key.at(u64::MAX)), Some(&key.end()))?;
    let mut found = Vec::new();
    cursor.seek_to_first();
    while cursor.valid() {
        found.push(describe(split_versioned(cursor.key())?.1, cursor.value())?);
        cursor.next();
    }
    cursor.status()?;
    Ok(found)
}

fn lock_info(record: LockRecord, start_ts: u64) -> MvccLock {
    let (is_shared, lock) = (record.is_shared(), record.seen_by(start_ts));
    let kind = match is_shared {
        true if lock.is_pessimistic() => Op::SharedPessimisticLock,
        true => Op::SharedLock,
        false => lock.info(Bytes::new()).lock_type(),
    };
    MvccLock {
        r#type: kind as i32,
        start_ts: lock.start_ts,
        primary: lock.primary,
        short_value: lock.short_value.unwrap_or_default(),
        ttl: lock.ttl,
        for_update_ts: lock.for_update_ts,
        txn_size: lock.txn_size,
        use_async_commit: lock.use_async_commit,
        secondaries: lock.secondaries,
        rollback_ts: lock.rollback_ts,
        ..Default::default()
    }
}

fn write_info(commit_ts: u64, write: Write) -> MvccWrite {
    let kind = match write.kind() {
        WriteKind::Put => Op::Put,
        WriteKind::Delete => Op::Del,
        WriteKind::Lock => Op::Lock,
        WriteKind::Rollback => Op::Rollback,
    };
    MvccWrite {
        r#type: kind as i32,
        start_ts: write.start_ts,
        commit_ts,
        short_value: write.short_value.unwrap_or_default(),
        has_overlapped_rollback: write.overlapped_rollback,
        ..Default::default()
    }
}
