//! Turns what a student uploaded into a clean tree, which is all that the grader reads.
//!
//! | file | what it holds |
//! |---|---|
//! | `files.rs`, `archive.rs` | read and decode the source files, within limits |
//! | `exercises.rs`, `solutions.rs` | find the files of each track among them |
//! | `copies.rs` | chooses among several copies |
//!
//! Invariants: the clean tree has only the student's files and the starter's, at their paths in the handout. No upload
//! causes an error: what is wrong with it becomes a reason in the report.

#[cfg(feature = "archives")]
mod archive;
mod copies;
mod exercises;
mod files;
mod solutions;
#[cfg(all(test, feature = "archives"))]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

pub use self::files::archive_stem;
use self::{
    exercises::Homes,
    files::{Files, Texts},
    solutions::Slot,
};
use crate::{
    design::{
        Solution,
        language::{Language, solution_directory},
    },
    error::{Error, Result, at},
    labs::{Labs, Project},
    markers::Markers,
    snapshot::Snapshot,
    stamp, tree,
};

/// The files by which the edition of a guided handout is recognised.
const LANDMARKS: [&str; 4] = [stamp::FILE, "lab/tools/Cargo.toml", "server/Cargo.toml", "storage/Cargo.toml"];

/// How many warnings about one upload are shown.
const MOST_WARNINGS: usize = 10;

/// Where the handouts have their files.
pub struct Layout {
    homes: Homes,
    slots: Vec<Slot>,
    /// The solutions that are graded, by [`Slot::package`].
    packages: BTreeSet<String>,
    /// The paths of the files that are no part of a design solution, in this tree and in the languages' handouts.
    given: BTreeSet<String>,
}

/// A clean tree, and what the grader must know about it.
#[derive(Default)]
pub struct Upload {
    /// Its directory.
    pub root: PathBuf,
    /// What was skipped.
    pub warnings: Vec<String>,
    /// Why a file with exercises or a solution cannot be graded, by its path or package.
    pub refusals: BTreeMap<String, String>,
    /// The packages whose solution differs from the starter.
    pub begun: BTreeSet<String>,
    /// The directories in `lab/design` that the upload has, as in `mixed`.
    pub released: BTreeSet<String>,
    /// The language of each solution that was found, by package; `None` is Rust.
    pub languages: BTreeMap<String, Option<Language>>,
}

impl Layout {
    /// The layout for grading the `chosen` projects. Only solutions in `language` count, if one is named.
    pub fn new(labs: &Labs, chosen: &[&Project], markers: Option<&Markers>, language: Option<&str>) -> Result<Self> {
        let (mut given, mut slots) = (BTreeSet::from_iter(tree::files()?), Vec::new());
        let languages = Language::all()?;
        for language in &languages {
            given.extend(below(&given, &language.directory()));
        }
        for project in &labs.design {
            let is_new = |package: &&String| slots.iter().all(|slot: &Slot| slot.package != **package);
            let Some(package) = project.solution.as_ref().filter(is_new) else { continue };
            let name = project.suffix();
            let slot = |language, directory, entry, starter| Slot {
                package: package.clone(),
                project: name.to_owned(),
                language,
                directory,
                entry,
                starter,
            };
            let starter =
                Solution::starter(package)?.0.into_iter().map(|(path, code)| (path.replace("src/", ""), code));
            slots.push(slot(None, format!("{package}/src/"), "lib.rs".to_owned(), starter.collect()));
            for language in languages.iter().filter(|_| solution_directory(&project.id).is_some()) {
                let directory = format!("{}starter/{name}/", language.directory());
                let starter = Snapshot::read(&tree::root().join(&directory), below(&given, &directory))?.texts;
                let entry = format!("solution.{}", language.extension);
                slots.push(slot(Some(language.clone()), format!("{name}/"), entry, starter));
            }
        }
        given.retain(|path| path.contains('/') && slots.iter().all(|slot| !path.starts_with(&slot.directory)));
        if let Some(only) = language.map(Language::named).transpose()? {
            let are_named = chosen.len() < labs.all().count();
            if let Some(project) =
                chosen.iter().find(|it| are_named && only.is_some() && solution_directory(&it.id).is_none())
            {
                let remedy = "name other PROJECTS, or omit LANGUAGE";
                return Err(Error::Usage(format!("project {} can only be solved in Rust; {remedy}", project.id)));
            }
            slots.retain(|slot| slot.language.as_ref().map(|it| &it.name) == only.as_ref().map(|it| &it.name));
        }
        let packages = chosen.iter().flat_map(|project| project.packages()).cloned().collect();
        Ok(Self { homes: markers.map(Homes::of).unwrap_or_default(), slots, packages, given })
    }

