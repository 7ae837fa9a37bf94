//! Reads the source code at the location of a panic, in the tree whose tests ran.
//!
//! Invariant: only test code that students have is ever returned. A location comes from a test's output, which a
//! submission can forge, and the grader's tree holds the solutions of all other projects.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{
    labs::Labs,
    markers::{Region, regions_in},
};

/// Directories whose tests are part of a solution.
const SOLUTIONS: [&str; 2] = ["solution", "plain"];

/// A position in a source file. Lines and columns start at 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The path from the top of the tree.
    pub file: String,
    /// The line.
    pub line: usize,
    /// The column in characters, or 1 if it is not known.
    pub column: usize,
}

impl Location {
    /// Parses `FILE:LINE` or `FILE:LINE:COLUMN`.
    pub fn parse(text: &str) -> Option<Self> {
        let (file, position) = text.split_once(".rs:")?;
        let (line, column) = position.split_once(':').unwrap_or((position, "1"));
        Some(Self { file: format!("{file}.rs"), line: line.parse().ok()?, column: column.parse().ok()? })
    }
}

/// The source files of a tree. The default has none.
#[derive(Default)]
pub struct Sources {
    tree: Option<PathBuf>,
    /// Parts of the paths that the handout leaves out.
    withheld: Vec<String>,
}

impl Sources {
    /// The files below `tree`.
    pub fn of(tree: &Path) -> Self {
        // Without labs.toml nothing is known to be safe to show.
        Labs::load().map_or_else(|_| Self::default(), |labs| Self::new(tree, labs.handout.files))
    }

    pub(super) fn new(tree: &Path, withheld: Vec<String>) -> Self {
        Self { tree: Some(tree.to_owned()), withheld }
    }

    /// The text of a file, unless its path leaves the tree. It may contain solutions.
    pub(super) fn read(&self, file: &str) -> Option<String> {
        fs::read_to_string(self.tree.as_ref().filter(|_| crate::tree::is_inside(file))?.join(file)).ok()
    }

    /// The exercise that contains a location, as in `2B peer::persist`.
    pub fn exercise_at(&self, location: &Location) -> Option<String> {
        let contains =
            |region: &Region| region.is_exercise() && (region.begin + 1..=region.end).contains(&location.line);
        let region = regions_in(&self.read(&location.file)?).into_iter().find(contains)?;
        Some(format!("{} {}", region.tag, region.name))
    }

    /// The test code before a location in its line, and from the location on.
    pub fn test_code_at(&self, location: &Location) -> Option<(String, String)> {
        // Normalised, so that doubled slashes and dots cannot disguise a withheld path.
        let parts: Vec<&str> = location.file.split('/').filter(|part| !["", "."].contains(part)).collect();
        let path = parts.join("/");
        let is_withheld = self.withheld.iter().any(|part| path.contains(part));
        if is_withheld || parts.iter().any(|part| SOLUTIONS.contains(part)) {
            return None;
        }
        let text = self.read(&location.file)?;
        let lines: Vec<&str> = text.lines().collect();
        let (earlier, rest) = lines.split_at_checked(location.line.checked_sub(1)?)?;
        let is_test = parts.iter().any(|part| ["tests", "tests.rs"].contains(part)) || earlier.contains(&"mod tests {");
        let precedes_exercise = regions_in(&text).iter().any(|region| region.end >= earlier.len());
        if !is_test || precedes_exercise {
            return None;
        }
        let (column, _) = rest.first()?.char_indices().nth(location.column.checked_sub(1)?)?;
        let mut before = rest.join("\n");
        let after = before.split_off(column);
        Some((before, after))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree;

    /// The location of the first line of a file that contains `text`.
    fn find(file: &str, text: &str) -> Location {
        let source = fs::read_to_string(tree::root().join(file)).unwrap();
        let line = source.lines().position(|line| line.contains(text)).unwrap();
        Location { file: file.to_owned(), line: line + 1, column: 1 }
    }

    #[test]
    fn only_test_code_that_students_have_is_shown() {
        let (sources, file) = (Sources::of(tree::root()), "raftstore/src/epoch.rs");
        let test = find("raftstore/src/epoch/tests.rs", "fn each_row_compares_its_parts_both_ways_2b");
        let (before, after) = sources.test_code_at(&Location { column: 4, ..test.clone() }).unwrap();
        assert!(before == "fn " && after.starts_with("each_row"), "{before}|{after}");

        let marker = find(file, "2B epoch::check");
        let solution = Location { line: marker.line + 1, ..marker };
        assert_eq!(sources.exercise_at(&solution).as_deref(), Some("2B epoch::check"));
        assert_eq!((sources.test_code_at(&solution), sources.exercise_at(&test)), (None, None));

        let absolute = tree::root().join(&test.file).display().to_string();
        for file in [absolute, format!("tests/../{}", test.file)] {
            assert_eq!(sources.test_code_at(&Location { file, ..test.clone() }), None);
        }
        let withholding = Sources::new(tree::root(), vec!["src/epoch.rs".to_owned()]);
        let disguised = Location { file: "raftstore/src//./epoch.rs".to_owned(), ..test.clone() };
        assert_eq!(withholding.test_code_at(&disguised), None);
        for (line, column) in [(0, 1), (1 << 30, 1), (test.line, 0), (test.line, 1 << 30)] {
            assert_eq!(sources.test_code_at(&Location { line, column, ..test.clone() }), None);
        }
    }
}
