//! `cargo x check-mutation`: measures the graded tests by mechanical mutation of the reference solutions.
//!
//! In a design project, each function counts as an exercise.
//!
//! All mutants are compiled into one copy of the tree, and an environment variable selects one when a test runs.
//! `docs/contribute/maintaining.md#mutation-scores` describes the method.
//!
//! | File | Job |
//! |---|---|
//! | `sources.rs` | selects the code to mutate |
//! | `generate.rs` | finds the mutants of a file |
//! | `schemata.rs`, `switch.rs` | put them all into one source text |
//! | `build.rs` | compiles the copy, and drops the mutants that do not compile |
//! | `trial.rs` | runs one test with one mutant |
//! | `campaign.rs` | chooses the tests and their order |
//! | `verdicts.rs` | caches the outcomes |
//! | `equivalent.rs` | reads the lists of mutants that must survive |
//! | `score.rs` | counts |

mod build;
mod campaign;
mod equivalent;
mod generate;
mod schemata;
mod score;
mod sources;
mod trial;
mod verdicts;

use std::{
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    num::NonZeroUsize,
    thread,
};

use self::{
    build::Workspace,
    campaign::Campaign,
    generate::Mutant,
    score::Score,
    sources::Source,
    verdicts::{Verdict, Verdicts},
};
use crate::{
    design,
    error::{Error, Result, at},
    labs::{Labs, Project},
    markers::tag_of,
    test_project::Runner,
    tree,
};

/// The command line.
#[derive(clap::Args)]
#[non_exhaustive]
pub struct Options {
    /// The projects to measure (default: all guided ones).
    projects: Vec<String>,
    /// How many tests run at a time.
    #[arg(long, default_value_t = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN))]
    jobs: NonZeroUsize,
    /// Ignore the cached verdicts. Use it after changing or weakening a test, or changing given code.
    #[arg(long)]
    full: bool,
    /// Skip the last round, which has most of the seeds, which gives a lower bound of the score.
    #[arg(long)]
    quick: bool,
    /// Try and count only the exercises whose names contain one of these texts, separated by commas.
    #[arg(long, value_delimiter = ',')]
    exercises: Vec<String>,
    /// Run only the tests whose names contain one of these texts, separated by commas.
    #[arg(long, value_delimiter = ',')]
    tests: Vec<String>,
    /// Compile the mutants, but run no test.
    #[arg(long)]
    no_run: bool,
}

/// A mutant with its place in the tree.
struct Case {
    /// Its index among all cases, and the value of `MUTANT` that selects it.
    id: usize,
    /// The file, relative to the root of the tree.
    file: String,
    /// The exercise's tag and name, as in `2AB log::maybe_append`.
    exercise: String,
    /// Its key in the cache, which changes with the exercise's code but not with its comments.
    key: String,
    mutant: Mutant,
}

impl Case {
    fn is_of(&self, project: &Project) -> bool {
        self.exercise.split(' ').next() == Some(&tag_of(project))
    }
}

