//! Uploads as students make them. Handouts lack this file.

use std::{
    io::{Cursor, Write},
    process::Command,
    sync::LazyLock,
};

use zip::{ZipWriter, write::SimpleFileOptions};

use super::*;
use crate::{
    grade::{class, desk::Selection},
    markers::blank,
};

const RAFT: &str = "lab/design/raft/solution";
const LIB: &str = "// Größe\nuse raft_interface::Node;\nmod target;\n";

static MARKERS: LazyLock<Markers> = LazyLock::new(|| Markers::load(&Labs::load().unwrap()).unwrap());
static LAYOUT: LazyLock<Layout> = LazyLock::new(|| {
    let labs = Labs::load().unwrap();
    Layout::new(&labs, &Vec::from_iter(labs.all()), Some(&MARKERS), None).unwrap()
});

type Entries = Vec<(String, Vec<u8>)>;

fn file(path: &str, contents: impl AsRef<[u8]>) -> Entries {
    vec![(path.to_owned(), contents.as_ref().to_vec())]
}

/// A Raft solution whose `lib.rs` is in `directory`.
fn raft(directory: &str) -> Entries {
    [file(&format!("{directory}lib.rs"), LIB), file(&format!("{directory}log/mod.rs"), "struct Log;\n")].concat()
}

fn in_place(top: &str) -> Entries {
    raft(&format!("{top}{RAFT}/src/"))
}

fn zip(entries: &Entries) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, contents) in entries {
        zip.start_file(name, SimpleFileOptions::default()).unwrap();
        zip.write_all(contents).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn directory(entries: &Entries) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    entries.iter().for_each(|(name, contents)| tree::write(&directory.path().join(name), contents).unwrap());
    directory
}

