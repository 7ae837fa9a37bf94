//! Takes the engine snapshot for a [consistency check](crate::ext::consistency).
//!
//! Owner: the apply worker. Invariant: the snapshot reflects exactly the region's entries up to the marker.

use storage::Engine;

use super::Scan;
use crate::{
    apply::{ApplyRegion, ApplyWorker},
    error::Result,
    records::put_apply_state,
};

impl<E: Engine> ApplyWorker<E> {
    pub(in crate::ext) fn reach_marker(&mut self, region: &ApplyRegion, index: u64, check_id: u64) -> Result<()> {
        let Some(waiting) = self.router.checks().take(region.peer.id, check_id) else { return Ok(()) };
        // Earlier entries may still be in the batch.
        put_apply_state(&mut self.batch, region.region.id, &region.state);
        self.flush()?;
        let _cancelled = waiting.send(Scan::new(self.kv.snapshot(), (*region.region).clone(), index));
        Ok(())
    }
}
