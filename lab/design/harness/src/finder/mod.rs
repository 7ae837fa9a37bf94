//! Collects the distinct bugs that the runs of one scenario show, and shrinks each.
//!
//! A bug is known by its symptom, and by the **ingredients** of its shrunk run: kinds of faults and requests, such as
//! restarts. A run with the same symptom and all of those ingredients shows the same bug.
//!
//! Invariant: of two bugs with one symptom, each has an ingredient that the other lacks.

mod crash;

use std::collections::BTreeSet;
use std::time::Duration;

use sim_kit::external::{External, Externals};
use sim_kit::page;
use sim_kit::shrink::reduce;
use sim_kit::trace::{DEFAULT_CAPACITY, default_folder};
use sim_kit::verdict::{Failure, FailureKind};

use crate::broken::{Breach, Broken, Checked};
use crate::run::Run;
use crate::supervisor::SUPERVISOR;
use crate::world::World;

/// The limits on shrinking one bug.
const SHRINK_RUNS: usize = 1000;
const SHRINK_TIME: Duration = Duration::from_secs(15);

/// Whether a run may end early, because no failure with this id is wanted from it any more, or with `None` none at all.
pub type MayEnd<'a, E> = &'a dyn Fn(&World<E>, Option<&str>) -> bool;

/// What is searched for bugs.
pub trait Subject {
    /// The events of its world.
    type Event;
    /// A Markdown page whose table defines the ids of its failures.
    const INVARIANTS: &'static str;
    /// Performs one run.
    fn run(&self, world: &mut World<Self::Event>, may_end: MayEnd<Self::Event>) -> Checked;
    /// A number that events of one kind share.
    fn kind(event: External) -> Option<u64>;
    /// The name of the event's kind, if that kind tells bugs apart.
    fn ingredient(event: External) -> Option<&'static str>;
}

/// A distinct bug.
#[non_exhaustive]
pub struct Bug {
    /// The id of its failure, and for a crash its message and place.
    pub symptom: String,
    /// The kinds of faults and requests in its shrunk run.
    pub ingredients: BTreeSet<&'static str>,
    /// The report of that run.
    pub failure: Failure,
    /// Earlier findings with the same symptom and further ingredients.
    pub variants: Vec<Bug>,
}

impl Bug {
    /// Its class, symptom and ingredients on one line.
    pub fn title(&self) -> String {
        let class = if self.failure.kind == FailureKind::Safety { "safety" } else { "liveness" };
        let with = if self.ingredients.is_empty() { "" } else { ", with " };
        format!("{class}: {}{with}{}", self.symptom, Vec::from_iter(self.ingredients.clone()).join(" and "))
    }
}

/// The bugs of one subject so far.
pub struct Finder<'a, S> {
    /// Those of safety come first.
    pub bugs: Vec<Bug>,
    /// Why runs do not repeat, if they do not.
    pub unrepeatable: Option<String>,
    subject: &'a S,
    clock: &'a dyn Fn() -> Duration,
    replay_command: &'a dyn Fn(u64, &Externals) -> String,
    is_audited: bool,
}

impl<'a, S: Subject> Finder<'a, S> {
    /// `clock` limits the time of shrinking. `replay_command` gets the seed and the events of a bug.
    pub fn new(
        subject: &'a S,
        clock: &'a dyn Fn() -> Duration,
        replay_command: &'a dyn Fn(u64, &Externals) -> String,
    ) -> Self {
        Self { bugs: Vec::new(), unrepeatable: None, subject, clock, replay_command, is_audited: false }
    }

    /// Runs a seed, and returns its bug if that is new. With `only`, runs those events alone, and does not shrink.
    /// The error is a breach of the protocol.
    pub fn examine(&mut self, seed: u64, only: Option<&Externals>) -> Checked<Option<&Bug>> {
        let mut world = self.perform(seed, only, None, &|world, id| id.is_some_and(|id| self.is_known(world, id)));
        if let Some(breach) = world.breaches.iter().find(|it| matches!(it.broken.id, "P-OUTPUT" | "P-PROTOCOL")) {
            return Err(breach.broken.clone());
        }
        let new = world.breaches.iter().rfind(|it| !self.is_known(&world, &symptom(it))).cloned();
        if self.unrepeatable.is_none() && (new.is_some() || !self.is_audited) {
            let failure = SUPERVISOR.get().and_then(|supervisor| supervisor.audit().err());
            (self.unrepeatable, self.is_audited) = (failure.map(|it| it.details), true);
        }
        let Some(mut breach) = new else { return Ok(None) };
        let before = world.externals().0.len();
        if only.is_none() {
            (world, breach) = self.shrink(world, breach);
        }
        let mut bug = self.report(&world, &breach, before);
        let is_variant = |it: &mut Bug| it.symptom == bug.symptom && it.ingredients.is_superset(&bug.ingredients);
        for mut variant in self.bugs.extract_if(.., is_variant) {
            bug.variants.append(&mut variant.variants);
            bug.variants.push(variant);
        }
        let is_safety = |bug: &Bug| bug.failure.kind == FailureKind::Safety;
        let place = if is_safety(&bug) { self.bugs.partition_point(is_safety) } else { self.bugs.len() };
        self.bugs.insert(place, bug);
        Ok(self.bugs.get(place))
    }

