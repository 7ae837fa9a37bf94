//! A handout with a student's work in it, and the commands that concern all its projects.
//!
//! | file | what it holds |
//! |---|---|
//! | `build.rs`, `program.rs` | test what the grader will test, in Rust and in other languages |
//! | `changes.rs` | the edits that the grader discards |
//! | `loops.rs` | finds an endless loop |
//! | `keys.rs` | the keyboard of `make watch` |
//! | `results.rs` | the last outcome of each test |
//! | `progress.rs`, `watch.rs`, `submission.rs` | the commands of those names |
//!
//! Invariant: a score is shown only for code that the grader takes, by the rules in `grade`.

pub mod build;
mod changes;
mod keys;
pub mod loops;
pub mod program;
pub mod progress;
mod results;
mod submission;
#[cfg(all(test, feature = "full"))]
mod tests;
mod watch;

use std::{
    fs,
    path::{Path, PathBuf},
    process,
};

pub use self::results::Results;
use crate::{
    design,
    error::{Error, Result},
    grade::{
        given::{self, Texts},
        submission::{Submission, decode, stamp_of},
    },
    labs::{Labs, Project},
    markers::{
        Markers, is_stub, pieces_of, tag_of,
        taken::{self, Taken},
    },
    stamp::Stamp,
    tree,
};

/// What a learner must know in the tree with the solution.
pub const NO_HANDOUT: &str = "This tree has the solution. For a lab of your own, run: make handout OUT=../my-lab";

/// A command that needs a handout.
#[derive(clap::Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Show the points of every project, from the last test runs, and the next step.
    #[non_exhaustive]
    Progress {
        /// Take the next step from this project or group.
        project: Option<String>,
    },
    /// Run the current step's tests at each save, and move on when they pass.
    #[non_exhaustive]
    Watch {
        /// Take the steps from this project or group.
        project: Option<String>,
    },
    /// Pack all that is graded into target/submission.tar.gz, and print the score to expect.
    #[non_exhaustive]
    Submission {
        /// The projects or groups to score, separated by commas (default: those that you have started).
        #[arg(value_delimiter = ',')]
        projects: Vec<String>,
    },
}

/// Runs a command in the handout at `root`.
pub fn run(root: &Path, labs: &Labs, command: Command) -> Result<()> {
    let lab = Lab::open(root, labs)?.ok_or_else(|| Error::Usage(format!("this needs a handout. {NO_HANDOUT}")))?;
    let group = |id: Option<String>| id.map_or_else(|| Ok(lab.projects()), |id| labs.group(&id));
    match command {
        Command::Progress { project } => progress::page(&lab, &group(project)?).map(|page| print!("{page}")),
        Command::Watch { project } => watch::run(&lab, &group(project)?),
        Command::Submission { projects } => submission::run(&lab, &projects),
    }
}

/// Shows the hints of the exercise that `make progress` names.
#[cfg(feature = "guided")]
pub fn hint(step: usize) -> Result<()> {
    let (labs, example) = (labs()?, "Example: make hint EXERCISE=raw::get");
    let next = Lab::open(tree::root(), &labs)?.map(|lab| progress::next(&lab, &lab.projects())).transpose()?.flatten();
    let none = || Error::Usage(format!("EXERCISE is required, because no exercise is in progress. {example}"));
    crate::hints::show(&next.and_then(|it| it.exercise).ok_or_else(none)?, step)
}

/// The projects of this tree. A handout's come from its pack, because the grader ignores edits of points and limits.
pub fn labs() -> Result<Labs> {
    let (mut labs, given) = (Labs::load()?, given::read(tree::root())?.unwrap_or_default());
    let scoring = design::Track::scoring_in(tree::root(), &given)?;
    for project in &mut labs.design {
        if let Some(text) = given.get(&format!("{}{}/project.toml", design::DIRECTORY, project.suffix())) {
            *project = Project { scoring, ..design::ProjectFile::parse(text)? };
        }
    }
    match given.get("labs.toml") {
        Some(text) => Ok(Labs { design: labs.design, ..Labs::parse(text)? }),
        None => Ok(labs),
    }
}

/// Whether a tree was handed out.
pub fn is_handout(root: &Path) -> bool {
    root.join(given::FILE).exists()
}

/// A handout of either track.
pub struct Lab<'a> {
    root: PathBuf,
    labs: &'a Labs,
    /// Its files as they were handed out.
    given: Texts,
    /// The markers in those.
    markers: Markers,
    /// See [`Stamp::from`].
    from: Option<String>,
}

