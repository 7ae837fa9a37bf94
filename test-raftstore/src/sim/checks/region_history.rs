//! Replays each region's log independently of the stores. Every store must reach the same region at the same index.
//!
//! | Id | Invariant |
//! |---|---|
//! | S-EPOCH-APPLY | a command with a stale epoch changes nothing; any other has the same effect on every store |
//! | S-KEY-PROPOSE | no entry writes outside the region of its epoch, which would fail the requests batched with it |
//! | S-KEY-APPLY | a region writes only keys that are in its range at that index |
//! | S-KEYSPACE | an assignment marks a region exactly if it is empty at that index |
//! | S-ONCE | a request that was reported as failed never takes effect, because its client retries (Raft, section 8) |
//!
//! Entries are read from the first store that applies them, before it can compact them or any client learns their
//! outcome. No client has retried yet, so a rejected value must be nowhere on that store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use proto::eraftpb::{Entry, EntryType};
use proto::keyspace;
use proto::metapb::{Region, RegionEpoch};
use proto::raft_cmdpb::{AdminCmdType, AdminRequest, RaftCmdRequest, Request};
use proto::raft_serverpb::RegionLocalState;
use raftstore::ext::exact_split::parts_of;
use raftstore::ext::recovery::with_unseen_version;
use raftstore::ext::{flashback, keyspace as assignment, merge};
use raftstore::keys;
use raftstore::membership::{changes_of, decode, region_after};
use raftstore::region::contains_key;
use storage::{Cf, Reader};

use super::applied_state::summarize;
use crate::show::{Show, quoted};
use crate::sim::disk::SimDisk;
use crate::sim::hooks;

/// The course of one region.
#[derive(Debug)]
struct Course {
    /// Its log was followed to here.
    index: u64,
    /// The region from an index on.
    regions: BTreeMap<u64, Region>,
    /// The index at which it was frozen for a merge.
    prepared_at: Option<u64>,
}

impl Course {
    fn from(index: u64, region: &Region) -> Self {
        Self { index, regions: BTreeMap::from([(index, region.clone())]), prepared_at: None }
    }

    fn at(&self, index: u64) -> Option<&Region> {
        self.regions.range(..=index).next_back().map(|(_, region)| region)
    }

    /// Follows one entry. `is_empty` says whether the region was empty at that entry.
    ///
    /// # Errors
    /// The entry should not have been proposed.
    fn follow(&mut self, entry: &Entry, is_empty: impl Fn(&Region) -> bool) -> Result<Writes, String> {
        self.index = entry.index;
        let (Some(now), Some(command)) = (self.at(entry.index), command_of(entry)) else { return Ok(Writes::None) };
        let sent = command.header.as_ref().and_then(|header| header.region_epoch).unwrap_or_default();
        let Some(admin) = command.admin_request else {
            if now.region_epoch.is_none_or(|epoch| epoch.version != sent.version) {
                return Ok(Writes::Refused(command.requests));
            }
            if self.prepared_at.is_some() {
                return Err(format!("entry {} writes to {}, which is frozen", entry.index, now.show()));
            }
            return match command.requests.iter().find(|request| !is_inside(now, request)) {
                Some(request) => {
                    let key = quoted(key_of(request).unwrap_or_default());
                    Err(format!("entry {} writes key {key}, which is outside {}", entry.index, now.show()))
                }
                None => Ok(Writes::Done(command.requests)),
            };
        };
        let next = region_after_command(now, &sent, &admin, entry.term, is_empty);
        if let Some(next) = next.filter(|_| merge::allows(self.prepared_at, &admin)) {
            self.prepared_at = admin.prepare_merge.map(|_| entry.index);
            self.regions.insert(entry.index, next);
        }
        Ok(Writes::None)
    }
}

/// What has to become of the writes of an entry.
enum Writes {
    /// There are none.
    None,
    /// They have no effect.
    Refused(Vec<Request>),
    /// They are carried out.
    Done(Vec<Request>),
}

/// The courses of all regions.
#[derive(Debug)]
pub struct RegionHistory {
    courses: BTreeMap<u64, Course>,
    /// Keys and values that clients have written.
    written: BTreeSet<(Bytes, Bytes)>,
    /// No value is written twice on purpose.
    values_are_unique: bool,
    /// How often the log of the first store that came to an index had let go of an entry; its word was taken then.
    pub believed: u64,
}

