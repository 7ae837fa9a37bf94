//! Store registration, and changes of a store's state and labels. Each is durable before it takes effect.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use proto::metapb::{self, Leadership, Store, StoreLabel, StoreState};
use storage::{Durability, Engine, WriteBatch};

use super::cluster::Cluster;
use super::error::{Error, Result, counted};
use super::limits::check_store;
use super::records::{self, key_of, put_message};
use crate::ext::hooks;

impl<E: Engine> Cluster<E> {
    /// Registers a store, or updates it; durable when it returns, unless it only counts the incarnation up.
    ///
    /// # Errors
    /// [`Error::StoreTombstone`] for a removed id, [`Error::DuplicateAddress`] when another live store has the address.
    pub fn put_store(&mut self, store: &Store) -> Result<()> {
        let store = self.stores.admit(store)?;
        self.observe_ids([store.id].into_iter())?;
        self.commit_store(store)
    }

    /// Registers a starting store like [`Cluster::put_store`], unless another process runs as the same store.
    ///
    /// # Errors
    /// [`Error::StoreRunsElsewhere`], until the other process has stopped sending heartbeats.
    pub fn start_store(&mut self, store: &Store, now_ms: u64) -> Result<()> {
        self.stores.admit_start(store, now_ms)?;
        hooks::check_store_start(self, store.id)?;
        self.put_store(store)?;
        self.stores.advance_downtimes(now_ms, self.max_down_ms());
        self.stores.on_start(store.id, now_ms);
        self.persist_downtimes()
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

    /// Changes a store's labels and leadership policy, durably, and returns the store. An empty value deletes a label.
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

    pub(super) fn commit_store(&mut self, store: Store) -> Result<()> {
        let mut batch = WriteBatch::new();
        put_message(&mut batch, key_of(records::STORES, store.id), &store);
        // A store counts its incarnation up after every heartbeat. To lose that write is the same as to lose the
        // request, after which the store registers again.
        let previous = Store { incarnation: store.incarnation.wrapping_sub(1), ..store.clone() };
        let only_counts = self.stores.get(store.id).is_ok_and(|known| known.meta == previous);
        self.records.commit(batch, if only_counts { Durability::Buffered } else { Durability::Sync })?;
        self.stores.put(store);
        if !only_counts {
            self.operators.note_changed_premises();
        }
        Ok(())
    }
}
