//! The features that the whole cluster has enabled: its data format, and exact splits of raw keys.
//!
//! Owner: [`Cluster`]. Invariants: the format rises only when every store and scheduler supports it, and never falls;
//! after that, an older store is not admitted. A store that has never reported is a released one, of the first format.

mod links;

use std::collections::{BTreeMap, BTreeSet};

use proto::featurepb::{ExactSplits, FeaturesResponse, StoreReport};
use proto::{format, pdpb};
use storage::{Durability, Engine, WriteBatch};

use self::links::Links;
use crate::state::records::{self, Records, key_of, put_message};
use crate::state::{Cluster, Error, Result};

/// The most unsplittable regions that are kept for one store.
const MAX_UNSPLITTABLE: usize = 100;

/// How long stores compute their safe timestamp after a client has asked for it.
const SAFE_TS_INTEREST_MS: u64 = 60_000;

/// The cluster format, and the stores' reports that determine it.
#[derive(Debug)]
pub(crate) struct Features {
    format: u32,
    exact_splits: ExactSplits,
    /// Each store's latest report. Only the fields of [`durable_part`] survive a restart.
    reports: BTreeMap<u64, StoreReport>,
    links: Links,
    safe_ts_wanted_until_ms: u64,
}

impl Features {
    pub(crate) fn load<E: Engine>(records: &Records<E>) -> Result<Self> {
        let number = |key| records.load_u64(key).map(|number| number.and_then(|number| u32::try_from(number).ok()));
        let setting = number(records::EXACT_SPLITS)?.and_then(|number| ExactSplits::try_from(number as i32).ok());
        let reports: Vec<StoreReport> = records.load_all(records::STORE_REPORTS)?;
        Ok(Self {
            format: number(records::FORMAT)?.unwrap_or(format::FIRST),
            exact_splits: setting.unwrap_or(ExactSplits::Auto),
            reports: reports.into_iter().map(|report| (report.store_id, report)).collect(),
            links: Links::default(),
            safe_ts_wanted_until_ms: 0,
        })
    }
}

fn durable_part(report: &StoreReport) -> StoreReport {
    StoreReport { unsplittable_regions: Vec::new(), unheard_stores: Vec::new(), safe_ts: 0, ..*report }
}

impl<E: Engine> Cluster<E> {
    /// The newest data format that every store and scheduler supports.
    pub fn cluster_format(&self) -> u32 {
        self.ext.features.format
    }

    /// Checks that every member can read the data of `feature`, such as "keyspaces", which came with the format
    /// `needed`.
    ///
    /// # Errors
    /// [`Error::InvalidRequest`] names the members to upgrade.
    pub fn require_format(&self, needed: u32, feature: &str) -> Result<()> {
        if self.ext.features.format >= needed {
            return Ok(());
        }
        let remedy = match self.members_below(needed)?.join(", ") {
            members if members.is_empty() => "start a store".to_owned(),
            members => format!("upgrade or remove {members}"),
        };
        let found = self.ext.features.format;
        Err(Error::invalid(format!(
            "{feature} need data format {needed}, but the cluster has format {found}; {remedy}"
        )))
    }

    /// Whether a region may be split at a raw key that is not a memcomparable encoding. An official transactional
    /// client of API V1 cannot scan across such a boundary, so by default that needs a cluster without its data.
    pub fn exact_splits(&self) -> bool {
        self.ext.features.format >= format::SECOND
            && match self.ext.features.exact_splits {
                ExactSplits::Auto => !self.live_reports().any(|report| report.has_v1_transactions),
                ExactSplits::On => true,
                ExactSplits::Off => false,
            }
    }

    /// Changes the setting for exact splits, durably. Existing boundaries stay.
    pub fn set_exact_splits(&mut self, setting: ExactSplits) -> Result<()> {
        self.records.commit_u64(records::EXACT_SPLITS, setting as u64)?;
        self.ext.features.exact_splits = setting;
        Ok(())
    }

