//! Turns the outcomes of a project's tests into points, as `docs/lab/design/scoring.md` describes.
//!
//! A test is **credited** if it passed, or failed in a milestone that works. Without summaries, as in the guided track,
//! each test therefore earns all of its points or none.
//!
//! Invariants: a credited test keeps at least half of its points. The costs of the causes and the points of the other
//! tests add up to the points lost.

mod summary;
#[cfg(test)]
pub mod tests;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

pub use self::summary::{Cause, Class, Effect, SUMMARY, Summary};
use crate::{labs::Test, markers::taken::Taken};

/// The percentage of the project that a solution with a breach of safety can earn.
pub const MOST_IF_UNSAFE: u32 = 85;
/// The percentage that all breaches of conformance can cost together.
const CONFORMANCE_LIMIT: u32 = 6;

/// How a project is scored.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Scoring {
    /// Each test earns all of its points or none.
    #[default]
    Tests,
    /// Each cause costs by its harm.
    Harm,
}

impl Scoring {
    /// Its line in `track.toml`.
    pub fn setting(self) -> String {
        format!("scoring = {}", serde_json::json!(self))
    }

    /// The variables that a test needs for this scoring.
    pub fn variables(self) -> Vec<(String, String)> {
        Vec::from_iter((self == Self::Harm).then(|| (SUMMARY.to_owned(), "1".to_owned())))
    }
}

/// A test and its outcome. One that has not run counts as failed.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    pub test: &'a Test,
    pub passed: bool,
    pub summary: Option<&'a Summary>,
}

/// A distinct cause, and what it costs.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
pub struct Charge {
    /// Its first occurrence, in a credited test if there is one.
    #[serde(flatten)]
    pub cause: Cause,
    pub cost: u32,
    /// The tests that show it.
    pub tests: Vec<String>,
}

/// The points of some tests of one project.
pub struct Score<'a> {
    pub entries: Vec<Entry<'a>>,
    /// What each of them earns.
    pub points: Vec<u32>,
    /// The most harmful first.
    pub charges: Vec<Charge>,
}

impl<'a> Entry<'a> {
    pub fn is_credited(&self) -> bool {
        let is_explained = !self.causes().is_empty() && self.causes().iter().all(|it| it.effect != Effect::Forfeited);
        self.passed || is_explained && self.basic_failure().is_none()
    }

    pub fn basic_failure(&self) -> Option<&'a str> {
        self.summary?.basic_failure.as_deref()
    }

    pub fn causes(&self) -> &'a [Cause] {
        self.summary.map_or(&[], |summary| &summary.causes)
    }

    fn shows(&self, rule: &str) -> bool {
        self.causes().iter().any(|cause| cause.rule == rule)
    }

    /// The quarter points that `rule` costs for ending this test's runs. Only the worst such cause pays.
    fn hidden_by(&self, rule: &str) -> u32 {
        let quarters = |cause: &Cause| match (cause.class, cause.effect) {
            (Class::Safety, Effect::Ended) | (_, Effect::Crashed) => 2,
            (Class::Liveness, Effect::Ended) => 1,
            _ => 0,
        };
        let worst = self.causes().iter().min_by_key(|cause| (Reverse(quarters(cause)), cause.class));
        worst.filter(|cause| cause.rule == rule && self.is_credited()).map_or(0, quarters) * self.test.points
    }
}

impl<'a> Score<'a> {
    /// Scores tests that are in the order of their project.
    pub fn new(entries: impl IntoIterator<Item = Entry<'a>>) -> Self {
        let entries = Vec::from_iter(entries);
        let points = entries.iter().map(|it| if it.is_credited() { it.test.points } else { 0 }).collect();
        let mut score = Self { entries, points, charges: Vec::new() };
        score.charges = score.distinct_causes();
        let prices = score.prices();
        // Each cause gets its first point before a worse one can use up its tests.
        for most in [1, u32::MAX] {
            prices.iter().enumerate().for_each(|(charge, price)| score.collect(charge, most.min(*price)));
        }
        if score.is_unsafe() {
            // The other causes come on top of a breach that is charged, so that they are not free.
            let others = score.charges[1..].iter().map(|it| if prices[0] > 0 { it.cost } else { 0 }).sum::<u32>();
            let excess = (score.total() + others).saturating_sub(score.possible() * MOST_IF_UNSAFE / 100);
            score.spread(0, score.charges[0].cost + excess, &Vec::from_iter(0..score.entries.len()));
        }
        score
    }

