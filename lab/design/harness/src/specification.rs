//! Reads the class and the sentence of a rule from the pages of a project's specification.
//!
//! A page defines a rule by the first tag with a class, such as `[raft-12, safety]`. Other tags only cite the rule.

use sim_kit::verdict::FailureKind;

use crate::broken::Broken;

/// What the breach of a rule can do, from the most to the least harmful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    Safety,
    Liveness,
    Conformance,
}

impl Class {
    pub fn name(self) -> &'static str {
        match self {
            Self::Safety => "safety",
            Self::Liveness => "liveness",
            Self::Conformance => "conformance",
        }
    }
}

/// A rule of the specification, or a failure that has none, such as `PANIC`.
#[derive(Clone)]
pub(crate) struct Rule {
    pub id: String,
    pub class: Class,
    pub sentence: Option<String>,
}

/// The rules of a project.
pub struct Specification {
    pages: &'static [&'static str],
    defaults: &'static [(&'static str, &'static str)],
}

impl Specification {
    /// `pages` are Markdown. `defaults` pairs the id of an invariant with the rule that it enforces, for the failures
    /// that name none with [`Broken::rule`]. `REPLAY` and `EFFICIENCY` can have a rule too.
    pub const fn new(pages: &'static [&'static str], defaults: &'static [(&'static str, &'static str)]) -> Self {
        Self { pages, defaults }
    }

    pub(crate) fn rule_of(&self, broken: &Broken) -> Rule {
        // A search that gave up has found no violation.
        let is_undecided = (broken.id, broken.kind) == ("LINEARIZABLE", FailureKind::Resource);
        let default = || self.defaults.iter().find(|(id, _)| *id == broken.id).map(|(_, rule)| *rule);
        let id = if is_undecided { "UNDECIDED" } else { broken.named_rule().or_else(default).unwrap_or(broken.id) };
        self.definition(id).unwrap_or_else(|| {
            let class = match (broken.id, broken.kind) {
                ("P-STATE", _) | (_, FailureKind::Safety) => Class::Safety,
                ("REPLAY" | "EFFICIENCY" | "LOOP", _) => Class::Conformance,
                _ => Class::Liveness,
            };
            Rule { id: id.to_owned(), class, sentence: None }
        })
    }

    fn definition(&self, id: &str) -> Option<Rule> {
        let tag = format!("[{id},");
        self.pages.iter().find_map(|page| {
            page.match_indices(&tag).find_map(|(at, _)| {
                let name = page[at + tag.len()..].split_once(']')?.0.trim();
                let class =
                    [Class::Safety, Class::Liveness, Class::Conformance].into_iter().find(|it| it.name() == name)?;
                let sentence = statement(&page[..at].replace('\r', ""));
                Some(Rule { id: id.to_owned(), class, sentence: Some(plain(&sentence)) })
            })
        })
    }
}

/// The statement at the end of `text`. A table row gets its headings, and a list item its lead-in.
fn statement(text: &str) -> String {
    let mut blocks = text.rsplit("\n\n");
    let block = blocks.next().unwrap_or_default();
    let lines = Vec::from_iter(block.lines());
    if let [header, _, .., row] = lines[..]
        && row.starts_with('|')
    {
        let cells = header.split('|').zip(row.split('|')).filter(|(_, cell)| !cell.trim().is_empty());
        return Vec::from_iter(cells.map(|(title, cell)| format!("{}: {}", title.trim(), cell.trim()))).join("; ");
    }
    let Some(start) = lines.iter().rposition(|line| item(line).is_some()) else { return since_last_rule(block) };
    let lead_in = blocks.next().filter(|it| it.ends_with(':')).map(|it| it.replace('\n', " ")).unwrap_or_default();
    let whole = lines[start..].join(" ");
    let lead_in = lead_in.rsplit(". ").next().filter(|it| it.contains(' ')).unwrap_or_default();
    format!("{lead_in} {}", since_last_rule(item(&whole).unwrap_or_default()))
}

/// The text of a list item that starts on this line.
fn item(line: &str) -> Option<&str> {
    let numbered = || line.split_once(". ").filter(|(number, _)| number.parse::<u8>().is_ok()).map(|(_, text)| text);
    line.strip_prefix("- ").or_else(numbered)
}

fn since_last_rule(text: &str) -> String {
    text.replace('\n', " ").rsplit("]. ").next().unwrap_or_default().to_owned()
}

/// The text on one line, without tags, link targets and emphasis.
fn plain(markdown: &str) -> String {
    let is_tag = |inside: &str| inside.split_once('-').is_some_and(|(_, rest)| rest.starts_with(char::is_numeric));
    let mut parts = markdown.split('[');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        text = match part.split_once(']') {
            Some((label, rest)) if rest.starts_with('(') => text + label + rest.split_once(')').unwrap_or_default().1,
            Some((inside, rest)) if is_tag(inside) => text.trim_end().to_owned() + rest,
            _ => text + "[" + part,
        };
    }
    Vec::from_iter(text.replace("**", "").split_whitespace()).join(" ")
}
