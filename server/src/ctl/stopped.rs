//! A look into the data folder of a stopped store: what is known of its regions, and their Raft logs.
//!
//! Reads only. The folder is locked meanwhile, so that no store starts on it and changes what is being read.

use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use proto::eraftpb::{ConfChange, ConfChangeV2, Entry, EntryType};
use proto::metapb::Region;
use proto::raft_cmdpb::{CmdType, RaftCmdRequest};
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RegionLocalState};
use raftstore::ext::recovery::scheduler::Report;
use raftstore::keys;
use raftstore::store::region_states;
use storage::{Cf, Cursor, Reader, RocksEngine, RocksOptions};

use super::{Cell, Output, escape, owner};
use crate::data_dir::{DataDir, Kind};
use crate::node::starts::Starts;
use crate::{Error, Result, command_name};

/// The engines of a store that does not run.
pub struct StoppedStore {
    kv: RocksEngine,
    raft: RocksEngine,
    folder: DataDir,
}

impl StoppedStore {
    /// Locks a data folder and opens its engines for reading.
    ///
    /// # Errors
    /// [`Error::InUse`] while a store runs on it, [`Error::DataDir`] if there is no whole data folder of a replicated store, and
    /// what the engines say.
    pub fn open(path: &Path) -> Result<Self> {
        if !path.join("KIND").is_file() {
            let reason = "not a store's data directory (no KIND file); give a path such as .cluster/store-1";
            return Err(Error::DataDir { path: path.to_path_buf(), reason: reason.to_owned() });
        }
        // This may create LOCK, and rewrite KIND.
        let open = || DataDir::open(path, Kind::Replicated);
        let folder = match owner::as_owner_of(&path.join("KIND"), open) {
            // LOCK or the directory may already belong to root.
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::PermissionDenied => open()?,
            opened => opened?,
        };
        if folder.owner().is_none() {
            let reason = "the store's first start was interrupted, so the directory holds no data yet".to_owned();
            return Err(Error::DataDir { path: path.to_path_buf(), reason });
        }
        let kv = RocksEngine::open_read_only(folder.kv(), RocksOptions::kv())?;
        let raft = RocksEngine::open_read_only(folder.raft(), RocksOptions::raft_log())?;
        Ok(Self { kv, raft, folder })
    }

    /// One line for each region, or for one of them: its state on this store and how far its log goes.
    ///
    /// # Errors
    /// The engines, or records that do not decode.
    pub fn states(&self, only: Option<u64>) -> Result<Output> {
        let mut rows = Vec::new();
        for state in self.region_states()? {
            let region = state.region.clone().unwrap_or_default();
            if only.is_some_and(|id| id != region.id) {
                continue;
            }
            let apply: RaftApplyState =
                self.record(&self.kv, Cf::Raft, &keys::apply_state(region.id))?.unwrap_or_default();
            let local: RaftLocalState =
                self.record(&self.raft, Cf::Default, &keys::raft_state(region.id))?.unwrap_or_default();
            let hard = local.hard_state.unwrap_or_default();
            rows.push([
                region.id.into(),
                hard.term.into(),
                hard.vote.into(),
                apply.truncated_state.unwrap_or_default().index.into(),
                apply.applied_index.into(),
                hard.commit.into(),
                local.last_index.into(),
                PeerState::try_from(state.state).map_or("?", |state| state.as_str_name()).into(),
                Cell::epoch(&region),
                peers(&region),
                Cell::range(&region),
            ]);
        }
        if rows.is_empty() {
            return Err(no_region(only));
        }
        let columns =
            ["region", "term", "vote", "truncated", "applied", "commit", "last", "state", "epoch", "peers", "range"];
        Ok(Output::list(columns, rows))
    }