impl RegionHistory {
    /// Nothing was seen yet.
    pub fn new(values_are_unique: bool) -> Self {
        Self { courses: BTreeMap::new(), written: BTreeSet::new(), values_are_unique, believed: 0 }
    }

    /// Follows the log as far as a store has, and compares its record of the region with what came of that.
    ///
    /// # Errors
    /// The rule that is broken, and how.
    pub fn check(
        &mut self,
        region: &Region,
        applied: u64,
        raft: &SimDisk,
        kv: &SimDisk,
    ) -> Result<(), (&'static str, String)> {
        let course = self.courses.entry(region.id).or_insert_with(|| Course::from(applied, region));
        while course.index < applied {
            let index = course.index + 1;
            let Some(entry) = entry_at(raft, region.id, index) else {
                *course = Course::from(applied, region);
                self.believed += 1;
                break;
            };
            // Nothing with a later version can be proposed before some store has applied an assignment. So this store
            // still holds the data of that index, unless the stores that came first were lost.
            let is_empty = |before: &Region| {
                let version = before.region_epoch.unwrap_or_default().version;
                let later = (index + 1..=applied).filter_map(|index| command_of(&entry_at(raft, region.id, index)?));
                match later.filter_map(|command| command.header?.region_epoch).any(|sent| sent.version > version) {
                    true => keyspace::of_region(region).is_some(),
                    false => summarize(kv, before).keys == 0,
                }
            };
            let writes = course.follow(&entry, is_empty).map_err(|details| ("S-KEY-PROPOSE", details))?;
            if self.values_are_unique {
                check_writes(writes, &mut self.written, kv).map_err(|(id, details)| {
                    let region = course.at(index).map(Show::show).unwrap_or_default();
                    (id, format!("entry {index}, applied to {region}: {details}"))
                })?;
            }
        }
        if course.index == applied && course.regions.len() == 1 {
            // The course has only just begun, perhaps in the middle of a merge.
            let record = kv.get(Cf::Raft, &keys::region_state(region.id)).ok().flatten();
            let merge = record.and_then(|record| RegionLocalState::decode(record).ok()?.merge_state);
            course.prepared_at = merge.map(|merge| merge.commit);
        }
        match course.at(applied) {
            Some(expected) if expected != region => Err((
                if keyspace::of_region(expected) == keyspace::of_region(region) {
                    "S-EPOCH-APPLY"
                } else {
                    "S-KEYSPACE"
                },
                format!(
                    "at applied index {applied}, the log should result in {}\nbut the store has {}",
                    expected.show(),
                    region.show()
                ),
            )),
            _ => Ok(()),
        }
    }
}

/// Looks for writes that must have had no effect, and for such that have had theirs before.
fn check_writes(
    writes: Writes,
    written: &mut BTreeSet<(Bytes, Bytes)>,
    kv: &SimDisk,
) -> Result<(), (&'static str, String)> {
    match writes {
        Writes::None => Ok(()),
        Writes::Refused(requests) => match requests.iter().find(|request| has_effect(request, kv)) {
            Some(request) => {
                let key = quoted(key_of(request).unwrap_or_default());
                Err(("S-KEY-APPLY", format!("key {key} was written, although the entry's epoch is stale")))
            }
            None => Ok(()),
        },
        Writes::Done(requests) => {
            let values = requests.iter().filter_map(value_of).filter(|(cf, ..)| *cf == Cf::Raw.name());
            match values.map(|(_, key, value)| (key.clone(), value.clone())).find(|pair| !written.insert(pair.clone()))
            {
                Some(pair) => Err(("S-ONCE", format!("the write {} was executed twice", pair.show()))),
                None => Ok(()),
            }
        }
    }
}

fn entry_at(raft: &SimDisk, region_id: u64, index: u64) -> Option<Entry> {
    Entry::decode(raft.get(Cf::Default, &keys::raft_log(region_id, index)).ok()??).ok()
}

fn command_of(entry: &Entry) -> Option<RaftCmdRequest> {
    match entry.entry_type() {
        _ if entry.data.is_empty() => None,
        EntryType::EntryNormal => RaftCmdRequest::decode(entry.data.clone()).ok(),
        _ => decode(entry).ok().map(|(command, _)| command),
    }
}

