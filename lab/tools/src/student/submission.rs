//! `make submission`: packs all that is graded, and runs the tests as the grader will.
//!
//! Invariant: the score that it prints is that of the files in the archive.

use std::{fs, process::Command, time::Duration};

use super::{Lab, Results, build, program};
use crate::{
    design,
    error::{Error, Result, at},
    grade::{answer, given::Texts, view::Verdict},
    labs::Project,
    markers::tag_of,
    stamp,
    test_project::{Outcome, graded},
    tree::{self, Scratch},
};

/// Where the archive is written, below the handout. The grader skips this directory in an upload of the whole tree,
/// so an old archive cannot compete with newer work.
pub const ARCHIVE: &str = "target/submission.tar.gz";

/// Packs the work, and scores the projects and groups with these ids, or else the projects that were started.
pub fn run(lab: &Lab, ids: &[String]) -> Result<()> {
    super::require_graded_settings()?;
    let named = ids.iter().map(|id| lab.labs.group(id)).collect::<Result<Vec<_>>>()?.concat();
    let (mut projects, submission) = (lab.projects(), lab.submission());
    projects.retain(|project| match project.is_design() {
        _ if !named.is_empty() => named.iter().any(|it| it.id == project.id),
        true => lab.solution(project) != lab.starter(project),
        false => lab.markers.regions().any(|it| it.tag == tag_of(project) && submission.has_begun(it)),
    });
    if projects.is_empty() {
        return Err(Error::Usage("there is nothing to submit yet; `make progress` shows the first step".to_owned()));
    }
    let packed = pack(lab)?;
    println!("packed {} files into {ARCHIVE}", packed.len());
    let (mut lines, mut total, mut ungraded) = (Vec::new(), 0, Vec::new());
    for project in &projects {
        println!("testing project {}", project.id);
        let verdict = score(lab, project)?;
        let points = verdict.as_ref().copied().unwrap_or_default();
        lines.push(format!("project {}: {points} of {} points", project.id, project.points()));
        if project.has_question() {
            let file = format!("{}{}", lab.directory(project), answer::FILE);
            lines.push(match answer::find(&packed, project, &lab.labs.design, false) {
                Some(text) => format!("  and your answer of {} words, graded by hand", text.split_whitespace().count()),
                None => format!("  warning: {file} is missing or empty; the design question is part of your grade"),
            });
        }
        ungraded.extend(verdict.err().map(|reason| format!("no test of project {} ran: {reason}", project.id)));
        total += points;
    }
    if files(lab) != packed {
        return Err(Error::Usage("your files changed while the tests ran; run `make submission` again".to_owned()));
    }
    let possible: u32 = projects.iter().map(|project| project.points()).sum();
    println!("\n{}\n\nSubmit {ARCHIVE}. Expected score: {total} of {possible} points.", lines.join("\n"));
    if projects.iter().any(|project| project.is_design() || !project.cluster.is_empty()) {
        println!("The grader may use other seeds, so also run your tests with SEEDS=100..200.");
    }
    if ungraded.is_empty() { Ok(()) } else { Err(Error::TestsFailed(ungraded.join("\nerror: "))) }
}

fn score(lab: &Lab, project: &Project) -> Result<Verdict<u32>> {
    let mut results = Results::load(lab, project);
    let verdict = if lab.is_rust() {
        match build::run(lab, project, true, |runner| graded(runner, project, project.limit())) {
            Err(error @ (Error::DoesNotCompile { .. } | Error::TestsFailed(_) | Error::TestsDiffer { .. })) => {
                Err(error.to_string())
            }
            run => Ok(run?),
        }
    } else {
        program::run(lab, project, &[])?
    };
    let verdict = verdict.map(|run| {
        let unfinished = Outcome { passed: false, took: Duration::ZERO, output: String::new(), summary: None };
        project.tests.iter().for_each(|it| results.record(&it.name, run.of(&it.name).as_ref().unwrap_or(&unfinished)));
    });
    Ok(verdict.map(|()| results.points(project)).inspect_err(|_| results.void()))
}

/// The graded code, the answers, and the files by which the grader recognises the release.
fn files(lab: &Lab) -> Texts {
    let mut names = vec![stamp::FILE.to_owned()];
    for directory in lab.labs.design.iter().map(|project| lab.directory(project)) {
        names.extend(lab.list(&directory).filter(|it| answer::is_answer(it)));
    }
    let others = names.into_iter().map(|name| (name.clone(), lab.read(&name)));
    let present = others.chain(lab.graded_files()).filter(|(name, _)| lab.root.join(name).is_file());
    // The grader counts a project without a crate of its own once the upload has its directory.
    let shared = lab.labs.design.iter().filter(|project| !project.has_own_solution());
    present.chain(shared.map(|it| (format!("{}{}/released", design::DIRECTORY, it.suffix()), String::new()))).collect()
}

/// Writes the archive, and returns its files. An interruption leaves the earlier archive.
pub fn pack(lab: &Lab) -> Result<Texts> {
    let (files, scratch) = (files(lab), Scratch::at(lab.root.join("target/packing"))?);
    let (copy, partial) = (scratch.join("files"), scratch.join("archive"));
    tree::mirror(&copy, files.iter().map(|(name, text)| (name, text.as_bytes())))?;
    let tar = Command::new("tar").current_dir(&copy).args(["-czf", "../archive"]).args(files.keys()).status();
    if !tar.map_err(at("tar"))?.success() {
        return Err(Error::Usage(format!("tar could not write {ARCHIVE}; its message is above")));
    }
    fs::rename(partial, lab.root.join(ARCHIVE)).map_err(at(ARCHIVE))?;
    tree::remove(&copy).map(|()| files)
}
