//! What the scheduler refuses, and what can fail below it.

use proto::{metapb, pdpb::ErrorType};

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// Why the scheduler refused a call. The messages go to clients as they are.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// There are no regions yet.
    #[error("the cluster is not bootstrapped")]
    NotBootstrapped,
    /// Another store was faster.
    #[error("the cluster is already bootstrapped")]
    AlreadyBootstrapped,
    /// The words are part of the protocol: official clients look for "invalid store ID" and "not found".
    #[error("invalid store ID {store_id}, not found")]
    UnknownStore {
        /// The store that was named.
        store_id: u64,
    },
    /// The store was removed for good; its id cannot come back.
    #[error("store {store_id} is a tombstone: it was removed from the cluster and cannot rejoin under this id")]
    StoreTombstone {
        /// The removed store.
        store_id: u64,
    },
    /// Two stores must not run at one address.
    #[error(
        "store {store_id} cannot use address {address}: store {holder} has it. If store {holder} has moved, retry \
         30 s after it stopped. If its data is lost, remove it first: tinykv-ctl store remove {holder} --force"
    )]
    DuplicateAddress {
        /// The store that asks.
        store_id: u64,
        /// The address that both claim.
        address: String,
        /// The store that has it.
        holder: u64,
    },
    /// A report about a region that is older than what is known.
    #[error("region {region_id} is stale: reported at {reported}, region {known_id} is known at {known}")]
    StaleRegion {
        /// The region that was reported.
        region_id: u64,
        /// Its epoch (and term) in the report.
        reported: String,
        /// The region that is known in its place; the same id or one that overlaps.
        known_id: u64,
        /// What is known of it.
        known: String,
    },
    /// Two regions claim the same keys at the same version; one of them is wrong.
    #[error("region {region_id} overlaps region {known_id}, both at version {version}")]
    Overlap {
        /// The region that was reported.
        region_id: u64,
        /// The one it overlaps.
        known_id: u64,
        /// Their version.
        version: u64,
    },
    /// Two regions go by one id; one of them got it from a scheduler that had forgotten the other.
    #[error(
        "region {region_id} is reported at {reported} with a range that does not overlap its range at {known}: two \
         regions have the same id; was the scheduler's data directory restored from an old backup?"
    )]
    Moved {
        /// The id.
        region_id: u64,
        /// What is known.
        known: String,
        /// What was reported.
        reported: String,
    },
    /// Another process is registered as this store, and was heard of a moment ago.
    #[error(
        "store {store_id} already runs at {address}: two processes cannot run as the same store. If this data \
         directory is a copy, start with an empty one to join as a new store; if the store has moved here, stop the \
         old process and wait 30 s"
    )]
    StoreRunsElsewhere {
        /// The store.
        store_id: u64,
        /// Where it runs.
        address: String,
    },
    /// Regions have peers on a store that somebody wants removed, and these can go nowhere.
    #[error(
        "store {store_id} holds {}, and removing it would leave {} for {} per region: add a store first. If the data \
         of store {store_id} is lost, remove it with --force",
        counted(regions, "replica"),
        counted(others, "store"),
        counted(replicas, "replica")
    )]
    StoreInUse {
        /// The store.
        store_id: u64,
        /// How many regions.
        regions: usize,
        /// The other stores that could hold replicas.
        others: usize,
        /// How many replicas a region has.
        replicas: usize,
    },
    /// New ids and timestamps could be old ones: the disk may have been set back, and the stores that know better have not reported since the start.
    #[error(
        "cannot allocate ids or timestamps yet: since it started, the scheduler has had no heartbeat from {}, which \
         may know of later ones than its own disk does. Start each store, or remove it if it is lost: tinykv-ctl \
         store remove ID --force",
        stores_text(stores)
    )]
    StoresNotHeard {
        /// The stores.
        stores: Vec<u64>,
    },
    /// Nothing is known of the region.
    #[error("region {region_id} not found")]
    UnknownRegion {
        /// The region that was named.
        region_id: u64,
    },
    /// Nothing is done with the region, and nothing was lately.
    #[error("no operator for region {region_id}")]
    NoOperator {
        /// The region that was named.
        region_id: u64,
    },
    /// Regions do not cover what the caller wanted covered.
    #[error("the regions do not cover the whole key range: {reason}")]
    RangeNotCovered {
        /// Where the gap is.
        reason: String,
    },
    /// The request makes no sense by itself.
    #[error("invalid request: {reason}")]
    InvalidRequest {
        /// What is wrong with it.
        reason: String,
    },
    /// The clock's time does not fit into a timestamp.
    #[error(
        "the system clock reads {now_ms} ms since 1970, which does not fit into a timestamp: set the machine's clock"
    )]
    ClockOutOfRange {
        /// What the clock says.
        now_ms: u64,
    },
    /// The data folder holds something else.
    #[error("{reason}")]
    ForeignData {
        /// What was found, and what to do.
        reason: String,
    },
    /// A request of etcd's protocol was refused.
    #[error(transparent)]
    Etcd(#[from] super::etcd::Refusal),
    /// The disk failed; nothing was acknowledged.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

impl Error {
    /// May the same request succeed later?
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NotBootstrapped
            | Self::UnknownRegion { .. }
            | Self::RangeNotCovered { .. }
            | Self::StoresNotHeard { .. } => true,
            Self::Storage(error) => error.is_retryable(),
            _ => false,
        }
    }

    /// Can this be no accident of the network? Regions that contradict each other are a matter for people.
    pub fn is_alarming(&self) -> bool {
        matches!(self, Self::Overlap { .. } | Self::Moved { .. })
    }

    /// The protocol's name for it.
    pub fn kind(&self) -> ErrorType {
        match self {
            Self::NotBootstrapped => ErrorType::NotBootstrapped,
            Self::AlreadyBootstrapped => ErrorType::AlreadyBootstrapped,
            Self::StoreTombstone { .. } => ErrorType::StoreTombstone,
            Self::DuplicateAddress { .. } => ErrorType::DuplicatedEntry,
            Self::UnknownRegion { .. } | Self::NoOperator { .. } => ErrorType::RegionNotFound,
            Self::RangeNotCovered { .. } => ErrorType::RegionsNotContainAllKeyRange,
            Self::InvalidRequest { .. } | Self::StoreInUse { .. } => ErrorType::InvalidValue,
            Self::StoreRunsElsewhere { .. } => ErrorType::StoreRunsElsewhere,
            Self::UnknownStore { .. }
            | Self::StoresNotHeard { .. }
            | Self::Moved { .. }
            | Self::StaleRegion { .. }
            | Self::Overlap { .. }
            | Self::ClockOutOfRange { .. }
            | Self::ForeignData { .. }
            | Self::Etcd(_)
            | Self::Storage(_) => ErrorType::Unknown,
        }
    }

    pub(crate) fn invalid(reason: impl Into<String>) -> Self {
        Self::InvalidRequest { reason: reason.into() }
    }
}

/// A number with its noun, such as "1 region" or "3 regions".
pub(crate) fn counted(number: impl ToString, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

/// A list of stores, such as "store 2" or "stores 2, 3".
pub(crate) fn stores_text(ids: impl IntoIterator<Item = impl ToString>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    format!("{} {}", if ids.len() == 1 { "store" } else { "stores" }, ids.join(", "))
}

/// An epoch as the messages write it.
pub(crate) fn epoch_text(epoch: metapb::RegionEpoch) -> String {
    format!("conf_ver {}, version {}", epoch.conf_ver, epoch.version)
}
