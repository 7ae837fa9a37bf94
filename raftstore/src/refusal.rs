//! The errors that clients receive for their commands.
//!
//! A [`Refusal`] does not harm the store. A failure of the store is an [`Error`](crate::Error), and neither type
//! converts into the other. So `?` cannot turn a local engine error into the outcome of an entry, which must be the
//! same on every replica (invariant R-APPLY-SAME).

use bytes::Bytes;
use proto::{errorpb, metapb};

use crate::display;

/// Why a command was rejected, or that its result is unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    /// This peer is not the leader. `leader` is the peer it believes to be the leader, if any.
    #[error("peer is not leader of region {region_id}; last known leader: {}", display::peer(leader.as_deref()))]
    NotLeader {
        /// The region asked for.
        region_id: u64,
        /// The leader as far as this peer knows.
        leader: Option<Box<metapb::Peer>>,
    },
    /// The store has no peer of the region.
    #[error("region {region_id} is not found on this store")]
    RegionNotFound {
        /// The region asked for.
        region_id: u64,
    },
    /// The request was meant for another store.
    #[error("request is for store {request}, but this is store {actual}")]
    StoreNotMatch {
        /// Store id of the request.
        request: u64,
        /// Id of this store.
        actual: u64,
    },
    /// The request was meant for another peer of the region.
    #[error("request is for peer {request} of region {region_id}, but this store has peer {actual}")]
    MismatchPeerId {
        /// The region asked for.
        region_id: u64,
        /// Peer id of the request.
        request: u64,
        /// Peer id on this store.
        actual: u64,
    },
    /// The request's term has ended, or another leader's entry has replaced its own. It had no effect.
    #[error("command is stale: the leader's term has changed")]
    StaleCommand,
    /// The command may or may not take effect: its peer cannot apply the entry, or not in time.
    #[error("result undetermined: the command may or may not have been applied in region {region_id}")]
    OutcomeUnknown {
        /// The region.
        region_id: u64,
    },
    /// The request's epoch differs from the region's.
    #[error("region epoch does not match; current regions: {}", display::regions(current))]
    EpochNotMatch {
        /// The regions that now cover what the region of the request covered.
        current: Vec<metapb::Region>,
    },
    /// The region accepts only the requests of the flashback that began at this timestamp.
    #[error("region {region_id} is unavailable: a flashback with start_ts {start_ts} is in progress")]
    FlashbackInProgress {
        /// The region.
        region_id: u64,
        /// When the flashback began.
        start_ts: u64,
    },
    /// The region was not prepared for the flashback, or the flashback has ended.
    #[error("region {region_id} is not prepared for a flashback")]
    FlashbackNotPrepared {
        /// The region.
        region_id: u64,
    },
    /// A key outside of the region.
    #[error("key \"{}\" is not in {}", key.escape_ascii(), display::region(region))]
    KeyNotInRegion {
        /// The key.
        key: Bytes,
        /// The region.
        region: Box<metapb::Region>,
    },
    /// The write is larger than a raft entry may be.
    #[error("entry of {size} bytes for region {region_id} exceeds the limit of {limit} bytes")]
    EntryTooLarge {
        /// The region.
        region_id: u64,
        /// Size of the entry.
        size: u64,
        /// The limit (`max-entry-bytes`).
        limit: u64,
    },
    /// A queue is full. Nothing happened; the client may try again.
    #[error("store is busy: {reason}")]
    ServerIsBusy {
        /// Which queue.
        reason: String,
    },
    /// The leader has not yet committed in its own term, so that it cannot know the newest commit index.
    #[error("region {region_id} cannot serve reads yet: {reason}")]
    ReadIndexNotReady {
        /// The region.
        region_id: u64,
        /// Why.
        reason: String,
    },
    /// The admin command is unsupported, or its arguments are invalid.
    #[error("admin command for region {region_id} was rejected: {reason}")]
    AdminRefused {
        /// The region.
        region_id: u64,
        /// Why.
        reason: String,
    },
}

