//! Shows and takes the reference in a handout of one file. Handouts do not have this file.

use super::*;

const FILE: &str = "raftstore/src/peer/raft/ready.rs";

fn with_exercise(code: &str) -> String {
    format!(
        "fn persist() {{\r\n// lab:begin 2B peer::persist hint=\"h\"\r\n{code}\r\n// lab:end\r\n}}\r\nfn mine() {{}}\r\n"
    )
}

fn handout(code: &str) -> tempfile::TempDir {
    let work = tempfile::tempdir().unwrap();
    tree::write(&work.path().join(FILE), &with_exercise(code)).unwrap();
    tree::write(&work.path().join(tools::VERSION), &tools::version().unwrap()).unwrap();
    Stamp::write(work.path(), None, Some("2c"), false).unwrap();
    work
}

/// Whether 2B's exercise and 2C's addition are marked.
fn marks(text: &str) -> [bool; 2] {
    let labs = Labs::load().unwrap();
    let steps = [("2b", "peer::persist"), ("2c", "+peer::persist")];
    steps.map(|(id, step)| Taken::of(labs.project(id).unwrap(), [text].into_iter()).has(step))
}

#[test]
fn a_comparison_changes_nothing_and_reveals_no_later_addition() {
    let work = handout("attempt()");
    let report = run(work.path(), "persist", false).unwrap();
    assert!(report.contains("    attempt()\n") && report.contains("effects.persist.push"), "{report}");
    assert!(!report.contains("begin_restore"), "{report}");
    assert!(report.ends_with("costs up to 22.\n"), "its own test has 2 points, and one cluster test 20: {report}");
    assert!(run(work.path(), "+persist", false).unwrap().contains("begin_restore"));
    assert_eq!(fs::read_to_string(work.path().join(FILE)).unwrap(), with_exercise("attempt()"));
}

#[test]
fn taken_code_is_marked_and_what_it_replaces_is_kept_once() {
    let work = handout("attempt()");
    let read = |name: &str| fs::read_to_string(work.path().join(name)).unwrap();
    for _ in 0..2 {
        run(work.path(), "persist", true).unwrap();
        assert_eq!(marks(&read(FILE)), [true, false]);
        assert_eq!(tree::walk(&work.path().join(KEPT)).unwrap(), ["2B-peer-persist-1.txt"]);
    }
    assert!(
        run(work.path(), "+persist", true).unwrap().contains("no points for 2B peer::persist and 2C +peer::persist")
    );
    assert_eq!(marks(&read(FILE)), [true, true]);
    assert_eq!(read(&format!("{KEPT}/2B-peer-persist-1.txt")), "attempt()\n");
    assert!(read(FILE).ends_with("// lab:end\r\n}\r\nfn mine() {}\r\n"));
}

#[test]
fn a_design_exercise_is_shown_kept_and_taken_with_its_fields_and_types() {
    let (work, name) = (handout("attempt()"), "raftstore/src/peer/read/barrier.rs");
    let text = fs::read_to_string(tree::root().join(name)).unwrap();
    let solved = Marked { regions: markers::regions_in(&text), text };
    let own = solved.with(|it| Some(format!("my {} {}", it.tag, it.name)));
    tree::write(&work.path().join(name), &own).unwrap();
    let report = run(work.path(), "read::release", false).unwrap();
    assert!(report.contains("my FIELDS read::release\n") && report.contains("struct Request"), "{report}");

    run(work.path(), "read::release", true).unwrap();
    let read = |name: &str| fs::read_to_string(work.path().join(name)).unwrap();
    assert_eq!(String::from_iter(read(name).split_inclusive('\n').filter(|it| !taken::is_marked(it))), solved.text);
    assert_eq!(read(&format!("{KEPT}/2B-read-release-1.txt")).matches("my ").count(), 3);

    tree::write(&work.path().join(name), &own.replace("begin FIELDS read::release ", "begin FIELDS other ")).unwrap();
    assert!(run(work.path(), "read::release", true).unwrap_err().to_string().contains("restore its markers"));
}

#[test]
fn a_wrong_directory_or_exercise_is_an_error_with_a_remedy() {
    let work = handout("attempt()");
    for (directory, exercise, remedy) in [
        ("raftstore", "persist", "set WORK"),
        ("", "handle_ready", "restore its markers"),
        ("", "roll_back", "make upgrade"),
        ("", "persis", "2b/peer::persist"),
        ("", "@conf_changes", "name an exercise"),
    ] {
        let error = run(&work.path().join(directory), exercise, true).unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
    }
    tree::write(&work.path().join(stamp::FILE), r#"{"edition": 2, "through": null, "files": {}}"#).unwrap();
    assert!(run(work.path(), "persist", false).unwrap_err().to_string().contains("that edition's commit"));
}

#[test]
fn a_handout_of_another_version_is_upgraded_before_it_takes_anything() {
    let work = handout("attempt()");
    fs::remove_file(work.path().join(tools::VERSION)).unwrap();
    assert!(run(work.path(), "persist", true).unwrap_err().to_string().ends_with("THROUGH=2c` first"));
    assert!(run(work.path(), "persist", false).unwrap().contains("attempt()"));
}
