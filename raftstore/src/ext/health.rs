//! A store's health report, from which the scheduler learns which regions serve, and which replicas are current.
//!
//! Owner: the driver's reporting task. Invariant: a report only reads what the peers have published, so it wakes no
//! hibernating region and is not blocked by a hung disk.

use std::collections::BTreeMap;

use proto::{
    extpb::DiskConditionExt,
    healthpb::{self, ReplicaReport, StoreHealth},
};
use raft_core::Role;
use storage::Engine;

use super::disk::{DiskCondition, DiskState};
use crate::{batch::Router, peer::PeerStatus, region::has_quorum_without};

/// A replica lags if it has not applied what it knew to be committed this many reports ago.
const APPLY_REPORTS: usize = 3;

/// Builds the reports of one store.
#[derive(Debug)]
pub struct HealthReporter {
    store_id: u64,
    /// The applied index of each region that the store led at the last report.
    applied: BTreeMap<u64, u64>,
    /// For the last reports, the oldest first: by region, the commit index if it was not applied.
    unapplied: [BTreeMap<u64, u64>; APPLY_REPORTS + 1],
}

impl HealthReporter {
    /// A reporter for a store that has just started.
    pub fn new(store_id: u64) -> Self {
        Self { store_id, applied: BTreeMap::new(), unapplied: Default::default() }
    }

    /// The next report. The driver asks for one every second.
    pub fn report<E: Engine>(&mut self, router: &Router<E>) -> StoreHealth {
        let (unheard, disks) = (router.unheard_stores(), &router.meta().ext.disks);
        let applied_before = std::mem::take(&mut self.applied);
        let mut report = StoreHealth { store_id: self.store_id, ..Default::default() };
        report.disk = match disks.monitor.condition() {
            DiskCondition::Healthy if disks.monitor.is_very_slow() => DiskConditionExt::VerySlow as i32,
            DiskCondition::Healthy => healthpb::DiskCondition::Healthy as i32,
            DiskCondition::Hung => healthpb::DiskCondition::Hung as i32,
            _ => healthpb::DiskCondition::Slow as i32,
        };
        // While the pollers are blocked, the published statuses prove nothing.
        let Some(frozen) = router.meta().ext.last_tick.take() else { return report };
        let statuses = router.statuses();
        self.track_unapplied(&statuses);
        for leader in statuses.into_iter().filter(|status| status.role == Role::Leader) {
            let (region, id) = (&leader.region, leader.region.id);
            self.applied.insert(id, leader.applied);
            let has_advanced = applied_before.get(&id).is_some_and(|before| *before < leader.applied);
            // A hibernating leader gets no responses, so its followers' stores stand in for them.
            let has_quorum = match leader.asleep {
                true => has_quorum_without(region, |peer| unheard.contains(&peer.store_id)),
                false => has_advanced || !router.meta().ext.current_voters.is_quorum_silent(id),
            };
            let is_stalled = leader.applied < leader.last && !has_advanced;
            if !has_quorum || is_stalled || frozen.contains(&id) {
                continue;
            }
            report.serving_regions.push(id);
            if disks.is_any_short() && disks.check_write(region, &leader.peer, true).is_err() {
                report.read_only_regions.push(id);
            }
        }
        report
    }

    fn track_unapplied(&mut self, statuses: &[PeerStatus]) {
        let behind =
            BTreeMap::from_iter(statuses.iter().filter(|it| it.applied < it.commit).map(|it| (it.region.id, it)));
        self.unapplied.rotate_left(1);
        self.unapplied[APPLY_REPORTS] = behind.iter().map(|(id, status)| (*id, status.commit)).collect();
        self.unapplied[0].retain(|id, commit| behind.get(id).is_some_and(|status| status.applied < *commit));
    }

    /// The current voters of the regions that `health`, the latest report, confirms as serving.
    pub fn replicas<E: Engine>(&self, router: &Router<E>, health: &StoreHealth) -> ReplicaReport {
        let mut report = ReplicaReport::default();
        (report.store_id, report.lacks_space) = (self.store_id, router.disk().state() != DiskState::Normal);
        report.missing_bytes = router.disk().missing_bytes();
        report.unapplied.extend(self.unapplied[0].keys());
        let mut findings = router.meta().ext.findings.lock();
        report.is_stopping = findings.is_stopping;
        report.rejected.extend(std::mem::take(&mut findings.rejected).into_values());
        report.diverged.extend(std::mem::take(&mut findings.diverged));
        report.outdated.extend(std::mem::take(&mut findings.outdated));
        drop(findings);
        let (unheard, published) = (router.unheard_stores(), router.meta().ext.current_voters.lock());
        for region_id in &health.serving_regions {
            let current = published.get(region_id).into_iter().flat_map(|voters| &voters.current);
            // An idle leader does not notice that a follower has stopped.
            for store_id in current.filter(|id| !unheard.contains(id)) {
                report.current.entry(*store_id).or_default().ids.push(*region_id);
            }
        }
        report
    }
}
