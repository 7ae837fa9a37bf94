//! Upgrades in the design track, and the choice of the next release. Handouts do not have this file.

use std::fs;

use super::{generate::Release, *};
use crate::{
    handout::{Help, partial},
    labs::Labs,
};

const RPC: &str = "lab/design/rpc/solution/src/lib.rs";
const STORE: &str = "lab/design/store/solution/src/lib.rs";
const ANSWER: &str = "lab/design/rpc/ANSWER.md";

fn write(root: &Path, files: &[(&str, &str)]) {
    files.iter().for_each(|(name, text)| tree::write(&root.join(name), text).unwrap());
}

fn design_release(number: usize, files: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let common = ["labs.toml", "lab/tools/Cargo.toml", "lab/design/track.toml", "lab/design/rpc/project.toml"];
    write(directory.path(), &[&common.map(|name| (name, ""))[..], files].concat());
    Stamp::write_design(directory.path(), number).unwrap();
    directory
}

#[test]
fn a_design_upgrade_keeps_all_work_with_or_without_a_stamp() {
    for is_stamped in [true, false] {
        let given = [RPC, "a.rs", "b.rs", "c.rs", "gone.rs", unstamped::GIVEN].map(|name| (name, "// one\n"));
        let directory = design_release(1, &given);
        let work = directory.path();
        let first = Stamp::read(work).unwrap().unwrap().files;
        let digests = serde_json::json!([first, { "lab/design/store/project.toml": "0", "a.rs": "0" }]).to_string();
        let changed = [RPC, STORE, ANSWER, "a.rs", "b.rs"].map(|name| (name, "// two\n"));
        let next = design_release(2, &[&changed[..], &[("c.rs", "// one\n"), (unstamped::DIGESTS, &digests)]].concat());
        write(work, &[RPC, ANSWER, "b.rs", "c.rs", unstamped::GIVEN].map(|name| (name, "// mine\n")));
        if !is_stamped {
            fs::remove_file(work.join(stamp::DESIGN_FILE)).unwrap();
        }
        for expected in ["now has release 2", "already has release 2"] {
            let report = run(next.path(), work).unwrap();
            assert!(report.contains(expected), "{report}");
            let read = |name| fs::read_to_string(work.join(name)).unwrap();
            assert_eq!([RPC, ANSWER, "lab/kept/1/b.rs", "c.rs"].map(read), ["// mine\n"; 4]);
            assert_eq!([STORE, "a.rs", "b.rs"].map(read), ["// two\n"; 3]);
            assert_eq!(tree::walk(&work.join(tree::KEPT)).unwrap(), ["1/b.rs"]);
            assert!(["gone.rs", unstamped::GIVEN, stamp::FILE].iter().all(|name| !work.join(name).exists()));
        }
    }
}

#[test]
fn the_other_track_and_an_earlier_release_are_refused() {
    let (first, second, guided) = (design_release(1, &[]), design_release(2, &[]), tempfile::tempdir().unwrap());
    write(guided.path(), &[("labs.toml", "")]);
    Stamp::write(guided.path(), None, Some("1"), false).unwrap();
    for (release, work, reason) in [
        (&first, &second, "already has more than release 1"),
        (&first, &guided, "is of the guided track, but"),
        (&guided, &first, "is of the design track, but"),
    ] {
        let error = run(release.path(), work.path()).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn only_a_guided_tree_of_edition_2_needs_the_history() {
    let (design, guided) = (design_release(1, &[]), tempfile::tempdir().unwrap());
    let work = guided.path();
    write(work, &[("labs.toml", "")]);
    Stamp::write(work, None, Some("1"), false).unwrap();
    assert_eq!(Stamp::read(design.path()).unwrap().unwrap().edition, 2, "released design handouts have this edition");
    assert!(!earlier::is_needed(work).unwrap() && !earlier::is_needed(design.path()).unwrap());

    write(work, &[(stamp::FILE, r#"{"edition": 2, "through": "1", "files": {}}"#)]);
    assert!(earlier::is_needed(work).unwrap());
    let error = earlier::run(design.path(), work, &Choice::default()).unwrap_err().to_string();
    assert!(error.contains("has edition 2") && error.contains("git fetch --unshallow"), "{error}");
    assert!(!work.join(".upgrade").exists());
}

#[test]
fn the_repository_selects_the_next_chapter_or_release() {
    let (labs, next) = (Labs::load().unwrap(), Choice::default());
    let guided =
        |through: &str, on| Release::Guided { through: through.to_owned(), help: Help { hints: on, full_detail: on } };
    let mut stamp = Stamp {
        edition: stamp::EDITION,
        from: None,
        through: Some("1".to_owned()),
        design: None,
        full_detail: false,
        bans_batch_calls: false,
        files: [].into(),
    };
    for chapter in ["2a", "2b", "2c", "3a", "3b", "3c", "4", "5", "full", "full"] {
        assert_eq!(generate::select(&stamp, &next).unwrap(), guided(chapter, false));
        stamp.through = partial::projects(&labs, chapter).ok().map(|it| it.last().unwrap().id.clone());
    }
    let handout = tempfile::tempdir().unwrap();
    Stamp::write(handout.path(), None, None, true).unwrap();
    stamp = Stamp::read(handout.path()).unwrap().unwrap();
    stamp.files.insert("lab/hints/1.toml".to_owned(), String::new());
    let through = Choice { through: Some("3".to_owned()), release: None };
    assert_eq!(generate::select(&stamp, &through).unwrap(), guided("3", true));
    for (number, expected) in [(1, 2), (2, 3), (3, 3)] {
        stamp.design = Some(number);
        assert_eq!(generate::select(&stamp, &next).unwrap(), Release::Design(expected));
    }
    assert!(generate::select(&stamp, &through).is_err());
}
