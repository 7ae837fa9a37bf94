//! `xtask make TARGET`: turns the variables of a make target into the arguments of a command.
//!
//! Make exports the variables of its command line, so a value arrives without passing through a shell.

use std::ffi::OsString;

use crate::error::{Error, Result};

/// Only make's command line sets this variable. In the environment it selects the locale.
const LANGUAGE: &str = "LANGUAGE";

/// A target's command, and an example of the variables that it requires. A word whose variable is empty is omitted.
///
/// | Word | Becomes |
/// |---|---|
/// | `$NAME`, `--option=$NAME` | one argument, with a leading `~/` of the value expanded |
/// | `$NAME...` | an argument for each word of the value |
/// | `--flag?NAME`, `--flag?NAME=0` | the flag, if the value is not 0, or is 0 |
fn usage(target: &str, is_set: impl Fn(&str) -> bool) -> Option<(String, &'static str)> {
    let help = "--no-hints?HINTS=0 --detail=$DETAIL";
    let release = "--through=$THROUGH --release=$RELEASE";
    let grading = "--projects=$PROJECTS --edition=$EDITION --language=$LANGUAGE --out=$OUT";
    Some(match target {
        "hint" if is_set("EXERCISE") => ("hint $EXERCISE --step=$STEP".into(), ""),
        "hint" => ("hunt-hint --step=$STEP".into(), ""),
        "hunt" => ("hunt $PROJECT --seed=$SEED --no-hints?HINTS=0 --out=$OUT".into(), "PROJECT=2a OUT=dir"),
        "test-hunt" => ("test-hunt --seed=$SEED --shrink?SHRINK --only=$ONLY".into(), ""),
        "upgrade" => (format!("upgrade $WORK {release}"), "WORK=../my-lab"),
        "reference" => ("reference $WORK $EXERCISE --take?TAKE".into(), "WORK=../my-lab EXERCISE=peer::persist"),
        "blank" => (format!("blank --project=$PROJECT --and-later?LATER {help} --out=$OUT"), "PROJECT=3b OUT=dir"),
        "handout" => {
            (format!("handout --track=$TRACK --from=$FROM {release} --language=$LANGUAGE {help} --out=$OUT"), "OUT=dir")
        }
        "grade" => (format!("grade $SUBMISSION {grading}"), "SUBMISSION=dir OUT=dir"),
        "grade-class" => (format!("grade --class $DIR {grading}"), "DIR=dir OUT=dir"),
        "autograder" => (
            format!("autograder {grading} --minutes=$MINUTES --visibility=$VISIBILITY"),
            "PROJECTS=design-raft OUT=dir",
        ),
        "test-all" if is_set("LIST") => ("test-all --list".into(), ""),
        "test-all" => ("test-all $PARTS... --short?SHORT --budget=$BUDGET --seed=$SEED".into(), ""),
        "mutants" => ("mutants --of=$OF --all-checks?QUICK=0 $BUGS...".into(), ""),
        "check-blanks" => ("check-blanks $PROJECTS... --earlier=$EARLIER".into(), ""),
        "check-plain" => ("check-plain $PROJECTS... --mistakes?MISTAKES --quick?QUICK".into(), ""),
        "check-design" => ("check-design $PROJECTS... --quick?QUICK --only=$ONLY".into(), ""),
        "check-mutation" => {
            ("check-mutation $PROJECTS... --quick?QUICK --full?FULL --exercises=$ONLY --tests=$TEST".into(), "")
        }
        _ => match target.strip_prefix("test-project")? {
            id if is_set("EXERCISE") => (format!("test-exercise {id} $EXERCISE"), ""),
            id => (format!("test-project {id} --only=$TEST"), ""),
        },
    })
}

/// The arguments that a target stands for. `given` names the variables of make's command line.
///
/// # Errors
/// [`Error::Usage`] if the target is unknown, or a variable that it requires is empty.
pub fn arguments(
    target: &str,
    given: &[String],
    environment: impl Fn(&str) -> Option<OsString>,
) -> Result<Vec<OsString>> {
    let value_of = |name: &str| match name {
        LANGUAGE if !given.iter().any(|it| it == name) => None,
        _ => environment(name).filter(|value| !value.is_empty()),
    };
    let unknown = || Error::Usage(format!("this command does not handle the target {target}; run `make {target}`"));
    let (command, example) = usage(target, |name| value_of(name).is_some()).ok_or_else(unknown)?;
    let mut required = example.split(' ').filter_map(|word| word.split_once('='));
    if let Some((name, _)) = required.find(|(name, _)| value_of(name).is_none()) {
        return Err(Error::Usage(format!("{name} is required. Example: make {target} {example}")));
    }
    Ok(command.split(' ').flat_map(|word| expand(word, value_of)).collect())
}

/// The arguments for one word of a [`usage`].
fn expand(word: &str, value_of: impl Fn(&str) -> Option<OsString>) -> Vec<OsString> {
    let Some((prefix, rest)) = word.split_once(['$', '?']) else { return vec![word.into()] };
    let (name, suffix) = rest.split_at(rest.find(['.', '=']).unwrap_or(rest.len()));
    let Some(value) = value_of(name) else { return Vec::new() };
    match suffix {
        "..." => value.to_string_lossy().split_whitespace().map(OsString::from).collect(),
        "=0" if value != "0" => Vec::new(),
        "" if word.contains('?') && value == "0" => Vec::new(),
        _ if word.contains('?') => vec![prefix.into()],
        _ => {
            let mut argument = OsString::from(prefix);
            match value.to_str().filter(|path| path.starts_with("~/")).zip(value_of("HOME")) {
                Some((path, home)) => argument.extend([home, OsString::from(&path[1..])]),
                None => argument.push(&value),
            }
            vec![argument]
        }
    }
}
