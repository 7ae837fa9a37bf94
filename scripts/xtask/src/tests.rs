//! The variables of make targets become arguments that this program accepts.

use clap::error::ErrorKind;

use super::*;

/// A target, the variables of its command line, and the arguments or the error. Semicolons separate the items.
const CASES: &[(&str, &str, &str)] = &[
    ("test-project2a", "TEST=", "test-project;2a"),
    ("test-project2a", "TEST=vote", "test-project;2a;--only=vote"),
    ("test-project1", "TEST=x;EXERCISE=raw::get", "test-exercise;1;raw::get"),
    ("hint", "EXERCISE=get;STEP=2", "hint;get;--step=2"),
    ("hint", "STEP=2", "hunt-hint;--step=2"),
    ("hunt", "PROJECT=2b;SEED=0;HINTS=0;OUT=o", "hunt;2b;--seed=0;--no-hints;--out=o"),
    ("hunt", "PROJECT=2b;OUT=", "OUT is required. Example: make hunt PROJECT=2a OUT=dir"),
    ("test-hunt", "SEED=7;SHRINK=1", "test-hunt;--seed=7;--shrink"),
    ("test-hunt", "SHRINK=0;ONLY=fault:3", "test-hunt;--only=fault:3"),
    ("upgrade", "WORK=~/Jo's  \"$lab\"?;THROUGH=3a", "upgrade;/my home/Jo's  \"$lab\"?;--through=3a"),
    ("upgrade", "", "WORK is required. Example: make upgrade WORK=../my-lab"),
    ("blank", "PROJECT=3b;LATER=1;HINTS=1;OUT=~o", "blank;--project=3b;--and-later;--out=~o"),
    ("handout", "DETAIL=full;HINTS=0;OUT=~/a b", "handout;--no-hints;--detail=full;--out=/my home/a b"),
    ("handout", "TRACK=design;RELEASE=2;OUT=o", "handout;--track=design;--release=2;--out=o"),
    ("handout", "LANGUAGE=go;OUT=o", "handout;--language=go;--out=o"),
    ("grade", "SUBMISSION=a b;PROJECTS=1,2b;EDITION=2;OUT=o", "grade;a b;--projects=1,2b;--edition=2;--out=o"),
    ("grade-class", "DIR=d;LANGUAGE=go;OUT=o", "grade;--class;d;--language=go;--out=o"),
    ("autograder", "PROJECTS=1;OUT=o;MINUTES=5", "autograder;--projects=1;--out=o;--minutes=5"),
    ("autograder", "PROJECTS=1;OUT=o;VISIBILITY=visible", "autograder;--projects=1;--out=o;--visibility=visible"),
    ("test-all", "PARTS=a  b;AGAIN=1", "test-all;a;b"),
    ("test-all", "SHORT=1;BUDGET=50;SEED=7", "test-all;--short;--budget=50;--seed=7"),
    ("test-all", "PARTS=a;LIST=1", "test-all;--list"),
    ("mutants", "OF=storage;QUICK=1;BUGS=a b", "mutants;--of=storage;a;b"),
    ("mutants", "QUICK=0", "mutants;--all-checks"),
    ("check-blanks", "PROJECTS=3a 3b;EARLIER=2b,2c", "check-blanks;3a;3b;--earlier=2b,2c"),
    ("check-plain", "PROJECTS=1;MISTAKES=1;QUICK=1", "check-plain;1;--mistakes;--quick"),
    ("check-plain", "MISTAKES=0;QUICK=0", "check-plain"),
    ("check-design", "QUICK=1;ONLY=a b|c", "check-design;--quick;--only=a b|c"),
    ("check-mutation", "QUICK=0;FULL=1;ONLY=log::;TEST=t", "check-mutation;--full;--exercises=log::;--tests=t"),
    ("sim", "", "this command does not handle the target sim; run `make sim`"),
];

#[test]
fn make_variables_become_arguments() {
    for &(target, variables, expected) in CASES {
        let mut set: Vec<_> = variables.split(';').filter_map(|it| it.split_once('=')).collect();
        let given: Vec<_> = set.iter().map(|it| it.0.to_owned()).collect();
        set.extend([("HOME", "/my home"), ("LANGUAGE", "en_GB")]);
        match make::arguments(target, &given, |name| set.iter().find(|it| it.0 == name).map(|it| it.1.into())) {
            Ok(arguments) => {
                assert_eq!(arguments, expected.split(';').collect::<Vec<_>>());
                if let Err(error) = parse(arguments) {
                    let is_compiled_out = error.kind() == ErrorKind::InvalidSubcommand && !cfg!(feature = "upkeep");
                    assert!(is_compiled_out, "{expected}: {error}");
                }
            }
            Err(error) => assert_eq!(error.to_string(), expected),
        }
    }
}
