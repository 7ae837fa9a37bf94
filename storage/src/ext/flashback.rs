//! `PrepareFlashbackToVersion` and `FlashbackToVersion`: the data of a region as it was at an earlier timestamp, the *version*.
//!
//! | at a key | what becomes of it |
//! |---|---|
//! | a lock | its transaction is rolled back |
//! | a newer version than that of the time | the old value is written once more, or the key is removed if it had none |
//!
//! No version is taken away. So who reads at an earlier timestamp reads what he has read before, and a flashback can be taken back by another one.
//!
//! The first request closes the region, and the second one does the work and opens it again. The client takes the
//! commit timestamp when all regions are closed, so no reader has seen the data at that timestamp.
//!
//! A store cannot tell whether a lock's transaction has committed in another region. The client therefore resolves the
//! locks between the two requests, which a closed region permits ([`proto::flashback::LOCK_RESOLVER`]).

use bytes::Bytes;
use proto::kvrpcpb::{
    Context, FlashbackToVersionRequest, FlashbackToVersionResponse, PrepareFlashbackToVersionRequest,
    PrepareFlashbackToVersionResponse,
};

use crate::ext::{RegionCommand, Replica};
use crate::kv::{AnyStorage, ReadFrom, Scope};
use crate::mvcc::{Key, LockRecords, MvccTxn, Write, WriteKind, place_value, split_versioned};
use crate::txn::commands::visit_locks;
use crate::txn::steps::Plan;
use crate::txn::{TxnStore, decide, key_error, yield_now};
use crate::{Cf, Cursor, Modify, Reader, RegionReader, Result};

/// Keys that are looked at before others have their turn.
const LOOK: usize = 4096;
/// Bytes of changes that go into one write, as long as it is between two keys.
const PORTION: usize = 256 << 10;

impl RegionCommand for PrepareFlashbackToVersionRequest {
    type Response = PrepareFlashbackToVersionResponse;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    async fn run<S: AnyStorage>(self, store: &TxnStore<S>, ctx: &Context) -> Result<()> {
        store.check_order(ctx, [self.version, self.start_ts]).await?;
        store.storage.replica().set_flashback(ctx, Some(self.start_ts)).await
    }
}

impl RegionCommand for FlashbackToVersionRequest {
    type Response = FlashbackToVersionResponse;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    async fn run<S: AnyStorage>(self, store: &TxnStore<S>, ctx: &Context) -> Result<()> {
        store.check_order(ctx, [self.version, self.start_ts, self.commit_ts]).await?;
        let storage = store.storage.scoped(Scope::Flashback(self.start_ts));
        let bounds = storage.reader(ctx, ReadFrom::Leader).await.map(|region| (region.start_key, region.end_key))?;
        let steps: [Step<S::Reader>; 2] = [locks_to_remove, versions_to_replace];
        for look in steps {
            let mut next = Some(self.start_key.clone());
            while let Some(from) = next {
                // Excludes lock resolution, and a duplicate of this request.
                let latched = store.latches.take_range(bounds.clone()).await;
                let region = storage.reader(ctx, ReadFrom::Leader).await?;
                store.ext.safe_point.check(ctx, Some(self.version))?;
                let portion = look(&region, &from, &self)?;
                // The region stays closed until the flashback ends, so a nearly full disk must not stop it.
                let ctx = Context { term: region.term, ..crate::space::classified(ctx, false) };
                drop(region);
                if !portion.changes.is_empty() {
                    // Who waits for a lock finds the region closed, and not his time over.
                    let guard = Box::new((latched, store.ext.waits.release(&portion.changes)));
                    storage.write(&ctx, portion.changes, Some(guard)).await?;
                }
                next = portion.next;
                yield_now().await;
            }
        }
        storage.replica().set_flashback(ctx, None).await
    }
}

impl<S: AnyStorage> TxnStore<S> {
    /// Checks that timestamps grow, that the scheduler can have given them out, and that the data is there that was seen at the first one.
    async fn check_order<const N: usize>(&self, ctx: &Context, timestamps: [u64; N]) -> Result<()> {
        if timestamps[0] == 0 || !timestamps.is_sorted_by(|earlier, later| earlier < later) {
            return Err(key_error::abort(format!(
                "flashback timestamps must satisfy 0 < version < start_ts < commit_ts, got {timestamps:?}"
            )));
        }
        self.ext.concurrency.check(timestamps[N - 1]).await?;
        self.ext.safe_point.check(ctx, Some(timestamps[0]))
    }
}

/// Looks at some keys, from a user's key on.
type Step<R> = fn(&RegionReader<R>, &[u8], &FlashbackToVersionRequest) -> Result<Portion>;

