//! Changes to a reference solution: the wrong ones of `mistakes.toml`, and the correct ones of `alternatives.toml`.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::rules;
use crate::{
    design::{DIRECTORY, Solution},
    error::{Error, Result},
    labs::Project,
    scoring::Class,
    tree,
};

/// The crates that a project tests, by directory.
pub type Crates = BTreeMap<String, Solution>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MistakesFile {
    mistake: Vec<Variant>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlternativesFile {
    alternative: Vec<Variant>,
}

/// All variants of a project's reference solution.
#[derive(Default)]
pub struct Variants {
    pub mistakes: Vec<Variant>,
    pub alternatives: Vec<Variant>,
}

/// A mistake or an alternative.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Variant {
    pub what: String,
    /// The rules that it violates, each with its phase if it has phases.
    #[serde(default)]
    pub breaks: Vec<String>,
    /// Its worst consequence, if that is not the worst class of those rules.
    pub harm: Option<Class>,
    /// Whether it breaks a feature even in the basic run of a milestone.
    #[serde(default)]
    pub fails_basic_run: bool,
    file: String,
    right: String,
    wrong: String,
    #[serde(default)]
    also: Vec<Edit>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Edit {
    file: String,
    right: String,
    wrong: String,
}

impl Variants {
    /// Reads both files. That of the alternatives is optional.
    pub fn load(project: &Project) -> Result<Self> {
        let mut variants = Self::default();
        let [mistakes, alternatives] =
            ["mistakes", "alternatives"].map(|name| format!("{DIRECTORY}{}/{name}.toml", project.suffix()));
        if rules::apply_to(project) {
            variants.mistakes = tree::read_toml::<MistakesFile>(&mistakes)?.mistake;
        }
        if tree::root().join(&alternatives).exists() {
            variants.alternatives = tree::read_toml::<AlternativesFile>(&alternatives)?.alternative;
        }
        match variants.alternatives.iter().find(|it| !it.breaks.is_empty() || it.harm.is_some() || it.fails_basic_run) {
            Some(it) => Err(Error::Usage(format!(
                "{alternatives}: {}: only a mistake can have `breaks`, `harm` or `fails_basic_run`",
                it.what
            ))),
            None => Ok(variants),
        }
    }
}

impl Variant {
    /// Whether its description or one of its rules contains the text.
    pub fn mentions(&self, text: &str) -> bool {
        self.what.contains(text) || self.breaks.iter().any(|rule| rule.contains(text))
    }

    /// The reference solution with its edits, made in order.
    pub fn apply(&self, reference: &Crates) -> Result<Crates> {
        let mut crates = reference.clone();
        let further = self.also.iter().map(|edit| (&edit.file, &edit.right, &edit.wrong));
        for (file, right, wrong) in [(&self.file, &self.right, &self.wrong)].into_iter().chain(further) {
            let unknown = || Error::Usage(format!("the reference solution has no file {file}; correct `file`"));
            let code = code_of(&mut crates, file).ok_or_else(unknown)?;
            match code.matches(right).count() {
                1 => *code = code.replace(right, wrong),
                count => {
                    return Err(Error::Usage(format!("{file} must contain this once, not {count} times: {right}")));
                }
            }
        }
        // An edit often leaves something unused.
        for root in crates.values_mut().filter_map(|solution| solution.0.get_mut("src/lib.rs")) {
            root.insert_str(0, "#![allow(warnings)] ");
        }
        Ok(crates)
    }
}

/// Finds `src/log.rs` in the only crate, or `raft/src/log.rs` among several.
fn code_of<'a>(crates: &'a mut Crates, file: &str) -> Option<&'a mut String> {
    if crates.len() == 1 {
        return crates.values_mut().next()?.0.get_mut(file);
    }
    let (layer, file) = file.split_once('/')?;
    crates.get_mut(&format!("{DIRECTORY}{layer}/solution"))?.0.get_mut(file)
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
    fn each_edit_changes_one_place_in_the_layer_that_it_names() {
        let layer =
            |name| (format!("{DIRECTORY}{name}/solution"), Solution([("src/a.rs".into(), "x y y".into())].into()));
        let apply = |file: &str, right: &str| {
            let first = "what = 'w'\nfile = 'raft/src/a.rs'\nright = 'x'\nwrong = '1'";
            let text = format!("{first}\nalso = [{{ file = '{file}', right = '{right}', wrong = '2' }}]");
            let crates = toml::from_str::<Variant>(&text).unwrap().apply(&["raft", "txn"].map(layer).into());
            crates.map(|crates| crates.values().map(|it| it.0["src/a.rs"].clone()).collect::<Vec<_>>())
        };
        assert_eq!(apply("txn/src/a.rs", "x").unwrap(), ["1 y y", "2 y y"]);
        assert!(apply("txn/src/a.rs", "y").unwrap_err().to_string().contains("not 2 times"));
        assert!(apply("src/a.rs", "x").unwrap_err().to_string().contains("no file src/a.rs"));
    }
}
