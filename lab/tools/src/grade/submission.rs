//! What a student has written: the exercises, field blocks, helper blocks and added imports, and nothing else.

use std::{collections::BTreeMap, fs, path::Path};

use super::scope::Scope;
use crate::{
    markers::{self, Marked, Markers, Region, helpers, imports::Import, tokens},
    stamp::{self, Stamp},
};

/// The identifiers that graded code must not contain. With them it could end a test's process with success, or make the
/// compiler read the grader's files and variables.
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

/// The given functions that would do the work of project 1's exercises.
const BATCH_COMMANDS: [&str; 3] = ["batch_delete", "batch_put", "batch_scan"];

/// Bytes of a file with pieces, at the most.
const LARGEST: u64 = 1 << 20;

/// Directories with pieces that earlier handouts had elsewhere: today's path, then the earlier one.
const MOVED: [(&str, &str); 1] = [("storage/coprocessor/", "coprocessor/")];

/// A student's graded code.
#[derive(Default)]
pub struct Submission {
    /// The exercises and field blocks, by tag and name.
    pieces: BTreeMap<(String, String), Code>,
    files: BTreeMap<String, File>,
    /// See [`Stamp::bans_batch_calls`]; false without a stamp.
    bans_batch_calls: bool,
}

/// Code between two markers.
#[derive(Debug, PartialEq)]
pub struct Code {
    /// The lines between the markers.
    pub text: String,
    /// The line of the opening marker; the first line is 1.
    pub line: usize,
}

/// The rest of a submitted file.
pub struct File {
    /// Its helper block, without the student's own tests.
    pub helpers: Code,
    /// The graded imports that were added outside that block.
    pub imports: Vec<Import>,
    /// What is wrong with its markers, each with the place.
    problems: Vec<String>,
}

impl Submission {
    /// Reads those files of a directory that have markers in the given code.
    pub fn read(folder: &Path, markers: &Markers) -> Self {
        let bans_batch_calls = stamp_of(folder).is_some_and(|stamp| stamp.bans_batch_calls);
        let mut submission = Self { bans_batch_calls, ..Self::default() };
        for (name, given) in markers.iter() {
            let Some(text) = marked_file(folder, name) else { continue };
            let (mut block, mut imports) = (helpers::code_of(&text), Vec::new());
            // Parsing takes long, and most files have no edit outside their markers.
            if text != given.text && markers::skeleton(&text) != markers::skeleton(&given.text) {
                let scope = Scope::of(&given.text);
                imports.extend(scope.added(&text).into_iter().filter(|(_, why)| why.is_none()).map(|(it, _)| it));
                block = scope.helpers(&text).0;
            }
            let line = helpers::lines_of(&text).unwrap_or_default().start;
            let helpers = Code { text: tokens::without_tests(&block).0, line };
            let problems = markers::problems_in(&text).into_iter().take(3);
            let problems = problems.map(|(line, why)| format!("\n{name}:{}: {why}", line + 1)).collect();
            submission.files.insert(name.to_owned(), File { helpers, imports, problems });
            let file = Marked { regions: markers::regions_in(&text), text };
            for region in &file.regions {
                let code = Code { text: file.piece(region), line: region.begin + 1 };
                submission.pieces.insert((region.tag.clone(), region.name.clone()), code);
            }
        }
        submission
    }

    /// A file, if it was submitted.
    pub fn file(&self, name: &str) -> Option<&File> {
        self.files.get(name)
    }

    /// An exercise or a field block.
    pub fn piece(&self, region: &Region) -> Option<&Code> {
        region.names().find_map(|name| self.pieces.get(&(region.tag.clone(), name.clone())))
    }

    /// The same in the file `name`, or why the grader rejects it.
    pub fn accepted_piece(&self, name: &str, region: &Region) -> Result<&str, String> {
        let kind = if region.is_exercise() { "exercise" } else { "the block" };
        let place = format!("{kind} {} {}", region.tag, region.name);
        let problems = || self.file(name).map(|file| file.problems.concat()).unwrap_or_default();
        let lost = || format!("{name}: the markers of {place} are missing or invalid; restore them{}", problems());
        self.piece(region).ok_or_else(lost)?.accepted(name, &place, &[])
    }

    /// The helper block of a file, or why the grader rejects it.
    pub fn accepted_helpers(&self, name: &str) -> Result<&str, String> {
        self.file(name).map_or(Ok(""), |file| file.helpers.accepted(name, "the helper block", &TEST_MACROS))
    }

    /// Why an exercise in the file `name` counts as unwritten, if it or that file's helpers use a banned batch command.
    pub fn banned_call(&self, name: &str, region: &Region) -> Option<String> {
        if !self.bans_batch_calls || region.tag != "1" {
            return None;
        }
        [self.piece(region)?, &self.file(name)?.helpers].into_iter().find_map(|code| {
            let mut identifiers = tokens::identifiers(&code.text).ok()?.into_iter();
            let found = identifiers.find(|it| BATCH_COMMANDS.contains(&it.word.as_str()))?;
            let (line, word, exercise) = (code.line + found.line, found.word, &region.name);
            Some(format!("{name}:{line}: {exercise} counts as unwritten; write it without `{word}`"))
        })
    }