/// Measures the chosen projects, and fails if one scores too low or lists a mutant wrongly.
pub fn check(options: &Options) -> Result<()> {
    let labs = Labs::load()?;
    options.projects.iter().try_for_each(|id| labs.any_project(id).map(drop))?;
    let is_chosen = |project: &&Project| match &options.projects[..] {
        [] => !project.is_design(),
        ids => ids.iter().any(|id| id.eq_ignore_ascii_case(&project.id)),
    };
    let projects: Vec<&Project> = labs.all().filter(is_chosen).collect();
    let sources = sources::of(&labs, &projects)?;
    let cases = cases_of(&sources)?;
    let lists = projects.iter().map(|project| equivalent::load(project, &cases)).collect::<Result<Vec<_>>>()?;
    let is_wanted =
        |case: &&Case| options.exercises.is_empty() || options.exercises.iter().any(|it| case.exercise.contains(it));
    if !cases.iter().any(|case| is_wanted(&case)) {
        return Err(Error::TestsFailed("no exercise of these projects matches --exercises".to_owned()));
    }
    let names = || labs.all().flat_map(|project| &project.tests).map(|test| &test.name);
    if let Some(text) = options.tests.iter().find(|text| !names().any(|name| name.contains(*text))) {
        return Err(Error::UnknownTest(text.clone()));
    }

    let is_design = projects.iter().all(|project| project.is_design());
    let directory = tree::Scratch::claim(if is_design { design::check::SCRATCH } else { "mutation" })?;
    let scratch = directory.join("scratch");
    fs::create_dir_all(&scratch).map_err(at(&scratch))?;
    let mut verdicts = Verdicts::load(&directory.join("verdicts.json"));
    for case in cases.iter().filter(is_wanted) {
        let lost_its_test =
            matches!(verdicts.of(case), Some(Verdict::KilledBy(test)) if labs.project_of_test(test).is_err());
        if options.full || lost_its_test {
            verdicts.forget(case);
        }
    }
    let workspace = Workspace::new(Runner::in_scratch(&directory)?, &sources, &cases);
    let mut campaign = Campaign { labs: &labs, options, workspace, verdicts, scratch: &scratch };
    let (mut rows, mut problems) = (Vec::new(), Vec::new());
    for (project, listed) in projects.into_iter().zip(lists) {
        let own = || cases.iter().filter(is_wanted).filter(|case| case.is_of(project));
        if own().next().is_none() {
            continue;
        }
        println!("project {}: {}", project.id, project.title);
        let is_pending = |case: &&Case| match campaign.verdicts.of(case) {
            Some(verdict) => *verdict == Verdict::Survived && !listed.contains_key(&case.id),
            None => true,
        };
        let pending = own().filter(is_pending).collect();
        campaign.run(project, pending, |case| listed.contains_key(&case.id))?;
        if options.no_run {
            continue;
        }
        let score = Score::of(own().filter_map(|case| Some((case, campaign.verdicts.of(case)?.clone()))), &listed);
        for Case { file, exercise, mutant, .. } in &score.survivors {
            println!("  SURVIVED {file}:{} {exercise}: {}", mutant.line, mutant.change);
        }
        rows.push(score.row(&tag_of(project)));
        problems.extend(score.problems(&tag_of(project), &equivalent::file_of(project)));
    }
    tree::remove(&scratch)?;
    if !rows.is_empty() {
        println!("\n{}\n{}", score::HEAD, rows.join("\n"));
    }
    if problems.is_empty() { Ok(()) } else { Err(Error::TestsFailed(problems.join("\n  "))) }
}

/// The mutants of these files.
fn cases_of(sources: &[Source]) -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for Source { name, text, regions } in sources {
        let lines: Vec<&str> = text.lines().collect();
        for mutant in generate::mutants_of(text, regions).map_err(|error| sources::unparsable(name, &error))? {
            let region = &regions[mutant.region];
            let exercise = format!("{} {}", region.tag, region.name);
            let mut hasher = DefaultHasher::new();
            generate::normalized(&lines[region.begin + 1..region.end].join("\n")).hash(&mut hasher);
            let key = format!("{exercise} ({:016x}): {}", hasher.finish(), mutant.change);
            cases.push(Case { id: cases.len(), file: name.to_owned(), exercise, key, mutant });
        }
    }
    Ok(cases)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases of an exercise `1 f` with this code.
    pub fn cases(code: &str) -> Vec<Case> {
        let case =
            |(id, mutant)| Case { id, file: String::new(), exercise: "1 f".to_owned(), key: String::new(), mutant };
        generate::tests::exercise("fn f()", code).1.into_iter().enumerate().map(case).collect()
    }

    #[test]
    fn every_listed_mutant_exists() {
        let labs = Labs::load().unwrap();
        let projects: Vec<&Project> =
            labs.all().filter(|it| !it.is_design() || sources::own_crate(it).is_some()).collect();
        let cases = cases_of(&sources::of(&labs, &projects).unwrap()).unwrap();
        for project in projects {
            equivalent::load(project, &cases).unwrap_or_else(|error| panic!("{error}"));
        }
    }
}
