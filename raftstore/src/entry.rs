//! Encodes commands as log entries, and decodes them.
//!
//! A replica must apply every committed entry, so one that it cannot decode stops the store. Received entries are
//! therefore checked before they are appended; otherwise a single bad entry would stop every replica.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

mod changes;

use std::ops::Deref;

use bytes::Bytes;
use prost::Message as _;
use proto::{
    Extended,
    eraftpb::{ConfChangeV2, Entry, EntryType, Message},
    extpb::{EntryWrite, EntryWrites, WriteId},
    metapb::{Region, RegionEpoch},
    raft_cmdpb::{
        AdminCmdType, AdminRequest, CmdType, CompareAndSwapRequest, DeleteRangeRequest, DeleteRequest, PutRequest,
        RaftCmdRequest, RaftRequestHeader, Request,
    },
};
use storage::{Cf, CompareAndSwap, Modify};

use crate::{command::Write, epoch::EpochRule, ext::hooks, membership, region::INITIAL_INDEX};

/// A command as it travels through the log.
pub struct Command {
    /// The region's epoch when it was proposed.
    pub epoch: RegionEpoch,
    /// How that is checked.
    pub rule: EpochRule,
    /// What is to be done.
    pub body: Body,
}

/// The operation of a [`Command`].
pub enum Body {
    /// Data is written.
    Write(Write),
    /// An admin command and, for a conf change, its form for raft-core.
    Admin(Box<AdminRequest>, Option<ConfChangeV2>),
}

fn header(region: &Region) -> Option<RaftRequestHeader> {
    Some(RaftRequestHeader { region_id: region.id, region_epoch: region.region_epoch, ..Default::default() })
}

/// The write of one entry, with the ids of the clients' writes that were batched into it.
#[derive(Clone, Debug)]
pub struct ProposedWrite {
    pub(crate) write: Write,
    pub(crate) ids: WriteIds,
}

impl From<Write> for ProposedWrite {
    fn from(write: Write) -> Self {
        Self { write, ids: WriteIds::default() }
    }
}

impl Deref for ProposedWrite {
    type Target = Write;

    fn deref(&self) -> &Write {
        &self.write
    }
}

/// For each client's write in an entry, in order: its id, if it has one, and the number of its changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteIds(EntryWrites);

impl WriteIds {
    pub(crate) fn push(&mut self, id: Option<WriteId>, changes: usize) {
        let mut write = EntryWrite::default();
        (write.id, write.requests) = (id, changes as u32);
        self.0.writes.push(write);
    }
}

/// The data of an entry that writes to a region at its current epoch.
pub fn encode_proposed_write(region: &Region, write: ProposedWrite) -> Bytes {
    write_command(region, write).encode_to_vec().into()
}

/// The same for a write that no client's id identifies.
pub fn encode_write(region: &Region, write: Write) -> Bytes {
    encode_proposed_write(region, write.into())
}

pub(crate) fn write_command(region: &Region, write: ProposedWrite) -> Extended<RaftCmdRequest, EntryWrites> {
    let ProposedWrite { write, ids: WriteIds(mut ids) } = write;
    // A list without any id would only take space.
    if ids.writes.iter().all(|write| write.id.is_none()) {
        ids.writes.clear();
    }
    let requests = match write {
        Write::Changes(changes) => changes.into_iter().map(request_of).collect(),
        Write::CompareAndSwap(swap) => vec![request_of_swap(swap)],
    };
    Extended { base: RaftCmdRequest { header: header(region), requests, ..Default::default() }, extra: ids }
}

/// An admin command for a region as it is now.
pub fn admin_command(region: &Region, request: AdminRequest) -> RaftCmdRequest {
    RaftCmdRequest { header: header(region), admin_request: Some(request), ..Default::default() }
}

/// The command of an entry that has one.
///
/// # Errors
/// Why this version cannot apply it.
pub fn decode(entry: &Entry) -> Result<Command, String> {
    decode_changes(entry).map_or_else(|| decode_any(entry), Ok)
}

