//! A failure report must lead to the cause. Each test plants a bug in the reference's server, and reads the report.

use std::rc::Rc;

use design_harness::{Broken, Checked, MILLISECOND, World};
use my_txn::{MyServer, MyTransaction};
use txn_interface::{Engine, Server};

use crate::inputs::Inputs;
use crate::interrupted::OTHER;
use crate::mishap::{Health, Mishap, TTL, Transit};
use crate::races::{CONTESTED, DIES_COMMITTED, DIES_LOCKED, DIES_LOCKING, STALLS_COMMITTED};
use crate::scenarios::m4::ALL_MISHAPS;
use crate::workload::{PLAIN_KEYS, Workload};
use crate::{Sim, Solution, basic};

type Request = <MyServer as Server>::Request;
type Response = <MyServer as Server>::Response;

const DENIES_COMMITS: u8 = 0;
const IGNORES_THE_TTL: u8 = 1;
const HIDES_LOCKS_FROM_GC: u8 = 2;
/// A status check of transaction 10 removes the lock of transaction 20.
const REMOVES_ANOTHER_LOCK: u8 = 3;
const KEEPS_LOCKS: u8 = 4;
const DOES_NOTHING: u8 = 5;
/// Locks stay for ever, and a read takes a locked key for absent.
const NEVER_RESOLVES: u8 = 6;

struct Faulty<const BUG: u8>(MyServer);

impl<const BUG: u8> Server for Faulty<BUG> {
    type Request = Request;
    type Response = Response;

    fn start(engine: Engine) -> Self {
        Self(MyServer::start(engine))
    }

    async fn handle(&self, mut request: Request) -> Response {
        match (BUG, &mut request) {
            (IGNORES_THE_TTL, Request::CheckStatus { expired, .. }) => *expired = true,
            (HIDES_LOCKS_FROM_GC, Request::ScanLocks { .. }) => return Response::Locked(Vec::new()),
            (REMOVES_ANOTHER_LOCK, Request::CheckStatus { primary, start_ts: 10, .. }) => {
                self.0.handle(Request::Rollback { keys: vec![primary.clone()], start_ts: 20 }).await;
            }
            (KEEPS_LOCKS, Request::Rollback { .. }) => return Response::Done,
            (DOES_NOTHING, Request::Read { .. }) => return Response::Pairs(Vec::new()),
            (DOES_NOTHING, Request::ScanLocks { .. }) => {}
            (DOES_NOTHING, _) => return Response::Done,
            _ => {}
        }
        match (BUG, self.0.handle(request).await) {
            (DENIES_COMMITS, Response::Committed(_)) => Response::RolledBack,
            (NEVER_RESOLVES, Response::Locked(_)) => Response::Pairs(Vec::new()),
            (_, response) => response,
        }
    }
}

fn report<const BUG: u8>(inputs: Inputs, scenario: impl AsyncFnOnce(&Sim) -> Checked + 'static) -> String {
    let solution =
        Solution { start: |engine| Rc::new(Faulty::<BUG>::start(engine)), ..Solution::of::<MyTransaction>() };
    Sim::run(&mut World::new(0, 0, None), solution, inputs, scenario).expect_err("the bug is detected").details
}

fn assert_in_order(report: &str, parts: &[&str]) {
    parts.iter().fold(report, |rest, part| rest.split_once(part).unwrap_or_else(|| panic!("no {part} in\n{report}")).1);
}

#[test]
fn a_report_shows_the_fault_and_a_third_transactions_wrong_call_but_no_other_keys() {
    let report = report::<DENIES_COMMITS>(Inputs::plain(), async |sim: &Sim| {
        sim.leave_locks(CONTESTED, DIES_COMMITTED).await?;
        sim.load(OTHER, &[b"unrelated"]).await?;
        sim.read(OTHER, &[b"q"]).await;
        Ok(())
    });
    assert_in_order(&report, &["committed 20", "FAULT", "client 4 dies", "txn 50 to shard 2: Check", "-> RolledBack"]);
    assert!(!report.contains("unrelated"), "{report}");
}

#[test]
fn a_report_shows_a_call_that_damaged_the_key_on_behalf_of_another_key() {
    let report = report::<REMOVES_ANOTHER_LOCK>(Inputs::plain(), async |sim: &Sim| {
        sim.leave_locks(CONTESTED, DIES_LOCKING).await?;
        let second = sim.start_commit(sim.begin_writer(1, &[b"c", b"h"]).await, STALLS_COMMITTED).await?;
        sim.read(OTHER, &[b"q"]).await;
        second.wait().await;
        Ok(())
    });
    assert_in_order(&report, &["client 4 dies", "client 1 stalls", "* txn 40 to shard 2: CheckStatus"]);
}