    /// The score without the points that taken exercises forfeit.
    pub fn without(mut self, taken: &Taken) -> Self {
        let forfeited = self.entries.iter().zip(&mut self.points).filter(|(it, _)| taken.forfeits(&it.test.name));
        forfeited.for_each(|(_, points)| *points = 0);
        self
    }

    pub fn total(&self) -> u32 {
        self.points.iter().sum()
    }

    pub fn possible(&self) -> u32 {
        self.entries.iter().map(|it| it.test.points).sum()
    }

    pub fn is_unsafe(&self) -> bool {
        self.charges.first().is_some_and(|it| it.cause.class == Class::Safety)
    }

    fn distinct_causes(&self) -> Vec<Charge> {
        let (mut charges, mut entries) = (Vec::<Charge>::new(), self.entries.clone());
        entries.sort_by_key(|it| !it.is_credited());
        let mut causes = Vec::from_iter(entries.iter().flat_map(Entry::causes));
        causes.sort_by_cached_key(|cause| (cause.class, Reverse(self.hidden_by(&cause.rule))));
        for cause in causes {
            if charges.iter().all(|known| known.cause.rule != cause.rule) {
                let tests = entries.iter().filter(|it| it.shows(&cause.rule)).map(|it| it.test.name.clone());
                charges.push(Charge { cause: cause.clone(), cost: 0, tests: tests.collect() });
            }
        }
        charges
    }

    fn hidden_by(&self, rule: &str) -> u32 {
        self.entries.iter().map(|it| it.hidden_by(rule)).sum::<u32>().div_ceil(4)
    }

    /// The indexes of the credited tests that show a cause.
    fn showing(&self, rule: &str) -> Vec<usize> {
        (0..self.entries.len()).filter(|&at| self.entries[at].is_credited() && self.entries[at].shows(rule)).collect()
    }

    /// What each cause costs if its tests have that much to lose.
    fn prices(&self) -> Vec<u32> {
        let credited = self.total();
        let (mut previous, mut allowance) = (None, (credited * CONFORMANCE_LIMIT / 100).max(1));
        let half = credited.div_ceil(2);
        let mut left = half;
        let price = |Charge { cause, .. }: &Charge| {
            if self.showing(&cause.rule).is_empty() {
                return 0;
            }
            let (first, further) = match cause.class {
                Class::Safety => (15, 5),
                Class::Liveness => (5, 3),
                Class::Conformance => (2, 1),
            };
            let percent = if previous.replace(cause.class) == Some(cause.class) { further } else { first };
            let alone = ((credited * percent + 50) / 100).max(self.hidden_by(&cause.rule));
            // Without this discount, solutions with many bugs would tie at half, and a fix would earn nothing.
            let mut price = (alone * left).div_ceil(half.max(1)).max(1);
            if cause.class == Class::Conformance {
                price = price.min(allowance);
                allowance -= price;
            }
            left = left.saturating_sub(price);
            price
        };
        self.charges.iter().map(price).collect()
    }

    /// Raises a charge towards `cost`: from the tests that show it, and then from the same and later milestones.
    fn collect(&mut self, charge: usize, cost: u32) {
        let showing = self.showing(&self.charges[charge].cause.rule);
        let Some(first) = showing.first().map(|&at| self.entries[at].test) else { return };
        let start = self.entries.iter().take_while(|it| it.test.milestone != first.milestone).count();
        self.spread(charge, cost, &showing);
        self.spread(charge, cost, &Vec::from_iter(start..self.entries.len()));
    }

    /// Raises a charge towards `cost`. Each point comes from the one of `tests` that then keeps the largest share.
    fn spread(&mut self, charge: usize, cost: u32, tests: &[usize]) {
        while self.charges[charge].cost < cost {
            let worth = |at: usize| self.entries[at].test.points;
            let able = tests.iter().copied().filter(|&at| self.points[at] > worth(at).div_ceil(2));
            let Some(at) = able.max_by_key(|&at| (self.points[at] - 1) * 1000 / worth(at)) else { return };
            self.points[at] -= 1;
            self.charges[charge].cost += 1;
        }
    }
}
