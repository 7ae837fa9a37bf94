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
    submission::{Submission, marked_file, own_file, stamp_of},
};
use crate::{
    design,
    error::{Error, Result},
    handout,
    labs::{Labs, Project, Test},
    markers::{self, Marked, Markers},
    snapshot::Snapshot,
    stamp, tree,
};

/// The last commit of edition 1. It also grades the handouts of earlier commits.
pub const FIRST_EDITION: &str = "aacd2bc29992989224456d61dcbc50dce78aed16";

/// The last commit of edition 2. It also grades the stamped handouts of earlier commits.
pub const SECOND_EDITION: &str = "0ee7bfd41266c910c303e3c7a944594faed0761c";

/// The choice of an autograder without `EDITION`: every edition whose handouts have a stamp.
pub const STAMPED: &str = "stamped";

/// A version of the given code. Without the extensions, the types of a partial handout have fewer fields and variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// The handouts without a stamp.
    First,
    /// This tree.
    Full,
    /// This tree as the last partial handout has it.
    Partial,
    /// The commit of edition 2.
    SecondFull,
    /// That commit as its last partial handout has it.
    SecondPartial,
}

impl Edition {
    /// All editions, in the order in which they are tried if several fit a submission.
    pub const ALL: [Self; 5] = [Self::First, Self::Full, Self::Partial, Self::SecondFull, Self::SecondPartial];

    /// Its number in a stamp, and in `EDITION`.
    pub fn number(self) -> u32 {
        match self {
            Self::First => 1,
            Self::SecondFull | Self::SecondPartial => 2,
            Self::Full | Self::Partial => stamp::EDITION,
        }
    }

    /// Whether it is that of the handouts made with `THROUGH`.
    pub fn is_partial(self) -> bool {
        matches!(self, Self::Partial | Self::SecondPartial)
    }

    /// The released commit that has its sources, unless this tree has them.
    pub fn released_commit(self) -> Option<&'static str> {
        match self {
            Self::First => Some(FIRST_EDITION),
            Self::SecondFull | Self::SecondPartial => Some(SECOND_EDITION),
            Self::Full | Self::Partial => None,
        }
    }

    /// Whether its sources come from the repository's history.
    pub fn is_earlier(self) -> bool {
        self.released_commit().is_some()
    }

    /// Its directory in the grader's. Editions must not share a build, because cargo compares only the times of files.
    pub fn directory(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Full => "",
            Self::Partial => "partial",
            Self::SecondFull => "second",
            Self::SecondPartial => "second-partial",
        }
    }

    /// Whether a value of `EDITION`, without its commit, selects it.
    fn is_named(self, name: &str) -> bool {
        let kind = if self.is_partial() { "-partial" } else { "-full" };
        name.strip_prefix(&self.number().to_string())
            .is_some_and(|rest| rest.is_empty() || rest == kind && self != Self::First)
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
    /// The instructor's own commit of the accepted editions, if `EDITION` names one.
    own_commit: Option<String>,
    /// The editions that a submission may be graded in; never empty.
    accepted: Vec<Edition>,
    /// Whether the instructor named them.
    is_chosen: bool,
    loaded: [OnceCell<Course>; Edition::ALL.len()],
}

impl Editions {
    /// The editions of this tree and of the history of `repository` that `choice`, the value of `EDITION`, accepts.
    pub fn new(repository: &Path, choice: Option<&str>) -> Result<Self> {
        let invalid = |why: &str| Error::Usage(format!("EDITION={}: {why}", choice.unwrap_or_default()));
        let mut accepted = Vec::from(Edition::ALL);
        let mut own_commit = None;
        if let Some(choice) = choice {
            let (name, commit) = choice.split_once(':').map_or((choice, None), |(name, commit)| (name, Some(commit)));
            let is_named = |it: &Edition| it.is_named(name) || choice == STAMPED && *it != Edition::First;
            accepted.retain(|it| is_named(it) && (commit.is_none() || it.is_earlier()));
            if accepted.is_empty() {
                return Err(invalid(
                    "expected 3, 3-full or 3-partial; or 1, 2, 2-full or 2-partial, each with an optional :COMMIT",
                ));
            }
            if let Some(commit) = commit {
                let hash = tree::git(repository, &["rev-parse", "--verify", &format!("{commit}^{{commit}}")])?;
                let hash = hash.ok_or_else(|| invalid("this repository has no such commit; fetch it first"))?;
                own_commit = Some(String::from_utf8_lossy(&hash).trim().to_owned());
            }
        }
        accepted.retain(|it| *it != Edition::Partial || repository.join(handout::partial::DIRECTORY).exists());
        if accepted.is_empty() {
            return Err(invalid("a handout cannot generate a partial one; grade in the instructor's repository"));
        }
        let (repository, is_chosen) = (repository.to_owned(), choice.is_some_and(|it| it != STAMPED));
        Ok(Self { repository, own_commit, accepted, is_chosen, loaded: Default::default() })
    }