    /// The log of a region: up to `limit` entries from index `from` on, one line each.
    ///
    /// # Errors
    /// The engines, records that do not decode, or a region that this store has never had.
    pub fn log(&self, region: u64, from: u64, limit: usize) -> Result<Output> {
        let state: Option<RaftLocalState> = self.record(&self.raft, Cf::Default, &keys::raft_state(region))?;
        let last = state.ok_or_else(|| no_region(Some(region)))?.last_index;
        let (start, end) = (keys::raft_log(region, from), keys::raft_log(region, last + 1));
        let mut rows = Vec::new();
        let mut cursor = self.raft.cursor(Cf::Default, Some(&start), Some(&end))?;
        cursor.seek_to_first();
        while cursor.valid() && rows.len() < limit {
            let entry: Entry = decode(Bytes::copy_from_slice(cursor.value()), cursor.key())?;
            rows.push([entry.index.into(), entry.term.into(), entry.data.len().into(), describe(&entry).into()]);
            cursor.next();
        }
        cursor.status()?;
        let columns = [("index", "index"), ("term", "term"), ("bytes", "bytes"), ("what", "command")];
        Ok(Output::list_with_headings(columns, rows))
    }

    /// What a new scheduler can learn from it.
    pub(super) fn report(&self) -> Result<Report> {
        let newest_timestamp = Starts::of(self.folder.path()).newest_timestamp()?;
        Report::read(&self.kv, newest_timestamp).map_err(|error| Error::Raftstore(error.to_string()))
    }

    fn region_states(&self) -> Result<Vec<RegionLocalState>> {
        region_states(&self.kv).map_err(|error| Error::Raftstore(error.to_string()))
    }

    fn record<M: Message + Default>(&self, engine: &RocksEngine, cf: Cf, key: &[u8]) -> Result<Option<M>> {
        engine.get(cf, key)?.map(|value| decode(value, key)).transpose()
    }
}

fn decode<M: Message + Default>(value: Bytes, key: &[u8]) -> Result<M> {
    M::decode(value)
        .map_err(|error| Error::Raftstore(format!("cannot decode the record at key \"{}\": {error}", escape(key))))
}

fn no_region(id: Option<u64>) -> Error {
    let which = id.map_or_else(|| "any region".to_owned(), |id| format!("region {id}"));
    Error::Raftstore(format!("this store has no record of {which}; `tinykv-ctl raft state` lists its regions"))
}

fn peers(region: &Region) -> Cell {
    let peers: Vec<String> = region.peers.iter().map(|peer| format!("{}@{}", peer.id, peer.store_id)).collect();
    Cell::new(peers.join(","), peers)
}

/// What an entry does, in a few words.
fn describe(entry: &Entry) -> String {
    let broken = |error: prost::DecodeError| format!("cannot be decoded: {error}");
    match EntryType::try_from(entry.entry_type) {
        _ if entry.data.is_empty() => {
            "empty: a new leader's no-op entry, or the end of a joint configuration".to_owned()
        }
        Ok(EntryType::EntryConfChange) => ConfChange::decode(entry.data.clone()).map_or_else(broken, |change| {
            format!("conf change: {} peer {}", change.change_type().as_str_name(), change.node_id)
        }),
        Ok(EntryType::EntryConfChangeV2) => ConfChangeV2::decode(entry.data.clone()).map_or_else(broken, |change| {
            if change.changes.is_empty() {
                return "conf change: leave the joint configuration".to_owned();
            }
            let changes = change.changes.iter();
            let one =
                |c: &proto::eraftpb::ConfChangeSingle| format!("{} peer {}", c.change_type().as_str_name(), c.node_id);
            format!("conf change: {}", changes.map(one).collect::<Vec<_>>().join(", "))
        }),
        _ => RaftCmdRequest::decode(entry.data.clone()).map_or_else(broken, |command| describe_command(&command)),
    }
}

