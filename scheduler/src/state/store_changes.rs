//! What stores register as, what people say of them, and how they are taken out.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use proto::metapb::{self, Leadership, Store, StoreLabel, StoreState};
use storage::{Durability, Engine, WriteBatch};

use super::cluster::Cluster;
use super::error::{Error, Result, counted};
use super::limits::check_store;
use super::records::{self, key_of, put_message};
use super::region::RegionInfo;
use super::stores::StoreInfo;

impl<E: Engine> Cluster<E> {
    /// Registers a store, or updates it; durable when it returns.
    ///
    /// # Errors
    /// [`Error::StoreTombstone`] for a removed id, [`Error::DuplicateAddress`] when another live store has the address.
    pub fn put_store(&mut self, store: &Store) -> Result<()> {
        let store = self.stores.admit(store)?;
        self.note_ids([store.id].into_iter())?;
        self.commit_store(store)
    }

    /// A process starts as this store: registers it as [`Cluster::put_store`] does, unless another one runs as the same store.
    ///
    /// # Errors
    /// [`Error::StoreRunsElsewhere`]; it may not be so any more a little later.
    pub fn start_store(&mut self, store: &Store, now_ms: u64) -> Result<()> {
        self.stores.admit_start(store, now_ms)?;
        self.check_store_format(store.id)?;
        self.put_store(store)?;
        self.stores.pass_time(now_ms, self.max_down_ms());
        self.stores.heard(store.id, now_ms);
        self.keep_silences()
    }

    /// Takes a store out of the cluster for good; its address is free then. Returns how many regions still have a peer on it. Without `force` they move
    /// away first, and the store goes by itself when that is done.
    ///
    /// # Errors
    /// [`Error::StoreInUse`] if the peers can go nowhere. With `force`, a store that runs keeps them, and so does one without which a region would never
    /// have a majority again.
    pub fn remove_store(&mut self, store_id: u64, force: bool, now_ms: u64) -> Result<usize> {
        let regions = self.regions.load_of(store_id).region_count;
        if regions > 0 && !force {
            return self.drain_store(store_id);
        }
        let store = self.leaving_store(store_id, now_ms)?;
        if !force {
            self.check_says_empty(&store)?;
        }
        self.check_is_silent(&store, now_ms)?;
        if regions > 0 {
            self.check_had_time(store_id, now_ms)?;
        }
        if let Some(region_id) = self.region_that_needs(store_id) {
            return Err(Error::invalid(format!(
                "region {region_id} would have no quorum without store {store_id}, because other stores of the region \
                 are disconnected or removed: first start those stores or this one, and replace the peers on removed \
                 stores (tinykv-ctl region move-peer). If the stores are permanently lost, add --accept-loss"
            )));
        }
        self.bury_store(store.meta)
    }

    /// Takes a store out at once, also if regions are left without a majority: their other replicas go on by themselves, without what only the lost ones have
    /// acknowledged. Returns how many regions had a peer on it.
    ///
    /// # Errors
    /// A store that runs, or is gone, or is the only one.
    pub fn give_up_store(&mut self, store_id: u64, now_ms: u64) -> Result<usize> {
        let store = self.leaving_store(store_id, now_ms)?;
        if !self.stores.iter().any(|other| other.meta.id != store_id && !other.is_tombstone()) {
            return Err(Error::invalid(format!(
                "store {store_id} is the last store: no replica would survive. Start it, or create a new cluster"
            )));
        }
        self.check_is_silent(&store, now_ms)?;
        self.check_had_time(store_id, now_ms)?;
        self.bury_store(store.meta)
    }

    /// A store that people want out. One that died together with the last scheduler has never registered with this one, and regions name it all the same.
    fn leaving_store(&mut self, store_id: u64, now_ms: u64) -> Result<StoreInfo> {
        match self.stores.get_live(store_id).cloned() {
            Err(Error::UnknownStore { .. }) if self.regions.load_of(store_id).region_count > 0 => {
                self.check_had_time(store_id, now_ms)?;
                Ok(StoreInfo::new(Store { id: store_id, ..Default::default() }))
            }
            known => known,
        }
    }

    fn check_had_time(&mut self, store_id: u64, now_ms: u64) -> Result<()> {
        if self.stores.may_run_unheard(store_id, now_ms) {
            let reason = "the scheduler has just started, and the store may still be running: try again in 30 s";
            return Err(Error::invalid(format!("store {store_id} cannot be removed yet: {reason}")));
        }
        Ok(())
    }

