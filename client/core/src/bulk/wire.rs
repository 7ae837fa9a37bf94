//! The fields that this project adds to the unary RPCs `KvScan` and `RawScan`.
//!
//! Their numbers are far above kvproto's. Invariants: a store sets none of them unless the request has a byte limit, so
//! official clients never see one; and a response without them, from a released store, is never misread.

use prost::Message;
use proto::Extended;

/// A forward scan request with a byte limit.
pub type PageRequest<Scan> = Extended<Scan, PageLimit>;

/// The response to a [`PageRequest`].
pub type PageResponse<Response> = Extended<Response, PageInfo>;

/// The extra field of a request.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PageLimit {
    /// The store stops after the pair that takes the keys and values to this size. 0 requests an ordinary scan.
    #[prost(uint64, tag = "1000")]
    pub max_bytes: u64,
}

impl PageLimit {
    /// A limit of `max_bytes`.
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes: max_bytes as u64 }
    }
}

/// The extra fields of a response.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PageInfo {
    /// The byte limit ended the page, so the region may have more pairs.
    #[prost(bool, tag = "1000")]
    pub is_truncated: bool,
    /// Raw scans: the expiry time of each pair in Unix seconds, 0 for never. A released store leaves the list empty.
    #[prost(uint64, repeated, tag = "1001")]
    pub expires_at: Vec<u64>,
    /// Raw scans: the store's clock in Unix seconds.
    #[prost(uint64, tag = "1002")]
    pub now: u64,
}
