//! Tests of the hunts that compile nothing. `make check-hunts` runs the bugs, and `make check-handouts` the commands.

use std::{fs, os::unix::fs::MetadataExt, time::UNIX_EPOCH};

use super::{catalogue::Hunt, *};
use crate::{bugs::Edit, handout::partial};

#[test]
fn every_project_has_three_hunts_with_three_hints_that_fit_its_given_code() {
    let groups = catalogue::load(tree::root()).unwrap();
    assert_eq!(Vec::from_iter(groups.iter().map(|it| &it.project)), ["2a", "2b", "2c", "3b", "4"]);
    assert!(groups.iter().all(|it| it.hunt.len() >= 3));
    for hunt in groups.iter().flat_map(|it| &it.hunt) {
        assert!(hunt.planted(tree::root()).unwrap().is_some_and(|files| !files.is_empty()), "{}", hunt.bug);
        assert!(hunt.hints.len() == 3 && hunt.hints[2].contains(&hunt.edits[0].file), "{}", hunt.bug);
    }
    let bug = |project, seed| choose(&groups, project, seed).map(|it| it.hunt[0].bug.clone());
    assert_eq!(bug("2AB", 1).unwrap(), groups[0].hunt[0].bug);
    assert_eq!(bug("4", 5).unwrap(), groups[4].hunt[1].bug);
    assert!(bug("3a", 1).unwrap_err().to_string().ends_with("use 2a, 2b, 2c, 3b, 4"));
}

#[test]
fn a_bug_is_planted_only_outside_exercises_whatever_the_line_endings() {
    let edits = vec![Edit { file: "a.rs".into(), right: "right\n".into(), wrong: "wrong\n".into() }];
    let hunt = Hunt { bug: String::new(), hints: Vec::new(), explanation: String::new(), incident: None, edits };
    let planted = |text: &str| {
        let root = tempfile::tempdir().unwrap();
        tree::write(&root.path().join("a.rs"), text).unwrap();
        hunt.planted(root.path()).unwrap().map(|files| files["a.rs"].clone())
    };
    let exercise = "// lab:begin 1 a hint=\"h\"\nright\n// lab:end\n";
    assert_eq!(planted(&format!("{exercise}right\r\n")), Some(format!("{exercise}wrong\n")));
    assert_eq!([exercise, "edited\n", "right\nright\n"].map(planted), [None, None, None]);
}

#[test]
fn a_handout_offers_the_hunts_of_its_finished_projects() {
    let (labs, out) = (Labs::load().unwrap(), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(tree::root().join("raft-core"), out.path().join("raft-core")).unwrap();
    let hand_out = |through| source::hand_out(out.path(), &labs, partial::projects(&labs, through).unwrap(), false);
    let offered = |unfinished| offers(out.path(), &labs, |it| it.id != unfinished).unwrap();
    hand_out("2ab").unwrap();
    assert_eq!(offered("5"), "");
    hand_out("2a").unwrap();
    assert!(offered("5").ends_with("make hunt PROJECT=2a SEED=1 OUT=../hunt-2a-1\n") && offered("2ac").is_empty());
    assert!(catalogue::load(out.path()).unwrap()[0].hunt[0].hints.is_empty());
    assert!(hand_out("2b").unwrap_err().to_string().contains("does not fit the handout"));
}

#[test]
fn a_copy_does_not_point_at_the_bug_and_shares_no_file_that_cargo_rewrites() {
    let (root, out) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let names = ["a/bug.rs", "a/other.rs", "b/lib.rs", "lab/given.pack", "tests/mutants/a.toml", catalogue::PACK]
        .map(str::to_owned);
    let built =
        ["t/1/out/a.rlib", "t/1/out/a.rmeta", "t/1/out/build_script_build", "t/2/out/probe.rlib", "t/2/run/stdout"];
    let program = "t/1/out/a-1";
    for file in names.iter().map(String::as_str).chain(built).chain([program]).map(|name| root.path().join(name)) {
        tree::write(&file, "old").unwrap();
        fs::File::open(file).unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    copy::sources(root.path(), &names, out.path(), &[(names[0].clone(), "new".to_owned())].into()).unwrap();
    copy::build(&root.path().join("t"), &out.path().join("t")).unwrap();
    let metadata = |name: &str| fs::metadata(out.path().join(name)).unwrap();
    let [bug, other, unchanged] = [0, 1, 2].map(|at| metadata(&names[at]).modified().unwrap());
    assert!(bug == other && bug > unchanged && unchanged == UNIX_EPOCH);
    assert!(!out.path().join("lab").exists() && !out.path().join("tests").exists());
    assert_eq!(built.map(metadata).map(|it| (it.nlink(), it.mtime())), [(2, 0), (2, 0), (1, 0), (1, 0), (1, 0)]);
    assert!(!out.path().join(program).exists());

    copy::touch_changed(out.path()).unwrap();
    fs::rename(root.path().join(&names[0]), out.path().join(&names[0])).unwrap();
    copy::touch_changed(out.path()).unwrap();
    assert!(metadata(&names[0]).mtime() > 0 && metadata(&names[2]).mtime() == 0, "only a restored file is rebuilt");
}
