//! Tests of the languages' handouts that need no tester. `make check-design ONLY=handouts` runs the real one.

use std::{env, os::unix::fs::PermissionsExt, process::Command};

use super::*;

fn handouts() -> Vec<(Language, Snapshot)> {
    let languages = Language::all().unwrap();
    assert!(languages.len() >= 2);
    let with_files = |language| {
        let files = files(&language, "linux-x86_64").unwrap();
        (language, files)
    };
    languages.into_iter().map(with_files).collect()
}

#[test]
fn the_students_directories_hold_exactly_the_starters() {
    for (language, mut files) in handouts() {
        let starters = tree::root().join(language.directory()).join("starter");
        let starters = Snapshot::read(&starters, tree::files_of(&starters).unwrap()).unwrap();
        files.retain(|name| ["rpc/", "raft/", "starter/", "tests/"].iter().any(|it| name.starts_with(it)));
        assert_eq!(files.texts, starters.texts);
    }
}

#[test]
fn no_page_needs_rust_or_has_a_dead_link() {
    for (language, files) in handouts() {
        for (name, page) in files.texts.iter().filter(|(name, _)| name.ends_with(".md")) {
            for word in ["cargo ", "```rust", ".rs", "your crate", "tests/src", "solution/src", "todo!"] {
                assert!(!page.contains(word), "{name} has `{word}`; move it to a section \"... in Rust\"");
            }
            let links = page.split("](").skip(1).filter_map(|rest| rest.split_once(')')?.0.split_once('#'));
            for (file, anchor) in links.filter(|(file, _)| !file.contains(':')) {
                let target = if file.is_empty() { page } else { &files.texts[&subset::resolve(name, file)] };
                let letters = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
                let is_heading = |line: &str| line.starts_with('#') && letters(line) == letters(anchor);
                assert!(target.lines().any(is_heading), "{name} links to {file}#{anchor}");
            }
        }
        let link = format!("[interface](../../../{})", pages::page_of(&language));
        assert!(files.texts["docs/lab/design/raft-spec.md"].contains(&link));
    }
}

#[test]
fn every_page_is_reachable_and_has_its_definitions() {
    for (language, files) in handouts() {
        assert_eq!(crate::handout::inspect::page_problems(&files), [].into(), "{}", language.name);
    }
}

/// What `make` prints in a handout whose own tester does not run, and whose installed one prints what it was given.
fn make_with(environment: &[(&str, &str)], arguments: &[&str]) -> String {
    let (out, mut language) = (tempfile::tempdir().unwrap(), Language::named("python").unwrap().unwrap());
    language.build = ["echo", "it's  $built #", "{project}"].map(str::to_owned).into();
    language.run = vec!["{out}/{project}".to_owned()];
    files(&language, "none").unwrap().write(out.path()).unwrap();
    tree::write(&out.path().join("bin/tinykv-tester-linux-x86_64"), "#!/bin/sh\nexit 1\n").unwrap();
    let installed = out.path().join("tinykv-tester");
    tree::write(&installed, "#!/bin/sh\nprintf '%s|' \"$PROGRAM\" \"$DEFAULT_PROGRAM\" \"$SEEDS\" \"$@\"\n").unwrap();
    fs::set_permissions(installed, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", out.path().display(), env::var("PATH").unwrap());
    let mut make = Command::new("make");
    make.current_dir(&out).env_clear().env("PATH", path).envs(environment.iter().copied());
    let output = make.args(arguments).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn make(arguments: &[&str]) -> String {
    make_with(&[], arguments)
}

#[test]
fn make_warns_of_a_program_in_the_environment() {
    let printed = make_with(&[("PROGRAM", "unrelated")], &["test-design-rpc"]);
    assert!(printed.contains("PROGRAM is ignored") && !printed.contains("unrelated"), "{printed}");
}

#[test]
fn make_builds_and_runs_the_program_of_a_project_or_test() {
    let start = |name| format!("it's  $built # {name}\ntarget/programs/{name}|target/programs/{name}|");
    assert_eq!(
        make(&["test-design-mixed", "MILESTONE=2", "TEST=rpc", "SEEDS=0..9"]),
        start("raft") + "0..9|test-project|design-mixed|--only|rpc|--milestone|2|"
    );
    assert_eq!(make(&["shrink", "TEST=m1_a_rpc", "SEED=7"]), start("rpc") + "7|shrink-test|m1_a_rpc|");
    assert!(make(&["shrink", "TEST=m1_a_rpc"]).contains("SEED is required"));
}

#[test]
fn make_passes_another_program_on_unchanged() {
    let program = r#"'my  dir/a' "$HOME" $(error no), \n #1"#;
    assert_eq!(
        make(&["replay-test", "TEST=m1_a_raft", &format!("PROGRAM={program}")]),
        format!("{program}|target/programs/raft||replay-test|m1_a_raft|")
    );
}
