//! The two ways into a region that a flashback has closed, besides that flashback's own start timestamp.

/// The `request_source` with which a flashback lists and resolves locks in closed regions.
pub const LOCK_RESOLVER: &str = "tinykv_flashback";

/// Within a store, in place of a flashback's start timestamp: the request runs whether the region is open or closed.
pub const ANY: u64 = u64::MAX;
