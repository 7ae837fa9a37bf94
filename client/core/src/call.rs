//! Pairs each request type of a store with its response type, and converts both for transport.

use proto::errorpb;
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::request::Cmd as Batched;
use proto::tikvpb::batch_commands_response::response::Cmd as BatchedAnswer;

use crate::error::Result;
use crate::layout::Layout;
use crate::prefix;

/// A request to a store, in the form in which it is sent.
#[derive(Clone, Debug)]
pub enum Outgoing {
    /// A request for the `BatchCommands` stream.
    Batched(Batched),
    /// A compare-and-swap, which `BatchCommands` cannot carry.
    Swap(RawCasRequest),
}

/// A store's response, in the form in which it is received.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all answers are the large one, and none is kept")]
pub enum Incoming {
    /// The response to [`Outgoing::Batched`].
    Batched(BatchedAnswer),
    /// The response to [`Outgoing::Swap`].
    Swap(RawCasResponse),
}

/// A request that a store executes in one region.
pub trait Call: Clone + Send + Sync + 'static {
    /// The response type.
    type Answer: Answer;

    /// Sets the context, which names the region, its epoch and the peer.
    fn set_context(&mut self, context: Context);

    /// Removes and returns the context, so that the sender can add the routing fields to it.
    fn take_context(&mut self) -> Context;

    /// Converts the request for transport.
    fn into_outgoing(self) -> Outgoing;

    /// The layout of its keys in a keyspace, or in API V1.
    fn layout(keyspace: Option<u32>) -> Layout {
        Layout::transactional(keyspace)
    }

    /// Adds a keyspace's prefix to its keys and ranges.
    fn add_prefix(&mut self, _layout: Layout) {}

    /// The id to send with a raw write. It has one only if [`session_time`](crate::Cluster::session_time) has a value.
    fn write_id(&self) -> Option<proto::extpb::WriteId> {
        None
    }
}

/// The response to a [`Call`].
pub trait Answer: Send + Sized + 'static {
    /// Removes and returns the region error, if there is one.
    fn take_region_error(&mut self) -> Option<errorpb::Error>;

    /// Extracts the response; `None` if `incoming` has another type.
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
