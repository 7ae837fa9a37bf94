//! The markers around what students write, and copies of the tree in which these pieces are missing.
//!
//! ```text
//! // lab:begin 2AB log::append  hint="append what is new; truncate from the first conflict only"
//! … the solution …
//! // lab:end
//! ```
//!
//! | file | what it holds |
//! |---|---|
//! | `parse.rs` | the markers of one file |
//! | `helpers.rs` | the block for a student's imports and helper items |
//! | `imports.rs` | the `use` declarations outside that block |
//! | `renamed.rs` | the earlier names of exercises in a handout |
//! | `taken.rs` | the mark on code that is taken from the reference |
//! | `tokens.rs` | identifiers and items of a student's code |
//! | `blank.rs` | replaces exercises by stubs |
//! | `check.rs` | `cargo x check-blanks`: such a copy compiles, and its tests show what is missing and nothing else |

pub mod blank;
#[cfg(feature = "full")]
pub mod check;
pub mod helpers;
pub mod imports;
mod parse;
pub mod renamed;
pub mod taken;
pub mod tokens;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

pub use self::parse::{FIELDS, Region};
use crate::{
    error::{Error, Result, at},
    grade::given,
    labs::{Labs, Project},
    tree,
};

/// The directory of the second solution, whose markers are not those of the tree.
pub const SECOND_SOLUTION: &str = "lab/plain/";

/// All pieces that students write, by file.
#[derive(Default)]
pub struct Markers(BTreeMap<String, Marked>);

/// A file with pieces in it.
pub struct Marked {
    /// Its text, as it was when the markers were read.
    pub text: String,
    /// The pieces in their order.
    pub regions: Vec<Region>,
}

impl Marked {
    /// The file with other pieces: `change` gives the lines that come between the markers of one; `None` leaves it as it is.
    pub fn with(&self, change: impl Fn(&Region) -> Option<String>) -> String {
        let lines: Vec<&str> = self.text.lines().collect();
        let (mut text, mut next) = (String::new(), 0);
        let mut push = |part: &str| text.extend([part, "\n"]);
        for region in &self.regions {
            if let Some(piece) = change(region) {
                lines[next..=region.begin].iter().for_each(|line| push(line));
                Some(piece).iter().filter(|it| !it.is_empty()).for_each(|it| push(it));
                next = region.end;
            }
        }
        lines[next..].iter().for_each(|line| push(line));
        text
    }

    /// The exercise that a field block is named after, which is then a *design exercise*; otherwise the piece itself.
    /// Such a block is part of that exercise's solution, so the two are handed out, withheld and taken together.
    pub(crate) fn owner<'a>(&'a self, piece: &'a Region) -> &'a Region {
        let name = piece.name.trim_end_matches("::types");
        self.regions.iter().find(|it| !piece.is_exercise() && it.is_exercise() && it.name == name).unwrap_or(piece)
    }

    /// The code between the markers of a piece.
    pub fn piece(&self, region: &Region) -> String {
        let lines: Vec<&str> = self.text.lines().take(region.end).skip(region.begin + 1).collect();
        lines.join("\n")
    }
}

impl Markers {
    /// Reads the markers of the whole tree.
    ///
    /// # Errors
    /// [`Error::Markers`] with all that is wrong: begins and ends that do not match, regions without hint or code, tags that are no
    /// project of `labs.toml`, names that a project has twice, projects without anything to write.
    pub fn load(labs: &Labs) -> Result<Self> {
        let mut files = BTreeMap::new();
        // A handout need not be a git repository, and may hold a student's copies of files.
        let names = match given::read(tree::root())? {
            Some(given) => Self::of(labs, &given)?.0.into_keys().collect(),
            None => tree::files()?,
        };
        for name in names.into_iter().filter(|name| may_have_exercises(name)) {
            let path = tree::root().join(&name);
            let text = fs::read_to_string(&path).map_err(at(&path))?;
            files.insert(name, text);
        }
        let list = tree::read_if_present(&tree::root().join(renamed::FILE))?.unwrap_or_default();
        files.insert(renamed::FILE.to_owned(), String::from_utf8_lossy(&list).into_owned());
        Self::of(labs, &files)
    }

