//! `cargo x commands`: a reader can type what the documentation shows.
//!
//! Looked at is every line of a block marked `sh`, and what begins with `make` and stands in code type. A target has to be in the Makefile, and its variables in
//! what `make` says of it. Programs of the tree are asked themselves: with `--help` at its end a command line is read, and nothing is done. Blocks marked
//! `sh run` take seconds, and `--run` carries them out as a reader would: from top to bottom, in the folder of the tree.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::PathBuf,
    process::Command,
};

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project},
    tree,
};

/// Programs of the tree that people start by hand.
const PROGRAMS: [&str; 4] = ["tinykv", "tinykv-ctl", "tinykv-scheduler", "tinykv-server"];

/// What `make` says of each target.
type Targets = BTreeMap<String, String>;

/// Commands of a page that stand together.
#[derive(Debug, PartialEq)]
struct Shown {
    lines: String,
    is_run: bool,
}

/// Checks the commands of all pages, and carries out those that take seconds if `run` says so.
///
/// # Errors
/// [`Error::Commands`] with every command that is wrong, or with the first one that fails.
pub fn check(run: bool) -> Result<()> {
    if PROGRAMS.iter().any(|name| !built(name).exists()) {
        return Err(Error::Commands { wrong: vec!["the programs have not been built: run `make build`".to_owned()] });
    }
    let targets = targets(&makefile()?, &Labs::load()?);
    let (mut wrong, mut to_run) = (Vec::new(), Vec::new());
    for name in tree::files()?.into_iter().filter(|name| name.ends_with(".md")) {
        let path = tree::root().join(&name);
        for shown in read(&fs::read_to_string(&path).map_err(at(&path))?) {
            let problems = shown.lines.lines().filter_map(|line| Some((line, what_is_wrong(&words(line), &targets)?)));
            wrong.extend(problems.map(|(line, why)| format!("{name}: {}: {why}", line.trim())));
            if run && shown.is_run {
                to_run.push((name.clone(), shown.lines));
            }
        }
    }
    if wrong.is_empty() {
        to_run.iter().try_for_each(|(page, lines)| carry_out(page, lines))
    } else {
        Err(Error::Commands { wrong })
    }
}

/// Prints each command of the pages as tab-separated fields: `block` or `text`, what is wrong with it, and the command.
///
/// # Errors
/// If a page, the Makefile or `labs.toml` cannot be read.
pub fn list(pages: &[PathBuf]) -> Result<()> {
    let targets = targets(&makefile()?, &Labs::load()?);
    let mut commands = BTreeSet::new();
    for page in pages {
        commands.extend(read_unmarked(&fs::read_to_string(page).map_err(at(page))?));
    }
    for (place, line) in commands {
        println!("{place}\t{}\t{line}", what_is_wrong(&words(&line), &targets).unwrap_or_default());
    }
    Ok(())
}

/// The commands in any code of a page, because early manuals do not mark their blocks.
fn read_unmarked(text: &str) -> Vec<(&'static str, String)> {
    let (mut found, mut block) = (Vec::new(), None::<String>);
    let mut add = |place, code: &str| {
        // Indented lines are output, or parts of diagrams.
        for line in code.replace("\\\n", " ").lines().filter(|line| !line.starts_with(' ')) {
            let line = line.trim_start_matches("$ ").trim_start_matches("sudo ");
            let line = line.split(" #").next().unwrap_or_default().trim();
            if line.split(" | ").any(is_our_command) {
                found.push((place, line.to_owned()));
            }
        }
    };
    for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
        match event {
            Event::Start(Tag::CodeBlock(_)) => block = Some(String::new()),
            Event::Text(text) => block.iter_mut().for_each(|block| block.push_str(&text)),
            Event::End(TagEnd::CodeBlock) => add("block", &block.take().unwrap_or_default()),
            Event::Code(code) if code.contains(' ') => add("text", &code),
            _ => {}
        }
    }
    found
}

