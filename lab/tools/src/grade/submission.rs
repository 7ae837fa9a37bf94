//! What a student has written: the exercises, helper blocks and added imports of their tree, and nothing else of it.

use std::{collections::BTreeMap, fs, path::Path};

use proc_macro2::TokenStream;

#[cfg(feature = "guided")]
use super::scope::Scope;
#[cfg(feature = "guided")]
use crate::markers::imports::Import;
use crate::markers::{Markers, Region, helpers, pieces_of};

/// Words that no piece may have outside of its comments. With them a piece could end the test's process and call that a success, or have the compiler read
/// files and variables of who grades. None of the solution's pieces needs one.
pub const FORBIDDEN: [&str; 11] = [
    "env",
    "extern",
    "global_asm",
    "include",
    "include_bytes",
    "include_str",
    "macro_export",
    "mod",
    "option_env",
    "process",
    "unsafe",
];

/// Macros that tests rely on. A helper block may call them, but not define or import these names: the tests in its file
/// would see them.
pub const TEST_MACROS: [&str; 6] = ["assert", "assert_eq", "assert_ne", "matches", "panic", "unreachable"];

/// Bytes of a file with pieces, at the most.
const LARGEST: u64 = 1 << 20;

/// Directories with pieces that earlier handouts had elsewhere: today's path, then the earlier one.
const MOVED: [(&str, &str); 1] = [("storage/coprocessor/", "coprocessor/")];

/// The pieces of a tree, by the tag of the project and the name.
#[derive(Default)]
pub struct Submission {
    pieces: BTreeMap<(String, String), String>,
    /// The code of the helper blocks, by file.
    helpers: BTreeMap<String, String>,
    /// The graded imports that were added outside them, by file.
    #[cfg(feature = "guided")]
    imports: BTreeMap<String, Vec<Import>>,
}

impl Submission {
    /// Reads them from a folder, out of the files in which this tree has pieces. Others do not matter.
    #[cfg(feature = "guided")]
    pub fn read(folder: &Path, markers: &Markers) -> Self {
        let mut submission = Self::read_files(folder, markers.names());
        for (name, given) in markers.names().zip(markers.files()) {
            let Some(text) = marked_file(folder, name) else { continue };
            let scope = Scope::of(&given.text);
            let graded = scope.added(&text).into_iter().filter(|(_, objection)| objection.is_none());
            submission.imports.insert(name.to_owned(), graded.map(|(import, _)| import).collect());
            submission.helpers.insert(name.to_owned(), scope.helpers(&text).0);
        }
        submission
    }

