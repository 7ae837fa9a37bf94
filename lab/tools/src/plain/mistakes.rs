//! Mistakes in the guided track's exercises, and the graded tests that detect them.
//!
//! `lab/plain/mistakes` has a file for each project. A mistake with a `test` must fail that test. One without is a
//! typical mistake: it meets all tests of its project, and `docs/lab/mistakes.md` shows students the result.
//!
//! Invariant: each clause of each contract has a mistake that the exercise's own project detects.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    path::Path,
};

use serde::Deserialize;

use super::{FOLDER, Pieces, page, switches};
use crate::{
    bugs::{self, Bug, Texts, switch::MISTAKE},
    error::{Error, Result},
    labs::{Project, Test},
    markers::{Markers, tag_of},
    test_project::{Program, Run, complaint, name_of, report, run_tests},
    tree, verdict,
};

/// The seeds of cluster tests, unless `SEEDS` has others. Students run ten.
const SEEDS: &str = "0..2";

/// All mistakes, by the project whose graded tests must detect them.
pub struct Mistakes(BTreeMap<String, Vec<Mistake>>);

/// What must detect a mistake.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    /// The clause of the exercise's contract that it violates, counted from 1. Semicolons separate clauses.
    clause: Option<usize>,
    /// The unit test that detects it.
    test: Option<String>,
    /// Whether it is an edit of the tree's solution instead of the second.
    #[serde(default)]
    reference: bool,
}

/// An edit of a correct exercise, which may belong to an earlier project.
pub struct Mistake {
    pub bug: Bug<Expected>,
    /// The exercises that it changes.
    pub edited: Pieces,
}

impl Mistake {
    /// The key of its exercise.
    fn key(&self) -> (String, String) {
        key_of(&self.bug.edits[0].file)
    }

    fn run<'a>(&self, project: &Project, tests: impl Iterator<Item = &'a (Program, String)>) -> Result<Run> {
        let seeds = env::var("SEEDS").unwrap_or_else(|_| SEEDS.to_owned());
        let variables = [(MISTAKE, self.bug.name.as_str()), ("SEEDS", &seeds)];
        run_tests(switches::set(tests, &variables, self.bug.expected.reference), project.limit())
    }
}

/// The key of an exercise that is written as `2B peer::persist`.
fn key_of(piece: &str) -> (String, String) {
    let (tag, name) = piece.split_once(' ').unwrap_or_default();
    (tag.to_owned(), name.to_owned())
}

impl Mistakes {
    /// Reads them. Each must fit an exercise of its solution.
    pub fn load(reference: &Pieces, second: &Pieces) -> Result<Self> {
        let (mut all, mut problems, mut names) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        let [reference, second] = [reference, second]
            .map(|it| Texts::from_iter(it.iter().map(|((tag, name), code)| (format!("{tag} {name}"), code.clone()))));
        let directory = format!("{FOLDER}mistakes/");
        for file in tree::files()?.into_iter().filter(|name| name.starts_with(&directory)) {
            let mut mistakes = Vec::new();
            for bug in bugs::load::<Expected>(&file, "mistake")? {
                if !names.insert(bug.name.clone()) {
                    problems.push(format!("{file}: another project has a mistake called `{}`", bug.name));
                }
                match bug.apply(if bug.expected.reference { &reference } else { &second }) {
                    Ok(edited) => {
                        let edited = edited.into_iter().map(|(piece, code)| (key_of(&piece), code)).collect();
                        mistakes.push(Mistake { bug, edited });
                    }
                    Err(error) => problems.push(format!("{file}: {error}")),
                }
            }
            all.insert(Path::new(&file).file_stem().unwrap_or_default().to_string_lossy().into_owned(), mistakes);
        }
        if problems.is_empty() { Ok(Self(all)) } else { Err(Error::Markers { problems }) }
    }

    /// The mistakes of all projects.
    pub fn all(&self) -> impl Iterator<Item = &Mistake> {
        self.0.values().flatten()
    }

