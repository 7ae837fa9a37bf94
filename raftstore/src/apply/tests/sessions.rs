//! Repeated and late writes with ids.

use bytes::Bytes;
use proto::{
    Extended,
    eraftpb::ConfChangeType,
    extpb::{EntryWrite, EntryWrites, WriteId},
};
use storage::{Cf, CompareAndSwap, Cursor, Modify, Reader, raw::value};

use super::*;
use crate::{
    apply::WriteResult,
    fixture::{conf_change, keys_in, put, raw_put, region, split},
    keys,
    records::{applied_index, region_in},
};

const HOUR: u64 = 3_600_000;

fn id(session: u64, call: u64) -> WriteId {
    let mut id = WriteId::default();
    (id.session, id.call, id.stamp) = (session, call, 1);
    id
}

fn with(mut id: WriteId, change: impl FnOnce(&mut WriteId)) -> WriteId {
    change(&mut id);
    id
}

fn puts(keys: &[&'static str]) -> Write {
    Write::Changes(keys.iter().map(|key| put(Cf::Raw, key)).collect())
}

fn deletion(start: &'static str, end: &'static str) -> Write {
    Write::Changes(vec![Modify::DeleteRange { cf: Cf::Raw, start: start.into(), end: end.into() }])
}

impl Applier {
    fn next(&self) -> (u64, Region) {
        (applied_index(&self.store.kv, REGION).unwrap() + 1, region_in(&self.store.kv, REGION).unwrap().unwrap())
    }

    /// Applies a write, and then drops the cache, as a restart does.
    fn once(&mut self, id: WriteId, write: Write) -> WriteResult {
        let ((index, region), mut own, mut extra) = (self.next(), EntryWrite::default(), EntryWrites::default());
        let base = entry::write_command(&region, write.into()).base;
        (own.id, own.requests) = (Some(id), base.requests.len() as u32);
        extra.writes.push(own);
        let entry = Entry { data: Extended { base, extra }.encode_to_vec().into(), ..no_op(index, TERM) };
        let (sender, result) = crossbeam_channel::bounded(1);
        self.apply([(entry, Waiting::Writes(vec![Box::new(move |it| sender.send(it).unwrap())]))]);
        self.run([ApplyWork::Reload(REGION)]).unwrap();
        result.try_recv().unwrap()
    }

    /// Deletes the raw keys, and returns them.
    fn take_keys(&self) -> String {
        let keys = keys_in(&self.store.kv, Cf::Raw);
        self.store.write_kv(|batch| batch.delete_range(Cf::Raw, "a", "z"));
        keys
    }

    /// The values of a region's summary and sessions.
    fn records(&self, region_id: u64) -> Vec<Vec<u8>> {
        let [start, end] = [region_id, region_id + 1].map(|id| keys::with_region(keys::SESSIONS, id));
        let (mut cursor, mut values) = (self.store.kv.cursor(Cf::Raft, Some(&start), Some(&end)).unwrap(), Vec::new());
        cursor.seek_to_first();
        while cursor.valid() {
            values.push(cursor.value().to_vec());
            cursor.next();
        }
        values
    }
}

#[test]
fn each_item_is_applied_once_however_its_batch_is_divided() {
    let mut applier = Applier::of(&region(&[11]));
    for (first_item, sent, applied) in
        [(1, &["e"][..], "e"), (3, &["g"], "g"), (0, &["d", "e", "f", "g"], "d f"), (2, &["f"], "")]
    {
        applier.once(with(id(1, 1), |id| id.first_item = first_item), puts(sent)).unwrap();
        assert_eq!(applier.take_keys(), applied);
    }
}

#[test]
fn a_later_call_makes_only_the_earlier_ones_of_its_slot_obsolete() {
    let mut applier = Applier::of(&region(&[11]));
    applier.once(id(1, 2), raw_put("d")).unwrap();
    applier.once(id(1, 1), raw_put("e")).unwrap_err();
    applier.once(with(id(1, 1), |id| id.slot = 31), raw_put("f")).unwrap();
    applier.once(id(2, 1), raw_put("g")).unwrap();
    assert_eq!(applier.take_keys(), "d f g");
}

#[test]
fn either_a_range_or_its_parts_are_deleted() {
    let (whole, left, right) = ((0, 99, "d", "h"), (0, 9, "d", "f"), (10, 89, "f", "h"));
    for (order, kept) in [([whole, left, right], ["", "e g", "e g"]), ([left, whole, right], ["g", "e g", "e"])] {
        let mut applier = Applier::of(&region(&[11]));
        for ((first, spare, start, end), kept) in order.into_iter().zip(kept) {
            applier.store.put_keys(&["e", "g"]);
            applier
                .once(with(id(1, 1), |id| (id.first_item, id.spare_items) = (first, spare)), deletion(start, end))
                .unwrap();
            assert_eq!(applier.take_keys(), kept);
        }
    }
}

#[test]
fn a_repeated_swap_keeps_its_first_decision() {
    let mut applier = Applier::of(&region(&[11]));
    let swap = |applier: &mut Applier, session| {
        let (key, value) = (Bytes::from("d"), value::encode(b"mine", value::NEVER));
        let swap = CompareAndSwap { cf: Cf::Raw, key, value, previous: None, now: 1 };
        let outcome = applier.once(id(session, 1), Write::CompareAndSwap(swap)).unwrap().unwrap();
        (outcome.succeeded, outcome.previous.is_some())
    };
    assert_eq!(
        [1, 1, 2, 2].map(|session| swap(&mut applier, session)),
        [(true, false), (true, false), (false, true), (false, true)]
    );
    assert_eq!(applier.take_keys(), "d");
    assert_eq!([1, 2].map(|session| swap(&mut applier, session)), [(true, false), (false, false)]);
    assert_eq!(applier.take_keys(), "");
}

#[test]
fn the_write_of_an_evicted_session_is_rejected_and_not_repeated() {
    // Old sessions are evicted early, and recent ones when there are too many.
    for (others, age) in [(10, HOUR), (8200, 1)] {
        let mut applier = Applier::of(&region(&[11]));
        applier.once(id(0, 1), raw_put("d")).unwrap();
        for session in 1..=others {
            applier.once(with(id(session, 1), |id| id.stamp = age + session), raw_put("e")).unwrap();
        }
        assert!((others.min(4096)..4200).contains(&(applier.records(REGION).len() as u64)));
        assert_eq!(applier.take_keys(), "d e");
        for stamp in [1, u64::MAX] {
            let error = applier.once(with(id(0, 1), |id| id.stamp = stamp), raw_put("d")).unwrap_err();
            let horizon = proto::session::horizon_in(&error.to_region_error().unwrap()).unwrap();
            applier.once(with(id(!stamp, 1), |id| id.stamp = horizon + 1), raw_put("f")).unwrap();
            assert_eq!(applier.take_keys(), "f");
        }
    }
}

#[test]
fn a_split_copies_the_sessions_and_a_removal_deletes_them() {
    let mut applier = Applier::of(&region(&[11, 12, 13]));
    applier.once(id(1, 1), raw_put("d")).unwrap();
    let sessions = applier.records(REGION);
    assert_eq!(sessions.len(), 2);
    for request in [split(&[("m", 20)]), conf_change(ConfChangeType::RemoveNode, 11)] {
        let (index, region) = applier.next();
        applier.apply([applier.admin(index, &region, request)]);
    }
    assert_eq!(applier.records(20)[1..], sessions[1..]);
    assert!(applier.records(REGION).is_empty());
}