    /// Reads only the exercises and helper blocks, of the files with these names.
    pub fn read_files<'a>(folder: &Path, names: impl Iterator<Item = &'a str>) -> Self {
        let mut submission = Self::default();
        for name in names {
            let Some(text) = marked_file(folder, name) else {
                continue;
            };
            submission.pieces.extend(pieces_of(&text));
            submission.helpers.insert(name.to_owned(), helpers::code_of(&text));
        }
        submission
    }

    /// The helper blocks by file, in the distinct versions that the grader tries with the `taken` exercises until one
    /// compiles. Each has fewer of the added imports, because an import may name something that the grader does not
    /// have, such as a helper in an ungraded file, or an item of an earlier handout.
    #[cfg(feature = "guided")]
    pub fn helper_versions(&self, taken: &[&Region]) -> Vec<BTreeMap<&str, String>> {
        let code = taken.iter().filter_map(|region| self.piece(region)).chain(self.helpers.values());
        let mentioned: std::collections::BTreeSet<&str> = code.flat_map(|code| words(code)).collect();
        let is_needed =
            |import: &Import| import.in_std().is_some() || import.is_named() && mentioned.contains(import.name());
        let version = |keep: &dyn Fn(&Import) -> bool| {
            let blocks = self.helpers.iter().map(|(name, block)| {
                let imports = self.imports.get(name).into_iter().flatten().filter(|import| keep(import));
                (name.as_str(), imports.fold(block.clone(), |block, import| block + &format!("{import}\n")))
            });
            blocks.collect()
        };
        let mut versions = vec![
            version(&|_| true),
            version(&|import| is_needed(import) || !import.is_named()),
            version(&is_needed),
            version(&|import| import.in_std().is_some()),
            version(&|_| false),
        ];
        versions.dedup();
        versions
    }

    /// The solution.
    #[cfg(test)]
    fn solution(markers: &Markers) -> Self {
        Self::read(crate::tree::root(), markers)
    }

    /// A piece.
    pub fn piece(&self, region: &Region) -> Option<&String> {
        region.names().find_map(|name| self.pieces.get(&(region.tag.clone(), name.clone())))
    }

    /// Sets the code of an exercise that the submission lacks.
    #[cfg(feature = "full")]
    pub fn supply(&mut self, region: &Region, code: String) {
        if self.piece(region).is_none() {
            self.pieces.insert((region.tag.clone(), region.name.clone()), code);
        }
    }

    /// Why the pieces of a project cannot be graded, if that is so. `None` is for pieces that are still to be written, too: their tests tell.
    pub fn refusal(&self, regions: &[&Region]) -> Option<String> {
        let in_exercises = regions.iter().find_map(|region| {
            let place = format!("exercise {} {}", region.tag, region.name);
            let Some(piece) = self.piece(region) else {
                return Some(format!("the markers of {place} are missing or invalid"));
            };
            checked(piece, &place).err()
        });
        // Every project is compiled with all helper blocks, because an exercise may call a helper in another file.
        in_exercises.or_else(|| self.helpers.iter().find_map(|(name, code)| check_helpers(name, code).err()))
    }

    /// Whether anything was written of these pieces.
    pub fn has_begun(&self, regions: &[&Region]) -> bool {
        regions.iter().any(|region| self.piece(region).is_some_and(|piece| !piece.trim_start().starts_with("todo!(")))
    }
}

/// The tokens of a student's code as text, or why the code is rejected.
fn checked(code: &str, place: &str) -> Result<String, String> {
    // A string or bracket that stays open would take in the solution's next exercises, and the compiler would show them.
    let unclosed = |_| format!("a bracket, string or comment in {place} is not closed before its end marker");
    let tokens = code.parse::<TokenStream>().map_err(unclosed)?.to_string();
    let forbidden = words(&tokens).find(|word| FORBIDDEN.contains(word));
    let rejection = forbidden.map(|word| format!("{place} contains the forbidden word `{word}`"));
    rejection.map_or(Ok(tokens), Err)
}

fn check_helpers(file: &str, code: &str) -> Result<(), String> {
    let place = format!("the helper block of {file}");
    let tokens = checked(code, &place)?.replace(" !", "!");
    let mut names =
        tokens.split(|c: char| !c.is_alphanumeric() && !"_!".contains(c)).map(|word| word.rsplit('!').next());
    let shadowed = names.find_map(|name| name.filter(|name| TEST_MACROS.contains(name)));
    shadowed.map_or(Ok(()), |name| Err(format!("{place} uses the name `{name}` other than to call that macro")))
}

/// A submission's file with exercises, which an earlier handout may have had elsewhere.
pub fn marked_file(folder: &Path, name: &str) -> Option<String> {
    own_file(folder, name).or_else(|| own_file(folder, &earlier_path(name)?))
}

fn earlier_path(name: &str) -> Option<String> {
    MOVED.iter().find_map(|(today, earlier)| Some(format!("{earlier}{}", name.strip_prefix(today)?)))
}

/// A plain file of a submission. A link could lead to the solution, or to a device that never ends.
pub fn own_file(folder: &Path, name: &str) -> Option<String> {
    let path = folder.canonicalize().ok()?.join(name);
    let is_plain =
        path.canonicalize().ok()? == path && path.metadata().is_ok_and(|it| it.is_file() && it.len() <= LARGEST);
    is_plain.then(|| fs::read_to_string(path).ok())?
}