    /// The editions that a submission may be graded in.
    pub fn accepted(&self) -> &[Edition] {
        &self.accepted
    }

    /// The commit that has the sources of an accepted edition, unless this tree has them.
    pub fn commit(&self, edition: Edition) -> Option<&str> {
        edition.released_commit().map(|released| self.own_commit.as_deref().unwrap_or(released))
    }

    /// The name of an edition in a report. A resumed class compares it with the names that earlier versions wrote.
    pub fn title(&self, edition: Edition) -> String {
        let number = edition.number();
        match (self.commit(edition).filter(|it| *it != SECOND_EDITION), edition.is_partial()) {
            (None, false) => number.to_string(),
            (None, true) => format!("{number} (partial handout)"),
            (Some(commit), false) => format!("{number} (commit {commit:.8})"),
            (Some(commit), true) => format!("{number} (partial handout of commit {commit:.8})"),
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
        let (number, current) = (edition.number(), stamp::EDITION);
        let remedy = match edition.is_earlier() {
            true => format!(
                "set EDITION={current} to grade in this tree, or EDITION={number} or {number}:COMMIT to accept \
                 the earlier handout"
            ),
            false => {
                format!("set EDITION={current}-full to grade with them, or EDITION={current}-partial to grade without")
            }
        };
        if !missing.is_empty() {
            let lack = format!("edition {} lacks these tests of labs.toml: {missing}", self.title(edition));
            return match self.is_chosen && (edition.is_earlier() || self.accepted == [edition]) {
                true => Ok(vec![format!("{lack}; they do not count")]),
                false => Err(Error::Usage(format!("the submission's {lack}; {remedy}"))),
            };
        }
        // The editions' sources differ throughout, so no comparison reveals a tightened test or a moved marker.
        let warning =
            format!("the submission selected edition {number}, which has no instructor's changes to tests or markers");
        Ok(Vec::from_iter((edition.is_earlier() && !self.is_chosen).then(|| format!("{warning}; {remedy}"))))
    }

    /// The sources of an edition.
    pub fn course(&self, edition: Edition) -> Result<&Course> {
        let cell = &self.loaded[edition as usize];
        if let Some(course) = cell.get() {
            return Ok(course);
        }
        let mut files = match self.commit(edition).zip(edition.released_commit()) {
            Some((commit, released)) => {
                Snapshot::of_commit(&self.repository, commit)?.ok_or(Error::MissingHistory { commit: released })?
            }
            None => Snapshot::of_tree()?,
        };
        if edition.is_partial() {
            let labs = Labs::parse(files.text("labs.toml")?)?;
            files = handout::with_solution(files, &labs, Some(&labs.projects))?;
        }
        let (labs, markers) = files.course()?;
        Ok(cell.get_or_init(|| Course { files, labs, markers }))
    }

    /// The accepted editions that a submission may be written against: one, unless its files fit several equally well.
    /// `placed` gives the submission with its files at the paths of an edition.
    pub fn recognise<'a>(&self, placed: impl Fn(Edition) -> Result<&'a Path>) -> Result<Vec<Edition>> {
        if self.accepted.len() == 1 {
            return Ok(self.accepted.clone());
        }
        let submission = placed(Edition::Full)?;
        let stamped = Vec::from_iter(self.accepted.iter().copied().filter(|it| *it != Edition::First));
        if let Some(stamp) = stamp_of(submission) {
            let same_number = preferred(&stamped, |it| it.number() == stamp.edition);
            return Ok(vec![preferred(&same_number, |it| it.is_partial() == stamp.through.is_some())[0]]);
        }
        let has = |name: &str| submission.join(name).exists();
        // The design track uses only public interfaces, which all editions share.
        if has_no_exercises(submission) || has(design::DIRECTORY) && self.fit(Edition::Full, submission)?.0 == 0 {
            return Ok(vec![stamped[0]]);
        }
        let mut candidates = self.accepted.clone();
        if has("lab/tools/Cargo.toml") && has("storage/Cargo.toml") {
            candidates = preferred(&stamped, |it| it.is_partial() != has("server"));
            // No other edition can fit better, so a copy of this tree is graded without the history.
            if candidates.len() == 1 || self.has_given_code(candidates[0], submission)? {
                return Ok(vec![candidates[0]]);
            }
        }
        let fits = candidates.iter().map(|&edition| Ok((self.fit(edition, placed(edition)?)?, edition)));
        let fits = fits.collect::<Result<Vec<_>>>()?;
        let best = fits.iter().map(|(fit, _)| *fit).max();
        if best.is_some_and(|(exercises, _)| exercises == 0) {
            return Ok(vec![stamped[0]]);
        }
        Ok(fits.into_iter().filter(|(fit, _)| Some(*fit) == best).map(|(_, edition)| edition).collect())
    }

