//! Builds a Rust handout's tests from the grader's view of the student's work.
//!
//! Usually the student's tree is that view, and is tested in place. If it has an edit that the grader discards, the
//! tests run in a copy without it, in `target/graded`.

use std::{collections::BTreeMap, fs, path::Path, time::SystemTime};

use super::{
    Lab,
    changes::{Changes, is_built},
};
use crate::{
    design::Solution,
    error::{Error, Result, at},
    grade::{
        given::Texts,
        layers,
        view::{Verdict, View},
    },
    labs::Project,
    stamp,
    test_project::{Runner, find},
    tree::{self, Scratch},
};

/// The directory of the copy, below `target`.
pub const COPY: &str = "graded";
/// How many discarded changes are listed.
const LISTED: usize = 12;

/// Calls `test` with the grader's view of a project. Fails if that is rejected or does not compile.
pub fn run<T>(lab: &Lab, project: &Project, test: impl FnOnce(&Runner) -> Result<T>) -> Result<T> {
    let points = if project.layers.is_empty() { "no points" } else { "no points for this layer" };
    let rejected = |why| Error::TestsFailed(format!("the grader gives project {} {points}: {why}", project.id));
    let (submission, changes) = (lab.submission(), Changes::of(lab));
    let view = View::new(lab.labs, project, &lab.markers, &submission).map_err(rejected)?;
    if let Some(name) = view.missing.first() {
        return Err(Error::Usage(format!("{name} is missing, is a link, or is over 1 MiB; the grader needs the file")));
    }
    let solutions = accepted_solutions(lab, project).map_err(rejected)?;
    if !changes.exist && view.notes.is_empty() {
        touch_restored_files(lab)?;
        return test(&Runner::here());
    }
    let scratch = Scratch::claim(COPY)?;
    let outcome = test(&write(lab, &[view.files(&|_| true, |_, _| None), solutions], &scratch)?);
    view.notes.iter().for_each(|note| eprintln!("\nwarning: {note}"));
    if !changes.places.is_empty() {
        let remedy = match project.is_design() {
            true => "It takes only the Rust files in lab/design/*/solution/src.",
            false => "Put functions into a `lab:helpers` block, and fields between their struct's `FIELDS` markers.",
        };
        let places = Vec::from_iter(changes.places.iter().take(LISTED).cloned()).join("\n  ");
        eprintln!("\nwarning: the grader discards these changes, so this run did too:\n  {places}\n{remedy}");
    }
    outcome
}

/// The same, but like the grader it leaves out what does not compile, where the project can do without it.
pub fn salvage<T>(lab: &Lab, project: &Project, mut test: impl FnMut(&Runner) -> Result<T>) -> Result<Verdict<T>> {
    let reason = match run(lab, project, &mut test) {
        Err(error @ (Error::DoesNotCompile { .. } | Error::TestsFailed(_) | Error::TestsDiffer { .. })) => error,
        other => return other.map(Ok),
    };
    let (submission, scratch) = (lab.submission(), Scratch::claim(COPY)?);
    let attempt = |files: &Texts| {
        let runner = write(lab, std::slice::from_ref(files), &scratch)?.silenced();
        Ok(find(&runner, project).map(|_| runner).map_err(|error| error.to_string()))
    };
    let salvaged = match (View::new(lab.labs, project, &lab.markers, &submission), accepted_solutions(lab, project)) {
        _ if !project.layers.is_empty() => {
            let runner = write(lab, &[], &scratch)?.silenced();
            let starter = |package: &str| {
                let code = lab.given.get(&format!("{package}/src/lib.rs")).cloned().unwrap_or_default();
                Ok(Solution([("src/lib.rs".to_owned(), code)].into()))
            };
            let compile = || runner.build(&project.cargo).map(drop);
            let notes = layers::install(&lab.root, &project.layers, &[].into(), runner.folder(), starter, compile)?;
            Some((runner, notes))
        }
        (Ok(view), _) if !project.is_design() => view.compile(|_, _| None, attempt)?.ok(),
        // The grader converts encodings that the compiler rejects.
        (Ok(_), Ok(solution)) => attempt(&solution)?.ok().map(|runner| (runner, Vec::new())),
        _ => None,
    };
    let Some((runner, notes)) = salvaged else { return Ok(Err(reason.to_string())) };
    notes.iter().for_each(|note| eprintln!("warning: {}", note.lines().next().unwrap_or_default()));
    test(&runner).map(Ok)
}

fn accepted_solutions(lab: &Lab, project: &Project) -> Verdict<Texts> {
    let mut files = Texts::new();
    for package in project.packages() {
        let solution = Solution::accept(&lab.root, package)?;
        files.extend(solution.0.into_iter().map(|(name, code)| (format!("{package}/{name}"), code)));
    }
    Ok(files)
}

/// Makes the copy hold the given files, with those of `work` in their place.
pub fn write(lab: &Lab, work: &[Texts], scratch: &Path) -> Result<Runner> {
    let (copy, mut files) = (scratch.join("tree"), BTreeMap::from_iter(&lab.given));
    files.extend(work.iter().flatten());
    tree::mirror(&copy, files.into_iter().map(|(name, text)| (name, text.as_bytes())))?;
    Ok(Runner::beside(&copy))
}

/// Gives the current time to each source file that has changed since the last build, but has an earlier time, as after
/// a restore from a backup. Cargo goes by times, and would test the code from before.
pub fn touch_restored_files(lab: &Lab) -> Result<()> {
    let record = tree::target().join(COPY).join("built.json");
    let modified = |file: &Path| fs::metadata(file).and_then(|it| it.modified()).ok();
    let built: Texts = fs::read(&record).ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
    let sources = lab.given.keys().filter(|name| is_built(name)).map(|name| (name.clone(), lab.read(name)));
    let edited = sources.chain(lab.graded_files()).filter(|(name, text)| lab.given.get(name) != Some(text));
    let edited: Texts = edited.map(|(name, text)| (name, stamp::digest(text.as_bytes()))).collect();
    for name in built.keys().chain(edited.keys()).filter(|name| built.get(*name) != edited.get(*name)) {
        let file = lab.root.join(name);
        if modified(&file).zip(modified(&record)).is_some_and(|(file, build)| file <= build) {
            fs::File::open(&file).and_then(|it| it.set_modified(SystemTime::now())).map_err(at(&file))?;
        }
    }
    tree::write(&record, &serde_json::to_vec(&edited).expect("invariant: strings can be serialised"))
}
