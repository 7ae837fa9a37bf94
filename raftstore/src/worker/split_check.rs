//! Scans a region for its size and split keys. The scan only reads, and the peer checks that its result is still
//! current.

use storage::Engine;

use super::Worker;
use crate::{
    error::Result,
    ext,
    message::{PeerMessage, SplitCheckTask, SplitChecked},
    split::check_region,
};

impl<E: Engine> Worker<E> {
    pub(super) fn check_split(&self, task: &SplitCheckTask) -> Result<()> {
        let SplitCheckTask { region, walk: scan, limits, policy } = task;
        let snapshot = self.engines.kv.snapshot();
        let scanned = check_region(&snapshot, region, limits, *policy)
            .and_then(|found| ext::exact_split::refine(self.router.features(), &snapshot, task, found));
        let found = match scanned {
            Ok(found) => found,
            Err(error) => return ext::recovery::on_scan_error(&self.router, region.id, error),
        };
        let checked = SplitChecked { walk: *scan, policy: *policy, found };
        // Delivery fails only if the peer is gone, which is harmless.
        let _ = self.router.deliver(region.id, PeerMessage::SplitChecked(checked));
        Ok(())
    }
}