    fn ingredients(world: &World<S::Event>) -> BTreeSet<&'static str> {
        world.externals().0.into_iter().filter_map(S::ingredient).collect()
    }

    fn is_known(&self, world: &World<S::Event>, symptom: &str) -> bool {
        // The place of a crash identifies it, whatever has led there.
        let is_covered =
            |bug: &Bug| bug.symptom != bug.failure.id || bug.ingredients.is_subset(&Self::ingredients(world));
        self.bugs.iter().any(|bug| bug.symptom == symptom && is_covered(bug))
    }

    /// Returns the world with the run's breaches. Every run keeps its trace, because it may not repeat.
    fn perform(
        &self,
        seed: u64,
        only: Option<&Externals>,
        until: Option<&Broken>,
        may_end: MayEnd<S::Event>,
    ) -> World<S::Event> {
        // A run that returned its failure would have the program's processes restarted.
        let scenario = &|world: &mut World<S::Event>| {
            // The runs of shrinking mostly repeat each other, as those of a search do.
            if self.unrepeatable.is_none() && until.is_some_and(|it| !it.is_crash()) {
                SUPERVISOR.get().inspect(|supervisor| supervisor.begin_run(true));
            }
            match self.subject.run(world, may_end) {
                // The world drops the messages of a loop, which explains a stall.
                Err(broken) if broken.kind != FailureKind::Stuck || world.breaches.is_empty() => world.record(broken),
                _ => {}
            }
            Ok(())
        };
        let mut run = Run { world_seed: seed, reported_seed: seed, scenario }.perform(DEFAULT_CAPACITY, only, until);
        run.world.breaches.extend(run.outcome.err());
        run.world
    }

    fn shrink(&self, world: World<S::Event>, breach: Breach) -> (World<S::Event>, Breach) {
        let (seed, wanted, deadline) = (world.seed(), symptom(&breach), (self.clock)() + SHRINK_TIME);
        let horizon = world.now() + world.now().as_micros() / 4;
        let may_end = |world: &World<S::Event>, id: Option<&str>| id.map_or(world.now() > horizon, |id| id != wanted);
        let fails_with = |only: Externals| {
            let perform = || self.perform(seed, Some(&only), Some(&breach.broken), &may_end);
            let world = ((self.clock)() < deadline).then(perform)?;
            let breach = world.breaches.iter().find(|it| symptom(it) == wanted)?.clone();
            Some((world.externals(), (world, breach)))
        };
        let kinds = BTreeSet::from_iter(world.externals().0.into_iter().map(|it| (S::ingredient(it), S::kind(it))));
        let mut smallest = (world.externals(), (world, breach.clone()));
        // Whole kinds go first, and of those the ingredients, which identify the bug even if the time runs out.
        for (_, kind) in kinds.into_iter().rev() {
            let others = smallest.0.0.iter().copied().filter(|&event| S::kind(event) != kind);
            smallest = fails_with(Externals(others.collect())).unwrap_or(smallest);
        }
        reduce(smallest.0, smallest.1, SHRINK_RUNS, fails_with).failure
    }

    fn report(&self, world: &World<S::Event>, breach: &Breach, before: usize) -> Bug {
        let (Broken { kind, id, .. }, seed, needed) = (&breach.broken, world.seed(), world.externals());
        let definition =
            page::look_up(S::INVARIANTS, id).map_or_else(String::new, |text| format!("must hold: {text}\n"));
        let size = format!("the run has {} of {before} faults and requests", needed.0.len());
        let mut failure = Failure {
            kind: *kind,
            id,
            name: "check".to_owned(),
            seed,
            step: breach.step,
            details: format!("{definition}{}{}\n{size}", breach.broken.facts(), breach.inputs).into(),
            trace: None,
            replay: (self.replay_command)(seed, &needed).into(),
        };
        match world.trace.write(&default_folder(), &failure) {
            Ok(path) => failure.trace = Some(path),
            Err(error) => {
                failure.details = format!("{}\nthe trace could not be written: {error}", failure.details).into()
            }
        }
        Bug { symptom: symptom(breach), ingredients: Self::ingredients(world), failure, variants: Vec::new() }
    }
}

fn symptom(Breach { broken, .. }: &Breach) -> String {
    let signature = if broken.id == "P-EXIT" { crash::signature(&broken.details) } else { String::new() };
    if signature.is_empty() { broken.id.to_owned() } else { format!("{} ({signature})", broken.id) }
}
