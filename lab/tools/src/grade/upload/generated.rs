//! Recognises the directories that tools have filled, by their names or by the files in and beside them.
//!
//! An archive may list such a file after the directory's other entries, so an earlier decision can turn out wrong.

use std::collections::BTreeSet;

use super::{Layout, directories_of, file_name};

/// Directories that tools fill. Hidden ones, such as `.git`, are skipped too.
const NAMES: [&str; 5] = ["__MACOSX", "__pycache__", "node_modules", "site-packages", "venv"];

/// The parts of a Python virtual environment, which may share its directory with a solution.
const ENVIRONMENT: [&str; 6] = ["Lib", "Scripts", "bin", "include", "lib", "lib64"];

/// What is known about the directories of an upload. Each path has a final slash.
#[derive(Default)]
pub struct Generated {
    /// Those that a tool has marked as its own.
    marked: BTreeSet<String>,
    /// Those named `target` that are a student's modules.
    modules: BTreeSet<String>,
    /// Those named `target` of which an entry was skipped.
    builds: BTreeSet<String>,
}

impl Generated {
    /// Learns from an entry of the upload, and returns whether to skip it.
    pub fn skips(&mut self, path: &str, layout: &Layout) -> bool {
        let name = file_name(path);
        let directory = &path[..path.len() - name.len()];
        let is_target = |directory: &str| file_name(directory.trim_end_matches('/')) == "target";
        if [".cargo-checksum.json", "CACHEDIR.TAG"].contains(&name) && !directory.is_empty() {
            self.marked.insert(directory.to_owned());
        } else if name == "pyvenv.cfg" {
            self.marked.extend(ENVIRONMENT.map(|part| format!("{directory}{part}/")));
        } else if name == "target.rs" || layout.solutions.iter().any(|it| it.entry == name) {
            self.modules.insert(format!("{directory}target/"));
        }
        let has_name = path.split('/').any(|part| part.starts_with('.') || NAMES.contains(&part));
        if has_name || format!("/{path}/").contains("/lab/kept/") || self.is_marked(&format!("{path}/")) {
            return true;
        }
        // A build has source files only in its subdirectories.
        if is_target(directory) && layout.is_source(name) {
            self.modules.insert(directory.to_owned());
        }
        let is_build = |it: &&str| is_target(it) && !self.modules.contains(*it) && !it.contains("solution/src/");
        let build = directories_of(path).find(is_build);
        self.builds.extend(build.map(str::to_owned));
        build.is_some()
    }

    /// Whether `text` starts with a directory that a tool has marked.
    pub fn is_marked(&self, text: &str) -> bool {
        directories_of(text).any(|directory| self.marked.contains(directory))
    }

    /// Whether a module was at first taken for a build.
    pub fn has_skipped_a_module(&self) -> bool {
        self.builds.intersection(&self.modules).any(|it| !self.is_marked(it))
    }
}
