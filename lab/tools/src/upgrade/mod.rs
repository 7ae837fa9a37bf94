//! `make upgrade WORK=dir`: brings a student's tree up to this release, in place.
//!
//! | file | what it holds |
//! |---|---|
//! | `origin.rs` | which files the student was given, and their original text |
//! | `plan.rs` | the new contents of each file |
//! | `merge.rs` | the three-way merge |
//! | `journal.rs` | applies a plan, and resumes after an interruption |
//!
//! Invariants: no file changes before it has a backup, an edit that is not carried over is reported, and the
//! student's git repository is only read.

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
    stamp::Stamp,
};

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
    let old = Stamp::read(work)?;
    if old.as_ref() == Some(&new) {
        return Ok(resumed.unwrap_or_else(|| format!("{} already has {}\n", work.display(), new.title())));
    }
    print!("{}", resumed.unwrap_or_default());
    if old.as_ref().is_some_and(|old| old.edition > new.edition) {
        return refuse(format!("{} has a newer edition than this release", work.display()));
    }
    // Project ids sort in the order of the course. Only the full handout has a server.
    let is_later = |id: &String| match &old {
        Some(old) => old.through.as_ref().is_none_or(|last| last > id),
        None => work.join("server").exists(),
    };
    if new.through.as_ref().is_some_and(is_later) {
        return refuse(format!("{} already has more than {}", work.display(), new.title()));
    }
    journal.prepare(release, plan::make(release, &new, &Origin::of(work, old)?, &journal.scratch())?)?;
    Ok(journal.apply()?.unwrap_or_default())
}
