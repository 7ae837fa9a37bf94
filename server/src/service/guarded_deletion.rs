//! A `KvDeleteRange` that removes no more than its store has announced.
//!
//! The check runs under the deletion's own latches and in its Raft term, so no write can come between the two.

use std::sync::{Arc, OnceLock};

use proto::kvrpcpb::{Context, DeleteRangeRequest, DeleteRangeResponse};
use storage::mvcc::{LockRecord, split_versioned};
use storage::txn::command::{Callbacks, CommandKind, Descriptor, Executed, Input, TxnCommand};
use storage::{Cf, Cursor, Modify, Reader, Result};

use super::txn::INLINE_RECORDS;

#[derive(Clone)]
pub(super) struct GuardedDeletion {
    pub(super) request: DeleteRangeRequest,
    /// The oldest timestamp that it may remove. With `None`, it may remove no version.
    pub(super) announced: Option<u64>,
    /// Set to the range's oldest timestamp if that is not announced. The command then succeeds without deleting.
    pub(super) unannounced: Arc<OnceLock<u64>>,
}

impl GuardedDeletion {
    pub(super) fn new(request: DeleteRangeRequest, announced: Option<u64>) -> Self {
        Self { request, announced, unannounced: Arc::default() }
    }
}

impl TxnCommand for GuardedDeletion {
    type Response = DeleteRangeResponse;
    const KIND: CommandKind = DeleteRangeRequest::KIND;

    fn take_context(&mut self) -> Context {
        self.request.take_context()
    }

    fn describe(&self) -> Descriptor<'_> {
        self.request.describe()
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        self.request.validate(ctx)
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<DeleteRangeResponse> {
        let (response, mut changes) = self.request.execute(input)?;
        if self.announced != Some(0)
            && let Some(oldest) = oldest_removed(&input.region.reader, &changes)?
            && self.announced.is_none_or(|announced| oldest < announced)
        {
            self.unannounced.get_or_init(|| oldest);
            changes.clear();
        }
        Ok((response, changes))
    }
}

/// A lower bound of the snapshots that `changes` alter, if they alter any. A lock counts, because its transaction may
/// be committed. The bound is 0 if a record is malformed, or if there are too many to read on this thread.
fn oldest_removed(reader: &impl Reader, changes: &[Modify]) -> Result<Option<u64>> {
    let (mut oldest, mut count) = (u64::MAX, 0);
    for change in changes {
        let Modify::DeleteRange { cf: cf @ (Cf::Lock | Cf::Write), start, end } = change else { continue };
        let mut cursor = reader.cursor(*cf, Some(&start[..]), (!end.is_empty()).then_some(&end[..]))?;
        cursor.seek_to_first();
        while cursor.valid() && oldest > 0 {
            count += 1;
            let ts = match cf {
                _ if count > INLINE_RECORDS => None,
                Cf::Write => split_versioned(cursor.key()).ok().map(|(_, commit_ts)| commit_ts),
                _ => LockRecord::parse(cursor.value())
                    .ok()
                    .and_then(|record| record.holders().iter().map(|lock| lock.start_ts).min()),
            };
            oldest = oldest.min(ts.unwrap_or(0));
            cursor.next();
        }
        cursor.status()?;
    }
    Ok((count > 0).then_some(oldest))
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use storage::kv::KvStorage;
    use storage::mvcc::{Key, Lock};
    use storage::raw::Unlimited;
    use storage::txn::TxnStore;
    use storage::{MemEngine, Standalone};

    use super::*;

    #[tokio::test]
    async fn nothing_older_than_the_announcement_is_deleted() {
        let (data, ctx) = (Standalone::new(MemEngine::new()), Context::default());
        let store = TxnStore::new(data.clone(), Default::default());
        let write = async |changes| KvStorage::write(&data, &ctx, changes, None).await.unwrap();
        let version = |key: &[u8], ts| Modify::Put { cf: Cf::Write, key: Key::new(key).at(ts), value: "v".into() };
        let delete = async |announced| {
            let request = DeleteRangeRequest { start_key: "b".into(), end_key: "y".into(), ..Default::default() };
            let deletion = GuardedDeletion::new(request, announced);
            assert_eq!(store.run(&ctx, deletion.clone(), &Unlimited).await, DeleteRangeResponse::default());
            deletion.unannounced.get().copied()
        };
        write(vec![version(b"a", 1), version(b"y", 1)]).await;
        assert_eq!(delete(None).await, None);
        write(vec![version(b"b", 30), version(b"c", 20), version(b"d", 40)]).await;
        assert_eq!(delete(None).await, Some(20));

        let value = Lock { start_ts: 10, primary: "a".into(), ..Default::default() }.encode_to_vec().into();
        write(vec![Modify::Put { cf: Cf::Lock, key: Key::bound(b"e"), value }]).await;
        assert_eq!((delete(Some(20)).await, delete(None).await), (Some(10), Some(10)));
        assert_eq!((delete(Some(10)).await, delete(None).await), (None, None));

        write((0..=INLINE_RECORDS as u64).map(|number| version(b"b", 100 + number)).collect()).await;
        assert_eq!((delete(None).await, delete(Some(0)).await, delete(None).await), (Some(0), None, None));
    }
}
