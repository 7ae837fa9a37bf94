//! The commands on keyspaces, and what other commands need to work inside one.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::keyspace::{self, Mode};
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};
use proto::metapb::Region;
use serde_json::json;

use super::error::is_denied;
use super::{Cell, Ctl, Error, Output, Result, SplitAt};

impl Ctl {
    /// The same connection, whose commands on keys, regions and GC work in the keyspace with this name.
    ///
    /// # Errors
    /// The keyspace does not exist, or is not enabled.
    pub async fn in_keyspace(&self, name: &str) -> Result<Self> {
        let client = self.client().await?.in_keyspace(name).await?;
        let opened_keyspace = client.keyspace_id().map(|id| (id, name.to_owned()));
        Ok(Self { client, opened_keyspace, ..self.clone() })
    }

    /// One line for each keyspace.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn keyspaces(&self) -> Result<Output> {
        let rows = self.scheduler.keyspaces().await?.into_iter().map(|keyspace| properties(&keyspace));
        Ok(Output::list(PROPERTIES, rows))
    }

    /// A keyspace, and the size of its raw and its transactional data.
    ///
    /// # Errors
    /// The scheduler, or an unknown name.
    pub async fn keyspace(&self, name: &str) -> Result<Output> {
        let keyspace = self.find_keyspace(name).await?;
        let mut rows = Vec::new();
        for (mode, kind) in [(Mode::Raw, "raw"), (Mode::Txn, "txn")] {
            let (start, end) = mode.bounds(keyspace.id);
            let regions = self.scan_regions(&start, &end).await?;
            let mib: u64 = regions.iter().map(|region| region.approximate_size).sum();
            let keys: u64 = regions.iter().map(|region| region.approximate_keys).sum();
            rows.push([
                kind.into(),
                Cell::bytes(&mode.prefix(keyspace.id)),
                regions.len().into(),
                mib.into(),
                keys.into(),
            ]);
        }
        let data = Output::list(["data", "prefix", "regions", "mib", "keys"], rows);
        Ok(Output::Page(vec![("keyspace", described(&keyspace)), ("data", data)]))
    }

    /// Creates a keyspace, and waits until it is usable. Without an `id`, the scheduler chooses one.
    ///
    /// # Errors
    /// The scheduler rejects it, or cannot finish it in time.
    pub async fn create_keyspace(
        &self,
        name: &str,
        config: BTreeMap<String, String>,
        id: Option<u32>,
    ) -> Result<Output> {
        Ok(described(&self.scheduler.create_keyspace(name, config, id).await?))
    }

    /// Changes a keyspace's state.
    ///
    /// # Errors
    /// An unknown name, or a forbidden transition.
    pub async fn set_keyspace_state(&self, name: &str, state: KeyspaceState) -> Result<Output> {
        let id = self.find_keyspace(name).await?.id;
        Ok(described(&self.scheduler.set_keyspace_state(id, state).await?))
    }

    /// Sets keys of a keyspace's config. An empty value deletes its key.
    ///
    /// # Errors
    /// An unknown or archived keyspace, or an invalid config.
    pub async fn configure_keyspace(&self, name: &str, changes: BTreeMap<String, String>) -> Result<Output> {
        let (delete, put): (BTreeMap<_, _>, _) = changes.into_iter().partition(|(_, value)| value.is_empty());
        Ok(described(&self.scheduler.change_keyspace_config(name, put, delete.into_keys().collect()).await?))
    }

    /// Names and enables a keyspace that a recovered scheduler knows only by its id.
    ///
    /// # Errors
    /// The keyspace has a name already, or the new name is taken or invalid.
    pub async fn restore_keyspace(&self, id: u32, name: &str, config: BTreeMap<String, String>) -> Result<Output> {
        Ok(described(&self.scheduler.restore_keyspace(id, name, config).await?))
    }

    /// Prefers the list, because a load creates `DEFAULT`. A certificate that is limited to keyspaces may only load.
    async fn find_keyspace(&self, name: &str) -> Result<KeyspaceMeta> {
        let found = match self.scheduler.keyspaces().await {
            Err(error) if is_denied(&error) => return Ok(self.scheduler.load_keyspace(name).await?),
            listed => listed?.into_iter().find(|keyspace| keyspace.name == name),
        };
        found.ok_or_else(|| {
            Error::Setting(format!("keyspace `{name}` not found; `tinykv-ctl keyspace list` lists them"))
        })
    }

    /// The keyspace of each region, or `None` if all of them belong to API V1.
    pub(super) async fn keyspace_cells(&self, regions: &[&Region]) -> Result<Option<Vec<Cell>>> {
        if regions.iter().all(|region| keyspace::of_region(region).is_none()) {
            return Ok(None);
        }
        let names: BTreeMap<u32, String> = match self.scheduler.keyspaces().await {
            Err(error) if is_denied(&error) => self.opened_keyspace.iter().cloned().collect(),
            listed => listed?.into_iter().map(|keyspace| (keyspace.id, keyspace.name)).collect(),
        };
        let cell = |id: u32| {
            let name = names.get(&id);
            Cell::new(name.cloned().unwrap_or_else(|| format!("(id {id})")), json!({ "id": id, "name": name }))
        };
        Ok(Some(regions.iter().map(|region| keyspace::of_region(region).map_or_else(Cell::none, cell)).collect()))
    }
}

/// A split inside a keyspace, as one of API V1. A keyspace encodes both kinds of keys, as V1 does transactional ones.
pub(super) fn split_in(keyspace: Option<u32>, at: SplitAt) -> SplitAt {
    let prefixed = |prefix: [u8; 4], key: Bytes| SplitAt::Transactional([&prefix[..], &key[..]].concat().into());
    match (keyspace, at) {
        (Some(id), SplitAt::Raw(key)) => prefixed(Mode::Raw.prefix(id), key),
        (Some(id), SplitAt::Transactional(key)) => prefixed(Mode::Txn.prefix(id), key),
        (_, at) => at,
    }
}

const PROPERTIES: [&str; 4] = ["id", "name", "state", "config"];

fn properties(keyspace: &KeyspaceMeta) -> [Cell; 4] {
    let pairs: Vec<String> = keyspace.config.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let config = if pairs.is_empty() { "-".to_owned() } else { super::escape(pairs.join(",").as_bytes()) };
    [
        u64::from(keyspace.id).into(),
        keyspace.name.as_str().into(),
        keyspace.state().as_str_name().into(),
        Cell::new(config, json!(keyspace.config)),
    ]
}

fn described(keyspace: &KeyspaceMeta) -> Output {
    Output::Facts(PROPERTIES.into_iter().zip(properties(keyspace)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_key_gets_the_prefix_of_its_kind() {
        let txn = |key: &'static str| SplitAt::Transactional(key.into());
        assert_eq!(split_in(Some(7), SplitAt::Raw("k".into())), txn("r\0\0\x07k"));
        assert_eq!(split_in(Some(7), txn("k")), txn("x\0\0\x07k"));
        assert_eq!(split_in(None, SplitAt::Raw("k".into())), SplitAt::Raw("k".into()));
    }
}
