//! The files of a tree in memory, from which handouts and the grader's copies are made.

use std::{collections::BTreeMap, fs, path::Path};

use crate::{
    error::{Error, Result, at},
    labs::Labs,
    markers::{self, Marked, Markers, Region, helpers},
    tree,
};

/// Contents by path.
#[derive(Clone, Default)]
pub struct Snapshot {
    /// The files that are valid UTF-8.
    pub texts: BTreeMap<String, String>,
    binaries: BTreeMap<String, Vec<u8>>,
}

impl Snapshot {
    /// The working tree.
    pub fn of_tree() -> Result<Self> {
        Self::read(tree::root(), tree::files()?)
    }

    /// A commit of the repository in `repository`, or `None` if its history lacks the commit.
    pub fn of_commit(repository: &Path, commit: &str) -> Result<Option<Self>> {
        let Some(names) = tree::git(repository, &["ls-tree", "-rz", "--name-only", commit])? else { return Ok(None) };
        let scratch = tree::Scratch::claim("history")?;
        let directory = scratch.join("tree");
        unpack(repository, commit, &directory)?;
        let snapshot = Self::read(&directory, tree::names_in(&names))?;
        tree::remove(&directory).map(|()| Some(snapshot))
    }

    /// These files of the tree in `root`.
    pub fn read(root: &Path, names: Vec<String>) -> Result<Self> {
        let mut snapshot = Self::default();
        for name in names {
            match String::from_utf8(fs::read(root.join(&name)).map_err(at(root.join(&name)))?) {
                Ok(text) => drop(snapshot.texts.insert(name, text)),
                Err(binary) => drop(snapshot.binaries.insert(name, binary.into_bytes())),
            }
        }
        Ok(snapshot)
    }

    /// The paths of all files.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.texts.keys().chain(self.binaries.keys())
    }

    /// The text of a file that must exist.
    pub fn text(&self, name: &str) -> Result<&String> {
        self.texts.get(name).ok_or_else(|| at(name)(std::io::ErrorKind::NotFound.into()))
    }

    /// Replaces the text of a file that must exist.
    pub fn edit(&mut self, name: &str, change: impl FnOnce(&str) -> Result<String>) -> Result<()> {
        self.texts.insert(name.to_owned(), change(self.text(name)?)?);
        Ok(())
    }

    /// Keeps only the files whose paths `keep` accepts.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.texts.retain(|name, _| keep(name));
        self.binaries.retain(|name, _| keep(name));
    }

    /// Its guided projects, and their exercises.
    pub fn course(&self) -> Result<(Labs, Markers)> {
        let labs = Labs::parse(self.text("labs.toml")?)?;
        let markers = Markers::of(&labs, &self.texts)?;
        Ok((labs, markers))
    }

    /// A copy as a student has it: with the helper block of each file, and the exercises that `piece` replaces.
    pub fn filled<'a>(
        &self,
        markers: &Markers,
        helpers_of: impl Fn(&str) -> &'a str,
        piece: impl Fn(&Marked, &Region) -> Option<String>,
    ) -> Self {
        let mut copy = self.clone();
        for (name, file) in markers.names().zip(markers.files()) {
            let text = helpers::appended(file.with(|region| piece(file, region)), helpers_of(name));
            copy.texts.insert(name.to_owned(), text);
        }
        for (_, manifest) in copy.texts.iter_mut().filter(|(name, _)| name.ends_with("Cargo.toml")) {
            *manifest = markers::without_warnings(manifest);
        }
        // A pattern that lists every field on purpose must admit a student's.
        for (_, code) in copy.texts.iter_mut().filter(|(name, _)| name.starts_with("raft-core/")) {
            *code = code.replace("/* a student's fields */", "..");
        }
        copy
    }

    /// Makes `directory` hold exactly these files. Unchanged files keep their times, so cargo does not rebuild them.
    pub fn write(&self, directory: &Path) -> Result<()> {
        let texts = self.texts.iter().map(|(name, text)| (name, text.as_bytes()));
        tree::mirror(directory, texts.chain(self.binaries.iter().map(|(name, bytes)| (name, &bytes[..]))))
    }
}

/// Replaces `directory` with the files of a commit of the repository in `repository`.
pub fn unpack(repository: &Path, commit: &str, directory: &Path) -> Result<()> {
    tree::remove(directory)?;
    fs::create_dir(directory).map_err(at(directory))?;
    let mut unpack = tree::command("bash");
    unpack.args(["-o", "pipefail", "-c", r#"git -C "$1" archive "$2" | tar -x -C "$3""#, "unpack"]);
    if !unpack.arg(repository).arg(commit).arg(directory).status().map_err(at("bash"))?.success() {
        return Err(Error::Git(format!("cannot unpack commit {commit} into {}", directory.display())));
    }
    Ok(())
}
