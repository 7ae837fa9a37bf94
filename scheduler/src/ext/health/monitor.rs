//! Tracks which stores report, and which regions serve.
//!
//! Region heartbeats prove little: a hibernating leader sends them without a quorum, and nobody reports that a leader
//! is gone. So a region counts as serving only while some store confirms that it does.
//!
//! Owner: the [`Cluster`], in memory. Invariant: time passes only in ticks, so neither a clock jump nor a suspended
//! machine makes a store or a region look dead.

use std::collections::{BTreeMap, BTreeSet};

use proto::healthpb::{DiskCondition, StoreHealth};
use storage::Engine;

use super::Observations;
use super::redundancy::Redundancy;
use super::replicas::Reports;
use super::risks::Risks;
use crate::state::{Cluster, RegionInfo, RegionTree, Result, StoreInfo};

/// The interval at which the driver calls [`Cluster::tick_health`].
pub const TICK_MS: u64 = 1_000;
/// How long a report confirms its regions.
pub(super) const REPORT_TTL_MS: u64 = 5_000;
/// How long a symptom must last to be a problem. Elections, merges and restarts take less.
pub(super) const GRACE_MS: u64 = 10_000;
/// Bounds the work of one tick. The next tick continues with the following regions.
const REGIONS_PER_TICK: usize = 20_000;

/// Why a region's keys, or those beside it, are not fully served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    /// No store confirms the region, but this scheduler has only just become the leader.
    Unconfirmed,
    NoLeader,
    Closed,
    ReadOnly,
    Gap,
}

/// The last contact with a store.
#[derive(Debug, Default)]
struct Contact {
    /// Stores of earlier releases send none, and are judged by their heartbeats.
    report: Option<StoreHealth>,
    /// The wall-clock time of the last heartbeat, which only serves to notice the next.
    heartbeat_ms: Option<u64>,
    age_ms: u64,
}

impl Contact {
    fn has_new_heartbeat(&self, store: &StoreInfo) -> bool {
        self.report.is_none() && self.heartbeat_ms != store.last_heartbeat_ms
    }
}

/// The stores' recent reports, and the regions that are suspected of not serving.
#[derive(Debug, Default)]
pub(crate) struct Monitor {
    pub(super) now_ms: u64,
    pub(super) replicas: Reports,
    pub(super) risks: Risks,
    contacts: BTreeMap<u64, Contact>,
    /// Since when each region has had a symptom; 0 if it has not served since the state was loaded.
    suspects: BTreeMap<u64, u64>,
    next_region: u64,
    /// When a store that is not removed was last seen to be silent.
    last_absence_ms: u64,
    /// The stores to which the last tick attributed broken links.
    pub(super) badly_linked: BTreeSet<u64>,
    pub(super) observations: Observations,
}

impl Monitor {
    pub(crate) fn new(regions: &RegionTree) -> Self {
        Self { suspects: regions.iter().map(|region| (region.id(), 0)).collect(), ..Self::default() }
    }

    /// How long a region has been waiting to resume after a majority loss, with all remaining stores running.
    pub(super) fn recovery_ms(&self, region_id: u64) -> u64 {
        self.suspects.get(&region_id).map_or(0, |since_ms| self.now_ms - self.last_absence_ms.max(*since_ms))
    }

    /// The regions that had a symptom when a tick last visited them.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = u64> {
        self.suspects.keys().copied()
    }
}

impl<E: Engine> Cluster<E> {
    /// Records a store's health report.
    ///
    /// # Errors
    /// The store is unknown or was removed.
    pub fn report_health(&mut self, mut report: StoreHealth) -> Result<()> {
        self.stores.get_live(report.store_id)?;
        self.report_for_earlier_release(report.store_id)?;
        report.serving_regions.sort_unstable();
        report.read_only_regions.sort_unstable();
        self.ext.monitor.contacts.insert(report.store_id, Contact { report: Some(report), ..Contact::default() });
        Ok(())
    }

    /// A store's last health report, unless it is more than a few seconds old.
    pub fn store_health(&self, store_id: u64) -> Option<&StoreHealth> {
        self.ext.monitor.contacts.get(&store_id).filter(|contact| contact.age_ms < REPORT_TTL_MS)?.report.as_ref()
    }

