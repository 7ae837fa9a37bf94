//! Tests of the journal. The store is a map that executes one request at a time, so every crash point can be tried.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use design_stack::{Event, Gateway, Layers, Settings, first_region};
use store_interface::{Command, Input, Reply, Request};
use test_design_store::relay::CrashableEngine;
use txn_interface::{KeyRange, Outcome};

type Pairs = BTreeMap<Bytes, Bytes>;

const RECORD_BYTES: usize = 64;

/// The keys and values of a store, each after its length in one byte. Format 1 wrote them for `FIXTURE_COMMITS` commits
/// on `KEYS` keys, and crashed in its second checkpoint.
const FORMAT_1: &[u8] = include_bytes!("fixtures/journal-format-1.bin");
const FIXTURE_COMMITS: usize = 16;
const KEYS: usize = 13;

/// The writes of a commit. They fall on both sides of a checkpoint's position, and some take two records.
fn writes(commit: usize, keys: usize) -> [(Bytes, Option<Bytes>); 3] {
    let key = |number: usize| Bytes::from(format!("{:03}", number % keys));
    let value = |size| Some(Bytes::from(format!("{commit:.<size$}")));
    [(key(5 * commit + 2), None), (key(commit), value(15 + commit % 3 * 15)), (key(3 * commit + 1), value(10))]
}

#[derive(Default)]
struct Simulation {
    keys: usize,
    store: Pairs,
    disk: CrashableEngine,
    /// How many commits are acknowledged or have been read back, and the contents after them.
    commits: Rc<Cell<usize>>,
    contents: Rc<RefCell<Pairs>>,
    /// The requests of a crashed gateway, and how many others arrive before them.
    late: Option<(usize, VecDeque<Request>)>,
    /// For each commit, how many records were written while it waited.
    waits: BTreeMap<usize, usize>,
}

impl Simulation {
    /// Starts a gateway that checks the contents, and continues up to `end` commits. It crashes when it is idle, or
    /// after `requests`. Returns its requests in flight.
    fn run(&mut self, end: usize, requests: usize) -> VecDeque<Request> {
        let mut settings = Settings::new(Layers::from_given("raft,store,txn").unwrap(), 0);
        settings.record_bytes = RECORD_BYTES;
        self.disk.crash();
        let mut gateway = Gateway::start(settings, self.disk.open(), Duration::ZERO);
        let (database, is_done) = (gateway.database(), Rc::new(Cell::new(false)));
        let (keys, commits, contents, done) = (self.keys, self.commits.clone(), self.contents.clone(), is_done.clone());
        gateway.spawn(async move {
            let advance = || apply(&mut contents.borrow_mut(), commits.replace(commits.get() + 1), keys);
            let found = Pairs::from_iter(database.begin().await.scan(KeyRange::default(), usize::MAX).await.unwrap());
            // The interrupted commit may have taken effect.
            if found != *contents.borrow() {
                advance();
            }
            assert_eq!(found, *contents.borrow());
            while commits.get() < end {
                let mut txn = database.begin().await;
                for (key, value) in writes(commits.get(), keys) {
                    match value {
                        Some(value) => txn.put(key, value).unwrap(),
                        None => txn.delete(key).unwrap(),
                    }
                }
                assert!(matches!(txn.commit().await, Outcome::Committed(_)));
                advance();
            }
            done.set(true);
        });
        let (mut event, mut in_flight) = (Event::Report { store: 1, region: first_region(), term: 1 }, VecDeque::new());
        for served in 0.. {
            for (_, input) in gateway.step(Duration::ZERO, vec![event]) {
                let Input::Request(request) = input else { panic!("the scheduler has nothing to do") };
                in_flight.push_back(request);
            }
            if let Some((_, late)) = self.late.take_if(|(after, _)| *after == served || in_flight.is_empty()) {
                late.into_iter().for_each(|request| drop(self.execute(request.command)));
            }
            if served == requests || in_flight.is_empty() {
                break;
            }
            let Request { id, command, .. } = in_flight.pop_front().unwrap();
            let is_awaited = !is_done.get() && matches!(command, Command::CompareAndSwap { .. });
            *self.waits.entry(self.commits.get()).or_default() += usize::from(is_awaited);
            event = Event::Response { request_id: id, response: Ok(self.execute(command)) };
        }
        assert!(is_done.get() || !in_flight.is_empty(), "the gateway is stuck");
        in_flight
    }

    fn execute(&mut self, command: Command) -> Reply {
        match command {
            Command::Scan { .. } => Reply::Pairs(Vec::from_iter(self.store.clone())),
            Command::CompareAndSwap { key, expected: None, value } => {
                let previous = self.store.get(&key).cloned();
                self.store.entry(key).or_insert(value);
                Reply::Value(previous)
            }
            Command::Delete { key } => {
                self.store.remove(&key);
                Reply::Done
            }
            other => panic!("a journal does not send {other:?}"),
        }
    }

    fn of_format_1() -> Self {
        let mut simulation = Self { keys: KEYS, ..Self::default() };
        // The fixture's gateway has had the first writer's id.
        simulation.run(0, 0);
        let mut rest = Bytes::from_static(FORMAT_1);
        let mut field = || rest.try_get_u8().ok().map(|length| rest.split_to(length.into()));
        simulation.store = std::iter::from_fn(|| field().zip(field())).collect();
        (0..FIXTURE_COMMITS).for_each(|commit| apply(&mut simulation.contents.borrow_mut(), commit, KEYS));
        simulation.commits.set(FIXTURE_COMMITS);
        simulation
    }
}

fn apply(contents: &mut Pairs, commit: usize, keys: usize) {
    for (key, value) in writes(commit, keys) {
        match value {
            Some(value) => contents.insert(key, value),
            None => contents.remove(&key),
        };
    }
}

/// Crashes the gateway at each request of `count` commits, which must replace all records that were there before.
fn crash_at_every_request(start: fn() -> Simulation, count: usize) {
    for point in 0.. {
        // The oldest request in flight is lost, or all arrive: before the successor's scan, before its fence, or last.
        for (lost, after) in [(1, 0), (0, 0), (0, 1), (0, usize::MAX)] {
            let mut simulation = start();
            let mut in_flight = simulation.run(simulation.commits.get() + count, point);
            if in_flight.is_empty() {
                assert!(start().store.keys().all(|old| !simulation.store.contains_key(old)), "no checkpoint has ended");
                return;
            }
            simulation.late = Some((after, in_flight.split_off(lost)));
            simulation.run(simulation.commits.get() + 2, usize::MAX);
            simulation.run(0, usize::MAX);
        }
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=my-cluster"]
fn a_journal_survives_a_crash_at_every_request() {
    let start = || {
        let mut simulation = Simulation { keys: KEYS, ..Simulation::default() };
        simulation.run(8, usize::MAX);
        simulation
    };
    crash_at_every_request(start, 16);
}

#[test]
fn a_journal_of_format_1_survives_a_crash_at_every_request() {
    crash_at_every_request(Simulation::of_format_1, 6);
}

#[test]
fn a_commit_waits_for_few_records_and_the_journal_stays_bounded() {
    let mut simulation = Simulation { keys: 101, ..Simulation::default() };
    // The commits never pause, so the checkpoints get no idle time.
    simulation.run(usize::MAX, 4000);
    let longest = simulation.waits.values().max().unwrap();
    assert!(*longest <= 5, "a commit waited for {longest} records");
    assert!(simulation.store.len() < 500, "the journal has {} records", simulation.store.len());
    simulation.run(0, usize::MAX);
}
