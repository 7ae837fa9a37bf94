//! Carries a student's imports into a release that changes or moves their file.
//!
//! A merge of lines would conflict where both extend one declaration, and import a name twice where both add it.

use std::{collections::BTreeSet, ops::Range};

use crate::markers::{
    helpers,
    imports::{self, Import},
};

/// The student's skeleton with the declarations of its `base` again, and the imports that the student has added.
/// `None` if that would lose another edit between the declarations.
pub fn extract(base: &str, mine: &str) -> Option<(String, Vec<Import>)> {
    let added = missing_in(base, &imports::of(mine));
    let (base_rest, my_rest) = (imports::blanked(base), imports::blanked(mine));
    if lines(&base_rest).eq(lines(&my_rest)) {
        return Some((base.to_owned(), added));
    }
    let (given, edited) = (extent(base).unwrap_or_default(), extent(mine)?);
    let is_lossless = lines(&base_rest[given.clone()]).eq(lines(&my_rest[edited.clone()]));
    is_lossless.then(|| ([&mine[..edited.start], &base[given], &mine[edited.end..]].concat(), added))
}

/// The file with those of the imports that it lacks: after its declarations, or without any in its helper block.
/// No name is imported twice. Also returns the student's imports that had to yield their name to another path.
pub fn insert(text: &str, added: &[Import]) -> (String, Vec<Import>) {
    let (mut present, mut code, mut dropped) = (imports::of(text), String::new(), Vec::new());
    for import in missing_in(text, added) {
        if present.iter().any(|other| import.repeats(other)) {
            dropped.push(import);
        } else {
            code += &format!("{import}\n");
            present.push(import);
        }
    }
    let (block, conflicts) = imports::helpers_without(text, &present);
    let mut text = helpers::replaced(text, &block);
    match extent(&text) {
        _ if code.is_empty() => {}
        Some(declarations) => text.insert_str(declarations.end, &format!("\n{}", code.trim_end())),
        None => text = helpers::replaced(&text, &(code + &block)),
    }
    (text, [dropped, conflicts].concat())
}

fn missing_in(text: &str, wanted: &[Import]) -> Vec<Import> {
    let mut present: BTreeSet<String> = imports::of(text).iter().map(Import::to_string).collect();
    wanted.iter().filter(|import| present.insert(import.to_string())).cloned().collect()
}

/// The bytes from the first declaration to the last.
fn extent(text: &str) -> Option<Range<usize>> {
    let declarations = imports::declarations(text);
    Some(declarations.first()?.bytes.start..declarations.last()?.bytes.end)
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}
