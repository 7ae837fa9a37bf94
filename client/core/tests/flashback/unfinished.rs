//! A flashback that cannot finish says so, keeps its version readable, and lets a repetition finish.

use client_core::Error;
use client_core::maintenance::SafePoints;
use pollster::block_on;
use storage::ext::Replica;
use storage::kv::AnyStorage;

use crate::{Case, Commit, KEYS, RANGE, at_every_step, commit_and_die};

#[test]
fn backing_out_of_inherited_regions_keeps_the_version() {
    for (loses_record, meets_gc) in [(false, false), (true, false), (true, true)] {
        let case = Case::new();
        // Each closes one region and dies. The first also needs the region of the second.
        let mut both =
            [RANGE, ("d", "z")].map(|range| case.flashback(range, case.versions[usize::from(range != RANGE)]));
        for (index, flashback) in both.iter_mut().enumerate() {
            while case.world.state().barriers.len() == index && flashback.result.is_none() {
                flashback.advance(1);
            }
        }
        for (index, flashback) in both.iter_mut().enumerate() {
            while !case.world.state().regions[index].is_in_flashback && flashback.result.is_none() {
                flashback.advance(1);
            }
        }
        case.world.state().barriers.retain(|_, ts| !loses_record || *ts != case.versions[0]);
        if meets_gc {
            // A repetition writes a record that cannot hold the version, and dies.
            case.world.state().announced = case.versions[1];
            let mut repetition = case.flashback(RANGE, case.versions[0]);
            while case.world.state().barriers.len() == 1 && repetition.result.is_none() {
                repetition.advance(1);
            }
            case.world.state().announced = 0;
        }

        let result = case.flashback(RANGE, case.versions[0]).finish();
        assert!(matches!(result, Err(Error::Undetermined(_))), "{result:?}");
        assert!(case.holds_version());
        assert_eq!(case.world.state().barriers.len(), 2 + usize::from(meets_gc), "no redundant record");

        assert_eq!(case.read(&KEYS, case.flashback(("d", "z"), case.versions[1]).finish().unwrap()), "3322");
        assert_eq!(case.read(&KEYS, case.flashback(RANGE, case.versions[0]).finish().unwrap()), "1112");
        case.assert_finished();
    }
}

#[test]
fn a_rejected_repetition_keeps_the_version_although_no_region_was_closed() {
    let case = Case::new();
    // The record of an earlier release, whose regions have been opened.
    case.world.state().barriers.insert("tinykv_flashback a..e".to_owned(), case.versions[0]);
    let mut flashback = case.flashback(RANGE, case.versions[0]);
    while !case.world.state().regions[0].is_in_flashback && flashback.result.is_none() {
        flashback.advance(1);
    }
    let (later, ctx) = (case.now(), case.world.state().context("d"));
    case.world.state().barriers.insert(format!("tinykv_flashback d..z (to 9, start {later}, commit 0, range 1)"), 9);
    block_on(case.world.store.storage().replica().set_flashback(&ctx, Some(later))).unwrap();
    assert!(matches!(flashback.finish(), Err(Error::Refused(_))));
    assert!(case.holds_version());
}

