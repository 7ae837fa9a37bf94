//! Upgrades between small releases, in directories with spaces in their names.

use std::{collections::BTreeMap, fs, path::PathBuf};

use super::*;
use crate::{markers::helpers, tree};

const STUB: &str = "todo!(\"1: get\")";
const MODULES: &str = "mod one;\n\nfn a() {}\n\nfn b() {}\n";

struct Course {
    directory: tempfile::TempDir,
    work: PathBuf,
    next: PathBuf,
}

fn exercise(name: &str, code: &str, block: &str) -> String {
    helpers::appended(
        format!("fn get() {{\n    // lab:begin 1 {name} hint=\"h\"\n    {code}\n    // lab:end\n}}\n"),
        block,
    )
}

fn release(directory: PathBuf, through: Option<&str>, files: &[(&str, &str)]) -> PathBuf {
    for (name, text) in files.iter().chain(&[("labs.toml", "")]) {
        tree::write(&directory.join(name), text).unwrap();
    }
    Stamp::write(&directory, None, through, false).unwrap();
    directory
}

impl Course {
    /// A student has written the exercise and a helper. The next release moves and renames that exercise.
    fn new(with_history: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let first = [("old/a.rs", &*exercise("get", STUB, "")), ("tests.rs", MODULES), ("page.md", "text\n")];
        let work = release(directory.path().join("my work"), Some("1"), &first);
        let (moved, modules) = (exercise("read", "todo!(\"1: read\")", ""), MODULES.replace(";", ";\nmod two;"));
        let second = [
            ("b.rs", &*moved),
            ("tests.rs", &modules),
            ("page.md", "text\n"),
            ("two.rs", "fn two() {}\n"),
            (crate::markers::renamed::FILE, "1 read get\n"),
        ];
        let course =
            Self { next: release(directory.path().join("next release"), Some("2b"), &second), work, directory };
        if with_history {
            course.commit();
        }
        course.write("old/a.rs", &exercise("get", "mine()", "fn mine() {}\n"));
        course
    }

    fn git(&self, line: &str) -> Vec<u8> {
        tree::git(&self.work, &line.split(' ').collect::<Vec<_>>()).unwrap().expect(line)
    }

    fn commit(&self) {
        for line in ["init", "add -A", "-c user.name=s -c user.email=s@example.org commit --no-gpg-sign -m work"] {
            self.git(line);
        }
    }

    fn write(&self, name: &str, text: &str) {
        tree::write(&self.work.join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.work.join(name)).expect(name)
    }

    fn files(&self) -> BTreeMap<String, String> {
        tree::walk(&self.work).unwrap().into_iter().map(|name| (name.clone(), self.read(&name))).collect()
    }

    /// Checks that an upgrade fails and changes nothing, and returns the error.
    fn refusal(&self, release: &Path, work: &Path) -> String {
        let before = self.files();
        let error = run(release, work).unwrap_err().to_string();
        assert_eq!(self.files(), before);
        error
    }

    /// Upgrades, checks that the graded code has arrived, and returns the report.
    fn upgrade(&self) -> String {
        let report = run(&self.next, &self.work).unwrap();
        assert_eq!(self.read("b.rs"), exercise("read", "mine()", "fn mine() {}\n"));
        assert!(!self.work.join("old").exists());
        report
    }
}

#[test]
fn all_kinds_of_work_are_carried_over_and_a_second_run_changes_nothing() {
    let course = Course::new(true);
    course.write("tests.rs", &MODULES.replace(";", ";\nmod own;").replace("b()", "c()"));
    course.commit();
    course.write("own.rs", "// lab:end\n");
    course.write("page.md", "my note\n");
    let history = course.git("rev-list --all");
    let report = course.upgrade();
    assert!(report.contains("merged    tests.rs") && !report.contains("UNMERGED"), "{report}");
    assert_eq!(course.read("tests.rs"), "mod one;\nmod two;\nmod own;\n\nfn a() {}\n\nfn c() {}\n");
    assert_eq!([course.read("own.rs"), course.read("page.md")], ["// lab:end\n", "my note\n"]);
    assert_eq!(course.git("rev-list --all"), history);
    let files = course.files();
    assert!(course.upgrade().contains("already has"));
    assert_eq!(course.files(), files);

    // No commit has the second release's own tests.rs, which this merge needs.
    let modules = MODULES.replace(";", ";\nmod two;").replace("a()", "z()");
    run(&release(course.directory.path().join("last"), None, &[("tests.rs", &modules)]), &course.work).unwrap();
    assert_eq!(course.read("tests.rs"), "mod one;\nmod two;\nmod own;\n\nfn z() {}\n\nfn c() {}\n");
    assert_eq!(course.read("lab/kept/2/b.rs"), files["b.rs"]);
}