/// What is to be written for some keys.
#[derive(Default)]
struct Portion {
    changes: Vec<Modify>,
    bytes: usize,
    keys: usize,
    /// The user's key with which the next portion begins; `None` if this is the last one.
    next: Option<Bytes>,
}

impl Portion {
    /// Adds what one key needs.
    fn add(&mut self, changes: Vec<Modify>) {
        self.keys += 1;
        self.bytes += changes.iter().map(Modify::size_bytes).sum::<usize>();
        self.changes.extend(changes);
    }

    /// Whether `key` has to wait for the next one.
    fn ends_before(&mut self, key: &Key) -> Result<bool> {
        if self.keys >= LOOK || self.bytes >= PORTION {
            self.next = Some(key.to_user()?);
        }
        Ok(self.next.is_some())
    }
}

/// Rolls back who has locks from the user's key `from` on.
fn locks_to_remove<R: Reader>(
    region: &RegionReader<R>,
    from: &[u8],
    request: &FlashbackToVersionRequest,
) -> Result<Portion> {
    let (mut portion, mut last) = (Portion::default(), None);
    // All of them are in the log: a region has no others when it is closed.
    visit_locks((region, &LockRecords::new()), (from, &request.end_key), |key, lock| {
        // The rollback of a shared lock's oldest holder deletes the record, so all holders are in one portion.
        let is_next_key = last.replace(key.clone()).as_ref() != Some(key);
        if portion.next.is_some() || (is_next_key && portion.ends_before(key)?) {
            return Ok(false);
        }
        let mut txn = MvccTxn::new(&region.reader, lock.start_ts);
        decide::roll_back(&mut txn, key)?;
        portion.add(txn.into_changes());
        Ok(true)
    })?;
    Ok(portion)
}

/// Writes once more what has been replaced since.
fn versions_to_replace<R: Reader>(
    region: &RegionReader<R>,
    from: &[u8],
    request: &FlashbackToVersionRequest,
) -> Result<Portion> {
    let (start, end, mut portion) = (Key::bound(from), Key::bound(&request.end_key), Portion::default());
    let Some((lower, upper)) = region.clamp(&start, &end) else { return Ok(portion) };
    let mut cursor = region.reader.passing_cursor(Cf::Write, Some(lower), (!upper.is_empty()).then_some(upper))?;
    cursor.seek_to_first();
    while cursor.valid() {
        let (encoded, newest) = split_versioned(cursor.key())?;
        let key = Key::from_encoded(encoded);
        if portion.ends_before(&key)? {
            return Ok(portion);
        }
        let is_newer = newest > request.version;
        portion.add(if is_newer { replace(&region.reader, &key, request)? } else { Vec::new() });
        cursor.seek(&key.end());
    }
    cursor.status()?;
    Ok(portion)
}

/// The changes after which a key has the value again that it had at the version.
fn replace<R: Reader>(reader: &R, key: &Key, request: &FlashbackToVersionRequest) -> Result<Vec<Modify>> {
    let &FlashbackToVersionRequest { version, start_ts, commit_ts, .. } = request;
    let mut txn = MvccTxn::new(reader, start_ts);
    match txn.committed_since(key, version)? {
        Some((_, newest)) if newest.start_ts == start_ts => return Ok(Vec::new()), // the request has come twice
        Some((newest, _)) if newest >= commit_ts => {
            return Err(key_error::abort(format!(
                "cannot commit the flashback at timestamp {commit_ts}: a key was written at timestamp {newest}; use a newer commit_ts"
            )));
        }
        _ => {}
    }
    let (before, now) = (txn.version(key, version)?, txn.version(key, u64::MAX)?);
    if before == now {
        return Ok(Vec::new()); // only locked, rolled back, or removed again
    }
    let mut write = Write::new(WriteKind::Delete, start_ts);
    if let Some((_, before)) = before {
        let (short, long) = place_value(txn.value_at(key, before.start_ts, before.short_value)?);
        write = Write { short_value: short, ..Write::new(WriteKind::Put, start_ts) };
        if let Some(value) = long {
            txn.put_value(key, value);
        }
    }
    write.overlapped_rollback = txn.write_at(key, commit_ts)?.is_some();
    txn.put_write(key, commit_ts, &write);
    Ok(txn.into_changes())
}

/// Whether a command belongs to a flashback's lock resolution, which closed regions admit: it reads no value and
/// acquires no lock.
pub(super) fn is_admitted(ctx: &Context, plan: &Plan) -> bool {
    ctx.request_source == proto::flashback::LOCK_RESOLVER && plan.start_ts.is_none() && plan.range.is_none()
}
