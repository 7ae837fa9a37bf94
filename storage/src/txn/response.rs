//! How the responses of transactional commands carry errors.

use proto::{
    errorpb,
    kvrpcpb::{
        BatchGetResponse, BatchRollbackResponse, BufferBatchGetResponse, CheckSecondaryLocksResponse,
        CheckTxnStatusResponse, CleanupResponse, CommitResponse, DeleteRangeResponse, FlashbackToVersionResponse,
        FlushResponse, GcResponse, GetResponse, KeyError, MvccGetByKeyResponse, MvccGetByStartTsResponse,
        PessimisticLockResponse, PessimisticRollbackResponse, PrepareFlashbackToVersionResponse, PrewriteResponse,
        ResolveLockResponse, ScanLockResponse, ScanResponse, TxnHeartBeatResponse,
    },
};

use crate::Error;

/// A response that can carry a key error or a region error.
pub trait TxnResponse: Default + Send + 'static {
    /// Whether the command can commit a transaction, so that its client must learn of an unknown outcome. Any other
    /// command is simply repeated.
    const CAN_COMMIT: bool = false;

    /// The response with a key error: the data rejects the command.
    fn refused(error: KeyError) -> Self;

    /// The response with a region error: the client refreshes its region cache and retries.
    fn misplaced(error: errorpb::Error) -> Self;

    /// Its region error.
    fn region_error(&self) -> Option<&errorpb::Error>;

    /// Whether it has a region error.
    fn is_misplaced(&self) -> bool {
        self.region_error().is_some()
    }

    /// The response for `error`. Only an error that the data or the request causes aborts a transaction. After any
    /// other, the command may have taken effect, so the client must retry to learn the outcome.
    fn failed(error: Error) -> Self {
        match ResponseError::new(error, Self::CAN_COMMIT) {
            ResponseError::Key(error) => Self::refused(*error),
            ResponseError::Region(error) => Self::misplaced(*error),
        }
    }
}

/// An error as a response of any type carries it.
enum ResponseError {
    Key(Box<KeyError>),
    Region(Box<errorpb::Error>),
}

impl ResponseError {
    fn new(error: Error, can_commit: bool) -> Self {
        if let Some(undetermined) = error.to_undetermined().filter(|_| can_commit) {
            return Self::Region(undetermined.into());
        }
        let message = error.to_string();
        let region = errorpb::Error { message: message.clone(), ..Default::default() };
        match error {
            Error::Key(error) => Self::Key(error),
            Error::Region(error) => Self::Region(error),
            Error::DiskFull { .. } => {
                let disk_full = Some(errorpb::DiskFull { reason: message, ..Default::default() });
                Self::Region(errorpb::Error { disk_full, ..region }.into())
            }
            error if error.is_deterministic() => Self::Key(KeyError { abort: message, ..Default::default() }.into()),
            _ => Self::Region(errorpb::Error { stale_command: Some(errorpb::StaleCommand {}), ..region }.into()),
        }
    }
}

macro_rules! responses {
    ($($response:ident $([$flag:ident])?: $field:ident = $convert:expr),+ $(,)?) => {$(
        impl TxnResponse for $response {
            $(const $flag: bool = true;)?

            fn refused(error: KeyError) -> Self {
                Self { $field: $convert(error), ..Default::default() }
            }

            fn misplaced(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Default::default() }
            }

            fn region_error(&self) -> Option<&errorpb::Error> {
                self.region_error.as_ref()
            }
        }
    )+};
}

responses!(
    GetResponse: error = Some,
    BatchGetResponse: error = Some,
    ScanResponse: error = Some,
    PrewriteResponse [CAN_COMMIT]: errors = one,
    FlushResponse: errors = one,
    BufferBatchGetResponse: error = Some,
    CommitResponse [CAN_COMMIT]: error = Some,
    CleanupResponse: error = Some,
    BatchRollbackResponse: error = Some,
    PessimisticLockResponse: errors = one,
    PessimisticRollbackResponse: errors = one,
    TxnHeartBeatResponse: error = Some,
    CheckTxnStatusResponse: error = Some,
    CheckSecondaryLocksResponse: error = Some,
    ScanLockResponse: error = Some,
    ResolveLockResponse: error = Some,
    DeleteRangeResponse: error = text,
    MvccGetByKeyResponse: error = text,
    MvccGetByStartTsResponse: error = text,
    GcResponse: error = Some,
    PrepareFlashbackToVersionResponse: error = text,
    FlashbackToVersionResponse: error = text,
);

/// The response to a pushed-down query.
impl TxnResponse for proto::coprocessor::Response {
    fn refused(error: KeyError) -> Self {
        Self { other_error: text(error), ..Default::default() }
    }

    fn misplaced(error: errorpb::Error) -> Self {
        Self { region_error: Some(error), ..Default::default() }
    }

    fn region_error(&self) -> Option<&errorpb::Error> {
        self.region_error.as_ref()
    }
}

fn text(error: KeyError) -> String {
    crate::error::describe_key_error(&error)
}

fn one(error: KeyError) -> Vec<KeyError> {
    vec![error]
}