/// The command of an entry that has only puts and deletes. Its keys and values share the entry's buffer.
fn decode_changes(entry: &Entry) -> Option<Command> {
    let (data, mut list) = (normal_data(entry)?, Vec::new());
    let epoch = changes::visit(data, |cf, key, value| {
        list.push(match (data.slice_ref(key), value) {
            (key, Some(value)) => Modify::Put { cf, key, value: data.slice_ref(value) },
            (key, None) => Modify::Delete { cf, key },
        });
    })?;
    Some(Command { epoch, rule: EpochRule::DATA, body: Body::Write(Write::Changes(list)) })
}

/// Whether an entry begins as a write does. It reads only the first bytes.
pub(crate) fn is_write(entry: &Entry) -> bool {
    normal_data(entry).is_some_and(|data| changes::has_request(data))
}

/// The encoded command of an entry that is not a conf change.
fn normal_data(entry: &Entry) -> Option<&Bytes> {
    (entry.entry_type() == EntryType::EntryNormal).then_some(&entry.data)
}

fn decode_any(entry: &Entry) -> Result<Command, String> {
    let (command, raft) = match entry.entry_type() {
        EntryType::EntryNormal => match RaftCmdRequest::decode(entry.data.clone()) {
            Ok(command) => (command, None),
            Err(error) => return Err(format!("cannot decode the command: {error}")),
        },
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
            membership::decode(entry).map(|(command, raft)| (command, Some(raft))).map_err(|error| error.to_string())?
        }
    };
    let rule = command.admin_request.as_ref().map_or(Ok(EpochRule::DATA), rule_of)?;
    if (rule.moves_conf_ver && !rule.moves_version) != raft.is_some() {
        return Err("the entry type does not match the command: conf changes need a conf change entry".to_owned());
    }
    let epoch = command.header.and_then(|header| header.region_epoch).unwrap_or_default();
    let body = match command.admin_request {
        Some(admin) => Body::Admin(Box::new(admin), raft),
        None => Body::Write(write_of(command.requests)?),
    };
    Ok(Command { epoch, rule, body })
}

/// Whether all entries of a message can be applied. Returns the largest id that they bring with them; see
/// [`largest_id`].
///
/// # Errors
/// Which one cannot, and why.
pub fn check_all(message: &Message) -> Result<u64, String> {
    message.entries.iter().try_fold(0, |largest, entry| {
        if (1..=INITIAL_INDEX).contains(&entry.index) {
            return Err(format!("entry {}: every log starts after index {INITIAL_INDEX}", entry.index));
        }
        let id = largest_id_of(entry).map_err(|what| format!("entry {} of term {}: {what}", entry.index, entry.term));
        Ok(largest.max(id?))
    })
}

/// The largest id that an entry brings with it.
///
/// # Errors
/// Why this version cannot apply it.
pub fn largest_id_of(entry: &Entry) -> Result<u64, String> {
    // An entry with index 0 only carries the context of a ReadIndex request.
    if entry.index == 0 || entry.data.is_empty() {
        return Ok(0);
    }
    if normal_data(entry).and_then(|data| changes::visit(data, |_, _, _| ())).is_some() {
        return Ok(0);
    }
    Ok(match decode_any(entry)?.body {
        Body::Admin(admin, _) => largest_id(&admin),
        Body::Write(_) => 0,
    })
}

/// The largest region, peer or store id in a command, or 0. An id is in use as soon as its command is in a log.
pub fn largest_id(admin: &AdminRequest) -> u64 {
    let splits = admin.splits.iter().flat_map(|splits| &splits.requests);
    let parts = splits.flat_map(|split| split.new_peer_ids.iter().chain([&split.new_region_id]).copied());
    let members = membership::changes_of(admin).unwrap_or_default().iter().filter_map(|change| change.peer);
    parts.chain(members.flat_map(|peer| [peer.id, peer.store_id])).max().unwrap_or(0)
}

