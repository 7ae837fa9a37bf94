//! Persists running operators, so that the next scheduler resumes them.
//!
//! Otherwise it would remove a half-added replica as surplus only to add another, and forget administrators' requests.
//! A record is written when an operator starts and deleted when it ends. Losing either write is safe, so only an
//! administrator's operator is synced: nothing else would start it again.

use proto::operatorpb::{OperatorKind as Kind, OperatorRecord};
use proto::pdpb::OperatorStatus;
use storage::{Cf, Durability, Engine, WriteBatch};

use super::{Author, Operator, OperatorKind};
use crate::state::Result;
use crate::state::records::{OPERATORS, Records, key_of, put_message};

/// Writes a new operator's record.
pub(crate) fn save<E: Engine>(records: &Records<E>, region_id: u64, operator: &Operator) -> Result<()> {
    let mut batch = WriteBatch::new();
    put_message(&mut batch, key_of(OPERATORS, region_id), &to_record(region_id, operator));
    records.commit(batch, if operator.author == Author::People { Durability::Sync } else { Durability::Buffered })
}

/// Deletes a region's record.
pub(super) fn forget<E: Engine>(records: &Records<E>, region_id: u64) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Default, key_of(OPERATORS, region_id));
    records.commit(batch, Durability::Buffered)
}

/// The operators that were running, with their regions.
pub(crate) fn load<E: Engine>(records: &Records<E>) -> Result<Vec<(u64, Operator)>> {
    let running = records.load_all::<OperatorRecord>(OPERATORS)?;
    Ok(running.into_iter().filter_map(|record| Some((record.region_id, from_record(record)?))).collect())
}

fn to_record(region_id: u64, operator: &Operator) -> OperatorRecord {
    let (kind, store_id, to_store_id) = match operator.kind {
        OperatorKind::TransferLeader { store_id } => (Kind::TransferLeader, store_id, 0),
        OperatorKind::AddPeer { store_id, learner: false } => (Kind::AddPeer, store_id, 0),
        OperatorKind::AddPeer { store_id, learner: true } => (Kind::AddLearner, store_id, 0),
        OperatorKind::RemovePeer { store_id } => (Kind::RemovePeer, store_id, 0),
        OperatorKind::MovePeer { from, to } => (Kind::MovePeer, from, to),
        OperatorKind::ReplacePeer { store_id } => (Kind::ReplacePeer, store_id, 0),
        OperatorKind::Split => (Kind::Split, 0, 0),
    };
    OperatorRecord {
        region_id,
        kind: kind as i32,
        store_id,
        to_store_id,
        author: operator.author.name().to_owned(),
        reason: operator.why.clone(),
        begun: operator.begun_ms,
        new_peer: operator.new_peer,
        old_peer: operator.old_peer,
        version: operator.version,
        split_keys: operator.split_keys.clone(),
    }
}

/// `None` for a kind or author that only a later release knows.
fn from_record(record: OperatorRecord) -> Option<Operator> {
    let kind = OperatorKind::from_wire(Kind::try_from(record.kind).ok()?, record.store_id, record.to_store_id);
    Some(Operator {
        kind,
        author: Author::named(&record.author)?,
        why: record.reason,
        status: OperatorStatus::Running,
        begun_ms: record.begun,
        ended_ms: 0,
        transfer: (0, 0),
        new_peer: record.new_peer,
        old_peer: record.old_peer,
        version: record.version,
        split_keys: record.split_keys,
        is_resumed: true,
        offered_in: None,
        last_step: None,
        begun_at_contact: 0,
        progress: None,
        rejected_in: None,
    })
}