fn tar(directory: impl AsRef<Path>, flags: &str) -> Vec<u8> {
    let output = Command::new("tar").current_dir(&directory).args([flags, "-", "."]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// The clean tree, and all that the student is told.
fn clean_directory(source: impl AsRef<Path>) -> (Entries, String) {
    let root = tempfile::tempdir().unwrap();
    let upload = LAYOUT.clean(source.as_ref(), root.path()).unwrap();
    let names = BTreeSet::from_iter(tree::walk(root.path()).unwrap());
    let files = names.iter().flat_map(|name| file(name, fs::read(root.path().join(name)).unwrap())).collect();
    (files, upload.warnings.into_iter().chain(upload.refusals.into_values()).collect())
}

fn clean(entries: &Entries) -> (Entries, String) {
    clean_directory(directory(entries))
}

#[test]
fn an_oversized_upload_is_not_said_to_lack_its_files() {
    let large = (0..65).flat_map(|n| file(&format!("{n}.rs"), vec![b' '; 1 << 20]));
    let (source, root) = (directory(&large.chain(raft("")).collect()), tempfile::tempdir().unwrap());
    let reason = LAYOUT.clean(source.as_ref(), root.path()).unwrap().lacks("lib.rs");
    assert!(reason.starts_with("the upload cannot be read: it is too large"), "{reason}");
}

#[test]
fn a_solution_is_found_however_it_is_wrapped() {
    let tops = ["", "src/", "a/b c/src/", "solution/src/", "rpc/"].map(raft);
    let trees = ["", "ada/lab-main/", "raft/"].map(in_place);
    let windows = Vec::from_iter(in_place("lab/").into_iter().map(|(name, code)| (name.replace('/', "\\"), code)));
    for entries in tops.into_iter().chain(trees).chain([windows]) {
        let tarballs = ["-cf", "-czf", "-cJf"].map(|flags| file("work.tar.gz", tar(directory(&entries), flags)));
        let zips = [file("x/WORK.ZIP", zip(&entries)), file("outer.zip", zip(&tarballs[1]))];
        for upload in tarballs.iter().chain(&zips).chain([&entries]) {
            assert_eq!(clean(upload), (in_place(""), String::new()), "{} in {}", entries[0].0, upload[0].0);
        }
    }
}

#[test]
fn what_tools_and_the_handout_add_is_ignored() {
    let other = "use raft_interface::Other;\n";
    let mut entries = [in_place("raft/"), file("raft/plot.py", "import sys\n")].concat();
    for top in ["__MACOSX/", "target/", "raft/target/grade/", ".git/", "raft/lab/kept/"] {
        entries.extend(file(&format!("{top}{RAFT}/src/lib.rs"), other));
    }
    for path in ["lab/design/raft/solution/src/._lib.rs", "lab/design/mixed/src/lib.rs", "tests/src/lib.rs"] {
        entries.extend(file(&format!("raft/{path}"), other));
    }
    for upload in [file("a.zip", zip(&entries)), entries] {
        assert_eq!(clean(&upload), (in_place(""), String::new()));
    }
    let with_module = [in_place(""), file(&format!("{RAFT}/src/target/mod.rs"), "")].concat();
    assert_eq!(clean(&with_module).0, with_module);
}

#[test]
fn every_encoding_gives_the_same_text() {
    let windows = format!("\u{feff}{}", LIB.replace('\n', "\r\n"));
    for bytes in [
        windows.clone().into_bytes(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        LIB.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        LIB.chars().map(|it| it as u8).collect(),
        LIB.replace('\n', "\r").into_bytes(),
    ] {
        assert_eq!(clean(&file("lib.rs", bytes)).0, in_place("")[..1]);
    }
}

#[test]
fn another_version_is_never_passed_over_silently() {
    let version = |top: &str, code: &str| file(&format!("{top}{RAFT}/src/lib.rs"), code);
    let (files, said) = clean(&[in_place("new/"), version("old/", "")].concat());
    assert!(files.is_empty() && said.contains("two versions, new/") && said.contains("and old/"), "{said}");
    let (files, said) = clean(&[in_place(""), version("backup/", "")].concat());
    assert!(files == in_place("") && said.contains("and not backup/"), "{said}");
    let starter = &Solution::starter(RAFT).unwrap().0["src/lib.rs"];
    for harmless in [in_place("copy/"), version("", starter)] {
        assert_eq!(clean(&[in_place("work/"), harmless].concat()), (in_place(""), String::new()));
    }
}

#[test]
fn each_languages_solution_is_found_in_its_handout_and_as_loose_files() {
    for language in Language::all().unwrap() {
        let handout = tree::root().join(language.directory());
        let (all, said) = clean_directory(&handout);
        assert_eq!(said, "");
        for project in ["raft/", "rpc/"] {
            let own = Vec::from_iter(all.iter().filter(|(name, _)| name.starts_with(project)).cloned());
            assert!(own.len() > 2, "{}", language.name);
            assert_eq!(clean_directory(handout.join(project)), (own, String::new()));
        }
        let (labs, root) = (Labs::load().unwrap(), tempfile::tempdir().unwrap());
        for (accepted, found) in [("rust", 0), (&language.name, 2)] {
            let layout = Layout::new(&labs, &Vec::from_iter(labs.all()), None, Some(accepted)).unwrap();
            assert_eq!(layout.clean(&handout, root.path()).unwrap().begun.len(), found);
        }
    }
}

#[test]
fn a_file_with_exercises_is_found_by_its_path_or_its_markers() {
    let files = || MARKERS.names().zip(MARKERS.files());
    let expected = Vec::from_iter(files().flat_map(|(name, it)| file(name, &it.text)));
    let loose = Vec::from_iter(files().enumerate().flat_map(|(n, (_, it))| file(&format!("mod ({n}).rs"), &it.text)));
    assert!(clean(&loose) == (expected.clone(), String::new()));

    let stubs = files().flat_map(|(name, it)| file(name, it.with(|region| Some(blank::todo(it, region)))));
    let stamped = [file(stamp::FILE, "{}"), expected].concat();
    let nested = stamped.iter().flat_map(|(name, text)| file(&format!("my/work/{name}"), text));
    assert!(clean(&stubs.chain(nested).collect()) == (stamped, String::new()));
}

#[test]
fn an_unusable_upload_gives_no_file_and_a_reason() {
    let whole = zip(&raft(""));
    let (plain, gzip) = (tar(directory(&raft("")), "-cf"), tar(directory(&raft("")), "-czf"));
    let mut encrypted = whole.clone();
    encrypted[whole.windows(4).position(|it| it == b"PK\x01\x02").unwrap() + 8] |= 1;
    let mut huge = tar::Header::new_gnu();
    huge.set_size(5 << 30);
    huge.set_cksum();
    for (upload, reason) in [
        (Entries::new(), "no source file"),
        (file("a.zip", ""), "it is empty"),
        (file("a.zip", &whole[..whole.len() / 2]), "truncated"),
        (file("a.tgz", &gzip[..gzip.len() - 4]), "truncated"),
        (file("a.tar", &plain[..2048]), "truncated"),
        (file("a.zip", encrypted), "encrypted"),
        (file("a.rar", "Rar!\x1a\x07"), "not supported"),
        (file("a.tar", huge.as_bytes()), "more than 4 GiB"),
        (file("lib.rs", LIB.repeat(30_000)), "larger than 1 MiB"),
        ((0..4).fold(raft(""), |inner, _| file("a.zip", zip(&inner))), "inside 3 other archives"),
    ] {
        let (files, said) = clean(&upload);
        assert!(files.is_empty() && said.contains(reason), "{reason}: {said}");
    }
}

#[test]
fn no_link_is_followed_and_no_name_leaves_the_tree() {
    let (outside, linked) = (directory(&raft("")), directory(&Entries::new()));
    std::os::unix::fs::symlink(&outside, linked.path().join("src")).unwrap();
    for (files, said) in [clean_directory(&linked), clean(&file("a.tar", tar(&linked, "-cf")))] {
        assert!(files.is_empty() && said.contains("src was skipped: it is a link"), "{said}");
    }
    for top in ["../../", "/home/ada/"] {
        assert_eq!(clean(&file("a.zip", zip(&in_place(top)))).0, in_place(""));
    }
    let invalid = [raft(""), file("lib.rs/a.rs", ""), file("a\0.rs", ""), file(&("a".repeat(300) + ".rs"), "")];
    assert_eq!(clean(&file("a.zip", zip(&invalid.concat()))).0, in_place(""));
}

#[test]
fn every_student_of_a_class_gets_a_row_and_a_reason() {
    let rejected = file("lib.rs", "unsafe {}");
    let (name, marked) = MARKERS.names().zip(MARKERS.files()).find(|(name, _)| name.ends_with("raw/get.rs")).unwrap();
    let nested = marked.with(|_| Some("(".repeat(50_000) + "unsafe" + &")".repeat(50_000)));
    let uploads = [
        file("ada/lib.rs", "static X: u8 = 0;"),
        file("ada.zip", zip(&rejected)),
        file("ben.rar", "Rar!"),
        file("cy.zip", zip(&rejected)),
        file(&format!("dee/{name}"), nested),
        file("eve_17_lib.rs", "extern crate a;"),
        file("__MACOSX/._ada.zip", ""),
    ];
    let (uploads, out) = (directory(&uploads.concat()), directory(&file("cy/grade.json", "{")));
    let ids = ["1", "design-rpc"].map(str::to_owned).into();
    let error = class::all(uploads.path(), &Selection::new(ids, Some("2-full")), out.path()).unwrap_err().to_string();
    assert!(error.contains("cy was not graded: cannot parse"), "{error}");
    let read = |name: &str| fs::read_to_string(out.path().join(name)).unwrap();
    for (student, reason) in [
        ("ada", "`static`"),
        ("ada", "ada.zip was submitted too"),
        ("ada.zip", "`unsafe`"),
        ("ben", "not supported"),
        ("dee", "forbidden word `unsafe`"),
        ("eve_17_lib.rs", "`extern`"),
    ] {
        assert!(read(&format!("{student}/report.txt")).contains(reason), "{student}: {reason}");
    }
    let table = read("class.csv");
    assert!(table.lines().count() == 7 && table.ends_with("\n\"cy\",,,,,,1\n"), "{table}");
}

#[test]
fn a_failure_of_the_machine_is_not_blamed_on_the_upload() {
    let top = directory(&Entries::new());
    // A directory can be opened, but not read.
    let unreadable = fs::File::open(&top).unwrap();
    assert!(Files::read(top.path(), &LAYOUT).unwrap().add_archive("a.zip", unreadable).is_err());
    assert!(LAYOUT.clean(&top.path().join("missing.zip"), &top.path().join("clean")).is_err());
}

#[test]
fn a_loose_or_renamed_file_replaces_a_stub() {
    let (name, marked) = MARKERS.names().zip(MARKERS.files()).find(|(name, _)| name.ends_with("/election.rs")).unwrap();
    let other = file(MARKERS.names().last().unwrap(), &MARKERS.files().last().unwrap().text);
    let (stub, solved) = (file(name, marked.with(|it| Some(blank::todo(marked, it)))), file(name, &marked.text));
    for (path, expected) in
        [("election.rs", &solved), ("raft-core/src/election (1).rs", &solved), (&format!("old/{name}"), &stub)]
    {
        assert!(clean(&[stub.clone(), other.clone(), file(path, &marked.text)].concat()).0[0] == expected[0], "{path}");
    }
    assert!(clean(&file("raft-core/src/election (1).rs", &marked.text)).0 == solved);

    let stamp = file(crate::stamp::FILE, crate::grade::given::FILE);
    let (files, warnings) = clean(&[stub.clone(), other, stamp, file("raft-core/src/old.rs", &marked.text)].concat());
    assert!(files.contains(&stub[0]) && warnings.contains("and not raft-core/src/old.rs"), "{warnings}");
}

#[test]
fn vendored_code_counts_towards_no_limit() {
    let crates = (0..101).flat_map(|n| file(&format!("crates/{n}/src/lib.rs"), "")).collect();
    assert_eq!(clean(&[crates, in_place("")].concat()), (in_place(""), String::new()));
    for marker in [".cargo-checksum.json", "CACHEDIR.TAG", "pyvenv.cfg"] {
        // The marker comes after more than 64 MiB, and the solution last.
        let large = (0..65).flat_map(|n| file(&format!("a/lib/{n}.rs"), vec![0; (1 << 20) + 1]));
        let mut tar = tar::Builder::new(Vec::new());
        for (name, contents) in large.chain(file(&format!("a/{marker}"), "")).chain(in_place("")) {
            let mut header = tar::Header::new_gnu();
            header.set_size(contents.len() as u64);
            tar.append_data(&mut header, name, &contents[..]).unwrap();
        }
        assert_eq!(clean(&file("a.tar", tar.into_inner().unwrap())), (in_place(""), String::new()), "{marker}");
    }
}

#[test]
fn a_module_may_be_named_target() {
    for names in [
        ["target/a/b.rs", "target/mod.rs", "lib.rs"],
        ["src/log/target/a/b.rs", "src/log/target.rs", "src/lib.rs"],
        ["raft/target/a/b.go", "raft/target/c/d.go", "raft/solution.go"],
    ] {
        let entries = names.map(|name| file(name, LIB)).concat();
        for upload in [file("a.zip", zip(&entries)), entries] {
            assert_eq!(clean(&upload).0.iter().filter(|(_, code)| code == LIB.as_bytes()).count(), 3, "{names:?}");
        }
    }
}

#[test]
fn a_solution_may_have_the_path_of_given_code() {
    for top in ["raftstore/src/", "ada/raft-core/src/"] {
        assert!(clean(&raft(top)).0.starts_with(&in_place("")), "{top}");
    }
    let python = ["tinykv/solution.py", "tinykv/raft.py"].map(|name| file(name, "from tinykv import raft"));
    assert!(clean(&python.concat()).0.iter().any(|(name, _)| name == "raft/raft.py"));
}

#[test]
fn skipped_files_do_not_hide_which_version_was_graded() {
    let skipped = (0..MOST_WARNINGS).flat_map(|n| file(&format!("{n}.rar"), "")).collect();
    assert!(clean(&[skipped, in_place(""), file("old/lib.rs", LIB)].concat()).1.contains("and not old/"));
}

#[test]
fn a_resumed_class_gives_no_upload_the_grade_of_another() {
    let (uploads, out) = (directory(&file("ada.zip", zip(&file("lib.rs", "unsafe {}")))), directory(&Entries::new()));
    let grade =
        || class::all(uploads.path(), &Selection::new(vec!["design-rpc".to_owned()], None), out.path()).unwrap();
    assert!(grade()[0].to_string().contains("`unsafe`"));
    tree::write(&uploads.path().join("ada/lib.rs"), "static X: u8 = 0;").unwrap();
    let sheets = grade();
    assert!(sheets[0].to_string().contains("`static`") && sheets[1].to_string().contains("`unsafe`"));
}
