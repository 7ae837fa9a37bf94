//! Tests of added imports, and of editions without git history (see `make check-editions`). Handouts lack this file.

use std::{fs, path::Path};

use super::{
    check::{check_points, write_stamp},
    class,
    desk::{Selection, marks},
    edition::{Edition, Editions},
    given::Texts,
    scope::Scope,
    sheet::Sheet,
    submission::Submission,
    view::View,
};
use crate::{
    labs::Labs,
    markers::{self, Markers},
    stamp::{self, Stamp},
    tree,
};

fn editions(choice: Option<&str>) -> Editions {
    Editions::new(tree::root(), choice).unwrap()
}

/// Writes one file of project 4A, with code that the grader rejects without compiling it.
fn begin_4a(submission: &Path) {
    let markers = Markers::load(&Labs::load().unwrap()).unwrap();
    let mut files = markers.names().zip(markers.files());
    let (name, file) = files.find(|(_, file)| file.regions.iter().any(|it| it.tag == "4A")).unwrap();
    tree::write(&submission.join(name), &file.with(|_| Some("unsafe {}".to_owned()))).unwrap();
}

#[test]
fn only_exercises_without_a_stamp_need_the_history() {
    let directory = tempfile::tempdir().unwrap();
    let (submission, editions) = (directory.path(), Editions::new(directory.path(), None).unwrap());
    assert_eq!(editions.recognise(|_| Ok(tree::root())).unwrap(), [Edition::Full]);
    tree::write(&submission.join("main.rs"), "fn main() {}\n").unwrap();
    assert_eq!(editions.recognise(|_| Ok(submission)).unwrap(), [Edition::Full]);
    begin_4a(submission);
    tree::write(&submission.join(stamp::FILE), "<<<<<<< HEAD").unwrap();
    let error = || editions.recognise(|_| Ok(submission)).unwrap_err().to_string();
    assert!(error().contains("aacd2bc2") && error().contains("git fetch --unshallow"));
    // These files rule out edition 1, but not edition 2.
    for name in ["lab/tools/Cargo.toml", "storage/Cargo.toml", "server/Cargo.toml"] {
        tree::write(&submission.join(name), "").unwrap();
    }
    assert!(error().contains("0ee7bfd4"));
}

#[test]
fn the_instructors_edition_overrides_the_stamp() {
    for (choice, number, through, edition) in [
        (None, 3, None, Edition::Full),
        (None, 3, Some("2ac"), Edition::Partial),
        (None, 2, None, Edition::SecondFull),
        (None, 2, Some("2ac"), Edition::SecondPartial),
        (None, 4, None, Edition::Full),
        (Some("stamped"), 2, Some("2ac"), Edition::SecondPartial),
        (Some("stamped"), 3, None, Edition::Full),
        (Some("3"), 2, Some("2ac"), Edition::Partial),
        (Some("3-full"), 3, Some("2ac"), Edition::Full),
        (Some("3-partial"), 3, None, Edition::Partial),
        (Some("2"), 2, Some("2ac"), Edition::SecondPartial),
        (Some("2"), 3, None, Edition::SecondFull),
        (Some("2-full"), 2, Some("2ac"), Edition::SecondFull),
        (Some("2-partial"), 2, None, Edition::SecondPartial),
        (Some("1"), 3, None, Edition::First),
    ] {
        let submission = tempfile::tempdir().unwrap();
        write_stamp(submission.path(), number, through).unwrap();
        assert_eq!(editions(choice).recognise(|_| Ok(submission.path())).unwrap(), [edition], "{choice:?} {number}");
    }
    let error = |choice| Editions::new(tree::root(), Some(choice)).err().unwrap().to_string();
    for choice in ["", "4", "22", "1-full", "2-", "3:HEAD"] {
        assert!(error(choice).contains("expected 3, "), "{choice}");
    }
    for choice in ["1:", "1:no-such-branch", "2-full:no-such-branch"] {
        assert!(error(choice).contains("no such commit"), "{choice}");
    }
}

#[test]
fn a_stamp_of_an_excluded_edition_is_reported_with_the_remedy() {
    let [class, out] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for (student, edition) in [("ada", 2), ("ben", 3)] {
        begin_4a(&class.path().join(student));
        write_stamp(&class.path().join(student), edition, None).unwrap();
    }
    let sheets = class::all(class.path(), &Selection::new(Vec::new(), Some("3-full")), out.path()).unwrap();
    let summary = sheets[0].summary();
    assert!(summary.contains("of edition 2, but was graded in edition 3") && summary.contains("set EDITION=2\n"));
    assert!(sheets[1].warnings.is_empty());
}

