//! `make hint EXERCISE=name`: the contract of a guided exercise, and further hints one step at a time.
//!
//! The contract is in the exercise's marker. The steps are in `lab/hints`, which an instructor can leave out.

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
    Ok(all.into_iter().find(|hints| hints.name == exercise.name).map(|hints| hints.steps))
}

/// The page and line of the heading that names the exercise, in a chapter of its project.
pub fn specification(exercise: &Region) -> Result<Option<String>> {
    let directory = tree::root().join("docs/lab");
    let entries = fs::read_dir(&directory).map_err(at(&directory))?.flatten();
    let mut pages: Vec<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    let (tag, quoted) = (exercise.tag.to_lowercase(), format!("`{}`", exercise.name));
    pages.retain(|page| page.split_once('-').is_some_and(|(prefix, _)| tag.starts_with(prefix)));
    pages.sort();
    for page in pages {
        let text = fs::read_to_string(directory.join(&page)).map_err(at(directory.join(&page)))?;
        if let Some(index) = text.lines().position(|line| line.starts_with('#') && line.contains(&quoted)) {
            return Ok(Some(format!("docs/lab/{page}:{}", index + 1)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
