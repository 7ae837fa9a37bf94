//! `make handout TRACK=design LANGUAGE=go OUT=dir`: RPC, Raft and Raft's finale for students who do not write Rust.
//!
//! The handout has the language's given code and starters, the templates that all languages share, the projects' pages,
//! and the tester as a compiled program.
//!
//! Invariant: it has no reference solution, and nothing in it needs Rust.

mod pages;
#[cfg(test)]
mod tests;

use std::{fs, path::Path, process::Stdio};

use super::{
    DIRECTORY, Track,
    language::{Language, solution_directory},
};
use crate::{
    error::{Error, Result, at},
    handout::workflow,
    labs::Project,
    release::single_quoted,
    snapshot::Snapshot,
    subset, tree,
};

/// The files for the top of every language's handout, with placeholders such as `@TITLE@`.
const TEMPLATES: &str = "lab/design/language-handout/";

/// The files that come from the top of the tree.
const SHARED: [&str; 2] = [".gitattributes", "LICENSE"];

/// Prefixes of the paths that a language's directory withholds: the reference solutions, and the maintainers' files.
const WITHHELD: [&str; 4] = ["rpc/", "raft/", "tests/", "language.toml"];

/// What the workflow keeps between runs. Compilers such as Go's have their cache there.
const CACHED: &[&str] = &["~/.cache"];

/// The projects that the tester has.
pub fn projects() -> Result<Vec<Project>> {
    let mut projects = Track::load()?.projects()?;
    projects.retain(|project| solution_directory(&project.id).is_some());
    Ok(projects)
}

/// Writes the handout of a language into the directory `out`, which must be new or empty.
pub fn run(out: &Path, language: &Language) -> Result<()> {
    subset::must_be_empty(out)?;
    // bin/tester.sh derives the same name.
    let platform = output_of("uname", &["-sm"])?.trim().to_lowercase().replace(' ', "-");
    let mut files = files(language, &platform)?;
    let tester = output_of("bash", &["scripts/tester.sh"])?;
    files.texts.insert("bin/THIRD-PARTY-NOTICES".to_owned(), output_of("bash", &["scripts/notices.sh", "tester"])?);

    files.write(out)?;
    crate::grade::given::record(out)?;
    let carried = out.join(format!("bin/tinykv-tester-{platform}"));
    fs::copy(tester.trim_end(), &carried).map_err(at(carried))?;
    workflow::write(out, &projects()?, CACHED)?;
    println!("{}: RPC, Raft and Raft's finale in {}, with a tester for {platform}", out.display(), language.title);
    if platform != "linux-x86_64" {
        eprintln!("warning: GitHub Actions needs a tester for linux-x86_64; docs/lab/languages.md says how to add one");
    }
    Ok(())
}

/// The handout without the tester and the workflow.
fn files(language: &Language, platform: &str) -> Result<Snapshot> {
    let (all, top) = (tree::files()?, language.directory());
    let read = |name: &str| fs::read_to_string(tree::root().join(name)).map_err(at(name));
    let mut files =
        Snapshot::read(tree::root(), all.iter().filter(|it| SHARED.contains(&it.as_str())).cloned().collect())?;
    for name in &all {
        if let Some(path) = name.strip_prefix(&top).and_then(|path| handed_out_as(path, language)) {
            files.texts.insert(path.to_owned(), read(name)?);
        } else if let Some(path) = name.strip_prefix(TEMPLATES) {
            // A language can replace a template with a file of its own.
            files.texts.entry(path.to_owned()).or_insert(filled(&read(name)?, language, platform));
        } else if pages::is_handed_out(name, language) {
            files.texts.insert(name.clone(), pages::adapted(name, &read(name)?, language));
        }
    }
    files.texts.insert(format!("{DIRECTORY}track.toml"), Track::load()?.scoring().setting() + "\n");
    let starters = ["rpc", "raft"].map(|project| format!("{top}starter/{project}/solution.{}", language.extension));
    if let Some(missing) = starters.into_iter().chain([pages::page_of(language)]).find(|name| !all.contains(name)) {
        return Err(Error::Usage(format!("{missing} is missing; docs/lab/languages.md lists what a language needs")));
    }
    let names: Vec<String> = files.names().cloned().collect();
    for (name, page) in files.texts.iter_mut().filter(|(name, _)| name.ends_with(".md")) {
        *page = subset::without_dead_links(name, page, |path| names.iter().any(|it| Path::new(it).starts_with(path)));
    }
    Ok(files)
}

/// The path in the handout of a file of the language's directory, unless it is withheld.
fn handed_out_as<'a>(path: &'a str, language: &Language) -> Option<&'a str> {
    let is_test = path.ends_with(&format!("_test.{}", language.extension));
    let is_withheld = is_test || WITHHELD.iter().any(|prefix| path.starts_with(prefix));
    (!is_withheld).then(|| path.strip_prefix("starter/").unwrap_or(path))
}

/// A template with its placeholders replaced, and with its links as seen from the handout.
fn filled(template: &str, language: &Language, platform: &str) -> String {
    template
        .replace("](../../../", "](")
        .replace("@TITLE@", &language.title)
        .replace("@EXTENSION@", &language.extension)
        .replace("@PAGE@", &format!("[the page on {}]({})", language.title, pages::page_of(language)))
        .replace("@PLATFORM@", platform)
        .replace("@BUILD@", &make_command(&language.build))
        .replace("@RUN@", &make_command(&language.run))
}

/// A command of `language.toml` as the value of a make variable, which the shell splits into the same words.
fn make_command(words: &[String]) -> String {
    let quoted = |word: &String| {
        let is_plain = !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "-_./{}".contains(it));
        if is_plain { word.clone() } else { single_quoted(word) }
    };
    let command = words.iter().map(quoted).collect::<Vec<_>>().join(" ");
    command.replace('$', "$$").replace('#', r"\#").replace("{out}", "$(out)").replace("{project}", "$(1)")
}

/// What a command prints when it runs at the top of the tree.
fn output_of(program: &str, arguments: &[&str]) -> Result<String> {
    let mut command = tree::command(program);
    command.args(arguments).current_dir(tree::root()).stderr(Stdio::inherit());
    let output = command.output().map_err(at(program))?;
    if !output.status.success() {
        return Err(Error::Usage(format!("`{program} {}` failed; its errors are above", arguments.join(" "))));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
