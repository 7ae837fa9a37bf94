//! Takes the engine snapshot from which a region's snapshot is generated.
//!
//! Owner: the apply worker, the only stage that can capture the data, the region and the applied index at one moment.

use storage::Engine;

use super::ApplyWorker;
use crate::{
    error::Result,
    ext,
    message::{GenerateTask, PeerMessage, SnapshotRequest, Task},
};

impl<E: Engine> ApplyWorker<E> {
    pub(super) fn start_snapshot(&mut self, request: SnapshotRequest) -> Result<()> {
        let SnapshotRequest { region_id, ticket, applied, term } = request;
        if ticket.is_cancelled() {
            self.metrics.snapshots_cancelled.inc();
            return Ok(());
        }
        if ext::merge::is_frozen(self, region_id)? {
            let _ = self.router.deliver(region_id, PeerMessage::SnapshotGenerated { ticket, snapshot: None });
            return Ok(());
        }
        // lab:begin 2C apply::start_snapshot  hint="a GenerateTask gets an engine snapshot, a region, an index and a term that all describe the last applied entry; if the term is unknown, the peer is told that there is no snapshot"
        self.flush()?;
        let Some(region) = self.take_region(region_id)? else { return Ok(()) };
        let index = region.state.applied_index;
        // Only the peer knows the term of an entry that was applied before the region was loaded.
        let term = region.term.or_else(|| (index == applied && term > 0).then_some(term));
        match term {
            Some(term) => {
                ticket.set_index(index);
                let (snapshot, region) = (self.kv.snapshot(), (*region.region).clone());
                let task = GenerateTask { snapshot, region, index, term, ticket };
                // The send fails only while the store shuts down.
                let _ = self.background.send(Task::Generate(Box::new(task)));
            }
            None => {
                let _ = self.router.deliver(region_id, PeerMessage::SnapshotGenerated { ticket, snapshot: None });
            }
        }
        self.regions.insert(region_id, region);
        Ok(())
        // lab:end
    }
}
