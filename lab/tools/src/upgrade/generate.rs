//! `make upgrade` in the repository: generates the release that a learner's tree needs next, and applies it.

use std::path::Path;

use super::{Choice, journal::Journal};
use crate::{
    design::{self, Track},
    error::{Error, Result},
    handout::{self, Help, Span},
    hints,
    labs::Labs,
    release,
    stamp::Stamp,
    tree,
};

/// A release of either track.
#[derive(Debug, PartialEq)]
pub enum Release {
    Guided { through: String, help: Help },
    Design(usize),
}

/// Upgrades the tree in `work` to the chosen release of its track, or else to the next, and returns the report.
pub fn run(work: &Path, choice: &Choice) -> Result<String> {
    let work = &super::find_work(tree::root(), work)?;
    match Journal::lock(work)?.apply()? {
        // Repeating an interrupted command must not advance by a second release.
        Some(report) if choice.is_empty() => return Ok(report),
        report => print!("{}", report.unwrap_or_default()),
    }
    let old = super::stamp_of(tree::root(), work)?;
    let release = select(&old, choice)?;
    let scratch = tree::Scratch::claim("upgrade")?;
    let out = scratch.join("release");
    tree::remove(&out)?;
    match release {
        Release::Guided { through, help } => {
            drop(handout::generate(&out, Span { from: old.from.as_deref(), through: Some(&through) }, help)?);
        }
        Release::Design(number) => drop(design::handout::generate(&out, number)?),
    }
    let report = super::run(&out, work)?;
    tree::remove(&out).map(|()| report)
}

/// The release for a tree with this stamp. The last one follows itself, which delivers corrections.
pub fn select(old: &Stamp, choice: &Choice) -> Result<Release> {
    let refuse = |reason: &str| Err(Error::Usage(reason.to_owned()));
    match old.design {
        Some(_) if choice.through.is_some() => refuse("WORK is of the design track, which takes RELEASE, not THROUGH"),
        None if choice.release.is_some() => refuse("WORK is of the guided track, which takes THROUGH, not RELEASE"),
        Some(number) => Ok(Release::Design(choice.release.unwrap_or(Track::load()?.releases.len().min(number + 1)))),
        None => {
            let projects = Labs::load()?.projects;
            let next = old.through.as_ref().and_then(|last| projects.iter().find(|project| project.id > *last));
            let next = next.map_or(release::FULL, |project| release::chapter_of(&project.id));
            Ok(Release::Guided {
                through: choice.through.as_deref().unwrap_or(next).to_owned(),
                help: Help {
                    hints: old.files.keys().any(|name| name.starts_with(hints::DIRECTORY)),
                    full_detail: old.full_detail,
                },
            })
        }
    }
}
