//! `make handout TRACK=design OUT=dir`: the tree that students of the design track get.
//!
//! It has the files that `track.toml` lists for a release, and a starter in place of each reference solution.
//!
//! Invariant: a later release contains every project of an earlier one, and changes none of a student's files.

use std::{collections::BTreeMap, fs, path::Path};

use toml::{Table, Value};

use super::{DIRECTORY, Solution, Track};
use crate::{
    error::{Error, Result, at},
    grade::given,
    handout::{classroom, conditions},
    subset, tree,
};

/// The profiles that the track's commands use.
const PROFILES: [&str; 3] = ["dev", "quick", "design"];

/// The crates that are handed out without their optional parts and tests.
const TRIMMED: [&str; 3] = ["lab/tools/", "scripts/xtask/", "tests/sim-kit/"];

/// Text by path.
pub type Files = BTreeMap<String, String>;

/// Writes release number `release`, counted from 1, into the directory `out`, which must be new or empty.
/// Returns the number of lines in all its files.
pub fn run(out: &Path, release: usize) -> Result<usize> {
    let track = Track::load()?;
    let files = files(&track, release)?;
    subset::must_be_empty(out)?;
    for (name, text) in &files {
        tree::write_like(&out.join(name), text.as_bytes(), &tree::root().join(name))?;
    }
    subset::prune_lock_file(out)?;
    subset::format(out)?;

    let mut projects = track.projects()?;
    projects.retain(|project| files.contains_key(&format!("{DIRECTORY}{}/project.toml", project.suffix())));
    let sources: Vec<String> =
        projects.iter().filter_map(|it| Some(format!("{}/src/", it.solution.as_ref()?))).collect();
    given::record_files(out, files.keys().filter(|name| !sources.iter().any(|source| name.starts_with(source))))?;
    tree::write(&out.join(classroom::PATH), &classroom::workflow(&projects))?;

    let ids: Vec<&str> = projects.iter().map(|project| project.id.as_str()).collect();
    let written = files.keys().map(String::as_str).chain([given::FILE, classroom::PATH]);
    let count = |name| fs::read_to_string(out.join(name)).map(|text| text.lines().count()).map_err(at(name));
    let lines = written.map(count).sum::<Result<usize>>()?;
    println!("{}: release {release} of {}, {lines} lines: {}", out.display(), track.releases.len(), ids.join(", "));
    Ok(lines)
}

/// The files of a release.
pub fn files(track: &Track, release: usize) -> Result<Files> {
    let unknown = || Error::Usage(format!("there is no release {release}; use 1 to {}", track.releases.len()));
    let releases = track.releases.get(..release).filter(|releases| !releases.is_empty()).ok_or_else(unknown)?;
    let is_released = |name: &str| releases.iter().flat_map(|it| &it.files).any(|prefix| name.starts_with(prefix));
    let (mut files, overlay) = (Files::new(), format!("{DIRECTORY}handout/"));
    for name in tree::files()? {
        let read = || fs::read_to_string(tree::root().join(&name)).map_err(at(&name));
        if let Some(top) = name.strip_prefix(&overlay) {
            files.insert(top.to_owned(), read()?.replace("](../../../", "]("));
        } else if is_released(&name) && !subset::is_listed(&track.withheld, &name) {
            files.insert(name.clone(), read()?);
        }
    }
    for package in track.projects()?.into_iter().filter_map(|project| project.solution) {
        if files.contains_key(&format!("{package}/Cargo.toml")) {
            files.retain(|name, _| !name.starts_with(&format!("{package}/src/")));
            files.extend(
                Solution::starter(&package)?.0.into_iter().map(|(name, code)| (format!("{package}/{name}"), code)),
            );
        }
    }
    let off = ["full", "guided", "upkeep"].map(str::to_owned);
    for (name, text) in files.iter_mut().filter(|(name, _)| TRIMMED.iter().any(|it| name.starts_with(it))) {
        if name.ends_with("Cargo.toml") {
            *text = trimmed_manifest(text);
        } else if name.ends_with(".rs") {
            // This track needs parts of sim-kit that the guided track's core does not.
            let code = text.replace("#[cfg(not(core_only))]\n", "");
            *text = conditions::resolve(name, &code, &off)?.unwrap_or_default();
        }
    }
    let has = |path: &str| files.contains_key(path) || files.keys().any(|name| name.starts_with(&format!("{path}/")));
    let adapt = |(name, text): (&String, &String)| {
        let text = match name.rsplit_once('.') {
            Some(("Cargo", "toml")) => workspace_manifest(text, &files)?,
            Some((_, "md")) => subset::without_dead_links(name, text, has),
            Some((_, "rs")) => subset::without_missing_modules(name, &as_given_code(text), has),
            _ => text.clone(),
        };
        Ok((name.clone(), text))
    };
    files.iter().map(adapt).collect()
}

