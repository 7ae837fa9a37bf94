//! One run of a scenario, and the report of a breach in it.
//!
//! A run keeps only a digest of its trace. It is repeated up to a breach to record the events.

use std::fmt::Write as _;

use sim_kit::external::Externals;
use sim_kit::page;
use sim_kit::panics::capture;
use sim_kit::shrink::reduce;
use sim_kit::trace::default_folder;
use sim_kit::verdict::{Failure, FailureKind};

use crate::broken::{Breach, Broken, Checked};
use crate::runner::Test;
use crate::settings::given_argument;
use crate::specification::{Class, Rule};
use crate::supervisor::{SUPERVISOR, Supervisor};
use crate::world::World;

/// The most runs that shrinking takes.
const SHRINK_LIMIT: usize = 500;

/// The seed of a run's world, the seed in its report, and what it does.
pub(crate) struct Run<'a, E, T> {
    pub world_seed: u64,
    pub reported_seed: u64,
    pub scenario: &'a dyn Fn(&mut World<E>) -> Checked<T>,
}

/// A run that has ended.
pub(crate) struct Performed<E, T> {
    pub world: World<E>,
    pub outcome: Result<T, Breach>,
}

impl<E, T> Performed<E, T> {
    /// This run's instance of a breach in another run.
    pub fn find(&self, wanted: &Broken) -> Option<Breach> {
        let is_wanted = |breach: &&Breach| breach.broken.is_like(wanted);
        let ending = self.outcome.as_ref().err().filter(is_wanted);
        let first = self.world.breaches.iter().find(is_wanted).or(ending)?;
        // The scenario has added its situation to the failure that ended it.
        Some(Breach { broken: ending.unwrap_or(first).broken.clone(), ..first.clone() })
    }
}

impl<E, T> Run<'_, E, T> {
    /// Runs the scenario. With `until`, a breach like that one ends the run.
    pub fn perform(&self, trace_capacity: usize, only: Option<&Externals>, until: Option<&Broken>) -> Performed<E, T> {
        let mut world = World::new(self.world_seed, trace_capacity, only);
        world.until = until.cloned();
        let supervisor = SUPERVISOR.get().inspect(|supervisor| supervisor.begin_run(false));
        let outcome = capture(|| (self.scenario)(&mut world));
        let outcome = outcome.unwrap_or_else(|message| Err(Broken::contract("PANIC", message)));
        let outcome = supervisor.map_or(Ok(()), |it| it.end_run(outcome.as_ref().err().cloned())).and(outcome);
        Performed { outcome: outcome.map_err(|broken| world.locate(broken)), world }
    }

    /// Returns those of `events` that the breach needs, and the breach in a run with only those.
    pub fn shrink(&self, events: Externals, breach: &Breach) -> (Externals, Breach) {
        let reduced = reduce(events, breach.clone(), SHRINK_LIMIT, |only| {
            let again = self.perform(0, Some(&only), Some(&breach.broken));
            Some((again.world.externals(), again.find(&breach.broken)?))
        });
        (reduced.needed, reduced.failure)
    }

    /// The report for the student. It writes the trace, with `is_further` into a directory named after the rule.
    pub fn report(
        &self,
        test: &Test,
        (rule, breach): (&Rule, &Breach),
        world: &World<E>,
        only: Option<&Externals>,
        is_further: bool,
    ) -> String {
        let (name, seed, id) = (test.name, self.reported_seed, breach.broken.id);
        let given = SUPERVISOR.get().map_or_else(given_argument, Supervisor::make_arguments);
        let definition = match &rule.sentence {
            Some(sentence) => Some(format!("{sentence} [{}, {}]", rule.id, rule.class.name())),
            None => page::look_up(test.invariants, id).map(str::to_owned),
        };
        let definition = definition.map_or_else(String::new, |text| format!("must hold: {text}\n"));
        let selection = only.map_or_else(String::new, |only| format!(" ONLY={only}"));
        let mut failure = Failure {
            kind: match (rule.class, breach.broken.kind) {
                (Class::Safety, _) if rule.sentence.is_some() => FailureKind::Safety,
                (Class::Liveness | Class::Conformance, FailureKind::Safety) => FailureKind::Contract,
                (_, kind) => kind,
            },
            id,
            name: name.to_owned(),
            seed,
            step: breach.step,
            details: (definition + &breach.broken.facts() + &breach.inputs).into(),
            trace: None,
            replay: format!("make replay-test TEST={name} SEED={seed}{given}{selection}").into(),
        };
        let directory = if is_further { default_folder().join(&rule.id) } else { default_folder() };
        let has_events = world.trace.events().next().is_some();
        let written = has_events.then(|| world.trace.write(&directory, &failure)).transpose();
        failure.trace = written.as_ref().ok().cloned().flatten();
        let mut report = failure.to_string();
        if only.is_none() && !matches!(id, "REPLAY" | "P-STATE") && !world.externals().0.is_empty() {
            let _ = write!(report, "\n  shrink  make shrink TEST={name} SEED={seed}{given}");
        }
        if let Err(error) = written {
            let _ = write!(report, "\n  the trace could not be written: {error}");
        }
        report
    }
}