    /// Has the stores report their safe timestamps for the next minute.
    pub fn want_safe_ts(&mut self, now_ms: u64) {
        self.ext.features.safe_ts_wanted_until_ms = now_ms + SAFE_TS_INTEREST_MS;
    }

    /// The timestamp up to which all replicas of a store were resolved at its latest report. It is 0 until shortly
    /// after [`want_safe_ts`](Self::want_safe_ts).
    pub fn store_safe_ts(&self, store_id: u64) -> Option<u64> {
        self.ext.features.reports.get(&store_id).map(|report| report.safe_ts)
    }

    /// Whether a store's release sends health reports, which came with the fourth format.
    pub(crate) fn sends_health_reports(&self, store_id: u64) -> bool {
        self.ext.features.reports.get(&store_id).is_some_and(|report| report.format >= format::FOURTH)
    }

    /// Whether a store's release reports which replicas are current. No store is older than the cluster format.
    pub(crate) fn sends_replica_reports(&self, store_id: u64) -> bool {
        let features = &self.ext.features;
        features.reports.get(&store_id).map_or(features.format, |report| report.format) >= format::WRITE_SESSIONS
    }

    /// Records a store's report, and raises the cluster format if it was the last outdated member.
    ///
    /// # Errors
    /// [`Error::InvalidRequest`] for a report without a store id or a format.
    pub fn report_store(&mut self, mut report: StoreReport) -> Result<()> {
        if report.store_id == 0 || report.format < format::FIRST {
            return Err(Error::invalid("a store's report needs its id and its format"));
        }
        report.unsplittable_regions.truncate(MAX_UNSPLITTABLE);
        let durable = durable_part(&report);
        if self.ext.features.reports.get(&report.store_id).map(durable_part).as_ref() != Some(&durable) {
            let mut batch = WriteBatch::new();
            put_message(&mut batch, key_of(records::STORE_REPORTS, report.store_id), &durable);
            self.records.commit(batch, Durability::Sync)?;
        }
        let unheard = std::mem::take(&mut report.unheard_stores).into_iter().filter_map(|id| self.stores.get(id).ok());
        self.ext.features.links.record(report.store_id, unheard.map(|store| (store.meta.id, store.last_heartbeat_ms)));
        let supported = report.format.min(format::CURRENT);
        self.ext.features.reports.insert(report.store_id, report);
        for format in (self.ext.features.format + 1..=supported).rev() {
            if self.members_below(format)?.is_empty() {
                self.records.commit_u64(records::FORMAT, format.into())?;
                self.ext.features.format = format;
                break;
            }
        }
        Ok(())
    }

    /// The features, as stores and operators get them.
    pub fn features(&self, now_ms: u64) -> Result<FeaturesResponse> {
        Ok(FeaturesResponse {
            header: None,
            format: self.ext.features.format,
            exact_splits_setting: self.ext.features.exact_splits.into(),
            exact_splits: self.exact_splits(),
            outdated_members: self.outdated_members()?,
            wants_safe_ts: now_ms < self.ext.features.safe_ts_wanted_until_ms,
        })
    }

    /// Rejects a store that could misread the cluster's data.
    pub(crate) fn check_store_format(&self, store_id: u64) -> Result<()> {
        let found = self.store_format(store_id);
        let (needed, has) = match self.format_before_recovery(Some(store_id)) {
            Some(format) => (format, "may have had"),
            None => (self.ext.features.format, "has"),
        };
        match found < needed {
            true => Err(Error::invalid(format!(
                "store {store_id} supports data format {found}, but the cluster {has} format {needed}; run the same \
                 version of tinykv-server as the other stores"
            ))),
            false => Ok(()),
        }
    }

