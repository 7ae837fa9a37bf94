//! `make watch`: runs the current step's tests at each save, and moves on when they pass.
//!
//! It runs the same make commands that `make progress` shows. A save during a run starts another run after it.

use std::{
    collections::BTreeSet,
    io::{IsTerminal, stdout},
    ops::ControlFlow,
    path::Path,
    sync::mpsc::{Receiver, sync_channel},
    time::{Duration, Instant},
};

use notify::{Event, RecursiveMode, Watcher};

use super::{
    Lab, Results,
    keys::{CTRL_C, Keys},
    make,
    progress::{self, Step},
};
use crate::{
    error::{Error, Result, at},
    grade::given::{self, Texts},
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
        println!("\n{}", footer(lab, &step));
        current = Some(step.project);
        if wait(lab, &step, &tested, &events).is_break() {
            return Ok(());
        }
        if tree::read_if_present(&lab.root.join(given::FILE))? != release {
            return Err(Error::Usage("the lab was moved or upgraded; start `make watch` again".to_owned()));
        }
        if stdout().is_terminal() {
            print!("\x1b[H\x1b[2J");
        }
    }
}

/// What follows the output of the tests. A compile error has its own location, so no exercise is named then.
pub(super) fn footer(lab: &Lab, step: &Step) -> String {
    let (project, results) = (step.project, Results::load(lab, step.project));
    if results.is_void() {
        return "Fix the error above. Your earlier results are kept.".to_owned();
    }
    let earlier = lab.projects().into_iter().rev().skip_while(|it| it.id != project.id).skip(1);
    let stale = progress::stale_notice(lab, earlier);
    let score = format!("Project {}: {} of {} points so far.", project.id, results.points(project), project.points());
    format!("{}{}\n{stale}{score}", progress::offers(lab), step.describe())
}

/// Serves the keyboard until the files differ from `tested`, or the student reruns or quits.
fn wait(lab: &Lab, step: &Step, tested: &Texts, events: &Receiver<()>) -> ControlFlow<()> {
    let (keys, mut compared) = (Keys::open(), Instant::now());
    #[cfg(feature = "guided")]
    let mut hints_shown = 0;
    let choices = if keys.is_some() { "h: next hint / l: list / r: rerun / q: quit" } else { "Ctrl-C stops." };
    println!("Waiting for a save. {choices}");
    loop {
        if events.recv_timeout(QUIET).is_ok() || compared.elapsed() >= POLL {
            while events.recv_timeout(QUIET).is_ok() {}
            compared = Instant::now();
            if lab.graded_files() != *tested {
                return ControlFlow::Continue(());
            }
        }
        while let Some(key) = keys.as_ref().and_then(Keys::pressed) {
            match (key, &step.exercise) {
                (b'q' | CTRL_C, _) => return ControlFlow::Break(()),
                (b'r', _) => return ControlFlow::Continue(()),
                (b'l', _) => print!("\n{}", progress::steps(lab, step.project)),
                (b'h', None) => println!("\nOnly exercises have hints."),
                #[cfg(feature = "guided")]
                (b'h', Some(exercise)) => {
                    hints_shown += 1;
                    println!();
                    crate::hints::show(exercise, hints_shown).unwrap_or_else(|error| eprintln!("error: {error}"));
                }
                _ => continue,
            }
            println!("\nWaiting for a save. {choices}");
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
        if Results::load(lab, step.project).is_void() {
            return Ok(Some(step));
        }
        current = Some(step.project);
    }
}