#[test]
fn a_later_version_is_accepted_once_a_requested_safe_point_has_passed_the_first() {
    at_every_step(|case, _interrupted| {
        case.world.state().requested_safe_point = case.versions[1];
        case.world.store.safe_point().advance(case.versions[1]);
        let result = case.flashback(RANGE, case.versions[0]).finish();
        assert!(matches!(&result, Err(Error::Refused(reason)) if reason.contains("safe point")), "{result:?}");
        assert_eq!(case.read(&KEYS, case.flashback(RANGE, case.versions[1]).finish().unwrap()), "2223");
    });
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_primary_in_a_closed_region_of_an_earlier_release_costs_one_repetition() {
    let (keys, mut failures) = (["a", "d"], 0);
    for more_steps in 0..12 {
        at_every_step(|case, mut first| {
            case.world.state().released_region = Some(1);
            let is_open = !case.read(&keys, case.now()).contains('?');
            let commit_ts = is_open.then(|| commit_and_die(case, Commit::TwoPhase, keys));
            first.advance(more_steps);
            let reverted_at = case.flashback(RANGE, case.versions[0]).finish().unwrap_or_else(|error| {
                assert!(matches!(&error, Error::Undetermined(reason) if reason.contains("upgrade")), "{error}");
                assert!(case.holds_version());
                failures += 1;
                case.flashback(RANGE, case.versions[0]).finish().unwrap()
            });
            assert_eq!(case.read(&KEYS, reverted_at), "1113");
            assert!(commit_ts.is_none_or(|ts| case.read(&keys, ts) == "44"));
        });
    }
    assert!(failures > 0);
}

#[test]
fn a_repetition_that_gc_overtakes_leaves_no_record() {
    at_every_step(|case, _interrupted| {
        case.world.state().barriers.clear();
        let mut repetition = case.flashback(RANGE, case.versions[0]);
        // It has checked the safe point, and holds nothing yet.
        repetition.advance(2);
        block_on(case.world.advance_safe_point(case.versions[1])).unwrap();
        assert!(matches!(repetition.finish(), Err(Error::Refused(_))));
        assert!(case.world.state().barriers.is_empty());
        assert_eq!(case.read(&KEYS, case.flashback(RANGE, case.versions[1]).finish().unwrap()), "2223");
    });
}

#[test]
fn a_rejected_repetition_removes_a_record_that_failed_to_hold_the_version() {
    let case = Case::new();
    let ([version, later], start_ts) = (case.versions, case.now() + 1);
    let mut interrupted = case.flashback(RANGE, version);
    while !case.holds_version() && interrupted.result.is_none() {
        interrupted.advance(1);
    }
    case.world.state().barriers.values_mut().for_each(|ts| *ts = start_ts);
    block_on(case.world.advance_safe_point(later)).unwrap();
    case.flashback(("x", "z"), version).finish().unwrap_err();
    assert_eq!(case.world.state().barriers.len(), 1, "the record belongs to another range");
    for closed_by in [Some(start_ts), None] {
        let ctx = case.world.state().context("a");
        block_on(case.world.store.storage().replica().set_flashback(&ctx, closed_by)).unwrap();
        assert!(matches!(case.flashback(RANGE, version).finish(), Err(Error::Refused(_))));
        assert_eq!(case.world.state().barriers.len(), usize::from(closed_by.is_some()));
    }
}

#[test]
fn a_repetition_without_its_record_does_not_inherit_from_itself() {
    let (case, released) = (Case::new(), "tinykv_flashback a..e");
    case.world.state().barriers.insert(released.to_owned(), case.versions[0]);
    let (start_ts, ctx) = (case.now(), case.world.state().context("a"));
    block_on(case.world.store.storage().replica().set_flashback(&ctx, Some(start_ts))).unwrap();
    let mut flashback = case.flashback(RANGE, case.versions[0]);
    for _ in 0..500 {
        flashback.advance(1);
        case.world.state().barriers.retain(|name, _| name == released);
    }
    assert_eq!(case.read(&KEYS, flashback.result.expect("the takeover ends").unwrap()), "1113");
}

#[test]
fn a_flashback_that_fails_only_to_remove_its_record_advises_no_repetition() {
    let case = Case::new();
    case.world.state().rejects_releases = true;
    let error = case.flashback(RANGE, case.versions[0]).finish().unwrap_err().to_string();
    assert!(error.contains("the range is reverted") && !error.contains("repeat"), "{error}");
    assert!(case.holds_version());
}

#[test]
fn a_repetition_names_a_split_part_that_stays_closed_without_a_record() {
    let case = Case::new();
    let close = |key| {
        let (start_ts, ctx) = (case.now(), case.world.state().context(key));
        block_on(case.world.store.storage().replica().set_flashback(&ctx, Some(start_ts))).unwrap();
    };
    // A second attempt took over only the part outside the range, and the records of both are lost.
    close("d");
    case.world.state().split("f");
    close("f");
    let error = case.flashback(RANGE, case.versions[0]).finish().unwrap_err().to_string();
    assert!(error.contains("the range is reverted") && error.contains("without a record: 4."), "{error}");
    let opened_at = block_on(case.maintenance().flashback(.., case.now())).unwrap();
    assert_eq!(case.read(&KEYS, opened_at), "1113");
    case.assert_finished();
}
