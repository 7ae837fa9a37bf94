//! Checks the steps of `make progress`: written in the chapter's order, each exercise and each addition makes a test
//! pass, and each test passes with the step that its `after` names. Both must hold for both solutions.
//!
//! Only the reference has versions without its additions, so the second solution has them from the start.

use std::collections::{BTreeMap, BTreeSet};

use super::switches::{self, STUBS};
use crate::{
    error::Result,
    labs::{Labs, Project, StepKind},
    markers::tag_of,
    test_project::{Program, Run, complaint, name_of, run_tests},
};

/// What is wrong with the steps of a project, whose unit tests are `tests`.
pub fn problems(labs: &Labs, project: &Project, tests: &[(Program, String)]) -> Result<Vec<String>> {
    let (mut problems, mut needed) = (Vec::new(), BTreeMap::new());
    for (solution, is_reference) in [("the second solution", false), ("the reference", true)] {
        let mut passing = BTreeSet::new();
        for written in 0..=project.exercises.len() {
            let waiting = tests.iter().filter(|(_, path)| !passing.contains(name_of(path)));
            let run = run_after(labs, project, written, is_reference, waiting)?;
            let before = passing.len();
            for (name, outcome) in project.tests.iter().filter_map(|it| Some((it.name.as_str(), run.of(&it.name)?))) {
                if outcome.passed {
                    passing.insert(name);
                    needed.insert(name, written.max(needed.get(name).copied().unwrap_or_default()));
                    problems.extend((written == 0).then(|| format!("{name} passes without any exercise")));
                } else if written == project.exercises.len() {
                    problems.push(format!("{name} fails with {solution}:\n{}", complaint::read(&outcome.output).text));
                }
            }
            let is_new_code = |step: &&String| match StepKind::of(step) {
                StepKind::Exercise(_) => true,
                StepKind::Addition(_) => is_reference,
                StepKind::Checkpoint(_) => false,
            };
            let idle = project.exercises[..written].last().filter(is_new_code).filter(|_| passing.len() == before);
            problems.extend(idle.map(|step| format!("{step} of {solution} makes no test pass")));
        }
    }
    for test in &project.tests {
        let step = needed.get(test.name.as_str()).and_then(|&count| project.exercises[..count].last());
        let wrong = step.filter(|it| *it != project.step_of(test));
        problems.extend(wrong.map(|step| format!("labs.toml: {} needs after = \"{step}\"", test.name)));
    }
    Ok(problems)
}

/// The cluster tests among `tests` that fail at their checkpoint, or at the project's end, without the later steps.
pub fn cluster_problems(labs: &Labs, project: &Project, tests: &[(Program, String)]) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for (written, step) in (1..).zip(&project.exercises) {
        let is_due =
            |name: &str| project.tests.iter().any(|it| it.cluster && it.name == name && project.step_of(it) == step);
        let run = run_after(labs, project, written, true, tests.iter().filter(|(_, path)| is_due(name_of(path))))?;
        for path in run.paths().filter(|path| !run.passed(path)) {
            problems.push(format!("{path} fails after {step}:\n{}", complaint::read(run.output_of(path)).text));
        }
    }
    Ok(problems)
}

/// Runs tests on a solution that has the earlier projects, and the first `written` steps of this one.
fn run_after<'a>(
    labs: &Labs,
    project: &Project,
    written: usize,
    is_reference: bool,
    tests: impl Iterator<Item = &'a (Program, String)>,
) -> Result<Run> {
    let rest = labs.projects.iter().skip_while(|it| it.id != project.id);
    let unwritten = rest.flat_map(|it| it.exercises.iter().map(move |step| (tag_of(it), step))).skip(written);
    let unwritten = unwritten.filter(|(_, step)| is_reference || !matches!(StepKind::of(step), StepKind::Addition(_)));
    let stubs = Vec::from_iter(unwritten.map(|(tag, step)| format!("{tag} {step}"))).join(",");
    run_tests(switches::set(tests, &[(STUBS, &stubs)], is_reference), project.limit())
}
