//! Tests of the scoring, and an example for the tests of all that shows points.

use std::time::Duration;

use super::{Class::*, Effect::*, *};
use crate::{
    design::ProjectFile,
    labs::Project,
    test_project::{Outcome, Run},
};

/// A design project whose tests `t0`, `t1` and so on have these points, two in each milestone.
pub fn project(points: &[u32]) -> Project {
    let mut text = "id = 'design-p'\ntitle = 'p'\nseconds = 1\nsolution = 'p'\ncargo = []\n".to_owned();
    for (at, points) in points.iter().enumerate() {
        text += if at % 2 == 0 { "[[milestone]]\ntitle = 'M'\n" } else { "" };
        text += &format!("[[milestone.tests]]\nname = 't{at}'\ntitle = 't'\npoints = {points}\n");
    }
    ProjectFile::parse(&text).unwrap()
}

/// The outcome of a test with these causes, in a milestone that works. Without any, it has passed.
pub fn with(causes: &[(&str, Class, Effect)]) -> Outcome {
    let facts =
        "  a fact\n".repeat(70) + "  the last inputs of node 1:\n    step 8: tick\n  trace   /x\n  replay  again";
    let report = format!("FAIL t  seed 5007  step 9  R-X  (contract)\n  must hold: it\n{facts}");
    let cause = |&(rule, class, effect): &(&str, _, _)| {
        let (rule, sentence) = (rule.to_owned(), Some("It must hold".to_owned()));
        Cause { rule, class, sentence, effect, report: report.clone() }
    };
    let summary = causes.first().map(|_| Summary { basic_failure: None, causes: causes.iter().map(cause).collect() });
    Outcome { passed: causes.is_empty(), took: Duration::ZERO, output: report, summary }
}

/// The outcome of a test in a milestone that does not work.
pub fn missing(class: Class) -> Outcome {
    let mut outcome = with(&[("p-9", class, Ended)]);
    outcome.summary.as_mut().unwrap().basic_failure = Some("no leader".to_owned());
    outcome
}

fn stopped() -> Outcome {
    Outcome { passed: false, output: "the test timed out after 1 s".to_owned(), ..with(&[]) }
}

/// A run in which the tests from number `first` on have these outcomes, and the others pass.
pub fn run(project: &Project, first: usize, outcomes: &[Outcome]) -> Run {
    let mut run = Run::default();
    for (at, test) in project.tests.iter().enumerate() {
        run.add(test.name.clone(), outcomes.get(at.wrapping_sub(first)).cloned().unwrap_or_else(|| with(&[])));
    }
    run
}

/// A run with every kind of loss, which earns 83 of 130 points.
pub fn example() -> (Project, Run) {
    let project = project(&[20, 10, 70, 10, 10, 10]);
    let (harmless, harmful) = (with(&[("p-1", Conformance, Continued)]), with(&[("p-2", Safety, Ended)]));
    let run = run(&project, 0, &[harmless, harmful, with(&[]), stopped(), missing(Liveness), missing(Liveness)]);
    (project, run)
}

/// The points of ten tests of 20 points, and the costs of their causes.
fn score(first: usize, outcomes: &[Outcome]) -> (Vec<u32>, Vec<u32>) {
    let project = project(&[20; 10]);
    let run = run(&project, first, outcomes);
    let score = run.score(&project.tests);
    (score.points, score.charges.iter().map(|it| it.cost).collect())
}

#[test]
fn a_cause_costs_by_its_class_however_many_tests_show_it() {
    for (class, costs) in [(Safety, [30, 7]), (Liveness, [10, 6]), (Conformance, [4, 2])] {
        for tests in [1, 10] {
            assert_eq!(score(0, &vec![with(&[("a", class, Continued), ("b", class, Continued)]); tests]).1, costs);
        }
    }
    let many = ["a", "b", "c", "d", "e", "f"].map(|rule| (rule, Conformance, Ended));
    assert_eq!(score(0, &[with(&many)]).1, [4, 2, 2, 2, 2, 0]);
}

