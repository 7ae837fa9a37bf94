//! `make hint EXERCISE=name`: the contract of a guided exercise, and further hints one step at a time.
//!
//! The contract is in the exercise's marker. The steps are in `lab/hints`, which an instructor can leave out.
//! The last step is the exercise's section in the companion of its chapter.

pub mod companion;

use std::fs;

use serde::Deserialize;

use crate::{
    error::{Error, Result, at},
    labs::Labs,
    markers::{Markers, Region},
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
    let markers = Markers::load(&Labs::load()?)?;
    let (file, exercise) = find(&markers, wanted)?;
    println!("{} {}, in {file}:{}\n\nContract: {}", exercise.tag, exercise.name, exercise.begin + 1, exercise.hint);
    if let Some(page) = specification(exercise)? {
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
    Ok(Some([hints.steps, algorithms(exercise)?].concat()))
}

/// The exercise's section in a companion, and then what later projects add to it.
fn algorithms(exercise: &Region) -> Result<Vec<String>> {
    let (quoted, mut steps) = (format!("`{}`", exercise.name), Vec::new());
    for (project, page) in pages(DIRECTORY)? {
        let (wanted, title) = match exercise.tag.to_lowercase().starts_with(&project) {
            true => (format!("# {quoted}"), "The algorithm".to_owned()),
            false => (format!("# Addition to {quoted}"), format!("What project {} adds", project.to_uppercase())),
        };
        for section in companion::sections(&fs::read_to_string(tree::root().join(&page)).map_err(at(&page))?) {
            let (heading, text) = companion::parts(&section);
            if heading.ends_with(&wanted) && !text.is_empty() {
                steps.push(format!("{title}, from {page}:\n\n{}", text.replace("](../../", "](")));
            }
        }
    }
    Ok(steps)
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

/// The page and line of the heading that names the exercise, in a chapter of its project.
pub fn specification(exercise: &Region) -> Result<Option<String>> {
    let (tag, quoted) = (exercise.tag.to_lowercase(), format!("`{}`", exercise.name));
    for (_, page) in pages("docs/lab/")?.into_iter().filter(|(project, _)| tag.starts_with(project)) {
        let text = fs::read_to_string(tree::root().join(&page)).map_err(at(&page))?;
        if let Some(index) = text.lines().position(|line| line.starts_with('#') && line.contains(&quoted)) {
            return Ok(Some(format!("{page}:{}", index + 1)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
