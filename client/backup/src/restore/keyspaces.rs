//! The keyspaces of a restore. They are matched by name, so their ids in the target may differ from the backup's.
//!
//! Invariant: a restore changes only the keyspaces that it has created.

use std::collections::{BTreeMap, BTreeSet};

use proto::keyspace::DEFAULT_NAME;

use super::marker::Marker;
use super::selection::Selection;
use crate::cluster::Target;
use crate::error::{Error, Result};
use crate::model::{Dataset, Keyspace, State};
use crate::work::Observer;

/// See the module.
pub(super) struct Keyspaces {
    /// See [`Selection::keyspaces`].
    wanted: Vec<Keyspace>,
    is_renamed: bool,
    /// The target's keyspaces, by id.
    existing: BTreeMap<u32, Keyspace>,
    /// From ids in the backup to ids in the target.
    ids: BTreeMap<u32, u32>,
    /// The ids in the backup of those that this restore has created. Of an earlier run's, it has only those that must
    /// not stay enabled.
    pub(super) created: BTreeSet<u32>,
}

impl Keyspaces {
    pub(super) async fn find(target: &impl Target, selection: &Selection) -> Result<Self> {
        let wanted = selection.keyspaces.clone();
        let existing = if wanted.is_empty() { Vec::new() } else { target.keyspaces().await? };
        let by_name: BTreeMap<_, _> = existing.iter().map(|keyspace| (&keyspace.name, keyspace)).collect();
        let mut ids = BTreeMap::new();
        for keyspace in &wanted {
            let Some(found) = by_name.get(&keyspace.name) else { continue };
            if found.state >= State::Archived && keyspace.state < found.state {
                return Err(Error::Refused(format!(
                    "keyspace {:?} is archived in the target, and can never be opened again; restore it under another \
                     name with --keyspace and --as",
                    found.name
                )));
            }
            ids.insert(keyspace.id, found.id);
        }
        let existing = existing.into_iter().map(|keyspace| (keyspace.id, keyspace)).collect();
        Ok(Self { wanted, is_renamed: selection.new_name.is_some(), existing, ids, created: BTreeSet::new() })
    }

    /// Finds out which keyspaces an interrupted run has created.
    pub(super) async fn load_claims(&mut self, target: &impl Target, marker: &Marker) -> Result<()> {
        for &id in &marker.closed_keyspaces {
            if marker.has_claim(target, id).await? {
                self.created.insert(id);
            }
        }
        Ok(())
    }

    /// The target's dataset for one of the backup; `None` until its keyspace exists.
    pub(super) fn in_target(&self, dataset: Dataset) -> Option<Dataset> {
        let Some(id) = dataset.keyspace else { return Some(dataset) };
        Some(Dataset { keyspace: Some(*self.ids.get(&id)?), ..dataset })
    }

    /// Names a dataset of the target in a message.
    pub(super) fn describe(&self, dataset: Dataset) -> String {
        dataset.describe(dataset.keyspace.and_then(|id| self.existing.get(&id)))
    }

    pub(super) async fn create_missing(
        &mut self,
        target: &impl Target,
        marker: &Marker,
        observer: &dyn Observer,
    ) -> Result<()> {
        // A keyspace keeps its id if it can: client-java knows only ids, and no API V1 key of the backup collides with
        // that id. Those go first, so that the scheduler does not give their ids to the others.
        let taken: BTreeSet<u32> = self.existing.keys().copied().collect();
        // A copy leaves the id to its original.
        let is_original = !self.is_renamed;
        let keeps_id =
            |one: &Keyspace| is_original && !taken.contains(&one.id) && (one.id != 0 || one.name == DEFAULT_NAME);
        let mut missing: Vec<Keyspace> =
            self.wanted.iter().filter(|one| !self.ids.contains_key(&one.id)).cloned().collect();
        missing.sort_by_key(|keyspace| !keeps_id(keyspace));
        for keyspace in missing {
            marker.claim(target, keyspace.id).await?;
            let id = match target.create_keyspace(&keyspace, keeps_id(&keyspace).then_some(keyspace.id)).await {
                // The target may have API V1 keys in the range of that id.
                Err(Error::Cluster { is_retryable: false, .. }) if keeps_id(&keyspace) => {
                    target.create_keyspace(&keyspace, None).await?
                }
                created => created?,
            };
            self.created.insert(keyspace.id);
            self.ids.insert(keyspace.id, id);
            self.existing.insert(id, Keyspace { id, state: State::Enabled, ..keyspace });
        }
        for keyspace in &self.wanted {
            let Keyspace { id, name, config, state } = &self.existing[&self.ids[&keyspace.id]];
            if *id != keyspace.id {
                observer
                    .note(&format!("Keyspace {name:?} has the id {id} in this cluster, instead of {}", keyspace.id));
            }
            if *state != keyspace.state && !self.created.contains(&keyspace.id) {
                let state = format!("{state:?}").to_lowercase();
                observer.note(&format!("Keyspace {name:?} stays {state}, because it existed before this restore"));
            }
            if *config != keyspace.config {
                observer.note(&format!("Keyspace {name:?} keeps its config, which differs from the backup's"));
            }
        }
        Ok(())
    }

    /// Advances each created keyspace to its state in the backup.
    pub(super) async fn restore_states(&self, target: &impl Target) -> Result<()> {
        for keyspace in self.wanted.iter().filter(|keyspace| self.created.contains(&keyspace.id)) {
            let current = &self.existing[&self.ids[&keyspace.id]];
            for state in [State::Disabled, State::Archived, State::Tombstone] {
                if current.state < state && state <= keyspace.state {
                    target.set_keyspace_state(current.id, state).await?;
                }
            }
        }
        Ok(())
    }
}