    fn check_is_silent(&self, store: &StoreInfo, now_ms: u64) -> Result<()> {
        let id = store.meta.id;
        // The scheduler's data may be older than what the store has.
        let says_more = store.stats.as_ref().is_some_and(|stats| stats.region_count > 0);
        if (says_more || self.regions.load_of(id).region_count > 0) && store.may_run(now_ms) {
            let patience = store.longest_silence_ms() / 1000;
            return Err(Error::invalid(format!(
                "store {id} holds replicas and sent a heartbeat recently: stop it (after a crash, wait {patience} s), \
                 or move its replicas first"
            )));
        }
        Ok(())
    }

    fn bury_store(&mut self, mut store: Store) -> Result<usize> {
        let store_id = store.id;
        (store.state, store.node_state) = (StoreState::Tombstone as i32, metapb::NodeState::Removed as i32);
        self.commit_store(store)?;
        self.unheard.remove(&store_id);
        self.regions.end_leaderships(store_id);
        Ok(self.regions.load_of(store_id).region_count)
    }

    /// An old copy of the scheduler's folder may have been put back: then a store can have regions that nobody here knows of, until their leaders report.
    /// They have done so long before a store is taken for lost; its own last report is from before its replicas were rebuilt.
    fn check_says_empty(&self, store: &StoreInfo) -> Result<()> {
        let id = store.meta.id;
        if self.unheard.contains(&id) {
            return Err(Error::invalid(format!(
                "store {id} has sent no heartbeat since the scheduler started, so its replicas are unknown: start it \
                 and try again in a minute, or discard its data with --force"
            )));
        }
        match store.stats.as_ref().map_or(0, |stats| stats.region_count) {
            0 => Ok(()),
            _ if store.is_down(self.max_down_ms()) || self.is_empty_store(store) => Ok(()),
            held => Err(Error::invalid(format!(
                "store {id} reports {} that no region leader has reported yet: try again in a minute, or, if the \
                 store is stopped, discard its data with --force",
                counted(held, "replica")
            ))),
        }
    }

    /// A region with a peer on this store of whose voters no majority would be left without it, and without the stores that are gone or do not answer.
    fn region_that_needs(&self, store_id: u64) -> Option<u64> {
        let answers = |store_id| self.stores.get_live(store_id).is_ok_and(|store| !store.is_silent());
        let is_lost = |region: &&RegionInfo| {
            let has_vote = region.voters().any(|peer| peer.store_id == store_id);
            has_vote && !region.has_majority(|other| other != store_id && answers(other))
        };
        self.regions.all_on_store(store_id).find(is_lost).map(RegionInfo::id)
    }

    /// Moves a store to another state, durably. A tombstone is final, and only for a store without regions.
    pub fn set_store_state(&mut self, store_id: u64, state: StoreState) -> Result<()> {
        let mut store = self.stores.get_live(store_id)?.meta.clone();
        let regions = self.regions.load_of(store_id).region_count;
        if state == StoreState::Tombstone && regions > 0 {
            return Err(Error::invalid(format!("store {store_id} still holds {}", counted(regions, "replica"))));
        }
        store.state = state as i32;
        store.node_state = match state {
            StoreState::Up => metapb::NodeState::Serving,
            StoreState::Offline => metapb::NodeState::Removing,
            StoreState::Tombstone => metapb::NodeState::Removed,
        } as i32;
        self.commit_store(store)
    }

    /// Changes what people say of a store, durably: labels, of which one without a value is removed, and what it leads. Returns the store.
    ///
    /// # Errors
    /// A store that is gone; labels that are too long or too many.
    pub fn change_store(
        &mut self,
        store_id: u64,
        labels: &[StoreLabel],
        leadership: Option<Leadership>,
    ) -> Result<Store> {
        let mut store = self.stores.get_live(store_id)?.meta.clone();
        store.labels.retain(|known| labels.iter().all(|label| label.key != known.key));
        store.labels.extend(labels.iter().filter(|label| !label.value.is_empty()).cloned());
        store.leadership = leadership.map_or(store.leadership, |leadership| leadership as i32);
        check_store(&store)?;
        self.commit_store(store.clone())?;
        Ok(store)
    }

    fn commit_store(&mut self, store: Store) -> Result<()> {
        let mut batch = WriteBatch::new();
        put_message(&mut batch, key_of(records::STORES, store.id), &store);
        self.records.commit(batch, Durability::Sync)?;
        self.stores.put(store);
        Ok(())
    }
}
