//! Checks the handout of each language: it reveals no reference solution, and its starters run and pass no test.

use std::{collections::BTreeSet, fs, path::Path};

use crate::{
    design::{DIRECTORY, language::Language, language_handout},
    error::{Result, at},
    handout::leaks::threes_of,
    tree,
};

/// Writes each handout into `out` in turn, and returns the problems.
pub fn check(out: &Path) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for language in Language::all()? {
        tree::remove(out)?;
        language_handout::run(out, &language)?;
        let found = [leaks(out)?, check_starters(out)?].concat();
        problems.extend(found.iter().map(|problem| format!("the handout in {}: {problem}", language.title)));
    }
    Ok(problems)
}

/// The files that have three consecutive long lines of a reference solution in any language, or one compiled in.
fn leaks(out: &Path) -> Result<Vec<String>> {
    let read = |path: &Path| fs::read(path).map(|it| String::from_utf8_lossy(&it).into_owned()).map_err(at(path));
    let mut secrets = BTreeSet::new();
    for name in tree::files()? {
        let parts: Vec<&str> = name.strip_prefix(DIRECTORY).unwrap_or_default().split('/').collect();
        if matches!(parts[..], ["languages", _, "rpc" | "raft", ..] | [_, "solution", "src", ..]) {
            secrets.extend(threes_of(&read(&tree::root().join(&name))?).into_iter().map(|(_, three)| three));
        }
    }
    let mut leaks = Vec::new();
    for name in tree::walk(out)? {
        let text = read(&out.join(&name))?;
        let found = threes_of(&text).into_iter().filter(|(_, three)| secrets.contains(three));
        leaks.extend(found.map(|(line, _)| format!("{name}:{line} has three lines of a reference solution")));
        // A program has the paths of its source files, for panic messages.
        if name.starts_with("bin/") && text.contains("/solution/src/") {
            leaks.push(format!("{name} is linked with a reference solution"));
        }
    }
    Ok(leaks)
}

/// Runs the workflow's command. A starter that does not build or start never gets as far as the total.
fn check_starters(out: &Path) -> Result<Vec<String>> {
    let (file, mut python) = (out.join("summary.md"), tree::command("python3"));
    python.current_dir(out).arg(".github/points.py").env("GITHUB_STEP_SUMMARY", &file);
    // This check's own ONLY would reach the tester.
    let output = python.env_remove("MAKEFLAGS").env_remove("ONLY").output().map_err(at("python3"))?;
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    let summary = fs::read_to_string(&file).map_err(at(&file))?;
    let totals = language_handout::projects()?.into_iter().map(|project| {
        format!("project {}: 0 of {} tests passed, 0 of {} points", project.id, project.tests.len(), project.points())
    });
    Ok(totals.filter(|total| !summary.contains(total)).map(|it| format!("expected `{it}` in:\n{summary}")).collect())
}