    /// A scheduler recovery proves at most the fourth format. While every store that has been heard since supports a
    /// later one, the cluster may have had it, so a store without replicas must support it too.
    fn format_before_recovery(&self, joining: Option<u64>) -> Option<u32> {
        let is_heard = |id: &u64| {
            self.stores.get(*id).is_ok_and(|store| store.meta.start_timestamp != 0 || store.last_heartbeat_ms.is_some())
        };
        let (heard, silent): (Vec<u64>, Vec<u64>) = self.regions.stores().into_iter().partition(is_heard);
        let supported = heard.iter().map(|id| self.store_format(*id)).fold(format::CURRENT, u32::min);
        let is_possible = self.ext.features.format == format::FOURTH
            && joining.is_none_or(|id| !silent.contains(&id))
            && silent.iter().any(|id| self.store_format(*id) < format::SIXTH)
            && supported >= format::SIXTH;
        is_possible.then_some(supported)
    }

    /// The oversized regions that wait for exact splits to be allowed, and what would allow them.
    pub(crate) fn unsplittable_regions(&self) -> (BTreeSet<u64>, &'static str) {
        let regions = match self.exact_splits() {
            true => BTreeSet::new(),
            false => self.live_reports().flat_map(|report| report.unsplittable_regions.iter().copied()).collect(),
        };
        let remedy = match self.ext.features.format < format::SECOND {
            true => "Upgrade all stores and schedulers.",
            false => {
                "Move the raw data to a keyspace. Or allow exact splits, after which the scans of official transactional \
                 clients fail where they cross these keys: tinykv-ctl scheduler set exact-raw-splits on"
            }
        };
        (regions, remedy)
    }

    /// The stores and schedulers that keep the cluster format below this program's.
    pub(crate) fn outdated_members(&self) -> Result<Vec<String>> {
        self.members_below(format::CURRENT)
    }

    fn members_below(&self, needed: u32) -> Result<Vec<String>> {
        if self.ext.features.format >= needed {
            return Ok(Vec::new());
        }
        // A store can hold replicas without being registered, after the scheduler's state was restored from a backup.
        let mut stores: BTreeSet<u64> = self.stores.iter().map(|store| store.meta.id).collect();
        stores.extend(self.regions.stores());
        stores.retain(|id| !self.is_removed(*id) && self.store_format(*id) < needed);
        let mut schedulers: Vec<pdpb::Member> = self.records.load_all(records::MEMBERS)?;
        schedulers.retain(|member| format::of_version(&member.binary_version) < needed);
        let schedulers = schedulers.iter().map(|member| format!("scheduler {}", member.name));
        Ok(stores.iter().map(|id| format!("store {id}")).chain(schedulers).collect())
    }

    /// Whether stores have run in this cluster, and it still lacks this scheduler's format.
    pub(crate) fn is_partly_upgraded(&self) -> bool {
        // A store of an earlier release sends no report, but registers with the time of its start.
        let has_started = self.stores.iter().any(|store| store.meta.start_timestamp != 0);
        self.ext.features.format < format::CURRENT
            && (has_started || self.live_reports().next().is_some())
            && !self.awaits_format_after_recovery()
    }

    /// Whether only stores that have not reported since a scheduler recovery keep the format down.
    pub(crate) fn awaits_format_after_recovery(&self) -> bool {
        self.format_before_recovery(None) == Some(format::CURRENT)
    }

    /// The pairs of stores of which the first receives no Raft messages from the second, although that one runs.
    pub(crate) fn broken_links(&self) -> impl Iterator<Item = (u64, u64)> {
        self.ext.features.links.broken()
    }

    /// Whether `receiver` misses Raft messages from `sender`; `None` if it has sent no report.
    pub(crate) fn is_unheard(&self, receiver: u64, sender: u64) -> Option<bool> {
        self.ext.features.links.is_unheard(receiver, sender)
    }

    fn store_format(&self, store_id: u64) -> u32 {
        self.ext.features.reports.get(&store_id).map_or(format::FIRST, |report| report.format)
    }

    /// False for an unknown store, which may not have registered with a rebuilt scheduler yet.
    pub(crate) fn is_removed(&self, store_id: u64) -> bool {
        self.stores.get(store_id).is_ok_and(|store| store.is_tombstone())
    }

    fn live_reports(&self) -> impl Iterator<Item = &StoreReport> {
        self.ext.features.reports.values().filter(|report| !self.is_removed(report.store_id))
    }
}

#[cfg(test)]
mod tests;
