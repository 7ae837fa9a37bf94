//! The given code that a submission was written against, and how the grader recognises it.
//!
//! Exercises use private names of the code around them, so each is graded inside the edition that its author had.
//! Invariant: all sources come from the instructor's repository. A submission only selects among them.

use std::{
    cell::OnceCell,
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::submission::{Submission, own_file};
use crate::{
    design,
    error::{Error, Result},
    handout,
    labs::Labs,
    markers::{self, Markers},
    snapshot::Snapshot,
    stamp::{self, Stamp},
    tree,
};

/// The last commit of edition 1. It also grades the handouts of earlier commits.
pub const FIRST_EDITION: &str = "aacd2bc2";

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
    /// Its name in a report.
    pub fn title(self) -> String {
        match self {
            Self::First => format!("1 (commit {FIRST_EDITION})"),
            Self::Full => stamp::EDITION.to_string(),
            Self::Partial => format!("{} (partial handout)", stamp::EDITION),
        }
    }

    /// Its directory in the grader's. Editions must not share a build, because cargo compares only the times of files.
    pub fn directory(self) -> &'static str {
        match self {
            Self::First => FIRST_EDITION,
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
    history: PathBuf,
    loaded: [OnceCell<Course>; 3],
}

impl Editions {
    /// The editions of this tree, and of the git repository in `history`.
    pub fn new(history: &Path) -> Self {
        Self { history: history.to_owned(), loaded: Default::default() }
    }

    /// The sources of an edition.
    pub fn course(&self, edition: Edition) -> Result<&Course> {
        let cell = &self.loaded[edition as usize];
        if let Some(course) = cell.get() {
            return Ok(course);
        }
        let files = match edition {
            Edition::First => Snapshot::of_commit(&self.history, FIRST_EDITION)?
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

    /// The editions that a submission may be written against: one, unless its files fit several equally well.
    pub fn recognise(&self, submission: &Path) -> Result<Vec<Edition>> {
        if let Some(stamp) = stamp_of(submission) {
            return Ok(vec![if stamp.through.is_some() { Edition::Partial } else { Edition::Full }]);
        }
        let has = |name: &str| submission.join(name).exists();
        if has("lab/tools/Cargo.toml") && has("storage/Cargo.toml") {
            return Ok(vec![if has("server") { Edition::Full } else { Edition::Partial }]);
        }
        // The design track uses only public interfaces, which all editions share.
        if has(design::DIRECTORY) && self.fit(Edition::Full, submission)?.0 == 0 {
            return Ok(vec![Edition::Full]);
        }
        let mut fits = Vec::new();
        for edition in [Edition::First, Edition::Full, Edition::Partial] {
            // A handout cannot generate a partial one.
            if edition != Edition::Partial || tree::root().join(handout::partial::DIRECTORY).exists() {
                fits.push((self.fit(edition, submission)?, edition));
            }
        }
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
            let given = markers::skeleton(code);
            given.lines().take_while(|line| *line != "#[cfg(test)]").map(|line| line.trim().to_owned()).collect()
        };
        let files = markers.names().zip(markers.files()).filter_map(|(name, given)| {
            let (ours, theirs) = (lines(&given.text), lines(&super::submission::marked_file(directory, name)?));
            Some(ours.intersection(&theirs).count() as isize - ours.symmetric_difference(&theirs).count() as isize)
        });
        Ok((markers.regions().filter(|region| submission.piece(region).is_some()).count(), files.sum()))
    }
}

/// The stamp of a submission, if it is intact and of this edition.
pub fn stamp_of(submission: &Path) -> Option<Stamp> {
    serde_json::from_str(&own_file(submission, stamp::FILE)?).ok().filter(|it: &Stamp| it.edition == stamp::EDITION)
}
