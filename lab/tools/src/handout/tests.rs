//! Tests of the guided track's handouts, which do not have this file.

use std::collections::BTreeMap;

use super::{leaks::threes_of, *};
use crate::markers::{is_stub, pieces_of};

#[test]
fn paragraphs_and_rows_with_a_word_go() {
    let text = "# Title\n\nabout x\nand more\n\n| a | b |\n|---|---|\n| x | 1 |\n| y | 2 |\n\nend\n";
    assert_eq!(without_words(text, &["x".to_owned()]), "# Title\n\n| a | b |\n|---|---|\n| y | 2 |\n\nend\n");
}

#[test]
fn a_wrapped_list_item_is_dropped_whole_and_the_other_items_stay() {
    let text = "- x first\n- one\n  more\n- two\n  with x\n- three\n\n- only x\n\nend\n";
    assert_eq!(without_words(text, &["x".to_owned()]), "- one\n  more\n- three\n\nend\n");
}

#[test]
fn a_word_matches_only_a_whole_name() {
    let words = ["grading.md", "make dist", "test-design-"].map(str::to_owned);
    for text in ["upgrading.md, [a](lab/grading.md#b)", "`make dist`", "make test-design-rpc"] {
        assert!(mentions(text, &words), "{text}");
    }
    for text in ["upgrading.md", "auto-grading.md", "make distinct"] {
        assert!(!mentions(text, &words), "{text}");
    }
}