#[test]
fn a_report_of_a_needless_abort_shows_who_rolled_the_writer_back() {
    let report = report::<IGNORES_THE_TTL>(Inputs::plain(), async |sim: &Sim| {
        let commit = sim.prepare_victim().await?.must_commit("it had no rival");
        let (_, result) = sim.interrupt(0, Mishap(Transit::Normal, Health::Stalls(TTL / 2)), commit).await;
        sim.read(OTHER, &[b"q"]).await;
        result.wait().await.expect("the victim lives")?;
        Err(Broken::contract("X-COMMITS", sim.state().tolerated["txn-22"].clone()))
    });
    assert_in_order(&report, &["client 1 stalls", "* txn 40", "expired: false } -> RolledBack", "Commit {"]);
}

#[test]
fn a_report_shows_the_collection_that_removed_an_outcome() {
    let report = report::<HIDES_LOCKS_FROM_GC>(Inputs::plain(), async |sim: &Sim| {
        sim.leave_locks(CONTESTED, DIES_COMMITTED).await?;
        sim.overwrite(OTHER, &[b"h"]).await?;
        sim.collect_up_to_now().await;
        Ok(())
    });
    assert_in_order(&report, &["client 4 dies", "ScanLocks", "to shard 2: Collect", "CheckStatus", "-> RolledBack"]);
}

#[test]
fn a_report_of_a_long_run_with_random_inputs_is_short() {
    let mut rng = World::<()>::new(0, 0, None).rng("inputs");
    let all = std::iter::repeat_with(|| Inputs::draw(&mut rng));
    for inputs in all.filter(|inputs| inputs.ranges.len() > 5).take(3) {
        let report = report::<DENIES_COMMITS>(inputs, async |sim: &Sim| {
            let period = 100 * MILLISECOND;
            Workload { clients: 6, transactions: 40, keys: PLAIN_KEYS, period, mishaps: ALL_MISHAPS }.run(sim).await;
            sim.sleep(3 * TTL).await;
            Ok(())
        });
        assert_in_order(&report, &["random inputs", "CheckStatus", "-> RolledBack"]);
        assert!(report.lines().count() < 50 && report.lines().all(|line| line.chars().count() < 270), "{report}");
    }
}

#[test]
fn a_report_of_a_stall_shows_the_exchange_that_repeats() {
    let report =
        report::<KEEPS_LOCKS>(Inputs::plain(), async |sim: &Sim| sim.leave_locks(CONTESTED, DIES_LOCKED).await);
    assert_in_order(&report, &["txn-24", "repeats without progress: ", "Rollback {"]);
    let calls = report.split_once("progress: ").and_then(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok());
    assert!(calls.is_some_and(|calls| calls < 2_000), "{report}");
}

#[test]
fn a_stall_hides_no_wrong_read_before_it() {
    let report = report::<DENIES_COMMITS>(Inputs::plain(), async |sim: &Sim| {
        sim.leave_locks(CONTESTED, DIES_COMMITTED).await?;
        sim.read(OTHER, CONTESTED).await;
        Err(Broken::stuck("X-PROGRESS", "a stall"))
    });
    assert_in_order(&report, &["misses a write of the same transaction"]);
}

#[test]
fn the_basic_run_of_a_missing_milestone_fails() {
    let failures = [
        ("m1", "was read instead of"),
        ("m2", "both committed"),
        ("m3", "was read instead of"),
        ("m4", "was read instead of"),
        ("m5", "freed none"),
    ];
    for (milestone, failure) in failures {
        let report = report::<DOES_NOTHING>(Inputs::plain(), async move |sim: &Sim| basic::run(sim, milestone).await);
        assert_in_order(&report, &[failure]);
    }
    let stall = report::<KEEPS_LOCKS>(Inputs::plain(), async |sim: &Sim| basic::run(sim, "m3").await);
    assert_in_order(&stall, &["did not return"]);
    for milestone in ["m3", "m4"] {
        let report = report::<NEVER_RESOLVES>(Inputs::plain(), async move |sim: &Sim| basic::run(sim, milestone).await);
        assert_in_order(&report, &["misses a write of the same transaction"]);
    }
}
