//! `make mutants`, which is `cargo run -p xtask -- mutants`: puts known bugs into a copy of the tree, one at a time, and sees that each
//! is noticed by the rule that it breaks.
//!
//! A bug is a patch in `tests/mutants/CRATE`; its head says what the bug is and which rules name it. First the
//! crate's campaign runs over a range of seeds, then the tests that the patch names, then the graded tests of the bug's project, if it has
//! one. A campaign may also be able to break promises by itself, without a patch. A bug that nobody notices, or that is noticed by another
//! rule only, survives, and the chore fails: either the tests have a hole or the diagnosis misleads.
//!
//! In a hurry the rest is left out as soon as one of them has noticed the bug.

mod patch;
mod tree;

use self::patch::Patch;
use self::tree::Tree;
use crate::error::{Error, Result, ToolError};
use crate::verdict::Verdict;

/// A crate with a folder of bugs, and who notices them.
struct Zoo {
    /// Its name, and that of its directory in `tests/mutants`.
    package: &'static str,
    /// The crate with the program that runs seeds.
    judge: &'static str,
    /// That program.
    campaign: &'static str,
    /// What it is told beside the seeds.
    flags: &'static [&'static str],
    /// Which seeds.
    seeds: &'static str,
    /// Tests are enough for a bug that names no rule. They take seconds, and a simulator has to be compiled again.
    tests_suffice: bool,
    /// Its graded tests.
    graded: Option<&'static str>,
    /// Flags of the program: one lists the promises that it can break, with their rules, the other breaks one.
    promises: Option<(&'static str, &'static str)>,
}

/// A crate whose bugs show in its own tests, or in simulated clusters with transactions.
const fn under_transactions(package: &'static str) -> Zoo {
    Zoo {
        package,
        judge: "test-raftstore",
        campaign: "sim",
        flags: &["--transactions"],
        seeds: "0..500",
        tests_suffice: true,
        graded: None,
        promises: None,
    }
}

const ZOOS: [Zoo; 6] = [
    Zoo {
        package: "test-raft",
        judge: "test-raft",
        campaign: "sim-raft",
        flags: &[],
        seeds: "0..5000",
        tests_suffice: false,
        graded: None,
        promises: Some(("--list-broken", "--broken")),
    },
    Zoo {
        package: "test-raftstore",
        judge: "test-raftstore",
        campaign: "sim",
        flags: &[],
        seeds: "0..500",
        tests_suffice: false,
        graded: Some("lab"),
        promises: None,
    },
    under_transactions("storage"),
    under_transactions("change-feed"),
    under_transactions("client-core"),
    Zoo {
        package: "scheduler",
        judge: "test-raftstore",
        campaign: "sim",
        flags: &["--auto-schedule"],
        seeds: "0..200",
        tests_suffice: true,
        graded: None,
        promises: None,
    },
];

/// Who noticed a bug.
#[derive(Default)]
struct Noticed {
    campaign: Option<Verdict>,
    /// Of the tests that the patch names.
    named: Vec<Verdict>,
    graded: Vec<Verdict>,
}

impl Noticed {
    fn all(&self) -> impl Iterator<Item = &Verdict> {
        self.campaign.iter().chain(&self.named).chain(&self.graded)
    }

    fn by_a_rule(&self, rules: &[String]) -> Option<&Verdict> {
        self.all().find(|verdict| rules.contains(&verdict.rule))
    }

    fn is_in_doubt(&self, rules: &[String]) -> bool {
        self.named.is_empty() && self.by_a_rule(rules).is_none()
    }
}

/// A line of the table.
struct Row {
    bug: String,
    rule: String,
    campaign: String,
    tests: String,
    survived: bool,
}