/// `make blank` has the pages of the full handout.
#[test]
fn every_release_has_reachable_pages_with_their_definitions_and_names_later_targets() {
    let labs = Labs::load().unwrap();
    let mut files = without_withheld(Snapshot::of_tree().unwrap(), &labs, Help::DEFAULT).unwrap();
    // Reducing the code would take seconds for each release.
    files.retain(|name| !name.ends_with(".rs") && !name.contains("/Cargo.") || has_readme(name));
    let mut problems = inspect::page_problems(&cut_to_release(files.clone(), &labs, None).unwrap());
    for (index, project) in labs.projects.iter().enumerate() {
        let release = cut_to_release(files.clone(), &labs, Some(&labs.projects[..=index])).unwrap();
        problems.extend(inspect::page_problems(&release).iter().map(|it| format!("through {}: {it}", project.id)));
        if index == 0 {
            let targets = ["test-project2ab", "txn-shell", "cluster", "test-project1", "fmt", "clutser"];
            let releases = targets.map(|target| inspect::release_for(&release, target).unwrap_or_default());
            assert_eq!(releases, ["THROUGH=2a", "THROUGH=4", "THROUGH=full", "", "", ""]);
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn companions_come_with_their_chapters_as_hints_or_merged() {
    let labs = Labs::load().unwrap();
    for (hints, detail) in [(true, None), (false, Some("full"))] {
        let mut files =
            without_withheld(Snapshot::of_tree().unwrap(), &labs, Help::chosen(hints, detail).unwrap()).unwrap();
        files.retain(|name| !name.ends_with(".rs") && !name.contains("/Cargo.") || has_readme(name));
        let release = cut_to_release(files, &labs, Some(partial::projects(&labs, "2aa").unwrap())).unwrap();
        let has = |page| release.texts.contains_key(&format!("{}{page}", hints::DIRECTORY));
        assert_eq!(["2aa-elections.md", "2ab-replication.md"].map(has), [hints, false]);
        let extra = fs::read_to_string(tree::root().join("lab/hints/2aa-elections.md")).unwrap();
        let mut lines = extra.lines().skip_while(|it| !it.starts_with("##")).filter(|it| !it.contains(['[', ']']));
        assert_eq!(lines.all(|it| release.texts["docs/lab/2aa-elections.md"].contains(it)), detail.is_some());
        assert_eq!(inspect::page_problems(&release), [].into());
    }
    assert!(Help::chosen(true, Some("1")).unwrap_err().to_string().contains("use DETAIL=full"));
}

fn has_readme(manifest: &str) -> bool {
    manifest.strip_suffix("Cargo.toml").is_some_and(|path| tree::root().join(path).join("README.md").exists())
}

#[test]
fn three_lines_of_a_piece_are_found_in_a_patch_too() {
    let piece = "let first = something_long();\nlet second = something_long();\nlet third = something_long();";
    let patch = "     fn x() {\n-        let first = something_long();\n-        let second = something_long();\n-        // Why.\n-        let third = something_long();\n }\n";
    let (_, three) = threes_of(piece).remove(0);
    assert_eq!(threes_of(patch), [(2, three)]);
    assert_eq!(threes_of("some\nshort\nlines\n"), []);
}

/// Generates a handout, which fails if it leaks, and checks that all its exercises are stubs.
fn handout(labs: &Labs, release: Option<&[Project]>) -> Snapshot {
    let (files, markers) = with_stubs(labs, Contents { blank: &labs.projects, taken: &[], release }, Help::DEFAULT)
        .unwrap_or_else(|error| panic!("{error}"));
    let pieces: BTreeMap<_, _> = markers.names().flat_map(|name| pieces_of(&files.texts[name])).collect();
    assert!(pieces.iter().all(|((tag, name), code)| is_stub(tag, name, code)));
    let tags: Vec<String> = release.unwrap_or(&labs.projects).iter().map(tag_of).collect();
    for region in Markers::load(labs).unwrap().regions().filter(|region| tags.contains(&region.tag)) {
        assert!(pieces.contains_key(&(region.tag.clone(), region.name.clone())), "{region:?} is missing");
        assert!(markers.regions().any(|it| it.names().eq(region.names())), "{region:?} has lost a name");
    }
    assert_eq!(markers.names().find(|name| files.texts[*name].contains("was=")), None);
    files
}

#[test]
fn nothing_of_the_solution_is_handed_out() {
    let files = handout(&Labs::load().unwrap(), None);
    for (name, manifest) in files.texts.iter().filter(|(name, _)| name.ends_with(".toml")) {
        manifest.parse::<toml::Table>().expect(name);
    }
    for (name, text) in files.texts.iter().filter(|(name, _)| !name.ends_with(".rs") && !name.ends_with(".lock")) {
        let word = ["my-cluster", "make my-", "design-stack", "GIVEN="].into_iter().find(|word| text.contains(word));
        let is_list = ["labs.toml", "tests/released/make-targets.txt"].contains(&name.as_str());
        assert!(word.is_none() || is_list, "{name} mentions {word:?} of the design track");
    }
}

#[test]
fn partial_handouts_are_within_their_limits() {
    let (labs, limits) = (Labs::load().unwrap(), partial::Releases::load().unwrap().limits);
    assert!(limits.contains_key(&labs.projects.last().unwrap().id));
    for (through, limit) in limits {
        let lines = Size::of(&handout(&labs, Some(partial::projects(&labs, &through).unwrap()))).written;
        assert!(lines <= limit, "{lines} lines through {through}, over {limit}; raise the limit, or omit a module");
    }
}

/// A mark on anything smaller would give partial handouts a second program, which CI does not compile.
#[test]
fn raft_and_the_raftstore_mark_only_modules_imports_and_tests() {
    let (files, mut marks) = (Snapshot::of_tree().unwrap().texts, 0);
    let is_checked = |name: &str| name.starts_with("raft") && name.ends_with(".rs");
    for (name, code) in files.iter().filter(|(name, _)| is_checked(name)) {
        let lines = Vec::from_iter(code.lines().map(str::trim));
        for (index, line) in lines.iter().enumerate().filter(|(_, line)| line.contains("core_only")) {
            let item = lines[index + 1].split(' ').find(|word| !word.starts_with("pub"));
            let is_allowed = *line == "#[cfg(not(core_only))]" && matches!(item, Some("mod" | "use" | "#[test]"));
            assert!(is_allowed, "{name}:{}: `core_only` may mark only a `mod`, a `use` or a test", index + 1);
            marks += 1;
        }
    }
    assert!(marks > 0);
}

#[test]
fn a_group_stands_for_its_last_project() {
    let labs = Labs::load().unwrap();
    let last = |through| partial::projects(&labs, through).ok().map(|it| it.last().unwrap().id.as_str());
    assert_eq!(["2A", "2ab", "2", "", "6"].map(last), [Some("2ac"), Some("2ab"), Some("2c"), None, None]);
}

fn squeezed(code: &str) -> String {
    code.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn marked_code_goes_with_its_comments_and_other_conditions_stay() {
    let resolve = |code: &str| conditions::resolve("a.rs", &code.replace('@', "#[cfg(not(core_only))]"), &["x".into()]);
    for (code, expected) in [
        ("// é\n\n// Why.\n/// Doc.\n@\nfn a() {} // Note.\nfn b() {}", "// é fn b() {}"),
        ("struct A { @ a: u8, b: u8 } enum B { @ A, B }", "struct A { b: u8 } enum B { B }"),
        ("fn f() { @ a.b(); match c { @ 1 => 2, _ => A { @ a: 1 } } }", "fn f() { match c { _ => A { } } }"),
        ("m! { { @ mod a { $x } b } }", "m! { { b } }"),
        ("const A: bool = cfg!(core_only); @ const B: bool = cfg!(core_only);", "const A: bool = true;"),
        ("fn f(@ a: u8) { g(@ a, [@ 1, 2]); }", "fn f() { g( [ 2]); }"),
        ("#[cfg(without_compat)]\nuse a;\n#[cfg(all(test, feature = \"x\"))]\nuse b;", "use a;"),
        ("#[cfg_attr(core_only, allow(a))] #[cfg(unix)] use a;", "#[allow(a)] #[cfg(unix)] use a;"),
    ] {
        assert_eq!(squeezed(&resolve(code).unwrap().unwrap()), expected);
    }
    assert_eq!(resolve("#![cfg(not(core_only))]\nfn a() {}").unwrap(), None);
    assert!(resolve("m! { @ a }").unwrap_err().to_string().contains("outside macros"));
}

#[test]
fn only_graded_tests_and_what_they_need_stay() {
    let tests = "use crate::support::{Rig, spare}; #[test] fn a_1() { Rig.run() } #[test] fn b() { spare() }";
    let available = [
        (
            "src/lib.rs",
            "mod later; pub use later::A; #[cfg(test)] mod support; #[cfg(test)] mod a; #[cfg(test)] mod b;",
        ),
        ("src/support.rs", "pub struct Rig; impl Rig { pub fn run(self) {} pub fn idle() {} } pub fn spare() {}"),
        ("src/a.rs", tests),
        ("src/b.rs", "#[test] fn c() {}"),
        ("src/orphan.rs", "fn d() {}"),
    ];
    let available = available.map(|(name, code)| (name.to_owned(), code.to_owned())).into();
    let mut modules = modules::Modules { available: &available, off: &[], found: BTreeMap::new() };
    modules.add("src/lib.rs", true, false).unwrap();
    let kept = ungraded::remove(&modules.found, &["a_1".to_owned()].into(), &BTreeSet::new()).unwrap();
    let expected = [
        "use crate::support::{Rig, }; #[test] fn a_1() { Rig.run() }",
        "#[cfg(test)] mod support; #[cfg(test)] mod a;",
        "pub struct Rig; impl Rig { pub fn run(self) {} }",
    ];
    assert_eq!(kept.values().map(|code| squeezed(code)).collect::<Vec<_>>(), expected);
}

#[test]
fn the_workflows_scripts_pass_their_tests() {
    let script = tree::root().join("lab/github/tests/test_points.py");
    let output = tree::command("python3").arg(script).output().expect("python3 is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_handout_from_a_later_project_has_the_earlier_ones_taken_and_their_additions_unwritten() {
    let labs = Labs::load().unwrap();
    let contents = Contents::of(&labs, Span { from: Some("2C"), through: Some("2c") }).unwrap();
    let (files, markers) = with_stubs(&labs, contents, Help::DEFAULT).unwrap();
    let pieces: BTreeMap<_, _> = markers.names().flat_map(|name| pieces_of(&files.texts[name])).collect();
    for project in contents.taken {
        let taken = taken::Taken::of(project, pieces.values().map(String::as_str));
        assert!(project.tests.iter().all(|test| taken.forfeits(&test.name)), "project {} earns points", project.id);
    }
    for ((tag, name), code) in pieces.iter().filter(|((tag, _), _)| tag != crate::markers::FIELDS) {
        assert_eq!(is_stub(tag, name, code), tag.as_str() > "2B", "{tag} {name}");
        assert!(!["send_snapshot(", "begin_restore(", "removed_by"].iter().any(|it| code.contains(it)), "{code}");
    }
    let has_fields = |exercise: &str| !pieces[&(crate::markers::FIELDS.to_owned(), exercise.to_owned())].is_empty();
    assert_eq!(["read::release", "split::wait_for_ids"].map(has_fields), [true, false], "fields go with their design");
    let readme = &files.texts["README.md"];
    assert!(
        readme.contains("start [project 2C](docs/lab/2c-snapshots.md)") && !readme.contains("project 1"),
        "{readme}"
    );
    let backwards = Contents::of(&labs, Span { from: Some("3"), through: Some("2c") }).err().unwrap();
    assert!(backwards.to_string().contains("use THROUGH=3 or later"), "{backwards}");
}

#[test]
fn a_variable_that_a_target_does_not_take_is_an_error() {
    for (makefile, line, is_accepted) in [
        ("Makefile", "blank PROJECT=2b LATER=1 THROUGH=4 OUT=x", false),
        ("Makefile", "handout FORM=2b OUT=x", false),
        ("Makefile", "handout FROM=2b OUT=x CARGO_BUILD_JOBS=1", true),
        ("Makefile", "handout progress OUT=x", true),
        ("lab/partial/Makefile", "watch PROJECTS=2b", false),
        ("lab/design/handout/Makefile", "watch PROJECTS=design-raft", false),
    ] {
        let mut make = tree::command("make");
        make.current_dir(tree::root()).env_remove("MAKEFLAGS").env_remove("MAKELEVEL");
        let output = make.args(["--dry-run", "-f", makefile]).args(line.split(' ')).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!([output.status.success(), !errors.contains("*** omit ")], [is_accepted; 2], "{line}: {errors}");
    }
}

#[test]
fn no_test_shows_an_answer_below_its_stub() {
    for (name, file) in Markers::load(&Labs::load().unwrap()).unwrap().iter() {
        let has_exercise = file.regions.iter().any(Region::is_exercise);
        assert!(!(has_exercise && file.text.contains("#[test]")), "move the tests of {name} into a file of their own");
    }
}

#[test]
fn the_workspace_keeps_only_the_dependencies_that_a_package_inherits() {
    let workspace = "[workspace.dependencies]\nby-path = '1'\nplain = '1'\nunix = '1'\nunused = '1'\n";
    let package = "[dependencies]\nby-path = { path = 'b' }\nplain.workspace = true\n\
                   [target.'cfg(unix)'.dev-dependencies]\nunix = { workspace = true }\n";
    let files = [("Cargo.toml", workspace), ("a/Cargo.toml", package)];
    let mut files = BTreeMap::from(files.map(|(name, text)| (name.to_owned(), text.to_owned())));
    manifests::remove_unused_dependencies(&mut files).unwrap();
    assert_eq!(files["Cargo.toml"], "[workspace.dependencies]\nplain = '1'\nunix = '1'\n");
}
