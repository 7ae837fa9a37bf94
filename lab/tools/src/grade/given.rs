//! Tells a student where the grader's verdict will differ from the local one.
//!
//! A copy for students records its given code in `lab/given.json`, as digests, so the check needs no git history. The
//! grader never reads that file: it takes the given code from its own tree.

use std::{collections::BTreeMap, fs, path::Path};

use serde::{Deserialize, Serialize};

#[cfg(feature = "guided")]
use super::scope::Scope;
use super::submission::Submission;
use crate::{
    design::Solution,
    error::{Error, Result, at},
    labs::Project,
    markers::{Markers, Region, helpers, regions_in},
    tree,
};

/// Where a handout records its given code.
pub const FILE: &str = "lab/given.json";
/// Hexadecimal digits of one digest.
const DIGITS: usize = 4;

/// What was handed out.
#[derive(Default, Deserialize, Serialize)]
struct Given {
    /// The tag and name of each exercise.
    exercises: Vec<(String, String)>,
    /// For each file with exercises, a digest of each line that is not graded.
    lines: BTreeMap<String, String>,
    /// For each file with exercises, the names that decide which added imports are graded.
    #[cfg(feature = "guided")]
    #[serde(default)]
    scopes: BTreeMap<String, Scope>,
    /// For each other source file, one digest.
    files: BTreeMap<String, String>,
}

/// Records the given code of the guided track's handout in `out`.
#[cfg(feature = "full")]
pub fn record(markers: &Markers, out: &Path) -> Result<()> {
    let exercises = markers.regions().map(|region| (region.tag.clone(), region.name.clone())).collect();
    let is_marked = |name: &str| markers.names().any(|marked| marked == name);
    write(Given { exercises, ..Given::default() }, out, tree::files()?.iter(), is_marked)
}

/// Records these files of the design track's handout in `out`.
#[cfg(feature = "full")]
pub fn record_files<'a>(out: &Path, names: impl Iterator<Item = &'a String>) -> Result<()> {
    write(Given::default(), out, names, |_| false)
}

#[cfg(feature = "full")]
fn write<'a>(
    mut given: Given,
    out: &Path,
    names: impl Iterator<Item = &'a String>,
    is_marked: impl Fn(&str) -> bool,
) -> Result<()> {
    for name in names.filter(|name| is_source(name) && out.join(name).is_file()).cloned() {
        let text = fs::read_to_string(out.join(&name)).map_err(at(out.join(&name)))?;
        given.scopes.extend(is_marked(&name).then(|| (name.clone(), Scope::of(&text))));
        match is_marked(&name) {
            true => given.lines.insert(name, ungraded_lines(&text).into_iter().map(|(_, digest)| digest).collect()),
            false => given.files.insert(name, digest(&text)),
        };
    }
    let json = serde_json::to_string_pretty(&given).expect("invariant: strings can be serialised");
    tree::write(&out.join(FILE), &(json + "\n"))
}

/// Warns of changes that the grader ignores. Does nothing in a tree that was not handed out.
///
/// # Errors
/// The grader would reject the project without running its tests.
pub fn check(root: &Path, project: &Project) -> Result<()> {
    let Some(given) = Given::read(root)? else { return Ok(()) };
    let changes = given.changes(root);
    if !changes.is_empty() {
        let remedy = match &project.solution {
            Some(_) => "The grader takes only the Rust files in lab/design/*/solution/src.".to_owned(),
            None => "Move helper functions to the `lab:helpers` block at the end of a file with \
                     exercises.\nLeave your own tests where they are."
                .to_owned(),
        };
        eprintln!(
            "\nwarning: the grader discards these changes; if your code needs them, it gets no points:\n  {}\n{remedy}",
            changes.join("\n  ")
        );
    }
    let rejection = match &project.solution {
        Some(package) => Solution::read(root, package).map_or_else(Some, |solution| solution.rejection()),
        None => given.rejection(root, project),
    };
    match rejection {
        Some(reason) => Err(Error::TestsFailed(format!("the grader gives project {} no points: {reason}", project.id))),
        None => Ok(()),
    }
}

/// Whether a handout records this file.
fn is_source(name: &str) -> bool {
    name.ends_with(".rs") || name.ends_with("Cargo.toml")
}

/// The files with exercises that the handout in `root` records.
#[cfg(feature = "guided")]
pub fn marked_files(root: &Path) -> Result<Vec<String>> {
    Ok(Given::read(root)?.unwrap_or_default().lines.into_keys().collect())
}

impl Given {
    fn read(root: &Path) -> Result<Option<Self>> {
        let invalid = |error| Error::Usage(format!("{FILE} is invalid ({error}); restore it from the handout"));
        tree::read_if_present(&root.join(FILE))?.map(|json| serde_json::from_slice(&json).map_err(invalid)).transpose()
    }