#[test]
fn a_cost_spills_evenly_and_reaches_earlier_milestones_only_for_the_cap() {
    let breach = [with(&[("a", Safety, Ended)])];
    assert_eq!(score(5, &breach).0, [20, 20, 20, 20, 16, 10, 16, 16, 16, 16]);
    assert_eq!(score(9, &breach).0, [19, 19, 19, 19, 19, 19, 18, 18, 10, 10]);
    assert_eq!(score(9, &[with(&[("a", Safety, Ended), ("b", Conformance, Continued)])]).1, [30, 1]);
}

#[test]
fn an_ended_test_counts_for_its_worst_ending_cause() {
    assert_eq!(score(0, &vec![with(&[("a", Liveness, Ended)]); 8]).1, [40]);
    assert_eq!(score(0, &vec![with(&[("a", Liveness, Ended), ("PANIC", Liveness, Crashed)]); 8]).1, [80, 2]);
}

#[test]
fn each_fix_earns_points_even_among_many_bugs() {
    let rules = Vec::from_iter((0..12).map(|number| format!("p-{number}")));
    let causes = Vec::from_iter(rules.iter().map(|rule| (rule.as_str(), Safety, Ended)));
    let totals = (0..=12).map(|bugs| score(0, &[with(&causes[..bugs])]).0.iter().sum::<u32>());
    assert!(totals.is_sorted_by(|fewer, more| fewer > more));
}

#[test]
fn an_uncredited_test_costs_its_own_points() {
    for outcome in [missing(Liveness), missing(Safety), stopped(), with(&[("a", Conformance, Forfeited)])] {
        assert_eq!(score(8, &vec![outcome; 2]).0, [20, 20, 20, 20, 20, 20, 20, 20, 0, 0]);
    }
    assert_eq!(score(9, &[missing(Safety)]).1, [10]);
    assert_eq!(score(4, &[vec![with(&[("a", Liveness, Continued)])], vec![stopped(); 5]].concat()).1, [5]);
}

#[test]
fn the_bounds_hold_for_random_projects_and_outcomes() {
    let mut state = 1_u64;
    let mut below = |limit: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    };
    let rules = [Conformance, Liveness, Safety].map(|class| (0..8).map(move |it| (format!("{class:?}{it}"), class)));
    let rules = Vec::from_iter(rules.into_iter().flatten());
    for case in 0..300 {
        let project = project(&Vec::from_iter((0..4 + below(12)).map(|_| 3 + below(20) as u32)));
        let (rules, all_work, rarity) = (&rules[..8 + case % 3 * 8], case % 2 == 0, 3 + below(20));
        let outcomes = Vec::from_iter(project.tests.iter().map(|_| match below(rarity) {
            0 if !all_work => missing(Liveness),
            count @ 1..=3 => with(&Vec::from_iter((0..count).map(|_| {
                let (rule, class) = &rules[below(rules.len())];
                (rule.as_str(), *class, [Continued, Ended, Crashed][below(3)])
            }))),
            _ => with(&[]),
        }));
        let run = run(&project, 0, &outcomes);
        let score = run.score(&project.tests);
        let (total, possible) = (score.total(), project.points());
        let mut explained: u32 = score.charges.iter().map(|it| it.cost).sum();
        for (entry, &points) in score.entries.iter().zip(&score.points) {
            assert!(if entry.is_credited() { 2 * points >= entry.test.points } else { points == 0 }, "case {case}");
            explained += if entry.is_credited() { 0 } else { entry.test.points };
        }
        assert_eq!(total + explained, possible, "case {case}");
        assert_eq!(total == possible, outcomes.iter().all(|it| it.passed), "case {case}");
        match score.entries.iter().flat_map(Entry::causes).map(|it| it.class).min() {
            Some(Safety) => assert!(100 * total <= 85 * possible, "case {case}"),
            Some(Conformance) => assert!(100 * total >= 90 * possible, "case {case}"),
            _ => assert!(!all_work || 2 * total >= possible, "case {case}"),
        }
    }
}