    /// The same for these files.
    pub fn of(labs: &Labs, files: &BTreeMap<String, String>) -> Result<Self> {
        let mut problems = Vec::new();
        let mut markers = BTreeMap::new();
        let (mut seen, mut tags) = (BTreeSet::new(), BTreeSet::new());
        for (file, text) in files.iter().filter(|(name, text)| may_have_exercises(name) && text.contains("lab:")) {
            let at = |line: usize, what: &str| format!("{file}:{}: {what}", line + 1);
            let (mut regions, unreadable) = parse::regions_of(text);
            regions.iter_mut().for_each(|it| renamed::restore(it, files.get(renamed::FILE).map_or("", String::as_str)));
            problems.extend(unreadable.iter().map(|(line, what)| at(*line, what)));
            for region @ Region { tag, begin, .. } in &regions {
                if region.is_exercise()
                    && labs.projects.iter().all(|project| tag_of(project) != *tag)
                    && !labs.later.contains(&tag.to_lowercase())
                {
                    problems.push(at(*begin, &format!("labs.toml has no project {tag}")));
                }
                for name in region.names().filter(|name| !seen.insert((tag.clone(), (*name).clone()))) {
                    problems.push(at(*begin, &format!("project {tag} already has an exercise named {name}")));
                }
                tags.insert(tag.clone());
            }
            if !regions.is_empty() {
                markers.insert(file.clone(), Marked { text: text.clone(), regions });
            }
        }
        let is_known = |name: &&String| seen.iter().any(|(tag, known)| **name == format!("{tag} {known}"));
        let unknown = labs.projects.iter().flat_map(|project| &project.extends).filter(|name| !is_known(name));
        problems.extend(unknown.map(|name| format!("labs.toml: `extends` names {name}, which is not an exercise")));
        let idle = labs.projects.iter().filter(|project| !tags.contains(&tag_of(project)));
        problems.extend(idle.map(|project| format!("project {} has no exercises", tag_of(project))));
        if problems.is_empty() { Ok(Self(markers)) } else { Err(Error::Markers { problems }) }
    }

    /// All exercises.
    pub fn regions(&self) -> impl Iterator<Item = &Region> {
        self.0.values().flat_map(|file| &file.regions).filter(|region| region.is_exercise())
    }

    /// Each file with markers, and its name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Marked)> {
        self.names().zip(self.files())
    }

    /// All files with pieces in them.
    pub fn files(&self) -> impl Iterator<Item = &Marked> {
        self.0.values()
    }

    /// Their names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

/// A Cargo.toml without the lints that stubs trigger. The workspace has the lints of most crates; some have their own.
#[cfg(feature = "full")]
pub fn without_warnings(manifest: &str) -> String {
    let has = |table: &&str| manifest.contains(&format!("\n[{table}.clippy]\n"));
    let Some(table) = ["workspace.lints", "lints"].into_iter().find(has) else { return manifest.to_owned() };
    let reason = "# Code that only the exercises use is unused until they are written.";
    let header = format!("\n[{table}.rust]\n");
    let (before, after) = manifest.split_once(&header).unwrap_or((manifest, ""));
    if after.starts_with(reason) {
        return manifest.to_owned();
    }
    let clippy = format!("\n[{table}.clippy]\n");
    let signatures = "# The exercises' signatures are given.\nboxed_local = \"allow\"\nptr_arg = \"allow\"\n";
    let lints = ["dead_code", "unreachable_code", "unused_imports", "unused_mut", "unused_variables"];
    let allowed = String::from_iter(lints.map(|lint| format!("{lint} = \"allow\"\n")));
    format!("{before}{header}{reason}\n{allowed}{after}").replace(&clippy, &format!("{clippy}{signatures}"))
}

fn may_have_exercises(name: &str) -> bool {
    name.ends_with(".rs") && !name.starts_with(SECOND_SOLUTION)
}