/// Does a request write inside of this region?
fn is_inside(region: &Region, request: &Request) -> bool {
    key_of(request).is_none_or(|key| contains_key(region, key))
}

/// The region behind an admin command of this term; `None` if it stays as it is.
fn region_after_command(
    region: &Region,
    sent: &RegionEpoch,
    admin: &AdminRequest,
    term: u64,
    is_empty: impl Fn(&Region) -> bool,
) -> Option<Region> {
    let now = region.region_epoch.unwrap_or_default();
    let same_members = now.conf_ver == sent.conf_ver;
    let same_range = now.version == sent.version;
    match admin.cmd_type() {
        AdminCmdType::ChangePeer | AdminCmdType::ChangePeerV2 if same_members => {
            region_after(region, changes_of(admin)?).ok()
        }
        AdminCmdType::BatchSplit if same_members && same_range => {
            let parts = parts_of(&with_unseen_version(region, term), admin.splits.as_ref()?).ok()?;
            parts.into_iter().find(|part| part.id == region.id)
        }
        AdminCmdType::PrepareFlashback | AdminCmdType::FinishFlashback if same_range => {
            Some(flashback::region_after(region, admin))
        }
        _ if assignment::is_command(admin) && same_members && same_range => {
            let keyspace = assignment::keyspace_for(region).ok()?;
            Some(assignment::region_after(region, term, is_empty(region).then_some(keyspace)))
        }
        _ if same_members && same_range => merge::Step::of(admin)?.region_after(region, term).ok(),
        _ => None,
    }
}

fn key_of(request: &Request) -> Option<&[u8]> {
    let put = request.put.as_ref().map(|put| &put.key);
    let delete = request.delete.as_ref().map(|delete| &delete.key);
    let swap = request.compare_and_swap.as_ref().map(|swap| &swap.key);
    put.or(delete).or(swap).map(|key| &key[..])
}

/// Column family, key and value that a request writes.
fn value_of(request: &Request) -> Option<(&str, &Bytes, &Bytes)> {
    let put = request.put.as_ref().map(|put| (&put.cf[..], &put.key, &put.value));
    let written = put.or_else(|| request.compare_and_swap.as_ref().map(|swap| (&swap.cf[..], &swap.key, &swap.value)));
    // The own client resends writes, which the log then holds twice. Its own history shows if both are applied.
    written.filter(|(_, key, _)| !hooks::is_private_key(key))
}

/// Does a store hold what a request writes?
fn has_effect(request: &Request, kv: &SimDisk) -> bool {
    let Some((cf, key, value)) = value_of(request) else { return false };
    let held = Cf::from_name(cf).and_then(|cf| kv.get(cf, key).ok().flatten());
    held.as_ref() == Some(value)
}

#[cfg(test)]
mod tests {
    use proto::metapb::Peer;
    use proto::raft_cmdpb::{BatchSplitRequest, CmdType, PutRequest, RaftRequestHeader, SplitRequest};
    use raftstore::split::bound_for_raw;
    use storage::{Durability, Engine, WriteBatch};

    use super::*;

    fn region(version: u64) -> Region {
        let peers = vec![Peer { id: 2, store_id: 1, ..Peer::default() }];
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
        Region { id: 1, peers, region_epoch, ..Region::default() }
    }

    fn command(version: u64) -> RaftCmdRequest {
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
        RaftCmdRequest { header: Some(RaftRequestHeader { region_epoch, ..Default::default() }), ..Default::default() }
    }

    fn put(version: u64, key: &'static str) -> RaftCmdRequest {
        let put = PutRequest { cf: "raw".to_owned(), key: key.into(), value: "new".into() };
        let request = Request { cmd_type: CmdType::Put as i32, put: Some(put), ..Default::default() };
        RaftCmdRequest { requests: vec![request], ..command(version) }
    }