impl Refusal {
    /// Whether the client may retry after it has refreshed its view of the region.
    pub fn is_retryable(&self) -> bool {
        match self {
            Refusal::NotLeader { .. }
            | Refusal::RegionNotFound { .. }
            | Refusal::StoreNotMatch { .. }
            | Refusal::MismatchPeerId { .. }
            | Refusal::StaleCommand
            | Refusal::EpochNotMatch { .. }
            | Refusal::FlashbackInProgress { .. }
            | Refusal::KeyNotInRegion { .. }
            | Refusal::ServerIsBusy { .. }
            | Refusal::ReadIndexNotReady { .. } => true,
            Refusal::EntryTooLarge { .. }
            | Refusal::OutcomeUnknown { .. }
            | Refusal::FlashbackNotPrepared { .. }
            | Refusal::AdminRefused { .. } => false,
        }
    }

    /// Whether every replica gets this error from the same entry. Only such an error may be an entry's outcome.
    pub fn is_deterministic(&self) -> bool {
        matches!(self, Refusal::EpochNotMatch { .. } | Refusal::KeyNotInRegion { .. } | Refusal::AdminRefused { .. })
    }

    /// The region error for clients (`errorpb.Error`), or `None` if none fits and the RPC itself must fail.
    pub fn to_region_error(&self) -> Option<errorpb::Error> {
        let mut e = errorpb::Error { message: self.to_string(), ..Default::default() };
        match self {
            Refusal::NotLeader { region_id, leader } => {
                e.not_leader = Some(errorpb::NotLeader { region_id: *region_id, leader: leader.as_deref().copied() });
            }
            Refusal::RegionNotFound { region_id } => {
                e.region_not_found = Some(errorpb::RegionNotFound { region_id: *region_id });
            }
            Refusal::StoreNotMatch { request, actual } => {
                e.store_not_match =
                    Some(errorpb::StoreNotMatch { request_store_id: *request, actual_store_id: *actual });
            }
            Refusal::MismatchPeerId { request, actual, .. } => {
                e.mismatch_peer_id =
                    Some(errorpb::MismatchPeerId { request_peer_id: *request, store_peer_id: *actual });
            }
            Refusal::StaleCommand => e.stale_command = Some(errorpb::StaleCommand {}),
            Refusal::EpochNotMatch { current } => {
                e.epoch_not_match = Some(errorpb::EpochNotMatch { current_regions: current.clone() });
            }
            Refusal::FlashbackInProgress { region_id, start_ts } => {
                e.flashback_in_progress =
                    Some(errorpb::FlashbackInProgress { region_id: *region_id, flashback_start_ts: *start_ts });
            }
            Refusal::FlashbackNotPrepared { region_id } => {
                e.flashback_not_prepared = Some(errorpb::FlashbackNotPrepared { region_id: *region_id });
            }
            Refusal::KeyNotInRegion { key, region } => {
                e.key_not_in_region = Some(errorpb::KeyNotInRegion {
                    key: key.clone(),
                    region_id: region.id,
                    start_key: region.start_key.clone(),
                    end_key: region.end_key.clone(),
                });
            }
            Refusal::EntryTooLarge { region_id, size, .. } => {
                e.raft_entry_too_large = Some(errorpb::RaftEntryTooLarge { region_id: *region_id, entry_size: *size });
            }
            Refusal::ServerIsBusy { reason } => {
                e.server_is_busy = Some(errorpb::ServerIsBusy { reason: reason.clone(), ..Default::default() });
            }
            Refusal::ReadIndexNotReady { region_id, reason } => {
                e.read_index_not_ready =
                    Some(errorpb::ReadIndexNotReady { reason: reason.clone(), region_id: *region_id });
            }
            Refusal::OutcomeUnknown { .. } | Refusal::AdminRefused { .. } => return None,
        }
        Some(e)
    }
}
