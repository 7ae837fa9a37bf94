//! The registry of keyspaces (API V2): their ids, names, states and configs.
//!
//! `creation.rs` takes a new keyspace through its phases, and `dispatch.rs` derives what its regions' leaders must do.
//!
//! Invariants: a record is never deleted, so no id is used twice. A keyspace is visible only once both ranges are
//! assigned. An id that a region's mark names always has an entry, even if the scheduler lost its records.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

mod creation;
mod dispatch;
mod error;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use proto::keyspace::{self, DEFAULT_NAME};
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};
use proto::metapb::Region;
use storage::{Durability, Engine, WriteBatch};

pub use self::creation::NewKeyspace;
pub use self::error::{KeyspaceError, KeyspaceResult};
pub use self::rules::has_own_gc;
use crate::state::records::{KEYSPACES, Records, key_of, put_message};
use crate::state::{Cluster, RegionTree, Result};

/// Config keys with a value each, where `None` means that the key is absent.
pub type ConfigEntries = BTreeMap<String, Option<String>>;

/// What an id is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum Phase {
    /// A keyspace that clients can load.
    Created = 0,
    /// Regions are being split at its bounds. No assignment has been dispatched.
    Splitting = 1,
    /// Both ranges were seen as unmarked regions, so any mark from now on is this keyspace's own.
    Assigning = 2,
    /// V1 data is in one of the ranges.
    Abandoned = 3,
    /// Only the marks of its regions are known. The operator has to restore its name and config.
    Recovered = 4,
}

/// The record of one id.
#[derive(Clone, PartialEq, prost::Message)]
struct Record {
    #[prost(message, required, tag = "1")]
    meta: KeyspaceMeta,
    #[prost(enumeration = "Phase", tag = "2")]
    phase: i32,
    /// How many other ids the creation may try.
    #[prost(uint32, tag = "3")]
    retries: u32,
}

impl Record {
    fn in_phase(self, phase: Phase) -> Self {
        Self { phase: phase as i32, ..self }
    }

    fn is_visible(&self) -> bool {
        match self.phase() {
            Phase::Created | Phase::Recovered => true,
            Phase::Splitting | Phase::Assigning | Phase::Abandoned => false,
        }
    }

    /// It has its own GC, so that the cluster's safe point removes no version that its lost config would have kept.
    fn recovered(id: u32) -> Self {
        let meta = KeyspaceMeta {
            id,
            name: format!("{}{id}", rules::RECOVERED_PREFIX),
            state: KeyspaceState::Disabled as i32,
            config: [(rules::GC_TYPE.to_owned(), rules::OWN_GC.to_owned())].into(),
            ..Default::default()
        };
        Self { meta, phase: Phase::Recovered as i32, retries: 0 }
    }
}

/// The records, their indexes, and what was dispatched for them.
#[derive(Default)]
pub(crate) struct Keyspaces {
    records: BTreeMap<u32, Record>,
    /// All but the abandoned ids.
    by_name: BTreeMap<String, u32>,
    creating: BTreeSet<u32>,
    /// Counts the changes since the state was loaded.
    revision: u64,
    changed_at: BTreeMap<u32, u64>,
    dispatched: dispatch::Dispatched,
}

impl Keyspaces {
    pub(crate) fn load<E: Engine>(records: &Records<E>, regions: &RegionTree) -> Result<Self> {
        let mut keyspaces = Self::default();
        records.load_all(KEYSPACES)?.into_iter().for_each(|record| keyspaces.insert(record));
        regions.from_id(0).for_each(|region| keyspaces.note_mark(&region.meta));
        Ok(keyspaces)
    }

    /// Gives an unknown mark an entry. That needs no write, because the region's own record holds the mark.
    pub(crate) fn note_mark(&mut self, region: &Region) {
        let is_unknown = |id: &u32| *id <= keyspace::MAX_ID && !self.records.contains_key(id);
        if let Some(id) = keyspace::of_region(region).filter(is_unknown) {
            self.insert(Record::recovered(id));
        }
    }

    fn insert(&mut self, record: Record) {
        let id = record.meta.id;
        if let Some(old) = self.records.get(&id) {
            self.by_name.remove(&old.meta.name);
        }
        if record.phase() != Phase::Abandoned {
            self.by_name.insert(record.meta.name.clone(), id);
        }
        match record.phase() {
            Phase::Splitting | Phase::Assigning => self.creating.insert(id),
            Phase::Created | Phase::Abandoned | Phase::Recovered => self.creating.remove(&id),
        };
        self.revision += 1;
        self.changed_at.insert(id, self.revision);
        self.records.insert(id, record);
    }

    fn named(&self, name: &str) -> Option<&Record> {
        self.records.get(self.by_name.get(name)?)
    }
}

impl<E: Engine> Cluster<E> {
    /// The keyspaces in any state, by id. Those that are still being created are left out.
    pub fn keyspaces(&self) -> impl Iterator<Item = &KeyspaceMeta> {
        self.keyspaces_from(0)
    }

    /// The keyspaces with an id from `first` on.
    pub fn keyspaces_from(&self, first: u32) -> impl Iterator<Item = &KeyspaceMeta> {
        let records = self.ext.keyspaces.records.range(first..).map(|(_, record)| record);
        records.filter(|record| record.is_visible()).map(|record| &record.meta)
    }

    /// The keyspace with this id, in any state.
    pub fn keyspace_by_id(&self, id: u32) -> Option<&KeyspaceMeta> {
        self.ext.keyspaces.records.get(&id).filter(|record| record.is_visible()).map(|record| &record.meta)
    }