    /// Replaces `root` with the clean tree of `source`, which is a directory, an archive or a source file.
    pub fn clean(&self, source: &Path, root: &Path) -> Result<Upload> {
        let mut upload = Upload { root: root.to_owned(), ..Upload::default() };
        let mut clean = Texts::new();
        match Files::read(source, self) {
            Ok(Files { texts, problems, released, .. }) => {
                (upload.warnings, upload.released) = (problems, released);
                clean.extend(self.exercises(&texts, &mut upload));
                for package in &self.packages {
                    match self.solution(package, &texts, &mut upload) {
                        Ok(files) => clean.extend(files),
                        Err(reason) => drop(upload.refusals.insert(package.clone(), reason)),
                    }
                }
            }
            Err(error) => upload.warnings.push(format!("the upload cannot be read: {error}")),
        }
        tree::remove(root)?;
        fs::create_dir_all(root).map_err(at(root))?;
        for (path, text) in &clean {
            if is_valid_path(path) {
                tree::write(&root.join(path), text)?;
            } else {
                upload.warnings.push(format!("{path} was skipped: no module can have this path"));
            }
        }
        if clean.is_empty() && upload.warnings.is_empty() && upload.refusals.is_empty() {
            upload.warnings.push("the upload has no source file of the graded projects".to_owned());
        }
        let omitted = upload.warnings.split_off(upload.warnings.len().min(MOST_WARNINGS)).len();
        upload.warnings.extend((omitted > 0).then(|| format!("and {omitted} more warnings about the upload")));
        Ok(upload)
    }

    /// The files with exercises, and the landmarks of the tree that has them.
    fn exercises(&self, texts: &Texts, upload: &mut Upload) -> Texts {
        let (mut clean, mut trees) = (Texts::new(), BTreeSet::new());
        for (path, candidates) in self.homes.candidates(texts) {
            match copies::choose(candidates, &mut upload.warnings) {
                Ok(copy) => {
                    clean.extend(copy.files);
                    trees.extend(copy.tree.map(|tree| (copy.is_untouched, tree)));
                }
                Err(reason) => drop(upload.refusals.insert(path, reason)),
            }
        }
        if let Some((_, tree)) = trees.first() {
            let landmark = |path: &str| Some((path.to_owned(), texts.get(&format!("{tree}{path}"))?.clone()));
            clean.extend(LANDMARKS.into_iter().filter_map(landmark));
        }
        clean
    }

    /// The files of one solution, in whichever language it is; none if the upload lacks it.
    fn solution(&self, package: &str, texts: &Texts, upload: &mut Upload) -> std::result::Result<Texts, String> {
        let (mut slots, mut candidates) = (self.slots.iter().filter(|slot| slot.package == package), Vec::new());
        for slot in slots.clone() {
            candidates.extend(slot.candidates(texts, self, self.packages.len() == 1)?);
        }
        if candidates.is_empty() {
            return Ok(Texts::new());
        }
        let copy = copies::choose(candidates, &mut upload.warnings)?;
        let slot = slots.find(|slot| copy.origin.ends_with(&slot.entry)).expect("invariant: a slot found the copy");
        upload.languages.insert(package.to_owned(), slot.language.clone());
        upload.begun.extend((!copy.is_untouched).then(|| package.to_owned()));
        Ok(copy.files)
    }

    /// The files of which an upload needs one for the solution `package`, in words.
    pub fn expected(&self, package: &str) -> String {
        let slots = self.slots.iter().filter(|slot| slot.package == package);
        Vec::from_iter(slots.map(|slot| format!("{}{}", slot.directory, slot.entry))).join(" or ")
    }

    fn is_source(&self, path: &str) -> bool {
        let mut endings = [".rs"].into_iter().chain(LANDMARKS).chain(self.slots.iter().map(Slot::extension));
        endings.any(|ending| path.ends_with(ending))
    }

    fn is_given(&self, path: &str) -> bool {
        suffixes(path).any(|suffix| self.given.contains(suffix))
    }
}

impl Upload {
    /// Why a project is not graded when its files, `expected`, are missing. What was skipped may be the cause.
    pub fn lacks(&self, expected: &str) -> String {
        [&[format!("found no {expected} in the upload")], &self.warnings[..]].concat().join("\n")
    }
}

/// Whether a file can be created at this path. A directory with a dot could have the name of another file.
fn is_valid_path(path: &str) -> bool {
    let is_name = |part: &str| part.len() <= 255 && !part.contains(char::is_control);
    path.split('/').all(is_name) && path.rsplit('/').skip(1).all(|directory| !directory.contains('.'))
}

/// The paths in a directory, relative to it.
fn below(paths: &BTreeSet<String>, directory: &str) -> Vec<String> {
    paths.iter().filter_map(|path| Some(path.strip_prefix(directory)?.to_owned())).collect()
}

/// A path, and what remains of it after each slash.
fn suffixes(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |rest| Some(rest.split_once('/')?.1))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
