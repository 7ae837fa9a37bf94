//! Turns what a student uploaded into a clean tree, which is all that the grader reads.
//!
//! | file | what it holds |
//! |---|---|
//! | `files.rs`, `archive.rs` | read and decode the source files, within limits |
//! | `generated.rs` | recognises the directories that tools have filled |
//! | `exercises.rs`, `solutions.rs` | find the files of each track among them |
//! | `copies.rs` | chooses among several copies |
//!
//! Invariants: the clean tree has only the student's files and the starter's, at their paths in the handout. No upload
//! causes an error: what is wrong with it becomes a reason in the report. A failure of the machine is an error.

#[cfg(feature = "archives")]
mod archive;
mod copies;
mod exercises;
mod files;
mod generated;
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
    exercises::ExercisePaths,
    files::{Files, Texts},
    solutions::SolutionLayout,
};
use crate::{
    design::{
        Solution,
        language::{Language, solution_directory},
    },
    error::{Result, at},
    grade::{answer, program},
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
    exercise_paths: ExercisePaths,
    solutions: Vec<SolutionLayout>,
    /// The solutions that are graded, by [`SolutionLayout::package`].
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
    /// The answers to design questions, by their paths in the upload.
    pub answers: Texts,
    /// Whether none of it was read. The only warning then says why.
    is_unreadable: bool,
}

impl Layout {
    /// The layout for grading the `chosen` projects. Only solutions in `language` count, if one is named.
    pub fn new(labs: &Labs, chosen: &[&Project], markers: Option<&Markers>, language: Option<&str>) -> Result<Self> {
        let (mut given, mut solutions) = (BTreeSet::from_iter(tree::files()?), Vec::new());
        let languages = Language::all()?;
        for language in &languages {
            given.extend(below(&given, &language.directory()));
        }
        for project in &labs.design {
            let is_new =
                |package: &&String| solutions.iter().all(|solution: &SolutionLayout| solution.package != **package);
            let Some(package) = project.solution.as_ref().filter(is_new) else { continue };
            let name = project.suffix();
            let solution = |language, directory, entry, starter| SolutionLayout {
                package: package.clone(),
                project: name.to_owned(),
                language,
                directory,
                entry,
                starter,
            };
            let starter =
                Solution::starter(package)?.0.into_iter().map(|(path, code)| (path.replace("src/", ""), code));
            solutions.push(solution(None, format!("{package}/src/"), "lib.rs".to_owned(), starter.collect()));
            for language in languages.iter().filter(|_| solution_directory(&project.id).is_some()) {
                let directory = format!("{}starter/{name}/", language.directory());
                let starter = Snapshot::read(&tree::root().join(&directory), below(&given, &directory))?.texts;
                let entry = format!("solution.{}", language.extension);
                solutions.push(solution(Some(language.clone()), format!("{name}/"), entry, starter));
            }
        }
        given.retain(|path| {
            path.contains('/') && solutions.iter().all(|solution| !path.starts_with(&solution.directory))
        });
        if let Some(only) = language.map(Language::named).transpose()? {
            let are_named = chosen.len() < labs.all().count();
            if are_named && only.is_some() {
                chosen.iter().try_for_each(|project| program::directory_of(&project.id).map(drop))?;
            }
            solutions
                .retain(|solution| solution.language.as_ref().map(|it| &it.name) == only.as_ref().map(|it| &it.name));
        }
        let packages = chosen.iter().flat_map(|project| project.packages()).cloned().collect();
        Ok(Self { exercise_paths: markers.map(ExercisePaths::of).unwrap_or_default(), solutions, packages, given })
    }

    /// Replaces `root` with the clean tree of `source`, which is a directory, an archive or a source file.
    pub fn clean(&self, source: &Path, root: &Path) -> Result<Upload> {
        self.clean_with(&self.exercise_paths, source, root)
    }

    /// The same for an edition that has its exercises in other files.
    pub fn clean_for(&self, markers: &Markers, source: &Path, root: &Path) -> Result<Upload> {
        self.clean_with(&ExercisePaths::of(markers), source, root)
    }

