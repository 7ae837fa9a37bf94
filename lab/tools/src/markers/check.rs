//! `make check-blanks`: each project can be worked on with the earlier ones from the solution.
//!
//! Each project's pieces are taken out of a copy of the tree in turn. The copy must compile. Every graded test of the project must fail
//! by a message that names a missing piece, or it would be passed by whoever writes nothing; and every graded test of an earlier project
//! must pass, or students would meet a piece before its time.

use std::collections::BTreeSet;

use super::{Markers, Region, blank, tag_of};
use crate::{
    error::{Error, Result},
    labs::{Labs, Project},
    snapshot::Snapshot,
    test_project::{Run, Runner, graded},
    tree,
};

/// Checks the projects with these ids, all if there are none. Of the earlier projects the tests of those in `earlier` are run, all if that
/// is not given.
pub fn run(ids: &[String], earlier: Option<&[String]>) -> Result<()> {
    let labs = Labs::load()?;
    for id in ids.iter().chain(earlier.unwrap_or_default()) {
        labs.project(id)?;
    }
    let markers = Markers::load(&labs)?;
    let folder = tree::Scratch::claim("blanks")?;
    let copy = folder.join("tree");
    tree::remove(&copy)?;
    let runner = Runner::of_copy(&copy, &folder.join("build"));
    let mut wrong = Vec::new();
    for (position, project) in labs.projects.iter().enumerate() {
        if !is_meant((!ids.is_empty()).then_some(ids), project) {
            continue;
        }
        let stub = |file: &_, region: &Region| (region.tag == tag_of(project)).then(|| blank::todo(file, region));
        Snapshot::of_tree()?.filled(&markers, |_| "", stub).write(&copy)?;
        let count = markers.regions().filter(|region| region.tag == tag_of(project)).count();
        println!("project {}, with its {count} exercises replaced by stubs", project.id);
        wrong.extend(missing_pieces_show(&runner, project)?);
        for earlier in labs.projects[..position].iter().filter(|other| is_meant(earlier, other)) {
            wrong.extend(nothing_else_is_missing(&runner, project, earlier)?);
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(Error::Blanks { wrong }) }
}

fn is_meant(named: Option<&[String]>, project: &Project) -> bool {
    named.is_none_or(|ids| ids.contains(&project.id))
}

/// What is wrong with the project's own tests.
fn missing_pieces_show(runner: &Runner, project: &Project) -> Result<Vec<String>> {
    let run = graded(runner, project, project.limit())?;
    let named = format!("not yet implemented: {}: ", tag_of(project));
    let (mut pieces, mut wrong) = (BTreeSet::new(), Vec::new());
    for path in run.paths() {
        if run.passed(path) {
            wrong.push(complain(&run, path, &format!("passes without the exercises of project {}", project.id)));
        } else if let Some((_, piece)) = run.output_of(path).split_once(&named) {
            pieces.extend(piece.split_whitespace().next().map(str::to_owned));
        } else {
            wrong.push(complain(&run, path, &format!("fails without naming an exercise of project {}", project.id)));
        }
    }
    println!(
        "    {} tests ran, and reached these stubs: {}",
        run.paths().count(),
        pieces.into_iter().collect::<Vec<_>>().join(", ")
    );
    Ok(wrong)
}

/// What is wrong with the tests of an earlier project.
fn nothing_else_is_missing(runner: &Runner, project: &Project, earlier: &Project) -> Result<Vec<String>> {
    let run = graded(runner, earlier, earlier.limit())?;
    let failed = run.paths().filter(|path| !run.passed(path));
    let why = format!("fails without the exercises of the later project {}", project.id);
    let wrong: Vec<String> = failed.map(|path| complain(&run, path, &why)).collect();
    println!(
        "    {} of {} tests of project {} pass",
        run.paths().count() - wrong.len(),
        run.paths().count(),
        earlier.id
    );
    Ok(wrong)
}

/// Says what is wrong with a test, and shows the beginning of what it printed.
fn complain(run: &Run, path: &str, what: &str) -> String {
    println!("    {path} {what}");
    run.output_of(path).lines().filter(|line| !line.is_empty()).take(12).for_each(|line| println!("        {line}"));
    format!("{path} {what}")
}
