//! Which of the imports that a student has added to a file with exercises are graded.
//!
//! The grader keeps all given imports and appends the added ones, so removing or regrouping imports changes nothing.
//! An added import has the limits of a helper block, and cannot bind a name that the given file binds. The grader and
//! the student's warning both decide with [`Scope`].

use std::collections::BTreeSet;

use super::submission::{FORBIDDEN, TEST_MACROS, words};
use crate::markers::imports::{self, Import, is};

const ITEM_KEYWORDS: [&str; 9] = ["const", "enum", "fn", "mod", "static", "struct", "trait", "type", "union"];

/// The names in the given code of one file.
#[derive(Debug, PartialEq)]
pub struct Scope {
    imports: BTreeSet<String>,
    /// What it defines or imports at its top level.
    bound: BTreeSet<String>,
}

impl Scope {
    /// The scope of a given file. It is the same with stubs and with the solution in its exercises.
    pub fn of(text: &str) -> Self {
        let (imports, tokens) = (imports::of(text), imports::split(imports::given_tokens(text)).1);
        let items = tokens.windows(2).filter(|pair| ITEM_KEYWORDS.iter().any(|keyword| is(&pair[0], keyword)));
        let imported = imports.iter().map(|import| import.name().to_owned());
        let bound = items.map(|pair| pair[1].to_string()).chain(imported).collect();
        Self { imports: imports.iter().map(Import::to_string).collect(), bound }
    }

    /// The imports that a student's version of the file adds, each with the reason if the grader discards it.
    pub fn added(&self, text: &str) -> Vec<(Import, Option<String>)> {
        let added = imports::of(text).into_iter().filter(|import| !self.imports.contains(&import.to_string()));
        added.map(|import| (import.clone(), self.objection(&import))).collect()
    }

    /// A student's helper block without the names of the given imports that they have removed, which the grader
    /// restores; and the imports that are thereby replaced with another path.
    pub fn helpers(&self, text: &str) -> (String, Vec<Import>) {
        let present: BTreeSet<String> = imports::of(text).iter().map(Import::to_string).collect();
        let removed: String = self.imports.difference(&present).map(String::as_str).collect();
        imports::helpers_without(text, &imports::of(&removed))
    }

    /// The imports in a student's version of the file that the grader discards, each with the reason.
    pub fn discarded(&self, text: &str) -> Vec<(Import, String)> {
        let added = self.added(text).into_iter().filter_map(|(import, why)| Some((import, why?)));
        added.chain(self.helpers(text).1.iter().map(|import| (import.clone(), name_conflict(import)))).collect()
    }

    fn objection(&self, import: &Import) -> Option<String> {
        let name = import.name();
        if let Some(word) = words(&import.to_string()).find(|word| FORBIDDEN.contains(word)) {
            return Some(format!("it contains the forbidden word `{word}`"));
        }
        // Editors add `use core::panic;`, which imports the macro that this name already means.
        let replaces_macro = TEST_MACROS.contains(&name) && import.in_std() != Some(name);
        (replaces_macro || import.is_named() && self.bound.contains(name)).then(|| name_conflict(import))
    }
}

fn name_conflict(import: &Import) -> String {
    format!("the given code already has a `{}`; rename yours with `as`", import.name())
}
