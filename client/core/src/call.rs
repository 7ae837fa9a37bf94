//! Commands of stores and their answers, as they travel on a stream of `BatchCommands`.

use proto::errorpb;
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::request::Cmd as Batched;
use proto::tikvpb::batch_commands_response::response::Cmd as BatchedAnswer;

use crate::error::Result;
use crate::layout::Layout;
use crate::prefix;

/// A command on its way to a store.
#[derive(Clone, Debug)]
pub enum Outgoing {
    /// It goes with others.
    Batched(Batched),
    /// It has no place in `BatchCommands`.
    Swap(RawCasRequest),
}

/// An answer as it has come.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all answers are the large one, and none is kept")]
pub enum Incoming {
    /// It came with others.
    Batched(BatchedAnswer),
    /// To [`Outgoing::Swap`].
    Swap(RawCasResponse),
}

/// A command that a store carries out for a region.
pub trait Call: Clone + Send + Sync + 'static {
    /// What comes back.
    type Answer: Answer;

    /// Says for which region it is, and to whom.
    fn set_context(&mut self, context: Context);

    /// What the sender wants to say beside that.
    fn take_context(&mut self) -> Context;

    /// As it travels.
    fn into_outgoing(self) -> Outgoing;

    /// The layout of its keys in a keyspace, or in API V1.
    fn layout(keyspace: Option<u32>) -> Layout {
        Layout::transactional(keyspace)
    }

    /// Adds a keyspace's prefix to its keys and ranges.
    fn add_prefix(&mut self, _layout: Layout) {}
}

/// The answer to a command.
pub trait Answer: Send + Sized + 'static {
    /// Why the store has not even looked at the command, if so.
    fn take_region_error(&mut self) -> Option<errorpb::Error>;

    /// Out of what has come; `None` if that answers another command.
    fn from_incoming(incoming: Incoming) -> Option<Self>;

    /// Removes a keyspace's prefix from its keys.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) if a key is outside the keyspace.
    fn strip_prefix(&mut self, _layout: Layout) -> Result<()> {
        Ok(())
    }
}

macro_rules! calls {
    ($layout:path; $($kind:ident($variant:ident): $request:ident -> $answer:ident),+ $(,)?) => {$(
        impl Call for $request {
            type Answer = $answer;

            fn set_context(&mut self, context: Context) {
                self.context = Some(context);
            }

            fn take_context(&mut self) -> Context {
                self.context.take().unwrap_or_default()
            }

            fn into_outgoing(self) -> Outgoing {
                calls!(@request $kind $variant self)
            }

            fn layout(keyspace: Option<u32>) -> Layout {
                $layout(keyspace)
            }

            fn add_prefix(&mut self, layout: Layout) {
                prefix::add(self, layout);
            }
        }

        impl Answer for $answer {
            fn take_region_error(&mut self) -> Option<errorpb::Error> {
                self.region_error.take()
            }

            fn from_incoming(incoming: Incoming) -> Option<Self> {
                match incoming {
                    calls!(@answer $kind $variant answer) => Some(answer),
                    _ => None,
                }
            }

            fn strip_prefix(&mut self, layout: Layout) -> Result<()> {
                prefix::strip(self, layout)
            }
        }
    )+};
    (@request Batched $variant:ident $request:ident) => { Outgoing::Batched(Batched::$variant($request)) };
    (@request Swap $variant:ident $request:ident) => { Outgoing::Swap($request) };
    (@answer Batched $variant:ident $answer:ident) => { Incoming::Batched(BatchedAnswer::$variant($answer)) };
    (@answer Swap $variant:ident $answer:ident) => { Incoming::Swap($answer) };
}

calls!(
    Layout::raw;
    Batched(RawGet): RawGetRequest -> RawGetResponse,
    Batched(RawBatchGet): RawBatchGetRequest -> RawBatchGetResponse,
    Batched(RawPut): RawPutRequest -> RawPutResponse,
    Batched(RawBatchPut): RawBatchPutRequest -> RawBatchPutResponse,
    Batched(RawDelete): RawDeleteRequest -> RawDeleteResponse,
    Batched(RawBatchDelete): RawBatchDeleteRequest -> RawBatchDeleteResponse,
    Batched(RawDeleteRange): RawDeleteRangeRequest -> RawDeleteRangeResponse,
    Batched(RawScan): RawScanRequest -> RawScanResponse,
    Swap(RawCompareAndSwap): RawCasRequest -> RawCasResponse,
);

calls!(
    Layout::transactional;
    Batched(Get): GetRequest -> GetResponse,
    Batched(BatchGet): BatchGetRequest -> BatchGetResponse,
    Batched(Scan): ScanRequest -> ScanResponse,
    Batched(Prewrite): PrewriteRequest -> PrewriteResponse,
    Batched(Commit): CommitRequest -> CommitResponse,
    Batched(BatchRollback): BatchRollbackRequest -> BatchRollbackResponse,
    Batched(PessimisticLock): PessimisticLockRequest -> PessimisticLockResponse,
    Batched(PessimisticRollback): PessimisticRollbackRequest -> PessimisticRollbackResponse,
    Batched(TxnHeartBeat): TxnHeartBeatRequest -> TxnHeartBeatResponse,
    Batched(CheckTxnStatus): CheckTxnStatusRequest -> CheckTxnStatusResponse,
    Batched(CheckSecondaryLocks): CheckSecondaryLocksRequest -> CheckSecondaryLocksResponse,
    Batched(ResolveLock): ResolveLockRequest -> ResolveLockResponse,
    Batched(ScanLock): ScanLockRequest -> ScanLockResponse,
    Batched(DeleteRange): DeleteRangeRequest -> DeleteRangeResponse,
    Batched(PrepareFlashbackToVersion): PrepareFlashbackToVersionRequest -> PrepareFlashbackToVersionResponse,
    Batched(FlashbackToVersion): FlashbackToVersionRequest -> FlashbackToVersionResponse,
);
