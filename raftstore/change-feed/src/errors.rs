//! Why subscriptions end, as their clients hear it.

use proto::metapb::Peer;
use proto::{
    cdcpb::{Congested, Error},
    errorpb::{RegionNotFound, ServerIsBusy},
};
use raftstore::Refusal;
use storage::{ext::Replica, kv::AnyStorage, txn::TxnStore};

/// The client does not read as fast as the region is written.
pub fn congested(region_id: u64) -> Error {
    Error { congested: Some(Congested { region_id }), ..Default::default() }
}

/// Something went wrong here. The client may have more luck with a new subscription, or with another store.
pub fn busy(reason: &impl ToString) -> Error {
    let server_is_busy = Some(ServerIsBusy { reason: reason.to_string(), ..Default::default() });
    Error { server_is_busy, ..Default::default() }
}

/// A scan cannot read a region's data. A corrupted replica must give up its leadership, or every new subscription
/// would fail in the same place.
pub fn unreadable<S: AnyStorage>(store: &TxnStore<S>, region_id: u64, error: storage::Error) -> Box<Error> {
    let error = match error {
        storage::Error::Corrupted { .. } => store.storage().replica().on_corruption(region_id, Peer::default(), error),
        other => other,
    };
    Box::new(busy(&error))
}

/// The region cannot be read here.
pub(crate) fn refused(refusal: &Refusal) -> Error {
    let error = refusal.to_region_error().unwrap_or_default();
    match refusal {
        Refusal::NotLeader { .. } => Error { not_leader: error.not_leader, ..Default::default() },
        Refusal::EpochNotMatch { .. } => Error { epoch_not_match: error.epoch_not_match, ..Default::default() },
        Refusal::RegionNotFound { region_id } => gone(*region_id),
        other => busy(other),
    }
}

/// The region is not here any more.
pub(crate) fn gone(region_id: u64) -> Error {
    Error { region_not_found: Some(RegionNotFound { region_id }), ..Default::default() }
}
