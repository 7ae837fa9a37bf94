//! The languages other than Rust: each is a directory in `lab/design/languages` with a `language.toml`.

use std::{collections::BTreeMap, fs};

use serde::Deserialize;

use super::DIRECTORY;
use crate::{
    error::{Error, Result, at},
    tree,
};

/// A `language.toml`. Its commands run in the top directory of the language's handout.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Language {
    /// The name of its directory, as in `go`.
    #[serde(skip)]
    pub name: String,
    /// As in `Go`.
    pub title: String,
    /// The extension of its source files, without the dot.
    pub extension: String,
    /// The command that compiles a solution, or nothing. See [`expand`].
    #[serde(default)]
    pub build: Vec<String>,
    /// The command that starts a solution. See [`expand`].
    pub run: Vec<String>,
    /// What the commands need in the sandbox.
    pub grading: Grading,
}

/// How the grader provides a toolchain in the sandbox.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Grading {
    /// A command that prints the toolchain's executable, and then the directories that it reads, one path per line.
    pub locate: Vec<String>,
    /// The names of subdirectories that a copy of the toolchain does not need.
    #[serde(default)]
    pub omit: Vec<String>,
    /// The environment. `{toolchain}` is the first of the directories, and `{cache}` is for the compiler's cache.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
}

impl Language {
    /// The languages of this tree, by name. A handout has none.
    pub fn all() -> Result<Vec<Self>> {
        let (directory, mut languages) = (tree::root().join(DIRECTORY).join("languages"), Vec::new());
        if !directory.exists() {
            return Ok(languages);
        }
        for entry in fs::read_dir(&directory).map_err(at(&directory))? {
            let name = entry.map_err(at(&directory))?.file_name().to_string_lossy().into_owned();
            let file = format!("{DIRECTORY}languages/{name}/language.toml");
            if tree::root().join(&file).exists() {
                let language = Self { name, ..tree::read_toml(&file)? };
                if language.run.is_empty() || language.grading.locate.is_empty() {
                    return Err(Error::Usage(format!("{file}: `run` and `locate` must each name a command")));
                }
                languages.push(language);
            }
        }
        languages.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(languages)
    }

    /// The language that `LANGUAGE` names, or `None` for Rust.
    pub fn named(name: &str) -> Result<Option<Self>> {
        if name.eq_ignore_ascii_case("rust") {
            return Ok(None);
        }
        let all = Self::all()?;
        let others: String = all.iter().map(|it| format!(", {}", it.name)).collect();
        let unknown = || Error::Usage(format!("unknown language `{name}`; valid languages: rust{others}"));
        all.into_iter().find(|it| it.name.eq_ignore_ascii_case(name)).map(Some).ok_or_else(unknown)
    }

    /// Its directory relative to the root of the tree, with a trailing slash.
    pub fn directory(&self) -> String {
        format!("{DIRECTORY}languages/{}/", self.name)
    }
}

/// The directory with the student's code for the project `id`, or `None` if the project needs Rust.
pub(crate) fn solution_directory(id: &str) -> Option<&'static str> {
    match id {
        "design-rpc" => Some("rpc"),
        "design-raft" | "design-mixed" => Some("raft"),
        _ => None,
    }
}

/// Replaces `{project}` in a command with a [`solution_directory`], and `{out}` with a writable directory.
pub(crate) fn expand(command: &[String], project: &str, out: &str) -> Vec<String> {
    command.iter().map(|word| word.replace("{project}", project).replace("{out}", out)).collect()
}
