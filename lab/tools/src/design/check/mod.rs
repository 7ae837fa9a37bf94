//! `make check-design`: the graded tests of a design project tell right from wrong.
//!
//! The reference solution and its alternatives pass them all, and the starter earns nothing. Each rule of the
//! specification has a test, which fails on a mistake that breaks the rule, and the points follow that mistake's harm.
//! Each release of the handout is small, and compiles without warnings.

mod bench;
mod harm;
mod languages;
pub mod rules;
mod spec;
mod trial;
pub mod variant;

use std::path::Path;

use self::{
    bench::Bench,
    variant::{Variant, Variants, mentions},
};
use super::{Track, handout};
use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project},
    scoring::Scoring,
    test_project::Runner,
    tree,
};

/// The scratch directory. Mutation testing uses it too, so that the tests are compiled once for both.
pub const SCRATCH: &str = "check-design";

/// Checks the projects with these ids, or all projects and the handouts. `only` narrows the check to `rules`, `handouts`,
/// `alternatives`, or the mistakes and alternatives that mention one of its texts. With `quick`, a mistake runs only
/// the tests that its bounds need.
pub fn run(ids: &[String], only: Option<&str>, quick: bool) -> Result<()> {
    let mut projects = Labs::load()?.design;
    if let Some(id) = ids.iter().find(|id| projects.iter().all(|project| project.id != **id)) {
        return Err(Error::UnknownProject { id: id.clone(), known: projects.into_iter().map(|it| it.id).collect() });
    }
    projects.retain(|project| ids.is_empty() || ids.contains(&project.id));
    projects.iter_mut().for_each(|project| project.scoring = Scoring::Harm);
    let problems = match only {
        Some("rules") => check_rules(&projects)?,
        Some("handouts") => check_handouts(&tree::Scratch::claim(SCRATCH)?)?,
        Some(_) => check_tests(&projects, only, quick)?,
        None => {
            let handouts = if ids.is_empty() { check_handouts(&tree::Scratch::claim(SCRATCH)?)? } else { Vec::new() };
            [handouts, check_rules(&projects)?, check_tests(&projects, None, quick)?].concat()
        }
    };
    if problems.is_empty() { Ok(()) } else { Err(Error::TestsFailed(problems.join("\n"))) }
}

fn check_rules(projects: &[Project]) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for project in projects.iter().filter(|project| rules::apply_to(project)) {
        let found = rules::problems(project)?;
        println!("{}: the rule check {}", project.id, if found.is_empty() { "passes" } else { "FAILS" });
        problems.extend(found.iter().map(|problem| format!("{}: {problem}", project.id)));
    }
    Ok(problems)
}

fn check_tests(projects: &[Project], only: Option<&str>, quick: bool) -> Result<Vec<String>> {
    let mut chosen = Vec::new();
    for project in projects {
        let mut variants = Variants::load(project)?;
        if let Some(texts) = only {
            variants.mistakes.retain(|it| texts.split('|').any(|text| mentions(it, text)));
            variants
                .alternatives
                .retain(|it| texts.split('|').any(|text| text == "alternatives" || mentions(it, text)));
        }
        if only.is_none() || variants.mistakes.len() + variants.alternatives.len() > 0 {
            chosen.push((project, variants));
        }
    }
    if let Some(text) = only.filter(|_| chosen.is_empty()) {
        return Err(Error::Usage(format!(
            "ONLY={text} selects nothing; use rules, handouts, alternatives, or part of a `what` or `breaks`"
        )));
    }
    let directory = tree::Scratch::claim(SCRATCH)?;
    let (runner, mut problems) = (Runner::in_scratch(&directory)?.silenced(), Vec::new());
    for (project, variants) in chosen {
        println!("\nproject {}: {}\n", project.id, project.title);
        tree::copy(runner.folder())?;
        let bench = Bench::new(&runner, project, &variants, quick);
        let found = as_problems(bench.and_then(|bench| check_project(bench, &variants, only.is_some())))?;
        problems.extend(found.iter().map(|problem| format!("{}: {problem}", project.id)));
    }
    Ok(problems)
}

fn check_project(mut bench: Bench, variants: &Variants, is_narrowed: bool) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    if !is_narrowed {
        problems.extend(bench.check_starter()?);
    }
    // This also ends the project's check at once if a switched variant does not compile.
    problems.extend(bench.check_reference(|_| !is_narrowed)?);
    let mistakes = variants.mistakes.iter().map(|it| (it, true));
    let mut all = Vec::from_iter(mistakes.chain(variants.alternatives.iter().map(|it| (it, false))));
    all.sort_by_key(|(variant, _)| !bench.is_switched(variant));
    for (variant, is_mistake) in all {
        println!("{}{}", if is_mistake { "" } else { "alternative: " }, variant.what);
        let checked = if is_mistake { bench.check_mistake(variant) } else { bench.check_alternative(variant) };
        problems.extend(report(variant, checked)?);
    }
    // A test that always fails detects nothing.
    if is_narrowed && !bench.detectors.is_empty() {
        problems.extend(bench.check_reference(|name| bench.detectors.contains(name))?);
    }
    println!("\nmistakes checked: {}; alternatives checked: {}", variants.mistakes.len(), variants.alternatives.len());
    problems.extend(bench.timeouts.iter().map(|what| format!("detected only by a timeout: {what}")));
    Ok(problems)
}

/// Prints the problems of one variant.
fn report(variant: &Variant, checked: Result<Vec<String>>) -> Result<Vec<String>> {
    let problems = as_problems(checked)?;
    problems.iter().for_each(|problem| println!("    {problem}"));
    Ok(problems.iter().map(|problem| format!("{}: {problem}", variant.what)).collect())
}

/// An error in a variant is a problem like any other, and does not keep the other projects from being checked.
fn as_problems(checked: Result<Vec<String>>) -> Result<Vec<String>> {
    match checked {
        Err(Error::DoesNotCompile { .. }) => Ok(vec!["DOES NOT COMPILE; the compiler's errors are above".to_owned()]),
        Err(error @ (Error::Usage(_) | Error::UnknownTest(_))) => Ok(vec![error.to_string()]),
        other => other,
    }
}

/// What the compiler says about each release, and the problems of the handouts in other languages.
fn check_handouts(directory: &Path) -> Result<Vec<String>> {
    let (out, mut problems) = (directory.join("handout"), Vec::new());
    for (release, limit) in (1..).zip(Track::load()?.releases.iter().map(|it| it.max_lines)) {
        tree::remove(&out)?;
        if handout::run(&out, release)? > limit {
            problems.push(format!("release {release} has over {limit} lines; withhold more in track.toml"));
        }
        let mut cargo = tree::cargo();
        cargo.current_dir(&out).env("CARGO_TARGET_DIR", directory.join("handout-build"));
        cargo.args(["check", "--quiet", "--locked", "--workspace"]);
        cargo.args(["--lib", "--bins", "--examples", "--test", "graded"]);
        let output = cargo.output().map_err(at(&out))?;
        if !output.status.success() || !output.stderr.is_empty() {
            problems.push(format!("release {release} of the handout:\n{}", String::from_utf8_lossy(&output.stderr)));
        }
    }
    problems.extend(languages::check(&out)?);
    Ok(problems)
}