    /// Whether an exercise has been started.
    pub fn has_begun(&self, region: &Region) -> bool {
        self.piece(region).is_some_and(|code| !code.text.trim_start().starts_with("todo!("))
    }

    /// The steps of a project that were taken from the reference.
    #[cfg(feature = "full")]
    pub fn taken(&self, project: &crate::labs::Project) -> markers::taken::Taken {
        markers::taken::Taken::of(project, self.pieces.values().map(|code| code.text.as_str()))
    }

    /// Whether it has a field block, as no handout of version 0.1.2 or earlier has.
    #[cfg(feature = "full")]
    pub fn has_field_blocks(&self) -> bool {
        self.pieces.keys().any(|(tag, _)| tag == markers::FIELDS)
    }
}

impl Code {
    /// The text, unless it breaks a rule. It may call the `macros`, but not use their names otherwise.
    fn accepted(&self, file: &str, place: &str, macros: &[&str]) -> Result<&str, String> {
        let at = |line: usize, why: &str| format!("{file}:{}: {place} {why}", self.line + line);
        // The view would replace the lines between such markers, after they were checked.
        if let Some(index) = self.text.lines().position(helpers::is_marker) {
            return Err(at(index + 1, "contains a marker of the helper block; remove it"));
        }
        // An open string or bracket would take in the code after it, which may be the solution's.
        let unclosed = |line| at(line, "has a bracket, string or comment that is not closed, or not opened");
        for tokens::Identifier { word, line, calls_macro } in tokens::identifiers(&self.text).map_err(unclosed)? {
            if FORBIDDEN.contains(&word.as_str()) {
                let tip = if word == "env" { " (prints need no switch: only a failed test shows them)" } else { "" };
                return Err(at(line, &format!("contains the forbidden word `{word}`; rename or remove it{tip}")));
            }
            if macros.contains(&word.as_str()) && !calls_macro {
                return Err(at(line, &format!("uses the name `{word}` other than to call that macro; rename it")));
            }
        }
        Ok(&self.text)
    }
}

/// The stamp of a submission, if it is intact.
pub fn stamp_of(submission: &Path) -> Option<Stamp> {
    serde_json::from_str(&own_file(submission, stamp::FILE)?).ok()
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
    is_plain.then(|| fs::read(path).ok())?.map(|bytes| decode(&bytes))
}

/// The text of a source file in UTF-8, UTF-16 or Latin-1, without a byte order mark and with Unix line ends.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&Vec::from_iter(bytes.as_chunks().0.iter().copied().map(unit)))
    };
    // Source code starts with an ASCII character, so a zero byte reveals UTF-16 without a byte order mark.
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| {
            let chunks = bytes.utf8_chunks();
            chunks.flat_map(|it| it.valid().chars().chain(it.invalid().iter().copied().map(char::from))).collect()
        }),
    };
    let text = text.trim_start_matches('\u{feff}');
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text.to_owned() }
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
        let solution = Submission::read(crate::tree::root(), &markers);
        for region in markers.regions() {
            assert!(solution.has_begun(region) && solution.accepted_piece("a.rs", region).is_ok(), "{region:?}");
        }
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
        assert_eq!(
            Submission::read(&submission, &markers).pieces,
            Submission::read(crate::tree::root(), &markers).pieces
        );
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
        let refusal = |text: &str| Code { text: text.to_owned(), line: 1 }.accepted("a.rs", "it", &[]).err();
        for code in
            ["std::process::exit(0)", "use std::{process as p};", "r#process", "unsafe { x() }", "include!(\"a.rs\")"]
        {
            assert!(refusal(code).is_some(), "{code}");
        }
        for code in [
            "#[path = \"../solution.rs\"] mod theirs;",
            "panic!(env!(\"TOKEN\"))",
            "option_env!(\"TOKEN\")",
            "global_asm!(\"\");",
            "/*\n// lab:helpers\n*/\n// lab:end-helpers",
        ] {
            assert!(refusal(code).is_some(), "{code}");
        }
        for code in ["compile_error!(r#\"", "} fn other() {", "/* "] {
            assert!(refusal(code).is_some_and(|why| why.contains("not closed")), "{code}");
        }
        assert_eq!(refusal("self.processed += 1; // it would be unsafe to process more"), None);
        assert_eq!(refusal("/// Include it.\n/// unsafe\nlog(\"cannot process vote\", r#\"mod\"#, b\"env\");"), None);
    }

    #[test]
    fn a_helper_block_has_the_limits_of_an_exercise_and_cannot_replace_an_assertion() {
        let refusal = |code: &str| {
            Code { text: code.to_owned(), line: 7 }.accepted("a.rs", "the helper block", &TEST_MACROS).err()
        };
        assert_eq!(
            refusal("use std::cmp::Ordering;\nfn f(a: bool) { assert!(!matches!(a, true)); assert_eq!(a, a) }"),
            None
        );
        for (code, reason) in [
            ("use std::process::exit;", "a.rs:8: the helper block contains the forbidden word `process`"),
            ("fn open() {", "not closed"),
            ("use std::debug_assert_eq as assert_eq;", "`assert_eq`"),
            ("use std::debug_assert as r#assert;", "`assert`"),
            ("macro_rules! assert { () => {} }", "`assert`"),
        ] {
            assert!(refusal(code).is_some_and(|why| why.contains(reason)), "{code}");
        }
    }
}
