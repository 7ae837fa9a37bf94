//! The part of a backup that a restore writes, and its division into units of work.

use super::RestoreOptions;
use super::unit::Unit;
use crate::chain::Chain;
use crate::error::{Error, Result};
use crate::format::{self, DataFile, Manifest};
use crate::model::{Dataset, KeyRange, Keyspace, Kind, Scope, State};

/// Stores also split regions by their number of keys, as if each key had about this size.
const MIN_KEY_WEIGHT: u64 = 100;

/// See the module.
pub(super) struct Selection {
    pub(super) scope: Scope,
    pub(super) range: KeyRange,
    /// With the ids of the backup, and the names and states that they get if the restore creates them.
    pub(super) keyspaces: Vec<Keyspace>,
    /// The user's name for the only keyspace.
    pub(super) new_name: Option<String>,
    /// In the order of writing, with the keyspace ids of the backup.
    pub(super) datasets: Vec<Dataset>,
}

impl Selection {
    pub(super) fn new(manifest: &Manifest, options: &RestoreOptions) -> Result<Self> {
        let (header, range) = (&manifest.header, options.range.clone());
        if !range.ends_after(&range.start) {
            return Err(Error::Refused("the key range is empty: --from must be less than --to".to_owned()));
        }
        let scope = match options.scope.as_ref().unwrap_or(&header.scope) {
            Scope::Everything if range != KeyRange::default() => Scope::ApiV1,
            scope => scope.clone(),
        };
        if header.scope != Scope::Everything && header.scope != scope {
            return Err(Error::Refused(format!("the backup covers {}; omit --keyspace to restore that", header.scope)));
        }
        let new_name = options.new_name.clone();
        if new_name.is_some() && !matches!(scope, Scope::Keyspace(_)) {
            return Err(Error::Refused("--as renames one keyspace; select it with --keyspace".to_owned()));
        }
        // A part or a copy of a keyspace is restored to be read, and archiving it could not be undone.
        let keeps_state = new_name.is_none() && range == KeyRange::default();
        let in_target = |keyspace: &Keyspace| Keyspace {
            name: new_name.clone().unwrap_or_else(|| name_in_target(keyspace)),
            state: if keeps_state { keyspace.state } else { State::Enabled },
            ..keyspace.clone()
        };
        let keyspaces: Vec<_> = header.keyspaces.iter().filter(|one| scope.includes(one)).map(in_target).collect();
        if let (Scope::Keyspace(name), []) = (&scope, &keyspaces[..]) {
            let remedy = "`tinykv backup --verify` lists those that it has";
            return Err(Error::Refused(format!("backup {} has no keyspace {name:?}; {remedy}", header.number)));
        }
        // Raw data goes last. While a cluster has no API V1 transactional data, it splits raw data at exact keys, and
        // official transactional clients cannot scan across such a boundary.
        let mut datasets = scope.datasets(&keyspaces);
        datasets.sort_by_key(|dataset| dataset.kind == Kind::Raw);
        Ok(Self { datasets, scope, range, keyspaces, new_name })
    }

    /// The name of the marker. It does not depend on where the backup is stored.
    pub(super) fn marker(&self, manifest: &Manifest) -> String {
        let name = format!("{}-{}", manifest.id, format::checksum(&format::encode(&(&self.scope, &self.range), None)));
        match &self.new_name {
            Some(new_name) => format!("{name}-{}", format::checksum(new_name.as_bytes())),
            None => name,
        }
    }

    /// Divides the selection, without gaps, into ranges of about `size` bytes.
    pub(super) fn units(&self, chain: &Chain, size: u64) -> Vec<Unit> {
        // The files of a chain may hold many versions of a key, of which one is restored.
        let stored: u64 = chain.manifests.iter().flat_map(|backup| &backup.files).map(|file| file.puts).sum();
        let contents = chain.manifests.last().map(|backup| backup.contents).unwrap_or_default();
        let live = contents.transactional.keys + contents.raw.keys + contents.etcd.keys;
        let size = size.saturating_mul((stored / live.max(1)).max(1));

        let mut units = Vec::new();
        for &dataset in &self.datasets {
            let mut files = if dataset.kind == Kind::Etcd { Vec::new() } else { chain.files_in(dataset, &self.range) };
            files.sort_by_key(|file| &file.first);
            let (mut cuts, mut filled) = (Vec::new(), 0);
            for DataFile { first, puts, uncompressed_size, .. } in files {
                if filled >= size {
                    cuts.push(first.clone());
                    filled = 0;
                }
                filled += (*uncompressed_size).max(puts * MIN_KEY_WEIGHT);
            }
            units.extend(self.range.cut(cuts).into_iter().map(|range| Unit { dataset, range }));
        }
        units
    }
}

/// A scheduler accepts the name `recovered-ID` only from its own recovery.
fn name_in_target(keyspace: &Keyspace) -> String {
    match keyspace.name.strip_prefix("recovered-").filter(|id| id.parse::<u32>().is_ok()) {
        Some(id) => format!("restored-{id}"),
        None => keyspace.name.clone(),
    }
}
