//! Following health's advice cures the problem. `cures.txt` has the cases, and this file runs them on [`Faulty`].
//!
//! Invariants: a new [`Kind`] needs a case, and an action counts as a cure only if the problem lasts without it.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::panic::catch_unwind;

use proto::featurepb::ExactSplits;
use proto::metapb::StoreLabel;
use scheduler::ext::health::{HealthProblem, Kind, Subject};

use crate::faulty::Fault::{self, *};
use crate::faulty::Faulty;
use crate::obedient::{region, report};

/// Bounds each wait. The longest is the backoff of a store that has stalled.
const CURE_SECONDS: u64 = 300;
/// Longer than any symptom needs to become a problem.
const RELAPSE_SECONDS: u64 = 12;
const NAMED_FAULTS: &[Fault] = &[
    Unreachable,
    Mute,
    CutOff,
    DropsSnapshots,
    SendsNoSnapshots,
    SlowDisk,
    HungDisk,
    FullDisk,
    NoInodes,
    Diverged,
    Lagging,
    NoHeartbeats,
    Outdated,
    Unsplittable,
    FastClock,
];

struct AdviceCase {
    kind: Kind,
    cause: String,
    /// Each alternative: the remedy's words, and the steps that they ask for.
    cures: Vec<(String, String)>,
}

fn advice_cases() -> Vec<AdviceCase> {
    let (table, mut cases) = (read_to_string("tests/placement/cures.txt").unwrap(), Vec::<AdviceCase>::new());
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some((words, steps)) = line.split_once(" => ") {
            cases.last_mut().unwrap().cures.push((words.trim().to_owned(), steps.to_owned()));
        } else {
            let (name, cause) = line.split_once(": ").expect(line);
            let kind = *Kind::ALL.iter().find(|kind| kind.name() == name).expect(line);
            cases.push(AdviceCase { kind, cause: cause.to_owned(), cures: Vec::new() });
        }
    }
    cases
}

/// One run of a case.
struct CureTrial {
    world: Faulty,
    /// The problem whose remedy is being followed.
    advice: Option<HealthProblem>,
    /// For how many seconds a problem of its kind has remained.
    lasted: u64,
}

impl CureTrial {
    /// Runs until health gives the case's advice.
    fn caused_by(case: &AdviceCase) -> Self {
        let mut trial = Self { world: Faulty::new(3, 2, true, &[]), advice: None, lasted: 0 };
        trial.world.survivors_resume = true;
        trial.perform(&case.cause);
        let offers_all = |it: &HealthProblem| case.cures.iter().all(|(words, _)| it.remedy.contains(words));
        trial.advice = Some(trial.await_problem(|it| it.kind == case.kind && offers_all(it)));
        trial
    }

    fn await_health<T>(&mut self, what: &str, find: impl Fn(Vec<HealthProblem>) -> Option<T>) -> T {
        for _ in 0..CURE_SECONDS {
            let problems = self.world.park.cluster.problems();
            let remains = self.advice.as_ref().is_some_and(|advice| problems.iter().any(|it| it.kind == advice.kind));
            if let Some(found) = find(problems) {
                return found;
            }
            self.lasted += u64::from(remains);
            self.world.run(1);
        }
        panic!("timed out waiting for {what}: {:?}", self.world.park.cluster.problems());
    }

    fn await_problem(&mut self, is_wanted: impl Fn(&HealthProblem) -> bool) -> HealthProblem {
        self.await_health("the advice", |problems| problems.into_iter().find(&is_wanted))
    }

    /// The store that the advice concerns, or else those that its remedy names first.
    fn advised_stores(&self) -> Vec<u64> {
        let advice = self.advice.as_ref().unwrap();
        if let Subject::Store(id) = advice.subject {
            return vec![id];
        }
        let words = advice.remedy.split(' ').skip_while(|word| !["store", "stores"].contains(word)).skip(1);
        let ids = Vec::from_iter(words.map_while(|word| word.trim_end_matches([',', '.']).parse::<u64>().ok()));
        assert!(!ids.is_empty(), "no store is named: {advice:?}");
        ids
    }

