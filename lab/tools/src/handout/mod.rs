//! `make handout` and `make blank`: the tree that students of the guided track get.
//!
//! Its exercises are stubs, and it lacks the files that `labs.toml` names and what the documentation says of them.
//!
//! | file | what it holds |
//! |---|---|
//! | `partial.rs` | the files of a partial handout |
//! | `conditions.rs`, `modules.rs`, `ungraded.rs` | remove marked code, later modules and ungraded tests from it |
//! | `cuts.rs`, `manifests.rs` | edit Rust and TOML |
//! | `later.rs` | the Makefile's rules for the targets of later releases |
//! | `workflow.rs` | the workflow for GitHub Actions |
//! | `leaks.rs` | finds copies of the solutions |
//! | `tools.rs` | shares the compiled tools with the handout |
//! | `check.rs` | `make check-handouts` |
//!
//! Invariants: no copy of a solution remains anywhere, and the same tree gives the same files.

mod changes;
pub mod check;
pub mod conditions;
mod cuts;
#[cfg(test)]
pub mod inspect;
pub mod later;
pub mod leaks;
pub mod manifests;
mod modules;
pub mod partial;
#[cfg(test)]
mod tests;
pub mod tools;
mod ungraded;
pub mod workflow;

use std::{collections::BTreeSet, fs, path::Path};

use crate::{
    design,
    error::{Error, Result, at},
    grade::given,
    hints::{self, companion},
    hunt,
    labs::{Labs, Project},
    markers::{Markers, blank, renamed, tag_of},
    release::FULL,
    snapshot::Snapshot,
    stamp::Stamp,
    subset, tree,
};

/// The README that students get.
const README: &str = "lab/handout.md";

/// How much help a handout gives.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Help {
    /// Whether it has the steps of `make hint`.
    pub hints: bool,
    /// Whether its chapters include their companions.
    pub full_detail: bool,
}

impl Help {
    const DEFAULT: Self = Self { hints: true, full_detail: false };

    /// The help that `HINTS` and `DETAIL` select.
    pub fn chosen(hints: bool, detail: Option<&str>) -> Result<Self> {
        match detail {
            None | Some("full") => Ok(Self { hints, full_detail: detail.is_some() }),
            Some(other) => Err(Error::Usage(format!(
                "DETAIL={other} is invalid; use DETAIL=full for chapters with the algorithms, or omit it"
            ))),
        }
    }
}

/// The lines of Rust in a handout, with its tests and tools.
#[derive(Default)]
pub struct Size {
    written: usize,
    generated: usize,
}

impl Size {
    fn of(files: &Snapshot) -> Self {
        let mut size = Self::default();
        for (name, code) in files.texts.iter().filter(|(name, _)| name.ends_with(".rs")) {
            let count = if name.contains("/generated/") { &mut size.generated } else { &mut size.written };
            *count += code.lines().count();
        }
        size
    }
}

/// Writes the full handout, or the release `through` a project, into the directory `out`, which must be new or empty.
pub fn run(out: &Path, through: Option<&str>, help: Help) -> Result<Size> {
    let (size, summary) = generate(out, through, help)?;
    println!("{summary}");
    Ok(size)
}

/// Like [`run`], but returns the summary instead of printing it.
pub fn generate(out: &Path, through: Option<&str>, help: Help) -> Result<(Size, String)> {
    let (labs, through) = (Labs::load()?, through.filter(|it| !it.eq_ignore_ascii_case(FULL)));
    write(&labs, &labs.projects, through.map(|it| partial::projects(&labs, it)).transpose()?, help, out)
}

/// Writes the full handout with the solution of all projects except `id` and, with `and_later`, those after it.
pub fn run_for_project(id: &str, and_later: bool, out: &Path, help: Help) -> Result<()> {
    let labs = Labs::load()?;
    labs.project(id)?;
    let first = labs.projects.iter().position(|project| project.id == id).unwrap_or_default();
    let blank = if and_later { &labs.projects[first..] } else { &labs.projects[first..=first] };
    write(&labs, blank, None, help, out).map(|(_, summary)| println!("{summary}"))
}

/// Writes a handout in which the exercises of `blank` are stubs. A partial one has only the projects of `release`.
fn write(
    labs: &Labs,
    blank: &[Project],
    release: Option<&[Project]>,
    help: Help,
    out: &Path,
) -> Result<(Size, String)> {
    subset::must_be_empty(out)?;
    let (files, markers) = with_stubs(labs, blank, release, help)?;
    files.write(out)?;
    subset::prune_lock_file(out)?;
    let lock = fs::read_to_string(out.join("Cargo.lock")).map_err(at(out.join("Cargo.lock")))?;
    tree::write(&out.join("Cargo.toml"), &manifests::without_unused_overrides(files.text("Cargo.toml")?, &lock)?)?;
    if release.is_some() {
        subset::format(out)?;
    }
    let projects = release.unwrap_or(blank);
    hunt::source::hand_out(out, labs, release.unwrap_or(&labs.projects), help.hints)?;
    tree::write(&out.join(tools::VERSION), &(tools::version()? + "\n"))?;
    given::record(out)?;
    workflow::write(out, projects, workflow::RUST_CACHE)?;
    Stamp::write(out, release.and_then(<[_]>::last).map(|project| project.id.as_str()), help.full_detail)?;

    let tags: Vec<String> = projects.iter().map(tag_of).collect();
    let stubs = markers.regions().filter(|region| tags.contains(&region.tag)).count();
    let size = Size::of(&Snapshot::read(out, tree::walk(out)?)?);
    let lines = format!("{} lines of Rust with tests and tools, and {} generated lines", size.written, size.generated);
    Ok((size, format!("{}: {stubs} exercises to write, in {}\n{lines}", out.display(), tags.join(", "))))
}