    fn clean_with(&self, exercise_paths: &ExercisePaths, source: &Path, root: &Path) -> Result<Upload> {
        let mut upload = Upload { root: root.to_owned(), ..Upload::default() };
        let (mut clean, mut skipped) = (Texts::new(), Vec::new());
        match Files::read(source, self) {
            Ok(Files { texts, problems, released, .. }) => {
                (skipped, upload.released) = (problems, released);
                clean.extend(Self::exercises(exercise_paths, &texts, &mut upload));
                for package in &self.packages {
                    match self.solution(package, &texts, &mut upload) {
                        Ok(files) => clean.extend(files),
                        Err(reason) => drop(upload.refusals.insert(package.clone(), reason)),
                    }
                }
                upload.answers = texts.into_iter().filter(|(path, _)| answer::is_answer(path)).collect();
            }
            Err(error) if files::is_host_error(&error) => return Err(at(source)(error)),
            Err(error) => {
                upload.warnings.push(format!("the upload cannot be read: {error}"));
                upload.is_unreadable = true;
            }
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
        // These come last, so that they cannot displace a warning about which version was graded.
        upload.warnings.extend(skipped);
        if clean.is_empty() && upload.warnings.is_empty() && upload.refusals.is_empty() {
            upload.warnings.push("the upload has no source file of the graded projects".to_owned());
        }
        let omitted = upload.warnings.split_off(upload.warnings.len().min(MOST_WARNINGS)).len();
        upload.warnings.extend((omitted > 0).then(|| format!("and {omitted} more warnings about the upload")));
        Ok(upload)
    }

    /// The files with exercises, and the landmarks of the tree that has them.
    fn exercises(exercise_paths: &ExercisePaths, texts: &Texts, upload: &mut Upload) -> Texts {
        let (mut clean, mut trees) = (Texts::new(), BTreeSet::new());
        for (path, candidates) in exercise_paths.candidates(texts) {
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
        let (mut solutions, mut candidates) =
            (self.solutions.iter().filter(|solution| solution.package == package), Vec::new());
        for solution in solutions.clone() {
            candidates.extend(solution.candidates(texts, self, self.packages.len() == 1)?);
        }
        if candidates.is_empty() {
            return Ok(Texts::new());
        }
        let copy = copies::choose(candidates, &mut upload.warnings)?;
        let solution = solutions
            .find(|solution| copy.origin.ends_with(&solution.entry))
            .expect("invariant: a solution found the copy");
        upload.languages.insert(package.to_owned(), solution.language.clone());
        upload.begun.extend((!copy.is_untouched).then(|| package.to_owned()));
        Ok(copy.files)
    }

    /// The files of which an upload needs one for the solution `package`, in words.
    pub fn expected(&self, package: &str) -> String {
        let solutions = self.solutions.iter().filter(|solution| solution.package == package);
        Vec::from_iter(solutions.map(|solution| format!("{}{}", solution.directory, solution.entry))).join(" or ")
    }

    pub fn is_source(&self, path: &str) -> bool {
        let mut endings =
            [".rs"].into_iter().chain(LANDMARKS).chain(self.solutions.iter().map(SolutionLayout::extension));
        endings.any(|ending| path.ends_with(ending))
    }

    /// The given file that `path` ends with.
    fn given_path<'a>(&self, path: &'a str) -> Option<&'a str> {
        suffixes(path).find(|suffix| self.given.contains(*suffix))
    }
}

impl Upload {
    /// Why a project is not graded when its files, `expected`, are missing. What was skipped may be the cause.
    pub fn lacks(&self, expected: &str) -> String {
        let missing = (!self.is_unreadable).then(|| format!("found no {expected} in the upload"));
        Vec::from_iter(missing.into_iter().chain(self.warnings.iter().cloned())).join("\n")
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

/// The directories above a path, each with its final slash, from the innermost to the empty one.
fn directories_of(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(index, _)| &path[..=index]).chain([""])
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
