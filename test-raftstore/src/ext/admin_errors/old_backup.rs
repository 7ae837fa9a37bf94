//! The scheduler is stopped, an old copy of its folder takes the place of the present one, and it is started again.
//!
//! The cluster has gone on since the copy was made: regions were split, members came and went, and more ids were given out than the copy
//! knows to be reserved. Until enough stores have reported, the scheduler gives out none, and what it has forgotten it learns from them.

use proto::pdpb::StoreStats;

use crate::ext::ExtEvent;
use crate::sim::driver::{Broken, Simulation};

impl Simulation {
    /// The scheduler is away from now on; what is sent to it is lost.
    pub(super) fn stop_scheduler(&mut self, down: u64) -> Result<(), Broken> {
        if self.scheduler.stop() {
            self.push_in(down, ExtEvent::SchedulerStarts);
        }
        Ok(())
    }

    /// It is back, and works on the copy. The stores notice that and report.
    pub(crate) fn on_scheduler_starts(&mut self) -> Result<(), Broken> {
        if !self.scheduler.start_on_copy() {
            return Ok(());
        }
        self.current = 0;
        self.note("scheduler starts", 0, 0, Vec::new());
        self.ext.admin_errors.counters.set_back += 1;
        self.report_again();
        Ok(())
    }

    /// The stores notice that the scheduler is back, or another one, and tell it what they know.
    pub(crate) fn report_again(&mut self) {
        let running = self.stores.values().filter_map(|store| Some((store.id, store.running.as_ref()?)));
        let heartbeats = Vec::from_iter(running.map(|(store_id, store)| {
            let router = &store.parts.router;
            let region_count = router.region_ids().len() as u32;
            StoreStats { store_id, region_count, largest_id: router.meta().lock().largest_id(), ..Default::default() }
        }));
        for stats in heartbeats {
            let store = stats.store_id;
            self.scheduler.repeat_heartbeats(stats);
            self.send_mail(store);
        }
    }
}