/// The files of such a handout, before formatting, and their exercises.
fn with_stubs(labs: &Labs, blank: &[Project], release: Option<&[Project]>, help: Help) -> Result<(Snapshot, Markers)> {
    let mut files = cut_to_release(without_withheld(labs, help)?, labs, release)?;
    let earlier_names = renamed::extract(&mut files.texts);
    files.texts.entry(renamed::FILE.to_owned()).or_insert(earlier_names);
    let (_, markers) = files.course()?;
    let blanked = |projects: &[Project]| {
        let tags: Vec<String> = projects.iter().map(tag_of).collect();
        files.filled(&markers, |_| "", |file, region| tags.contains(&region.tag).then(|| blank::todo(file, region)))
    };
    let places = leaks::find(&blanked(&labs.projects), &Markers::load(labs)?);
    if places.is_empty() { Ok((blanked(blank), markers)) } else { Err(Error::Leaks { places }) }
}

/// The files of the full handout or of a release, with the solution still in the exercises.
pub fn with_solution(labs: &Labs, release: Option<&[Project]>) -> Result<Snapshot> {
    cut_to_release(without_withheld(labs, Help::DEFAULT)?, labs, release)
}

/// The tree without the files and words that `labs.toml` withholds, and with the chosen help.
fn without_withheld(labs: &Labs, help: Help) -> Result<Snapshot> {
    let (mut files, words) = (Snapshot::of_tree()?, &labs.handout.words);
    if help.full_detail {
        let companions =
            files.texts.iter().filter_map(|(name, text)| Some((companion::chapter_of(name)?, text.clone())));
        for (chapter, extra) in Vec::from_iter(companions) {
            files.edit(&chapter, |text| Ok(companion::merged(text, &extra)))?;
        }
    }
    files.retain(|name| help.hints || !name.starts_with(hints::DIRECTORY));
    files.retain(|name| !subset::is_listed(&labs.handout.files, name));
    if let Some(readme) = files.texts.remove(README) {
        files.texts.insert("README.md".to_owned(), readme.replace("](../", "]("));
    }
    files.edit("Cargo.toml", |text| Ok(without_design_track(text)))?;
    files.edit(".gitignore", |text| Ok(text.split_inclusive('\n').filter(|line| !mentions(line, words)).collect()))?;
    files.edit("tests/tiers.toml", |text| Ok(without_words(text, words)))?;
    for (_, text) in files.texts.iter_mut().filter(|(name, _)| name.ends_with(".md") || *name == "Makefile") {
        // Two targets of both tracks take this variable of the design track.
        *text = without_words(text, words).replace(" GIVEN=raft", "");
    }
    Ok(files)
}

/// Reduces those files to a release, if one is given, and removes the references to all that is left out.
fn cut_to_release(mut files: Snapshot, labs: &Labs, release: Option<&[Project]>) -> Result<Snapshot> {
    if let Some(projects) = release {
        partial::reduce(&mut files, labs, projects)?;
    }
    files.retain(|name| !name.starts_with(partial::DIRECTORY));
    subset::link_crates(&mut files.texts);
    let paths: BTreeSet<_> = files.names().flat_map(|name| Path::new(name).ancestors()).map(Path::to_owned).collect();
    let exists = |name: &str| paths.contains(Path::new(name));
    for (name, text) in &mut files.texts {
        if name.ends_with(".md") {
            *text = subset::without_dead_links(name, text, exists);
        } else if name.starts_with("lab/tools/src/") || name == "storage/tests/suite/main.rs" {
            *text = subset::without_missing_modules(name, text, exists);
        }
    }
    Ok(files)
}

/// The workspace's manifest without the design track's crates and profile.
fn without_design_track(manifest: &str) -> String {
    let names_a_crate = |line: &&str| line.contains(design::DIRECTORY) && !line.starts_with("exclude");
    let lines: String = manifest.split_inclusive('\n').filter(|line| !names_a_crate(line)).collect();
    without_words(&lines, &["[profile.design".to_owned()])
}

/// Whether the text has one of the words as a whole name. Where a word begins or ends with punctuation, as
/// `test-design-` does, the name may go on.
fn mentions(text: &str, words: &[String]) -> bool {
    let in_name = |it: char| it.is_alphanumeric() || it == '-' || it == '_';
    words.iter().filter(|word| text.contains(*word)).flat_map(|word| text.match_indices(word)).any(|(start, word)| {
        let begins_earlier = word.starts_with(char::is_alphanumeric) && text[..start].ends_with(in_name);
        let ends_later = word.ends_with(char::is_alphanumeric) && text[start + word.len()..].starts_with(in_name);
        !begins_earlier && !ends_later
    })
}

/// The text without paragraphs that have one of the words in them. Of a table only the rows go, and of a bulleted list
/// only the items, each with all its lines.
fn without_words(text: &str, words: &[String]) -> String {
    let is_told = |part: &str| !mentions(part, words);
    let mut paragraphs = Vec::new();
    for paragraph in text.split("\n\n") {
        if paragraph.trim_start().starts_with('|') {
            paragraphs.push(paragraph.split('\n').filter(|row| is_told(row)).collect::<Vec<_>>().join("\n"));
        } else if let Some(list) = paragraph.strip_prefix("- ") {
            let items: Vec<&str> = list.split("\n- ").filter(|item| is_told(item)).collect();
            if !items.is_empty() {
                paragraphs.push(format!("- {}", items.join("\n- ")));
            }
        } else if is_told(paragraph) {
            paragraphs.push(paragraph.to_owned());
        }
    }
    paragraphs.join("\n\n").trim_end().to_owned() + "\n"
}