/// What could be a name in Rust code.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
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
    fn a_submission_with_the_directories_of_an_earlier_handout_is_read() {
        let markers = Markers::load(&Labs::load().unwrap()).unwrap();
        let submission = crate::tree::target().join("earlier-submission");
        for name in markers.names() {
            let earlier = submission.join(name.replace("storage/coprocessor/", "coprocessor/"));
            fs::create_dir_all(earlier.parent().unwrap()).unwrap();
            fs::copy(crate::tree::root().join(name), earlier).unwrap();
        }
        assert!(submission.join("coprocessor").is_dir());
        assert_eq!(Submission::read(&submission, &markers).pieces, Submission::solution(&markers).pieces);
    }

    #[test]
    fn links_to_the_solution_are_not_followed() {
        let (folder, name) = (crate::tree::target().join("linked-submission"), "raft-core/src/election.rs");
        fs::create_dir_all(&folder).unwrap();
        if !folder.join("raft-core").is_symlink() {
            std::os::unix::fs::symlink(crate::tree::root().join("raft-core"), folder.join("raft-core")).unwrap();
        }
        assert!(own_file(crate::tree::root(), name).is_some() && folder.join(name).is_file());
        assert_eq!(own_file(&folder, name), None);
    }

    #[test]
    fn a_piece_that_could_end_its_process_is_refused() {
        let piece = |text: &str| Submission {
            pieces: [(("2B".to_owned(), "a".to_owned()), text.to_owned())].into(),
            ..Submission::default()
        };
        let region = Region { tag: "2B".to_owned(), name: "a".to_owned(), ..Region::default() };
        for code in
            ["std::process::exit(0)", "use std::{process as p};", "r#process", "unsafe { x() }", "include!(\"a.rs\")"]
        {
            assert!(piece(code).refusal(&[&region]).is_some(), "{code}");
        }
        for code in [
            "#[path = \"../solution.rs\"] mod theirs;",
            "panic!(env!(\"TOKEN\"))",
            "option_env!(\"TOKEN\")",
            "global_asm!(\"\");",
        ] {
            assert!(piece(code).refusal(&[&region]).is_some(), "{code}");
        }
        for code in ["compile_error!(r#\"", "} fn other() {", "/* "] {
            assert!(piece(code).refusal(&[&region]).is_some_and(|why| why.contains("not closed")), "{code}");
        }
        assert_eq!(piece("self.processed += 1; // it would be unsafe to process more").refusal(&[&region]), None);
        let empty = Submission::default();
        assert_eq!(empty.refusal(&[&region]).as_deref(), Some("the markers of exercise 2B a are missing or invalid"));
        assert!(!empty.has_begun(&[&region]) && !piece("  todo!(\"2B: a\")").has_begun(&[&region]));
    }

    #[test]
    fn a_helper_block_has_the_limits_of_an_exercise_and_cannot_replace_an_assertion() {
        let refusal = |code: &str| {
            Submission { helpers: [("a.rs".to_owned(), code.to_owned())].into(), ..Submission::default() }.refusal(&[])
        };
        assert_eq!(
            refusal("use std::cmp::Ordering;\nfn f(a: bool) { assert!(!matches!(a, true)); assert_eq!(a, a) }"),
            None
        );
        for (code, reason) in [
            ("use std::process::exit;", "the helper block of a.rs contains the forbidden word `process`"),
            ("fn open() {", "not closed"),
            ("use std::debug_assert_eq as assert_eq;", "`assert_eq`"),
            ("use std::debug_assert as r#assert;", "`assert`"),
            ("macro_rules! assert { () => {} }", "`assert`"),
        ] {
            assert!(refusal(code).is_some_and(|why| why.contains(reason)), "{code}");
        }
    }
}
