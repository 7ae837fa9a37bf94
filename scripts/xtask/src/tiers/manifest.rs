//! `tests/tiers.toml`: the settings of `make test`, and the parts of `make test-all`.
//!
//! A test's id is `package/target::path`, as in `processes/processes::bank::money_is_kept`.
//! A selector is a prefix of ids.

use std::{collections::BTreeMap, fs};

use serde::Deserialize;

use super::listing::Label;
use crate::{
    error::{Error, Result, at},
    tree::root,
};

/// The manifest's path in the tree.
const PATH: &str = "tests/tiers.toml";

/// The part that completes `make test` for every change.
pub const CI: &str = "ci";

/// The whole file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tiers {
    /// Arguments of `cargo test` that build every test of the workspace.
    pub workspace: Vec<String>,
    /// How `make test` and the part [`CI`] run their tests.
    pub test: Selection,
    /// The parts of `make test-all`, in order.
    #[serde(rename = "part")]
    pub parts: Vec<Part>,
    /// The prefix that ids had in a release, by their prefix today.
    #[serde(default)]
    earlier_ids: BTreeMap<String, String>,
}

/// Tests of the workspace, and how to build and run them.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// Arguments of `cargo test` that build the programs.
    #[serde(default)]
    pub cargo: Vec<String>,
    /// Selectors of the tests that a part runs.
    #[serde(default)]
    pub only: Vec<String>,
    /// The programs whose tests mostly wait for timeouts, and so run beside the others.
    #[serde(default)]
    pub waiting: Vec<String>,
    /// Whether the tests start the release programs instead of those that `cargo` builds with them.
    #[serde(default)]
    pub release_programs: bool,
    /// Environment variables of the tests, unless the caller has set them.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

/// A part of `make test-all`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// As in `make test-all PARTS=name`.
    pub name: String,
    /// One line for the list of parts.
    pub about: String,
    /// Shell commands, run in the root of the tree before the `tests`.
    #[serde(default)]
    pub run: Vec<String>,
    /// Tests of the workspace.
    pub tests: Option<Selection>,
    /// Files and directories outside the workspace whose tests the commands run.
    #[serde(default)]
    pub sources: Vec<String>,
}

impl Part {
    /// Whether its `tests` include this one. They repeat those that run for every change, but not another part's.
    pub fn selects(&self, test: &Label) -> bool {
        let is_available = test.part.as_ref().is_none_or(|part| part == CI || *part == self.name);
        is_available && self.selectors().any(|selector| test.id.starts_with(selector))
    }

    /// The selectors of its `tests`.
    pub fn selectors(&self) -> impl Iterator<Item = &String> {
        self.tests.iter().flat_map(|tests| &tests.only)
    }
}

impl Tiers {
    /// Reads the manifest of this tree.
    pub fn load() -> Result<Self> {
        let path = root().join(PATH);
        let text = fs::read_to_string(&path).map_err(at(path))?;
        toml::from_str(&text).map_err(|error| Error::Tiers { problems: vec![error.to_string()] })
    }

    /// Whether a test's id, or the one that it had in a release, contains `filter`.
    pub fn matches(&self, id: &str, filter: &str) -> bool {
        let mut earlier = self.earlier_ids.iter().filter_map(|(new, old)| Some(old.clone() + id.strip_prefix(new)?));
        id.contains(filter) || earlier.any(|id| id.contains(filter))
    }

    /// The part with this name.
    pub fn part(&self, name: &str) -> Result<&Part> {
        self.parts.iter().find(|part| part.name == name).ok_or_else(|| Error::UnknownPart {
            name: name.to_owned(),
            known: self.parts.iter().map(|part| part.name.clone()).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_also_selects_a_test_by_its_released_id() {
        let matches = |filter| Tiers::load().unwrap().matches("processes/processes::bank::kept", filter);
        assert_eq!(["bank::", "server/processes::bank", "server/lib"].map(matches), [true, true, false]);
    }
}
