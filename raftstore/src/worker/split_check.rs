//! Scans a region for its size and split keys. The scan only reads, and the peer checks that its result is still
//! current.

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
        // The hook calls `split::check_region`.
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
