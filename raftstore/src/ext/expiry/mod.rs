//! Deletes expired raw keys through the Raft log.
//!
//! A replica may not drop a key by its own clock: a compare-and-swap could then find the key on one replica and miss it
//! on another. Instead the leader scans a snapshot ([`Expirer`]) and requests a [`deletion`]. The peer leaves out every
//! key that its log has written since that snapshot, and proposes plain deletes for the others. Followers see nothing
//! but an ordinary write.
//!
//! Invariant: a key is deleted only if its value at the delete's position in the log is the one that the scan saw.

#[cfg(not(core_only))]
mod expirer;
mod propose;

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use bytes::Bytes;
use storage::{Cf, Modify, raw};

use crate::command::Write;

#[cfg(not(core_only))]
pub use expirer::{Expirer, Progress, Sweep};
pub(crate) use propose::keep_unchanged;

/// The write that deletes those of the raw `keys` that no entry after `snapshot_index` writes. It fails with
/// `ServerIsBusy` if the leader cannot check these entries.
///
/// The storage traits take only changes, so the index is encoded as a leading put in [`Cf::Raft`], which no client can
/// write. The router decodes it before it queues the write.
pub fn deletion(snapshot_index: u64, keys: Vec<Bytes>) -> Vec<Modify> {
    let value = Bytes::copy_from_slice(&snapshot_index.to_be_bytes());
    let condition = keys.first().map(|key| Modify::Put { cf: Cf::Raft, key: key.clone(), value });
    condition.into_iter().chain(keys.into_iter().map(|key| Modify::Delete { cf: Cf::Raw, key })).collect()
}

/// Restricts a write to the keys that no entry after `snapshot_index` puts.
#[derive(Clone, Copy)]
pub(crate) struct Condition {
    pub(crate) snapshot_index: u64,
}

/// If a write is a [`deletion`], leaves only its deletes in it, and returns its condition.
pub(crate) fn take_condition(write: &mut Write) -> Option<Condition> {
    let Write::Changes(changes) = write else { return None };
    let Modify::Put { cf: Cf::Raft, value, .. } = changes.first()? else { return None };
    let condition = Condition { snapshot_index: u64::from_be_bytes(value[..].try_into().ok()?) };
    changes.retain(|change| change.cf() == Cf::Raw);
    Some(condition)
}

/// The earlier of two optional times.
pub(crate) fn earlier(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    a.into_iter().chain(b).min()
}

/// For each region, the earliest expiry time that was applied since the [`Expirer`] last looked.
#[derive(Debug, Default)]
pub(crate) struct NewExpiries(Mutex<BTreeMap<u64, u64>>);

impl NewExpiries {
    pub(crate) fn note(&self, region_id: u64, expiry: Option<u64>) {
        let Some(expiry) = expiry else { return };
        let mut regions = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        regions.entry(region_id).and_modify(|known| *known = expiry.min(*known)).or_insert(expiry);
    }

    fn take(&self) -> BTreeMap<u64, u64> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The expiry time of the raw value that a change puts, if it has one.
pub(crate) fn expiry_of(change: &Modify) -> Option<u64> {
    let Modify::Put { cf: Cf::Raw, value, .. } = change else { return None };
    raw::value::decode(value).ok().map(|(_, expiry)| expiry).filter(|at| *at != raw::value::NEVER)
}
