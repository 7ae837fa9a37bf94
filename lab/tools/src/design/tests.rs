//! Tests of the design track's handout and of the rules for a submission. Handouts do not have this file.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    sync::LazyLock,
};

use super::{Solution, Track, handout, language::Language};
use crate::{
    error::Error,
    grade::layers,
    handout::{inspect, leaks::threes_of},
    labs::Labs,
    scoring::Scoring,
    snapshot::Snapshot,
    tree,
};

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

/// The files of each release.
static RELEASES: LazyLock<Vec<Snapshot>> = LazyLock::new(|| {
    let track = Track::load().unwrap();
    (1..=track.releases.len()).map(|release| handout::files(&track, release).unwrap()).collect()
});

fn packages() -> BTreeSet<String> {
    Labs::load().unwrap().design.into_iter().filter_map(|project| project.solution).collect()
}

#[test]
fn the_scoring_reaches_the_projects_and_the_handout() {
    let (name, empty) = ("lab/design/track.toml", tempfile::tempdir().unwrap());
    let track: Track =
        toml::from_str("projects = ['rpc']\nscoring = 'tests'\n[[release]]\nfiles = []\nmax_lines = 1").unwrap();
    assert_eq!(track.projects().unwrap()[0].scoring, Scoring::Tests);
    assert_eq!(Track::scoring_in(tree::root(), &handout::files(&track, 1).unwrap().texts).unwrap(), Scoring::Tests);
    assert_eq!(Track::scoring_in(empty.path(), &[].into()).unwrap(), Scoring::Harm);
    tree::write(&empty.path().join(name), "scoring = 'old'").unwrap();
    assert!(Track::scoring_in(empty.path(), &[].into()).unwrap_err().to_string().contains("`tests` or `harm`"));
}

#[test]
fn each_part_comes_with_its_release_and_stays() {
    let first_with =
        |prefix: &str| Some(RELEASES.iter().position(|it| it.names().any(|name| name.starts_with(prefix)))? + 1);
    for (part, release) in [("rpc", 1), ("raft", 1), ("txn", 1), ("store", 2), ("stack", 3), ("cluster", 3)] {
        assert_eq!(first_with(&format!("lab/design/{part}/")), Some(release), "{part}");
        assert_eq!(first_with(&format!("docs/lab/design/{part}")), Some(release), "{part}");
    }
    assert_eq!(["raft-core/", "tests/chaos/", "tests/chaos/preload"].map(first_with), [Some(2), Some(3), None]);
    assert_eq!(first_with("tests/chaos/driver"), None);
    let languages = Language::all().unwrap();
    for name in tree::files().unwrap().iter().filter(|name| name.starts_with("docs/lab/design/")) {
        let page = name.trim_start_matches("docs/lab/design/").trim_end_matches(".md");
        let is_for_a_language =
            ["protocol", "checker"].contains(&page) || languages.iter().any(|language| language.name == page);
        assert!(first_with(name).is_some() || is_for_a_language, "no release has {name}; add it to track.toml");
    }
    for pair in RELEASES.windows(2) {
        assert!(BTreeSet::from_iter(pair[0].names()).is_subset(&pair[1].names().collect()));
    }
    let track = Track::load().unwrap();
    assert!(handout::files(&track, 0).is_err() && handout::files(&track, RELEASES.len() + 1).is_err());
}

#[test]
fn every_page_is_reachable_and_has_its_definitions() {
    for (number, release) in (1..).zip(RELEASES.iter()) {
        assert_eq!(inspect::page_problems(release), [].into(), "release {number}");
    }
}

#[test]
fn only_a_target_of_a_later_release_prints_the_upgrade() {
    let release_for = |target| inspect::release_for(&RELEASES[0], target).unwrap_or_default();
    let targets = ["test-design-store", "test-design-stack", "my-cluster", "test-design-rpc", "my-clutser"];
    assert_eq!(targets.map(release_for), ["RELEASE=2", "RELEASE=3", "RELEASE=3", "", ""]);
    assert_eq!(inspect::release_for(&RELEASES[1], "test-design-store"), None);
}

/// A later release therefore changes none of a student's files.
#[test]
fn every_release_has_the_same_starters_instead_of_solutions() {
    for package in packages() {
        for release in RELEASES.iter().filter(|it| it.texts.contains_key(&format!("{package}/Cargo.toml"))) {
            let sources = release.texts.iter().filter(|(name, _)| name.starts_with(&format!("{package}/src/")));
            let sources = sources.map(|(name, code)| (name[package.len() + 1..].to_owned(), code.clone()));
            assert!(Solution(sources.collect()) == Solution::starter(&package).unwrap(), "{package}");
        }
    }
}

#[test]
fn no_release_has_three_lines_of_a_reference_or_a_file_that_reveals_one() {
    let mut secrets = BTreeMap::new();
    for package in packages() {
        for (file, code) in reference(&package).0 {
            // Imports and numbered protobuf fields coincide by chance.
            let is_common = |line: &String| line.starts_with("use ") || line.starts_with("#[prost(");
            let threes = threes_of(&code).into_iter().filter(|(_, three)| !three.iter().any(is_common));
            secrets.extend(threes.map(|(line, three)| (three, format!("{package}/{file}:{line}"))));
        }
    }
    assert!(secrets.len() > 100);
    let endings = ["alternatives.toml", "equivalent.toml", "mistakes.toml", "rules.toml"];
    let directories = ["storage/", "raftstore/", "lab/plain/", "lab/hints/", "tests/mutants/"];
    let mut leaks = BTreeSet::new();
    for (name, text) in RELEASES.iter().flat_map(|release| &release.texts).collect::<BTreeSet<_>>() {
        assert!(
            !endings.iter().any(|it| name.ends_with(it)) && !directories.iter().any(|it| name.starts_with(it)),
            "{name}"
        );
        leaks.extend(
            threes_of(text).iter().filter_map(|(_, three)| Some(format!("{name} has {}", secrets.get(three)?))),
        );
    }
    assert!(leaks.is_empty(), "{leaks:#?}");
}

#[test]
fn the_grader_replaces_a_missing_rejected_or_broken_layer_by_its_starter() {
    let packages = ["rpc", "raft", "store", "txn"].map(|name| format!("lab/design/{name}/solution"));
    let (submission, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    packages.iter().for_each(|package| reference(package).write(&copy.path().join(package)).unwrap());
    for (package, code) in packages.iter().zip(["broken", "sound", "unsafe"]) {
        tree::write(&submission.path().join(package).join("src/lib.rs"), code).unwrap();
    }
    let installed = |package: &String| Solution::read(copy.path(), package).unwrap();
    let compile = || {
        assert!(packages.iter().all(|package| installed(package) != reference(package)));
        let is_broken = packages.iter().any(|package| installed(package).0["src/lib.rs"] == "broken");
        if is_broken { Err(Error::DoesNotCompile { errors: "E0425".to_owned() }) } else { Ok(()) }
    };
    let notes =
        layers::install(submission.path(), &packages, &[].into(), copy.path(), Solution::starter, compile).unwrap();
    assert_eq!((notes.len(), installed(&packages[1]).0["src/lib.rs"].as_str()), (3, "sound"));
    for (package, reason) in [(&packages[0], "E0425"), (&packages[2], "`unsafe`"), (&packages[3], "is missing")] {
        assert!(installed(package) == Solution::starter(package).unwrap(), "{package}");
        assert!(notes.iter().any(|note| note.starts_with(package) && note.contains(reason)), "{notes:?}");
    }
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
