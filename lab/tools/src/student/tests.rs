//! Tests of the students' commands, on a small handout. None compiles: `make check-handouts` does that.

use std::fs;

use tempfile::TempDir;

use super::{Lab, Results, changes::Changes, progress, submission, watch};
use crate::{
    grade::{given, submission::Submission, view::View},
    labs::Labs,
    markers::{Markers, helpers},
    scoring::tests::{example, with},
    test_project::Outcome,
    tree,
};

const NAME: &str = "a/src/lib.rs";
const LABS: &str = r#"
[[project]]
id = "2aa"
title = "First"
seconds = 1
cargo = []
exercises = ["one", "two"]
tests = [{ points = 3, name = "one_2aa", title = "t", after = "one" }, { points = 4, name = "two_2aa", title = "t" }]
[[project]]
id = "2ab"
title = "Second"
seconds = 1
cargo = []
exercises = ["three"]
tests = [{ points = 5, name = "three_2ab", title = "t" }, { points = 6, name = "all_2ab", title = "t", cluster = true }]
"#;

struct Handout {
    directory: TempDir,
    labs: Labs,
}

impl Handout {
    fn new() -> Self {
        let mut code =
            "use b::B;\nstruct S {\n    given: u8,\n// lab:begin FIELDS S hint=\"h\"\n// lab:end\n}\n".to_owned();
        for (tag, name) in [("2AA", "one"), ("2AA", "two"), ("2AB", "three")] {
            code += &format!(
                "fn {name}() {{\n// lab:begin {tag} {name} hint=\"h\"\ntodo!(\"{tag}: {name}\")\n// lab:end\n}}\n"
            );
        }
        code += "#[cfg(test)]\nmod tests {\n    #[test]\n    fn one_2aa() { check(1, 2); }\n}\n";
        let directory = tempfile::tempdir().unwrap();
        tree::write(&directory.path().join(NAME), &helpers::appended(code, "")).unwrap();
        tree::write(&directory.path().join("Cargo.toml"), "").unwrap();
        given::record(directory.path()).unwrap();
        Self { directory, labs: Labs::parse(LABS).unwrap() }
    }

    fn lab(&self) -> Lab<'_> {
        Lab::open(self.directory.path(), &self.labs).unwrap().unwrap()
    }

    fn edit(&self, old: &str, new: &str) -> &Self {
        let text = self.lab().read(NAME);
        assert!(text.contains(old), "{old}");
        tree::write(&self.directory.path().join(NAME), &text.replacen(old, new, 1)).unwrap();
        self
    }

    fn solve(&self, exercise: &str, code: &str) -> &Self {
        self.edit(&format!("todo!(\"{exercise}\")"), code)
    }

    fn record(&self, test: &str, passed: bool, output: &str) {
        let outcome = Outcome { passed, output: output.to_owned(), ..with(&[]) };
        Results::load(&self.lab(), self.labs.project_of_test(test).unwrap()).record(test, &outcome);
    }

    fn next(&self) -> String {
        progress::next(&self.lab(), &self.lab().projects()).unwrap().map(|step| step.command).unwrap_or_default()
    }

    fn page(&self) -> String {
        progress::page(&self.lab(), &[]).unwrap()
    }

    /// The file that the grader tests for a project, if only the word `broken` does not compile.
    fn view(&self, id: &str) -> Result<String, String> {
        let (lab, submission) = (self.lab(), self.lab().submission());
        let view = View::new(&self.labs, self.labs.project(id).unwrap(), &lab.markers, &submission)?;
        let compile = |files: &given::Texts| {
            Ok(Some(files[NAME].clone()).filter(|it| !it.contains("broken")).ok_or("error".into()))
        };
        view.compile(|_, _| None, compile).unwrap().map(|(text, _)| text)
    }
}

#[test]
fn a_project_is_graded_with_the_students_other_exercises_and_fields_on_their_own_lines() {
    let handout = Handout::new();
    handout.solve("2AA: one", "mine()").solve("2AB: three", "later()").edit("// lab:end\n", "own: u8,\n// lab:end\n");
    let tidy = handout.lab().read(NAME);
    assert_eq!([handout.view("2aa"), handout.view("2ab")], [Ok(tidy.clone()), Ok(tidy)]);
    let view = handout.edit("given: u8,\n", "given: u8,\nstray: u8,\n").view("2ab").unwrap();
    assert_eq!(view, handout.lab().read(NAME).replace("stray: u8,", ""));
}

