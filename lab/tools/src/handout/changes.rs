//! Which earlier projects a release of the handout can break: those that compile a file which it has changed.
//!
//! The new exercises, the lab's tools and data files do not count: `make check-blanks` runs the earlier projects without
//! those exercises, and the last release of a check runs every project.

use std::{collections::BTreeSet, path::Path};

use crate::{
    error::{Error, Result, at},
    labs::Project,
    snapshot::Snapshot,
    tree,
};

/// The files that an upgrade has added, changed or removed.
pub(super) struct Changes(BTreeSet<String>);

impl Changes {
    /// Runs `upgrade` on the tree in `work`.
    pub(super) fn during(work: &Path, upgrade: impl FnOnce() -> Result<()>) -> Result<Self> {
        let read = || Snapshot::read(work, tree::walk(work)?).map(|files| files.texts);
        let before = read()?;
        upgrade()?;
        let after = read()?;
        let names = before.keys().chain(after.keys());
        Ok(Self(names.filter(|name| before.get(*name) != after.get(*name)).cloned().collect()))
    }

    /// Whether the graded tests of a project compile one of these files.
    pub(super) fn affect(&self, project: &Project, work: &Path) -> Result<bool> {
        let arguments = project.cargo.windows(2).chain(project.cluster.windows(2));
        let packages = Vec::from_iter(arguments.filter(|pair| pair[0] == "-p").flatten());
        let mut cargo = tree::cargo();
        cargo.current_dir(work).args(["tree", "--locked", "--prefix", "depth"]).args(packages);
        let output = cargo.output().map_err(at("cargo"))?;
        if !output.status.success() {
            return Err(Error::TestsFailed(format!("cargo tree failed:\n{}", String::from_utf8_lossy(&output.stderr))));
        }
        Ok(self.reach(&String::from_utf8_lossy(&output.stdout), &work.canonicalize().map_err(at(work))?))
    }

    /// `listing` has a line for each package: its depth, its name and version, and a local one's directory.
    fn reach(&self, listing: &str, work: &Path) -> bool {
        let root = format!("({}/", work.display());
        let mut inputs = vec!["Cargo.".to_owned(), ".cargo/".to_owned()];
        for line in listing.lines() {
            let Some((directory, _)) = line.split_once(&root).and_then(|(_, rest)| rest.split_once(')')) else {
                continue;
            };
            let tests = line.starts_with('0').then_some("tests/");
            inputs.extend(
                ["src/", "build.rs", "Cargo.toml"].into_iter().chain(tests).map(|it| format!("{directory}/{it}")),
            );
        }
        !listing.contains(&root) || self.0.iter().any(|name| inputs.iter().any(|input| name.starts_with(input)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_is_affected_by_its_sources_its_dependencies_and_its_own_tests() {
        let listing = "0raftstore v1.0.0 (/w/raftstore)\n1bytes v1.0.0\n1storage v1.0.0 (/w/storage) (*)\n";
        let affects = |name: &str, work: &str| Changes([name.to_owned()].into()).reach(listing, Path::new(work));
        for name in
            ["raftstore/src/a.rs", "raftstore/tests/a.rs", "storage/src/a.rs", "storage/Cargo.toml", "Cargo.lock"]
        {
            assert!(affects(name, "/w"), "{name}");
        }
        for name in ["storage/tests/a.rs", "storage/coprocessor/src/a.rs", "scheduler/src/a.rs", "docs/a.md"] {
            assert!(!affects(name, "/w"), "{name}");
        }
        assert!(affects("docs/a.md", "/elsewhere"), "the listing is not understood");
    }
}
