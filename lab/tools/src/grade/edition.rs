//! The given code that a submission was written against, and how the grader recognises it.
//!
//! Exercises use private names of the code around them, so each is graded inside the edition that its author had.
//! Invariant: all sources come from the instructor's repository. A submission selects only among the editions that the
//! instructor accepts, and never silently selects one that lacks the instructor's changes.

use std::{
    cell::OnceCell,
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    points,
    submission::{Submission, own_file, stamp_of},
};
use crate::{
    design,
    error::{Error, Result},
    handout,
    labs::{Labs, Project, Test},
    markers::{self, Markers},
    snapshot::Snapshot,
    stamp, tree,
};

/// The last commit of edition 1. It also grades the handouts of earlier commits.
pub const FIRST_EDITION: &str = "aacd2bc29992989224456d61dcbc50dce78aed16";

/// A version of the given code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// The handouts without a stamp.
    First,
    /// This tree.
    Full,
    /// This tree as the last partial handout has it. Without the extensions, its types have fewer fields and variants.
    Partial,
}

impl Edition {
    /// Its directory in the grader's. Editions must not share a build, because cargo compares only the times of files.
    pub fn directory(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Full => "",
            Self::Partial => "partial",
        }
    }
}

/// An edition with its solution.
pub struct Course {
    /// Its files.
    pub files: Snapshot,
    /// Its projects, which say how its tests are built. Their points do not count.
    pub labs: Labs,
    /// Its exercises.
    pub markers: Markers,
}

/// All editions, each loaded when it is first needed.
pub struct Editions {
    repository: PathBuf,
    /// The commit of edition 1.
    first: String,
    /// The editions that a submission may be graded in; never empty.
    accepted: Vec<Edition>,
    /// Whether the instructor named them.
    is_chosen: bool,
    loaded: [OnceCell<Course>; 3],
}

impl Editions {
    /// The editions of this tree and of the history of `repository` that `choice`, the value of `EDITION`, accepts.
    pub fn new(repository: &Path, choice: Option<&str>) -> Result<Self> {
        let invalid = |why: &str| Error::Usage(format!("EDITION={}: {why}", choice.unwrap_or_default()));
        let mut first = FIRST_EDITION.to_owned();
        let mut accepted = match choice {
            None => vec![Edition::First, Edition::Full, Edition::Partial],
            Some("1") => vec![Edition::First],
            Some("2") => vec![Edition::Full, Edition::Partial],
            Some("2-full") => vec![Edition::Full],
            Some("2-partial") => vec![Edition::Partial],
            Some(other) => {
                let name =
                    other.strip_prefix("1:").ok_or_else(|| invalid("expected 1, 1:COMMIT, 2, 2-full or 2-partial"))?;
                let hash = tree::git(repository, &["rev-parse", "--verify", &format!("{name}^{{commit}}")])?;
                let hash = hash.ok_or_else(|| invalid("this repository has no such commit; fetch it first"))?;
                first = String::from_utf8_lossy(&hash).trim().to_owned();
                vec![Edition::First]
            }
        };
        accepted.retain(|it| *it != Edition::Partial || repository.join(handout::partial::DIRECTORY).exists());
        if accepted.is_empty() {
            return Err(invalid("a handout cannot generate a partial one; grade in the instructor's repository"));
        }
        let (repository, is_chosen) = (repository.to_owned(), choice.is_some());
        Ok(Self { repository, first, accepted, is_chosen, loaded: Default::default() })
    }

    /// The editions that a submission may be graded in.
    pub fn accepted(&self) -> &[Edition] {
        &self.accepted
    }

    /// The commit of edition 1.
    #[cfg(feature = "archives")]
    pub fn first_commit(&self) -> &str {
        &self.first
    }

    /// The name of an edition in a report.
    pub fn title(&self, edition: Edition) -> String {
        match edition {
            Edition::First => format!("1 (commit {:.8})", self.first),
            Edition::Full => stamp::EDITION.to_string(),
            Edition::Partial => format!("{} (partial handout)", stamp::EDITION),
        }
    }

    /// Whether the instructor has ruled out the edition with this title.
    pub fn excludes(&self, title: &str) -> bool {
        self.is_chosen && self.accepted.iter().all(|it| self.title(*it) != title)
    }

