//! Tests of the world and the runner, with scenarios that need no nodes.

use std::cell::Cell;

use sim_kit::external::External;
use sim_kit::faults::{Fault, Victim};

use crate::causes::{Cause, Causes, Effect};
use crate::efficiency::{self, Figure};
use crate::settings::{Seeds, Settings, Summary};
use crate::{Broken, Checked, SECOND, Specification, Step, Test, World};

const PAGE: &str = "\
See [toy-2, toy-1]. A node **must** [vote](a.md) once [toy-1,\nsafety]. It must lead [toy-2, liveness].

That is all. It must restart its timer when it:

- starts [toy-9, liveness], or
  votes [toy-3, conformance];

| Input | Limit |
|---|---|
| keys | in `[a, z)` [toy-4, conformance] |";

const RULES: Specification = Specification::new(&[PAGE], &[("L-LEADER", "toy-2")]);

type Scenario<'a> = &'a dyn Fn(&mut World<()>) -> Checked;

fn steps(world: &mut World<&'static str>) -> Vec<Step<&'static str>> {
    let deadline = world.now() + SECOND;
    std::iter::from_fn(|| world.next(deadline).unwrap()).collect()
}

fn two_nodes() -> World<&'static str> {
    let mut world = World::new(1, 100, None);
    world.add_node(1);
    world.add_node(2);
    world
}

fn causes(name: &'static str, seeds: Seeds, shrink: bool, basic_run: Scenario, scenario: Scenario) -> Vec<Cause> {
    let test = &Test { name, invariants: "| D-ODD | no odd operation occurs |" };
    let settings = &Settings { seeds, only: None, shrink, summary: Summary::None, most_steps: None, fail_fast: false };
    let mut causes = Causes { test, specification: &RULES, settings, found: Vec::new() };
    test.graded(&RULES, basic_run).examine_seeds(&mut causes, scenario);
    causes.found
}

fn report(name: &'static str, shrink: bool, scenario: Scenario) -> String {
    causes(name, Seeds::One(7), shrink, &|_| Ok(()), scenario).remove(0).report
}

fn breach(rule: &str) -> Broken {
    Broken::contract("D-TOY", "").rule(rule)
}

#[test]
fn a_rule_has_the_class_and_the_sentence_of_its_page() {
    let rule = |broken| {
        let rule = RULES.rule_of(&broken);
        format!("{} {}: {}", rule.id, rule.class.name(), rule.sentence.unwrap_or_default())
    };
    assert_eq!(rule(breach("toy-1")), "toy-1 safety: A node must vote once");
    assert_eq!(rule(Broken::stuck("L-LEADER", "")), "toy-2 liveness: It must lead");
    assert_eq!(rule(breach("toy-3")), "toy-3 conformance: It must restart its timer when it: starts, or votes");
    assert_eq!(rule(breach("toy-4")), "toy-4 conformance: Input: keys; Limit: in `[a, z)`");
    assert_eq!(rule(Broken::contract("PANIC", breach("toy-4").details)), "PANIC liveness: ");
}

#[test]
fn lesser_breaches_hide_no_worse_one_unless_the_milestone_is_missing() {
    let scenario: Scenario = &|world| {
        world.record(breach("toy-3"));
        if world.seed() == 5 {
            world.record(breach("toy-1"));
            return Err(breach("toy-9"));
        }
        Err(breach("toy-2"))
    };
    let found = |basic_run| {
        let causes = causes("lesser", Seeds::Range(0..9), false, basic_run, scenario);
        Vec::from_iter(causes.into_iter().map(|cause| (cause.rule.id, cause.effect)))
    };
    let all = [("toy-1", Effect::Ended), ("toy-2", Effect::Ended), ("toy-3", Effect::Continued)];
    let all = all.map(|(rule, effect)| (rule.to_owned(), effect));
    assert_eq!(found(&|_| Ok(())), all);
    assert_eq!(found(scenario), all[1..]);
}