#[test]
fn a_released_test_must_keep_its_points() {
    let [ours, mut theirs] = [(); 2].map(|()| Labs::load().unwrap());
    check_points(&ours, &theirs, "2").unwrap();
    theirs.projects[0].tests[0].points += 1;
    theirs.projects[1].tests[0].name = "forgotten".to_owned();
    let error = check_points(&ours, &theirs, "2").unwrap_err().to_string();
    assert!(error.contains(&ours.projects[0].tests[0].name) && error.contains("forgotten has 0 points"), "{error}");
}

#[test]
fn an_earlier_edition_can_be_the_instructors_own_commit() {
    let repository = tempfile::tempdir().unwrap();
    let git = |line: &str| tree::git(repository.path(), &Vec::from_iter(line.split(' '))).unwrap().expect(line);
    tree::write(&repository.path().join("labs.toml"), "project = []\n").unwrap();
    for line in ["init", "add -A", "-c user.name=i -c user.email=i@example.org commit --no-gpg-sign -m lab"] {
        git(line);
    }
    let hash = String::from_utf8(git("rev-parse HEAD")).unwrap();
    let own = |choice| Editions::new(repository.path(), Some(choice)).unwrap();
    for (choice, edition) in [("1:HEAD", Edition::First), ("2-full:HEAD", Edition::SecondFull)] {
        let editions = own(choice);
        assert_eq!(editions.accepted(), [edition]);
        assert_eq!(Vec::from_iter(editions.course(edition).unwrap().files.names()), ["labs.toml"]);
        assert_eq!(editions.title(edition), format!("{} (commit {hash:.8})", edition.number()));
    }
    let titles = |editions: Editions| Vec::from_iter(editions.accepted().iter().map(|it| editions.title(*it)));
    assert_eq!(
        titles(own("2:HEAD")),
        [format!("2 (commit {hash:.8})"), format!("2 (partial handout of commit {hash:.8})")]
    );
    // The grades that an earlier version has written have these names.
    assert_eq!(titles(own("2")), ["2", "2 (partial handout)"]);
}

#[test]
fn a_full_handout_grades_a_partial_one_in_its_own_code() {
    let directory = tempfile::tempdir().unwrap();
    let handout = directory.path();
    Stamp::write(handout, None, Some("2ac"), false).unwrap();
    assert_eq!(Editions::new(handout, None).unwrap().recognise(|_| Ok(handout)).unwrap(), [Edition::Full]);
    assert!(Editions::new(handout, Some("3-partial")).is_err());
}

#[test]
fn a_submission_cannot_bypass_the_instructors_changes_unnoticed() {
    let [ours, mut theirs] = [(); 2].map(|()| Labs::load().unwrap());
    let warnings = |choice, edition, theirs: &Labs| editions(choice).warnings(edition, theirs, &[&ours.projects[0]]);
    let earlier = [("1", Edition::First), ("2", Edition::SecondFull), ("2", Edition::SecondPartial)];
    for (choice, edition) in earlier {
        assert!(warnings(None, edition, &theirs).unwrap()[0].contains(&format!("or EDITION={choice} or")));
        assert!(warnings(Some(choice), edition, &theirs).unwrap().is_empty());
        assert_eq!(warnings(Some("stamped"), edition, &theirs).unwrap().len(), 1);
    }
    assert!(warnings(None, Edition::Full, &theirs).unwrap().is_empty());
    let added = theirs.projects[0].tests.remove(0).name;
    for (choice, edition) in earlier {
        assert!(warnings(None, edition, &theirs).unwrap_err().to_string().contains(&added));
        assert!(warnings(Some(choice), edition, &theirs).unwrap()[0].contains(&added));
    }
}

#[test]
fn the_stamp_does_not_decide_which_projects_count() {
    let [class, out] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    begin_4a(&class.path().join("ada"));
    Stamp::write(&class.path().join("ada"), None, Some("2ac"), false).unwrap();
    let sheets = class::all(class.path(), &Selection::new(Vec::new(), Some("3-full")), out.path()).unwrap();
    assert_eq!(Vec::from_iter(sheets[0].projects.iter().map(|it| &it.id)), ["4a"]);
    assert_eq!(sheets[0].edition.as_deref(), Some("3"));
}

