//! The fields that this project adds to the unary RPCs `KvScan` and `RawScan`.
//!
//! Their numbers are far above kvproto's. Invariants: a store sets none of them unless the request has a byte limit, so
//! official clients never see one; and a response without them, from a released store, is never misread.

use proto::Extended;
pub use proto::extpb::{PageInfo, PageLimit};

/// A forward scan request with a byte limit.
pub type PageRequest<Scan> = Extended<Scan, PageLimit>;

/// The response to a [`PageRequest`].
pub type PageResponse<Response> = Extended<Response, PageInfo>;
