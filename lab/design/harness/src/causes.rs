//! Collects the distinct causes of a test's failure from its runs. A cause is a broken rule.
//!
//! Invariant: whatever follows a breach of safety in the same run is its consequence, and no further cause.

use serde_json::{Value, json};
use sim_kit::trace::DEFAULT_CAPACITY;

use crate::broken::{Breach, Broken, Checked};
use crate::run::{Performed, Run};
use crate::runner::Test;
use crate::settings::Settings;
use crate::specification::{Class, Rule, Specification};
use crate::supervisor::{SUPERVISOR, Supervisor};
use crate::world::World;

/// What a cause did to the test, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    /// Every run with the breach went on to its end.
    Continued,
    Ended,
    /// The solution panicked, or its process failed.
    Crashed,
    /// The test earns nothing.
    Forfeited,
}

pub(crate) struct Cause {
    pub rule: Rule,
    pub effect: Effect,
    /// The report of its first occurrence.
    pub report: String,
}

impl Cause {
    /// The cause as the grader reads it. A report of over `length` characters loses its middle, because the last inputs
    /// and the commands are at its end.
    pub fn to_json(&self, length: usize) -> Value {
        let mut report = Vec::from_iter(self.report.chars());
        if report.len() > length {
            report.splice(length / 2..report.len() - length / 2, " ... ".chars());
        }
        json!({
            "rule": self.rule.id,
            "class": self.rule.class.name(),
            "sentence": self.rule.sentence,
            "effect": format!("{:?}", self.effect).to_lowercase(),
            "report": String::from_iter(report),
        })
    }
}

/// The causes of one test so far.
pub(crate) struct Causes<'a> {
    pub test: &'a Test,
    pub specification: &'a Specification,
    pub settings: &'a Settings,
    /// The most harmful first.
    pub found: Vec<Cause>,
}

impl Causes<'_> {
    /// Performs a run, and adds its causes. With `twice`, checks that it is deterministic.
    pub fn examine<E, T>(&mut self, run: &Run<E, T>, twice: bool) -> Performed<E, T> {
        let mut first = run.perform(0, self.settings.only.as_ref(), None);
        let breaches = self.breaches(&first);
        let is_new = breaches.iter().any(|(rule, ..)| !self.has(rule));
        if (twice || is_new)
            && let Err(broken) = self.check_determinism(run, &first, twice)
        {
            self.add_unrepeatable(run, &first.world, broken.clone());
            // Shared state explains whatever else the run has shown.
            if broken.id != "REPLAY" {
                first.outcome = Err(first.world.locate(broken));
                return first;
            }
        }
        for (rule, breach, effect) in breaches {
            let report = if self.has(&rule) { String::new() } else { self.replay(run, &first.world, &rule, breach) };
            self.add(Cause { rule, effect, report });
        }
        first
    }

    pub fn add(&mut self, cause: Cause) {
        match self.found.iter_mut().find(|known| known.rule.id == cause.rule.id) {
            Some(known) => known.effect = known.effect.max(cause.effect),
            None => self.found.push(cause),
        }
        self.found.sort_by_key(|cause| cause.rule.class);
    }

    fn has(&self, rule: &Rule) -> bool {
        self.found.iter().any(|known| known.rule.id == rule.id)
    }

    fn breaches<E, T>(&self, run: &Performed<E, T>) -> Vec<(Rule, Breach, Effect)> {
        let ending = run.outcome.as_ref().err().map(|it| (it, effect_of(&it.broken)));
        let mut breaches = Vec::new();
        for (breach, effect) in run.world.breaches.iter().map(|it| (it, Effect::Continued)).chain(ending) {
            let rule = self.specification.rule_of(&breach.broken);
            if rule.class == Class::Safety {
                breaches.push((rule, breach.clone(), ending.map_or(effect, |(_, effect)| effect)));
                break;
            }
            breaches.push((rule, breach.clone(), effect));
        }
        breaches
    }

    fn check_determinism<E, T>(&self, run: &Run<E, T>, first: &Performed<E, T>, twice: bool) -> Checked {
        if self.has(&self.specification.rule_of(&Broken::contract("REPLAY", ""))) {
            return Ok(());
        }
        audit()?;
        // A failed run is repeated for its trace anyway.
        if !twice || first.outcome.is_err() {
            return Ok(());
        }
        let again = run.perform(0, self.settings.only.as_ref(), None);
        let is_same = again.outcome.is_ok() && again.world.trace.digest() == first.world.trace.digest();
        if is_same { Ok(()) } else { Err(nondeterministic(again.outcome.err().map(|it| it.broken))) }
    }

    /// Repeats the run up to the breach, and returns its report.
    fn replay<E, T>(&mut self, run: &Run<E, T>, first: &World<E>, rule: &Rule, mut breach: Breach) -> String {
        let (mut only, mut note) = (self.settings.only.clone(), String::new());
        if self.settings.shrink {
            let (needed, shrunk) = run.shrink(first.externals(), &breach);
            let (after, before) = (needed.0.len(), first.externals().0.len());
            note = format!("\nthe failure needs {after} of {before} faults and operations");
            (only, breach) = (Some(needed), shrunk);
        }
        let traced = run.perform(DEFAULT_CAPACITY, only.as_ref(), Some(&breach.broken));
        let (again, is_further) = (traced.find(&breach.broken), !self.found.is_empty());
        if again.as_ref().is_none_or(|again| again.digest != breach.digest) {
            self.add_unrepeatable(run, first, nondeterministic(Some(breach.broken.clone())));
        }
        let world = if again.is_some() { &traced.world } else { first };
        run.report(self.test, (rule, &again.unwrap_or(breach)), world, only.as_ref(), is_further) + &note
    }

    fn add_unrepeatable<E, T>(&mut self, run: &Run<E, T>, world: &World<E>, broken: Broken) {
        let rule = self.specification.rule_of(&broken);
        let effect = if broken.id == "REPLAY" { Effect::Continued } else { effect_of(&broken) };
        let report = run.report(self.test, (&rule, &world.locate(broken)), world, self.settings.only.as_ref(), true);
        self.add(Cause { rule, effect, report });
    }
}

fn effect_of(ending: &Broken) -> Effect {
    match ending.id {
        // Nodes that share their state have not solved the problem that the test poses.
        "P-STATE" => Effect::Forfeited,
        _ if ending.is_crash() => Effect::Crashed,
        _ => Effect::Ended,
    }
}

fn audit() -> Checked {
    SUPERVISOR.get().map_or(Ok(()), Supervisor::audit)
}

/// Explains why the last run differed from the one before it. One of them may have failed.
fn nondeterministic(failure: Option<Broken>) -> Broken {
    let details = "two runs of this seed differed. Keep no state in global variables, take time and randomness only from \
                   the interface, and iterate over no unordered map or set (in Rust, replace HashMap with BTreeMap)";
    let failure = failure.map_or_else(String::new, |it| format!("\none run failed with {}: {}", it.id, it.facts()));
    audit().err().unwrap_or_else(|| Broken::contract("REPLAY", format!("{details}{failure}")))
}