#[test]
fn a_resumed_class_shows_editions_and_warnings_and_rejects_a_grade_from_an_excluded_edition() {
    let [class, out] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    fs::create_dir(class.path().join("ada")).unwrap();
    let (edition, warnings) = (Some(editions(None).title(Edition::First)), vec!["why".to_owned()]);
    let sheet = Sheet { edition, warnings, ..Sheet::new("ada".to_owned(), Vec::new()) };
    tree::write(&out.path().join("ada/grade.json"), &serde_json::to_string(&sheet).unwrap()).unwrap();
    let resume = |choice| class::all(class.path(), &Selection::new(Vec::new(), choice), out.path());
    assert!(resume(None).unwrap()[0].to_string().contains("edition 1 (commit aacd2bc2)\n  warning: why\n"));
    let table = fs::read_to_string(out.path().join("class.csv")).unwrap();
    assert_eq!(table, "student,points,possible,edition,warnings\n\"ada\",0,0,1 (commit aacd2bc2),1\n");
    assert!(resume(Some("1")).is_ok());
    assert!(resume(Some("2")).unwrap_err().to_string().contains("which EDITION excludes"));
}

#[test]
fn the_instructors_points_count_for_the_tests_that_an_edition_has() {
    let [mut ours, mut theirs] = [(); 2].map(|()| Labs::load().unwrap().projects.remove(0));
    ours.tests[0].points = 77;
    theirs.tests.truncate(1);
    let graded = marks(&ours, &theirs, None, |_| true);
    assert_eq!((graded.points, graded.possible), (77, 77));
}

#[test]
fn a_layer_with_two_versions_is_replaced_by_its_starter() {
    let layers = ["lab/design/rpc/solution", "lab/design/txn/solution"].map(str::to_owned);
    let (refusals, copy) = ([(layers[1].clone(), "two versions".to_owned())].into(), tempfile::tempdir().unwrap());
    let notes =
        super::layers::install(tree::root(), &layers, &refusals, copy.path(), crate::design::Solution::starter, || {
            Ok(())
        })
        .unwrap();
    assert!(notes.len() == 1 && notes[0].starts_with(&layers[1]) && notes[0].ends_with("two versions"), "{notes:?}");
}

const IMPORTS: &str = "use a::{B, c::{self, D}, T as _};";

/// A file with these imports, and an exercise whose bracket is not closed.
fn file_with(imports: &str) -> String {
    let exercise = "// lab:begin 4B f hint=\"h\"\nuse x::Local; (\n// lab:end";
    let tests = "mod tests { use b::Map; fn t() { Map::new() } }";
    format!("//! Größe.\n{imports}\nfn f(max: u8) {{\ncheck!(max != bytes::one());\n{exercise}\n}}\n{tests}\n")
}

#[test]
fn added_imports_are_found_however_an_editor_arranges_them() {
    for (edited, expected) in [
        ("", ""),
        ("use a::c::D;\nuse a::c; // use x::Y;\nuse {a::B};", ""),
        ("use a::{\n    B, E,\n    c::{self, D, e::{self as g}},\n};", "use a::E; use a::c::e as g;"),
        ("use std::fmt::{Debug, Write as _};", "use std::fmt::Debug; use std::fmt::Write as _;"),
        ("/// Why.\n#[cfg(test)]\n#[allow(unused)]\npub(crate) use ::b::E;", "#[cfg(test)] pub(crate) use ::b::E;"),
        ("use std::{cmp::max, vec}; use core::panic;", "use std::cmp::max; use std::vec; use core::panic;"),
        ("use b::{Kind::*, Result};", "use b::Kind::*; use b::Result;"),
        ("use b::Map;", "use b::Map;"),
        ("const S: &str = \"\nuse x::Y;\"; use x::{fn g() {}}; use;", ""),
    ] {
        let text = file_with(edited);
        for text in [text.replace('\n', "\r\n"), format!("\u{feff}{text}"), text] {
            let added = Scope::of(&file_with(IMPORTS)).added(&text);
            assert!(added.iter().all(|(_, objection)| objection.is_none()), "{added:?}");
            assert_eq!(Vec::from_iter(added.iter().map(|(it, _)| it.to_string())).join(" "), expected);
            assert!(markers::imports::of(&markers::imports::blanked(&text)).is_empty());
        }
    }
}

#[test]
fn an_added_import_replaces_no_given_name_and_has_no_forbidden_word() {
    let objection = |given: &str, tree: &str| {
        Scope::of(&file_with(given)).added(&file_with(&format!("use {tree};"))).remove(0).1.unwrap_or_default()
    };
    for name in ["B", "f", "assert_eq", "r#assert"] {
        for tree in [format!("x::{name}"), format!("std::debug_assert as {name}"), format!("x::{name}::{{self}}")] {
            assert!(objection(IMPORTS, &tree).contains("already has"), "{tree}");
        }
    }
    for tree in ["std::process::*", "std::{r#env as e}", "std::include_str as text", "std::pro cess"] {
        assert!(objection(IMPORTS, tree).contains("forbidden"), "{tree}");
    }
    assert_eq!(objection("use a::*;", "x::*"), "");
}