    /// Advances the time of the health model by [`TICK_MS`]. The driver must not make up for missed ticks.
    pub fn tick_health(&mut self) {
        if !self.bootstrapped {
            return;
        }
        self.ext.monitor.now_ms += TICK_MS;
        for store in self.stores.iter() {
            let sends_reports = self.sends_health_reports(store.meta.id);
            let contact = self.ext.monitor.contacts.entry(store.meta.id).or_default();
            if !sends_reports && contact.age_ms >= REPORT_TTL_MS {
                contact.report = None; // The store has gone back to an earlier release.
            }
            contact.report.take_if(|_| store.awaits_repair()); // It sends only heartbeats.
            contact.age_ms = if contact.has_new_heartbeat(store) { 0 } else { contact.age_ms + TICK_MS };
            contact.heartbeat_ms = store.last_heartbeat_ms;
        }
        if self.stores.iter().any(|store| !store.is_tombstone() && !self.is_reporting(store.meta.id)) {
            self.ext.monitor.last_absence_ms = self.ext.monitor.now_ms;
        }
        self.ext.monitor.badly_linked = self.attribute_links().into_keys().collect();
        self.ext.monitor.replicas.expire(self.ext.monitor.now_ms);
        let redundancy = Redundancy::of(self, None);
        let regions = self.regions.from_id(self.ext.monitor.next_region).take(REGIONS_PER_TICK);
        let assessed = regions.map(|region| (region.id(), self.assess_risk(&redundancy, region))).collect();
        self.ext.monitor.risks.update(assessed, &self.regions);
        self.tick_relief();
        let mut regions = self.regions.from_id(self.ext.monitor.next_region);
        for region in regions.by_ref().take(REGIONS_PER_TICK) {
            if self.symptom(region).is_some() {
                // A lost quorum is reported at once. Its stores' return must not start a grace period before it serves.
                let backdated_ms = if self.has_lost_quorum(region) { GRACE_MS } else { 0 };
                let latest_ms = self.ext.monitor.now_ms.saturating_sub(backdated_ms);
                let since_ms = self.ext.monitor.suspects.entry(region.id()).or_insert(latest_ms);
                *since_ms = latest_ms.min(*since_ms);
            } else {
                self.ext.monitor.suspects.remove(&region.id());
            }
        }
        self.ext.monitor.next_region = regions.next().map_or(0, RegionInfo::id);
        self.ext.monitor.suspects.retain(|id, _| self.regions.get(*id).is_some());
    }

    /// How long a store has been silent, if its report is overdue.
    pub(crate) fn overdue_ms(&self, store: &StoreInfo) -> Option<u64> {
        let contact = self.ext.monitor.contacts.get(&store.meta.id)?;
        let limit_ms = if self.sends_health_reports(store.meta.id) { GRACE_MS } else { store.disconnect_timeout_ms() };
        (contact.age_ms >= limit_ms && !contact.has_new_heartbeat(store)).then_some(contact.age_ms)
    }

    /// Whether a store runs and reaches this scheduler.
    pub(crate) fn is_reporting(&self, store_id: u64) -> bool {
        self.stores.get_live(store_id).is_ok_and(|store| {
            !store.is_disconnected() && !store.is_down(self.max_down_ms()) && self.overdue_ms(store).is_none()
        })
    }

    /// A region's current symptom, unless it is too recent to report.
    pub(crate) fn lasting_symptom(&self, region: &RegionInfo) -> Option<Symptom> {
        let since_ms = *self.ext.monitor.suspects.get(&region.id())?;
        match self.symptom(region)? {
            symptom if self.ext.monitor.now_ms >= since_ms + GRACE_MS => Some(symptom),
            Symptom::NoLeader if since_ms == 0 => Some(Symptom::Unconfirmed),
            symptom => (since_ms == 0).then_some(symptom),
        }
    }

    /// Whether most voters are on stores that do not report. Stores that only cannot reach the scheduler still vote,
    /// which shows in that the leader confirms the region.
    pub(crate) fn has_lost_quorum(&self, region: &RegionInfo) -> bool {
        let has_stopped =
            |id| self.stores.get(id).is_ok_and(|store| store.stats.as_ref().is_some_and(|it| it.is_stopping));
        !region.has_majority(|id| self.is_reporting(id))
            && (self.confirmation(region).is_none() || !region.has_majority(|id| !has_stopped(id)))
    }

    pub(super) fn has_serving_leader(&self, region: &RegionInfo) -> bool {
        self.confirmation(region).is_some() || self.is_led_by_earlier_release(region)
    }

    /// A region whose neighbour is missing from the map.
    pub(super) fn region_beside_gap(&self) -> Option<u64> {
        self.ext.monitor.suspects().find(|id| self.regions.get(*id).is_some_and(|region| self.borders_gap(region)))
    }

    /// The recent report that confirms a region as serving.
    pub(crate) fn confirmation(&self, region: &RegionInfo) -> Option<&StoreHealth> {
        let mut reports = region.meta.peers.iter().filter_map(|peer| self.store_health(peer.store_id));
        reports.find(|it| it.disk() != DiskCondition::Hung && it.serving_regions.binary_search(&region.id()).is_ok())
    }

    fn symptom(&self, region: &RegionInfo) -> Option<Symptom> {
        match self.confirmation(region) {
            None if !self.is_led_by_earlier_release(region) => Some(Symptom::NoLeader),
            _ if region.meta.is_in_flashback => Some(Symptom::Closed),
            Some(report) if report.read_only_regions.binary_search(&region.id()).is_ok() => Some(Symptom::ReadOnly),
            _ => self.borders_gap(region).then_some(Symptom::Gap),
        }
    }

    /// A leader whose store sends no health reports is assumed to serve while a quorum of the stores runs.
    fn is_led_by_earlier_release(&self, region: &RegionInfo) -> bool {
        region.leader.is_some_and(|leader| {
            !self.sends_health_reports(leader.store_id)
                && self.is_reporting(leader.store_id)
                && region.has_majority(|store_id| self.is_reporting(store_id))
        })
    }

    /// Whether no region follows this one, or it is the first and leaves keys before it.
    fn borders_gap(&self, region: &RegionInfo) -> bool {
        let is_first = || self.regions.iter().next().is_some_and(|first| first.id() == region.id());
        (!region.meta.end_key.is_empty() && self.regions.find(&region.meta.end_key).is_none())
            || (!region.meta.start_key.is_empty() && is_first())
    }
}