fn describe_command(command: &RaftCmdRequest) -> String {
    if let Some(admin) = &command.admin_request {
        let name = command_name::of(admin);
        let keys = admin.splits.iter().flat_map(|splits| &splits.requests).map(|split| escape(&split.split_key));
        let id = |region: &Option<Region>| region.as_ref().map_or(0, |region| region.id);
        let detail = match (&admin.compact_log, &admin.prepare_merge, &admin.commit_merge) {
            (Some(compact), ..) if raftstore::ext::consistency::is_marker(compact) => " (marker of a check)".to_owned(),
            (Some(compact), ..) => format!(" up to {}", compact.compact_index),
            (_, Some(prepare), _) => format!(" into region {}", id(&prepare.target)),
            (.., Some(commit)) => format!(" of region {}", id(&commit.source)),
            _ => keys.map(|key| format!(" at \"{key}\"")).collect(),
        };
        return format!("{name}{detail}");
    }
    let requests = command.requests.iter().map(|request| {
        let key = match (&request.put, &request.delete, &request.delete_range, &request.compare_and_swap) {
            (Some(put), ..) => escape(&put.key),
            (_, Some(delete), ..) => escape(&delete.key),
            (_, _, Some(range), _) => format!("{}..{}", escape(&range.start_key), escape(&range.end_key)),
            (.., Some(swap)) => escape(&swap.key),
            _ => String::new(),
        };
        let name = CmdType::try_from(request.cmd_type).map_or("?", |kind| kind.as_str_name());
        format!("{name} {key}")
    });
    requests.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::ConfChangeType;
    use proto::extpb::AdminCmdTypeExt;
    use proto::raft_cmdpb::{AdminCmdType, AdminRequest, CompactLogRequest, DeleteRequest, PutRequest, Request};

    use super::*;

    fn entry(kind: EntryType, data: Vec<u8>) -> Entry {
        Entry { entry_type: kind as i32, data: data.into(), ..Default::default() }
    }

    #[test]
    fn entries_are_told_in_words() {
        let put = Request {
            cmd_type: CmdType::Put as i32,
            put: Some(PutRequest { key: "k\n".into(), ..Default::default() }),
            ..Default::default()
        };
        let delete = Request {
            cmd_type: CmdType::Delete as i32,
            delete: Some(DeleteRequest { key: "d".into(), ..Default::default() }),
            ..Default::default()
        };
        let writes = RaftCmdRequest { requests: vec![put, delete], ..Default::default() };
        assert_eq!(describe(&entry(EntryType::EntryNormal, writes.encode_to_vec())), "Put k\\x0a, Delete d");
        let compact = AdminRequest {
            cmd_type: AdminCmdType::CompactLog as i32,
            compact_log: Some(CompactLogRequest { compact_index: 17, ..Default::default() }),
            ..Default::default()
        };
        let admin = RaftCmdRequest { admin_request: Some(compact), ..Default::default() };
        assert_eq!(describe(&entry(EntryType::EntryNormal, admin.encode_to_vec())), "CompactLog up to 17");
        let change = ConfChange { change_type: ConfChangeType::RemoveNode as i32, node_id: 4, ..Default::default() };
        let text = describe(&entry(EntryType::EntryConfChange, change.encode_to_vec()));
        assert_eq!(text, "conf change: RemoveNode peer 4");
        assert!(describe(&entry(EntryType::EntryNormal, vec![0xff])).starts_with("cannot be decoded"));
        assert!(describe(&entry(EntryType::EntryNormal, Vec::new())).starts_with("empty"));
    }

    #[test]
    fn added_admin_commands_are_named() {
        let name = |cmd_type| {
            let admin_request = Some(AdminRequest { cmd_type, ..Default::default() });
            describe_command(&RaftCmdRequest { admin_request, ..Default::default() })
        };
        assert_eq!(name(AdminCmdTypeExt::AssignKeyspace as i32), "AssignKeyspace");
        assert_eq!(name(i32::MAX), "?");
    }

    #[test]
    fn a_folder_that_is_none_is_named_and_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let error = StoppedStore::open(folder.path()).err().unwrap().to_string();
        assert!(error.contains("no KIND file"), "{error}");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