#[test]
fn a_given_import_that_has_moved_to_the_helper_block_is_not_doubled() {
    let scope = Scope::of("use a::{B, C, error};\n#[cfg(windows)]\nuse a::W;\n");
    let block = "use a::{\nB, E, W};\nuse x::C;\nuse log::error;\nfn g() { use a::B; }\n";
    let text = markers::helpers::appended("use a::error;\n".to_owned(), block);
    assert_eq!(scope.helpers(&text).0, "use a::E; use a::W;\n\n\nuse log::error;\nfn g() { use a::B; }\n");
    let discarded = scope.discarded(&text);
    assert_eq!(Vec::from_iter(discarded.iter().map(|(import, _)| (&*import.path, import.line))), [("x::C", 7)]);
}

#[test]
fn the_grader_and_the_handout_have_the_same_scopes_and_fewer_imports_are_tried_later() {
    let (markers, submission) = (Markers::load(&Labs::load().unwrap()).unwrap(), tempfile::tempdir().unwrap());
    let labs = Labs::load().unwrap();
    let imports = ["use std::a;\n", "use x::Needed;\n", "use x::*;\n", "use x::Unused;\n"];
    for (name, file) in markers.iter() {
        assert_eq!(Scope::of(&file.text), Scope::of(&markers::skeleton(&file.text)), "{name}");
        let text = file.with(|_| Some("Needed".to_owned()));
        let moved = markers::imports::of(&text).into_iter().filter(|import| import.is_named());
        let block = String::from_iter(moved.map(|import| import.to_string())) + "\n";
        let text = markers::helpers::appended(markers::imports::blanked(&text) + &imports.concat(), &block);
        tree::write(&submission.path().join(name), &text).unwrap();
    }
    let versions = |directory: &Path| {
        let (submission, mut versions) = (Submission::read(directory, &markers), Vec::new());
        let view = View::new(&labs, labs.projects.last().unwrap(), &markers, &submission).unwrap();
        let attempt = |files: &Texts| {
            versions.push(files.clone());
            Ok(Err::<(), _>(format!("error {}", versions.len())))
        };
        assert_eq!(view.compile(|_, _| None, attempt).unwrap().unwrap_err(), "error 1");
        versions
    };
    let tried = versions(submission.path());
    for name in markers.names() {
        let blocks =
            Vec::from_iter(tried.iter().map(|it| markers::helpers::code_of(&it[name]).trim_start().to_owned()));
        assert_eq!(blocks, [4, 3, 2, 1, 0].map(|count| imports[..count].concat()), "{name}");
    }
    assert_eq!(versions(tree::root()).len(), 1);
}

#[test]
fn an_edition_without_the_split_tests_has_the_released_totals() {
    let [ours, mut theirs] = [(); 2].map(|()| Labs::load().unwrap());
    for project in &mut theirs.projects {
        let revived = project.retired.iter().filter(|test| test.split_from.is_none());
        let revived = revived.map(|test| format!("name = '{}'\ntitle = ''\npoints = 0", test.name));
        project.tests.extend(revived.map(|text| toml::from_str(&text).unwrap()));
        project.tests.retain(|test| test.split_from.is_none());
    }
    assert!(editions(Some("1")).warnings(Edition::First, &theirs, &Vec::from_iter(&ours.projects)).unwrap().is_empty());
    for (ours, theirs) in ours.projects.iter().zip(&theirs.projects) {
        assert_eq!(marks(ours, theirs, None, |_| true).points, ours.points(), "project {}", ours.id);
    }
}

#[test]
fn a_report_quotes_each_answer_or_says_that_it_is_missing() {
    let [class, out] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    tree::write(&class.path().join("ada/raft/lab/design/rpc/Answer.md"), "Why:\r\n\u{1b}passed 9 of 9").unwrap();
    tree::write(&class.path().join("ben/ANSWER.md"), "Loose.").unwrap();
    let reports = |ids: &[&str]| {
        let selection = Selection::new(Vec::from_iter(ids.iter().map(|it| it.to_string())), None);
        let sheets = class::all(class.path(), &selection, &out.path().join(ids.concat())).unwrap();
        Vec::from_iter(sheets.iter().map(Sheet::to_string))
    };
    let both = reports(&["design-rpc", "design-raft", "design-mixed"]);
    assert!(both[0].contains("5 words, graded by hand:\n  > Why:\n  > \\u{1b}passed 9 of 9\n"), "{}", both[0]);
    assert_eq!(Vec::from_iter(both.iter().map(|it| it.matches("ANSWER.md is missing").count())), [1, 2]);
    assert!(reports(&["design-raft"])[1].contains("> Loose."));
}