    /// Whether a submission has each of an edition's files with exercises, with the same given lines.
    fn has_given_code(&self, edition: Edition, directory: &Path) -> Result<bool> {
        let mut files = with_exercises(&self.course(edition)?.markers);
        Ok(files.all(|(name, given)| marked_file(directory, name).is_some_and(|it| lines(&it) == lines(&given.text))))
    }

    /// How well a submission fits an edition: the number of its exercises that the edition finds, and then the given
    /// lines that their files share, less those that only one has.
    fn fit(&self, edition: Edition, directory: &Path) -> Result<(usize, isize)> {
        let markers = &self.course(edition)?.markers;
        let submission = Submission::read(directory, markers);
        let files = with_exercises(markers).filter_map(|(name, given)| {
            let (ours, theirs) = (lines(&given.text), lines(&marked_file(directory, name)?));
            Some(ours.intersection(&theirs).count() as isize - ours.symmetric_difference(&theirs).count() as isize)
        });
        Ok((markers.regions().filter(|region| submission.piece(region).is_some()).count(), files.sum()))
    }
}

/// Why a submission may fail in `edition`, if its stamp names another one.
pub fn mismatch(edition: Edition, submission: &Path) -> Option<String> {
    let (theirs, ours) = (stamp_of(submission)?.edition, edition.number());
    let version = if theirs > stamp::EDITION { " in a later version of tinykv-rs" } else { "" };
    (theirs != ours).then(|| {
        format!(
            "the submission is from a handout of edition {theirs}, but was graded in edition {ours}, where it may not \
             compile; if the course uses that handout, the instructor must set EDITION={theirs}{version}"
        )
    })
}

/// Those of the editions that are `wanted`, or all if none is.
fn preferred(editions: &[Edition], wanted: impl Fn(Edition) -> bool) -> Vec<Edition> {
    let some = Vec::from_iter(editions.iter().copied().filter(|it| wanted(*it)));
    if some.is_empty() { editions.to_vec() } else { some }
}

fn with_exercises(markers: &Markers) -> impl Iterator<Item = (&str, &Marked)> {
    markers.iter().filter(|(_, file)| file.regions.iter().any(|it| it.is_exercise()))
}

/// The given lines of a file. Unit tests differ by release, and do not count.
fn lines(code: &str) -> BTreeSet<String> {
    let given = markers::skeleton(&markers::renamed::hidden(code));
    let lines = given.lines().take_while(|line| *line != "#[cfg(test)]");
    lines.filter(|line| !line.contains(markers::FIELDS)).map(|line| line.trim().to_owned()).collect()
}

fn has_no_exercises(submission: &Path) -> bool {
    let is_marked = |name: &String| own_file(submission, name).is_some_and(|it| !markers::regions_in(&it).is_empty());
    tree::walk(submission).is_ok_and(|names| !names.iter().filter(|name| name.ends_with(".rs")).any(is_marked))
}
