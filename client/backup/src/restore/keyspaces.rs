//! The keyspaces of a restore. They are matched by name, so their ids in the target may differ from the backup's.

use std::collections::{BTreeMap, BTreeSet};

use proto::keyspace::DEFAULT_NAME;

use crate::cluster::Target;
use crate::error::{Error, Result};
use crate::model::{Dataset, Keyspace, Kind, State};
use crate::work::Observer;

/// The name of a keyspace in the target. A scheduler accepts `recovered-ID` only from its own recovery.
pub(super) fn name_in_target(keyspace: &Keyspace) -> String {
    match keyspace.name.strip_prefix("recovered-").filter(|id| id.parse::<u32>().is_ok()) {
        Some(id) => format!("restored-{id}"),
        None => keyspace.name.clone(),
    }
}

/// See the module.
pub(super) struct Keyspaces {
    /// As in the backup, but with their names in the target.
    wanted: Vec<Keyspace>,
    /// The target's keyspaces, by id.
    existing: BTreeMap<u32, Keyspace>,
    /// From ids in the backup to ids in the target.
    ids: BTreeMap<u32, u32>,
}

impl Keyspaces {
    pub(super) async fn find(target: &impl Target, selected: &[Keyspace]) -> Result<Self> {
        let existing = if selected.is_empty() { Vec::new() } else { target.keyspaces().await? };
        let wanted: Vec<_> = selected.iter().map(|one| Keyspace { name: name_in_target(one), ..one.clone() }).collect();
        let by_name: BTreeMap<_, _> = existing.iter().map(|keyspace| (&keyspace.name, keyspace)).collect();
        let mut ids = BTreeMap::new();
        for keyspace in &wanted {
            let Some(found) = by_name.get(&keyspace.name) else { continue };
            if found.state >= State::Archived && keyspace.state < found.state {
                return Err(Error::Refused(format!(
                    "keyspace {:?} is archived in the target, and can never be opened again; restore into another cluster",
                    found.name
                )));
            }
            ids.insert(keyspace.id, found.id);
        }
        Ok(Self { wanted, existing: existing.into_iter().map(|keyspace| (keyspace.id, keyspace)).collect(), ids })
    }

    /// The target's dataset for one of the backup; `None` until its keyspace exists.
    pub(super) fn in_target(&self, dataset: Dataset) -> Option<Dataset> {
        let Some(id) = dataset.keyspace else { return Some(dataset) };
        Some(Dataset { keyspace: Some(*self.ids.get(&id)?), ..dataset })
    }

    /// Names a dataset of the target in a message.
    pub(super) fn describe(&self, dataset: Dataset) -> String {
        let kind = match dataset.kind {
            Kind::Etcd => return "the scheduler's etcd keys".to_owned(),
            Kind::Raw => "raw",
            Kind::Transactional => "transactional",
        };
        match dataset.keyspace.and_then(|id| self.existing.get(&id)) {
            Some(keyspace) => format!("the {kind} keys of keyspace {:?}", keyspace.name),
            None => format!("the {kind} keys outside all keyspaces"),
        }
    }

    pub(super) async fn create_missing(&mut self, target: &impl Target, observer: &dyn Observer) -> Result<()> {
        // A keyspace keeps its id if it can: client-java knows only ids, and no API V1 key of the backup collides with
        // that id. Those go first, so that the scheduler does not give their ids to the others.
        let taken: BTreeSet<u32> = self.existing.keys().copied().collect();
        let keeps_id = |one: &Keyspace| !taken.contains(&one.id) && (one.id != 0 || one.name == DEFAULT_NAME);
        let mut missing: Vec<Keyspace> =
            self.wanted.iter().filter(|one| !self.ids.contains_key(&one.id)).cloned().collect();
        missing.sort_by_key(|keyspace| !keeps_id(keyspace));
        for keyspace in missing {
            let id = match target.create_keyspace(&keyspace, keeps_id(&keyspace).then_some(keyspace.id)).await {
                // The target may have API V1 keys in the range of that id.
                Err(Error::Cluster { is_retryable: false, .. }) if keeps_id(&keyspace) => {
                    target.create_keyspace(&keyspace, None).await?
                }
                created => created?,
            };
            self.ids.insert(keyspace.id, id);
            self.existing.insert(id, Keyspace { id, state: State::Enabled, ..keyspace });
        }
        for keyspace in &self.wanted {
            let Keyspace { id, name, config, .. } = &self.existing[&self.ids[&keyspace.id]];
            if *id != keyspace.id {
                observer
                    .note(&format!("Keyspace {name:?} has the id {id} in this cluster, instead of {}", keyspace.id));
            }
            if *config != keyspace.config {
                observer.note(&format!("Keyspace {name:?} keeps its config, which differs from the backup's"));
            }
        }
        Ok(())
    }

    /// Advances each keyspace to its state in the backup.
    pub(super) async fn restore_states(&self, target: &impl Target) -> Result<()> {
        for keyspace in &self.wanted {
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
