//! Everything the scheduler knows but the time: ids, settings, stores, regions, safe points.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::metapb::{self, Region};
use proto::operatorpb::Schedule;
use proto::pdpb::{RegionHeartbeatRequest, RegionHeartbeatResponse, SplitId, StoreStats};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::clocks::ClockVote;
use super::error::{Error, Result};
use super::features::Features;
use super::gc::{GcState, SafePoints, ServiceSafePoint};
use super::health::Monitor;
use super::ids::IdAllocator;
use super::keyspaces::Keyspaces;
use super::limits::MAX_REPLICAS;
use super::operator_records;
use super::orders::Operators;
use super::placement::labels::LocationLabels;
use super::placement::merge::Merges;
use super::placement::{Reach, Scatter};
use super::records::{self, Records, key_of, put_message};
use super::region::RegionInfo;
use super::region_tree::{Admission, Admit, RegionTree};
use super::silence;
use super::stores::StoreRegistry;

/// Most regions that one split may create.
pub(super) const MAX_SPLIT_COUNT: u32 = 1024;

/// What a scheduler is started with.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The cluster's id if there is no cluster on disk yet; not 0, and drawn at random so that no two clusters share it. `None`:
    /// there must be a cluster on disk.
    pub new_cluster_id: Option<u64>,
    /// Replicas of a region, until a client changes it.
    pub max_peer_count: u32,
    /// What is done by itself, until somebody changes it; such as [`DEFAULT_SCHEDULE`](super::DEFAULT_SCHEDULE).
    pub schedule: Schedule,
}

/// The state of one cluster; see the module's documentation and [`super`].
pub struct Cluster<E> {
    pub(super) records: Records<E>,
    cluster_id: u64,
    max_peer_count: u32,
    pub(super) ids: IdAllocator,
    /// Stores that have not reported since the start.
    pub(super) unheard: BTreeSet<u64>,
    /// See [`Cluster::mark_state_current`].
    pub(super) is_state_current: bool,
    pub(super) stores: StoreRegistry,
    pub(super) regions: RegionTree,
    pub(super) keyspaces: Keyspaces,
    admit: Admit,
    pub(super) bootstrapped: bool,
    pub(super) safe_points: SafePoints,
    pub(super) clocks: ClockVote,
    pub(super) features: Features,
    pub(super) monitor: Monitor,
    pub(super) operators: Operators,
    /// What is done by itself.
    pub(super) schedule: Schedule,
    pub(super) location_labels: LocationLabels,
    pub(super) reach: Reach,
    pub(super) scatter: Scatter,
    pub(super) merges: Merges,
}

