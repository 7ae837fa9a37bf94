//! Checks the steps of `make progress`: written in the chapter's order, each exercise makes a test pass, and each
//! test passes with the exercise that its `after` names. Both must hold for both solutions.

use std::collections::{BTreeMap, BTreeSet};

use super::switches;
use crate::{
    error::Result,
    labs::{Labs, Project},
    markers::{Markers, tag_of},
    test_project::{Program, complaint, name_of, run_tests},
};

/// What is wrong with the steps of a project, whose unit tests are `tests`.
pub fn problems(labs: &Labs, markers: &Markers, project: &Project, tests: &[(Program, String)]) -> Result<Vec<String>> {
    let later = Vec::from_iter(labs.projects.iter().skip_while(|it| it.id != project.id).skip(1).map(tag_of));
    let (mut problems, mut needed) = (Vec::new(), BTreeMap::new());
    for (solution, is_reference) in [("the second solution", false), ("the reference", true)] {
        let mut passing = BTreeSet::new();
        for written in 0..=project.exercises.len() {
            let unwritten = &project.exercises[written..];
            let stubs = markers
                .regions()
                .filter(|it| later.contains(&it.tag) || it.tag == tag_of(project) && unwritten.contains(&it.name));
            let (variable, stubs) = switches::stubs(stubs);
            let waiting = tests.iter().filter(|(_, path)| !passing.contains(name_of(path)));
            let run = run_tests(switches::set(waiting, &[(variable, &stubs)], is_reference), project.limit())?;
            let before = passing.len();
            for (name, outcome) in project.tests.iter().filter_map(|it| Some((it.name.as_str(), run.of(&it.name)?))) {
                if outcome.passed {
                    passing.insert(name);
                    needed.insert(name, written.max(needed.get(name).copied().unwrap_or_default()));
                    problems.extend((written == 0).then(|| format!("{name} passes without any exercise")));
                } else if unwritten.is_empty() {
                    problems.push(format!("{name} fails with {solution}:\n{}", complaint::read(&outcome.output).text));
                }
            }
            if written > 0 && passing.len() == before {
                problems.push(format!("{} of {solution} makes no test pass", project.exercises[written - 1]));
            }
        }
    }
    for test in &project.tests {
        let exercise = needed.get(test.name.as_str()).and_then(|&count| project.exercises[..count].last());
        let wrong = exercise.filter(|it| *it != project.step_of(test));
        problems.extend(wrong.map(|exercise| format!("labs.toml: {} needs after = \"{exercise}\"", test.name)));
    }
    Ok(problems)
}
