//! [`Cluster`]: the scheduler's state, and how it is loaded. Each operation is an `impl Cluster` in its own file.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::metapb::{self, Region};
use proto::operatorpb::Schedule;
use storage::{Durability, Engine, WriteBatch};

use super::downtime;
use super::error::{Error, Result};
use super::ids::IdAllocator;
use super::limits::MAX_REPLICAS;
use super::operators::controller::Operators;
use super::operators::persistence;
use super::placement::Cursors;
use super::placement::labels::LocationLabels;
use super::records::{self, Records, put_message};
use super::region::RegionInfo;
use super::region_tree::{Admit, RegionTree};
use super::stores::StoreRegistry;
use crate::ext::Extensions;

/// The settings with which a scheduler starts.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The id for a new cluster, if the disk has none: random, and not 0. With `None`, the disk must have a cluster.
    pub new_cluster_id: Option<u64>,
    /// Replicas of a region, until a client changes it.
    pub max_peer_count: u32,
    /// The settings of automatic scheduling, such as [`DEFAULT_SCHEDULE`](super::DEFAULT_SCHEDULE), until an
    /// administrator changes them.
    pub schedule: Schedule,
}

/// The state of one cluster: its ids, stores, regions and operators.
pub struct Cluster<E> {
    pub(crate) records: Records<E>,
    cluster_id: u64,
    max_peer_count: u32,
    pub(crate) ids: IdAllocator,
    /// Stores that have not reported since the start.
    pub(super) unreported: BTreeSet<u64>,
    /// See [`Cluster::mark_state_current`].
    pub(super) is_state_current: bool,
    pub(crate) stores: StoreRegistry,
    pub(crate) regions: RegionTree,
    pub(crate) admit: Admit,
    pub(crate) bootstrapped: bool,
    pub(crate) operators: Operators,
    /// The settings of automatic scheduling.
    pub(crate) schedule: Schedule,
    pub(crate) location_labels: LocationLabels,
    pub(super) cursors: Cursors,
    pub(crate) ext: Extensions,
}

impl<E: Engine> Cluster<E> {
    /// Loads the state. On an empty engine, creates a cluster and makes its id durable.
    ///
    /// # Errors
    /// [`Error::ForeignData`] when the engine holds something else. Nothing is written then.
    pub fn open(engine: E, options: Options) -> Result<Self> {
        let records = Records::new(engine);
        let cluster_id = match records.load_u64(records::CLUSTER_ID)? {
            Some(cluster_id) => cluster_id,
            None => create(&records, options)?,
        };
        let config: Option<metapb::Cluster> = records.load_message(records::CONFIG)?;
        let mut regions = RegionTree::default();
        for meta in records.load_all::<Region>(records::REGIONS)? {
            let region = RegionInfo::without_leader(meta);
            region.validate().and_then(|()| regions.admit(&region)).map_err(|error| {
                let message = format!("scheduler record of region {}: {error}", region.id());
                Error::Storage(storage::Error::Corrupted { message })
            })?;
            regions.put(region, &Default::default());
        }
        let mut cluster = Self {
            cluster_id,
            max_peer_count: config.map_or(options.max_peer_count, |config| config.max_peer_count),
            ids: IdAllocator::load(&records)?,
            unreported: BTreeSet::new(),
            is_state_current: false,
            stores: StoreRegistry::load(records.load_all(records::STORES)?, &downtime::load(&records)?),
            ext: Extensions::load(&records, &regions, &options.schedule)?,
            regions,
            admit: RegionTree::admit,
            bootstrapped: records.exists(records::BOOTSTRAPPED)?,
            operators: Operators::resume(persistence::load(&records)?),
            schedule: records.load_message(records::SCHEDULE)?.unwrap_or(options.schedule),
            cursors: Cursors::default(),
            location_labels: LocationLabels::default(),
            records,
        };
        cluster.await_store_reports();
        Ok(cluster)
    }

    /// The cluster's id; it never changes.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The stores.
    pub fn stores(&self) -> &StoreRegistry {
        &self.stores
    }

    /// The regions.
    pub fn regions(&self) -> &RegionTree {
        &self.regions
    }

    /// Replaces [`RegionTree::admit`], for the lab's projects that run before it is written.
    pub fn set_admission_rule(&mut self, rule: Admit) {
        self.admit = rule;
    }

    /// Allocates `count` consecutive ids (0 counts as 1) and returns the largest. No id repeats, even after a crash.
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`] for a moment after a start.
    pub fn alloc_ids(&mut self, count: u32) -> Result<u64> {
        self.check_stores_reported()?;
        self.ids.alloc(&self.records, count)
    }

    /// The settings.
    pub fn config(&self) -> metapb::Cluster {
        metapb::Cluster { id: self.cluster_id, max_peer_count: self.max_peer_count }
    }

    /// Changes the settings, durably. They then override those that the process is started with.
    pub fn put_config(&mut self, config: metapb::Cluster) -> Result<()> {
        if config.id != 0 && config.id != self.cluster_id {
            let Self { cluster_id, .. } = self;
            return Err(Error::invalid(format!(
                "the settings are for cluster {}, but this is cluster {cluster_id}",
                config.id
            )));
        }
        if !(1..=MAX_REPLICAS).contains(&config.max_peer_count) {
            let asked = config.max_peer_count;
            return Err(Error::invalid(format!("max_peer_count is {asked}, but must be from 1 to {MAX_REPLICAS}")));
        }
        let mut batch = WriteBatch::new();
        let config = metapb::Cluster { id: self.cluster_id, ..config };
        put_message(&mut batch, Bytes::from_static(records::CONFIG), &config);
        self.records.commit(batch, Durability::Sync)?;
        self.max_peer_count = config.max_peer_count;
        self.operators.note_changed_premises();
        Ok(())
    }
}

/// Starts a new cluster on an empty engine.
fn create<E: Engine>(records: &Records<E>, options: Options) -> Result<u64> {
    let foreign = |reason: &str| Err(Error::ForeignData { reason: reason.to_owned() });
    if !records.is_empty()? {
        return foreign("the database has data but no cluster id: it is not a scheduler's data");
    }
    match options.new_cluster_id {
        Some(0) => Err(Error::invalid("a cluster id must not be 0")),
        Some(cluster_id) => {
            records.commit_u64(records::CLUSTER_ID, cluster_id)?;
            Ok(cluster_id)
        }
        None => foreign("the cluster's data is missing from the database"),
    }
}
