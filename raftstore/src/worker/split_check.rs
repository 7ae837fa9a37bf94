//! Walks over a region that may be too large. Reads a snapshot and writes nothing; so it needs no order with anything else, and its
//! result is advice that the peer checks against what the region is by then.

use storage::Engine;

use super::Worker;
use crate::{
    error::Result,
    ext::hooks,
    message::{PeerMessage, SplitCheckTask, SplitChecked},
};

impl<E: Engine> Worker<E> {
    pub(super) fn check_split(&self, task: &SplitCheckTask) -> Result<()> {
        let SplitCheckTask { region, walk, limits, policy } = task;
        let found = match hooks::scan_region(&self.router, &self.engines.kv.snapshot(), region, limits, *policy) {
            Ok(found) => found,
            Err(error) => return hooks::on_scan_error(&self.router, region.id, error),
        };
        let checked = SplitChecked { walk: *walk, policy: *policy, found };
        // A region that is gone meanwhile no longer cares.
        let _ = self.router.deliver(region.id, PeerMessage::SplitChecked(checked));
        Ok(())
    }
}
