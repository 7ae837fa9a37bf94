//! Changes to a reference solution: the wrong ones of `mistakes.toml`, and the correct ones of `alternatives.toml`.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::rules;
use crate::{
    bugs::{self, Bug, Texts},
    design::{DIRECTORY, Solution},
    error::{Error, Result},
    labs::Project,
    scoring::Class,
    tree,
};

/// The crates that a project tests, by directory.
pub type Crates = BTreeMap<String, Solution>;

/// All variants of a project's reference solution.
#[derive(Default)]
pub struct Variants {
    pub mistakes: Vec<Variant>,
    pub alternatives: Vec<Variant>,
}

/// A mistake or an alternative.
pub type Variant = Bug<Expected>;

/// What the tests must find in a mistake. An alternative has none of it.
#[derive(Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    /// The rules that it violates, each with its phase if it has phases.
    #[serde(default)]
    pub breaks: Vec<String>,
    /// Its worst consequence, if that is not the worst class of those rules.
    pub harm: Option<Class>,
    /// Whether it breaks a feature even in the basic run of a milestone.
    #[serde(default)]
    pub fails_basic_run: bool,
}

impl Variants {
    /// Reads both files. That of the alternatives is optional.
    pub fn load(project: &Project) -> Result<Self> {
        let mut variants = Self::default();
        let [mistakes, alternatives] =
            ["mistakes", "alternatives"].map(|name| format!("{DIRECTORY}{}/{name}.toml", project.suffix()));
        if rules::apply_to(project) {
            variants.mistakes = bugs::load(&mistakes, "mistake")?;
        }
        if tree::root().join(&alternatives).exists() {
            variants.alternatives = bugs::load(&alternatives, "alternative")?;
        }
        let packages = Vec::from_iter(project.packages());
        for edit in variants.mistakes.iter_mut().chain(&mut variants.alternatives).flat_map(|it| &mut it.edits) {
            edit.file = path_of(&packages, &edit.file);
        }
        match variants.alternatives.iter().find(|it| it.expected != Expected::default()) {
            Some(it) => Err(Error::Usage(format!(
                "{alternatives}: {}: only a mistake can have `breaks`, `harm` or `fails_basic_run`",
                it.what
            ))),
            None => Ok(variants),
        }
    }
}

/// Whether the description of a variant or one of its rules contains the text.
pub fn mentions(variant: &Variant, text: &str) -> bool {
    variant.what.contains(text) || variant.expected.breaks.iter().any(|rule| rule.contains(text))
}

/// The path of a file that an edit calls `src/log.rs` in the only crate, or `raft/src/log.rs` among several.
fn path_of(packages: &[&String], file: &str) -> String {
    match (packages, file.split_once('/')) {
        ([package], _) => format!("{package}/{file}"),
        (_, Some((layer, file))) => format!("{DIRECTORY}{layer}/solution/{file}"),
        (_, None) => file.to_owned(),
    }
}

/// The code of these crates, by its paths in the tree.
pub fn texts_of(crates: &Crates) -> Texts {
    let files = crates.iter().flat_map(|(package, solution)| solution.0.iter().map(move |file| (package, file)));
    files.map(|(package, (file, code))| (format!("{package}/{file}"), code.clone())).collect()
}

/// The reference solution with these files.
pub fn with_files(reference: &Crates, changed: &Texts) -> Crates {
    let mut crates = reference.clone();
    for (package, solution) in &mut crates {
        for (file, code) in &mut solution.0 {
            changed.get(&format!("{package}/{file}")).inspect(|changed| code.clone_from(changed));
            // An edit often leaves something unused.
            if file == "src/lib.rs" {
                code.insert_str(0, "#![allow(warnings)] ");
            }
        }
    }
    crates
}

/// The reference solution of each crate that the project tests.
pub fn reference(project: &Project) -> Result<Crates> {
    let read = |package: &String| Ok((package.clone(), Solution::read(tree::root(), package).map_err(Error::Usage)?));
    project.packages().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_names_its_layer_only_among_several() {
        let layer = |name| (format!("{DIRECTORY}{name}/solution"), Solution([("src/a.rs".into(), "x".into())].into()));
        let crates = Crates::from(["raft", "txn"].map(layer));
        let packages = Vec::from_iter(crates.keys());
        let edited = |path| Vec::from_iter(texts_of(&with_files(&crates, &[(path, "y".into())].into())).into_values());
        assert_eq!(edited(path_of(&packages, "txn/src/a.rs")), ["x", "y"]);
        assert_eq!(edited(path_of(&packages[..1], "src/a.rs")), ["y", "x"]);
    }
}
