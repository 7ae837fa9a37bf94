//! `make reference WORK=dir EXERCISE=name`: shows the reference after a learner's own code, or puts it in its place.
//!
//! Invariants: only the repository has the reference. Taken code is marked, and the code that it replaces is kept.

use std::{collections::BTreeMap, fs, path::Path};

use crate::{
    error::{Error, Result, at},
    handout::{additions, tools},
    labs::{Labs, Project, StepKind},
    markers::{
        self, Marked, Markers, Region,
        taken::{self, Taken},
    },
    release,
    stamp::{self, Stamp},
    student, tree,
};

/// Where a learner's replaced code goes, below their handout.
const KEPT: &str = "lab/kept/taken";

/// The reference for one step.
struct Reference {
    file: String,
    region: Region,
    code: String,
    /// The field blocks of a design exercise, by name.
    blocks: BTreeMap<String, String>,
    /// The steps that this code solves, each with its project's tag.
    steps: Vec<String>,
    /// What taking them forfeits, if nothing else is taken.
    points: u32,
}

/// Compares or takes the reference of the step `wanted` for the handout in `work`, and returns the report.
pub fn run(work: &Path, wanted: &str, take: bool) -> Result<String> {
    if student::is_handout(tree::root()) {
        return Err(Error::Usage("a handout has no reference; run this in the tinykv-rs repository".to_owned()));
    }
    let stamp = stamp_of(work)?;
    let reference = Reference::find(wanted)?;
    let (path, name) = (work.join(&reference.file), format!("{} {}", reference.region.tag, reference.region.name));
    let missing = || {
        let remedy =
            format!("restore its markers, or add its project with `make upgrade WORK={}`", release::quoted(work));
        Error::Usage(format!("{} has no exercise {name}; {remedy}", path.display()))
    };
    let text = tree::read_if_present(&path)?.ok_or_else(missing)?;
    let text = String::from_utf8(text).map_err(|_| Error::Usage(format!("save {} as UTF-8 first", path.display())))?;
    let file = Marked { regions: markers::regions_in(&text), text };
    let region = file.regions.iter().find(|it| format!("{} {}", it.tag, it.name) == name).ok_or_else(missing)?;
    let own_blocks = blocks_of(&file, region);
    if own_blocks.keys().ne(reference.blocks.keys()) {
        return Err(missing());
    }
    let place = format!("{}:{}", reference.file, region.begin + 1);
    let (own, steps) = (with_blocks(&file.piece(region), &own_blocks), reference.steps.join(" and "));
    let cost = format!("no points for {steps}, which costs up to {}", reference.points);
    if !take {
        let (own, code) = (unindented(&own), unindented(&with_blocks(&reference.code, &reference.blocks)));
        let offer = format!("To use it in place of yours, add TAKE=1. You then get {cost}.");
        return Ok(format!("Your {name}, in {place}:\n\n{own}\nThe reference:\n\n{code}\n{offer}\n"));
    }
    check_version(work, &stamp)?;
    let code = reference.steps.iter().fold(reference.code, |code, step| taken::marked(&code, step));
    let mut report = format!("{place} now has the reference. You get {cost}.\n");
    if own != with_blocks(&code, &reference.blocks) && !markers::is_stub(&region.tag, &region.name, &own) {
        report += &format!("Your code is in {}.\n", keep(work, region, &own)?);
    }
    let edited =
        file.with(|it| if it == region { Some(code.clone()) } else { reference.blocks.get(&it.name).cloned() });
    replace(&path, &if file.text.contains("\r\n") { edited.replace('\n', "\r\n") } else { edited })?;
    Ok(format!("{report}Next: cd {} && make watch\n", release::quoted(work)))
}

