//! `make watch`: runs the current step's tests at each save, and moves on when they pass.
//!
//! It runs the same make commands that `make progress` shows. A save during a run starts another run after it.

use std::{
    collections::BTreeSet,
    io::{IsTerminal, stdout},
    path::Path,
    sync::mpsc::sync_channel,
    time::Duration,
};

use notify::{Event, RecursiveMode, Watcher};

use super::{
    Lab, Results, make,
    progress::{self, Step},
};
use crate::{
    error::{Error, Result, at},
    grade::given,
    labs::Project,
    tree,
};

/// An editor saves in several operations, so a run starts after this long without one.
const QUIET: Duration = Duration::from_millis(100);
/// How often the files are compared without an event. Shared directories, as in WSL and containers, send none.
const POLL: Duration = Duration::from_secs(2);

/// Watches until these projects are finished.
pub fn run(lab: &Lab, projects: &[&Project]) -> Result<()> {
    super::require_graded_settings()?;
    let (sender, events) = sync_channel(1);
    let wake = sender.clone();
    let watcher = notify::recommended_watcher(move |event: notify::Result<Event>| {
        if !event.is_ok_and(|it| it.kind.is_access()) {
            // If the channel is full, the receiver wakes anyway.
            let _ = wake.try_send(());
        }
    });
    let _watcher = watcher.and_then(|it| subscribe(lab, it)).inspect_err(|error| {
        eprintln!("warning: cannot watch the files ({error}); comparing them every {} s instead", POLL.as_secs());
    });
    let (release, mut current) = (tree::read_if_present(&lab.root.join(given::FILE))?, None);
    loop {
        let tested = lab.graded_files();
        let Some(step) = advance(lab, projects, current)? else {
            return progress::page(lab, projects).map(|page| print!("\n{page}"));
        };
        let (points, possible) = (Results::load(lab, step.project).points(step.project), step.project.points());
        println!("\n{}\n{points} of {possible} points so far. Waiting for a save; Ctrl-C stops.", step.describe());
        current = Some(step.project);
        while lab.graded_files() == tested {
            let _ = events.recv_timeout(POLL);
            while events.recv_timeout(QUIET).is_ok() {}
        }
        if tree::read_if_present(&lab.root.join(given::FILE))? != release {
            return Err(Error::Usage("the lab was moved or upgraded; start `make watch` again".to_owned()));
        }
        if stdout().is_terminal() {
            print!("\x1b[H\x1b[2J");
        }
    }
}

fn subscribe<W: Watcher>(lab: &Lab, mut watcher: W) -> notify::Result<W> {
    let files = lab.graded_files();
    let directories = BTreeSet::from_iter(files.keys().filter_map(|name| Path::new(name).parent()));
    directories.iter().try_for_each(|it| watcher.watch(&lab.root.join(it), RecursiveMode::Recursive))?;
    Ok(watcher)
}

/// Tests one step after another, and returns the first that needs work. `current` is the project of the last one.
fn advance<'a>(lab: &Lab, projects: &[&'a Project], mut current: Option<&'a Project>) -> Result<Option<Step<'a>>> {
    let mut tried = BTreeSet::new();
    loop {
        let step = progress::next(lab, projects)?;
        // A project is left only when all its tests have passed on the same code.
        let left = current.filter(|it| step.as_ref().is_none_or(|step| step.project.id != it.id));
        let step = left.filter(|it| Results::load(lab, it).is_stale(it)).map(Step::whole).or(step);
        let Some(step) = step else { return Ok(None) };
        if step.is_stub && !tried.is_empty() || !tried.insert(step.command.clone()) {
            return Ok(Some(step));
        }
        println!("{}$ make {}", if tried.len() > 1 { "\n" } else { "" }, step.command);
        // The results tell whether it passed.
        make(&lab.root).args(step.command.split(' ')).env(progress::WATCHED, "1").status().map_err(at("make"))?;
        current = Some(step.project);
    }
}
