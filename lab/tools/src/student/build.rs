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
    test_project::{Runner, find, wrap::wrapped},
    tree::{self, Scratch},
};

/// The directory of the copy, below `target`.
pub const COPY: &str = "graded";
/// How many discarded changes are listed.
const LISTED: usize = 12;

/// Calls `test` with the grader's view of a project. Fails if that is rejected or does not compile.
///
/// After a compile error, the grader tries further versions. So does this if `is_thorough`, or if one is likely to
/// compile: a student who has made a typo should not wait for them.
pub fn run<T>(
    lab: &Lab,
    project: &Project,
    is_thorough: bool,
    mut test: impl FnMut(&Runner) -> Result<T>,
) -> Result<T> {
    let points = if project.layers.is_empty() { "no points" } else { "no points for this layer" };
    let rejected = |why| Error::TestsFailed(format!("the grader gives project {} {points}: {why}", project.id));
    let (submission, changes, scratch) = (lab.submission(), Changes::of(lab), || Scratch::claim(COPY));
    let view = View::new(lab.labs, project, &lab.markers, &submission).map_err(rejected)?;
    if let Some(name) = view.missing.first() {
        return Err(Error::Usage(format!("{name} is missing, is a link, or is over 1 MiB; the grader needs the file")));
    }
    let mut warnings = String::new();
    let mut attempt = |runner: Runner| {
        let runner = runner.deferring();
        let outcome = test(&runner);
        warnings = runner.into_warnings();
        outcome
    };
    let mut outcome = accepted_solutions(lab, project).map_err(rejected).and_then(|solutions| {
        if !changes.exist && view.notes.is_empty() {
            return touch_restored_files(lab).and_then(|()| attempt(Runner::here()));
        }
        let scratch = scratch()?;
        attempt(write(lab, &[view.files(&|_| true, |_, _| None), solutions], &scratch)?)
    });
    let (mut notes, mut discarded) = (view.notes.clone(), discarded(&changes, project));
    if let Err(Error::DoesNotCompile { errors }) = &outcome {
        // What the grader leaves out may be the cause, and the compiler's advice would then mislead.
        notes.drain(..).chain(discarded.take()).for_each(|note| warn(&note));
        eprint!("\n{errors}");
    }
    let has_failed = matches!(outcome, Err(Error::DoesNotCompile { .. } | Error::TestsFailed(_)));
    if has_failed && (is_thorough || view.has_later_work() || changes.exist && view.has_own_imports()) {
        let scratch = scratch()?;
        if let Some((runner, left_out)) = salvage(lab, project, &view, &scratch)? {
            (outcome, notes) = (attempt(runner), left_out);
        }
    }
    if outcome.is_ok() {
        eprint!("{warnings}");
    }
    notes.iter().chain(&discarded).for_each(|note| warn(note));
    outcome
}

/// The warning about the changes that the grader discards, if there are any.
fn discarded(changes: &Changes, project: &Project) -> Option<String> {
    let taken = match project.is_design() {
        true => "the Rust files in lab/design/*/solution/src",
        false => "exercises, imports, the `lab:helpers` blocks and each struct's `FIELDS` blocks",
    };
    let places = Vec::from_iter(changes.places.iter().take(LISTED).cloned()).join("\n  ");
    let tip = if places.contains("Cargo.toml") { " You cannot add dependencies." } else { "" };
    let text =
        format!("the grader discards these changes, so this run did too:\n  {places}\nIt takes only {taken}.{tip}");
    (!places.is_empty()).then_some(text)
}

/// Prints a warning at the width of the report.
fn warn(text: &str) {
    let warning = format!("warning: {}", text.trim_end());
    eprintln!("\n{}", Vec::from_iter(warning.lines().map(wrapped)).join("\n"));
}

/// The copy without the code that does not compile, if the project can do without it, and what was left out.
fn salvage(lab: &Lab, project: &Project, view: &View, scratch: &Path) -> Result<Option<(Runner, Vec<String>)>> {
    if project.solution.is_some() {
        return Ok(None);
    }
    if project.layers.is_empty() {
        let attempt = |files: &Texts| {
            let runner = write(lab, std::slice::from_ref(files), scratch)?.silenced();
            Ok(find(&runner, project).map(|_| runner).map_err(|error| error.to_string()))
        };
        return Ok(view.compile(|_, _| None, attempt)?.ok());
    }
    let runner = write(lab, &[], scratch)?.silenced();
    let starter = |package: &str| {
        let code = lab.given.get(&format!("{package}/src/lib.rs")).cloned().unwrap_or_default();
        Ok(Solution([("src/lib.rs".to_owned(), code)].into()))
    };
    let compile = || runner.build(&project.cargo).map(drop);
    let notes = layers::install(&lab.root, &project.layers, &[].into(), runner.folder(), starter, compile)?;
    Ok(Some((runner, notes)))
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
