//! The edits of a Rust handout that the grader discards.
//!
//! Any such edit moves the tests to a copy without it. The student is told of all but their own tests and formatting.

use std::fs;

use proc_macro2::{TokenStream, TokenTree};

use super::Lab;
use crate::{
    grade::{scope::Scope, submission::own_file},
    markers::{
        self, helpers, imports,
        tokens::{self, Item},
    },
};

/// How the student's tree differs from the grader's view.
pub struct Changes {
    /// Whether it differs at all.
    pub exist: bool,
    /// The places to tell the student of.
    pub places: Vec<String>,
}

impl Changes {
    /// Compares the tree with its handout.
    pub fn of(lab: &Lab) -> Self {
        let solutions = Vec::from_iter(lab.labs.design.iter().flat_map(|it| lab.source_directories(it)));
        // The grader converts encodings that the compiler rejects.
        let is_utf8 = |name: &String| fs::read_to_string(lab.root.join(name)).is_ok_and(|text| !text.contains('\0'));
        let mut changes = Self { exist: !lab.graded_files().keys().all(is_utf8), places: Vec::new() };
        for (name, given) in lab.given.iter().filter(|(name, _)| is_built(name)) {
            let text = lab.read(name);
            if text == *given || solutions.iter().any(|it| name.starts_with(it)) {
                continue;
            }
            if !name.ends_with(".rs") || own_file(&lab.root, name).is_none() {
                changes.exist = true;
                changes.places.push(name.clone());
            } else {
                changes.add(name, given, &text, lab.markers.names().any(|it| it == name));
            }
        }
        changes
    }

    fn add(&mut self, name: &str, given: &str, text: &str, is_marked: bool) {
        let (mut before, mut after) = (given.to_owned(), text.to_owned());
        if is_marked {
            let block = helpers::code_of(text);
            self.exist |= tokens::without_tests(&block).0 != block;
            if markers::skeleton(given) == markers::skeleton(text) {
                return;
            }
            let scope = Scope::of(given);
            let discarded = scope.discarded(text);
            self.exist |= !discarded.is_empty() || !Scope::of(text).added(given).is_empty();
            self.places.extend(discarded.iter().map(|(it, why)| format!("{name}:{}: {it} ({why})", it.line)));
            (before, after) = (imports::blanked(given), imports::blanked(text));
        }
        let code = |text: &str| {
            let text = if is_marked { markers::skeleton(text) } else { text.to_owned() };
            let is_code = |line: &&str| !line.is_empty() && (!line.starts_with("//") || line.contains("lab:"));
            Vec::from_iter(text.lines().map(str::trim).filter(is_code).map(str::to_owned))
        };
        if code(&before) != code(&after) {
            self.exist = true;
            let parse =
                |text: &str| if is_marked { imports::given_tokens(text) } else { text.parse().unwrap_or_default() };
            let is_test = name.contains("/tests/") || name.ends_with("/tests.rs");
            let mut lines = changed_lines(parse(&before), parse(&after), is_test);
            lines.dedup();
            self.places.extend(lines.into_iter().map(|line| match line {
                Some(line) => format!("{name}:{line}: {}", text.lines().nth(line - 1).unwrap_or_default().trim()),
                None => format!("{name}: given code is missing, or a bracket is not closed"),
            }));
        }
    }
}

/// Whether a file decides how the graded tests are built or scored.
pub fn is_built(name: &str) -> bool {
    [".rs", "Cargo.toml", ".cargo/config.toml", "labs.toml", "/project.toml"].iter().any(|it| name.ends_with(it))
}

/// The first changed line of each item, and `None` if one is missing. Items that only add test code do not count.
fn changed_lines(given: TokenStream, edited: TokenStream, is_test: bool) -> Vec<Option<usize>> {
    let mut given = Vec::from_iter(Item::all(given).into_iter().map(|item| (header(&item), item)));
    let mut lines = Vec::new();
    for item in Item::all(edited) {
        let (is_test, wanted) = (is_test || item.is_test_code(), header(&item));
        let Some(start) = item.code().first().map(|token| token.span().start().line) else { continue };
        let Some(original) = given.iter().position(|(it, _)| *it == wanted).map(|index| given.remove(index).1) else {
            lines.extend((!is_test).then_some(Some(start)));
            continue;
        };
        lines.extend(item.attributes().ne(original.attributes()).then_some(Some(start)));
        let Some((before, after)) = original.body().zip(item.body()) else { continue };
        if item.after("fn").is_none() && item.after("mod").or(item.after("impl")).is_some() {
            lines.extend(changed_lines(before.stream(), after.stream(), is_test));
        } else {
            let [before, after] = [before, after].map(|body| leaves(&[body.clone().into()]));
            lines.extend(before.iter().zip(after).find(|(old, new)| old.0 != new.0).map(|(_, new)| Some(new.1)));
        }
    }
    if lines.is_empty() && given.iter().any(|(header, item)| !header.is_empty() && item.after("use").is_none()) {
        lines.push(None);
    }
    lines
}

/// The tokens before an item's block, by which it is recognised.
fn header(item: &Item) -> Vec<String> {
    let length = item.code().len().saturating_sub(item.body().iter().count());
    leaves(&item.code()[..length]).into_iter().map(|(text, _)| text).collect()
}

/// The text and line of each token, without documentation, and without commas, which formatting adds and removes.
fn leaves(tokens: &[TokenTree]) -> Vec<(String, usize)> {
    let is_comment = |token: &TokenTree| token.span().source_text().is_some_and(|it| it.starts_with("//"));
    let flatten = |token: &TokenTree| match token {
        TokenTree::Group(group) => {
            [leaves(&Vec::from_iter(group.stream())), vec![(")".to_owned(), group.span().end().line)]].concat()
        }
        _ => vec![(token.to_string(), token.span().start().line)],
    };
    tokens.iter().filter(|token| !imports::is(token, ",") && !is_comment(token)).flat_map(flatten).collect()
}
