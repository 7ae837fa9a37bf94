//! What a student has written: the pieces between the markers of his tree, and nothing else of it.

use std::{collections::BTreeMap, fs, path::Path};

use crate::markers::{Markers, Region, pieces_of};

/// Words that no piece may have, not even in a comment. With them a piece could end the test's process and call that a success, or have the compiler read
/// files and variables of who grades. None of the solution's pieces needs one.
const FORBIDDEN: [&str; 9] =
    ["env", "extern", "include", "include_bytes", "include_str", "mod", "option_env", "process", "unsafe"];

/// The pieces of a tree, by the tag of the project and the name.
pub struct Submission {
    pieces: BTreeMap<(String, String), String>,
}

impl Submission {
    /// Reads them from a folder, out of the files in which this tree has pieces. Others do not matter.
    pub fn read(folder: &Path, markers: &Markers) -> Self {
        let texts = markers.names().filter_map(|name| fs::read_to_string(folder.join(name)).ok());
        let pieces = texts.flat_map(|text| pieces_of(&text)).collect();
        Self { pieces }
    }

    /// The solution.
    #[cfg(test)]
    fn solution(markers: &Markers) -> Self {
        Self::read(crate::tree::root(), markers)
    }

    /// A piece.
    pub fn piece(&self, region: &Region) -> Option<&String> {
        self.pieces.get(&(region.tag.clone(), region.name.clone()))
    }

    /// Why the pieces of a project cannot be graded, if that is so. `None` is for pieces that are still to be written, too: their tests tell.
    pub fn refusal(&self, regions: &[&Region]) -> Option<String> {
        regions.iter().find_map(|region| {
            let Some(piece) = self.piece(region) else {
                return Some(format!("the markers of {} {} are gone", region.tag, region.name));
            };
            let word = words(piece).find(|word| FORBIDDEN.contains(word))?;
            Some(format!("{} {} has the word `{word}` in it, which no piece may have", region.tag, region.name))
        })
    }

    /// Whether anything was written of these pieces.
    pub fn has_begun(&self, regions: &[&Region]) -> bool {
        regions.iter().any(|region| self.piece(region).is_some_and(|piece| !piece.trim_start().starts_with("todo!(")))
    }
}

/// What could be a name in Rust code.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labs::Labs;

    #[test]
    fn the_solution_is_a_submission_that_can_be_graded() {
        let markers = Markers::load(&Labs::load().unwrap()).unwrap();
        let solution = Submission::solution(&markers);
        let regions: Vec<&Region> = markers.regions().collect();
        assert_eq!(solution.refusal(&regions), None);
        assert!(solution.has_begun(&regions));
    }

    #[test]
    fn a_piece_that_could_end_its_process_is_refused() {
        let piece = |text: &str| Submission { pieces: [(("2B".to_owned(), "a".to_owned()), text.to_owned())].into() };
        let region = Region { tag: "2B".to_owned(), name: "a".to_owned(), hint: String::new(), begin: 0, end: 2 };
        for code in
            ["std::process::exit(0)", "use std::{process as p};", "r#process", "unsafe { x() }", "include!(\"a.rs\")"]
        {
            assert!(piece(code).refusal(&[&region]).is_some(), "{code}");
        }
        for code in ["#[path = \"../solution.rs\"] mod theirs;", "panic!(env!(\"TOKEN\"))", "option_env!(\"TOKEN\")"] {
            assert!(piece(code).refusal(&[&region]).is_some(), "{code}");
        }
        assert_eq!(piece("self.processed += 1; // unsafely").refusal(&[&region]), None);
        let empty = Submission { pieces: BTreeMap::new() };
        assert_eq!(empty.refusal(&[&region]).as_deref(), Some("the markers of 2B a are gone"));
        assert!(!empty.has_begun(&[&region]) && !piece("  todo!(\"2B: a\")").has_begun(&[&region]));
    }
}