impl<'a> Lab<'a> {
    /// The handout at `root`, if that tree is one.
    pub fn open(root: &Path, labs: &'a Labs) -> Result<Option<Self>> {
        let Some(given) = given::read(root)? else {
            let had_one = Stamp::read(root)?.is_some_and(|stamp| stamp.files.contains_key(given::FILE));
            let missing = || Error::Usage(format!("{} is missing; restore it from the handout", given::FILE));
            return if had_one { Err(missing()) } else { Ok(None) };
        };
        let markers = if labs.projects.is_empty() { Markers::default() } else { Markers::of(labs, &given)? };
        let from = stamp_of(root).and_then(|stamp| stamp.from);
        Ok(Some(Self { root: root.to_owned(), labs, given, markers, from }))
    }

    /// Whether its solutions are in Rust.
    pub fn is_rust(&self) -> bool {
        self.given.contains_key("Cargo.toml")
    }

    /// The projects that the student writes. `FROM` and `make blank` hand out the others with their solution.
    fn projects(&self) -> Vec<&'a Project> {
        let pieces = self.markers.files().flat_map(|file| file.regions.iter().map(move |it| (it, file.piece(it))));
        let open = pieces.filter(|(it, code)| is_stub(&it.tag, &it.name, code) || taken::is_marked(code));
        let open = Vec::from_iter(open.map(|(it, _)| &it.tag));
        // Project ids sort in the order of the course.
        let is_open =
            |it: &Project| open.contains(&&tag_of(it)) && self.from.as_ref().is_none_or(|from| it.id >= *from);
        self.labs.all().filter(|project| project.is_design() || is_open(project)).collect()
    }

    fn submission(&self) -> Submission {
        Submission::read(&self.root, &self.markers)
    }

    /// The steps of a project that were taken from the reference.
    pub fn taken(&self, project: &Project) -> Taken {
        let files = self.markers.iter().filter(|(_, file)| file.regions.iter().any(|it| project.owns(it)));
        let pieces = Vec::from_iter(files.flat_map(|(name, _)| pieces_of(&self.read(name))));
        Taken::of(project, pieces.iter().map(|(_, code)| code.as_str()))
    }

    /// The text of a file as it is now; empty if it is missing.
    fn read(&self, name: &str) -> String {
        decode(&fs::read(self.root.join(name)).unwrap_or_default())
    }

    /// The directory of a design project, with a final slash.
    fn directory(&self, project: &Project) -> String {
        format!("{}{}/", if self.is_rust() { design::DIRECTORY } else { "" }, project.suffix())
    }

    /// The directories of the student's code for a design project, each with a final slash.
    fn source_directories(&self, project: &Project) -> Vec<String> {
        let directory = |package: &String| match self.is_rust() {
            true => format!("{package}/src/"),
            false => format!("{}/", package.rsplit('/').nth(1).unwrap_or_default()),
        };
        project.packages().map(directory).collect()
    }

    /// The given files in those directories.
    fn starter(&self, project: &Project) -> Texts {
        let directories = self.source_directories(project);
        let files = self.given.iter().filter(|(name, _)| directories.iter().any(|it| name.starts_with(it)));
        files.map(|(name, text)| (name.clone(), text.clone())).collect()
    }

    /// The paths below a directory, without hidden files, which the grader skips.
    fn list(&self, directory: &str) -> impl Iterator<Item = String> {
        let names = tree::walk(&self.root.join(directory)).unwrap_or_default().into_iter();
        names.map(move |name| format!("{directory}{name}")).filter(|it| !it.split('/').any(|it| it.starts_with('.')))
    }

    /// The student's source files for a design project.
    fn solution(&self, project: &Project) -> Texts {
        let (directories, starter) = (self.source_directories(project), self.starter(project));
        let names = directories.iter().flat_map(|it| self.list(it)).filter(|name| is_like(name, &starter));
        names.map(|name| (name.clone(), self.read(&name))).collect()
    }

    /// The files with graded code, of all projects.
    fn graded_files(&self) -> Texts {
        let marked = self.markers.names().map(|name| (name.to_owned(), self.read(name)));
        marked.chain(self.labs.design.iter().flat_map(|project| self.solution(project))).collect()
    }
}

/// Whether a file has the extension of one of these.
fn is_like(name: &str, models: &Texts) -> bool {
    models.keys().any(|model| Path::new(model).extension() == Path::new(name).extension())
}

/// Make in a directory, without the arguments of the make that started this program.
fn make(directory: &Path) -> process::Command {
    let mut make = tree::command("make");
    make.current_dir(directory).env_remove("MAKEFLAGS").env_remove("MAKELEVEL");
    make
}

/// Fails if a variable changes the tests, whose results would then not count.
fn require_graded_settings() -> Result<()> {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if crate::test_project::settings::are_graded() && !["SEED", "TEST", "MILESTONE", "EXERCISE"].iter().any(is_set) {
        return Ok(());
    }
    let remedy = "unset SEEDS, TEST, GIVEN and the other variables of the test targets";
    Err(Error::Usage(format!("this command runs the tests as the grader does; {remedy}")))
}
