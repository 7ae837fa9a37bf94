//! Finds the design track's solutions in an upload: by their paths, or else by the interface that they import.

use std::collections::BTreeSet;

use super::{Layout, copies::Candidate, file_name, files::Texts, suffixes};
use crate::{design::language::Language, grade::submission::words};

/// The crates beside a solution, which import its interface too.
const GIVEN_CRATES: [&str; 2] = ["interface/src/", "tests/src/"];

/// The most directories that are examined for one solution.
const MOST_COPIES: usize = 100;

/// Where a handout has the solution of a design project, in one language.
pub struct Slot {
    /// The Rust crate, as in `lab/design/raft/solution`. It identifies the solution in all languages.
    pub package: String,
    /// The project's directory, as in `raft`.
    pub project: String,
    /// The language, unless it is Rust.
    pub language: Option<Language>,
    /// The directory of the source files, with a final slash.
    pub directory: String,
    /// The file that every solution has, as in `lib.rs`.
    pub entry: String,
    /// What is handed out, by path below `directory`.
    pub starter: Texts,
}

impl Slot {
    /// The extension of its files, with the dot.
    pub fn extension(&self) -> &str {
        &self.entry[self.entry.rfind('.').unwrap_or_default()..]
    }

    /// The copies of this solution. With `is_only`, no other project is graded, so unidentified code must be for this one.
    pub fn candidates(&self, texts: &Texts, layout: &Layout, is_only: bool) -> Result<Vec<Candidate>, String> {
        let is_own = |path: &str| path.ends_with(self.extension()) && !layout.is_given(path);
        let own: Vec<(&String, &String)> = texts.iter().filter(|(path, _)| is_own(path)).collect();
        let has_entry = |directory: &str| texts.contains_key(&format!("{directory}{}", self.entry));
        let mut directories = BTreeSet::new();
        for (path, _) in &own {
            let directory = &path[..path.len() - file_name(path).len()];
            if (has_entry(directory) || self.tree_of(directory).is_some())
                && !suffixes(directory).any(|it| GIVEN_CRATES.contains(&it))
            {
                directories.insert(directory);
            }
        }
        if directories.len() > MOST_COPIES {
            return Err(format!("the upload has over {MOST_COPIES} directories with a solution; upload only one"));
        }
        // A top directory, or a package inside a solution, may have the project's name too.
        let is_around = |one: &str, other: &str| one.starts_with(other) || other.starts_with(one);
        let is_namesake =
            |it: &str| !has_entry(it) && directories.iter().any(|dir| has_entry(dir) && is_around(it, dir));
        let (mut copies, mut unidentified) = (Vec::new(), Vec::new());
        for &directory in directories.iter().filter(|it| !is_namesake(it)) {
            let tree = self.tree_of(directory);
            // A Rust solution in its place is taken whole, as the student's own tests take it.
            let is_whole = tree.is_some() && self.language.is_none();
            let others = directories.iter().filter(|it| !is_whole && it.len() > directory.len() && has_entry(it));
            let inside = own.iter().filter(|(path, _)| !others.clone().any(|other| path.starts_with(other)));
            let files: Texts = inside
                .filter_map(|(path, text)| Some((path.strip_prefix(directory)?.to_owned(), (*text).clone())))
                .collect();
            if !is_whole && !has_entry(directory) && !self.is_imported(&files) {
                continue;
            }
            let mut slots = layout.slots.iter().filter(|slot| slot.entry == self.entry);
            let by_path = slots.clone().find(|slot| slot.tree_of(directory).is_some());
            let by_import =
                || self.is_imported(&files).then_some(self).or_else(|| slots.find(|it| it.is_imported(&files)));
            match by_path.or_else(by_import) {
                Some(slot) if slot.package == self.package => copies.push(self.candidate(directory, tree, files)),
                None if is_only => unidentified.push(self.candidate(directory, None, files)),
                _ => {}
            }
        }
        Ok(if copies.is_empty() { unidentified } else { copies })
    }

    fn candidate(&self, directory: &str, tree: Option<&str>, mut files: Texts) -> Candidate {
        // A student who uploads only changed files relies on the rest of the starter. Its entry file passes no test,
        // and would conflict with a renamed one.
        for (name, code) in self.starter.iter().filter(|(name, _)| **name != self.entry) {
            files.entry(name.clone()).or_insert_with(|| code.clone());
        }
        Candidate {
            origin: format!("{directory}{}", self.entry),
            tree: tree.map(str::to_owned),
            is_untouched: files == self.starter,
            files: files.into_iter().map(|(name, code)| (format!("{}{name}", self.directory), code)).collect(),
        }
    }

    /// The directory above, if this one has the solution's path from the project's name on.
    fn tree_of<'a>(&self, directory: &'a str) -> Option<&'a str> {
        let paths = suffixes(&self.directory).filter(|path| path.split('/').any(|part| part == self.project));
        directory.strip_suffix(paths.into_iter().find(|path| suffixes(directory).any(|it| it == *path))?)
    }

    /// Whether the code names this project's interface, or declares its package.
    fn is_imported(&self, files: &Texts) -> bool {
        let interface = format!("{}_interface", self.project);
        files.values().flat_map(|code| code.lines()).any(|line| match line.split_whitespace().next() {
            Some("use" | "pub" | "impl") => words(line).any(|word| word == interface),
            Some("from" | "import") if !line.contains("tinykv") => false,
            Some("from" | "import" | "package") => words(line).any(|word| word == self.project),
            _ => false,
        })
    }
}
