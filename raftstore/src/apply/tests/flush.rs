//! What the apply worker writes, and when it responds.

use proto::metapb::Region;
use storage::{Cf, engine::mem::MemFault};

use super::Applier;
use crate::{
    apply::Outcome,
    fixture::{REGION, keys_in, put, region},
    message::Waiting,
    records::{applied_index, put_first_state},
};

const OTHER: u64 = 20;

/// A worker with two regions, both applied up to index 5.
fn applier() -> Applier {
    let applier = Applier::of(&region(&[11, 12, 13]));
    applier.store.write_kv(|batch| put_first_state(batch, &Region { id: OTHER, ..region(&[21, 22, 23]) }));
    applier
}

/// Leaves the worker as a region's entry 6 does, which puts the key if there is one. Its client has the region's id.
fn apply_entry(applier: &mut Applier, region_id: u64, key: Option<&'static str>) {
    let worker = &mut applier.worker;
    let mut region = worker.take_region(region_id).unwrap().unwrap();
    (region.state.applied_index, region.changed) = (6, true);
    worker.regions.insert(region_id, region);
    worker.worked_on.insert(region_id);
    worker.batch.extend(key.map(|key| put(Cf::Raw, key)));
    worker.queue_response(Waiting::Writes(vec![applier.responses.callback(region_id)]), Ok(Outcome::Written(None)));
}

#[test]
fn a_flush_writes_data_and_applied_indexes_atomically_2b() {
    let mut applier = applier();
    apply_entry(&mut applier, REGION, Some("d"));
    apply_entry(&mut applier, OTHER, Some("u"));
    applier.worker.flush().unwrap();
    let state = |kv: &_| (keys_in(kv, Cf::Raw), [REGION, OTHER].map(|id| applied_index(kv, id).unwrap()));
    let (kv, before, after) = (&applier.store.kv, (String::new(), [5, 5]), ("d u".to_owned(), [6, 6]));
    assert_eq!(state(kv), after, "wrong keys and applied indexes in the engine");
    for crashed in (0..=kv.unsynced()).map(|survivors| state(&kv.crash_image(survivors))) {
        assert!([&before, &after].contains(&&crashed), "R-APPLY-SAME: a crash leaves the keys and indexes {crashed:?}");
    }
    let is_unreported = applier.worker.worked_on.len() == 2 && applier.worker.regions.values().all(|it| it.changed);
    assert!(is_unreported, "worked_on and changed must stay as they are, so that the peers get their reports");

    let mut applier = self::applier();
    apply_entry(&mut applier, REGION, None);
    applier.worker.flush().unwrap();
    assert_eq!(state(&applier.store.kv).1, [6, 5], "wrong applied indexes after an entry without data");
}

#[test]
fn a_flush_responds_once_and_only_after_its_write_2b() {
    let mut applier = applier();
    apply_entry(&mut applier, REGION, Some("d"));
    apply_entry(&mut applier, OTHER, None);
    for expected in [&["10: Ok", "20: Ok"][..], &[]] {
        applier.worker.flush().unwrap();
        assert_eq!(applier.responses.take(), expected, "S-CB-ONCE: each queued response must be sent once");
    }

    let mut applier = self::applier();
    apply_entry(&mut applier, REGION, Some("d"));
    applier.store.kv.faults().fail_next(MemFault::Io, 1);
    applier.worker.flush().expect_err("the engine's error must be returned");
    assert_eq!(applier.responses.take(), [""; 0], "S-ANSWER: a write was acknowledged, although it was not written");
}
