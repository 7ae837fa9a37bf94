//! `make hint EXERCISE=name`: the contract of a guided exercise, and further hints one step at a time.
//!
//! The contract is in the exercise's marker. The steps are in `lab/hints`, which an instructor can leave out.
//! The last step is the exercise's section in the companion of its chapter.

pub mod companion;

use std::fs;

use serde::Deserialize;

use crate::{
    error::{Error, Result, at},
    labs::{Labs, StepKind},
    markers::{Markers, Region, tag_of},
    tree,
};

/// Where the steps are, in one file for each project.
pub const DIRECTORY: &str = "lab/hints/";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HintsFile {
    exercise: Vec<Hints>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Hints {
    name: String,
    steps: Vec<String>,
}

/// Prints the contract of an exercise and its hints up to `step`.
pub fn show(wanted: &str, step: usize) -> Result<()> {
    let labs = Labs::load()?;
    let markers = Markers::load(&labs)?;
    if wanted.contains('+') {
        return show_addition(&labs, &markers, wanted);
    }
    let (file, exercise) = find(&markers, wanted)?;
    println!("{} {}, in {file}:{}\n\nContract: {}", exercise.tag, exercise.name, exercise.begin + 1, exercise.hint);
    if let Some(page) = specification(&exercise.tag.to_lowercase(), &exercise.name)? {
        println!("Specification: {page}");
    }
    let Some(steps) = steps(exercise)? else {
        println!("\nThis handout has no further hints.");
        return Ok(());
    };
    for (number, hint) in (1..=step).zip(&steps) {
        println!("\nHint {number} of {}: {}", steps.len(), hint.trim());
    }
    if step < steps.len() {
        println!("\nFor the next one: make hint EXERCISE={wanted} STEP={}", step + 1);
    }
    Ok(())
}

/// Prints where an addition goes, and its only hint.
fn show_addition(labs: &Labs, markers: &Markers, wanted: &str) -> Result<()> {
    let (project, step) = Labs::step(&Vec::from_iter(&labs.projects), wanted)?;
    for (file, marked) in markers.iter() {
        for exercise in marked.regions.iter().filter(|it| project.edits(step, it)) {
            println!("{} adds to {}, in {file}:{}", tag_of(project), exercise.name, exercise.begin + 1);
        }
    }
    specification(&project.id, step)?.iter().for_each(|page| println!("Specification: {page}"));
    match algorithm(&project.id, step)? {
        Some(hint) => println!("\nHint 1 of 1: {}", hint.trim()),
        None => println!("\nThis handout has no further hints."),
    }
    Ok(())
}

/// The exercise whose name or released name is `wanted`, or ends in it, with its file. `2c/name` selects a project.
fn find<'a>(markers: &'a Markers, wanted: &str) -> Result<(&'a str, &'a Region)> {
    let full_name = |exercise: &Region| format!("{}/{}", exercise.tag.to_lowercase(), exercise.name);
    let all = || {
        markers
            .names()
            .zip(markers.files())
            .flat_map(|(name, file)| file.regions.iter().filter(|it| it.is_exercise()).map(move |it| (name, it)))
    };
    let lower = wanted.to_lowercase();
    let ends_with = |name: String| {
        name.to_lowercase().strip_suffix(&lower).is_some_and(|rest| rest.is_empty() || rest.ends_with(['/', ':']))
    };
    let mut found: Vec<_> = all().filter(|(_, exercise)| ends_with(full_name(exercise))).collect();
    if found.is_empty() {
        found = all().filter(|(_, it)| it.was.iter().any(|was| ends_with(format!("{}/{was}", it.tag)))).collect();
    }
    if let [only] = found[..] {
        return Ok(only);
    }
    let problem = if found.is_empty() { "no exercise is" } else { "several exercises are" };
    if found.is_empty() {
        found = all().filter(|(_, exercise)| full_name(exercise).to_lowercase().contains(&lower)).collect();
    }
    let names: Vec<String> = found.iter().map(|(_, exercise)| full_name(exercise)).collect();
    let remedy = match names.is_empty() {
        true => "use the name in its `lab:begin` marker".to_owned(),
        false => format!("use one of:\n  {}", names.join("\n  ")),
    };
    Err(Error::Usage(format!("{problem} called `{wanted}`; {remedy}")))
}

/// The steps of an exercise, unless the instructor has left them out.
fn steps(exercise: &Region) -> Result<Option<Vec<String>>> {
    let name = format!("{DIRECTORY}{}.toml", exercise.tag.to_lowercase());
    if !tree::root().join(&name).exists() {
        return Ok(None);
    }
    let all = tree::read_toml::<HintsFile>(&name)?.exercise;
    let Some(hints) = all.into_iter().find(|hints| hints.name == exercise.name) else { return Ok(None) };
    Ok(Some(hints.steps.into_iter().chain(algorithm(&exercise.tag.to_lowercase(), &exercise.name)?).collect()))
}

/// The section of a project's step in a companion.
fn algorithm(id: &str, step: &str) -> Result<Option<String>> {
    if !tree::root().join(DIRECTORY).exists() {
        return Ok(None);
    }
    for (_, page) in pages(DIRECTORY)?.into_iter().filter(|(project, _)| id.starts_with(project)) {
        for section in companion::sections(&fs::read_to_string(tree::root().join(&page)).map_err(at(&page))?) {
            let (title, text) = companion::parts(&section);
            if title.ends_with(&format!("# {}", heading(step))) && !text.is_empty() {
                return Ok(Some(format!("The algorithm, from {page}:\n\n{}", text.replace("](../../", "]("))));
            }
        }
    }
    Ok(None)
}

/// The title of a step's section, in a chapter and in its companion.
fn heading(step: &str) -> String {
    match StepKind::of(step) {
        StepKind::Addition(name) => format!("Addition to `{name}`"),
        StepKind::Exercise(name) | StepKind::Checkpoint(name) => format!("`{name}`"),
    }
}

/// The project or group and the path of each chapter or companion in a directory, in order.
fn pages(directory: &str) -> Result<Vec<(String, String)>> {
    let entries = fs::read_dir(tree::root().join(directory)).map_err(at(directory))?.flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let names = names.filter(|it| it.starts_with(char::is_numeric) && it.ends_with(".md"));
    let mut pages =
        Vec::from_iter(names.filter_map(|it| Some((it.split_once('-')?.0.to_owned(), format!("{directory}{it}")))));
    pages.sort();
    Ok(pages)
}

/// Where a step's specification is, in words.
pub fn section_to_read(id: &str, step: &str) -> Result<Option<String>> {
    Ok(specification(id, step)?.map(|page| format!("{page}, section {}", heading(step).replace('`', ""))))
}

/// The page and line of a step's heading, in a chapter of the project with this id.
pub fn specification(id: &str, step: &str) -> Result<Option<String>> {
    let is_wanted = |line: &str| {
        line.starts_with('#') && line.contains(&heading(step)) && line.contains("Addition to") == step.starts_with('+')
    };
    for (_, page) in pages("docs/lab/")?.into_iter().filter(|(project, _)| id.starts_with(project)) {
        let text = fs::read_to_string(tree::root().join(&page)).map_err(at(&page))?;
        if let Some(index) = text.lines().position(is_wanted) {
            return Ok(Some(format!("{page}:{}", index + 1)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
