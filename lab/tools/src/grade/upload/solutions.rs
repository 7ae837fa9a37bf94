//! Finds the design track's solutions in an upload: by their paths, or else by the interface that they import.

use std::collections::{BTreeMap, BTreeSet};

use super::{Layout, copies::Candidate, directories_of, files::Texts, suffixes};
use crate::{design::language::Language, grade::submission::words};

/// The crates beside a solution, which import its interface too.
const GIVEN_CRATES: [&str; 2] = ["interface/src/", "tests/src/"];

/// The most copies of one solution that are compared.
const MOST_COPIES: usize = 100;

/// Where a handout has the solution of a design project, in one language.
pub struct SolutionLayout {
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

impl SolutionLayout {
    /// The extension of its files, with the dot.
    pub fn extension(&self) -> &str {
        &self.entry[self.entry.rfind('.').unwrap_or_default()..]
    }

    /// The copies of this solution. With `is_only`, no other project is graded, so unidentified code must be for this one.
    pub fn candidates(&self, texts: &Texts, layout: &Layout, is_only: bool) -> Result<Vec<Candidate>, String> {
        let own = self.own_files(texts, layout);
        let has_entry = |directory: &str| texts.contains_key(&format!("{directory}{}", self.entry));
        let mut directories = BTreeSet::from_iter(own.keys().filter_map(|path| directories_of(path).next()));
        directories.retain(|it| {
            (has_entry(it) || self.tree_of(it).is_some()) && !suffixes(it).any(|it| GIVEN_CRATES.contains(&it))
        });
        let roots = BTreeSet::from_iter(directories.iter().copied().filter(|it| has_entry(it)));
        let root_of = |path| directories_of(path).find(|it| roots.contains(it));
        // A top directory, or a package inside a solution, may have the project's name too.
        let overlaps_a_solution =
            |it| root_of(it).is_some() || roots.range(it..).next().is_some_and(|root| root.starts_with(it));
        let own = BTreeMap::from_iter(own.into_iter().map(|(path, text)| (path, (text, root_of(path)))));
        let (mut copies, mut unidentified) = (Vec::new(), Vec::new());
        for directory in directories.into_iter().filter(|it| has_entry(it) || !overlaps_a_solution(*it)) {
            let tree = self.tree_of(directory);
            // A Rust solution in its place is taken whole, as the student's own tests take it.
            let is_whole = tree.is_some() && self.language.is_none();
            let inside = own.range(directory..).map_while(|(path, file)| Some((path.strip_prefix(directory)?, file)));
            let files: Texts = inside
                .filter(|(_, (_, root))| is_whole || root.is_none_or(|it| it == directory))
                .map(|(name, (text, _))| (name.to_owned(), (*text).to_owned()))
                .collect();
            if !is_whole && !has_entry(directory) && !self.is_imported(&files) {
                continue;
            }
            let mut solutions = layout.solutions.iter().filter(|solution| solution.entry == self.entry);
            let by_path = solutions.clone().find(|solution| solution.tree_of(directory).is_some());
            let by_import =
                || self.is_imported(&files).then_some(self).or_else(|| solutions.find(|it| it.is_imported(&files)));
            match by_path.or_else(by_import) {
                Some(solution) if solution.package == self.package => {
                    copies.push(self.candidate(directory, tree, files))
                }
                None if is_only && unidentified.len() < MOST_COPIES => {
                    unidentified.push(self.candidate(directory, None, files))
                }
                _ => {}
            }
            if copies.len() > MOST_COPIES {
                return Err(format!("the upload has over {MOST_COPIES} directories with a solution; upload only one"));
            }
        }
        Ok(if copies.is_empty() { unidentified } else { copies })
    }

    /// The files in this language that are not given code. A solution's directory may have the name of a given one,
    /// such as `raftstore/src`, so only the path below it counts.
    fn own_files<'a>(&self, texts: &'a Texts, layout: &Layout) -> BTreeMap<&'a str, &'a str> {
        let files = texts.iter().filter(|(path, _)| path.ends_with(self.extension()));
        let files = files.map(|(path, text)| (path.as_str(), text.as_str()));
        let entry = |directory: &str| format!("{directory}{}", self.entry);
        let root_of = |path| directories_of(path).find(|it| texts.contains_key(&entry(it)));
        let is_own = |root: &str, code| match layout.given_path(&entry(root)) {
            // Only the given crates in `lab` import an interface.
            Some(given) => self.language.is_none() && !given.starts_with("lab/") && self.is_imported_by(code),
            None => true,
        };
        let roots =
            BTreeSet::from_iter(files.clone().filter_map(|(path, code)| root_of(path).filter(|it| is_own(it, code))));
        let start = |path| root_of(path).filter(|it| roots.contains(it)).map_or(0, str::len);
        files.filter(|(path, _)| layout.given_path(&path[start(*path)..]).is_none()).collect()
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

    fn is_imported(&self, files: &Texts) -> bool {
        files.values().any(|code| self.is_imported_by(code))
    }

    /// Whether the code names this project's interface, or declares its package.
    fn is_imported_by(&self, code: &str) -> bool {
        let interface = format!("{}_interface", self.project);
        code.lines().any(|line| match line.split_whitespace().next() {
            Some("use" | "pub" | "impl") => words(line).any(|word| word == interface),
            Some("from" | "import") if !line.contains("tinykv") => false,
            Some("from" | "import" | "package") => words(line).any(|word| word == self.project),
            _ => false,
        })
    }
}
