//! Which of the imports that a student has added to a file with exercises are graded.
//!
//! The grader keeps all given imports and appends the added ones, so removing or regrouping imports changes nothing.
//! Invariant: a graded import binds no name that the given code takes from elsewhere. The grader and the student's
//! warning both decide with [`Scope::added`].

use std::collections::BTreeSet;

use proc_macro2::TokenTree;
use serde::{Deserialize, Serialize};

use super::submission::{FORBIDDEN, TEST_MACROS, words};
use crate::markers::imports::{self, Import, is};

/// Names that need no import: the prelude, primitive types and common macros. Tests in other files may rely on them,
/// and see this file's imports through `use super::*`.
const PRELUDE: &str = "AsMut AsRef AsyncFn AsyncFnMut AsyncFnOnce Box Clone Copy Debug Default DoubleEndedIterator \
    Drop Eq Err ExactSizeIterator Extend Fn FnMut FnOnce From FromIterator Future Hash Into IntoFuture IntoIterator \
    Iterator None Ok Option Ord PartialEq PartialOrd Result Send Sized Some String Sync ToOwned ToString TryFrom \
    TryInto Unpin Vec align_of align_of_val bool cfg char core derive drop f32 f64 format i8 i16 i32 i64 i128 isize \
    size_of size_of_val std str test todo u8 u16 u32 u64 u128 unimplemented usize vec";

/// Traits of the standard library of which the prelude has only the derive macro.
const DERIVED: [&str; 2] = ["fmt::Debug", "hash::Hash"];

const ITEM_KEYWORDS: [&str; 9] = ["const", "enum", "fn", "mod", "static", "struct", "trait", "type", "union"];

/// The names in the given code of one file.
#[derive(Default, Deserialize, Serialize)]
pub struct Scope {
    imports: BTreeSet<String>,
    /// What it defines or imports at its top level.
    bound: BTreeSet<String>,
    /// The macros and crates that it uses without an import. With a glob import, that could be any of its names.
    inherited: BTreeSet<String>,
}

impl Scope {
    /// The scope of a given file. It is the same with stubs and with the solution in its exercises.
    pub fn of(text: &str) -> Self {
        let (imports, tokens) = (imports::of(text), imports::split(imports::given_tokens(text)).1);
        let items = tokens.windows(2).filter(|pair| ITEM_KEYWORDS.iter().any(|keyword| is(&pair[0], keyword)));
        let imported = imports.iter().map(|import| import.name().to_owned());
        let bound: BTreeSet<_> = items.map(|pair| pair[1].to_string()).chain(imported).filter(|it| it != "_").collect();
        let inherited = &inherited_names(text, bound.contains("*")) - &bound;
        Self { imports: imports.iter().map(Import::to_string).collect(), bound, inherited }
    }

    /// The imports that a student's version of the file adds, each with the reason if the grader discards it.
    pub fn added(&self, text: &str) -> Vec<(Import, Option<String>)> {
        let added = imports::of(text).into_iter().filter(|import| !self.imports.contains(&import.to_string()));
        added.map(|import| (import.clone(), self.objection(&import))).collect()
    }

    fn objection(&self, import: &Import) -> Option<String> {
        let name = import.name();
        if let Some(word) = words(&import.to_string()).find(|word| FORBIDDEN.contains(word)) {
            return Some(format!("it contains the forbidden word `{word}`"));
        }
        if name.ends_with('*') {
            return Some("a glob could replace any name; list the names".to_owned());
        }
        // Editors add `use std::vec;` and `use core::panic;`, which import the macros that these names already mean.
        let is_same = import.in_std().is_some_and(|path| path == name || DERIVED.contains(&path));
        let is_inherited = self.inherited.contains(name) || PRELUDE.split(' ').chain(TEST_MACROS).any(|it| it == name);
        (self.bound.contains(name) || is_inherited && !is_same)
            .then(|| format!("the given code already has a `{name}`; rename yours with `as`"))
    }
}

fn inherited_names(text: &str, has_glob: bool) -> BTreeSet<String> {
    let (mut used, mut imported) = (BTreeSet::new(), BTreeSet::new());
    let mut groups = vec![imports::given_tokens(text)];
    while let Some(group) = groups.pop() {
        let (declarations, tokens) = imports::split(group);
        for import in declarations.iter().flat_map(|declaration| &declaration.imports) {
            used.extend(import.path.split("::").next().map(str::to_owned));
            imported.insert(import.name().to_owned());
        }
        for (index, token) in tokens.iter().enumerate() {
            let has =
                |offset: isize, mark| tokens.get(index.wrapping_add_signed(offset)).is_some_and(|it| is(it, mark));
            let is_qualified = has(-1, ".") && !has(-2, ".") || has(-1, ":") && has(-2, ":");
            let is_macro_or_root = has(1, "!") && !has(2, "=") || has(1, ":") && has(2, ":");
            match token {
                TokenTree::Group(inner) => groups.push(inner.stream()),
                TokenTree::Ident(name) if !is_qualified && (is_macro_or_root || has_glob) => {
                    used.insert(name.to_string());
                }
                _ => {}
            }
        }
    }
    // An import in a function or in a module of tests takes precedence over the student's.
    &used - &imported
}