#[test]
fn a_design_exercise_has_the_given_fields_only_with_the_given_code() {
    let file = |fields: &str, code: &str| {
        let block = |marker: &str, code: &str| format!("// lab:begin {marker} hint=\"h\"\n{code}\n// lab:end\n");
        [block("FIELDS one", fields), block("2AA one", code), block("2AB three", "other()")].concat()
    };
    let (labs, upload) = (Labs::parse(LABS).unwrap(), tempfile::tempdir().unwrap());
    let markers = Markers::of(&labs, &[(NAME.to_owned(), file("secret: u8,", "secret()"))].into()).unwrap();
    let graded = |text: &str, is_isolated: bool| {
        tree::write(&upload.path().join(NAME), text).unwrap();
        let (submission, project) = (Submission::read(upload.path(), &markers), &labs.projects[1]);
        let view = View::new(&labs, project, &markers, &submission).unwrap();
        let view = if is_isolated { view.isolated(project) } else { view };
        let text = view.files(&|_| true, |_, _| None).remove(NAME).unwrap();
        ["own: u8", "secret: u8", "secret()"].map(|code| text.contains(code))
    };
    let own = file("own: u8,", "own()");
    assert_eq!(graded(&own, false), [true, false, false]);
    assert_eq!(graded(&own.replace("FIELDS one", "FIELDS lost"), false), [false; 3]);
    assert_eq!(graded(&own, true), [false, true, true]);
}

#[test]
fn a_finished_project_offers_its_command_until_the_next_is_finished() {
    let handout = Handout::new();
    let offered = ["one_2aa", "two_2aa", "three_2ab", "all_2ab"].map(|test| {
        handout.record(test, true, "");
        ["elect a leader", "repair a log"].map(|offer| handout.page().contains(offer))
    });
    assert_eq!(offered, [[false, false], [true, false], [true, false], [false, true]]);
}

#[test]
fn watch_calls_no_edited_project_done_and_names_no_exercise_after_a_compile_error() {
    let handout = Handout::new();
    let second = &handout.labs.projects[1];
    let footer = || watch::footer(&handout.lab(), &progress::Step::whole(second));
    let shown = || ["2aa is done", "run `make test-project2aa`", "Next: "].map(|text| footer().contains(text));
    ["one_2aa", "two_2aa"].into_iter().for_each(|test| handout.record(test, true, ""));
    assert_eq!(shown(), [true, false, true]);
    handout.solve("2AA: one", "edited()");
    assert_eq!(shown(), [false, true, true]);
    Results::load(&handout.lab(), second).void();
    assert_eq!(shown(), [false; 3]);
}

#[test]
fn rejected_or_broken_code_of_a_later_project_costs_an_earlier_one_nothing() {
    for (code, reason) in [("broken", "error"), ("a();\nunsafe {}", "a/src/lib.rs:20: exercise 2AB three contains")] {
        let handout = Handout::new();
        let expected = handout.solve("2AA: one", "mine()").lab().read(NAME).replace('\n', "");
        assert_eq!(handout.solve("2AB: three", code).view("2aa").unwrap().replace('\n', ""), expected);
        assert!(handout.view("2ab").unwrap_err().starts_with(reason), "{:?}", handout.view("2ab"));
    }
    let handout = Handout::new();
    assert!(!handout.edit("// lab:end\n", "f: unsafe fn(),\n// lab:end\n").view("2aa").unwrap().contains("unsafe"));
}

