//! The graded tests of the transactions project. `docs/lab/design/txn-tests.md` describes them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`scenarios`] | the tests, one module for each milestone: start here |
//! | `inputs`, `workload` | the keys, values, shards and timestamps of a run, and random transactions |
//! | `interrupted`, `races` | the commit that a fault hits at each of its messages, and races of three transactions |
//! | `client`, `audit`, `collection` | the checks of each operation, of the whole history, and of space |
//! | `report` | the faults and calls that a failure shows |
//! | `sim`, `shard`, `link`, `mishap` | the cluster: its event loop, servers and engines, network, and aimed faults |
//! | `executor`, `solution` | tasks, and the solution as trait objects |
//!
//! Invariant: no check looks inside a message or an engine entry.

mod audit;
mod client;
mod collection;
mod executor;
mod inputs;
mod interrupted;
mod link;
mod mishap;
mod races;
mod report;
pub mod scenarios;
mod shard;
mod sim;
mod solution;
#[cfg(test)]
mod tests;
mod workload;

use std::cell::{LazyCell, RefCell};
use std::collections::BTreeMap;
use std::process::ExitCode;

use design_harness::efficiency::Figure;
use design_harness::{Broken, Checked, Test};

use inputs::Inputs;
pub use sim::Sim;
pub use solution::Solution;

/// A graded test of a solution.
pub struct Graded {
    test: Test,
    solution: Solution,
    /// How many sets of random inputs a directed test runs. With 0, a random test has only plain inputs too.
    random_inputs: usize,
}

impl Graded {
    /// The test called `name`.
    pub fn new(name: &'static str, solution: Solution) -> Self {
        let invariants = include_str!("../../../../../docs/lab/design/txn-tests.md");
        Self { test: Test { name, invariants }, solution, random_inputs: 12 }
    }

    fn with_random_inputs(&self, random_inputs: usize) -> Self {
        Self { random_inputs, ..Self::new(self.test.name, self.solution) }
    }

    fn plain(&self) -> Self {
        self.with_random_inputs(0)
    }

    /// Runs the scenario, and then the audit, once for each seed. Half of the seeds have random inputs.
    fn each_seed(&self, scenario: impl AsyncFn(&Sim) -> Checked + Copy + 'static) -> ExitCode {
        self.test.each_seed(|world| {
            let mut rng = world.rng("inputs");
            let inputs =
                if self.random_inputs > 0 && rng.chance(500) { Inputs::draw(&mut rng) } else { Inputs::plain() };
            Sim::run(world, self.solution, inputs, scenario)
        })
    }

    /// Runs the scenario, and then the audit, with the first seed and plain inputs only.
    fn once(&self, scenario: impl AsyncFn(&Sim) -> Checked + Copy + 'static) -> ExitCode {
        self.test.each_case(|world, _| Sim::run(world, self.solution, Inputs::plain(), scenario).map(|()| false))
    }

    /// Runs the scenario, and then the audit, once with each variant.
    fn each_variant<V: Copy + 'static>(
        &self,
        variants: &[V],
        scenario: impl AsyncFn(&Sim, V) -> Checked + Copy + 'static,
    ) -> ExitCode {
        self.sweep(variants, 0, async move |sim: &Sim, _, variant| scenario(sim, variant).await.map(|()| true))
    }

    /// Runs the scenario, and then the audit, with each variant for `n` = 0, 1, 2 and so on. The scenario returns
    /// whether it reached its `n`th message or write.
    fn each_case<V: Copy + 'static>(
        &self,
        variants: &[V],
        scenario: impl AsyncFn(&Sim, u64, V) -> Checked<bool> + Copy + 'static,
    ) -> ExitCode {
        self.sweep(variants, 200, scenario)
    }

    /// A series is a variant with plain inputs, or a random variant with random inputs. Each has its own last `n`.
    /// The plain series come first, because their reports are easier to read.
    fn sweep<V: Copy + 'static>(
        &self,
        variants: &[V],
        greatest_n: u64,
        scenario: impl AsyncFn(&Sim, u64, V) -> Checked<bool> + Copy + 'static,
    ) -> ExitCode {
        let (all_series, ended) = (variants.len() + self.random_inputs, RefCell::new(BTreeMap::new()));
        // Lazy, so that the runner reports a panic of the solution.
        let spare_timestamps = LazyCell::new(|| races::count_spare_timestamps(self.solution));
        self.test.each_case(|world, case| {
            let spare_timestamps = *spare_timestamps;
            let (plain, random) = (variants.len() as u64, self.random_inputs.max(1) as u64);
            let (n, series) = match case.checked_sub(plain * (greatest_n + 1)) {
                None => (case / plain, (case % plain) as usize),
                Some(rest) => (rest / random, (plain + rest % random) as usize),
            };
            if ended.borrow().get(&series).is_some_and(|&last| last < n) {
                return Ok(true);
            }
            let mut rng = world.rng(&format!("series {series} of {}", self.test.name));
            let (variant, inputs) = match variants.get(series) {
                Some(&variant) => (variant, Inputs::plain()),
                None => (workload::pick(&mut rng, variants), Inputs::draw(&mut rng)),
            };
            // All cases share one seed, and would otherwise all have the same timing.
            let timing = world.rng(&format!("case {case}"));
            let reached = Sim::run(world, self.solution, inputs, async move |sim: &Sim| {
                sim.state().rng = timing;
                sim.state().faults.spare_timestamps = spare_timestamps;
                scenario(sim, n, variant).await
            })?;
            if n == 0 && !reached {
                let details = "the operation under test sent no message or wrote nothing, so no fault could hit it";
                return Err(Broken::contract("X-EXERCISED", details));
            }
            if !reached || n == greatest_n {
                ended.borrow_mut().insert(series, n);
            }
            Ok(ended.borrow().len() < all_series)
        })
    }

    fn efficiency(&self, scenario: impl AsyncFn(&Sim) -> Checked<Vec<Figure>> + Copy + 'static) -> ExitCode {
        self.test.efficiency(|world| Sim::run(world, self.solution, Inputs::plain(), scenario))
    }
}
