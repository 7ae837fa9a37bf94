//! `make handout` and `make blank`: the tree that students of the guided track get.
//!
//! Its exercises are stubs, and it lacks the files that `labs.toml` names and what the documentation says of them.
//!
//! | file | what it holds |
//! |---|---|
//! | `additions.rs` | solved exercises without the additions of later steps |
//! | `partial.rs` | the files of a partial handout |
//! | `conditions.rs`, `modules.rs`, `ungraded.rs` | remove marked code, later modules and ungraded tests from it |
//! | `cuts.rs`, `manifests.rs` | edit Rust and TOML |
//! | `later.rs` | the Makefile's rules for the targets of later releases |
//! | `workflow.rs` | the workflow for GitHub Actions |
//! | `leaks.rs` | finds copies of the solutions |
//! | `tools.rs` | shares the compiled tools with the handout |
//! | `check.rs` | `make check-handouts` |
//!
//! Invariants: no copy of a stub's solution remains anywhere, and the same tree gives the same files.

pub mod additions;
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
    markers::{Marked, Markers, Region, blank, renamed, tag_of, taken},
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

/// The projects of a handout, each named by a project or a group.
#[derive(Clone, Copy, Default)]
pub struct Span<'a> {
    /// The first one to write. The earlier ones are solved, and marked as taken.
    pub from: Option<&'a str>,
    /// The last one of a partial handout.
    pub through: Option<&'a str>,
}

/// The projects of a handout, as those of `labs.toml`.
#[derive(Clone, Copy)]
struct Contents<'a> {
    /// Their exercises are stubs, and their additions are left out.
    blank: &'a [Project],
    /// Their exercises are marked as taken.
    taken: &'a [Project],
    /// All projects of a partial handout.
    release: Option<&'a [Project]>,
}

impl<'a> Contents<'a> {
    fn of(labs: &'a Labs, Span { from, through }: Span) -> Result<Self> {
        let through = through.filter(|it| !it.eq_ignore_ascii_case(FULL));
        let release = through.map(|it| partial::projects(labs, it)).transpose()?;
        let first = from.map(|it| partial::first_of(labs, it)).transpose()?.unwrap_or_default();
        if release.is_some_and(|release| release.len() <= first) {
            let (from, through) = (from.unwrap_or_default(), through.unwrap_or_default());
            return Err(Error::Usage(format!(
                "FROM={from} comes after THROUGH={through}; use THROUGH={from} or later"
            )));
        }
        let (taken, blank) = labs.projects.split_at(first);
        Ok(Self { blank, taken, release })
    }
}

/// Writes a handout into the directory `out`, which must be new or empty.
pub fn run(out: &Path, span: Span, help: Help) -> Result<Size> {
    let (size, summary) = generate(out, span, help)?;
    println!("{summary}");
    Ok(size)
}

/// Like [`run`], but returns the summary instead of printing it.
pub fn generate(out: &Path, span: Span, help: Help) -> Result<(Size, String)> {
    let labs = Labs::load()?;
    write(&labs, Contents::of(&labs, span)?, help, out)
}

/// Writes the full handout with the solution of all projects except `id` and, with `and_later`, those after it.
pub fn run_for_project(id: &str, and_later: bool, out: &Path, help: Help) -> Result<()> {
    let labs = Labs::load()?;
    labs.project(id)?;
    let first = labs.projects.iter().position(|project| project.id == id).unwrap_or_default();
    let blank = if and_later { &labs.projects[first..] } else { &labs.projects[first..=first] };
    write(&labs, Contents { blank, taken: &[], release: None }, help, out).map(|(_, summary)| println!("{summary}"))
}

