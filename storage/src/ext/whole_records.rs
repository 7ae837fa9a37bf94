//! The methods of [`MvccTxn`] for shared locks and for the locks of pipelined transactions.
//!
//! They find such records only among those that [`MvccTxn::with_locks`] has added, where [`load_locks`] puts them for
//! every command that writes.

use crate::mvcc::{Key, LockRecord, LockRecords, MvccTxn};
use crate::txn::steps::Plan;
use crate::{Cf, Reader, Result};

impl<R: Reader> MvccTxn<'_, R> {
    fn whole_record(&self, key: &Key) -> Result<Option<LockRecord>> {
        self.locks.and_then(|locks| locks.get(key.encoded())).map(|stored| LockRecord::parse(stored)).transpose()
    }

    /// Returns the key's lock with all its holders, if it is shared.
    pub(crate) fn shared_lock(&self, key: &Key) -> Result<Option<LockRecord>> {
        Ok(self.whole_record(key)?.filter(LockRecord::is_shared))
    }

    /// Returns the generation of the key's lock; 0 unless a flush wrote it.
    pub(crate) fn generation(&self, key: &Key) -> Result<u64> {
        Ok(self.whole_record(key)?.map_or(0, |record| record.generation()))
    }

    /// Replaces all locks of a key.
    pub(crate) fn put_lock_record(&mut self, key: &Key, record: LockRecord) {
        self.changes.push(LockRecord::change(key.encoded().clone(), Some(record)));
    }
}

/// Adds the stored records of a writer's keys that hold more than one `Lock` can, so that its changes are merged
/// into them.
pub(crate) fn load_locks(reader: &impl Reader, locks: &mut LockRecords, plan: &Plan) -> Result<()> {
    for key in plan.keys.iter().filter(|_| plan.kind.writes()) {
        if !locks.contains_key(key)
            && let Some(stored) = reader.get(Cf::Lock, key)?
            && !LockRecord::is_plain(&stored)
        {
            LockRecord::parse(&stored)?;
            locks.insert(key.clone(), stored);
        }
    }
    Ok(())
}
