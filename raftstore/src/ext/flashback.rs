//! Flashback: a region is taken back to an earlier version of its data, and is closed for everybody else meanwhile.
//!
//! `PrepareFlashback` closes it, `FinishFlashback` opens it again. Both are entries of the log, and the region itself says for whom it is closed. So it stays closed
//! after a change of leader and after a restart, and all its parts are closed if it is split.
//!
//! Both move the version of the region, as a split does. So what was read or promised while it was open is not written when it is closed, and the other way round: it
//! names another version. For the same reason leases end, and locks that only the leader had go into the log before. Requests that name the present version are
//! checked against the region as it is ([`check`]).
//!
//! Stale reads go on. They are as of a time before the region was closed, and whatever a flashback writes is younger.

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

/// Is the region open to the flashback that began at `start_ts`, or, if that is 0, to everybody?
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

/// The command that closes a region for everybody but the flashback that began at `start_ts`. Without one it opens the region.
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

/// The region behind such a command. Whoever comes last has it: a flashback that was given up is in nobody's way.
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
    pub(crate) fn apply_flashback(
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
