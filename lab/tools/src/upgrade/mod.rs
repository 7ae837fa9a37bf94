//! `make upgrade WORK=dir`: brings a student's tree of either track up to a later release, in place.
//!
//! | file | what it holds |
//! |---|---|
//! | `origin.rs` | which files the student was given, and their original text |
//! | `unstamped.rs` | the same for a design handout without a stamp |
//! | `generate.rs` | in the repository, generates the release first |
//! | `earlier.rs` | the same for a tree of edition 2 |
//! | `plan.rs` | the new contents of each file |
//! | `merge.rs` | the three-way merge |
//! | `imports.rs` | the merge of imports |
//! | `journal.rs` | applies a plan, and resumes after an interruption |
//!
//! Invariants: no file changes before it has a backup, an edit that is not carried over is reported, and the
//! student's git repository is only read. Only a stamp tells given text from a student's, so a tree must have one.

#[cfg(feature = "full")]
mod earlier;
#[cfg(feature = "full")]
mod generate;
mod imports;
mod journal;
mod merge;
mod origin;
mod plan;
#[cfg(all(test, feature = "full"))]
mod tests;
#[cfg(all(test, feature = "full"))]
mod track_tests;
mod unstamped;

use std::path::{Path, PathBuf};

use self::{journal::Journal, origin::Origin};
use crate::{
    design,
    error::{Error, Result, at},
    grade::given,
    stamp::{self, Stamp},
    tree,
};

/// The remedy for a tree of another edition, whose exercises have other names and contracts.
const STAY: &str = "keep working in it, and ask your instructor for a handout of its edition";

/// The remedy for a command in the wrong directory.
const USAGE: &str = "run `make upgrade` in the new release or in the tinykv-rs repository, with WORK set to the \
                     directory that has your work";

/// The release that the repository generates; by default, the next one.
#[derive(clap::Args, Default)]
#[non_exhaustive]
pub struct Choice {
    /// The guided track's release: a project, a group such as `2a`, or `full` (default: the next chapter).
    #[arg(long, value_name = "PROJECT")]
    through: Option<String>,
    /// The design track's release (default: the next).
    #[arg(long)]
    release: Option<usize>,
}

impl Choice {
    fn is_empty(&self) -> bool {
        self.through.is_none() && self.release.is_none()
    }
}

/// Upgrades the tree in `work` from this tree, which is a handout or the repository, and prints the report.
pub fn command(work: &Path, choice: &Choice) -> Result<()> {
    let print = |report| println!("{report}Next: cd {} && make progress", crate::release::quoted(work));
    #[cfg(feature = "full")]
    if tree::root().join(crate::handout::partial::DIRECTORY).exists() {
        if earlier::is_needed(work)? {
            return earlier::run(tree::root(), work, choice);
        }
        return generate::run(work, choice).map(print).and_then(|()| crate::handout::tools::share());
    }
    if !choice.is_empty() {
        return Err(Error::Usage("omit THROUGH and RELEASE: only the tinykv-rs repository generates releases".into()));
    }
    run(tree::root(), work).map(print)
}

/// Upgrades the tree in `work` to the handout in `release`, and returns the report.
pub fn run(release: &Path, work: &Path) -> Result<String> {
    let work = &find_work(release, work)?;
    let refuse = |why: String| Err(Error::Usage(format!("{why}; {USAGE}")));
    let Some(mut new) = Stamp::read(release)? else { return refuse(format!("{} is not a handout", release.display())) };
    if is_design(work) != new.design.is_some() {
        let (theirs, ours) = if is_design(work) { ("design", "guided") } else { ("guided", "design") };
        return Err(Error::Usage(format!(
            "{} is of the {theirs} track, but this release is of the {ours} track; use a release of the {theirs} track",
            work.display()
        )));
    }
    let journal = Journal::lock(work)?;
    let resumed = journal.apply()?;
    let old = stamp_of(release, work)?;
    // Work that was correct before the upgrade must keep its points.
    new.bans_batch_calls = old.bans_batch_calls;
    // A class's release may start at another project than this student did.
    new.from.clone_from(&old.from);
    match resumed {
        Some(report) if old == new => return Ok(report),
        report => print!("{}", report.unwrap_or_default()),
    }
    if old.edition != new.edition {
        let (work, old, new) = (work.display(), old.edition, new.edition);
        return Err(Error::Usage(format!("{work} has edition {old}, but this release has edition {new}; {STAY}")));
    }
    if new.precedes(&old) {
        return refuse(format!("{} already has more than {}", work.display(), new.title()));
    }
    let mut files = plan::read_release(release, &new)?;
    files.insert(new.file().to_owned(), new.to_json().into_bytes());
    if old == new {
        return Ok(format!("{} already has {}\n", work.display(), new.title()));
    }
    let origin = Origin { work, stamp: old, given: given::read(work).ok().flatten().unwrap_or_default() };
    journal.prepare(release, plan::make(&files, &new, &origin, &journal.scratch())?)?;
    Ok(journal.apply()?.unwrap_or_default())
}

/// The absolute path of a student's tree, which must differ from the tree `source` that upgrades it.
fn find_work(source: &Path, work: &Path) -> Result<PathBuf> {
    if !work.exists() {
        let remedy = "set WORK to the directory that has your work";
        return Err(Error::Usage(format!("{} does not exist; {remedy}", work.display())));
    }
    if !work.join("labs.toml").is_file() {
        return Err(Error::Usage(format!("{} is not a handout in Rust; {USAGE}", work.display())));
    }
    let work = work.canonicalize().map_err(at(work))?;
    if work == source.canonicalize().map_err(at(source))? {
        return Err(Error::Usage(format!("WORK is this directory; {USAGE}")));
    }
    Ok(work)
}

fn is_design(work: &Path) -> bool {
    work.join(design::DIRECTORY).exists() && !work.join(stamp::FILE).exists()
}

/// The stamp of a student's tree.
fn stamp_of(source: &Path, work: &Path) -> Result<Stamp> {
    if let Some(stamp) = Stamp::read(work)? {
        return Ok(stamp);
    }
    unstamped::stamp(source, work)?.ok_or_else(|| {
        let (file, remedy) = match is_design(work) {
            true => (stamp::DESIGN_FILE, "copy each project's solution/src and ANSWER.md into a new handout"),
            false => (stamp::FILE, STAY),
        };
        Error::Usage(format!(
            "{} has no {file}, so nothing was changed; if your handout had that file, restore it; if not, {remedy}",
            work.display()
        ))
    })
}
