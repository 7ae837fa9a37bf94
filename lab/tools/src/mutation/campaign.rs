//! Tries mutants against graded tests, cheapest tests first, until one fails.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    path::Path,
    sync::{Mutex, MutexGuard},
    thread,
};

use super::{
    Case, Options,
    build::Workspace,
    trial::{Measured, Trial},
    verdicts::{Verdict, Verdicts},
};
use crate::{
    error::Result,
    labs::{Labs, Project, Stage},
};

/// The seeds of each round. Unit tests have none, and the two cluster rounds add up to the seeds that students run.
const ROUNDS: [Option<&str>; 3] = [None, Some("0"), Some("1..10")];

/// The same for a design project. The last round has the default seeds, and the others are parts of it. A single seed is
/// also a single case of a test that enumerates cases.
const DESIGN_ROUNDS: [Option<&str>; 3] = [Some("0"), Some("0..4"), None];

/// A run over the mutants of several projects.
pub struct Campaign<'a> {
    /// All projects.
    pub labs: &'a Labs,
    /// The command line.
    pub options: &'a Options,
    /// The mutated copy of the tree.
    pub workspace: Workspace<'a>,
    /// The verdicts so far.
    pub verdicts: Verdicts,
    /// Where the tests write their files.
    pub scratch: &'a Path,
}

impl Campaign<'_> {
    /// Gives a verdict to each of `pending`, which are mutants of `project`.
    pub fn run(&mut self, project: &Project, mut pending: Vec<&Case>, is_listed: impl Fn(&Case) -> bool) -> Result<()> {
        if project.is_design() {
            self.design_rounds(project, &mut pending, is_listed)?;
        } else {
            self.guided_rounds(project, &mut pending)?;
        }
        pending.iter().filter(|_| !self.options.no_run).try_for_each(|case| self.verdicts.set(case, Verdict::Survived))
    }

    /// Leaves the survivors in `pending`. Listed mutants skip the last round, the longest, unless the run is full.
    fn design_rounds(
        &mut self,
        project: &Project,
        pending: &mut Vec<&Case>,
        is_listed: impl Fn(&Case) -> bool,
    ) -> Result<()> {
        // This build runs thousands of times, so optimising the solution pays.
        let optimised = format!("--config=profile.design.package.my-{}.opt-level=2", project.suffix());
        let cargo = [&project.cargo[..], &[optimised]].concat();
        let stage = Stage { cargo: &cargo, cluster: false, tests: project.tests.iter().collect() };
        let mut trials = self.trials(project, &stage, None)?;
        pending.retain(|case| self.is_alive(case));
        for seeds in DESIGN_ROUNDS.into_iter().filter(|seeds| seeds.is_some() || !self.options.quick) {
            let is_tried = |case: &&Case| seeds.is_some() || self.options.full || !is_listed(case);
            let cases: Vec<&Case> = pending.iter().copied().filter(is_tried).collect();
            if self.options.no_run || cases.is_empty() {
                break;
            }
            println!("  {} mutants, seeds: {}", cases.len(), seeds.unwrap_or("default"));
            trials.iter_mut().for_each(|trial| trial.seeds = seeds);
            self.round(&cases, &trials, true)?;
            pending.retain(|case| self.is_alive(case));
        }
        Ok(())
    }

    /// Leaves the survivors in `pending`.
    fn guided_rounds(&mut self, project: &Project, pending: &mut Vec<&Case>) -> Result<()> {
        for seeds in ROUNDS.into_iter().take(if self.options.quick { 2 } else { ROUNDS.len() }) {
            for grader in &self.labs.projects {
                let is_graded = |case: &&Case| grader.id == project.id || grader.extends.contains(&case.exercise);
                let stage = grader.stages(false).into_iter().find(|stage| stage.cluster == seeds.is_some());
                let Some(stage) = stage.filter(|_| pending.iter().any(is_graded)) else { continue };
                let trials = self.trials(grader, &stage, seeds)?;
                pending.retain(|case| self.is_alive(case));
                if self.options.no_run || trials.is_empty() {
                    continue;
                }
                let cases: Vec<&Case> = pending.iter().copied().filter(is_graded).collect();
                let kind = seeds.map_or("unit tests".to_owned(), |seeds| format!("cluster tests, SEEDS={seeds}"));
                println!("  {} mutants against project {}'s {kind}", cases.len(), grader.id);
                self.round(&cases, &trials, stage.cluster)?;
                pending.retain(|case| self.is_alive(case));
            }
        }
        Ok(())
    }

    fn is_alive(&self, case: &Case) -> bool {
        matches!(self.verdicts.of(case), None | Some(Verdict::Survived))
    }

    /// Compiles a stage, and returns its chosen tests.
    fn trials(&mut self, project: &Project, stage: &Stage, seeds: Option<&'static str>) -> Result<Vec<Trial>> {
        let names = stage.tests.iter().map(|test| test.name.as_str());
        let is_chosen =
            |name: &&str| self.options.tests.is_empty() || self.options.tests.iter().any(|it| name.contains(it));
        let names: Vec<&str> = names.filter(is_chosen).collect();
        let mut trials = Vec::new();
        if !names.is_empty() {
            for program in self.workspace.build(stage.cargo, &mut self.verdicts)? {
                let trial = |path| Trial { program: program.clone(), path, seeds, limit: project.limit() };
                trials.extend(program.list(&[])?.into_iter().map(trial).filter(|it| names.contains(&it.name())));
            }
        }
        Ok(trials)
    }

    /// A long round prints its survivors as it finds them.
    fn round(&mut self, cases: &[&Case], trials: &[Trial], is_long: bool) -> Result<()> {
        let (jobs, scratch) = (self.options.jobs.get(), self.scratch);
        let mut measured = in_parallel(jobs, trials, |trial| trial.measure(scratch))?;
        measured.sort_by(|one, other| one.cpu_seconds.total_cmp(&other.cpu_seconds));
        let verdicts = Mutex::new(&mut self.verdicts);
        let kills: Mutex<BTreeMap<(&str, &str), usize>> = Mutex::default();
        let outcomes = in_parallel(jobs, cases, |case| {
            let mut order: Vec<&Measured> = measured.iter().filter(|it| it.reached.contains(&case.id)).collect();
            let earlier = lock(&kills).clone();
            order.sort_by_key(|it| Reverse(earlier.get(&(case.exercise.as_str(), it.trial.name())).copied()));
            for candidate in order {
                if candidate.kills(case.id, scratch)? {
                    let name = candidate.trial.name();
                    *lock(&kills).entry((&case.exercise, name)).or_default() += 1;
                    return lock(&verdicts).set(case, Verdict::KilledBy(name.to_owned()));
                }
            }
            if is_long {
                println!("    alive: {}: {}", case.exercise, case.mutant.change);
            }
            Ok(())
        });
        outcomes.map(drop)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("invariant: no job panics while it holds a lock")
}

/// Maps `items` on `jobs` threads. The results are in no particular order.
fn in_parallel<'a, T: Sync, R: Send>(
    jobs: usize,
    items: &'a [T],
    work: impl Fn(&'a T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let queue = Mutex::new(items.iter());
    let job = || std::iter::from_fn(|| lock(&queue).next()).map(&work).collect::<Vec<_>>();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(job)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("invariant: no job panics")).collect()
    })
}