impl Reference {
    /// An exercise comes without what later steps add to it. An addition comes with its whole exercise.
    fn find(wanted: &str) -> Result<Self> {
        let labs = Labs::load()?;
        let (markers, (project, step)) = (Markers::load(&labs)?, Labs::step(&Vec::from_iter(&labs.projects), wanted)?);
        let mut all = markers.iter().flat_map(|(name, file)| file.regions.iter().map(move |it| (name, file, it)));
        let none = || Error::Usage(format!("{step} only runs tests; name an exercise that those suspect"));
        let (name, file, region) = all.find(|(.., region)| project.edits(step, region)).ok_or_else(none)?;
        let is_exercise = matches!(StepKind::of(step), StepKind::Exercise(_));
        let (code, steps) = additions::solution(&additions::load(&markers)?, file, region, |_| is_exercise);
        let marks = steps.iter().fold(String::new(), |marks, step| taken::marked(&marks, step));
        let forfeited = |project: &Project| {
            let taken = Taken::of(project, [marks.as_str()].into_iter());
            project.tests.iter().filter(|test| taken.forfeits(&test.name)).map(|test| test.points).sum::<u32>()
        };
        let points = labs.projects.iter().map(forfeited).sum();
        Ok(Self { file: name.to_owned(), region: region.clone(), code, blocks: blocks_of(file, region), steps, points })
    }
}

fn blocks_of(file: &Marked, exercise: &Region) -> BTreeMap<String, String> {
    let blocks = file.regions.iter().filter(|it| !it.is_exercise() && file.owner(it) == exercise);
    blocks.map(|it| (it.name.clone(), file.piece(it))).collect()
}

/// An exercise's code, and then each of its blocks that has code.
fn with_blocks(code: &str, blocks: &BTreeMap<String, String>) -> String {
    let filled = blocks.iter().filter(|(_, block)| !block.trim().is_empty());
    filled.fold(code.to_owned(), |all, (name, block)| {
        format!("{}\n    // FIELDS {name}\n{}", unindented(&all), unindented(block))
    })
}

/// Fails if `work` is from another version of this tree: its given code may lack what the reference calls, and its
/// tools may not know the mark.
fn check_version(work: &Path, stamp: &Stamp) -> Result<()> {
    let version = tree::read_if_present(&work.join(tools::VERSION))?.unwrap_or_default();
    if version.trim_ascii() == tools::version()?.as_bytes() {
        return Ok(());
    }
    let (work, through) = (release::quoted(work), stamp.through.as_deref().unwrap_or(release::FULL));
    Err(Error::Usage(format!("{work} is from another version; run `make upgrade WORK={work} THROUGH={through}` first")))
}

/// The stamp of `work`, if that is a guided handout of this edition.
fn stamp_of(work: &Path) -> Result<Stamp> {
    let (cause, remedy) = match Stamp::read(work)? {
        Some(stamp) if stamp.design.is_some() => ("is of the design track", "its references are in lab/design"),
        Some(stamp) if stamp.edition == stamp::EDITION => return Ok(stamp),
        Some(_) => (
            "has another edition, whose exercises differ from this tree's",
            "read the solution in that edition's commit, which docs/lab/releases.md names, or start a new handout",
        ),
        None => ("is not a handout", "set WORK to the directory that has your work"),
    };
    Err(Error::Usage(format!("{} {cause}; {remedy}", work.display())))
}

/// Writes the learner's code into a new file, and returns its name.
fn keep(work: &Path, region: &Region, code: &str) -> Result<String> {
    let mut names =
        (1..).map(|number| format!("{KEPT}/{}-{}-{number}.txt", region.tag, region.name.replace("::", "-")));
    let name = names.find(|name| !work.join(name).exists()).expect("invariant: a directory has finitely many files");
    tree::write(&work.join(&name), &format!("{code}\n")).map(|()| name)
}

/// Replaces a file at once, so that an interruption leaves the learner's other exercises in it.
fn replace(path: &Path, text: &str) -> Result<()> {
    let partial = path.with_extension("rs.partial");
    tree::write(&partial, text)?;
    fs::rename(&partial, path).map_err(at(path))
}

/// The lines, of which the least indented have four spaces.
fn unindented(code: &str) -> String {
    let indents = code.lines().filter(|it| !it.trim().is_empty()).map(|it| it.len() - it.trim_start_matches(' ').len());
    let indent = indents.min().unwrap_or_default();
    code.lines()
        .map(|line| format!("    {}", line.get(indent..).unwrap_or_default()).trim_end().to_owned() + "\n")
        .collect()
}

#[cfg(test)]
mod tests;