    /// A split before `k`, of which the right part keeps the id.
    fn split(version: u64) -> RaftCmdRequest {
        let split_key = bound_for_raw(b"k").unwrap();
        let request = SplitRequest { split_key, new_region_id: 7, new_peer_ids: vec![8], ..Default::default() };
        let splits = Some(BatchSplitRequest { requests: vec![request], right_derive: true, ..Default::default() });
        let admin = AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() };
        RaftCmdRequest { admin_request: Some(admin), ..command(version) }
    }

    fn right_part() -> Region {
        Region { start_key: bound_for_raw(b"k").unwrap(), ..region(2) }
    }

    /// A log that begins at index 6, on a store that holds these keys.
    fn store(log: &[RaftCmdRequest], held: &[&'static str]) -> (SimDisk, SimDisk) {
        let (raft, kv) = (SimDisk::new(None), SimDisk::new(None));
        let mut batch = WriteBatch::new();
        for (index, command) in (6..).zip(log) {
            let entry = Entry { index, term: 5, data: command.encode_to_vec().into(), ..Entry::default() };
            batch.put(Cf::Default, keys::raft_log(1, index), entry.encode_to_vec());
        }
        raft.write(batch, Durability::Sync).unwrap();
        let mut batch = WriteBatch::new();
        held.iter().for_each(|key| batch.put(Cf::Raw, *key, "new"));
        kv.write(batch, Durability::Sync).unwrap();
        (raft, kv)
    }

    /// What is said of a store that begins with the whole key space, follows a log, and then says that its region is
    /// this one.
    fn verdict(log: &[RaftCmdRequest], held: &[&'static str], says: &Region) -> &'static str {
        let mut history = RegionHistory::new(true);
        let (raft, kv) = store(log, held);
        history.check(&region(1), 5, &raft, &kv).unwrap();
        history.check(says, 5 + log.len() as u64, &raft, &kv).map_or_else(|(id, _)| id, |()| "held")
    }

    #[test]
    fn a_write_outside_of_the_region_of_its_index_has_no_effect() {
        let log = [put(1, "a"), split(1), put(2, "z"), put(1, "b"), put(1, "y")];
        assert_eq!(verdict(&log, &["a", "z"], &right_part()), "held");
        assert_eq!(verdict(&log, &["a", "z", "b"], &right_part()), "S-KEY-APPLY", "b is in the other part");
        assert_eq!(verdict(&log, &["a", "z", "y"], &right_part()), "S-KEY-APPLY", "y was meant for the region before");
        let wrong = [put(1, "a"), split(1), put(2, "b")];
        assert_eq!(
            verdict(&wrong, &["a"], &right_part()),
            "S-KEY-PROPOSE",
            "its proposer knew that b is in the other part"
        );
    }

    #[test]
    fn what_was_carried_out_does_not_come_again() {
        // The first attempt came too late for its region, and its client was told so.
        assert_eq!(verdict(&[split(1), put(1, "z"), put(2, "z")], &[], &right_part()), "held");
        assert_eq!(verdict(&[split(1), put(2, "z"), put(2, "z")], &["z"], &right_part()), "S-ONCE");
    }

    #[test]
    fn a_stale_command_changes_nothing_and_a_fitting_one_the_same_everywhere() {
        assert_eq!(verdict(&[split(1)], &[], &right_part()), "held");
        assert_eq!(verdict(&[split(1)], &[], &region(1)), "S-EPOCH-APPLY", "the split was not made");
        assert_eq!(verdict(&[split(2)], &[], &region(1)), "held");
        assert_eq!(verdict(&[split(2)], &[], &right_part()), "S-EPOCH-APPLY");
    }

    #[test]
    fn stores_that_come_later_are_compared_with_the_first() {
        let mut history = RegionHistory::new(true);
        let (raft, kv) = store(&[put(1, "a"), split(1), put(2, "z")], &[]);
        history.check(&region(1), 5, &raft, &kv).unwrap();
        history.check(&right_part(), 8, &raft, &kv).unwrap();
        assert_eq!(history.check(&region(1), 6, &raft, &kv), Ok(()));
        assert_eq!(history.check(&right_part(), 7, &raft, &kv), Ok(()));
        assert_eq!(history.check(&right_part(), 6, &raft, &kv).map_err(|(id, _)| id), Err("S-EPOCH-APPLY"));
        // Behind an entry that is nowhere to be found, the word of the first store counts.
        assert_eq!(history.check(&region(9), 12, &raft, &kv), Ok(()));
        assert_eq!(history.believed, 1);
    }
}
