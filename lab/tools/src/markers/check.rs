//! `make check-blanks`: each project can be worked on with the earlier ones from the solution.
//!
//! The stubs must compile. Every graded test of a project must fail on one of that project's stubs, or it would give
//! points for nothing. It must pass on the stubs of all later projects, or students would need an exercise too early.
//!
//! All tests run on one build, in which a variable selects the stubs. It needs nothing of `lab/plain`, so an instructor
//! who has moved the markers can use it.

use std::collections::BTreeSet;

use super::{Marked, Markers, Region, blank, tag_of};
use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project},
    plain::{self, switches},
    snapshot::Snapshot,
    test_project::{Run, Runner, find, run_tests},
    tree,
};

/// What a stub's panic says before the tag and the name of its exercise.
const STUB: &str = "not yet implemented: ";

/// Checks the projects with these ids, or all. Of the projects before them, it runs those in `earlier`, or all.
pub fn run(ids: &[String], earlier: Option<&[String]>) -> Result<()> {
    let labs = Labs::load()?;
    for id in ids.iter().chain(earlier.unwrap_or_default()) {
        labs.project(id)?;
    }
    let is_chosen = |project: &&Project| is_meant((!ids.is_empty()).then_some(ids), project);
    let (markers, scratch) = (Markers::load(&labs)?, tree::Scratch::claim("blanks")?);
    let runner = Runner::in_scratch(&scratch)?;
    compile_stubs(&runner, &markers, &Vec::from_iter(labs.projects.iter().filter(is_chosen)))?;
    let reference = plain::reference(&markers);
    switches::write(&runner, &markers, [&reference; 2], &[], &[])?;
    let run_without = |project: &Project, blank: &[&Project]| {
        let (variable, stubs) = switches::stubs(markers.regions().filter(|region| is_in(blank, region)));
        run_tests(switches::set(find(&runner, project)?.iter(), &[(variable, &stubs)], true), project.limit())
    };
    let mut wrong = Vec::new();
    for (position, project) in labs.projects.iter().enumerate() {
        let later = Vec::from_iter(labs.projects[position + 1..].iter().filter(is_chosen));
        if is_chosen(&project) {
            println!("project {}, with stubs for its exercises", project.id);
            wrong.extend(missing_pieces_show(&run_without(project, &[project])?, project));
        }
        if !later.is_empty() && is_meant(earlier, project) {
            let names = Vec::from_iter(later.iter().map(|it| it.id.as_str())).join(", ");
            println!("project {}, with stubs for the exercises of {names}", project.id);
            wrong.extend(nothing_later_is_needed(&run_without(project, &later)?));
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(Error::Blanks { wrong }) }
}

/// Type-checks real stubs. Beside a solution, one compiles even if only the solution lets the compiler infer a type.
fn compile_stubs(runner: &Runner, markers: &Markers, projects: &[&Project]) -> Result<()> {
    let stub = |file: &Marked, region: &Region| is_in(projects, file.owner(region)).then(|| blank::todo(file, region));
    Snapshot::of_tree()?.filled(markers, |_| "", stub).write(runner.folder())?;
    let stages = projects.iter().flat_map(|project| project.stages(false));
    for arguments in BTreeSet::from_iter(stages.map(|stage| stage.cargo)) {
        if !runner.cargo()?.args(["check", "--quiet"]).args(arguments).status().map_err(at("cargo"))?.success() {
            return Err(Error::DoesNotCompile { errors: String::new() });
        }
    }
    Ok(())
}

fn is_in(projects: &[&Project], region: &Region) -> bool {
    projects.iter().any(|project| tag_of(project) == region.tag)
}

fn is_meant(named: Option<&[String]>, project: &Project) -> bool {
    named.is_none_or(|ids| ids.contains(&project.id))
}

/// What is wrong with the project's own tests.
fn missing_pieces_show(run: &Run, project: &Project) -> Vec<String> {
    let named = format!("{STUB}{}: ", tag_of(project));
    let (mut pieces, mut wrong) = (BTreeSet::new(), Vec::new());
    for path in run.paths() {
        if run.passed(path) {
            wrong.push(complain(run, path, &format!("passes without the exercises of project {}", project.id)));
        } else if let Some((_, piece)) = run.output_of(path).split_once(&named) {
            pieces.extend(piece.split_whitespace().next().map(str::to_owned));
        } else {
            wrong.push(complain(run, path, &format!("fails without naming an exercise of project {}", project.id)));
        }
    }
    println!(
        "    {} tests ran, and reached these stubs: {}",
        run.paths().count(),
        pieces.into_iter().collect::<Vec<_>>().join(", ")
    );
    wrong
}

/// What is wrong with the tests of a project whose successors are stubs.
fn nothing_later_is_needed(run: &Run) -> Vec<String> {
    let complain_of = |path: &str| {
        let stub = run.output_of(path).split_once(STUB).and_then(|(_, rest)| rest.lines().next());
        complain(run, path, &stub.map_or("fails".to_owned(), |stub| format!("needs the later exercise {stub}")))
    };
    let wrong = Vec::from_iter(run.paths().filter(|path| !run.passed(path)).map(complain_of));
    println!("    {} of {} tests pass", run.paths().count() - wrong.len(), run.paths().count());
    wrong
}

/// Says what is wrong with a test, and shows the beginning of what it printed.
fn complain(run: &Run, path: &str, what: &str) -> String {
    println!("    {path} {what}");
    run.output_of(path).lines().filter(|line| !line.is_empty()).take(12).for_each(|line| println!("        {line}"));
    format!("{path} {what}")
}
