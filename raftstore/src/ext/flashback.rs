//! Flashback: while a region's data is reverted to an earlier version, the region rejects all other requests.
//!
//! `PrepareFlashback` and `FinishFlashback` are log entries that set and clear a mark in the region. The mark therefore
//! survives leader changes and restarts, and all parts of a split inherit it.
//!
//! Both increase the version, so a write that was checked before the command fails after it. For the same reason leases
//! end, and in-memory locks are logged first. Requests with the current version must pass [`check`].
//!
//! Stale reads continue: their timestamps precede the flashback and everything that it writes.

use std::sync::Arc;

use proto::{
    eraftpb::Entry,
    metapb::{Region, RegionEpoch},
    raft_cmdpb::{
        AdminCmdType, AdminRequest, AdminResponse, FinishFlashbackRequest, FinishFlashbackResponse,
        PrepareFlashbackRequest, PrepareFlashbackResponse,
    },
    raft_serverpb::PeerState,
};
use storage::Engine;

use super::ExtensionCause;
use crate::{
    apply::{ApplyRegion, ApplyWorker},
    error::Result,
    event::{ChangeCause, EventKind, RegionChange},
    records::put_region,
    refusal::Refusal,
};

/// Checks that a region accepts the flashback with this `start_ts` or, for 0, ordinary requests.
/// [`proto::flashback::ANY`] always passes.
///
/// # Errors
/// [`Refusal::FlashbackInProgress`], [`Refusal::FlashbackNotPrepared`].
pub fn check(region: &Region, start_ts: u64) -> Result<(), Refusal> {
    let region_id = region.id;
    match (region.is_in_flashback, region.flashback_start_ts) {
        _ if start_ts == proto::flashback::ANY => Ok(()),
        (true, present) if present != start_ts => Err(Refusal::FlashbackInProgress { region_id, start_ts: present }),
        (false, _) if start_ts != 0 => Err(Refusal::FlashbackNotPrepared { region_id }),
        _ => Ok(()),
    }
}

/// The `PrepareFlashback` command for `start_ts`, or `FinishFlashback` for `None`.
pub fn command(start_ts: Option<u64>) -> AdminRequest {
    match start_ts {
        Some(start_ts) => AdminRequest {
            cmd_type: AdminCmdType::PrepareFlashback as i32,
            prepare_flashback: Some(PrepareFlashbackRequest { start_ts }),
            ..Default::default()
        },
        None => AdminRequest {
            cmd_type: AdminCmdType::FinishFlashback as i32,
            finish_flashback: Some(FinishFlashbackRequest {}),
            ..Default::default()
        },
    }
}

/// The region after such a command. The last one wins, so an abandoned flashback blocks no later one.
pub fn region_after(region: &Region, request: &AdminRequest) -> Region {
    let epoch = region.region_epoch.unwrap_or_default();
    Region {
        region_epoch: Some(RegionEpoch { version: epoch.version + 1, ..epoch }),
        is_in_flashback: request.prepare_flashback.is_some(),
        flashback_start_ts: request.prepare_flashback.map_or(0, |prepare| prepare.start_ts),
        ..region.clone()
    }
}

impl<E: Engine> ApplyWorker<E> {
    /// Starts or ends a flashback. The region state is synced, so that the epoch never decreases after a crash.
    pub(in crate::ext) fn apply_flashback(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        request: &AdminRequest,
    ) -> AdminResponse {
        let before = region.region.clone();
        let after = Arc::new(region_after(&before, request));
        put_region(&mut self.batch, &after, PeerState::Normal);
        self.must_sync = true;
        region.region = after.clone();
        region.emit(
            entry,
            EventKind::Changed(RegionChange {
                cause: ChangeCause::Extension(ExtensionCause::Flashback),
                before,
                after,
            }),
        );
        AdminResponse {
            cmd_type: request.cmd_type,
            prepare_flashback: request.prepare_flashback.map(|_| PrepareFlashbackResponse {}),
            finish_flashback: request.finish_flashback.map(|_| FinishFlashbackResponse {}),
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_open_to_one_flashback_or_to_everybody() {
        let open = Region { id: 1, ..Default::default() };
        let closed = region_after(&open, &command(Some(7)));
        assert_eq!(closed.region_epoch.unwrap().version, 1);
        assert!(check(&open, 0).is_ok() && check(&closed, 7).is_ok());
        assert!([&open, &closed].iter().all(|region| check(region, proto::flashback::ANY).is_ok()));
        for other in [0, 8] {
            let refused = check(&closed, other);
            assert!(matches!(refused, Err(Refusal::FlashbackInProgress { region_id: 1, start_ts: 7 })), "{refused:?}");
        }
        assert!(matches!(check(&open, 7), Err(Refusal::FlashbackNotPrepared { region_id: 1 })));
        let again = region_after(&region_after(&closed, &command(Some(8))), &command(None));
        assert_eq!(again, Region { region_epoch: Some(RegionEpoch { conf_ver: 0, version: 3 }), ..open });
    }
}