    /// Each changed file, with its first change if it has exercises, and each import that the grader discards.
    fn changes(&self, root: &Path) -> Vec<String> {
        let read = |name: &String| fs::read_to_string(root.join(name)).unwrap_or_default();
        let marked = self.lines.iter().filter_map(|(name, digests)| {
            let text = read(name);
            let number = first_change(&text, digests)?;
            Some(format!("{name}:{}: {}", number + 1, text.lines().nth(number).map_or("(end of file)", str::trim)))
        });
        #[cfg(feature = "guided")]
        let marked = marked.chain(self.scopes.iter().flat_map(|(name, scope)| {
            let discarded = scope.discarded(&read(name)).into_iter();
            discarded.map(move |(import, why)| format!("{name}:{}: {import} ({why})", import.line))
        }));
        let others = self.files.iter().filter(|(name, given)| digest(&read(name)) != **given);
        marked.chain(others.map(|(name, _)| name.clone())).collect()
    }

    fn rejection(&self, root: &Path, project: &Project) -> Option<String> {
        let region =
            |(tag, name): &(String, String)| Region { tag: tag.clone(), name: name.clone(), ..Region::default() };
        let regions: Vec<Region> =
            self.exercises.iter().filter(|(tag, name)| project.grades(tag, name)).map(region).collect();
        Submission::read_files(root, self.lines.keys().map(String::as_str)).refusal(&Vec::from_iter(&regions))
    }
}

/// The number of the first line outside the markers that differs from the given code; the first line is 0.
fn first_change(text: &str, given: &str) -> Option<usize> {
    let (lines, mut given) = (ungraded_lines(text), given.as_bytes().chunks(DIGITS));
    let changed = lines.iter().find(|(_, digest)| given.next() != Some(digest.as_bytes())).map(|(number, _)| *number);
    changed.or_else(|| given.next().map(|_| text.lines().count()))
}

/// The numbers and digests of the lines of code outside the exercises, the helper block and the imports.
fn ungraded_lines(text: &str) -> Vec<(usize, String)> {
    #[cfg(feature = "guided")]
    let text = &crate::markers::imports::blanked(text);
    let exercises = regions_in(text).into_iter().map(|region| region.begin..region.end);
    let graded: Vec<_> = exercises.chain(helpers::lines_of(text)).collect();
    let lines = text
        .lines()
        .enumerate()
        .filter(|(number, line)| is_code(line) && !graded.iter().any(|lines| lines.contains(number)));
    lines.map(|(number, line)| (number, digest(line))).collect()
}

fn is_code(line: &str) -> bool {
    !line.trim().is_empty() && !line.trim().starts_with("//")
}

/// FNV-1a of the code, without comment lines, indentation and line ends. It must not depend on the Rust version.
fn digest(text: &str) -> String {
    let bytes = text.lines().filter(|line| is_code(line)).flat_map(|line| line.trim().bytes());
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("{:0DIGITS$x}", (hash >> 16) ^ (hash & 0xffff))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "use a::A;\n\nfn f() {\n    // lab:begin 4B f hint=\"h\"\n    todo!()\n    // lab:end\n}\n";

    #[test]
    fn only_code_outside_the_graded_places_counts_as_a_change() {
        let file = helpers::appended(FILE.to_owned(), "");
        let given: String = ungraded_lines(&file).into_iter().map(|(_, digest)| digest).collect();
        let change = |text: &str| first_change(text, &given);
        assert_eq!(change(&file.replace("todo!()", "one();\n    two()")), None);
        assert_eq!(change(&helpers::appended(FILE.to_owned(), "use b::B;\n")), None);
        assert_eq!(change(&format!("// A note.\n{file}").replace('\n', "\r\n")), None);
        assert_eq!(change(&file.replace("A;\n", "A;\nuse b::B;\n")), None);
        assert_eq!(change(&file.replace("use a::A;", "#[cfg(test)]\nuse a::{\n    A, B,\n};")), None);
        assert_eq!(change(&file.replace("use a::A;", "")), None);
        assert_eq!(change(&file.replace("A;\n", "A;\nuse b::B; struct C;\n")), Some(1));
        assert_eq!(change(&format!("{file}fn late() {{}}\n")), Some(file.lines().count()));
        assert_eq!(change(&FILE.replace("use a::A;", "").replace("}\n", "")), Some(6));
    }

    #[test]
    #[cfg(feature = "full")]
    fn the_warning_names_only_the_imports_that_the_grader_discards() {
        let (directory, name) = (tempfile::tempdir().unwrap(), "a.rs".to_owned());
        let root = directory.path();
        tree::write(&root.join(&name), FILE).unwrap();
        write(Given::default(), root, [&name].into_iter(), |_| true).unwrap();
        tree::write(&root.join(&name), &FILE.replace("a::A", "a::{A, B,\nf}")).unwrap();
        let warning = "a.rs:2: use a::f; (the given code already has a `f`; rename yours with `as`)";
        assert_eq!(Given::read(root).unwrap().unwrap().changes(root), [warning]);
    }
}