    /// What the instructor must know before accepting a grade for `projects` from an edition that has `theirs`.
    ///
    /// # Errors
    /// The edition lacks one of the instructor's tests, and the submission selected it.
    pub fn warnings(&self, edition: Edition, theirs: &Labs, projects: &[&Project]) -> Result<Vec<String>> {
        let lacks = |ours: &Project, test: &Test| {
            theirs.project(&ours.id).ok().and_then(|theirs| points::holder(ours, test, theirs)).is_none()
        };
        let missing = projects.iter().flat_map(|ours| ours.tests.iter().filter(|test| lacks(ours, test)));
        let missing = Vec::from_iter(missing.map(|it| &*it.name)).join(", ");
        let remedy = "set EDITION=2 to grade in this tree, or EDITION=1 or 1:COMMIT to accept the earlier handout";
        if !missing.is_empty() {
            let lack = format!("edition {} lacks these tests of labs.toml: {missing}", self.title(edition));
            return match self.is_chosen && self.accepted == [edition] {
                true => Ok(vec![format!("{lack}; they do not count")]),
                false => Err(Error::Usage(format!("the submission's {lack}; {remedy}"))),
            };
        }
        // The editions' sources differ throughout, so no comparison reveals a tightened test or a moved marker.
        let warning = "the submission selected edition 1, which has no instructor's changes to tests or markers";
        Ok(Vec::from_iter((edition == Edition::First && !self.is_chosen).then(|| format!("{warning}; {remedy}"))))
    }

    /// The sources of an edition.
    pub fn course(&self, edition: Edition) -> Result<&Course> {
        let cell = &self.loaded[edition as usize];
        if let Some(course) = cell.get() {
            return Ok(course);
        }
        let files = match edition {
            Edition::First => Snapshot::of_commit(&self.repository, &self.first)?
                .ok_or(Error::MissingHistory { commit: FIRST_EDITION })?,
            Edition::Full => Snapshot::of_tree()?,
            Edition::Partial => {
                let labs = Labs::load()?;
                handout::with_solution(&labs, Some(&labs.projects))?
            }
        };
        let (labs, markers) = files.course()?;
        Ok(cell.get_or_init(|| Course { files, labs, markers }))
    }

    /// The accepted editions that a submission may be written against: one, unless its files fit several equally well.
    /// `as_first` gives the same submission with its files at the paths of edition 1.
    pub fn recognise<'a>(&self, submission: &'a Path, as_first: impl Fn() -> Result<&'a Path>) -> Result<Vec<Edition>> {
        if self.accepted.len() == 1 {
            return Ok(self.accepted.clone());
        }
        let second = |is_partial: bool| match is_partial && self.accepted.contains(&Edition::Partial) {
            true => Ok(vec![Edition::Partial]),
            false => Ok(vec![Edition::Full]),
        };
        if let Some(stamp) = stamp_of(submission) {
            return second(stamp.through.is_some());
        }
        let has = |name: &str| submission.join(name).exists();
        if has("lab/tools/Cargo.toml") && has("storage/Cargo.toml") {
            return second(!has("server"));
        }
        // The design track uses only public interfaces, which all editions share.
        if has_no_exercises(submission) || has(design::DIRECTORY) && self.fit(Edition::Full, submission)?.0 == 0 {
            return Ok(vec![Edition::Full]);
        }
        let placed = |edition| if edition == Edition::First { as_first() } else { Ok(submission) };
        let fits = self.accepted.iter().map(|&edition| Ok((self.fit(edition, placed(edition)?)?, edition)));
        let fits = fits.collect::<Result<Vec<_>>>()?;
        let best = fits.iter().map(|(fit, _)| *fit).max();
        if best.is_some_and(|(exercises, _)| exercises == 0) {
            return Ok(vec![Edition::Full]);
        }
        Ok(fits.into_iter().filter(|(fit, _)| Some(*fit) == best).map(|(_, edition)| edition).collect())
    }

    /// How well a submission fits an edition: the number of its exercises that the edition finds, and then the given
    /// lines that their files share, less those that only one has. Unit tests differ by release, and do not count.
    fn fit(&self, edition: Edition, directory: &Path) -> Result<(usize, isize)> {
        let markers = &self.course(edition)?.markers;
        let submission = Submission::read(directory, markers);
        let lines = |code: &str| -> BTreeSet<String> {
            let given = markers::skeleton(&markers::renamed::hidden(code));
            let lines = given.lines().take_while(|line| *line != "#[cfg(test)]");
            lines.filter(|line| !line.contains(markers::FIELDS)).map(|line| line.trim().to_owned()).collect()
        };
        let files = markers.iter().filter(|(_, file)| file.regions.iter().any(|it| it.is_exercise()));
        let files = files.filter_map(|(name, given)| {
            let (ours, theirs) = (lines(&given.text), lines(&super::submission::marked_file(directory, name)?));
            Some(ours.intersection(&theirs).count() as isize - ours.symmetric_difference(&theirs).count() as isize)
        });
        Ok((markers.regions().filter(|region| submission.piece(region).is_some()).count(), files.sum()))
    }
}

fn has_no_exercises(submission: &Path) -> bool {
    let is_marked = |name: &String| own_file(submission, name).is_some_and(|it| !markers::regions_in(&it).is_empty());
    tree::walk(submission).is_ok_and(|names| !names.iter().filter(|name| name.ends_with(".rs")).any(is_marked))
}
