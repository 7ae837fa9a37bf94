//! Part of WRITE-ORDER, checked at every start: the Raft engine holds no state whose owner the KV engine has lost.
//!
//! A log is useless without its `RegionLocalState`, and a store whose identity is not in both engines gets a new one.
//! So in both cases the KV engine must be written first.

use raftstore::{Engines, keys};
use storage::{Cf, Reader};

use crate::sim::disk::{SimDisk, pairs};

/// The regions of which there is something in the raft engine, with the length of the key: that of a raft state, or of
/// an entry.
pub(crate) fn regions_with_log(raft: &SimDisk) -> Vec<(u64, usize)> {
    let cursor = raft.cursor(Cf::Default, None, None);
    let keys = cursor.map(pairs).unwrap_or_default().into_iter().map(|(key, _)| key);
    keys.filter_map(|key| Some((u64::from_be_bytes(key.get(1..9)?.try_into().ok()?), key.len()))).collect()
}

/// Checks that each region with entries in the raft engine has a record in the kv engine.
///
/// # Errors
/// One that has none.
pub fn check_log_owners(engines: &Engines<SimDisk>) -> Result<(), String> {
    let known = |region| engines.kv.get(Cf::Raft, &keys::region_state(region)).ok().flatten().is_some();
    let entry = keys::raft_log(0, 0).len();
    let forgotten = regions_with_log(&engines.raft).into_iter().find(|(region, key)| *key == entry && !known(*region));
    match forgotten {
        Some((region, _)) => Err(format!("region {region} has log entries, but no RegionLocalState in the KV engine")),
        None => Ok(()),
    }
}