#[test]
fn edits_that_cannot_be_merged_are_kept_and_named_with_or_without_history() {
    for with_history in [true, false] {
        let course = Course::new(with_history);
        let outside = format!("struct Mine;\n{}", course.read("old/a.rs"));
        let edits = [("tests.rs", "mod other;\n"), ("two.rs", "fn own() {}\n"), ("old/a.rs", &outside)];
        edits.iter().for_each(|(name, text)| course.write(name, text));
        let report = course.upgrade();
        for (name, text) in edits {
            assert!(report.contains(&format!("UNMERGED  {name}")), "{report}");
            assert_eq!(course.read(&format!("lab/kept/1/{name}")), text);
        }
        assert_eq!(course.read("two.rs"), "fn two() {}\n");
        assert!(report.contains("old/a.rs: it has moved to b.rs"), "{report}");
        course.commit();
        assert_eq!(
            tree::files_of(&course.work).unwrap(),
            ["b.rs", stamp::FILE, "lab/renamed.txt", "labs.toml", "page.md", "tests.rs", "two.rs"]
        );
    }
}

#[test]
fn a_tree_of_another_edition_or_without_a_stamp_is_refused() {
    let course = Course::new(true);
    let intact = course.read(stamp::FILE);
    let field = |edition| format!("\"edition\": {edition}");
    for edition in [stamp::EDITION - 1, stamp::EDITION + 1] {
        course.write(stamp::FILE, &intact.replace(&field(stamp::EDITION), &field(edition)));
        assert!(course.refusal(&course.next, &course.work).contains(&format!("has edition {edition}, but")));
    }
    fs::remove_file(course.work.join(stamp::FILE)).unwrap();
    assert!(course.refusal(&course.next, &course.work).contains("has no lab/release.json"));
}

#[test]
fn a_release_that_differs_from_its_stamp_is_refused_before_and_after_the_upgrade() {
    let course = Course::new(false);
    let page = course.next.join("page.md");
    for _ in 0..2 {
        fs::remove_file(&page).unwrap();
        assert!(course.refusal(&course.next, &course.work).contains("page.md is missing"));
        tree::write(&page, "corrected\n").unwrap();
        assert!(course.refusal(&course.next, &course.work).contains("page.md was edited"));
        tree::write(&page, "text\r\n").unwrap();
        course.upgrade();
    }
}

#[test]
fn upgraded_work_that_is_used_as_the_release_is_told_the_direction() {
    let course = Course::new(false);
    course.upgrade();
    course.write("page.md", "my note\n");
    assert!(course.refusal(&course.work, &course.next).contains("run `make upgrade` in the new release"));
}

#[test]
fn moved_removed_and_replaced_files_are_reported_and_have_backups() {
    let course = Course::new(false);
    course.write("Cargo.lock", "mine\n");
    let files = [("b.rs", &*exercise("get", STUB, "")), ("Cargo.lock", "")];
    let (last, before) = (release(course.directory.path().join("last"), None, &files), course.files());
    tree::write(&last.join("Cargo.lock"), "rewritten by cargo\n").unwrap();
    let report = run(&last, &course.work).unwrap();
    for (verb, name) in [("moved", "old/a.rs"), ("removed", "page.md"), ("replaced", "Cargo.lock")] {
        assert!(report.contains(&format!("  {verb:10}{name}")), "{report}");
        assert_eq!(course.read(&format!(".upgrade/backup-1/{name}")), before[name]);
    }
}

#[test]
fn windows_line_ends_are_no_edits_and_stay() {
    let course = Course::new(false);
    course.files().iter().for_each(|(name, text)| course.write(name, &text.replace('\n', "\r\n")));
    assert!(!course.upgrade().to_lowercase().contains("merged"));
    assert!(course.read("tests.rs").starts_with("mod one;\r\nmod two;\r\n"));
}

#[test]
fn broken_markers_and_wrong_directories_change_nothing() {
    let course = Course::new(false);
    assert!(course.refusal(&course.work, &course.next).contains("already has more than the release through project 1"));
    assert!(course.refusal(&course.work, &course.work).contains("WORK is this directory"));
    assert!(course.refusal(&course.next, course.directory.path()).contains("not a handout"));
    let intact = course.read("old/a.rs");
    for (marker, place) in [("// lab:end\n", "old/a.rs:2:"), ("// lab:end-helpers\n", "old/a.rs:8:")] {
        course.write("old/a.rs", &intact.replace(marker, "\n"));
        assert!(course.refusal(&course.next, &course.work).contains(place), "{marker}");
    }
}