#[allow(clippy::wildcard_enum_match_arm, reason = "the hook lists every command type")]
fn rule_of(admin: &AdminRequest) -> Result<EpochRule, String> {
    let is_complete = match admin.cmd_type() {
        AdminCmdType::CompactLog => admin.compact_log.is_some(),
        AdminCmdType::BatchSplit => admin.splits.is_some(),
        AdminCmdType::ChangePeer | AdminCmdType::ChangePeerV2 => true,
        _ => hooks::is_complete(admin),
    };
    let rule = EpochRule::of_admin(admin).filter(|_| is_complete);
    rule.ok_or_else(|| format!("admin command {} cannot be applied", admin.cmd_type))
}

fn request_of(change: Modify) -> Request {
    let cf = change.cf().name().to_owned();
    match change {
        Modify::Put { key, value, .. } => {
            let put = Some(PutRequest { cf, key, value });
            Request { cmd_type: CmdType::Put as i32, put, ..Default::default() }
        }
        Modify::Delete { key, .. } => {
            let delete = Some(DeleteRequest { cf, key });
            Request { cmd_type: CmdType::Delete as i32, delete, ..Default::default() }
        }
        Modify::DeleteRange { start, end, .. } => {
            let range = DeleteRangeRequest { cf, start_key: start, end_key: end, ..Default::default() };
            Request { cmd_type: CmdType::DeleteRange as i32, delete_range: Some(range), ..Default::default() }
        }
    }
}

fn request_of_swap(swap: CompareAndSwap) -> Request {
    let request = CompareAndSwapRequest {
        cf: swap.cf.name().to_owned(),
        key: swap.key,
        value: swap.value,
        previous_not_exist: swap.previous.is_none(),
        previous_value: swap.previous.unwrap_or_default(),
        now: swap.now,
    };
    Request { cmd_type: CmdType::CompareAndSwap as i32, compare_and_swap: Some(request), ..Default::default() }
}

fn write_of(mut requests: Vec<Request>) -> Result<Write, String> {
    if let [Request { compare_and_swap: swap @ Some(_), .. }] = &mut requests[..]
        && let Some(swap) = swap.take()
    {
        return Ok(Write::CompareAndSwap(CompareAndSwap {
            cf: data_cf(&swap.cf)?,
            key: swap.key,
            value: swap.value,
            previous: (!swap.previous_not_exist).then_some(swap.previous_value),
            now: swap.now,
        }));
    }
    let change = |request: Request| match request {
        Request { put: Some(put), .. } => Ok(Modify::Put { cf: data_cf(&put.cf)?, key: put.key, value: put.value }),
        Request { delete: Some(delete), .. } => Ok(Modify::Delete { cf: data_cf(&delete.cf)?, key: delete.key }),
        Request { delete_range: Some(range), .. } => {
            Ok(Modify::DeleteRange { cf: data_cf(&range.cf)?, start: range.start_key, end: range.end_key })
        }
        other => Err(format!("unsupported request type {}", other.cmd_type)),
    };
    Ok(Write::Changes(requests.into_iter().map(change).collect::<Result<_, _>>()?))
}

/// The column family that a request names, which has to be one of the data.
fn data_cf(name: &str) -> Result<Cf, String> {
    Cf::from_name(name).filter(|cf| *cf != Cf::Raft).ok_or_else(|| format!("{name:?} is not a data column family"))
}

#[cfg(test)]
mod tests {
    use proto::{
        eraftpb::ConfChangeType,
        metapb::Peer,
        raft_cmdpb::{BatchSplitRequest, ChangePeerRequest, SplitRequest},
    };

    use super::*;

    fn read_back(write: &Write) -> Result<Write, String> {
        let region =
            Region { id: 1, region_epoch: Some(RegionEpoch { conf_ver: 2, version: 3 }), ..Default::default() };
        let entry = Entry { data: encode_write(&region, write.clone()), ..Default::default() };
        let command = decode(&entry)?;
        assert_eq!((command.epoch, command.rule), (region.region_epoch.unwrap(), EpochRule::DATA));
        match command.body {
            Body::Write(write) => Ok(write),
            Body::Admin(..) => panic!("it is a write"),
        }
    }

