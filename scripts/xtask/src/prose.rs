//! `cargo x prose`: Markdown prose is wrapped at 120 columns, and no page is longer than its limit.
//!
//! Tables and code blocks may be wider, and so may a line that cannot be broken, such as one long link.

use std::{fs, ops::Range};

use pulldown_cmark::{Event, Options, Parser, Tag};

use crate::{
    error::{Error, Result, at},
    tree,
};

const MAX_COLUMNS: usize = 120;
const MAX_README_WORDS: usize = 1_000;
const MAX_PAGE_WORDS: usize = 3_000;

/// Checks all pages of the tree.
///
/// # Errors
/// [`Error::Prose`] with every line and page that is too long.
pub fn check() -> Result<()> {
    let mut problems = Vec::new();
    for name in tree::files()?.into_iter().filter(|name| name.ends_with(".md")) {
        let path = tree::root().join(&name);
        problems.extend(problems_of(&name, &fs::read_to_string(&path).map_err(at(&path))?));
    }
    if problems.is_empty() { Ok(()) } else { Err(Error::Prose { problems }) }
}

fn problems_of(name: &str, text: &str) -> Vec<String> {
    let mut problems = Vec::new();
    let (words, limit) =
        (text.split_whitespace().count(), if name == "README.md" { MAX_README_WORDS } else { MAX_PAGE_WORDS });
    if words > limit {
        problems.push(format!("{name}: {words} words; split or shorten the page to at most {limit}"));
    }
    let (exempt, mut end) = (unwrappable(text), 0);
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        end += line.len();
        let (columns, last) = (line.trim_end().chars().count(), end - (line.len() - line.trim_end().len()));
        let is_exempt = || !line.trim().contains(' ') || exempt.iter().any(|block| block.contains(&(last - 1)));
        if columns > MAX_COLUMNS && !is_exempt() {
            problems.push(format!("{name}:{number}: {columns} columns; wrap the line at {MAX_COLUMNS}"));
        }
    }
    problems
}

/// The byte ranges of tables, code blocks and images.
fn unwrappable(text: &str) -> Vec<Range<usize>> {
    let events = Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter();
    let is_block =
        |event: &Event<'_>| matches!(event, Event::Start(Tag::Table(_) | Tag::CodeBlock(_) | Tag::Image { .. }));
    events.filter(|(event, _)| is_block(event)).map(|(_, range)| range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_prose_must_be_wrapped() {
        let (full, long) = ("é ".repeat(59) + "éé", "é ".repeat(60) + "é");
        let link = "x".repeat(130);
        let page = format!("{full}\n\n- {long}\n\n| a |\n|---|\n| {long} |\n\n```sh\n{long}\n```\n\n{link}\n\n{long}");
        let expected = ["a.md:3: 123 columns; wrap the line at 120", "a.md:15: 121 columns; wrap the line at 120"];
        assert_eq!(problems_of("a.md", &page), expected);
    }

    #[test]
    fn the_readme_has_a_lower_word_limit_than_other_pages() {
        let is_too_long = |name, words| !problems_of(name, &"word\n".repeat(words)).is_empty();
        assert!(!is_too_long("README.md", 1_000) && is_too_long("README.md", 1_001));
        assert!(!is_too_long("docs/README.md", 3_000) && is_too_long("docs/README.md", 3_001));
    }
}
