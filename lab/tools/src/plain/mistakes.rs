//! What people get wrong, and who notices it.
//!
//! `lab/plain/mistakes` has a file for each project. A mistake is one place of the plain solution that is written in another way. All of them are compiled into
//! the same copy of the tree, and the variable `MISTAKE` chooses one when a test runs: so trying one takes as long as the tests, and no build. Without the variable the
//! copy is the plain solution.

use std::{collections::BTreeMap, env, path::Path};

use serde::Deserialize;

use super::{FOLDER, Pieces, page};
use crate::{
    error::{Error, Result},
    labs::{Project, Test},
    test_project::{Program, Runner, complaint, find, report, run_tests},
    tree, verdict,
};

/// The variable that chooses one.
const VARIABLE: &str = "MISTAKE";

/// Seeds for tests of clusters, unless there are others in `SEEDS`. Students have ten of them.
const SEEDS: &str = "0..2";

/// All of them, by the project whose graded tests have to notice them.
pub struct Mistakes(BTreeMap<String, Vec<Mistake>>);

/// A file of them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Listed {
    mistake: Vec<Mistake>,
}

/// One mistake.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mistake {
    /// What goes wrong, in words. It is the mistake's name, too.
    what: String,
    /// Where: tag and name of a piece, which may be one of an earlier project.
    piece: String,
    /// What stands in the piece, once.
    right: String,
    /// What stands there instead.
    wrong: String,
}

impl Mistake {
    fn key(&self) -> (String, String) {
        let (tag, name) = self.piece.split_once(' ').unwrap_or_default();
        (tag.to_owned(), name.to_owned())
    }
}

impl Mistakes {
    /// Reads them. Each has to fit a piece of the solution.
    pub fn load(solution: &Pieces) -> Result<Self> {
        let (mut all, mut problems) = (BTreeMap::new(), Vec::new());
        let directory = format!("{FOLDER}mistakes/");
        for name in tree::files()?.into_iter().filter(|name| name.starts_with(&directory)) {
            let listed: Listed = tree::read_toml(&name)?;
            for mistake in &listed.mistake {
                let count = solution.get(&mistake.key()).map_or(0, |piece| piece.matches(&mistake.right).count());
                if count != 1 {
                    problems.push(format!(
                        "{name}: exercise {} contains `{}` {count} times, but must contain it once",
                        mistake.piece, mistake.right
                    ));
                }
            }
            let id = Path::new(&name).file_stem().unwrap_or_default().to_string_lossy().into_owned();
            all.insert(id, listed.mistake);
        }
        if problems.is_empty() { Ok(Self(all)) } else { Err(Error::Markers { problems }) }
    }

    /// The solution with a switch in each piece that somebody gets wrong.
    pub fn built_into(&self, solution: &Pieces) -> Pieces {
        let mut built = solution.clone();
        for mistake in self.0.values().flatten() {
            let chosen = format!("std::env::var_os({VARIABLE:?}).is_some_and(|chosen| chosen == {:?})", mistake.what);
            let wrong = solution[&mistake.key()].replace(&mistake.right, &mistake.wrong);
            let piece = built.get_mut(&mistake.key()).expect("invariant: every mistake names an exercise");
            *piece = format!("if {chosen} {{\n{wrong}\n}} else {{\n{piece}\n}}");
        }
        built
    }

    /// The solution with the first mistake that each project has in one of its own exercises.
    pub fn one_per_project(&self, mut solution: Pieces) -> Pieces {
        for (id, mistakes) in &self.0 {
            if let Some(mistake) = mistakes.iter().find(|it| it.key().0.eq_ignore_ascii_case(id)) {
                solution.entry(mistake.key()).and_modify(|it| *it = it.replace(&mistake.right, &mistake.wrong));
            }
        }
        solution
    }

    /// Runs the graded tests of projects once for each mistake, and writes into the book who notices it.
    ///
    /// # Errors
    /// [`Error::BugsSurvived`] with what costs nobody a point.
    pub fn are_noticed<'a>(&self, runner: &Runner, projects: impl Iterator<Item = &'a Project>) -> Result<()> {
        let mut unnoticed = Vec::new();
        for project in projects {
            println!("\nproject {}: {}\n", project.id, project.title);
            let tests = find(runner, project)?;
            let mut rows = Vec::new();
            for mistake in self.0.get(&project.id).into_iter().flatten() {
                let row = try_out(mistake, project, &tests)?;
                println!("{}", row.as_deref().unwrap_or(&format!("NOT DETECTED: {}", mistake.what)));
                match row {
                    Some(row) => rows.push(row),
                    None => unnoticed.push(mistake.what.clone()),
                }
            }
            page::write(project, &rows)?;
        }
        if unnoticed.is_empty() { Ok(()) } else { Err(Error::BugsSurvived { names: unnoticed }) }
    }
}

/// The row of a mistake in the table: what it costs, which failure a student is shown, and what that says. `None` if all tests pass.
fn try_out(mistake: &Mistake, project: &Project, tests: &[(Program, String)]) -> Result<Option<String>> {
    let mut variables = vec![(VARIABLE.to_owned(), mistake.what.clone())];
    if env::var_os("SEEDS").is_none() {
        variables.push(("SEEDS".to_owned(), SEEDS.to_owned()));
    }
    let with = |(program, path): &(Program, String)| {
        (Program { variables: variables.clone(), ..program.clone() }, path.clone())
    };
    let run = run_tests(tests.iter().map(with).collect(), project.limit())?;
    let failed = |test: &&Test| run.of(&test.name).is_none_or(|outcome| !outcome.passed);
    let failed: Vec<&Test> = project.tests.iter().filter(failed).collect();
    let said = |test: &&Test| complaint::read(&run.of(&test.name).map(|outcome| outcome.output).unwrap_or_default());
    let complaints: Vec<_> = failed.iter().map(|test| (test.name.as_str(), said(test))).collect();
    let Some(shown) = report::most_telling(&complaints) else { return Ok(None) };
    let points: u32 = failed.iter().map(|test| test.points).sum();
    let (name, complaint) = &complaints[shown];
    let invariant = verdict::rule_of(&complaint.text).map_or_else(String::new, |rule| format!(", with {rule}"));
    Ok(Some(format!("| {} | {points} | `{name}`{invariant} |", mistake.what)))
}
