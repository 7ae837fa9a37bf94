//! `make handout TRACK=design OUT=dir`: the tree that students of the design track get.
//!
//! It has the files that `track.toml` lists for a release, and a starter in place of each reference solution.
//!
//! Invariant: a later release contains every project of an earlier one, and changes none of a student's files.

use std::{collections::BTreeMap, fs, path::Path};

use toml::{Table, Value};

use super::{DIRECTORY, Solution, Track, track::Release};
use crate::{
    error::{Error, Result, at},
    grade::given,
    handout::{conditions, later, manifests, workflow},
    release::design_argument,
    snapshot::Snapshot,
    stamp::Stamp,
    subset, tree,
};

/// The profiles that the track's commands use.
const PROFILES: [&str; 3] = ["dev", "quick", "design"];

/// The crates that are handed out without their optional parts and tests.
const TRIMMED: [&str; 7] = [
    "lab/design/cluster/",
    "lab/tools/",
    "proto/Cargo.toml",
    "proto/src/",
    "scripts/xtask/",
    "tests/chaos/",
    "tests/sim-kit/",
];

/// The features of those crates whose code is removed.
const FEATURES_OFF: [&str; 7] = ["full", "grpc", "grpc-client", "grpc-server", "guided", "tester", "upkeep"];

/// The rules that the Makefile includes once they are released.
const CLUSTER_TARGETS: &str = "lab/design/cluster/targets.mk";

/// Text by path.
type Files = BTreeMap<String, String>;

/// Writes release number `release`, counted from 1, into the directory `out`, which must be new or empty.
/// Returns the number of lines in its text files, without the records of the given code.
pub fn run(out: &Path, release: usize) -> Result<usize> {
    let (lines, summary) = generate(out, release)?;
    println!("{summary}");
    Ok(lines)
}

/// Like [`run`], but returns the summary instead of printing it.
pub fn generate(out: &Path, release: usize) -> Result<(usize, String)> {
    let track = Track::load()?;
    let snapshot = files(&track, release)?;
    let files = &snapshot.texts;
    subset::must_be_empty(out)?;
    snapshot.write(out)?;
    subset::prune_lock_file(out)?;
    let lock = fs::read_to_string(out.join("Cargo.lock")).map_err(at(out.join("Cargo.lock")))?;
    tree::write(&out.join("Cargo.toml"), &manifests::without_unused_overrides(&files["Cargo.toml"], &lock)?)?;
    subset::format(out)?;

    let mut projects = track.projects()?;
    projects.retain(|project| files.contains_key(&format!("{DIRECTORY}{}/project.toml", project.suffix())));
    given::record(out)?;
    workflow::write(out, &projects, workflow::RUST_CACHE)?;
    Stamp::write_design(out, release)?;

    let ids: Vec<&str> = projects.iter().map(|project| project.id.as_str()).collect();
    let written = files.keys().map(String::as_str).chain(workflow::FILES);
    let count = |name| fs::read_to_string(out.join(name)).map(|text| text.lines().count()).map_err(at(name));
    let lines = written.map(count).sum::<Result<usize>>()?;
    let releases = track.releases.len();
    Ok((lines, format!("{}: release {release} of {releases}, {lines} lines: {}", out.display(), ids.join(", "))))
}

/// The files that `track.toml` selects for a release, with those of `handout/` on top.
fn select(track: &Track, release: usize) -> Result<Snapshot> {
    let unknown = || Error::Usage(format!("there is no release {release}; use 1 to {}", track.releases.len()));
    let (released, later) = track.releases.split_at_checked(release).filter(|_| release > 0).ok_or_else(unknown)?;
    let is_in = |releases: &[Release], name: &str| {
        releases.iter().flat_map(|it| &it.files).any(|prefix| name.starts_with(prefix))
    };
    let (all, overlay) = (tree::files()?, format!("{DIRECTORY}handout/"));
    let chosen = all.iter().filter(|name| is_in(released, name) && !subset::is_listed(&track.withheld, name));
    let mut snapshot = Snapshot::read(tree::root(), chosen.cloned().collect())?;
    for name in &all {
        if let Some(top) = name.strip_prefix(&overlay).filter(|top| !is_in(later, top)) {
            let text = fs::read_to_string(tree::root().join(name)).map_err(at(name))?;
            snapshot.texts.insert(top.to_owned(), text.replace("](../../../", "]("));
        }
    }
    Ok(snapshot)
}