    #[test]
    fn a_write_is_read_back_as_it_was_proposed() {
        let swap = |previous: Option<&'static str>| {
            let (key, value, previous) = ("k".into(), "v".into(), previous.map(Bytes::from));
            Write::CompareAndSwap(CompareAndSwap { cf: Cf::Raw, key, value, previous, now: 7 })
        };
        let changes = Write::Changes(vec![
            Modify::Put { cf: Cf::Write, key: "a".into(), value: "1".into() },
            Modify::Delete { cf: Cf::Lock, key: "b".into() },
            Modify::DeleteRange { cf: Cf::Default, start: "c".into(), end: Bytes::new() },
        ]);
        for write in [Write::Changes(Vec::new()), changes, swap(None), swap(Some("")), swap(Some("old"))] {
            assert_eq!(read_back(&write), Ok(write));
        }
    }

    #[test]
    fn the_decoder_of_changes_agrees_with_the_general_one() {
        let epoch = Some(RegionEpoch { conf_ver: 2, version: 300 });
        let changes = Write::Changes(vec![
            Modify::Put { cf: Cf::Default, key: "a".into(), value: vec![7; 130].into() },
            Modify::Put { cf: Cf::Raw, key: "b".into(), value: Bytes::new() },
            Modify::Delete { cf: Cf::Lock, key: "c".into() },
            Modify::Delete { cf: Cf::Write, key: Bytes::new() },
        ]);
        let base = write_command(&Region { id: 1, region_epoch: epoch, ..Default::default() }, changes.into()).base;
        let mut extra = EntryWrites::default();
        extra.writes.push(Default::default());
        let data = Extended { base, extra }.encode_to_vec();

        let is_decoded = |data: &[u8]| {
            let entry = Entry { data: Bytes::copy_from_slice(data), ..Default::default() };
            let parts = |command: Command| match command.body {
                Body::Write(write) => (command.epoch, command.rule, Some(write)),
                Body::Admin(..) => (command.epoch, command.rule, None),
            };
            let fast = decode_changes(&entry).map(parts);
            fast.map(|fast| assert_eq!(decode_any(&entry).map(parts), Ok(fast), "{data:?}")).is_some()
        };
        assert!(is_decoded(&data));
        for at in 0..data.len() {
            is_decoded(&data[..at]);
            for byte in 0..=u8::MAX {
                is_decoded(&[&data[..at], &[byte], &data[at + 1..]].concat());
            }
        }
    }

    #[test]
    fn ids_are_in_use_as_soon_as_they_stand_in_a_log() {
        let split = SplitRequest { new_region_id: 12, new_peer_ids: vec![11, 14, 13], ..Default::default() };
        let splits = Some(BatchSplitRequest { requests: vec![split], ..Default::default() });
        let split = AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() };
        let peer = |id, store_id| Some(Peer { id, store_id, ..Default::default() });
        let member = ChangePeerRequest { change_type: ConfChangeType::AddNode as i32, peer: peer(20, 4) };
        let member =
            AdminRequest { cmd_type: AdminCmdType::ChangePeer as i32, change_peer: Some(member), ..Default::default() };
        assert_eq!((largest_id(&split), largest_id(&member)), (14, 20));

        let entry = |index, data| Entry { index, data, ..Default::default() };
        let command = admin_command(&Region::default(), split).encode_to_vec().into();
        let write = encode_write(&Region::default(), Write::Changes(Vec::new()));
        let entries = vec![entry(7, command), entry(8, write), entry(9, Bytes::new())];
        assert_eq!(check_all(&Message { entries, ..Default::default() }), Ok(14));
    }

    #[test]
    fn what_is_not_data_is_not_written() {
        let record = Modify::Delete { cf: Cf::Raft, key: "a".into() };
        assert!(read_back(&Write::Changes(vec![record])).unwrap_err().contains("column family"));
    }
}