fn is_our_command(command: &str) -> bool {
    let mut words = command.split_whitespace().filter(|word| variable(word).is_none());
    match words.next().and_then(|program| program.rsplit('/').next()) {
        Some("cargo") => words.next() == Some("x"),
        Some(name) => name == "make" || PROGRAMS.contains(&name),
        None => false,
    }
}

/// The Makefile, with the optional includes that this tree has in place. Their headings start no section.
pub fn makefile() -> Result<String> {
    let main = fs::read_to_string(tree::root().join("Makefile")).map_err(at("Makefile"))?;
    let mut text = main.clone();
    for name in main.lines().filter_map(|line| line.strip_prefix("-include ")) {
        let included = tree::read_if_present(&tree::root().join(name))?.unwrap_or_default();
        text = text.replace(&format!("-include {name}"), &String::from_utf8_lossy(&included).replace("#### ", "# "));
    }
    Ok(text)
}

fn carry_out(page: &str, lines: &str) -> Result<()> {
    println!("==> {page}\n{lines}");
    let mut shell = tree::command("bash");
    shell.current_dir(tree::root()).args(["-euo", "pipefail", "-c", lines]);
    match shell.status().map_err(at("bash"))?.success() {
        true => Ok(()),
        false => Err(Error::Commands { wrong: vec![format!("{page}: this code block failed:\n{lines}")] }),
    }
}

/// The name and the help of each rule that `make help` prints.
pub fn listed(makefile: &str) -> impl Iterator<Item = (&str, &str)> {
    makefile.lines().filter(|line| line.starts_with(char::is_lowercase)).filter_map(|line| {
        let (rule, help) = line.split_once(" ## ")?;
        Some((rule.split_once(':')?.0, help))
    })
}

/// The targets that `make` lists, with all projects for `test-project%` and `test-design-%`.
fn targets(makefile: &str, labs: &Labs) -> Targets {
    let mut targets = Targets::new();
    for (name, help) in listed(makefile) {
        match name.strip_suffix('%') {
            Some(stem) => {
                // Each start of a guided project's id is a group, as in `2` and `2a`.
                let groups = labs.projects.iter().flat_map(|it| (1..it.id.len()).filter_map(|end| it.id.get(..end)));
                let groups = groups.map(|group| format!("test-project{group}"));
                let names =
                    labs.all().map(Project::make_target).chain(groups).filter(|target| target.starts_with(stem));
                targets.extend(names.map(|target| (target, help.to_owned())));
            }
            None => _ = targets.insert(name.to_owned(), help.to_owned()),
        }
    }
    targets
}

/// What a shell would make of the first command of a line, without what stands for something: brackets around what may be left out, dots, and names in capital letters.
fn words(line: &str) -> Vec<String> {
    let first = [" #", " | ", " && ", " 2>", " > ", " < "]
        .iter()
        .fold(line, |line, end| line.split(end).next().unwrap_or_default());
    // What is quoted is one word.
    let quoted = first
        .split('"')
        .enumerate()
        .map(|(at, part)| if at % 2 == 1 { part.replace(' ', "_") } else { part.to_owned() });
    let command = quoted.collect::<String>().replace(['[', ']', '…'], " ").replace("...", " ");
    let is_a_name = |word: &str| word.chars().all(|c| c.is_ascii_uppercase());
    command.split_whitespace().map(|word| if is_a_name(word) { "1".to_owned() } else { word.to_owned() }).collect()
}

/// The variable that a word sets, as in `SEEDS=0..200`.
fn variable(word: &str) -> Option<&str> {
    let (name, _) = word.split_once('=')?;
    (!name.is_empty() && name.chars().all(|c| c.is_ascii_uppercase() || c == '_')).then_some(name)
}