    fn perform(&mut self, steps: &str) {
        for step in steps.split("; ") {
            match Vec::from_iter(step.split(' '))[..] {
                ref words if words.contains(&"ID") => {
                    self.advised_stores().iter().for_each(|id| self.perform(&step.replace("ID", &id.to_string())));
                }
                ["wait"] => {}
                ["wait", seconds] => self.world.run(seconds.parse().unwrap()),
                ["paste"] => self.paste_command(&self.advice.clone().unwrap()),
                ["retire"] => {
                    let is_emptied = |it: &HealthProblem| {
                        it.remedy.contains("holds no replicas") || it.cause.contains("no longer holds any")
                    };
                    let next = self.await_problem(is_emptied);
                    self.paste_command(&next);
                }
                ["ended"] => {
                    let kind = self.advice.as_ref().unwrap().kind;
                    self.await_health("its end", |problems| problems.iter().all(|it| it.kind != kind).then_some(()));
                }
                ["regions", count] => self.world = Faulty::new(3, count.parse().unwrap(), true, &[]),
                ["failover"] => self.world.park.succeed(),
                ["location-labels", key] => {
                    let keys = [self.world.park.cluster.location_labels().keys(), &[key.to_owned()]].concat();
                    self.world.park.cluster.set_location_labels(keys.try_into().unwrap());
                }
                ["split"] => {
                    let regions = &mut self.world.park.regions;
                    let left = regions.get_mut(&2).unwrap().region.as_mut().unwrap();
                    left.end_key = "z".into();
                    left.region_epoch.as_mut().unwrap().version += 1;
                    regions.insert(9, report(&region(9, ("z", ""), &[3, 4, 5]), 10));
                }
                ref words @ ["store" | "scheduler", ..] => {
                    if let Err(error) = self.run_ctl(words) {
                        assert!(error.to_string().contains("30 s"), "`{step}` failed: {error}");
                        self.world.run(30);
                        self.run_ctl(words).unwrap();
                    }
                }
                [verb, ref ids @ ..] if !ids.is_empty() => {
                    ids.iter().for_each(|id| self.act_on_store(verb, id.parse().expect(step)));
                }
                _ => panic!("unknown step: {step}"),
            }
        }
    }

    fn act_on_store(&mut self, verb: &str, id: u64) {
        let Faulty { park, faults, .. } = &mut self.world;
        match verb {
            "start" => {
                assert!(!park.alive.contains(&id), "store {id} is running");
                park.join(id);
                park.store_reports(id);
            }
            "stop" => assert!(park.alive.remove(&id), "store {id} is not running"),
            "fix" => assert!(faults.remove(&id).is_some(), "store {id} has no fault"),
            "corrupt" => _ = faults.insert(id, Corrupted(100 + id)),
            "unregistered" => {
                let meta = park.regions.get_mut(&1).unwrap().region.as_mut().unwrap();
                meta.peers = region(1, ("", ""), &[1, 2, id]).peers;
                meta.region_epoch.as_mut().unwrap().conf_ver += 2;
            }
            _ => _ = faults.insert(id, *NAMED_FAULTS.iter().find(|it| format!("{it:?}") == verb).expect(verb)),
        }
    }

    fn paste_command(&mut self, problem: &HealthProblem) {
        self.perform(problem.remedy.split_once("tinykv-ctl ").expect("the remedy has a command").1);
    }

