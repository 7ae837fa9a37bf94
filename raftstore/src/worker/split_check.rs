//! Walks over a region that may be too large. Reads a snapshot and writes nothing; so it needs no order with anything else, and its
//! result is advice that the peer checks against what the region is by then.

use storage::Engine;

use super::Worker;
use crate::{
    error::{Error, Result},
    message::{PeerMessage, SplitCheckTask, SplitChecked},
    split::{check_region, check_region_exactly},
};

impl<E: Engine> Worker<E> {
    pub(super) fn check_split(&self, task: &SplitCheckTask) -> Result<()> {
        let SplitCheckTask { region, walk, limits, policy } = task;
        let is_exact = self.router.features().exact_splits() && proto::keyspace::of_region(region).is_none();
        let check = if is_exact { check_region_exactly } else { check_region };
        let found = match check(&self.engines.kv.snapshot(), region, limits, *policy) {
            Ok(found) => found,
            Err(error) => match Error::from_data_of(region.id, error) {
                Error::Damaged { region_id, reason } => {
                    self.router.damaged(region_id, 0, reason);
                    return Ok(());
                }
                other => return Err(other),
            },
        };
        let checked = SplitChecked { walk: *walk, policy: *policy, found };
        // A region that is gone meanwhile no longer cares.
        let _ = self.router.deliver(region.id, PeerMessage::SplitChecked(checked));
        Ok(())
    }
}
