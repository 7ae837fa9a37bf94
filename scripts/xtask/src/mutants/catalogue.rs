//! The bugs in `tests/mutants`, and the checks that must detect each. `docs/contribute/maintaining.md` has the keys.
//!
//! Invariant: every loaded bug applies to the tree, and names a test or an invariant.

use std::{collections::BTreeSet, fs};

use lab_tools::bugs::{self, Bug, Texts};
use serde::Deserialize;

use crate::{
    error::{Result, ToolError, at},
    tree,
};

/// A program that runs seeds up to the first failure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Simulator {
    pub package: &'static str,
    pub program: &'static str,
}

pub const RAFT: Simulator = Simulator { package: "test-raft", program: "sim-raft" };
pub const CLUSTER: Simulator = Simulator { package: "test-raftstore", program: "sim" };

/// Each catalogue, with the simulator, flags and seeds of the bugs that choose no others.
const CATALOGUES: [(&str, Simulator, &str, &str); 6] = [
    ("test-raft", RAFT, "", RAFT_SEEDS),
    ("test-raftstore", CLUSTER, "", "0..500"),
    ("storage", CLUSTER, "--transactions", "0..500"),
    ("change-feed", CLUSTER, "--transactions", "0..500"),
    ("client-core", CLUSTER, "--transactions", "0..500"),
    ("scheduler", CLUSTER, "--auto-schedule", "0..200"),
];
const RAFT_SEEDS: &str = "0..5000";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Expected {
    #[serde(default)]
    rules: Vec<String>,
    #[serde(default)]
    tests: Vec<String>,
    project: Option<String>,
    simulation: Option<String>,
    seeds: Option<String>,
}

/// One bug.
pub struct Mutant {
    pub name: String,
    /// The name of its catalogue.
    pub of: &'static str,
    /// The files that it changes.
    pub edited: Texts,
    /// The invariants that may report it.
    pub rules: Vec<String>,
    /// The tests that detect it: a program such as `raftstore/stores`, and a part of their paths.
    pub tests: Vec<(String, String)>,
    /// The project whose graded cluster tests may report one of its invariants.
    pub project: Option<String>,
    pub simulator: Simulator,
    /// Select the simulation.
    pub flags: String,
    /// Make the simulator inject the bug, if it has no edits.
    pub injection: String,
    pub seeds: String,
}

/// All bugs, and the files that they change as the tree has them.
pub fn load() -> Result<(Vec<Mutant>, Texts)> {
    let mut catalogues = bugs::mutant_catalogues::<Expected>()?;
    let files = BTreeSet::from_iter(catalogues.values().flatten().flat_map(|bug| &bug.edits).map(|edit| &edit.file));
    let mut correct = Texts::new();
    for file in tree::files()?.into_iter().filter(|file| files.contains(file)) {
        correct.insert(file.clone(), fs::read_to_string(tree::root().join(&file)).map_err(at(file))?);
    }
    let (mut mutants, mut problems) = (Vec::new(), Vec::new());
    for catalogue @ (of, ..) in CATALOGUES {
        let listed = catalogues.remove(of);
        problems.extend(listed.is_none().then(|| format!("{of}.toml is missing; restore it")));
        for bug in listed.unwrap_or_default() {
            match Mutant::new(bug, catalogue, &correct) {
                Ok(mutant) => mutants.push(mutant),
                Err(problem) => problems.push(format!("{of}.toml: {problem}")),
            }
        }
    }
    problems.extend(catalogues.keys().map(|name| format!("{name}.toml is unknown; use one of {}", names().join(", "))));
    match problems.is_empty() {
        true => Ok((mutants, correct)),
        false => Err(ToolError::Usage(format!("tests/mutants:\n  {}", problems.join("\n  "))).into()),
    }
}

/// The names of the catalogues.
pub fn names() -> [&'static str; 6] {
    CATALOGUES.map(|(name, ..)| name)
}

impl Mutant {
    fn new(
        bug: Bug<Expected>,
        (of, simulator, flags, usual_seeds): (&'static str, Simulator, &str, &str),
        correct: &Texts,
    ) -> std::result::Result<Self, String> {
        let edited = bug.apply(correct).map_err(|error| error.to_string())?;
        let (name, Expected { rules, tests, project, simulation, seeds }) = (bug.name, bug.expected);
        if rules.is_empty() && tests.is_empty() {
            return Err(format!("{name}: add the `rules` or the `tests` that detect it"));
        }
        let split = |test: &String| {
            let parts = test.split_once("::").filter(|(program, part)| program.contains('/') && !part.is_empty());
            let parts = parts.ok_or_else(|| format!("{name}: write `{test}` as PACKAGE/TARGET::NAME"));
            parts.map(|(program, part)| (program.to_owned(), part.to_owned()))
        };
        let tests = tests.iter().map(split).collect::<std::result::Result<_, _>>()?;
        let (flags, seeds) = (simulation.unwrap_or(flags.to_owned()), seeds.unwrap_or(usual_seeds.to_owned()));
        Ok(Self { name, of, edited, rules, tests, project, simulator, flags, injection: String::new(), seeds })
    }

    /// A promise that the Raft simulator can break itself, from a line of `sim-raft --list-broken`.
    pub fn of_broken_promise(line: &str) -> Option<Self> {
        let (name, rules) = line.split_once(' ')?;
        Some(Self {
            name: name.to_owned(),
            of: RAFT.package,
            edited: Texts::new(),
            rules: rules.split(' ').map(str::to_owned).collect(),
            tests: Vec::new(),
            project: None,
            simulator: RAFT,
            flags: String::new(),
            injection: format!("--broken {name}"),
            seeds: RAFT_SEEDS.to_owned(),
        })
    }
}

/// The name of the package that has this file.
pub fn package_of(file: &str) -> Result<String> {
    let manifests = std::path::Path::new(file).ancestors().map(|directory| directory.join("Cargo.toml"));
    let manifest = manifests.into_iter().find(|it| tree::root().join(it).is_file()).unwrap_or_default();
    let manifest: toml::Table = tree::read_toml(&manifest.to_string_lossy())?;
    let name = manifest.get("package").and_then(|package| package.get("name")?.as_str());
    Ok(name.ok_or_else(|| ToolError::Usage(format!("{file} is in no package; correct the bug's `file`")))?.to_owned())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_bug_applies_and_every_test_that_it_names_exists() {
        // A handout has no bugs.
        if !tree::root().join("lab/plain").exists() {
            return;
        }
        let (mutants, _) = load().unwrap_or_else(|error| panic!("{error}"));
        for name in names() {
            assert!(mutants.iter().filter(|it| it.of == name).count() >= 10, "few bugs are left in {name}");
        }
        let mut functions = BTreeMap::<_, Vec<_>>::new();
        for file in tree::files().unwrap().iter().filter(|file| file.ends_with(".rs")) {
            let Ok(package) = package_of(file) else { continue };
            let name = |line: &str| Some(line.split_once("fn ")?.1.split_once('(')?.0.to_owned());
            let code = fs::read_to_string(tree::root().join(file)).unwrap();
            functions.entry(package).or_default().extend(code.lines().filter_map(name));
        }
        for Mutant { name, tests, .. } in &mutants {
            for (program, part) in tests {
                let package = program.split('/').next().unwrap();
                assert!(functions[package].iter().any(|it| it.contains(part)), "{name}: {package} has no test {part}");
            }
        }
    }
}