fn write(labs: &Labs, contents: Contents, help: Help, out: &Path) -> Result<(Size, String)> {
    let Contents { blank, taken, release } = contents;
    subset::must_be_empty(out)?;
    let (files, markers) = with_stubs(labs, contents, help)?;
    files.write(out)?;
    subset::prune_lock_file(out)?;
    let lock = fs::read_to_string(out.join("Cargo.lock")).map_err(at(out.join("Cargo.lock")))?;
    tree::write(&out.join("Cargo.toml"), &manifests::without_unused_overrides(files.text("Cargo.toml")?, &lock)?)?;
    if release.is_some() {
        subset::format(out)?;
    }
    let projects = release.map_or(blank, |release| &release[taken.len()..]);
    hunt::source::hand_out(out, labs, release.unwrap_or(&labs.projects), help.hints)?;
    tree::write(&out.join(tools::VERSION), &(tools::version()? + "\n"))?;
    given::record(out)?;
    workflow::write(out, projects, workflow::RUST_CACHE)?;
    let (from, through) = (blank.first().filter(|_| !taken.is_empty()), release.and_then(<[_]>::last));
    Stamp::write(out, from.map(|it| it.id.as_str()), through.map(|it| it.id.as_str()), help.full_detail)?;

    let tags: Vec<String> = projects.iter().map(tag_of).collect();
    let stubs = markers.regions().filter(|region| tags.contains(&region.tag)).count();
    let size = Size::of(&Snapshot::read(out, tree::walk(out)?)?);
    let lines = format!("{} lines of Rust with tests and tools, and {} generated lines", size.written, size.generated);
    Ok((size, format!("{}: {stubs} exercises to write, in {}\n{lines}", out.display(), tags.join(", "))))
}

/// The files of such a handout, before formatting, and their exercises.
fn with_stubs(labs: &Labs, contents: Contents, help: Help) -> Result<(Snapshot, Markers)> {
    let mut files = cut_to_release(without_withheld(Snapshot::of_tree()?, labs, help)?, labs, contents.release)?;
    let earlier_names = renamed::extract(&mut files.texts);
    files.texts.entry(renamed::FILE.to_owned()).or_insert(earlier_names);
    let (_, markers) = files.course()?;
    let all_stubs = files.filled(&markers, |_| "", |file, it| Some(blank::todo(file, it)));
    let places = leaks::find(&all_stubs, &Markers::load(labs)?);
    if !places.is_empty() {
        return Err(Error::Leaks { places });
    }
    if contents.blank.len() == labs.projects.len() {
        return Ok((all_stubs, markers));
    }
    let is_in = |projects: &[Project], tag: &str| projects.iter().any(|project| tag_of(project) == tag);
    let additions = additions::load(&markers)?;
    let piece = |file: &Marked, region: &Region| {
        if is_in(contents.blank, &file.owner(region).tag) {
            return Some(blank::todo(file, region));
        }
        let (code, mut steps) = additions::solution(&additions, file, region, |it| is_in(contents.blank, &it.tag));
        steps.retain(|_| is_in(contents.taken, &region.tag));
        Some(steps.iter().fold(code, |code, step| taken::marked(&code, step)))
    };
    let mut files = files.filled(&markers, |_| "", piece);
    files.edit("README.md", |readme| Ok(starting_with(readme, &contents.blank[0])))?;
    Ok((files, markers))
}

/// The README of a handout in which the projects before `first` are solved.
fn starting_with(readme: &str, first: &Project) -> String {
    let (Some(chapter), tag) = (&first.chapter, tag_of(first)) else { return readme.to_owned() };
    let solved = if first.id == "1" { "" } else { " The earlier projects are solved." };
    readme
        .replace("[project 1](docs/lab/1-storage.md).**", &format!("[project {tag}]({chapter}).**{solved}"))
        .replace("project 1's", &format!("project {tag}'s"))
        .replace("make test-project1\n", &format!("make {}\n", first.make_target()))
}

/// The full handout or a release of the tree that has `files` and `labs`, with the solution still in the exercises.
pub fn with_solution(files: Snapshot, labs: &Labs, release: Option<&[Project]>) -> Result<Snapshot> {
    cut_to_release(without_withheld(files, labs, Help::DEFAULT)?, labs, release)
}

/// The tree without the files and words that `labs.toml` withholds, and with the chosen help.
fn without_withheld(mut files: Snapshot, labs: &Labs, help: Help) -> Result<Snapshot> {
    let words = &labs.handout.words;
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
    manifests::remove_unused_dependencies(&mut files.texts)?;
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
