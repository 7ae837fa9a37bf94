//! `make check-handouts`: takes the course as a student does, from release to release.
//!
//! One tree is upgraded to each release in turn. It must be formatted and compile without warnings while the new
//! exercises are stubs, and pass the graded tests once they are written. Earlier exercises get there only by upgrade.

use std::{fs, path::Path};

use super::{
    Span,
    changes::Changes,
    partial::{self, Releases},
};
use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project},
    markers::{Marked, Markers, Region, regions_in, tag_of},
    release::FULL,
    tree, upgrade,
};

/// The other commands of a partial handout, each with the project after which it must work.
const TOOLS: [(&str, &str); 9] = [
    ("1", "make replay-test TEST=raw_get_1"),
    ("1", r"printf 'put a 1\nscan' | make store-shell | grep 'a = 1'"),
    ("2aa", "bash scripts/playground.sh build"),
    ("2ac", "make check-contract"),
    (
        "2ac",
        "rm -rf ../hunt && make hunt PROJECT=2a OUT=../hunt && cd ../hunt && unset CARGO_TARGET_DIR \
         && (! make test-hunt) | grep 'FAIL hunt' && make hint | grep 'Hint 1' && ! make test-project2a \
         && cp -r ../work/raft-core . && make test-hunt | grep Solved",
    ),
    ("2b", "bash scripts/playground.sh build"),
    ("3a", "make sim-raft SEEDS=0..5"),
    ("3c", "make sim replay SEEDS=0..2 SEED=1"),
    ("4b", r"printf 't begin\nt put a 1\nt prewrite\nt commit' | make txn-shell | grep 'write   a@2'"),
];

/// Checks these releases in the order given, or one for each project and then the full handout.
pub fn run(releases: &[String]) -> Result<()> {
    let labs = Labs::load()?;
    let all: Vec<String> = labs.projects.iter().map(|it| it.id.clone()).chain([FULL.to_owned()]).collect();
    let releases = if releases.is_empty() { &all } else { releases };
    releases.iter().filter(|it| *it != FULL).try_for_each(|it| partial::projects(&labs, it).map(drop))?;
    let (markers, limits) = (Markers::load(&labs)?, Releases::load()?.limits);
    let scratch = tree::Scratch::claim("handouts")?;
    let (release, work) = (scratch.join("release"), scratch.join("work"));
    let run = |line: &str| shell(line, &work, &scratch.join("build"));
    tree::remove(&work)?;
    let (mut solved, mut tools) = (0, TOOLS.to_vec());
    for name in releases {
        let through = Some(name.as_str()).filter(|it| *it != FULL);
        let projects = through.map_or(Ok(&labs.projects[..]), |it| partial::projects(&labs, it))?;
        tree::remove(&release)?;
        let size =
            super::run(if solved == 0 { &work } else { &release }, Span { from: None, through }, super::Help::DEFAULT)?;
        let limit = through.and(projects.last()).and_then(|last| limits.get(&last.id));
        if let Some(limit) = limit.filter(|limit| size.written > **limit) {
            return Err(Error::TestsFailed(format!("release {name} exceeds its limit of {limit} lines")));
        }
        let changes = Changes::during(&work, || match solved {
            0 => Ok(()),
            _ => upgrade::run(&release, &work).map(|report| print!("{report}")),
        })?;
        run("test ! -e lab/kept && cargo fmt --all --check")?;
        run("cargo check --quiet --locked --workspace --all-targets 2>&1 | (! grep .)")?;
        solve(&work, &markers, &projects[solved..])?;
        run("cargo fmt --all")?;
        for (index, project) in projects.iter().enumerate() {
            if index >= solved {
                run(&format!("make {}", project.make_target()))?;
            } else if releases.last() == Some(name) || changes.affect(project, &work)? {
                // Its cluster tests have passed with all their seeds already.
                run(&format!(
                    "make {}{}",
                    project.make_target(),
                    if project.cluster.is_empty() { "" } else { " SEED=0" }
                ))?;
            }
        }
        solved = projects.len();
        run("make help hint EXERCISE=1/raw::get")?;
        if through.is_some() {
            let is_due = |(project, _): &mut (&str, &str)| projects.iter().any(|it| it.id == *project);
            tools.extract_if(.., is_due).try_for_each(|(_, line)| run(line))?;
        }
    }
    Ok(())
}

/// Writes the solution of these projects' exercises into the tree in `work`, and a field into every other field block.
fn solve(work: &Path, markers: &Markers, projects: &[Project]) -> Result<()> {
    let is_due = |region: &Region| projects.iter().any(|project| tag_of(project) == region.tag);
    for (name, solution) in markers.names().zip(markers.files()).filter(|(name, _)| work.join(name).exists()) {
        let text = fs::read_to_string(work.join(name)).map_err(at(work.join(name)))?;
        let solved = Marked { regions: regions_in(&text), text }.with(|stub| {
            let region = solution.regions.iter().find(|it| (&it.tag, &it.name) == (&stub.tag, &stub.name))?;
            if !solution.owner(region).is_exercise() {
                let field = if stub.name.contains("::") { "own: 0," } else { "pub(crate) own: u8," };
                return Some(field.to_owned());
            }
            is_due(solution.owner(region)).then(|| solution.piece(region))
        });
        tree::write(&work.join(name), &solved)?;
    }
    Ok(())
}

fn shell(line: &str, work: &Path, build: &Path) -> Result<()> {
    println!("==> {line}");
    let mut bash = tree::command("bash");
    bash.current_dir(work).env("CARGO_TARGET_DIR", build).env_remove("MAKEFLAGS").env_remove("MAKELEVEL");
    // Students in a course compile the handout's own tools.
    bash.env("TINYKV_TOOLS_CACHE", build.join("no-tools"));
    // The simulators run only a few seeds here, so their compile time is what counts.
    bash.env("CARGO_PROFILE_OPTIMIZED_OPT_LEVEL", "0");
    let output = bash.args(["-o", "pipefail", "-c", &format!("exec 2>&1; {line}")]).output().map_err(at("bash"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    match output.status.success() {
        true => Ok(()),
        false => Err(Error::TestsFailed(format!("`{line}` failed in {}:\n{printed}", work.display()))),
    }
}
