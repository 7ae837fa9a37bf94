//! `make upgrade` in the repository for a tree of edition 2: runs the upgrade of that edition's commit.
//!
//! The commit's own tools generate the release, so the learner gets exactly what that version gave.

use std::{fs, path::Path};

use super::Choice;
use crate::{
    error::{Error, Result, at},
    grade::edition::{Edition, SECOND_EDITION},
    snapshot,
    stamp::Stamp,
    tree,
};

/// Whether the tree in `work` is a guided handout of edition 2.
pub fn is_needed(work: &Path) -> Result<bool> {
    let stamp = Stamp::read(&super::find_work(tree::root(), work)?)?;
    Ok(stamp.is_some_and(|it| it.design.is_none() && it.edition == Edition::SecondFull.number()))
}

/// Upgrades that tree from the history of `repository`. The commit's tools print the report.
pub fn run(repository: &Path, work: &Path, choice: &Choice) -> Result<()> {
    let (name, commit) = (work.display(), &SECOND_EDITION[..8]);
    if tree::git(repository, &["cat-file", "-e", SECOND_EDITION])?.is_none() {
        return Err(Error::Usage(format!(
            "{name} has edition 2, whose releases come from commit {commit}, which this repository lacks; nothing was \
             changed; run `git fetch --unshallow`, or upgrade from a clone with the full history"
        )));
    }
    println!("{name} has edition 2, so it gets a release of that edition, from commit {commit}");
    let scratch = tree::Scratch::claim(&format!("edition-{commit}"))?;
    let source = scratch.join("tree");
    if !source.exists() {
        export(repository, &scratch.join("unfinished"), &source)?;
    }
    let mut tools = tree::command("bash");
    // In this tree's build directory, those tools would replace the running ones.
    tools.current_dir(&source).env("CARGO_TARGET_DIR", scratch.join("build"));
    tools.args(["scripts/tools.sh", "upgrade"]).arg(work.canonicalize().map_err(at(work))?);
    tools.args(choice.through.iter().map(|it| format!("--through={it}")));
    tools.args(choice.release.iter().map(|it| format!("--release={it}")));
    match tools.status().map_err(at("bash"))?.success() {
        true => Ok(()),
        false => Err(Error::Usage(format!("the upgrade from commit {commit} failed, for the reason above"))),
    }
}

/// Makes `source` a tree of the commit, by way of `unfinished`, so that an interruption leaves no part of one.
fn export(repository: &Path, unfinished: &Path, source: &Path) -> Result<()> {
    snapshot::unpack(repository, SECOND_EDITION, unfinished)?;
    // The generator lists its files with git.
    for arguments in [&["init", "--quiet"][..], &["add", "--all", "--force"]] {
        let failure = || Error::Git(format!("`git {}` failed in {}", arguments.join(" "), unfinished.display()));
        tree::git(unfinished, arguments)?.ok_or_else(failure)?;
    }
    fs::rename(unfinished, source).map_err(at(source))
}
