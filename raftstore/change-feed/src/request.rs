//! Validates a client's request, and checks that the store has the history that it asks for.
//!
//! Invariant: clients end their feed on the error `compatibility`, so it is sent only if no retry can help.

use proto::{
    cdcpb::{
        ChangeDataRequest, ClusterIdMismatch, Compatibility, Error,
        change_data_request::{KvApi, Request as Kind},
    },
    kvrpcpb::{Context, ExtraOp},
    metapb::{Region, RegionEpoch},
};
use storage::kv::AnyStorage;
use storage::txn::TxnStore;

use crate::{Address, Wanted, errors::busy};

/// A valid request.
#[derive(Debug)]
#[non_exhaustive]
pub enum Request {
    /// Starts a subscription.
    Subscribe {
        /// The subscriber and its keys.
        wanted: Wanted,
        /// The region's epoch as the client knows it.
        epoch: RegionEpoch,
        /// The client has all commits up to this timestamp.
        since: u64,
    },
    /// Ends a subscription.
    Unsubscribe(Address),
    /// Needs no action.
    Ignored,
}

impl Request {
    /// Interprets a message that a store of the cluster `cluster_id` received on `stream`.
    ///
    /// # Errors
    /// The error for the client.
    pub fn parse(request: ChangeDataRequest, stream: u64, cluster_id: u64) -> Result<Self, Box<Error>> {
        let address = Address { stream, request_id: request.request_id, region_id: request.region_id };
        let theirs = request.header.as_ref().map_or(0, |header| header.cluster_id);
        if theirs != 0 && theirs != cluster_id {
            let cluster_id_mismatch = Some(ClusterIdMismatch { current: cluster_id, request: theirs });
            return Err(Box::new(Error { cluster_id_mismatch, ..Default::default() }));
        }
        if let Some(reason) = unsupported(&request) {
            return Err(final_error(reason));
        }
        match request.request {
            None | Some(Kind::Register(_)) => {}
            Some(Kind::Deregister(_)) => return Ok(Self::Unsubscribe(address)),
            Some(Kind::NotifyTxnStatus(_)) => return Ok(Self::Ignored),
        }
        let old_values = request.extra_op == ExtraOp::ReadOldValue as i32;
        let (kv_api, epoch) = (request.kv_api(), request.region_epoch.unwrap_or_default());
        let wanted =
            Wanted { address, start: request.start_key, end: request.end_key, old_values }.visible_to(kv_api, epoch);
        // No history is needed for no keys, whatever the keyspace's GC has removed.
        let since = if wanted.is_empty() { u64::MAX } else { request.checkpoint_ts };
        Ok(Self::Subscribe { wanted, epoch, since })
    }
}

/// Checks that a snapshot of `region`, taken before this call, has every commit after `since`.
///
/// # Errors
/// A final error if GC has passed `since`, and `server_is_busy` while the store does not know the safe point.
pub fn check_history<S: AnyStorage>(store: &TxnStore<S>, region: &Region, since: u64) -> Result<(), Box<Error>> {
    let ctx = Context { region_id: region.id, region_epoch: region.region_epoch, ..Default::default() };
    store.check_history_in(&ctx, since).map_err(|error| match error {
        storage::Error::Key(_) => final_error(error.to_string()),
        _ => Box::new(busy(&error)),
    })
}

fn final_error(reason: String) -> Box<Error> {
    Box::new(Error { compatibility: Some(Compatibility { required_version: reason }), ..Default::default() })
}

/// Why the store cannot serve the request, if it cannot. `filter_loop` needs nothing: stores accept no write that has a
/// `txn_source`.
fn unsupported(request: &ChangeDataRequest) -> Option<String> {
    match (KvApi::try_from(request.kv_api), ExtraOp::try_from(request.extra_op)) {
        (Ok(KvApi::RawKv), _) => {
            Some("change feeds do not support the raw API, whose data has no timestamps".to_owned())
        }
        (Err(_), _) => Some(format!("kv_api {} is not supported by this server; use TiDB or TxnKV", request.kv_api)),
        (_, Err(_)) => Some(format!("extra_op {} is not supported by this server; use ReadOldValue", request.extra_op)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use storage::{MemEngine, Standalone, raw::Limits};

    use super::*;

    #[test]
    fn only_a_known_safe_point_ends_a_feed() {
        let store = TxnStore::new(Standalone::new(MemEngine::new()), Limits::default());
        store.safe_point().advance(10);
        store.safe_point().suspect(20);
        let check = |since| check_history(&store, &Region::default(), since);
        assert!(check(9).unwrap_err().compatibility.is_some());
        let unsure = check(10).unwrap_err();
        assert!(unsure.server_is_busy.is_some() && unsure.compatibility.is_none(), "{unsure:?}");
        assert_eq!(check(20), Ok(()));
    }
}