fn what_is_wrong(words: &[String], targets: &Targets) -> Option<String> {
    let command: Vec<&str> = words.iter().map(String::as_str).filter(|word| variable(word).is_none()).collect();
    match command.as_slice() {
        ["make", named @ ..] => named.iter().find_map(|target| match targets.get(*target) {
            None => Some(format!("`make help` does not list the target {target}")),
            Some(help) => {
                let mut set = words.iter().filter_map(|word| variable(word));
                let unknown = set.find(|name| !help.contains(&format!("{name}=")))?;
                Some(format!("`make help` does not list the variable {unknown} for {target}"))
            }
        }),
        ["cargo", "x", arguments @ ..] => refused(env::current_exe().ok()?, arguments),
        [program, arguments @ ..] => {
            let name = program.rsplit('/').next().filter(|name| PROGRAMS.contains(name))?;
            refused(built(name), arguments)
        }
        [] => None,
    }
}

/// A program in the directory `TINYKV_PROGRAMS`, or else that of `make build`.
fn built(name: &str) -> PathBuf {
    env::var_os("TINYKV_PROGRAMS").map_or_else(|| tree::target().join("debug"), PathBuf::from).join(name)
}

/// Why a program does not take these arguments.
fn refused(program: PathBuf, arguments: &[&str]) -> Option<String> {
    match Command::new(&program).args(arguments).arg("--help").output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(
            String::from_utf8_lossy(&output.stderr)
                .lines()
                .find(|line| !line.is_empty())
                .unwrap_or("failed")
                .to_owned(),
        ),
        Err(error) => Some(error.to_string()),
    }
}

fn read(text: &str) -> Vec<Shown> {
    let (mut shown, mut block) = (Vec::new(), None::<Shown>);
    for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) => {
                let mut marks = info.split_whitespace();
                let is_shell = marks.next() == Some("sh");
                block = is_shell.then(|| Shown { lines: String::new(), is_run: marks.next() == Some("run") });
            }
            Event::Text(text) => block.iter_mut().for_each(|block| block.lines.push_str(&text)),
            Event::End(TagEnd::CodeBlock) => shown.extend(block.take()),
            Event::Code(code) if code.starts_with("make ") => {
                shown.push(Shown { lines: code.into_string(), is_run: false });
            }
            _ => {}
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_marked_blocks_and_in_the_text() {
        let page = "`make test` and `make`\n\n```\nnot this\n```\n\n```sh\none\n```\n\n```sh run\ntwo\nthree\n```\n";
        let shown = |lines: &str, is_run| Shown { lines: lines.to_owned(), is_run };
        assert_eq!(read(page), [shown("make test", false), shown("one\n", false), shown("two\nthree\n", true)]);
    }

    #[test]
    fn commands_of_a_released_manual_need_no_mark() {
        let page = "`tinykv` `tinykv up` `ls -l`\n\n```\n$ date | bin/tinykv  # why\n tinykv\nA=1 make\\\nsim\n```\n";
        let expected = [("text", "tinykv up"), ("block", "date | bin/tinykv"), ("block", "A=1 make sim")];
        assert_eq!(read_unmarked(page), expected.map(|(place, line)| (place, line.to_owned())));
    }

    #[test]
    fn a_target_has_to_be_listed_with_its_variables() {
        let makefile = "sim: setup ## run clusters (SEEDS=0..200)\ntest-project%: ## run tests (TEST=basic)\nhidden:\n";
        let targets = targets(makefile, &Labs::load().expect("labs.toml is in order"));
        let wrong = |line: &str| what_is_wrong(&words(line), &targets);
        for right in [
            "make",
            "make sim SEEDS=0..9   # comment",
            "SEEDS=1 make sim | head",
            "make sim 2>&1 | head",
            "make sim > log",
            "make sim SEEDS=\"0..9 20..30\"",
            "make test-project2aa TEST=vote",
            "ls SEEDS=1",
        ] {
            assert_eq!(wrong(right), None, "{right}");
        }
        for wrong_one in ["make hidden", "make sim SEED=1", "make test-project9", "ROUNDS=1 make sim"] {
            assert!(wrong(wrong_one).is_some(), "{wrong_one}");
        }
    }
}