    /// The keyspace with this name, in any state.
    pub fn keyspace_by_name(&self, name: &str) -> Option<&KeyspaceMeta> {
        self.keyspace_by_id(*self.ext.keyspaces.by_name.get(name)?)
    }

    /// The keyspaces that changed after `revision`, and the revision for the next call. 0 gives all of them. Revisions
    /// mean nothing to another `Cluster`.
    pub fn keyspaces_changed_since(&self, revision: u64) -> (Vec<KeyspaceMeta>, u64) {
        if revision == self.ext.keyspaces.revision {
            return (Vec::new(), revision);
        }
        let changed = self.ext.keyspaces.changed_at.iter().filter(|(_, at)| **at > revision);
        (changed.filter_map(|(id, _)| self.keyspace_by_id(*id)).cloned().collect(), self.ext.keyspaces.revision)
    }

    /// Changes a keyspace's state, durably.
    ///
    /// # Errors
    /// An unknown id, a transition that PD forbids, or any change to `DEFAULT`.
    pub fn set_keyspace_state(&mut self, id: u32, state: KeyspaceState, now_ms: u64) -> KeyspaceResult<KeyspaceMeta> {
        let mut record = self.visible_record(id)?;
        if record.meta.state() == state {
            return Ok(record.meta);
        }
        if record.meta.name == DEFAULT_NAME {
            return Err(KeyspaceError::invalid("the state of the keyspace DEFAULT cannot change"));
        }
        if record.phase() == Phase::Recovered && state == KeyspaceState::Enabled {
            return Err(KeyspaceError::invalid(format!(
                "keyspace {id} has lost its name and config; enable it with `tinykv-ctl keyspace restore {id} NAME`"
            )));
        }
        rules::check_transition(&record.meta, state)?;
        record.meta.set_state(state);
        record.meta.state_changed_at = seconds(now_ms);
        self.save_keyspace(record)
    }

    /// Applies `changes` to a keyspace's config, durably, if all `preconditions` hold.
    ///
    /// # Errors
    /// An unknown or archived keyspace, a failed precondition, a config that is too large, or a change of the GC type.
    pub fn change_keyspace_config(
        &mut self,
        name: &str,
        changes: ConfigEntries,
        preconditions: &ConfigEntries,
    ) -> KeyspaceResult<KeyspaceMeta> {
        let id = self.keyspace_by_name(name).ok_or_else(|| KeyspaceError::unknown_name(name))?.id;
        let mut record = self.visible_record(id)?;
        record.meta = rules::with_changed_config(&record.meta, changes, preconditions)?;
        self.save_keyspace(record)
    }

    /// Gives a keyspace that is known only from its regions' marks a name and a config, and enables it.
    ///
    /// # Errors
    /// The id is unknown, was not recovered or was archived since; the name is taken; the name or config is invalid.
    pub fn restore_keyspace(
        &mut self,
        id: u32,
        name: &str,
        config: BTreeMap<String, String>,
        now_ms: u64,
    ) -> KeyspaceResult<KeyspaceMeta> {
        let mut record = self.visible_record(id)?;
        if record.phase() != Phase::Recovered {
            let name = &record.meta.name;
            return Err(KeyspaceError::invalid(format!("keyspace {id} is named {name}, and cannot be renamed")));
        }
        rules::check_transition(&record.meta, KeyspaceState::Enabled)?;
        rules::check_name(name)?;
        // If DEFAULT has another id, id 0 needs another name to be reachable.
        if !self.ext.keyspaces.by_name.contains_key(DEFAULT_NAME) {
            rules::check_id(id, name)?;
        }
        rules::check_config(&config)?;
        if self.ext.keyspaces.by_name.contains_key(name) {
            return Err(KeyspaceError::Exists { name: name.to_owned() });
        }
        record.meta = KeyspaceMeta { name: name.to_owned(), config, state_changed_at: seconds(now_ms), ..record.meta };
        record.meta.set_state(KeyspaceState::Enabled);
        self.save_keyspace(record.in_phase(Phase::Created))
    }

    /// Whether a keyspace has lost its name and config, and is neither restored nor archived.
    pub(crate) fn keyspace_awaits_restore(&self, id: u32) -> bool {
        let record = self.ext.keyspaces.records.get(&id).filter(|record| record.phase() == Phase::Recovered);
        record.is_some_and(|record| record.meta.state() == KeyspaceState::Disabled)
    }

    fn visible_record(&self, id: u32) -> KeyspaceResult<Record> {
        let record = self.ext.keyspaces.records.get(&id).filter(|record| record.is_visible());
        record.cloned().ok_or_else(|| KeyspaceError::unknown_id(id))
    }

    fn save_keyspace(&mut self, record: Record) -> KeyspaceResult<KeyspaceMeta> {
        let meta = record.meta.clone();
        self.save_keyspaces(vec![record])?;
        Ok(meta)
    }

    /// Writes the records in one durable step.
    fn save_keyspaces(&mut self, records: Vec<Record>) -> Result<()> {
        self.require_format(proto::format::SECOND, "keyspaces")?;
        let mut batch = WriteBatch::new();
        for record in &records {
            put_message(&mut batch, key_of(KEYSPACES, record.meta.id.into()), record);
        }
        self.records.commit(batch, Durability::Sync)?;
        records.into_iter().for_each(|record| self.ext.keyspaces.insert(record));
        Ok(())
    }
}

fn seconds(now_ms: u64) -> i64 {
    (now_ms / 1000) as i64
}

#[cfg(test)]
mod tests;