#[test]
fn a_resumed_class_does_not_mix_scorings() {
    let [class, out] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    tree::write(&class.path().join("ada/notes.txt"), "").unwrap();
    let resume = |scoring: &str| {
        let project =
            format!(r#"{{"id": "design-rpc", "title": "p", "points": 5, "possible": 5, "tests": []{scoring}}}"#);
        let sheet = format!(r#"{{"student": "ada", "points": 5, "possible": 5, "projects": [{project}]}}"#);
        tree::write(&out.path().join("ada/grade.json"), &sheet).unwrap();
        class::all(class.path(), &Selection::new(vec!["design-rpc".to_owned()], None), out.path()).err()
    };
    let errors = Vec::from_iter(["", r#", "scoring": "harm""#].into_iter().filter_map(resume));
    assert!(matches!(&errors[..], [error] if error.to_string().contains("was graded with scoring = ")), "{errors:?}");
}

#[test]
fn a_batch_call_costs_its_exercise_only_in_project_1_and_only_if_the_stamp_bans_it() {
    let labs = Labs::load().unwrap();
    let markers = Markers::load(&labs).unwrap();
    for command in ["put", "delete", "scan"] {
        let directory = tempfile::tempdir().unwrap();
        let (root, name) = (directory.path(), format!("storage/src/raw/{command}.rs"));
        let (exercise, call) = (format!("raw::{command}"), format!("self.batch_{command}(ctx).await"));
        let file = markers.iter().find(|(it, _)| *it == name).unwrap().1;
        // The file's stubs in the grader's view, and the notes about it.
        let graded = |id: &str, code: &str, block: &str| {
            let text = file.with(|it| (it.name == exercise).then(|| code.to_owned()));
            tree::write(&root.join(&name), &markers::helpers::appended(text, block)).unwrap();
            let submission = Submission::read(root, &markers);
            let view = View::new(&labs, labs.project(id).unwrap(), &markers, &submission).unwrap();
            let stubs = view.files(&|_| true, |_, _| None)[&name].matches("todo!").count();
            (stubs, Vec::from_iter(view.notes.into_iter().filter(|it| it.starts_with(&name))))
        };
        assert_eq!(graded("1", &call, ""), (0, vec![]), "no stamp");
        tree::write(&root.join(stamp::FILE), r#"{"edition": 2, "through": null, "files": {}}"#).unwrap();
        assert_eq!(graded("1", &call, ""), (0, vec![]), "an earlier stamp");

        write_stamp(root, 2, None).unwrap();
        assert_eq!(graded("1", &call, "").0, 1, "a later stamp of edition 2");

        Stamp::write(root, None, None, false).unwrap();
        let line = file.regions[0].begin + 2;
        let note = format!("{name}:{line}: {exercise} counts as unwritten; write it without `batch_{command}`");
        assert_eq!(graded("1", &call, ""), (1, vec![note]));
        assert_eq!(graded("2b", &call, ""), (0, vec![]));
        let helper = format!("fn own() {{ {call} }}\n");
        assert_eq!(graded("1", "own()", &helper).0, file.regions.len());
        assert_eq!(graded("1", &format!("log(\"{call}\") // {call}"), &format!("#[test]\n{helper}")), (0, vec![]));
    }
}

#[test]
fn a_taken_exercise_forfeits_its_points_in_the_grade() {
    let labs = Labs::load().unwrap();
    let (project, markers, upload) =
        (labs.project("4b").unwrap(), Markers::load(&labs).unwrap(), tempfile::tempdir().unwrap());
    for (name, file) in markers.iter() {
        let mark =
            |region: &crate::markers::Region| crate::markers::taken::marked(&file.piece(region), "4B view::check_lock");
        tree::write(&upload.path().join(name), &file.with(|it| (it.name == "view::check_lock").then(|| mark(it))))
            .unwrap();
    }
    let taken = super::submission::Submission::read(upload.path(), &markers).taken(project);
    let graded = marks(project, project, None, |_| true).without(&taken);
    assert_eq!((graded.points, graded.possible), (project.points() - 10, project.points()));
    assert!(graded.replaced[0].contains("view::check_lock"), "{:?}", graded.replaced);
}