#[test]
fn discarded_edits_are_named_by_line_except_for_own_tests_and_formatting() {
    let own_tests = "#[cfg(test)]\nmod mine { #[test] fn t() { std::env::args(); } }\n";
    for (old, new, differs, place) in [
        ("todo!(\"2AA: one\")", "a();\nb()", false, ""),
        ("use b::B;", "// A note.\r\nuse b::{B, C};", false, ""),
        ("use b::B;", "", true, ""),
        ("check(1, 2);", "\ncheck(\n1,\n2,\n);", true, ""),
        ("mod tests {\n", "mod tests {\nuse c::C;\nfn help() {}\n#[test]\nfn my_2aa() {}\n", true, ""),
        ("fn two", &format!("{own_tests}fn two"), true, ""),
        ("// lab:end-helpers", &format!("{own_tests}// lab:end-helpers"), true, ""),
        ("given: u8,\n", "given: u8,\nstray: u8,\n", true, "4: stray: u8,"),
        ("fn two", "mod own;\nfn two", true, "12: mod own;"),
        ("check(1, 2)", "check(1, 1)", true, "25: fn one_2aa() { check(1, 1); }"),
        ("    #[test]\n", "#[test] #[ignore]\n", true, "25: fn one_2aa() { check(1, 2); }"),
        ("use b::B;", "use c::B;", true, "1: use c::B; (the given code already has a `B`; rename yours with `as`)"),
    ] {
        let handout = Handout::new();
        let changes = Changes::of(&handout.edit(old, new).lab());
        assert_eq!((changes.exist, &*changes.places.join("|").replace("a/src/lib.rs:", "")), (differs, place), "{new}");
        assert!(!handout.view("2aa").unwrap().contains("mine"), "{new}");
    }
}

#[test]
fn the_next_step_follows_the_results() {
    let handout = Handout::new();
    assert!(handout.page().contains("exercise 1 of 2: one\n  edit  a/src/lib.rs:8\n"), "{}", handout.page());
    handout.solve("2AA: one", "two()").record("one_2aa", false, "wrong");
    assert_eq!(handout.next(), "test-project2aa EXERCISE=one");
    handout.record("one_2aa", false, "panicked:\nnot yet implemented: 2AA: two\nnote");
    assert_eq!(handout.next(), "test-project2aa EXERCISE=two");
    assert_eq!(handout.solve("2AA: two", "b()").solve("2AB: three", "c()").next(), "test-project2aa EXERCISE=one");
    ["one_2aa", "two_2aa", "three_2ab"].iter().for_each(|test| handout.record(test, true, ""));
    assert_eq!(handout.next(), "test-project2ab");
    handout.record("all_2ab", true, "");
    assert!(handout.next().is_empty() && handout.page().contains("make submission"));
    assert_eq!(handout.edit("c()", "d()").next(), "test-project2ab");
    assert_eq!(handout.edit("b()", "todo!()").next(), "test-project2aa EXERCISE=two");
}

#[test]
fn a_taken_exercise_earns_no_points_but_is_done() {
    let handout = Handout::new();
    handout.solve("2AA: one", &crate::markers::taken::marked("a()", "2AA one")).solve("2AA: two", "b()");
    ["one_2aa", "two_2aa"].iter().for_each(|test| handout.record(test, true, ""));
    let page = handout.page();
    assert!(page.contains("4 of 7     done") && page.contains("2aa: taken from the reference: one;"), "{page}");
    assert_eq!(handout.next(), "test-project2ab EXERCISE=three");
}

#[test]
fn the_stamp_and_not_the_last_release_decides_where_a_student_starts() {
    let handout = Handout::new();
    let root = handout.directory.path();
    let projects = || Vec::from_iter(handout.lab().projects().iter().map(|project| project.id.clone()));
    crate::stamp::Stamp::write(root, Some("2ab"), None, false).unwrap();
    assert_eq!(projects(), ["2ab"]);
    for step in ["2AA one", "2AA two"] {
        handout.solve(&step.replace(' ', ": "), &crate::markers::taken::marked("a()", step));
    }
    given::record(root).unwrap();
    crate::stamp::Stamp::write(root, None, None, false).unwrap();
    assert_eq!(projects(), ["2aa", "2ab"]);
}