/// What is wrong with the markers of a file's exercises and helper block.
pub fn problems_in(text: &str) -> Vec<parse::Problem> {
    parse::regions_of(text).1.into_iter().chain(helpers::problem(text)).collect()
}

/// The file without a student's graded code: all exercises have the same body, and the helper block is empty.
pub fn skeleton(text: &str) -> String {
    let file = Marked { text: text.to_owned(), regions: regions_in(text) };
    helpers::replaced(&file.with(|_| Some("todo!()".to_owned())), "")
}

/// Whether the code of an exercise is still what a handout has.
pub fn is_stub(tag: &str, name: &str, code: &str) -> bool {
    tag == FIELDS && code.trim().is_empty() || code.trim().trim_end_matches(';') == format!("todo!(\"{tag}: {name}\")")
}

/// The exercises in a text, as far as its markers are valid.
pub fn regions_in(text: &str) -> Vec<Region> {
    parse::regions_of(text).0
}

/// The pieces in a text, by tag and name, as far as its markers are in order.
pub fn pieces_of(text: &str) -> Vec<((String, String), String)> {
    let file = Marked { text: text.to_owned(), regions: regions_in(text) };
    file.regions.iter().map(|region| ((region.tag.clone(), region.name.clone()), file.piece(region))).collect()
}

/// The tag in the markers of a project.
pub fn tag_of(project: &Project) -> String {
    project.id.to_uppercase()
}

/// Fails unless every marker of the tree is in order.
#[cfg(feature = "full")]
pub fn check() -> Result<()> {
    let markers = Markers::load(&Labs::load()?)?;
    println!("{} exercises in {} files", markers.regions().count(), markers.0.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labs(ids: &[&str]) -> Labs {
        let project = |id: &&str| Project { id: (*id).to_owned(), ..Project::default() };
        Labs { projects: ids.iter().map(project).collect(), ..Labs::default() }
    }

    fn file(name: &str, regions: &[(&str, &str)]) -> (String, String) {
        let region =
            |(tag, name): &(&str, &str)| format!("// lab:begin {tag} {name} hint=\"h\"\ncode();\n// lab:end\n");
        (name.to_owned(), regions.iter().map(region).collect())
    }

    #[test]
    fn all_markers_of_the_tree_are_in_order() {
        let labs = Labs::load().unwrap();
        if let Err(error) = Markers::load(&labs) {
            panic!("{error}");
        }
    }

    #[test]
    fn instructors_are_told_how_much_there_is() {
        // Students have no such page.
        let Ok(page) = fs::read_to_string(tree::root().join("docs/lab/instructors.md")) else { return };
        let labs = Labs::load().unwrap();
        let markers = Markers::load(&labs).unwrap();
        let mut missing = vec![format!("All {} exercises", markers.regions().count())];
        for project in &labs.projects {
            let pieces = markers.regions().filter(|region| region.tag == tag_of(project)).count();
            let points = project.points();
            missing.push(format!("| {} | {pieces} | {} | {points} |\n", tag_of(project), project.tests.len()));
        }
        missing.retain(|row| !page.contains(row.as_str()));
        assert_eq!(missing, Vec::<String>::new(), "docs/lab/instructors.md");
    }

    #[test]
    fn a_name_is_unique_within_its_project() {
        let files =
            BTreeMap::from([file("a.rs", &[("2B", "x"), ("2C", "x")]), file("b.rs", &[("2B", "y"), ("2B", "x")])]);
        let error = Markers::of(&labs(&["2b", "2c"]), &files).err().unwrap().to_string();
        assert_eq!(error.lines().skip(1).collect::<Vec<_>>(), ["  b.rs:4: project 2B already has an exercise named x"]);
    }

    #[test]
    fn tags_and_projects_belong_together() {
        let files = BTreeMap::from([file("a.rs", &[("2B", "x"), ("9Z", "x")])]);
        let error = Markers::of(&labs(&["2b", "2c"]), &files).err().unwrap().to_string();
        let complaints: Vec<_> = error.lines().skip(1).collect();
        assert_eq!(complaints, ["  a.rs:4: labs.toml has no project 9Z", "  project 2C has no exercises"]);
    }
}