/// Runs the bugs with these names, of one crate or of all; every bug if no name is given.
pub fn run(names: &[String], package: Option<&str>, quick: bool) -> Result<()> {
    let packages = ZOOS.map(|zoo| zoo.package);
    if let Some(unknown) = package.filter(|package| !packages.contains(package)) {
        return Err(ToolError::Usage(format!("{unknown} has no mutants; choose from: {}", packages.join(", "))).into());
    }
    let _scratch = crate::tree::Scratch::claim("mutants")?;
    let mut bugs = Vec::new();
    for zoo in ZOOS.iter().filter(|zoo| package.is_none_or(|package| package == zoo.package)) {
        bugs.extend(patch::all_of(zoo.package)?.into_iter().map(|patch| (zoo, patch)));
    }
    let known: Vec<String> = bugs.iter().map(|(_, patch)| patch.name.clone()).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name)) {
        return Err(Error::UnknownBug { name: name.clone(), known });
    }
    bugs.retain(|(_, patch)| names.is_empty() || names.contains(&patch.name));
    let tree = Tree::copy("tree")?;
    println!("| bug | detected by | simulation | failing tests |");
    println!("|---|---|---|---|");
    let mut survivors = Vec::new();
    let mut count = 0;
    let mut judge = |row: Row| {
        println!("| {} | {} | {} | {} |", row.bug, row.rule, row.campaign, row.tests);
        count += 1;
        if row.survived {
            survivors.push(row.bug);
        }
    };
    for (zoo, patch) in &bugs {
        judge(try_bug(&tree, zoo, patch, quick)?);
    }
    for zoo in ZOOS.iter().filter(|zoo| names.is_empty() && package.is_none_or(|package| package == zoo.package)) {
        for row in try_promises(&tree, zoo)? {
            judge(row);
        }
    }
    println!("\n{} of {count} bugs detected by the expected invariant or test", count - survivors.len());
    if survivors.is_empty() { Ok(()) } else { Err(ToolError::BugsSurvived { names: survivors }.into()) }
}

fn try_bug(tree: &Tree, zoo: &Zoo, patch: &Patch, quick: bool) -> Result<Row> {
    let applied = tree.apply(patch)?;
    let mut noticed = Noticed::default();
    let runs = !(zoo.tests_suffice && patch.rules.is_empty());
    let seeds = runs.then(|| patch.seeds.as_deref().unwrap_or(zoo.seeds));
    if let Some(seeds) = seeds {
        tree.build(zoo.judge, zoo.campaign).map_err(|error| applied.blame(error))?;
        let flags = patch.simulation.as_ref().map_or(zoo.flags.to_vec(), |flags| flags.split(' ').collect());
        noticed.campaign = tree.campaign(zoo.campaign, &[&flags[..], &["--seeds", seeds]].concat())?;
    }
    for tests in &patch.tests {
        if !quick || noticed.is_in_doubt(&patch.rules) {
            noticed.named.extend(tree.named_tests(patch, tests)?);
        }
    }
    if let (Some(test), Some(project)) = (zoo.graded, &patch.project)
        && (!quick || noticed.is_in_doubt(&patch.rules))
    {
        noticed.graded = tree.graded(zoo.judge, test, project)?;
    }
    Ok(row(&patch.name, &patch.rules, seeds, &noticed))
}

fn try_promises(tree: &Tree, zoo: &Zoo) -> Result<Vec<Row>> {
    let Some((list, flag)) = zoo.promises else { return Ok(Vec::new()) };
    tree.build(zoo.judge, zoo.campaign)?;
    let mut rows = Vec::new();
    for line in tree.run(zoo.campaign, &[list])?.lines() {
        let mut words = line.split_whitespace().map(str::to_owned);
        let Some(name) = words.next() else { continue };
        let campaign = tree.campaign(zoo.campaign, &["--seeds", zoo.seeds, flag, &name])?;
        rows.push(row(&name, &words.collect::<Vec<_>>(), Some(zoo.seeds), &Noticed { campaign, ..Noticed::default() }));
    }
    Ok(rows)
}