#[test]
fn an_addition_and_a_checkpoint_are_steps_and_the_first_step_names_the_chapter() {
    let mut handout = Handout::new();
    let labs = LABS
        .replace(r#"["three"]"#, "['three', '+one', '@both']\nextends = ['2AA one']\nchapter = 'start.md'")
        .replace(
            r#""three_2ab", "#,
            "'three_2ab', after = 'three', title = 't' }, { points = 1, name = 'more_2ab', after = '+one', ",
        )
        .replace("cluster = true", "cluster = true, after = '@both'");
    handout.labs = Labs::parse(&labs).unwrap();
    handout.solve("2AA: one", "a()").solve("2AA: two", "b()").solve("2AB: three", "c()");
    ["one_2aa", "two_2aa"].iter().for_each(|test| handout.record(test, true, ""));
    for (test, step) in [
        ("three_2ab", "exercise 1 of 1: three\n  start start.md\n"),
        ("more_2ab", "an addition to one\n  edit  a/src/lib.rs:8\n"),
        ("all_2ab", "the cluster tests of both\n  test  make test-project2ab EXERCISE=@both\n"),
    ] {
        assert!(handout.page().contains(step), "{}", handout.page());
        handout.record(test, true, "");
    }
}

#[test]
fn an_edit_of_a_project_that_another_does_not_build_on_leaves_its_results_current() {
    let mut handout = Handout::new();
    handout.labs.projects[1].builds_on = Some(Vec::new());
    ["three_2ab", "all_2ab"].iter().for_each(|test| handout.record(test, true, ""));
    assert!(handout.solve("2AA: one", "a()").page().contains("11 of 11    done"), "{}", handout.page());
}

#[test]
fn results_are_stale_after_an_edit_of_their_project_or_an_earlier_one() {
    let handout = Handout::new();
    handout.solve("2AA: one", "a()");
    ["one_2aa", "two_2aa", "three_2ab"].iter().for_each(|test| handout.record(test, true, ""));
    let rows = || Vec::from_iter(handout.page().lines().take(2).flat_map(str::split_whitespace)).join(" ");
    assert_eq!(rows(), "2aa 7 of 7 done First 2ab 5 of 11 partly run Second");
    handout.solve("2AB: three", "c()");
    assert_eq!(rows(), "2aa 7 of 7 done First 2ab 5 of 11 stale Second");
    handout.record("three_2ab", false, "");
    handout.edit("a()", "b()");
    assert_eq!(rows(), "2aa 7 of 7 stale First 2ab 0 of 11 stale Second");
    Results::load(&handout.lab(), &handout.labs.projects[0]).void();
    assert!(rows().starts_with("2aa 0 of 7 errors"), "{}", rows());
    assert!(handout.edit("b()", "a()").page().contains("7 of 7     stale"));
    fs::write(handout.directory.path().join(".progress/2aa.json"), "{").unwrap();
    assert!(rows().starts_with("2aa 0 of 7 not run"));
}

#[test]
fn results_keep_the_score_by_harm_and_those_without_summaries_still_load() {
    let (handout, (project, run)) = (Handout::new(), example());
    let results = || Results::load(&handout.lab(), &project);
    let earlier = r#"{"t0":{"passed":true,"code":"c","stub":null},"t1":{"passed":false,"code":"c","stub":null}}"#;
    tree::write(&handout.directory.path().join(".progress/design-p.json"), earlier).unwrap();
    assert_eq!(results().points(&project), 20);
    run.paths().for_each(|name| results().record(name, &run.of(name).unwrap()));
    assert_eq!(results().points(&project), 83);
    results().void();
    assert_eq!(results().points(&project), 0);
}

#[test]
fn a_submission_has_the_solutions_and_answers_and_nothing_else() {
    let (directory, labs) = (tempfile::tempdir().unwrap(), Labs { projects: Vec::new(), ..Labs::load().unwrap() });
    let write = |name: &str| tree::write(&directory.path().join(name), "text").unwrap();
    let packed = ["ANSWER.md", "solution/src/a/b.rs", "solution/src/lib.rs"].map(|it| format!("lab/design/rpc/{it}"));
    ["Cargo.toml", &packed[2], "lab/design/rpc/tests/src/lib.rs"].into_iter().for_each(write);
    given::record(directory.path()).unwrap();
    [&packed[0], &packed[1], "lab/design/rpc/solution/src/lib.rs~", "notes.md"].into_iter().for_each(write);
    submission::pack(&Lab::open(directory.path(), &labs).unwrap().unwrap()).unwrap();
    let listed = tree::command("tar").current_dir(&directory).args(["-tzf", submission::ARCHIVE]).output().unwrap();
    let expected = format!("lab/design/mixed/released\n{}\nlab/design/stack/released\n", packed.join("\n"));
    assert_eq!(String::from_utf8(listed.stdout).unwrap(), expected);
}

#[test]
fn a_damaged_pack_is_an_error_with_a_remedy() {
    let handout = Handout::new();
    let file = handout.directory.path().join(given::FILE);
    fs::write(&file, &fs::read(&file).unwrap()[..40]).unwrap();
    assert!(Lab::open(handout.directory.path(), &handout.labs).err().unwrap().to_string().contains("restore it"));
}
