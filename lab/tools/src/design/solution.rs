//! A solution of a design project: the Rust files under its crate's `src`, and nothing else of a submission.
//!
//! Invariant: code that passes [`Solution::rejection`] can reach neither the grader's files nor another node's memory.

use std::{collections::BTreeMap, fs, path::Path};

use crate::{
    error::{Result, at},
    grade::submission::decode,
    markers::tokens,
    tree,
};

/// The identifiers that a solution must not contain, and what each would allow.
const FORBIDDEN: [(&[&str], &str); 4] = [
    (&["env", "include", "include_bytes", "include_str", "option_env", "path"], "read the grader's files or variables"),
    (&["extern", "global_asm", "macro_export", "process", "unsafe"], "tamper with the tests"),
    (&["fs", "static", "thread_local"], "keep state across a crash or share it between nodes"),
    (&["thread"], "make a run nondeterministic"),
];

/// The most that a solution can have. A reference solution has about ten files of under 20 KiB each.
const MOST_FILES: usize = 200;
const LARGEST_FILE: u64 = 1 << 20;

/// Source code by path, relative to the crate, as in `src/lib.rs`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Solution(pub BTreeMap<String, String>);

impl Solution {
    /// Reads the crate `package` of the tree at `root`. The error tells the student why that is not possible.
    pub fn read(root: &Path, package: &str) -> std::result::Result<Self, String> {
        let directory = root.canonicalize().map_err(|error| error.to_string())?.join(package);
        // A symbolic link could lead to the reference solution.
        if directory.join("src").canonicalize().ok() != Some(directory.join("src")) {
            return Err(format!("{package}/src is missing, or is reached through a symbolic link"));
        }
        let (mut solution, mut waiting) = (Self::default(), vec!["src".to_owned()]);
        while let Some(name) = waiting.pop() {
            let failed = |error: std::io::Error| format!("{package}/{name} cannot be read: {error}");
            let metadata = fs::symlink_metadata(directory.join(&name)).map_err(failed)?;
            // No module is in a directory with a dot, whose name could collide with a file of the reference solution.
            if metadata.is_dir() && !name.contains('.') {
                for entry in fs::read_dir(directory.join(&name)).map_err(failed)? {
                    waiting.push(format!("{name}/{}", entry.map_err(failed)?.file_name().to_string_lossy()));
                }
            } else if name.ends_with(".rs") && !name.contains("/.") {
                if !metadata.is_file() || metadata.len() > LARGEST_FILE || solution.0.len() == MOST_FILES {
                    return Err(format!("{package}/{name}: submit at most {MOST_FILES} regular files of up to 1 MiB"));
                }
                solution.0.insert(name.clone(), decode(&fs::read(directory.join(&name)).map_err(failed)?));
            }
        }
        Ok(solution)
    }

    /// The same without the student's own tests. A [rejection](Self::rejection) is an error too.
    pub fn accept(root: &Path, package: &str) -> std::result::Result<Self, String> {
        let solution = Self::read(root, package)?.without_tests();
        solution.rejection().map_or(Ok(solution), |reason| Err(format!("{package}/{reason}")))
    }

    /// The graded tests never compile the crate's own, so those need not follow the rules.
    fn without_tests(mut self) -> Self {
        let mut modules = Vec::new();
        for (name, code) in &mut self.0 {
            let (rest, names) = tokens::without_tests(code);
            let parent = ["/lib.rs", "/mod.rs", ".rs"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name);
            modules.extend(names.iter().flat_map(|it| [format!("{parent}/{it}.rs"), format!("{parent}/{it}/")]));
            *code = rest;
        }
        self.0.retain(|name, _| !modules.iter().any(|module| name.starts_with(module)));
        self
    }

    /// What the crate `package` holds in a handout.
    #[cfg(feature = "full")]
    pub fn starter(package: &str) -> Result<Self> {
        let file = tree::root().join(package).with_file_name("starter.rs");
        Ok(Self([("src/lib.rs".to_owned(), fs::read_to_string(&file).map_err(at(file))?)].into()))
    }

    /// Why the grader does not run this code, if it does not.
    pub fn rejection(&self) -> Option<String> {
        if !self.0.contains_key("src/lib.rs") {
            return Some("src/lib.rs is missing".to_owned());
        }
        self.0.iter().find_map(|(name, code)| match tokens::identifiers(code) {
            Err(line) => Some(format!("{name}:{line}: a bracket, string or comment is not closed")),
            Ok(identifiers) => identifiers.iter().find_map(|tokens::Identifier { word, line, .. }| {
                let (_, danger) = FORBIDDEN.iter().find(|(words, _)| words.contains(&word.as_str()))?;
                Some(format!(
                    "{name}:{line}: forbidden identifier `{word}`, with which code could {danger}; rename or remove it"
                ))
            }),
        })
    }

    /// Replaces the source code of the crate in `directory`.
    pub fn write(&self, directory: &Path) -> Result<()> {
        tree::remove(&directory.join("src"))?;
        self.0.iter().try_for_each(|(name, code)| tree::write(&directory.join(name), code))
    }
}