/// `seeds` are those of the campaign, if it ran.
fn row(bug: &str, rules: &[String], seeds: Option<&str>, noticed: &Noticed) -> Row {
    let (rule, survived) = match (noticed.by_a_rule(rules), noticed.named.first(), noticed.all().next()) {
        (Some(verdict), _, _) => (verdict.rule.clone(), false),
        (None, Some(test), _) => (format!("test {}", test.name), false),
        (None, None, _) if rules.is_empty() => ("SURVIVED: none of its tests failed".to_owned(), true),
        (None, None, Some(other)) => (format!("SURVIVED: expected {}, got {}", rules.join(" or "), other.rule), true),
        (None, None, None) => (format!("SURVIVED: expected {}, but nothing failed", rules.join(" or ")), true),
    };
    let at_seed = |verdict: &Verdict| format!("{} at seed {}", verdict.rule, verdict.seed);
    let test = |verdict: &Verdict| match verdict.rule == verdict.name {
        true => verdict.name.clone(),
        false => format!("{} ({})", verdict.name, verdict.rule),
    };
    Row {
        bug: bug.to_owned(),
        rule,
        survived,
        campaign: match (&noticed.campaign, seeds) {
            (Some(verdict), _) => at_seed(verdict),
            (None, Some(seeds)) => format!("seeds {seeds} pass"),
            (None, None) => "not run".to_owned(),
        },
        tests: noticed.named.iter().chain(&noticed.graded).map(test).collect::<Vec<_>>().join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether this is the tree of a student, which has no bugs to put back.
    fn is_handout() -> bool {
        !crate::tree::root().join("lab/plain").exists()
    }

    #[test]
    fn a_misspelt_crate_is_an_error() {
        assert!(run(&[], Some("storge"), true).unwrap_err().to_string().contains("storge has no mutants"));
    }

    #[test]
    fn every_bug_still_fits_the_tree() {
        if is_handout() {
            return;
        }
        let tree = Tree::copy("check").unwrap();
        for zoo in &ZOOS {
            let patches = patch::all_of(zoo.package).unwrap();
            assert!(patches.len() >= 10, "only {} bugs are left in {}", patches.len(), zoo.package);
            for patch in patches {
                tree.apply(&patch).map(drop).unwrap_or_else(|error| panic!("{error}"));
            }
        }
    }

    /// Names of the functions of a crate.
    fn functions(package: &str) -> Vec<String> {
        let files = crate::tree::files().unwrap();
        let is_manifest = |file: &&String| {
            let text = || std::fs::read_to_string(crate::tree::root().join(file)).unwrap();
            file.ends_with("/Cargo.toml") && text().contains(&format!("[package]\nname = \"{package}\""))
        };
        let directory = files.iter().find(is_manifest).expect(package).trim_end_matches("/Cargo.toml");
        let sources = files.iter().filter(|file| file.starts_with(&format!("{directory}/")) && file.ends_with(".rs"));
        let texts = sources.map(|file| std::fs::read_to_string(crate::tree::root().join(file)).unwrap());
        let name = |line: &str| Some(line.split_once("fn ")?.1.split_once('(')?.0.to_owned());
        texts.flat_map(|text| text.lines().filter_map(name).collect::<Vec<_>>()).collect()
    }

    #[test]
    fn every_test_that_a_bug_names_is_there() {
        if is_handout() {
            return;
        }
        let mut known = std::collections::BTreeMap::new();
        for patch in ZOOS.iter().flat_map(|zoo| patch::all_of(zoo.package).unwrap()) {
            for tests in &patch.tests {
                let functions = known.entry(tests.package.clone()).or_insert_with(|| functions(&tests.package));
                for name in &tests.names {
                    let is_there = functions.iter().any(|function| function.contains(name.as_str()));
                    assert!(is_there, "{}: {} has no test like {name}", patch.name, tests.package);
                }
            }
        }
    }
}