impl<E: Engine> Cluster<E> {
    /// Loads what is on disk; on an empty one, starts a new cluster and makes its id durable.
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
            unheard: BTreeSet::new(),
            is_state_current: false,
            stores: StoreRegistry::load(records.load_all(records::STORES)?, &silence::load(&records)?),
            clocks: ClockVote::default(),
            features: Features::load(&records)?,
            keyspaces: Keyspaces::load(&records, &regions)?,
            monitor: Monitor::new(&regions),
            regions,
            admit: RegionTree::admit,
            bootstrapped: records.exists(records::BOOTSTRAPPED)?,
            safe_points: SafePoints::load(&records)?,
            operators: Operators::resume(operator_records::load(&records)?),
            schedule: records.load_message(records::SCHEDULE)?.unwrap_or(options.schedule),
            reach: Reach::default(),
            scatter: Scatter::default(),
            location_labels: LocationLabels::default(),
            merges: Merges::load(&records, &options.schedule)?,
            records,
        };
        cluster.listen();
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

    /// Has reports judged by another rule: the projects of the lab that come before the scheduler's bring one of their own.
    pub fn admit_by(&mut self, rule: Admit) {
        self.admit = rule;
    }

    /// The largest of `count` new ids (0 counts as 1); durable in the sense that none is handed out twice.
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`] for a moment after a start.
    pub fn alloc_ids(&mut self, count: u32) -> Result<u64> {
        self.check_heard()?;
        self.ids.alloc(&self.records, count)
    }

    /// The settings.
    pub fn config(&self) -> metapb::Cluster {
        metapb::Cluster { id: self.cluster_id, max_peer_count: self.max_peer_count }
    }

    /// Changes the settings, durably. From then on they win over the ones the process is started with.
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
        Ok(())
    }

    /// Takes a store's report in. Returns the state it is in.
    pub fn store_heartbeat(&mut self, stats: StoreStats, now_ms: u64) -> Result<metapb::NodeState> {
        self.require_bootstrapped()?;
        let (store_id, largest_id) = (stats.store_id, stats.largest_id);
        self.stores.pass_time(now_ms, self.max_down_ms());
        self.stores.on_heartbeat(stats, now_ms)?;
        self.note_ids([largest_id].into_iter())?;
        self.keep_silences()?;
        self.unheard.remove(&store_id);
        Ok(self.stores.get(store_id)?.meta.node_state())
    }

    /// Takes a region leader's report in and answers it. The answer names region and epoch; wishes of the scheduler (operators)
    /// travel in the same message.
    ///
    /// # Errors
    /// [`Error::StaleRegion`], [`Error::Overlap`] and [`Error::Moved`] as [`RegionTree::admit`] says; no region is changed then.
    pub fn region_heartbeat(&mut self, heartbeat: RegionHeartbeatRequest) -> Result<RegionHeartbeatResponse> {
        self.require_bootstrapped()?;
        let (bytes, keys) = (heartbeat.approximate_size, heartbeat.approximate_keys);
        let region = RegionInfo::from_heartbeat(heartbeat)?;
        if let Some(leader) = &region.leader {
            self.stores.get_live(leader.store_id)?;
        }
        self.believe(&region)?;
        let answer = RegionHeartbeatResponse {
            region_id: region.id(),
            region_epoch: Some(region.epoch()),
            target_peer: region.leader,
            ..Default::default()
        };
        let leader = region.leader;
        self.forget_lost_members(&region);
        self.put_region(region)?;
        self.merges.sizes.note_size(answer.region_id, bytes, keys);
        if let Some(leader) = leader {
            self.stores.trust(leader.store_id);
        }
        Ok(answer)
    }

    /// Ids for a split of `region` into `split_count` more regions.
    ///
    /// # Errors
    /// [`Error::StaleRegion`] when the region is known at a newer epoch, so that the split would fail anyway.
    pub fn ask_split(&mut self, region: &Region, split_count: u32) -> Result<Vec<SplitId>> {
        self.require_bootstrapped()?;
        if split_count == 0 || split_count > MAX_SPLIT_COUNT {
            return Err(Error::invalid(format!(
                "split count is {split_count}, but must be from 1 to {MAX_SPLIT_COUNT}"
            )));
        }
        let asked = RegionInfo::without_leader(region.clone());
        asked.validate()?;
        if self.regions.get(asked.id()).is_none() && self.regions.find(&region.start_key).is_none() {
            return Err(Error::UnknownRegion { region_id: asked.id() });
        }
        (self.admit)(&self.regions, &asked)?;
        self.believe(&asked)?;
        let ids_per_region = 1 + region.peers.len() as u32;
        let count = split_count.saturating_mul(ids_per_region);
        let largest = self.alloc_ids(count)?;
        let mut ids = largest - u64::from(count) + 1..=largest;
        let split_id = |_| {
            let new_region_id = ids.next()?;
            Some(SplitId { new_region_id, new_peer_ids: ids.by_ref().take(region.peers.len()).collect() })
        };
        Ok((0..split_count).map_while(split_id).collect())
    }

    /// Takes in what came out of a split, all parts at once, so that no key is without a region until the heartbeats arrive. What
    /// is known already, or newer, stays.
    pub fn report_split(&mut self, regions: Vec<Region>) -> Result<()> {
        self.require_bootstrapped()?;
        // The parent is one of the parts. Looked up first: taking in the new left half displaces it.
        let parent = regions.iter().find_map(|part| self.regions.get(part.id)).cloned();
        let parts: Vec<RegionInfo> =
            regions.into_iter().map(|part| self.with_likely_peers(part, parent.as_ref())).collect();
        for part in &parts {
            part.validate()?;
            self.believe(part)?;
        }
        for part in parts {
            if self.regions.get(part.id()).is_some_and(|known| known.epoch() == part.epoch()) {
                continue;
            }
            match self.put_region(part) {
                Ok(()) | Err(Error::StaleRegion { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// New metadata, with what is known of its peers: who leads, and who lags behind. Those of a new region are likely to be as their `parent`'s are on the same stores:
    /// where that is led, they campaign at once, and where it has no data yet, they have none either.
    fn with_likely_peers(&self, meta: Region, parent: Option<&RegionInfo>) -> RegionInfo {
        let known = self.regions.get(meta.id);
        let is_same = |peer: &metapb::Peer, before: &metapb::Peer| match known {
            Some(_) => peer.id == before.id,
            None => peer.store_id == before.store_id,
        };
        let Some(before) = known.or(parent) else { return RegionInfo::without_leader(meta) };
        let as_before = |those: &[metapb::Peer]| -> Vec<metapb::Peer> {
            meta.peers.iter().filter(|peer| those.iter().any(|before| is_same(peer, before))).copied().collect()
        };
        let leader = as_before(before.leader.as_slice()).pop();
        let (pending_peers, term) = (as_before(&before.pending_peers).into(), known.map_or(0, |known| known.term));
        RegionInfo { leader, pending_peers, term, meta, ..RegionInfo::default() }
    }

    /// Accepts a region into the tree, and onto the disk if its metadata changed.
    ///
    /// Not synced: a crash of the machine may bring back older metadata, which the next heartbeats replace, as they replace what was
    /// missed while the scheduler was down. The order of writes is kept, so a region never comes back next to what displaced it.
    fn put_region(&mut self, region: RegionInfo) -> Result<()> {
        let admission = self.admit_after_merges(&region)?;
        if admission.meta_changed {
            let mut batch = WriteBatch::new();
            for id in &admission.displaced {
                batch.delete(Cf::Default, key_of(records::REGIONS, *id));
            }
            put_message(&mut batch, key_of(records::REGIONS, region.id()), &region.meta);
            self.records.commit(batch, Durability::Buffered)?;
        }
        self.keyspaces.note_mark(&region.meta);
        self.merges.sizes.note_range(&self.regions, &region, &admission.displaced);
        self.regions.put(region, &admission);
        self.advance_creations()
    }

    /// The admission rule, with one exception to [`Error::Moved`]: after a merge and a split that the scheduler has missed, a
    /// region may have none of its known keys. Unlike a second region with its id, it then has a later version and known peers.
    fn admit_after_merges(&mut self, region: &RegionInfo) -> Result<Admission> {
        let verdict = (self.admit)(&self.regions, region);
        let is_successor = |known: &RegionInfo| {
            let shares_peer = known.meta.peers.iter().any(|old| region.meta.peers.iter().any(|new| new.id == old.id));
            shares_peer && region.epoch().version >= known.epoch().version.saturating_add(2)
        };
        let is_explained = matches!(verdict, Err(Error::Moved { .. }))
            && self.cluster_format() > proto::format::SECOND
            && self.regions.get(region.id()).is_some_and(is_successor);
        let Some(known) = is_explained.then(|| self.regions.remove(region.id())).flatten() else { return verdict };
        let verdict = (self.admit)(&self.regions, region);
        self.regions.put(known, &Admission::default());
        verdict
    }

    /// The timestamp below which old versions may be removed.
    pub fn gc_safe_point(&self) -> u64 {
        self.safe_points.safe_point()
    }

    /// Moves it forward, durably; returns the one that holds now.
    pub fn advance_gc_safe_point(&mut self, safe_point: u64, now_ms: u64) -> Result<u64> {
        self.safe_points.advance(&self.records, safe_point, now_ms / 1000)
    }

    /// The safe point and the wishes of services.
    pub fn gc_state(&self, now_ms: u64) -> GcState {
        self.safe_points.state(now_ms / 1000)
    }

    /// Registers, renews or (`ttl` in seconds <= 0) withdraws a service's wish to keep versions from `safe_point` on. Returns the
    /// wish with the smallest timestamp; one below it is not accepted.
    pub fn update_service_safe_point(
        &mut self,
        service_id: &Bytes,
        safe_point: u64,
        ttl: i64,
        now_ms: u64,
    ) -> Result<ServiceSafePoint> {
        self.safe_points.update_service(&self.records, service_id, safe_point, ttl, now_ms / 1000)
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
        None => foreign("the cluster's data is missing from the database; restore it from a backup"),
    }
}