#[test]
fn an_upgrade_that_stops_at_any_file_is_resumed_and_keeps_edits_made_meanwhile() {
    let uninterrupted = Course::new(false);
    uninterrupted.upgrade();
    for name in ["b.rs", stamp::FILE, "old/a.rs", "tests.rs", "two.rs"] {
        let course = Course::new(false);
        let journal = Journal::lock(&course.work).unwrap();
        let [old, new] = [&course.work, &course.next].map(|it| Stamp::read(it).unwrap().unwrap());
        let origin = Origin { work: &course.work, stamp: old, given: Default::default() };
        let plan = plan::make(&plan::read_release(&course.next, &new).unwrap(), &new, &origin, &journal.scratch());
        journal.prepare(&course.next, plan.unwrap()).unwrap();
        // A directory in the file's place stops the upgrade there.
        course.write(name, "");
        fs::remove_file(course.work.join(name)).and_then(|()| fs::create_dir(course.work.join(name))).unwrap();
        assert!(journal.apply().is_err());
        assert!(
            name == stamp::FILE || Stamp::read(&course.work).unwrap() == Some(origin.stamp),
            "stamped before {name}"
        );
        drop(journal);
        fs::remove_dir(course.work.join(name)).unwrap();
        course.write(name, "meanwhile\n");
        assert!(course.upgrade().contains(&format!("UNMERGED  {name}")));
        assert_eq!(course.read(&format!("lab/kept/1/{name}")), "meanwhile\n");
        assert_eq!(course.files(), uninterrupted.files());
    }
}

#[test]
fn added_imports_follow_their_file_and_are_never_doubled() {
    for (home, own_test) in [("a.rs", ""), ("a.rs", "fn own() {}\n"), ("moved.rs", "")] {
        let file = |imports: &str, code: &str| format!("{imports}\n\n{}", exercise("get", code, ""));
        let directory = tempfile::tempdir().unwrap();
        let work = release(directory.path().join("work"), Some("1"), &[("a.rs", &file("use a::{A, B};", STUB))]);
        let next = release(directory.path().join("next"), Some("2b"), &[(home, &file("use a::{A, B, C};", STUB))]);
        let course = Course { directory, work, next };
        course.commit();
        course.write("a.rs", &(file("use b::T as _;\nuse a::{A, C, D};", "mine()") + own_test));
        let report = run(&course.next, &course.work).unwrap();
        assert!(!report.contains("UNMERGED"), "{report}");
        assert_eq!(course.read(home), file("use a::{A, B, C};\nuse b::T as _;\nuse a::D;", "mine()") + own_test);
    }
}

#[test]
fn an_import_of_a_name_that_the_release_imports_is_dropped_and_reported() {
    let file = |imports: &str, block: &str| format!("{imports}\n\n{}", exercise("get", STUB, block));
    let (directory, released) = (tempfile::tempdir().unwrap(), "use a::{A, B, C, T as _, *};");
    let work = release(directory.path().join("work"), Some("1"), &[("a.rs", &file("use a::A;", ""))]);
    let next = release(directory.path().join("next"), Some("2b"), &[("a.rs", &file(released, ""))]);
    let course = Course { directory, work, next };
    course.commit();
    course.write("a.rs", &file("use b::{B, U as _, *};", "use {a::A, b::C, b::D};\n"));
    let report = run(&course.next, &course.work).unwrap();
    let dropped = report.lines().filter_map(|line| line.strip_prefix("  dropped   `")?.split('`').next());
    assert_eq!(Vec::from_iter(dropped), ["use b::B;", "use b::C;"]);
    assert_eq!(course.read("a.rs"), file(&format!("{released}\nuse b::U as _;\nuse b::*;"), "use b::D;\n"));
}

#[test]
fn a_renamed_workflow_replaces_the_old_one_even_if_that_was_edited() {
    let (old, new) = (".github/workflows/classroom.yml", ".github/workflows/tests.yml");
    for text in ["given\n", "edited\n"] {
        let directory = tempfile::tempdir().unwrap();
        let work = release(directory.path().join("work"), Some("1"), &[(old, "given\n")]);
        let next = release(directory.path().join("next"), Some("1"), &[(new, "new\n")]);
        tree::write(&work.join(old), text).unwrap();
        let report = run(&next, &work).unwrap();
        assert!(report.contains(old) && !work.join(old).exists() && work.join(new).exists(), "{report}");
        assert_eq!(work.join(tree::KEPT).exists(), text == "edited\n");
    }
}

#[test]
fn an_upgrade_neither_adds_nor_lifts_the_ban_on_batch_calls() {
    for bans_batch_calls in [false, true] {
        let course = Course::new(false);
        let stamp_like = |root: &Path| Stamp { bans_batch_calls, ..Stamp::read(root).unwrap().unwrap() }.to_json();
        course.write(stamp::FILE, &stamp_like(&course.work));
        course.upgrade();
        assert_eq!(course.read(stamp::FILE), stamp_like(&course.next));
        assert!(course.upgrade().contains("already has"));
    }
}

#[test]
fn an_upgrade_keeps_the_project_at_which_the_student_started() {
    let course = Course::new(true);
    let stamp = Stamp { from: Some("2b".to_owned()), ..Stamp::read(&course.work).unwrap().unwrap() };
    course.write(stamp::FILE, &stamp.to_json());
    course.upgrade();
    assert_eq!(Stamp::read(&course.work).unwrap().unwrap().from, stamp.from);
}
