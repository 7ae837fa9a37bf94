//! `make check-design`: the graded tests of a design project tell right from wrong.
//!
//! The reference solution passes them all, with the efficiency figures that the tests record for it. The starter passes
//! none. Each mistake of the project's `mistakes.toml` fails one. All of this runs in a copy of the tree. Each
//! release of the handout must be small, and compile without warnings.

use std::{path::Path, thread};

use serde::Deserialize;

use super::{DIRECTORY, Solution, Track, handout};
use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project},
    test_project::{Runner, complaint, find, graded, limit_of, run_tests},
    tree, verdict,
};

/// The limit on the size of a handout, with its documentation and lock files.
const MOST_LINES: usize = 30_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MistakesFile {
    mistake: Vec<Mistake>,
}

/// A change to the reference solution.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mistake {
    what: String,
    file: String,
    right: String,
    wrong: String,
}

/// Checks the projects with these ids, or all.
pub fn run(ids: &[String]) -> Result<()> {
    let labs = Labs::load()?;
    if let Some(id) = ids.iter().find(|id| labs.design.iter().all(|project| project.id != **id)) {
        return Err(Error::UnknownProject {
            id: id.clone(),
            known: labs.design.iter().map(|it| it.id.clone()).collect(),
        });
    }
    let directory = tree::Scratch::claim("check-design")?;
    let copy = directory.join("tree");
    let runner = Runner::of_copy(&copy, &directory.join("build"));
    let mut problems = check_handouts(&directory)?;
    for project in labs.design.iter().filter(|project| ids.is_empty() || ids.contains(&project.id)) {
        println!("\nproject {}: {}\n", project.id, project.title);
        tree::copy(&copy)?;
        problems.extend(check(&runner, &copy, project)?.into_iter().map(|it| format!("{}: {it}", project.id)));
    }
    if problems.is_empty() { Ok(()) } else { Err(Error::TestsFailed(problems.join("\n"))) }
}

/// What the compiler says about each release.
fn check_handouts(directory: &Path) -> Result<Vec<String>> {
    let (out, mut problems) = (directory.join("handout"), Vec::new());
    for release in 1..=Track::load()?.releases.len() {
        tree::remove(&out)?;
        if handout::run(&out, release)? > MOST_LINES {
            problems.push(format!("release {release} has over {MOST_LINES} lines; withhold more in track.toml"));
        }
        let mut cargo = tree::cargo();
        cargo.current_dir(&out).env("CARGO_TARGET_DIR", directory.join("handout-build"));
        cargo.args(["check", "--quiet", "--locked", "--profile", "quick", "--workspace"]);
        cargo.args(["--lib", "--bins", "--examples", "--test", "graded"]);
        let output = cargo.output().map_err(at(&out))?;
        if !output.status.success() || !output.stderr.is_empty() {
            problems.push(format!("release {release} of the handout:\n{}", String::from_utf8_lossy(&output.stderr)));
        }
    }
    Ok(problems)
}

fn check(runner: &Runner, copy: &Path, project: &Project) -> Result<Vec<String>> {
    let package = project.solution.as_deref().expect("invariant: a design project has a solution");
    let mut problems = Vec::new();

    let run = graded(runner, project, limit_of(project))?;
    for path in run.paths() {
        problems.extend((!run.passed(path)).then(|| format!("the reference fails {path}:\n{}", run.output_of(path))));
        problems
            .extend(run.output_of(path).lines().filter(|line| is_stale(line)).map(|line| format!("update `{line}`")));
    }
    println!("the reference passes {} tests", run.paths().filter(|path| run.passed(path)).count());

    Solution::starter(package)?.write(&copy.join(package))?;
    let run = graded(runner, project, project.limit())?;
    problems.extend(run.paths().filter(|path| run.passed(path)).map(|path| format!("the starter passes {path}")));
    println!("the starter fails {} tests", run.paths().filter(|path| !run.passed(path)).count());

    for (what, solution) in mistakes(project)? {
        solution.write(&copy.join(package))?;
        let detection = first_failure(runner, project)?;
        println!("{what}\n    {}", detection.as_deref().unwrap_or("NOT DETECTED"));
        problems.extend(detection.is_none().then(|| format!("no test detects that {what}")));
    }
    Ok(problems)
}

/// Whether this is a row of the efficiency table whose two figures differ.
fn is_stale(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    matches!(words[..], ["efficiency", .., "yours", measured, "reference", reference] if measured != reference)
}

/// Each typical mistake, with the reference solution changed accordingly. A project that only continues another has none.
pub fn mistakes(project: &Project) -> Result<Vec<(String, Solution)>> {
    let directory = format!("{DIRECTORY}{}/", project.suffix());
    let Some(package) = project.solution.as_ref().filter(|package| package.starts_with(&directory)) else {
        return Ok(Vec::new());
    };
    let reference = Solution::read(tree::root(), package).map_err(Error::Usage)?;
    let name = format!("{directory}mistakes.toml");
    let apply = |Mistake { what, file, right, wrong }| {
        let mut solution = reference.clone();
        match solution.0.get_mut(&file).filter(|code| code.matches(&right).count() == 1) {
            Some(code) => *code = code.replace(&right, &wrong),
            None => return Err(Error::Usage(format!("{name}: {file} must contain this exactly once: {right}"))),
        }
        // A mistake often leaves something unused.
        let lib = solution.0.entry("src/lib.rs".to_owned()).or_default();
        lib.insert_str(0, "#![allow(warnings)]\n");
        Ok((what, solution))
    };
    tree::read_toml::<MistakesFile>(&name)?.mistake.into_iter().map(apply).collect()
}

/// The first test that fails, and why.
fn first_failure(runner: &Runner, project: &Project) -> Result<Option<String>> {
    let workers = thread::available_parallelism().map_or(1, usize::from);
    for tests in find(runner, project)?.chunks(workers) {
        let run = run_tests(tests.to_vec(), limit_of(project).min(10 * project.limit()))?;
        if let Some(path) = run.paths().find(|path| !run.passed(path)) {
            let complaint = complaint::read(run.output_of(path));
            return Ok(Some(format!("{path}: {}", verdict::rule_of(&complaint.text).unwrap_or(complaint.cause))));
        }
    }
    Ok(None)
}