#[test]
fn an_exchange_is_stopped_and_shown_only_if_it_makes_no_progress() {
    let exchange = |period: u64| {
        causes("exchange", Seeds::One(7), false, &|_| Ok(()), &|world| {
            world.stop_loops();
            for turn in 0..1000 {
                world.send(1 + turn % 2, 2 - turn % 2, 0, vec![("index", (1 + turn % period).into())], ());
                if world.next(world.now() + SECOND)?.is_none() {
                    return Ok(());
                }
            }
            assert_eq!(period, 1000, "the loop was not stopped");
            Ok(())
        })
    };
    assert!(exchange(1000).is_empty());
    assert_eq!(exchange(6)[0].rule.id, "LOOP");
    let report = &exchange(2)[0].report;
    assert!(report.contains("node 2 has sent node 1 this 30 times"), "{report}");
    assert!(
        report.contains("the last inputs of node 2:\n    step 63: from node 1: index 1 (the last of 32)"),
        "{report}"
    );
}

#[test]
fn a_crash_cancels_timers_and_drops_messages_until_the_restart() {
    let mut world = two_nodes();
    world.after_on(2, 900_000, "tick");
    world.send(1, 2, 0, Vec::new(), "early");
    world.leader = Some(2);
    world.inject(&Fault::Crash { victim: Victim::Leader, down: 500_000 });
    assert_eq!(steps(&mut world), [Step::Crash(2), Step::Restart(2)]);
    world.send(1, 2, 0, Vec::new(), "late");
    assert_eq!(steps(&mut world), [Step::Event("late")]);
}

#[test]
fn a_partition_drops_messages_in_flight_and_healing_ends_it() {
    let mut world = two_nodes();
    world.send(1, 2, 0, Vec::new(), "in flight");
    world.inject(&Fault::Apart { victim: Victim::Store(2), other: 2 });
    world.crash(1, None);
    assert_eq!(steps(&mut world), [Step::Crash(1)]);
    world.heal();
    world.send(1, 2, 0, Vec::new(), "healed");
    assert_eq!(steps(&mut world), [Step::Restart(1), Step::Event("healed")]);
}

#[test]
fn a_failure_is_defined_and_shrinks_to_its_cause() {
    let scenario = |world: &mut World<()>| {
        let admitted = (1..=9).filter(|&number| world.admits(External::Operation { client: 1, number }));
        if Vec::from_iter(admitted).contains(&5) { Err(Broken::safety("D-ODD", "5 occurred")) } else { Ok(()) }
    };
    let whole = report("whole", false, &scenario);
    assert!(whole.contains("must hold: no odd operation occurs\n  5 occurred"), "{whole}");
    assert!(whole.ends_with("make shrink TEST=whole SEED=7"), "{whole}");
    let shrunk = report("shrunk", true, &scenario);
    assert!(shrunk.contains("SEED=7 ONLY=operation:1.5\nthe failure needs 1 of 9"), "{shrunk}");
}

#[test]
fn a_panic_and_nondeterminism_are_failures() {
    let panicked = report("panics", false, &|_| panic!("not yet implemented"));
    assert!(panicked.contains("PANIC") && panicked.contains("not yet implemented"), "{panicked}");
    let runs = Cell::new(0_u64);
    let differs = report("differs", false, &|world| {
        runs.set(runs.get() + 1);
        world.note("tick", 1, 0, vec![("run", runs.get().into())]);
        Ok(())
    });
    assert!(differs.contains("REPLAY") && differs.contains("HashMap"), "{differs}");
}

#[test]
fn the_efficiency_score_compares_costs_and_only_a_large_excess_fails() {
    let figures = |measured| [1.0, measured].map(|measured| Figure { what: "syncs", measured, reference: 1.0 });
    assert_eq!(efficiency::score(&figures(4.0)).round(), 50.0);
    assert_eq!(efficiency::score(&figures(0.0)).round(), 141.0);
    assert_eq!(efficiency::check(&figures(4.0)), Ok(()));
    assert!(efficiency::check(&figures(4.1)).is_err() && efficiency::check(&figures(f64::NAN)).is_err());
}