/// Source code without the guided track's markers, and without the module of unit tests at its end.
fn as_given_code(code: &str) -> String {
    let code = code.split("\n#[cfg(test)]\nmod tests {\n").next().unwrap_or(code);
    code.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("// lab:")).collect()
}

/// A manifest without optional dependencies and dev-dependencies, whose features are empty and off.
fn trimmed_manifest(text: &str) -> String {
    let (mut kept, mut table) = (String::new(), "");
    for line in text.split_inclusive('\n') {
        table = if line.starts_with('[') { line.trim_end() } else { table };
        match (table, line.split_once(" = ")) {
            ("[features]", Some((feature, _))) => kept.extend([feature, " = []\n"]),
            ("[dev-dependencies]", _) => {}
            _ if line.contains("optional = true") => {}
            _ => kept.push_str(line),
        }
    }
    kept
}

/// The workspace's `Cargo.toml`, with only the members, dependencies and profiles that these files need.
fn workspace_manifest(text: &str, files: &Files) -> Result<String> {
    let invalid = |reason: String| Error::Usage(format!("Cargo.toml is not a valid workspace manifest: {reason}"));
    let mut manifest: Table = toml::from_str(text).map_err(|error| invalid(error.to_string()))?;
    let members: Vec<&String> =
        files.iter().filter(|(name, _)| name.ends_with("/Cargo.toml")).map(|(_, text)| text).collect();
    let is_named = |package: &str| {
        let (dependency, name) = (format!("\n{package}.workspace"), format!("\nname = \"{package}\""));
        let with_options = format!("\n{package} = {{ workspace");
        members.iter().any(|text| [&dependency, &with_options, &name].iter().any(|part| text.contains(*part)))
    };
    // The patch is for RocksDB, which the track does not use.
    manifest.remove("patch");
    let workspace = table(&mut manifest, "workspace").map_err(invalid)?;
    if let Some(Value::Array(listed)) = workspace.get_mut("members") {
        listed.retain(|member| member.as_str().is_some_and(|path| files.contains_key(&format!("{path}/Cargo.toml"))));
    }
    workspace.insert("exclude".to_owned(), vec![format!("{DIRECTORY}mixed")].into());
    table(workspace, "dependencies").map_err(invalid)?.retain(|package, _| is_named(package));
    let profiles = table(&mut manifest, "profile").map_err(invalid)?;
    profiles.retain(|name, _| PROFILES.contains(&name));
    for name in PROFILES {
        let overrides = table(profiles, name).and_then(|profile| table(profile, "package")).map_err(invalid)?;
        overrides.retain(|package, _| package == "*" || is_named(package));
    }
    Ok(manifest.to_string())
}

fn table<'a>(parent: &'a mut Table, key: &str) -> std::result::Result<&'a mut Table, String> {
    parent.get_mut(key).and_then(Value::as_table_mut).ok_or_else(|| format!("it has no table `{key}`"))
}
