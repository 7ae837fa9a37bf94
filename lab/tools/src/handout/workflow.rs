//! A handout's GitHub Actions workflow, which shows the points of each project and milestone after each push.
//!
//! It runs in the student's tree, tests included. So it tells students where they stand; grades come from `make grade`.

use std::{fs, path::Path};

use serde_json::json;

use crate::{
    error::{Result, at},
    labs::{Project, Test},
    tree,
};

/// The files that [`write()`] adds to a handout.
pub const FILES: [&str; 3] = [".github/workflows/tests.yml", ".github/points.py", ".github/projects.json"];

/// What a handout in Rust keeps between runs: crates and builds, but no traces, which share `target/lab` with a profile.
pub const RUST_CACHE: &[&str] =
    &["~/.cargo/registry", "target/*", "!target/lab", "target/lab/build", "lab/design/*/target"];

/// Adds the workflow for these projects to the handout in `out`. It caches the paths that match `cached`.
pub fn write(out: &Path, projects: &[Project], cached: &[&str]) -> Result<()> {
    let read = |name| fs::read_to_string(tree::root().join(name)).map_err(at(name));
    let projects: Vec<String> = projects.iter().map(describe).collect();
    let texts = [
        read("lab/github/tests.yml")?.replace("@CACHED@", &cached.join("\\n")),
        read("lab/github/points.py")?,
        format!("[{}]\n", projects.join(",\n")),
    ];
    FILES.iter().zip(texts).try_for_each(|(name, text)| tree::write(&out.join(name), &text))
}

/// A project as `points.py` reads it. The script needs the points even if nothing compiles.
fn describe(project: &Project) -> String {
    let test = |test: &Test| json!({ "name": test.name, "points": test.points, "milestone": test.milestone });
    let tests: Vec<_> = project.tests.iter().map(test).collect();
    let title = format!("{}: {}", project.id, project.title);
    json!({ "id": project.id, "title": title, "target": project.make_target(), "tests": tests }).to_string()
}
