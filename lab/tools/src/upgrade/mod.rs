//! `make upgrade WORK=dir`: brings a student's tree up to this release, in place.
//!
//! | file | what it holds |
//! |---|---|
//! | `origin.rs` | which files the student was given, and their original text |
//! | `plan.rs` | the new contents of each file |
//! | `merge.rs` | the three-way merge |
//! | `imports.rs` | the merge of imports |
//! | `journal.rs` | applies a plan, and resumes after an interruption |
//!
//! Invariants: no file changes before it has a backup, an edit that is not carried over is reported, and the
//! student's git repository is only read. Only a stamp tells given text from a student's, so a tree must have one.

mod imports;
mod journal;
mod merge;
mod origin;
mod plan;
#[cfg(all(test, feature = "full"))]
mod tests;

use std::path::Path;

use self::{journal::Journal, origin::Origin};
use crate::{
    design,
    error::{Error, Result, at},
    stamp::{self, Stamp},
};

/// The remedy for a tree of another edition, whose exercises have other names and contracts.
const STAY: &str = "keep working in it, and ask your instructor for a handout of its edition";

/// Upgrades the tree in `work` to the handout in `release`, and returns the report.
pub fn run(release: &Path, work: &Path) -> Result<String> {
    let (release, work) = (&release.canonicalize().map_err(at(release))?, &work.canonicalize().map_err(at(work))?);
    let refuse = |why: String| {
        let remedy = "run `make upgrade` in the new release, with WORK set to the directory that has your work";
        Err(Error::Usage(format!("{why}; {remedy}")))
    };
    let Some(new) = Stamp::read(release)? else { return refuse(format!("{} is not a handout", release.display())) };
    if release == work {
        return refuse("WORK is this directory".to_owned());
    }
    if !work.join("labs.toml").is_file() || work.join(design::DIRECTORY).exists() {
        return refuse(format!("{} is not a handout of the guided track", work.display()));
    }
    let journal = Journal::lock(work)?;
    let resumed = journal.apply()?;
    let Some(old) = Stamp::read(work)? else {
        return Err(Error::Usage(format!(
            "{} has no {}, so nothing was changed; if your handout had that file, restore it; if not, {STAY}",
            work.display(),
            stamp::FILE
        )));
    };
    match resumed {
        Some(report) if old == new => return Ok(report),
        report => print!("{}", report.unwrap_or_default()),
    }
    if old.edition != new.edition {
        let (work, old, new) = (work.display(), old.edition, new.edition);
        return Err(Error::Usage(format!("{work} has edition {old}, but this release has edition {new}; {STAY}")));
    }
    // Project ids sort in the order of the course.
    if new.through.as_ref().is_some_and(|id| old.through.as_ref().is_none_or(|last| last > id)) {
        return refuse(format!("{} already has more than {}", work.display(), new.title()));
    }
    let files = plan::read_release(release, &new)?;
    if old == new {
        return Ok(format!("{} already has {}\n", work.display(), new.title()));
    }
    journal.prepare(release, plan::make(&files, &new, &Origin { work, stamp: old }, &journal.scratch())?)?;
    Ok(journal.apply()?.unwrap_or_default())
}
