//! Reads a page of a specification: the rule ids that it cites, and the requirements that lack one.
//!
//! A statement is a sentence, a list item or a table row. It needs an id if it says "must" or states a numeric limit.
//! A table header, or a lead-in that ends in a colon, can leave the id to each of its rows or items.

use std::mem;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::scoring::Class;

/// A number is a limit if it follows one of `BOUNDS`, or precedes one of `UNITS`.
const BOUNDS: [&[&str]; 5] = [&["at", "most"], &["at", "least"], &["up", "to"], &["within"], &["no", "more", "than"]];
const UNITS: [&str; 8] = ["ms", "s", "seconds", "ticks", "bytes", "kib", "mib", "gib"];
const NUMBERS: [&str; 12] =
    ["once", "twice", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];

/// The ids in square brackets, as in `[raft-12]` or `[raft-1, raft-2]`.
pub fn ids(text: &str) -> impl Iterator<Item = &str> {
    let is_id = |word: &&str| {
        word.split_once('-').is_some_and(|(project, number)| {
            project.len() > 1 && project.chars().all(|it| it.is_ascii_lowercase()) && number.parse::<u32>().is_ok()
        })
    };
    let bracketed = text.split('[').skip(1).filter_map(|rest| Some(rest.split_once(']')?.0));
    bracketed.flat_map(|list| list.split(',')).map(str::trim).filter(is_id)
}

/// The tags that give a rule its class, as in `[raft-12, safety]`.
pub fn classes(text: &str) -> impl Iterator<Item = (&str, Class)> {
    text.split('[').skip(1).filter_map(|rest| {
        let (id, name) = rest.split_once(']')?.0.split_once(',')?;
        Some((
            id,
            [Class::Safety, Class::Liveness, Class::Conformance].into_iter().find(|it| it.name() == name.trim())?,
        ))
    })
}

/// The statements that need an id and have none, each with the line on which its paragraph, item or row starts.
pub fn untagged(page: &str) -> Vec<(usize, String)> {
    let mut reader = Reader::default();
    for (event, range) in Parser::new_ext(page, Options::ENABLE_TABLES).into_offset_iter() {
        if reader.text.is_empty() {
            reader.line = page[..range.start].matches('\n').count() + 1;
        }
        reader.read(event);
    }
    reader.untagged
}

#[derive(Default)]
struct Reader {
    /// The paragraph, item or row so far, and its line.
    text: String,
    line: usize,
    /// Whether the last of `untagged` ends in a colon, and nothing has followed it yet.
    follows_lead_in: bool,
    /// For each open list or table, whether all its items or rows need an id.
    inherited: Vec<bool>,
    untagged: Vec<(usize, String)>,
}

impl Reader {
    fn read(&mut self, event: Event) {
        match event {
            Event::Text(text) | Event::Code(text) => self.text.push_str(&text),
            Event::End(TagEnd::Paragraph) if self.inherited.is_empty() => {
                mem::take(&mut self.text).split_inclusive(". ").for_each(|sentence| self.judge(sentence));
            }
            Event::SoftBreak | Event::HardBreak | Event::End(TagEnd::Paragraph) => self.text.push(' '),
            Event::End(TagEnd::TableCell) => self.text.push_str(" | "),
            Event::End(TagEnd::Item | TagEnd::TableRow) => self.end_item(),
            Event::Start(Tag::List(_) | Tag::Table(_)) => {
                self.end_item();
                if self.follows_lead_in {
                    self.untagged.pop();
                }
                self.inherited.push(mem::take(&mut self.follows_lead_in));
            }
            Event::End(TagEnd::TableHead) => {
                let header = mem::take(&mut self.text);
                let inherited = self.inherited.last_mut().expect("invariant: a header is in a table");
                *inherited = (*inherited || is_requirement(&header)) && ids(&header).next().is_none();
            }
            Event::End(TagEnd::List(_) | TagEnd::Table) => {
                self.inherited.pop();
                self.follows_lead_in = false;
            }
            Event::End(TagEnd::Heading(_) | TagEnd::CodeBlock) if self.inherited.is_empty() => {
                self.text.clear();
                self.follows_lead_in = false;
            }
            _ => {}
        }
    }

    fn end_item(&mut self) {
        let text = mem::take(&mut self.text);
        if !text.trim().is_empty() {
            self.judge(&text);
        }
    }

    fn judge(&mut self, statement: &str) {
        let needs_id = self.inherited.last() == Some(&true) || is_requirement(statement);
        let lacks_id = needs_id && ids(statement).next().is_none();
        self.untagged.extend(lacks_id.then(|| (self.line, statement.trim().to_owned())));
        self.follows_lead_in = lacks_id && statement.trim_end().ends_with(':');
    }
}

fn is_requirement(statement: &str) -> bool {
    // In quotation marks the word is only mentioned.
    let text = statement.to_lowercase().replace("\"must\"", "");
    let words = text.split_whitespace().map(|word| word.trim_matches(|it: char| !it.is_alphanumeric()));
    let words: Vec<&str> = words.filter(|word| *word != "about").collect();
    words.iter().enumerate().any(|(at, word)| {
        let is_number = word.starts_with(|it: char| it.is_ascii_digit()) || NUMBERS.contains(word);
        let is_bounded = BOUNDS.iter().any(|bound| words[..at].ends_with(bound));
        let has_unit = words.get(at + 1).is_some_and(|next| UNITS.contains(next));
        *word == "must" || is_number && (is_bounded || has_unit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(page: &str) -> Vec<String> {
        untagged(page).into_iter().map(|(_, statement)| statement).collect()
    }

    #[test]
    fn each_sentence_with_must_or_a_limit_needs_its_own_id() {
        let page = "# It must\n\nIt must vote\n[raft-1]. It **must** sync. \"Must\" is tested from milestone 2.\n\n\
                    A key has 1,000 bytes. Send at most one.\n\n```\nmust\n```\n";
        let expected = [(3, "It must sync."), (6, "A key has 1,000 bytes."), (6, "Send at most one.")];
        assert_eq!(untagged(page), expected.map(|(line, text)| (line, text.to_owned())));
    }

    #[test]
    fn a_lead_in_or_header_has_an_id_or_each_item_does() {
        assert_eq!(statements("It must:\n\n- vote [raft-1];\n- sync:\n  - terms\n\nIt may:\n\n- wait"), ["terms"]);
        assert_eq!(statements("It must [raft-1]:\n\n- vote\n- sync within 2 s"), ["sync within 2 s"]);
        assert_eq!(statements("| If | it must |\n|-|-|\n| a | b [raft-1] |\n| c | d |"), ["c | d |"]);
        assert_eq!(statements("It must be:\n\n```\nsmall\n```\n\n- a [raft-1]"), ["It must be:"]);
    }

    #[test]
    fn a_class_tag_has_one_id() {
        let text = "[raft-1,\nsafety] [raft-2, raft-3, safety] [raft-4] [raft-5, safe] [raft-6, liveness]";
        assert_eq!(Vec::from_iter(classes(text)), [("raft-1", Class::Safety), ("raft-6", Class::Liveness)]);
    }

    #[test]
    fn links_and_ranges_are_not_ids() {
        let text = "[raft-1,\nrpc-20] [pre-vote](a.md) [start, end) [n-1] [txn-3]";
        assert_eq!(ids(text).collect::<Vec<_>>(), ["raft-1", "rpc-20", "txn-3"]);
    }
}