    fn of(&self, project: &Project) -> impl Iterator<Item = &Mistake> {
        self.0.get(&project.id).into_iter().flatten()
    }

    /// The second solution with the first mistake that each project has in one of its own exercises.
    pub fn one_per_project(&self, mut second: Pieces) -> Pieces {
        for (id, mistakes) in &self.0 {
            let first = mistakes.iter().find(|it| it.key().0.eq_ignore_ascii_case(id) && !it.bug.expected.reference);
            second.extend(first.into_iter().flat_map(|mistake| mistake.edited.clone()));
        }
        second
    }

    /// The clauses of a project's contracts that have no mistake. A clause that names a later project is tested there.
    pub fn uncovered_clauses(&self, markers: &Markers, project: &Project) -> Vec<String> {
        let mut uncovered = Vec::new();
        for exercise in markers.regions() {
            for (number, clause) in (1..).zip(exercise.hint.split(';').map(str::trim)) {
                let owner = clause.strip_prefix("from project ").and_then(|rest| rest.split(' ').next());
                let violates =
                    |it: &Mistake| it.key() == super::key(exercise) && it.bug.expected.clause == Some(number);
                if owner.unwrap_or(&exercise.tag) == tag_of(project) && !self.of(project).any(violates) {
                    uncovered.push(format!("no mistake violates clause {number} of {}: {clause}", exercise.name));
                }
            }
        }
        uncovered
    }

    /// The mistakes of a project that pass the test that they name, which is among `tests`.
    pub fn undetected_by_their_test(&self, project: &Project, tests: &[(Program, String)]) -> Result<Vec<String>> {
        let mut undetected = Vec::new();
        for (mistake, name) in self.of(project).filter_map(|it| Some((it, it.bug.expected.test.as_ref()?))) {
            let run = mistake.run(project, tests.iter().filter(|(_, path)| name_of(path) == name))?;
            if run.of(name).is_none_or(|outcome| outcome.passed) {
                let run = mistake.run(project, tests.iter())?;
                let others = Vec::from_iter(run.paths().filter(|path| !run.passed(path)).map(name_of).take(5));
                undetected.push(format!("{name} does not detect `{}`; these tests do: {others:?}", mistake.bug.what));
            }
        }
        Ok(undetected)
    }

    /// Runs all `tests` of a project on each typical mistake, and updates the page. Returns the undetected mistakes.
    pub fn tabulate_typical(&self, project: &Project, tests: &[(Program, String)]) -> Result<Vec<String>> {
        let (mut rows, mut undetected) = (Vec::new(), Vec::new());
        for mistake in self.of(project).filter(|it| it.bug.expected.test.is_none()) {
            match row(mistake, project, &mistake.run(project, tests.iter())?) {
                Some(row) => {
                    println!("{row}");
                    rows.push(row);
                }
                None => undetected.push(format!("no test detects `{}`", mistake.bug.what)),
            }
        }
        page::write(project, &rows).map(|()| undetected)
    }
}

/// The row of a mistake in the table: what it costs, and the failure that a student sees. `None` if all tests pass.
fn row(mistake: &Mistake, project: &Project, run: &Run) -> Option<String> {
    let failed = |test: &&Test| run.of(&test.name).is_none_or(|outcome| !outcome.passed);
    let failed: Vec<&Test> = project.tests.iter().filter(failed).collect();
    let said = |test: &&Test| complaint::read(&run.of(&test.name).map(|outcome| outcome.output).unwrap_or_default());
    let complaints: Vec<_> = failed.iter().map(|test| (test.name.as_str(), said(test))).collect();
    let (name, complaint) = &complaints[report::most_telling(&complaints)?];
    let points: u32 = failed.iter().map(|test| test.points).sum();
    let invariant = verdict::rule_of(&complaint.text).map_or_else(String::new, |rule| format!(", with {rule}"));
    Some(format!("| {} | {points} | `{name}`{invariant} |", mistake.bug.what))
}
