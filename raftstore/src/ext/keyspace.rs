//! The admin command that assigns a region to a keyspace ([`proto::keyspace`]).
//!
//! The scheduler orders it for a region that covers exactly one range of a keyspace. When the entry is applied, an
//! empty region gets the keyspace's mark in its version. Any other region only gets a higher version, from which the
//! scheduler concludes that the range holds API V1 data. Either way, a write that was checked against the old version
//! fails, so no V1 write follows the emptiness check.
//!
//! Invariant S-KEYSPACE: a region is marked only while it is empty, and its mark never changes.

use std::sync::Arc;

use proto::{
    EpochVersion,
    eraftpb::Entry,
    extpb::AdminCmdTypeExt,
    keyspace,
    metapb::{Region, RegionEpoch},
    raft_cmdpb::{AdminRequest, AdminResponse, BatchSplitResponse},
    raft_serverpb::PeerState,
};
use storage::{Cf, Cursor, Engine, Reader};

use super::{ExtensionCause, flashback, recovery::with_unseen_version};
use crate::{
    apply::{ApplyRegion, ApplyWorker},
    error::{Error, Result},
    event::{ChangeCause, EventKind, RegionChange},
    peer::Peer,
    records::{put_apply_state, put_region},
    refusal::Refusal,
};

/// The command. The region's range determines the keyspace.
pub fn command() -> AdminRequest {
    AdminRequest { cmd_type: AdminCmdTypeExt::AssignKeyspace as i32, ..Default::default() }
}

/// Whether a request is this command, whose number `AdminCmdType` does not have.
pub fn is_command(request: &AdminRequest) -> bool {
    request.cmd_type == AdminCmdTypeExt::AssignKeyspace as i32
}

/// The keyspace that a region can be assigned to.
///
/// # Errors
/// [`Refusal::AdminRefused`] if there is none.
pub fn keyspace_for(region: &Region) -> Result<u32, Refusal> {
    let reason = match (keyspace::of_region(region), keyspace::covered_by(region)) {
        (Some(id), _) => format!("the region is already assigned to keyspace {id}"),
        (None, None) => "the region does not cover exactly one range of a keyspace".to_owned(),
        // A flashback of V1 data skips assigned regions, and would never reopen this one.
        _ if flashback::check(region, 0).is_err() => "a flashback of the region is in progress".to_owned(),
        (None, Some((_, id))) => return Ok(id),
    };
    Err(Refusal::AdminRefused { region_id: region.id, reason })
}

/// The region after the command in an entry of this term. It gets the mark of `keyspace`, if there is one.
pub fn region_after(region: &Region, term: u64, keyspace: Option<u32>) -> Region {
    let epoch = with_unseen_version(region, term).region_epoch.unwrap_or_default();
    let next = epoch.version + 1;
    let version = keyspace.map_or(next, |id| EpochVersion::new(next).with_keyspace(id).get());
    Region { region_epoch: Some(RegionEpoch { version, ..epoch }), ..region.clone() }
}

/// Whether a region has no record at all. Expired pairs and old versions count: a replica removes them only through the
/// log, so all replicas agree.
pub(crate) fn is_empty(reader: &impl Reader, region: &Region) -> storage::Result<bool> {
    let upper = (!region.end_key.is_empty()).then_some(&region.end_key[..]);
    for cf in Cf::DATA {
        let mut cursor = reader.cursor(cf, Some(&region.start_key), upper)?;
        cursor.seek_to_first();
        if cursor.valid() {
            return Ok(false);
        }
        cursor.status()?;
    }
    Ok(true)
}

impl<E: Engine> ApplyWorker<E> {
    /// Executes the command on a region whose epoch was checked.
    pub(in crate::ext) fn assign(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
    ) -> Result<Result<AdminResponse, Refusal>> {
        let before = region.region.clone();
        let keyspace = match keyspace_for(&before) {
            Ok(keyspace) => keyspace,
            Err(refusal) => return Ok(Err(refusal)),
        };
        // The check reads the engine, which must hold all earlier entries, together with their apply state.
        put_apply_state(&mut self.batch, before.id, &region.state);
        self.flush()?;
        let is_empty = is_empty(&self.kv, &before).map_err(|error| Error::from_data_of(before.id, error))?;
        let after = Arc::new(region_after(&before, entry.term, is_empty.then_some(keyspace)));
        put_region(&mut self.batch, &after, PeerState::Normal);
        self.must_sync = true; // the epoch must not decrease after a crash
        region.region = after.clone();
        let splits = Some(BatchSplitResponse { regions: vec![(*after).clone()] });
        let cause = ChangeCause::Extension(ExtensionCause::AssignKeyspace);
        region.emit(entry, EventKind::Changed(RegionChange { cause, before, after }));
        Ok(Ok(AdminResponse { cmd_type: AdminCmdTypeExt::AssignKeyspace as i32, splits, ..Default::default() }))
    }
}

impl<E: Engine> Peer<E> {
    /// Returns the command if the region can be assigned, and if every member of the cluster can apply it.
    pub(in crate::ext) fn check_assignment(&self) -> Result<AdminRequest, Refusal> {
        keyspace_for(&self.region)?;
        match self.context.meta.features().require_format(proto::format::SECOND, "keyspaces") {
            Ok(()) => Ok(command()),
            // The scheduler's order shows that the format is raised, and this store will learn it soon.
            Err(error) => Err(Refusal::ServerIsBusy { reason: error.to_string() }),
        }
    }
}
