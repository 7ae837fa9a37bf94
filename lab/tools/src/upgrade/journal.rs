//! Applies the plan of an upgrade so that an interruption loses nothing.
//!
//! The backups and the new files are first written below `.upgrade`, which git ignores. The upgrade is decided once
//! its list of files is there. Each new file is then renamed into place, which a later run can resume.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::plan::Plan;
use crate::{
    error::{Error, Result, at},
    stamp, tree,
};

/// The skeletons of the last release. Git never sees them, because the student commits the merged files.
pub const BASES: &str = ".upgrade/given";
const STAGED: &str = ".upgrade/staged";
const PENDING: &str = ".upgrade/pending.json";

/// The exclusive right to upgrade a student's tree.
pub struct Journal<'a> {
    work: &'a Path,
    _lock: tree::Scratch,
}

#[derive(Deserialize, Serialize)]
struct Pending {
    /// Numbers the directories of this upgrade's backups and kept files.
    number: u32,
    /// The files that change, and whether each is removed.
    changes: BTreeMap<String, bool>,
    kept: BTreeMap<String, String>,
    report: Vec<String>,
}

fn backups(number: u32) -> String {
    format!(".upgrade/backup-{number}")
}

/// Where work goes that was not carried over. Git sees it.
fn kept(number: u32) -> String {
    format!("{}/{number}", tree::KEPT)
}

impl<'a> Journal<'a> {
    /// Waits until no other upgrade of `work` runs.
    pub fn lock(work: &'a Path) -> Result<Self> {
        let lock = tree::Scratch::at(work.join(".upgrade"))?;
        tree::write(&lock.join(".gitignore"), "*\n")?;
        Ok(Self { work, _lock: lock })
    }

    /// A directory for temporary files, until [`Self::prepare`].
    pub fn scratch(&self) -> PathBuf {
        self.work.join(STAGED)
    }

    /// Records a plan, and changes none of the student's files. New files get the permissions of those in `release`.
    pub fn prepare(&self, release: &Path, plan: Plan) -> Result<()> {
        let is_free = |number: &u32| [backups(*number), kept(*number)].iter().all(|it| !self.work.join(it).exists());
        let number = (1..u32::MAX).find(is_free).expect("invariant: some number is unused");
        let staged = self.work.join(STAGED);
        tree::remove(&staged)?;
        let mut changes = BTreeMap::new();
        for name in plan.kept.keys() {
            self.copy(name, &format!("{STAGED}/{}", kept(number)))?;
            changes.insert(format!("{}/{name}", kept(number)), false);
        }
        for (name, contents) in plan.changes {
            self.copy(&name, &backups(number))?;
            contents.iter().try_for_each(|it| tree::write_like(&staged.join(&name), it, &release.join(&name)))?;
            changes.insert(name, contents.is_none());
        }
        plan.bases.iter().try_for_each(|(name, base)| tree::write(&staged.join(BASES).join(name), base))?;
        self.sync(changes.keys().map(|name| staged.join(name)))?;
        self.save(&Pending { number, changes, kept: plan.kept, report: plan.report })
    }

    /// Applies what is left of the recorded plan, if there is one, and returns its report.
    pub fn apply(&self) -> Result<Option<String>> {
        let (list, staged) = (self.work.join(PENDING), self.work.join(STAGED));
        let Some(json) = tree::read_if_present(&list)? else { return Ok(None) };
        let invalid = |error| Error::Usage(format!("{} is invalid ({error}); delete it and try again", list.display()));
        let mut pending: Pending = serde_json::from_slice(&json).map_err(invalid)?;
        let (backups, kept) = (backups(pending.number), kept(pending.number));
        // Kept files come first and the stamp last, so a tree with the new stamp is complete even if the list is lost.
        let mut changes = Vec::from_iter(&pending.changes);
        changes.sort_by_key(|(name, _)| {
            ([stamp::FILE, stamp::DESIGN_FILE].contains(&name.as_str()), !name.starts_with(&kept))
        });
        for (name, is_removed) in changes {
            let (file, new) = (self.work.join(name), staged.join(name));
            let is_done = if *is_removed { !file.exists() } else { !new.exists() };
            if is_done || name.starts_with(&kept) && file.exists() {
                continue;
            }
            let backup = tree::read_if_present(&self.work.join(&backups).join(name))?;
            if file.exists() && tree::read_if_present(&file)? != backup {
                self.copy(name, &kept)?;
                pending.kept.insert(name.clone(), "you changed it during the upgrade".to_owned());
                self.save(&pending)?;
            }
            if *is_removed {
                fs::remove_file(&file).map_err(at(&file))?;
                // Removes the directories that are now empty.
                file.ancestors().skip(1).find(|directory| fs::remove_dir(directory).is_err());
            } else {
                let parent = file.parent().unwrap_or(self.work);
                fs::create_dir_all(parent).and_then(|()| fs::rename(new, &file)).map_err(at(&file))?;
            }
        }
        self.sync(pending.changes.keys().map(|name| self.work.join(name)))?;
        if staged.join(BASES).exists() {
            tree::remove(&self.work.join(BASES))?;
            fs::rename(staged.join(BASES), self.work.join(BASES)).map_err(at(BASES))?;
        }
        let mut report = pending.report;
        report.extend(pending.kept.iter().map(|(name, reason)| format!("  UNMERGED  {name}: {reason}")));
        if !pending.kept.is_empty() {
            report.push(format!("Your versions of the unmerged files are in {kept}; copy what you need from there."));
        }
        report.push(format!("Every changed file has a backup in {backups}. Run your tests, and then commit.\n"));
        tree::write(&self.work.join(format!("{backups}.txt")), &report.join("\n"))?;
        fs::remove_file(&list).map_err(at(&list))?;
        tree::remove(&staged).map(|()| Some(report.join("\n")))
    }

    /// Copies one of the student's files, if it exists, into a directory of the tree.
    fn copy(&self, name: &str, directory: &str) -> Result<()> {
        let (from, to) = (self.work.join(name), self.work.join(directory).join(name));
        let Some(contents) = tree::read_if_present(&from)? else { return Ok(()) };
        tree::write_like(&to, &contents, &from)?;
        // The copy must reach the disk before its original is replaced.
        self.sync([to])
    }

    fn save(&self, pending: &Pending) -> Result<()> {
        let (list, draft) = (self.work.join(PENDING), self.work.join(PENDING).with_extension("tmp"));
        tree::write(&draft, &serde_json::to_string(pending).expect("invariant: strings can be serialised"))?;
        self.sync([draft.clone()])?;
        fs::rename(draft, &list).map_err(at(&list))?;
        self.sync([list])
    }

    /// Makes these files durable, if they exist, and the directories that lead to them.
    fn sync(&self, files: impl IntoIterator<Item = PathBuf>) -> Result<()> {
        let files = Vec::from_iter(files);
        let paths: BTreeSet<&Path> = files.iter().flat_map(|file| file.ancestors()).collect();
        let mut paths = paths.into_iter().filter(|path| path.starts_with(self.work) && path.exists());
        paths.try_for_each(|path| fs::File::open(path).and_then(|file| file.sync_all()).map_err(at(path)))
    }
}
