//! `make autograder`: writes the scripts, the settings and a copy of this tree, and the same as a zip file.
//!
//! Invariant: all settings are checked before anything is written, because Gradescope takes minutes to find a typo.

use std::{
    env,
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use zip::{ZipWriter, write::SimpleFileOptions};

use super::VISIBLE;
use crate::{
    design::language::Language,
    error::{Error, Result, at},
    grade::{
        desk::Selection,
        edition::{Editions, SECOND_EDITION, STAMPED},
        program,
    },
    labs::{Labs, Project},
    stamp, subset,
    test_project::settings,
    tree,
};

const SCRIPTS: [&str; 2] = ["setup.sh", "run_autograder"];
const ZIP: &str = "autograder.zip";
const PUBLIC_SEEDS: u64 = 50;

/// Writes the bundle into `out`, which must be new or empty.
pub fn write(selection: &Selection, minutes: u32, visibility: &str, out: &Path) -> Result<()> {
    let labs = Labs::load()?;
    let ids = selection.projects.iter().flat_map(|ids| ids.split_whitespace());
    let projects = ids.map(|id| labs.any_project(id)).collect::<Result<Vec<_>>>()?;
    // Each edition needs a build of its own, so edition 1 is accepted only on request.
    let has_history = tree::git(tree::root(), &["cat-file", "-e", SECOND_EDITION])?.is_some();
    let current = stamp::EDITION.to_string();
    let choice = selection.edition.as_deref().unwrap_or(if has_history { STAMPED } else { &current });
    let editions = Editions::new(tree::root(), Some(choice))?;
    let commit = editions.accepted().iter().find_map(|edition| editions.commit(*edition));
    let is_guided = projects.iter().any(|it| !it.is_design());
    let (edition, commit) = match commit {
        // The design track is always graded in this tree.
        Some(_) if !is_guided => (current.clone(), None),
        // The bundle has neither branches nor tags, so it names a commit by its hash.
        Some(hash) if choice != STAMPED => (format!("{}:{hash}", choice.split(':').next().unwrap_or(choice)), commit),
        _ => (choice.to_owned(), commit),
    };
    let settings = settings(selection, &projects, &edition, minutes, visibility)?;
    let mut files = vec![("settings.sh".to_owned(), settings.into_bytes(), 0o644)];
    subset::must_be_empty(out)?;
    if let Some(commit) = commit {
        editions.accepted().iter().try_for_each(|edition| editions.course(*edition).map(drop))?;
        files.push(("edition.pack".to_owned(), pack(commit)?, 0o644));
    }
    let read = |name: &str| fs::read(tree::root().join(name)).map_err(at(name));
    for script in SCRIPTS {
        files.push((script.to_owned(), read(&format!("lab/autograder/{script}"))?, 0o755));
    }
    for name in tree::files()? {
        files.push((format!("tinykv/{name}"), read(&name)?, 0o644));
    }

    // If `out` is inside this tree, git must not list the copy: the next handout would take it in.
    tree::write(&out.join(".gitignore"), "*\n")?;
    for (name, contents, mode) in &files {
        tree::write(&out.join(name), contents)?;
        fs::set_permissions(out.join(name), fs::Permissions::from_mode(*mode)).map_err(at(out.join(name)))?;
    }
    write_zip(&files, &out.join(ZIP)).map_err(at(out.join(ZIP)))?;
    println!("{}: upload it to Gradescope, and keep it private: it contains the solution", out.join(ZIP).display());
    let seeds = match env::var("SEEDS") {
        Ok(seeds) if seeds.contains("..") => format!("the seeds {seeds}"),
        Ok(seed) => format!("only the seed {seed}"),
        Err(_) => "the seeds that students run".to_owned(),
    };
    if is_guided {
        let titles = Vec::from_iter(editions.accepted().iter().map(|it| editions.title(*it))).join(", ");
        println!("it accepts these editions: {titles}; set EDITION to the one that your class has");
    }
    let (projects, language) = (selection.projects.join(", "), selection.language.as_deref().unwrap_or("rust"));
    println!("it grades {projects} in {language} with {seeds}, and needs a timeout of {minutes} minutes");
    if visibility != VISIBLE {
        println!("students see those results {visibility}; the public seeds run too, in up to half of the time");
    }
    println!("docs/lab/gradescope.md recommends a container size and MINUTES for each kind of assignment");
    Ok(())
}

/// `settings.sh`, which both scripts read.
fn settings(
    selection: &Selection,
    projects: &[&Project],
    edition: &str,
    minutes: u32,
    visibility: &str,
) -> Result<String> {
    settings::check()?;
    if visibility != VISIBLE && !env::var("SEEDS").is_ok_and(|seeds| has_private_seeds(&seeds)) {
        return Err(Error::Usage(format!(
            "VISIBILITY={visibility} needs seeds to hide, and students run 0..{PUBLIC_SEEDS}; set SEEDS=FIRST..END to \
             a range that they cannot guess"
        )));
    }
    let ids = Vec::from_iter(projects.iter().map(|project| &*project.id));
    if ids.is_empty() {
        return Err(Error::Usage("name the projects to grade, as in PROJECTS=design-raft".to_owned()));
    }
    let language = Language::named(selection.language.as_deref().unwrap_or("rust"))?;
    if language.is_some() {
        ids.iter().try_for_each(|id| program::directory_of(id).map(drop))?;
    }
    let (projects, language) = (ids.join(","), language.map_or_else(|| "rust".to_owned(), |it| it.name));
    let tasks = if ids.contains(&"design-mixed") { "grading raft-peer" } else { "grading" };
    let seeds = env::var("SEEDS").map_or_else(|_| "unset SEEDS".to_owned(), |seeds| format!("export SEEDS={seeds}"));
    Ok(format!(
        "# Written by `make autograder`.\n\
         projects={projects}\n\
         language={language}\n\
         selection=(--projects \"$projects\" --language \"$language\" --edition {edition})\n\
         tasks=({tasks})\n\
         {seeds}\n\
         visibility={visibility}\n\
         minutes={minutes}\n\
         memory= # in MiB; by default the container's limit\n"
    ))
}

fn has_private_seeds(seeds: &str) -> bool {
    match seeds.split_once("..") {
        Some((_, end)) => end.parse().is_ok_and(|end: u64| end > PUBLIC_SEEDS),
        None => seeds.parse().is_ok_and(|seed: u64| seed >= PUBLIC_SEEDS),
    }
}

/// The git objects of a commit, without its history.
fn pack(commit: &str) -> Result<Vec<u8>> {
    let script = r#"git rev-list --objects --no-walk "$1" | git pack-objects --quiet --stdout"#;
    let mut bash = tree::command("bash");
    bash.current_dir(tree::root()).args(["-o", "pipefail", "-c", script, "pack", commit]);
    let output = bash.output().map_err(at("bash"))?;
    match output.status.success() {
        true => Ok(output.stdout),
        false => Err(Error::Git(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}

/// Writes files, each with its name, contents and permissions.
fn write_zip(files: &[(String, Vec<u8>, u32)], path: &Path) -> io::Result<()> {
    let mut zip = ZipWriter::new(File::create(path)?);
    for (name, contents, mode) in files {
        zip.start_file(name, SimpleFileOptions::default().compression_level(Some(1)).unix_permissions(*mode))?;
        zip.write_all(contents)?;
    }
    zip.finish()?.sync_all()
}

#[test]
fn public_seeds_cannot_be_hidden() {
    assert_eq!(["7", "0..50", "50", "0..51"].map(has_private_seeds), [false, false, true, true]);
}
