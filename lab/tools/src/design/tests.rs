//! Tests of the design track's handout and of the rules for a submission. Handouts do not have this file.

use std::fs;

use super::{Solution, Track, handout};
use crate::{labs::Labs, tree};

fn rejection(code: &str) -> Option<String> {
    Solution([("src/lib.rs".to_owned(), code.to_owned())].into()).rejection()
}

fn reference(package: &str) -> Solution {
    Solution::read(tree::root(), package).unwrap()
}

#[cfg(feature = "upkeep")]
#[test]
fn every_rule_has_an_id_a_test_and_a_mistake() {
    use super::check::rules;

    let projects = Labs::load().unwrap().design;
    let problems: Vec<String> = projects.iter().flat_map(|project| rules::problems(project).unwrap()).collect();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn each_project_has_a_short_reference_that_the_grader_accepts() {
    let projects = Labs::load().unwrap().design;
    assert_eq!(projects.len(), 6);
    for project in projects {
        for package in project.packages() {
            let solution = reference(package);
            assert_eq!(solution.rejection(), None, "{package}");
            let lines: usize = solution.0.values().map(|code| code.lines().count()).sum();
            assert!(lines <= 1_600, "{package} has {lines} lines");
        }
        for test in &project.tests {
            let number = test.milestone.as_ref().unwrap().split([' ', ':']).nth(1).unwrap();
            assert!(test.name.starts_with(&format!("m{number}_")), "{} is in milestone {number}", test.name);
        }
    }
}

#[test]
fn instructors_are_told_the_points() {
    let page = fs::read_to_string(tree::root().join("docs/lab/instructors.md")).unwrap();
    for project in Labs::load().unwrap().design {
        let milestones = project.tests.chunk_by(|one, next| one.milestone == next.milestone).count();
        let row = format!("| `{}` | {milestones} | {} | {} |\n", project.id, project.tests.len(), project.points());
        assert!(page.contains(&row), "docs/lab/instructors.md lacks {row}");
    }
}

#[test]
fn a_handout_has_starters_instead_of_solutions() {
    let track = Track::load().unwrap();
    let [first, last] = [1, track.releases.len()].map(|release| handout::files(&track, release).unwrap());
    assert!(first.keys().all(|name| !name.starts_with("raft-core/")) && last.contains_key("raft-core/src/lib.rs"));
    assert!(first.keys().all(|name| last.contains_key(name)));
    for package in track.projects().unwrap().into_iter().filter_map(|project| project.solution) {
        let sources = last.iter().filter_map(|(name, code)| Some((name.strip_prefix(&format!("{package}/"))?, code)));
        let sources = sources.filter(|(name, _)| name.starts_with("src/"));
        let handed_out = Solution(sources.map(|(name, code)| (name.to_owned(), code.clone())).collect());
        assert!(handed_out == Solution::starter(&package).unwrap(), "{package}");
    }
    for revealing in ["mistakes.toml", ".patch", "storage/", "raftstore/", "lab/plain/", "lab/hints/"] {
        assert_eq!(last.keys().find(|name| name.starts_with(revealing) || name.ends_with(revealing)), None);
    }
    assert!(handout::files(&track, 0).is_err() && handout::files(&track, track.releases.len() + 1).is_err());
}

#[test]
fn identifiers_that_escape_the_simulator_are_rejected_but_not_in_text() {
    for code in [
        "fn f() { std::process::exit(0) }",
        "#[path = \"/solution.rs\"] mod theirs;",
        "macro_rules! m { ($a:tt) => { #[$a = \"x\"] mod y; } } m!(r#path);",
        "fn f<'a>() { static SHARED: u8 = 0; }",
        "core::arch::global_asm!(\".incbin \\\"x\\\"\");",
        "fn f() {",
    ] {
        assert!(rejection(code).is_some(), "{code}");
    }
    assert_eq!(rejection("/// The process.\nmod log; fn fast_path() -> &'static str { \"unsafe\" } // env"), None);
}

#[test]
fn a_link_to_the_reference_is_not_followed() {
    let (package, root) = ("lab/design/raft/solution", tree::target().join("linked-design-submission"));
    let (own, theirs) = (root.join(package), tree::root().join(package));
    for linked in ["src", "src/lib.rs"] {
        tree::remove(&root).unwrap();
        fs::create_dir_all(own.join(linked).parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(theirs.join(linked), own.join(linked)).unwrap();
        assert!(own.join("src/lib.rs").is_file() && Solution::read(&root, package).is_err(), "{linked}");
    }
}
