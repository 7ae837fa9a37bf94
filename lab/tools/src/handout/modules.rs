//! Follows the `mod` declarations of a package from its targets, and so finds the Rust files that a handout needs.
//!
//! A module whose file is not handed out loses its declaration, and its parent's imports from it.

use std::collections::BTreeMap;

use syn::{Attribute, Item, ItemMod};

use super::{
    conditions,
    cuts::{self, Cuts, range},
};
use crate::{error::Result, subset};

/// A file of a package.
pub struct Module {
    /// Its source, with the conditions resolved.
    pub code: String,
    /// Whether only tests compile it.
    pub is_test: bool,
    /// The file of each module that it declares.
    pub children: BTreeMap<String, String>,
}

/// The files that a package's targets reach.
pub struct Modules<'a> {
    /// All files that may be handed out.
    pub available: &'a BTreeMap<String, String>,
    /// The features that are off.
    pub off: &'a [String],
    /// The files reached so far.
    pub found: BTreeMap<String, Module>,
}

impl Modules<'_> {
    /// Adds a file and its modules, and returns whether it exists. `owns_directory` holds if its modules are beside it.
    pub fn add(&mut self, name: &str, owns_directory: bool, is_test: bool) -> Result<bool> {
        if self.found.contains_key(name) {
            return Ok(true);
        }
        let Some(code) = self.available.get(name) else { return Ok(false) };
        let Some(code) = conditions::resolve(name, code, self.off)? else { return Ok(false) };
        let declares = code.lines().any(|line| line.contains("mod ") && line.contains(';'));
        let items = if declares { cuts::parse(name, &code)?.items } else { Vec::new() };
        let directory = if owns_directory { subset::resolve(name, "") } else { name.trim_end_matches(".rs").into() };
        let (mut cuts, mut children) = (Cuts::new(&code), BTreeMap::new());
        let mut waiting = vec![(&items, directory, is_test)];
        while let Some((items, directory, is_test)) = waiting.pop() {
            let mut missing = Vec::new();
            for item in items {
                let Item::Mod(module) = item else { continue };
                let (stem, is_test) = (format!("{directory}/{}", module.ident), is_test || is_for_tests(&module.attrs));
                if let Some((_, inner)) = &module.content {
                    waiting.push((inner, stem, is_test));
                    continue;
                }
                let (file, owns_directory) = match explicit_path(module) {
                    Some(path) => (subset::resolve(name, &path), true),
                    None if self.available.contains_key(&format!("{stem}.rs")) => (format!("{stem}.rs"), false),
                    None => (format!("{stem}/mod.rs"), true),
                };
                if self.add(&file, owns_directory, is_test)? {
                    children.insert(module.ident.to_string(), file);
                } else {
                    cuts.node(range(item));
                    missing.push(module.ident.to_string());
                }
            }
            for item in items {
                let Item::Use(import) = item else { continue };
                let is_own = |part: &&String| *part != "crate" || !name.ends_with("/lib.rs");
                cuts.imports(import, &mut |path, _| path.iter().find(is_own).is_some_and(|it| missing.contains(it)));
            }
        }
        self.found.insert(name.to_owned(), Module { code: cuts.apply(), is_test, children });
        Ok(true)
    }
}

/// Whether the attributes restrict an item to tests.
pub fn is_for_tests(attributes: &[Attribute]) -> bool {
    let conditions = attributes.iter().filter(|it| it.path().is_ident("cfg")).flat_map(|it| it.meta.require_list());
    conditions.map(|it| it.tokens.to_string().replace(' ', "")).any(|it| it == "test" || it.starts_with("all(test,"))
}

fn explicit_path(module: &ItemMod) -> Option<String> {
    match &module.attrs.iter().find(|it| it.path().is_ident("path"))?.meta.require_name_value().ok()?.value {
        syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(path), .. }) => Some(path.value()),
        _ => None,
    }
}