/// Writes the handout's `track.toml`, and tells it and the Makefile what the releases after this one add.
fn announce_later(track: &Track, release: usize, snapshot: &mut Snapshot) -> Result<()> {
    let later_release = |name: &str| {
        let index = track.releases.iter().position(|it| it.files.iter().any(|prefix| name.starts_with(prefix)))?;
        (index >= release).then_some(index + 1)
    };
    let mut list = format!("# The projects' directories, in all releases.\nprojects = {:?}\n", track.projects);
    list += &format!("{}\n", track.scoring().setting());
    list += "\n# The release of each project that this one lacks.\n[later]\n";
    let mut targets = Vec::new();
    for project in track.projects()? {
        if let Some(number) = later_release(&format!("{DIRECTORY}{}/project.toml", project.suffix())) {
            list += &format!("{} = {number}\n", project.id);
            targets.push((project.make_target(), design_argument(number)));
        }
    }
    if let Some(number) = later_release(CLUSTER_TARGETS) {
        let rules = fs::read_to_string(tree::root().join(CLUSTER_TARGETS)).map_err(at(CLUSTER_TARGETS))?;
        targets.extend(later::targets(&rules).map(|target| (target.to_owned(), design_argument(number))));
    }
    snapshot.texts.insert(format!("{DIRECTORY}track.toml"), list);
    snapshot.edit("Makefile", |makefile| Ok(later::with_rules(makefile, &targets)))
}

/// The files of a release.
pub fn files(track: &Track, release: usize) -> Result<Snapshot> {
    let mut snapshot = select(track, release)?;
    announce_later(track, release, &mut snapshot)?;
    let files = &mut snapshot.texts;
    subset::link_crates(files);
    crate::markers::renamed::extract(files);
    for package in track.projects()?.into_iter().filter_map(|project| project.solution) {
        if files.contains_key(&format!("{package}/Cargo.toml")) {
            files.retain(|name, _| !name.starts_with(&format!("{package}/src/")));
            files.extend(
                Solution::starter(&package)?.0.into_iter().map(|(name, code)| (format!("{package}/{name}"), code)),
            );
        }
    }
    let off = FEATURES_OFF.map(str::to_owned);
    for (name, text) in files.iter_mut().filter(|(name, _)| TRIMMED.iter().any(|it| name.starts_with(it))) {
        if name.ends_with("Cargo.toml") {
            *text = manifests::without_features(name, text)?;
        } else if name.ends_with(".rs") {
            // This track needs parts of sim-kit that the guided track's core does not.
            let code = text.replace("#[cfg(not(core_only))]\n", "");
            *text = conditions::resolve(name, &code, &off)?.unwrap_or_default();
        }
    }
    let has = |path: &str| snapshot.names().any(|name| Path::new(name).starts_with(path));
    let adapt = |(name, text): (&String, &String)| {
        let text = match name.rsplit_once('.') {
            Some(("Cargo", "toml")) => workspace_manifest(&snapshot.texts)?,
            Some((_, "md")) => subset::without_dead_links(name, text, has),
            Some((_, "rs")) => subset::without_missing_modules(name, &as_given_code(text), has),
            _ => text.clone(),
        };
        Ok((name.clone(), text))
    };
    snapshot.texts = snapshot.texts.iter().map(adapt).collect::<Result<_>>()?;
    manifests::remove_unused_dependencies(&mut snapshot.texts)?;
    Ok(snapshot)
}

/// Source code without the guided track's markers, and without the module of unit tests at its end.
fn as_given_code(code: &str) -> String {
    let code = code.split("\n#[cfg(test)]\nmod tests {\n").next().unwrap_or(code);
    code.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("// lab:")).collect()
}

/// The workspace's `Cargo.toml`, with only the members and profiles that these files need.
fn workspace_manifest(files: &Files) -> Result<String> {
    let profiles = PROFILES.map(str::to_owned);
    // Parsing drops the comments, which describe the whole tree.
    let mut manifest: Table = toml::from_str(&manifests::workspace(files, &profiles.each_ref())?)
        .map_err(|error| Error::Usage(format!("Cargo.toml is not a valid workspace manifest: {error}")))?;
    if let Some(Value::Table(workspace)) = manifest.get_mut("workspace") {
        workspace.insert("exclude".to_owned(), vec![format!("{DIRECTORY}mixed")].into());
        if let Some(Value::Table(lints)) = workspace.get_mut("lints") {
            // A solution need not use every crate that it is given.
            lints.insert("cargo".to_owned(), toml::toml!(unused_dependencies = "allow").into());
        }
    }
    Ok(manifest.to_string())
}