    fn run_ctl(&mut self, words: &[&str]) -> scheduler::state::Result<()> {
        let (cluster, now_ms) = (&mut self.world.park.cluster, self.world.park.now_ms);
        let (mut schedule, number) = (*cluster.schedule(), |word: &str| word.parse::<u64>().expect(word));
        match *words {
            ["store", "remove", id] => _ = cluster.remove_store(number(id), false, now_ms)?,
            ["store", "remove", id, "--force"] => _ = cluster.remove_store(number(id), true, now_ms)?,
            ["store", "remove", id, "--force", "--accept-loss"] => {
                _ = cluster.declare_store_lost(number(id), now_ms)?
            }
            ["store", "cancel-removal", id] => cluster.cancel_store_removal(number(id))?,
            ["store", "label", id, label] => {
                let (key, value) = label.split_once('=').unwrap();
                cluster.change_store(number(id), &[StoreLabel { key: key.into(), value: value.into() }], None)?;
            }
            ["scheduler", "why", "region", id] => _ = cluster.explain_region(number(id), now_ms)?,
            ["scheduler", "set", "exact-raw-splits", "on"] => cluster.set_exact_splits(ExactSplits::On)?,
            ["scheduler", "set", "exact-raw-splits", "off"] => cluster.set_exact_splits(ExactSplits::Off)?,
            ["scheduler", "set", "repair", value] => schedule.repair = value == "on",
            ["scheduler", "set", "balance-regions", value] => schedule.balance_regions = value == "on",
            ["scheduler", "set", "max-store-down-seconds", value] => schedule.max_store_down_seconds = number(value),
            _ => panic!("unknown command: {words:?}"),
        }
        cluster.put_schedule(schedule)
    }
}

fn follow_each_alternative(case: &AdviceCase) {
    let mut longest = None;
    for (_, steps) in &case.cures {
        println!("{}: {} => {steps}", case.kind.name(), case.cause);
        let mut trial = CureTrial::caused_by(case);
        trial.perform(steps);
        trial.await_health("a healthy cluster", |problems| problems.is_empty().then_some(()));
        trial.world.run(RELAPSE_SECONDS);
        assert_eq!(trial.world.park.cluster.problems(), []);
        trial.world.park.check_complete();
        longest = longest.max((!steps.starts_with("wait")).then_some(trial.lasted));
    }
    if let Some(seconds) = longest {
        let mut untreated = CureTrial::caused_by(case).world;
        untreated.run(seconds + 1);
        assert!(untreated.problem(case.kind).is_some(), "it also ends by itself within {seconds} s");
    }
}

#[test]
fn following_the_advice_makes_the_cluster_healthy() {
    let modelled = advice_cases().into_iter().filter(|case| case.cause != "elsewhere");
    let failed = modelled.filter(|case| catch_unwind(|| follow_each_alternative(case)).is_err());
    let failed = Vec::from_iter(failed.map(|case| (case.kind, case.cause)));
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn every_kind_of_problem_has_a_case() {
    let cases = advice_cases();
    assert!(cases.iter().all(|case| !case.cures.is_empty()));
    let covered = BTreeSet::from_iter(cases.iter().map(|case| case.kind));
    // Only another cluster can restore a lost region.
    let missing = Vec::from_iter(Kind::ALL.iter().copied().filter(|kind| !covered.contains(kind)));
    assert_eq!(missing, [Kind::RegionLost], "add a case to cures.txt");
    for (_, test) in cases.iter().filter(|case| case.cause == "elsewhere").flat_map(|case| &case.cures) {
        let (file, name) = test.split_once(' ').unwrap();
        assert!(read_to_string(format!("../{file}")).expect(file).contains(&format!("fn {name}()")), "no test {test}");
    }
}

/// Advice that is right for one store can fail if it applies to all at once.
#[test]
fn every_fault_of_a_store_has_a_case_with_all_stores() {
    let cases = advice_cases();
    // These faults concern a store's part in one transfer, or one region.
    let is_of_store = |fault: &&Fault| ![DropsSnapshots, SendsNoSnapshots, Diverged, Unsplittable].contains(fault);
    let faults = NAMED_FAULTS.iter().filter(is_of_store).map(|fault| format!("{fault:?}"));
    for fault in faults.chain(["stop", "corrupt"].map(str::to_owned)) {
        assert!(
            cases.iter().any(|case| case.cause.contains(&format!("{fault} 1 2 3"))),
            "no case with `{fault} 1 2 3`"
        );
    }
}

#[test]
fn a_store_that_may_hold_a_missing_region_is_removed_only_by_force() {
    let mut trial = CureTrial { world: Faulty::new(5, 2, true, &[]), advice: None, lasted: 0 };
    trial.perform("stop 4 5; split; wait 60");
    let error = trial.run_ctl(&["store", "remove", "4"]).unwrap_err().to_string();
    assert!(error.contains("a region that has not reported"), "{error}");
    trial.perform("store remove 4 --force");
}
