//! The errors of the state machine.

use proto::{metapb, pdpb::ErrorType};

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a call failed. Clients receive these messages unchanged.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// There are no regions yet.
    #[error("the cluster is not bootstrapped")]
    NotBootstrapped,
    /// Another store has bootstrapped the cluster.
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
        /// The store that is registering.
        store_id: u64,
        /// The address that both claim.
        address: String,
        /// The store that has it.
        holder: u64,
    },
    /// A heartbeat is older than the map.
    #[error("region {region_id} is stale: reported at {reported}, region {known_id} is known at {known}")]
    StaleRegion {
        /// The region that was reported.
        region_id: u64,
        /// Its epoch (and term) in the report.
        reported: String,
        /// The newer region in the map: the same one, or one that overlaps.
        known_id: u64,
        /// That region's epoch and term.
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
    /// Two regions have the same id, because a scheduler allocated it twice.
    #[error(
        "region {region_id} is reported at {reported} with a range that does not overlap its range at {known}: two \
         regions have the same id; was the scheduler's data directory restored from an old backup?"
    )]
    Moved {
        /// The id.
        region_id: u64,
        /// The epoch and term in the map.
        known: String,
        /// The epoch and term in the heartbeat.
        reported: String,
    },
    /// Another process has recently sent a heartbeat as this store.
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
    /// A store cannot be removed, because too few stores would remain for its replicas.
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
    /// The state may be an old backup, and too few stores have reported the ids and timestamps that they know.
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
    /// The region has no running or recent operator.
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
    /// The request is invalid.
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
    /// The data directory does not hold this scheduler's state.
    #[error("{reason}")]
    ForeignData {
        /// What was found, and what to do.
        reason: String,
    },
    /// A request of etcd's protocol was refused.
    #[cfg(not(core_only))]
    #[error(transparent)]
    Etcd(#[from] crate::ext::etcd::Refusal),
    /// The disk failed; nothing was acknowledged.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

impl Error {
    /// Whether the same request may succeed later.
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

    /// Whether regions contradict each other in a way that no delay explains. An administrator must investigate.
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
            | Self::Storage(_) => ErrorType::Unknown,
            #[cfg(not(core_only))]
            Self::Etcd(_) => ErrorType::Unknown,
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
