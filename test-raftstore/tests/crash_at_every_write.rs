//! Stores crash before and after every change of their disks, at every place of the write-order table.
//!
//! `SCENARIO=split` runs the crashes of one scenario, `AT=split:1:17-after-kv` one of them again, `AT=split:1` lists the changes.

use std::num::NonZero;
use std::panic::resume_unwind;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, thread};

use test_raftstore::ext::crash_points::{Mark, Point, Row, SCENARIOS, Scenario, Tally, explore, replay};
use test_raftstore::verdict::Failure;

fn fail<T>(failure: Box<Failure>) -> T {
    println!("{failure}");
    // The verdict says it all: no backtrace of the harness.
    resume_unwind(Box::new("see the failure report above"))
}

fn scenario(name: &str) -> &'static Scenario {
    let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
    found.unwrap_or_else(|| panic!("there is no scenario {name:?}"))
}

/// Crashes stores in all of these, as many at a time as there are cores.
fn explore_all(scenarios: &[Scenario]) -> Result<Tally, Box<Failure>> {
    let (next, all) = (AtomicUsize::new(0), Mutex::new(Tally::default()));
    let work = || {
        while let Some(scenario) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut tally = Tally::default();
            explore(scenario, None, &mut tally)?;
            println!("{:<16}{:>6} crashes", scenario.name, tally.crashes);
            all.lock().expect("nobody panics with it").merge(tally);
        }
        Ok::<(), Box<Failure>>(())
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })?;
    Ok(all.into_inner().expect("nobody panics with it"))
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_crash_at_every_write_is_made_up_for() {
    if let Ok(point) = env::var("AT") {
        let point: Point = point.parse().unwrap_or_else(|error| panic!("AT={point}: {error}"));
        return println!("{}", replay(&point).unwrap_or_else(fail));
    }
    let only = env::var("SCENARIO").ok();
    let scenarios = match &only {
        Some(name) => std::slice::from_ref(scenario(name)),
        None => SCENARIOS,
    };
    let tally = explore_all(scenarios).unwrap_or_else(fail);
    println!("{tally}");
    if only.is_none() {
        assert_eq!(tally.missing(), [""; 0], "places of the table at which no store has crashed");
    }
}

/// Each write that has to be synced, taken by a disk that does not. But for the second half of an identity: nothing is done with it before the first
/// peers are written, to the same engine and synced. And but for the log of a removed peer: the next start clears it. The rule
/// that is named is the one about whoever believes the disk first: the peer itself, or those to whom it makes a promise.
#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn a_write_that_is_not_synced_is_noticed() {
    let writes = [
        ("alone", Mark::first(Row::Append), "R-OWN-DISK"),
        ("append", Mark::first(Row::Append), "R-PROMISE"),
        ("snapshot", Mark::first(Row::SnapshotReceived), "RESTART"),
        ("snapshot", Mark::second(Row::SnapshotReceived), "RESTART"),
        ("snapshot", Mark::second(Row::SnapshotRestored), "S-RESTART-EQ"),
        ("compaction", Mark::first(Row::LogCompaction), "WRITE-ORDER"),
        ("split", Mark::only(Row::Split), "R-OWN-DISK"),
        ("assignment", Mark::only(Row::ChangeOfMembers), "S-EPOCH"),
        ("add-peer", Mark::only(Row::ChangeOfMembers), "S-EPOCH"),
        ("remove-peer", Mark::first(Row::EndOfPeer), "S-TOMB"),
        ("missed-removal", Mark::first(Row::EndOfPeer), "S-TOMB"),
        ("bootstrap", Mark::first(Row::Identity), "RESTART"),
        ("bootstrap", Mark::only(Row::FirstPeer), "R-OWN-DISK"),
    ];
    let wrong = writes.into_iter().filter_map(|(name, write, rule)| {
        let outcome = explore(scenario(name), Some(write), &mut Tally::default());
        let noticed = outcome.err().map_or("nothing", |failure| failure.id);
        (noticed != rule).then(|| format!("{name}: {write:?} is not synced, which breaks {noticed}, not {rule}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

/// Without crashes they are quick enough for `make test`.
#[test]
fn the_scenarios_of_merges_succeed() {
    for scenario in SCENARIOS.iter().filter(|scenario| scenario.name.starts_with("merge")) {
        let point = Point { scenario: scenario.name.into(), store: scenario.victims[0], strikes: vec![] };
        assert_ne!(replay(&point).unwrap_or_else(fail), "", "{} writes nothing", scenario.name);
    }
}

/// It is the split that finds more than an empty place: the peer has voted before.
#[test]
fn an_adopted_split_comes_to_a_peer_that_has_a_term() {
    let point =
        Point { scenario: "adopted-split".into(), store: scenario("adopted-split").victims[0], strikes: vec![] };
    let changes = replay(&point).unwrap_or_else(fail);
    let lines: Vec<&str> = changes.lines().collect();
    let is_born = |line: &str, id: u64| line.contains(&format!("apply state of region {id} (applied 5, truncated 5)"));
    let born = |id: u64| Some((id, lines.iter().position(|line| is_born(line, id))?));
    let (new, split) = (2..100).find_map(born).unwrap_or_else(|| panic!("no region was split off:\n{changes}"));
    let promised = format!("raft state of region {new} (");
    assert!(lines[..split].iter().any(|line| line.contains(&promised)), "{changes}");
}
