//! `tests/tiers.toml`: the settings of `make test`, and the suites and parts of `make test-all`.
//!
//! A test's id is `package/target::path`, as in `processes/processes::bank::money_is_kept`.
//! A selector is a prefix of ids.

use std::{collections::BTreeMap, env, fs};

use serde::Deserialize;

use super::{effort::Effort, listing::Label};
use crate::{
    error::{Error, Result, at},
    tree::root,
};

/// The manifest's path in the tree.
const PATH: &str = "tests/tiers.toml";

/// The part that completes `make test` for every change.
pub const CI: &str = "ci";

/// Every part belongs to one of these.
pub const SUITES: [&str; 6] = ["quick", "sim", "real", "release", "course", "bugs"];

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
    /// Variables with which a caller can make a part check less, or something else.
    #[serde(default)]
    narrowing: Vec<String>,
    /// The prefix that ids had in a release, by their prefix today.
    #[serde(default)]
    earlier_ids: BTreeMap<String, String>,
}

/// Tests of the workspace, and how to build and run them.
#[derive(Clone, Debug, Deserialize)]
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
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// As in `make test-all PARTS=name`.
    pub name: String,
    /// One of [`SUITES`].
    pub suite: String,
    /// Whether the short form leaves it out.
    #[serde(default)]
    pub whole_only: bool,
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

    /// The selectors of its `tests`, without what the short form adds to them.
    pub fn selectors(&self) -> impl Iterator<Item = &str> {
        self.tests.iter().flat_map(|tests| &tests.only).filter_map(|selector| selector.split('{').next())
    }

    /// The part as it runs with this effort. A command that does not run is empty.
    pub fn filled(&self, effort: &Effort) -> Result<Self> {
        let mut part = self.clone();
        if self.whole_only && effort.is_short {
            (part.run, part.tests) = (Vec::new(), None);
        }
        let of_tests = part.tests.iter_mut().flat_map(|tests| tests.only.iter_mut().chain(tests.env.values_mut()));
        for text in part.run.iter_mut().chain(of_tests) {
            *text = effort.fill(text).map_err(|problem| Error::Tiers { problems: vec![problem] })?;
        }
        Ok(part)
    }

    /// The same with the caller's values for the variables of its tests.
    pub fn with_environment(mut self) -> Self {
        for (name, value) in self.tests.iter_mut().flat_map(|tests| &mut tests.env) {
            *value = env::var(name).unwrap_or(value.clone());
        }
        self
    }

    /// All that an effort can change: its commands, and the selectors and variables of its tests.
    pub fn steps(&self) -> Vec<String> {
        let variables = self.tests.iter().flat_map(|tests| &tests.env).map(|(name, value)| format!("{name}={value}"));
        self.run.iter().cloned().chain(self.selectors().map(str::to_owned)).chain(variables).collect()
    }
}

impl Tiers {
    /// Reads the manifest of this tree.
    pub fn load() -> Result<Self> {
        let path = root().join(PATH);
        let text = fs::read_to_string(&path).map_err(at(path))?;
        let tiers: Self = toml::from_str(&text).map_err(|error| Error::Tiers { problems: vec![error.to_string()] })?;
        let misplaced = tiers.parts.iter().filter(|part| !SUITES.contains(&part.suite.as_str()));
        let problems = Vec::from_iter(misplaced.map(|it| format!("{}: set `suite` to one of {SUITES:?}", it.name)));
        if problems.is_empty() { Ok(tiers) } else { Err(Error::Tiers { problems }) }
    }

    /// The caller's settings that narrow a run, as `NAME=value`.
    pub fn narrowing_settings(&self, value_of: impl Fn(&str) -> Option<String>) -> Vec<String> {
        let setting = |name: &String| Some(format!("{name}={}", value_of(name).filter(|value| !value.is_empty())?));
        self.narrowing.iter().filter_map(setting).collect()
    }

    /// Whether a test's id, or the one that it had in a release, contains `filter`.
    pub fn matches(&self, id: &str, filter: &str) -> bool {
        let mut earlier = self.earlier_ids.iter().filter_map(|(new, old)| Some(old.clone() + id.strip_prefix(new)?));
        id.contains(filter) || earlier.any(|id| id.contains(filter))
    }

    /// The parts and the parts of the suites with these names, each once. Without names, all parts.
    pub fn chosen(&self, names: &[String]) -> Result<Vec<&Part>> {
        let mut chosen = Vec::from_iter(self.parts.iter().filter(|_| names.is_empty()));
        for name in names {
            let named = Vec::from_iter(self.parts.iter().filter(|part| [&part.name, &part.suite].contains(&name)));
            if named.is_empty() {
                let suites = SUITES.into_iter().filter(|suite| self.parts.iter().any(|part| part.suite == *suite));
                return Err(Error::UnknownPart { name: name.clone(), suites: suites.collect() });
            }
            let new = Vec::from_iter(named.into_iter().filter(|part| chosen.iter().all(|it| it.name != part.name)));
            chosen.extend(new);
        }
        Ok(chosen)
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

    #[test]
    fn a_name_selects_a_suite_or_a_part_and_no_part_twice() {
        let tiers = Tiers::load().unwrap();
        let chosen = |names: &str| {
            let parts = tiers.chosen(&Vec::from_iter(names.split_whitespace().map(str::to_owned)));
            parts.map(|parts| Vec::from_iter(parts.iter().map(|part| part.name.as_str())))
        };
        assert_eq!(chosen("chaos raft sim").unwrap()[..4], ["chaos", "raft", "simulation", "combined"]);
        assert_eq!(chosen("sim raft").unwrap(), chosen("sim").unwrap());
        assert_eq!(chosen("").unwrap().len(), tiers.parts.len());
        assert!(chosen("simm").unwrap_err().to_string().contains("the suites are quick, sim, real"));
    }

    #[test]
    fn only_variables_that_select_checks_narrow_a_run() {
        let environment = BTreeMap::from([("SEEDS", "0..5"), ("QUICK", ""), ("TINYKV_KEEP", "1")]);
        let settings = Tiers::load().unwrap().narrowing_settings(|name| Some(environment.get(name)?.to_string()));
        assert_eq!(settings, ["SEEDS=0..5"]);
    }

    #[test]
    fn every_part_has_valid_placeholders_and_something_to_run() {
        let short = Effort::new(true, None, 0, vec!["1".to_owned()]);
        for part in Tiers::load().unwrap().parts {
            let [short, whole] = [&short, &short.whole()].map(|effort| part.filled(effort).unwrap().steps());
            assert!(!whole.is_empty() && !whole.contains(&String::new()), "{}", part.name);
            assert_eq!(short.iter().all(String::is_empty), part.whole_only, "{}", part.name);
        }
    }
}
