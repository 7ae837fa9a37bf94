//! An administrator who runs the consistency check on one region after the other.
//!
//! Invariant A-CHECK: it never reports a mismatch, because no fault of the simulation changes data silently.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use proto::checkpb::Digest;
use proto::metapb::Region;
use raftstore::ext::consistency::{Scan, compare, marker};
use storage::Engine;

use super::super::run::Run;
use super::Pace;
use crate::ext::workload::Workload;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Simulation};

type SimScan = Scan<<SimDisk as Engine>::Snapshot>;

/// A check has no timeout here, so it also compares replicas that reach the marker only after healing.
struct Check {
    region: Region,
    /// These three are indexed by peer id.
    waiting: BTreeMap<u64, LocalBoxFuture<'static, Option<SimScan>>>,
    scans: BTreeMap<u64, SimScan>,
    results: BTreeMap<u64, Result<Digest, String>>,
}

pub(super) struct RegionChecks {
    run: Rc<Run>,
    pace: Pace,
    last_id: u64,
    checks: Vec<Check>,
}

impl RegionChecks {
    pub(super) fn new(run: &Rc<Run>, pace: Pace) -> Self {
        Self { run: run.clone(), pace, last_id: 0, checks: Vec::new() }
    }

    fn begin(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let regions = sim.scheduler.regions();
        let Some(region) = self.pace.rng.pick(&regions) else { return Ok(()) };
        let Some(leader) = sim.scheduler.leader(region.id) else { return Ok(()) };
        self.last_id += 1;
        let waiting = region.peers.iter().filter_map(|peer| {
            let router = &sim.stores.get(&peer.store_id)?.running.as_ref()?.parts.router;
            Some((peer.id, router.checks().expect(peer.id, self.last_id).map(Result::ok).boxed_local()))
        });
        let (waiting, scans, results) = (waiting.collect(), BTreeMap::new(), BTreeMap::new());
        self.checks.push(Check { region: region.clone(), waiting, scans, results });
        sim.send_admin(leader.store_id, region, marker(self.last_id))
    }
}

impl Workload for RegionChecks {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        for Check { region, waiting, scans, results } in &mut self.checks {
            let known = results.len();
            scans.retain(|peer, scan| {
                let stepped = scan.step(self.pace.rng.within(0..=400) as usize).map_err(|error| error.to_string());
                results.extend(stepped.map(|_| scan.digest()).transpose().map(|result| (*peer, result)));
                !results.contains_key(peer)
            });
            waiting.retain(|peer, scan| {
                let Some(scan) = scan.now_or_never() else { return true };
                scans.extend(scan.map(|scan| (*peer, scan)));
                false
            });
            if results.len() > known && compare(region, results).has_mismatch() {
                let details = format!("the check of region {} found a mismatch; by peer: {results:?}", region.id);
                return Err(Broken::safety("A-CHECK", details));
            }
        }
        self.checks.retain(|check| !check.waiting.is_empty() || !check.scans.is_empty());
        let scanning = self.checks.iter().filter(|check| !check.scans.is_empty());
        self.run.checked_regions.replace(scanning.map(|check| check.region.id).collect());
        if self.pace.is_due(sim) { self.begin(sim) } else { Ok(()) }
    }
}
