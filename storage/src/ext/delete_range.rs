//! `DeleteRange`: everything in a range goes at once, versions and locks, whoever may be reading it. For data that nobody needs any more, such as
//! that of a dropped table.

use bytes::Bytes;
use proto::kvrpcpb::{Context, DeleteRangeRequest, DeleteRangeResponse};

use crate::{
    Cf, Cursor, Modify, Reader,
    mvcc::Key,
    txn::{Command, Executed, Input},
};

impl Command for DeleteRangeRequest {
    type Answer = DeleteRangeResponse;
    const WRITES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn keys(&self) -> Vec<Bytes> {
        Vec::new()
    }

    fn range(&self) -> Option<(Bytes, Bytes)> {
        Some((Key::bound(&self.start_key), Key::bound(&self.end_key)))
    }

    /// The range is cut to the region. `notify_only` is for who has removed the data in another way.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<DeleteRangeResponse> {
        let (start, end) = self.range().unwrap_or_default();
        let range = input.region.clamp(&start, &end).filter(|_| !self.notify_only);
        let mut changes = Vec::new();
        for cf in [Cf::Lock, Cf::Write, Cf::Default] {
            let Some((lower, upper)) = range else { break };
            let mut cursor = input.region.reader.cursor(cf, Some(lower), (!upper.is_empty()).then_some(upper))?;
            cursor.seek_to_first();
            // Engines keep ranges that were deleted, and look at them with every read. Where nothing is, there is none to keep.
            if cursor.valid() || (cf == Cf::Lock && !input.locks.is_empty()) {
                let (start, end) = (Bytes::copy_from_slice(lower), Bytes::copy_from_slice(upper));
                changes.push(Modify::DeleteRange { cf, start, end });
            }
            cursor.status()?;
        }
        Ok((DeleteRangeResponse::default(), changes))
    }
}
