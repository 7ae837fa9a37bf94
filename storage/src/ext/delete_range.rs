//! `DeleteRange`: removes all versions and locks in a range, regardless of readers. It is for obsolete data, such as a
//! dropped table.

use bytes::Bytes;
use proto::kvrpcpb::{Context, DeleteRangeRequest, DeleteRangeResponse};

use crate::mvcc::Key;
use crate::txn::Executed;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::{Cf, Cursor, Modify, Reader, Result};

impl TxnCommand for DeleteRangeRequest {
    type Response = DeleteRangeResponse;
    const KIND: CommandKind = CommandKind::Write;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor { range: Some((Key::bound(&self.start_key), Key::bound(&self.end_key))), ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// The range is clamped to the region. With `notify_only`, the client has removed the data in another way.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<DeleteRangeResponse> {
        let (start, end) = self.describe().range.unwrap_or_default();
        let range = input.region.clamp(&start, &end).filter(|_| !self.notify_only);
        let mut changes = Vec::new();
        for cf in [Cf::Lock, Cf::Write, Cf::Default] {
            let Some((lower, upper)) = range else { break };
            let mut cursor = input.region.reader.cursor(cf, Some(lower), (!upper.is_empty()).then_some(upper))?;
            cursor.seek_to_first();
            // Every read checks the engine's range tombstones, so an empty range gets none.
            if cursor.valid() || (cf == Cf::Lock && !input.locks.is_empty()) {
                let (start, end) = (Bytes::copy_from_slice(lower), Bytes::copy_from_slice(upper));
                changes.push(Modify::DeleteRange { cf, start, end });
            }
            cursor.status()?;
        }
        Ok((DeleteRangeResponse::default(), changes))
    }
}
