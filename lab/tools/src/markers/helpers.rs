//! The helper block: the graded place for a student's imports and helper items, at the end of each file with exercises.
//!
//! Only copies for students have it. It comes last, so that an attribute or a macro in it cannot affect the given code.

use std::ops::Range;

const BEGIN: &str = "// lab:helpers";
const END: &str = "// lab:end-helpers";
const EXPLANATION: &str =
    "// Put your imports and helper functions between the next two lines. They are graded with your exercises.";

/// Whether the line is one of the block's two markers.
pub fn is_marker(line: &str) -> bool {
    [BEGIN, END].contains(&line.trim())
}

/// The numbers of the lines between the markers; the first line is 0.
pub fn lines_of(text: &str) -> Option<Range<usize>> {
    let first = text.lines().position(|line| line.trim() == BEGIN)? + 1;
    Some(first..first + text.lines().skip(first).position(|line| line.trim() == END)?)
}

/// The code in a file's block; empty if it has none.
pub fn code_of(text: &str) -> String {
    let lines = lines_of(text).unwrap_or_default();
    text.lines().take(lines.end).skip(lines.start).flat_map(|line| [line, "\n"]).collect()
}

/// The file with a block that holds `code`, unless it has a block already.
pub fn appended(text: String, code: &str) -> String {
    if lines_of(&text).is_some() { text } else { format!("{text}\n{EXPLANATION}\n{BEGIN}\n{code}{END}\n") }
}

/// The file with `code` in its block, if it has one.
pub fn replaced(text: &str, code: &str) -> String {
    let Some(block) = lines_of(text) else { return text.to_owned() };
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    [&lines[..block.start], &[code], &lines[block.end..]].concat().concat()
}

/// The line of a marker that has no partner or belongs to a second block, and the complaint.
pub fn problem(text: &str) -> Option<(usize, String)> {
    let markers: Vec<_> = text.lines().map(str::trim).enumerate().filter(|(_, line)| is_marker(line)).collect();
    match markers[..] {
        [] | [(_, BEGIN), (_, END)] => None,
        [.., (line, _)] => Some((line, format!("a file needs one `{BEGIN}`, and then one `{END}`"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_appended_once_and_read_back() {
        let code = "use std::cmp::Ordering;\n\nfn helper() {}\n";
        let file = appended("fn given() {}\n".to_owned(), code);
        assert_eq!((code_of(&file).as_str(), code_of(&file.replace('\n', "\r\n")).as_str()), (code, code));
        assert_eq!(appended(file.clone(), ""), file);
        assert_eq!(code_of(&file.replace(END, "")), "");
    }
}
