//! The graded tests of the transactions project. `docs/lab/design/txn-tests.md` describes them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`scenarios`] | the tests, one module for each milestone: start here |
//! | `inputs`, `workload` | the keys, values, shards and timestamps of a run, and random transactions |
//! | `sweep`, `size`, `basic` | the cases of a directed test, large runs, and the milestones' basic runs |
//! | `interrupted`, `races` | the commit that a fault hits at each of its messages, and races of three transactions |
//! | `client`, `audit`, `collection`, `progress` | the checks of each operation, the history, space and time |
//! | `report` | the faults and calls that a failure shows |
//! | `sim`, `shard`, `link`, `mishap` | the cluster: its event loop, servers and engines, network, and aimed faults |
//! | `executor`, `solution` | tasks, and the solution as trait objects |
//!
//! Invariant: no check looks inside a message or an engine entry.

mod audit;
mod basic;
mod client;
mod collection;
mod executor;
mod inputs;
mod interrupted;
mod link;
mod mishap;
mod progress;
mod races;
mod report;
pub mod scenarios;
mod shard;
mod sim;
mod size;
mod solution;
mod sweep;
#[cfg(test)]
mod tests;
mod workload;

use std::process::ExitCode;

use design_harness::efficiency::Figure;
use design_harness::{Checked, Specification, Test};

use inputs::Inputs;
pub use sim::Sim;
use size::Size;
pub use solution::Solution;

/// Every wrong read breaks one rule, because one mistake shows as any of the three invariants.
const SPECIFICATION: Specification = Specification::new(
    &[include_str!("../../../../../docs/lab/design/txn-spec.md")],
    &[
        ("T-COMMITTED", "txn-11"),
        ("T-WHOLE", "txn-11"),
        ("T-SNAPSHOT", "txn-11"),
        ("T-FIRST-WINS", "txn-20"),
        ("X-OWN-WRITES", "txn-10"),
        ("X-SCAN", "txn-12"),
        ("REPLAY", "txn-1"),
        ("PANIC", "txn-2"),
        ("EFFICIENCY", "txn-39"),
    ],
);

/// A graded test of a solution.
pub struct Graded {
    test: Test,
    solution: Solution,
    /// How many sets of random inputs a directed test runs. With 0, a random test has only plain inputs too.
    random_inputs: usize,
    /// The large sizes at which it also runs.
    sizes: &'static [Size],
    /// The variants come in this many equal groups, one for each fault. Each group gets large series of its own.
    faults: usize,
}

impl Graded {
    /// The test called `name`.
    pub fn new(name: &'static str, solution: Solution) -> Self {
        let invariants = include_str!("../../../../../docs/lab/design/txn-tests.md");
        let sizes = match name.get(..2) {
            Some("m1") => &[],
            Some("m2") => size::WITHOUT_DEATHS,
            _ => size::ALL_LARGE,
        };
        Self { test: Test { name, invariants }, solution, random_inputs: 12, sizes, faults: 1 }
    }

    /// Whether the test is about garbage. It then adds the past of a large run itself, in [`Sim::fresh_size`].
    fn collects(&self) -> bool {
        self.test.name.starts_with("m5")
    }

    fn graded(&self) -> design_harness::Graded<'_> {
        self.test.graded(&SPECIFICATION, |world| {
            let (name, spare_timestamps) = (self.test.name, races::count_spare_timestamps(self.solution));
            Sim::run(world, self.solution, Inputs::plain(), async move |sim: &Sim| {
                sim.state().faults.spare_timestamps = spare_timestamps;
                basic::run(sim, &name[..2]).await
            })
        })
    }

    fn with_sizes(&self, sizes: &'static [Size]) -> Self {
        Self { sizes, test: Test { ..self.test }, ..*self }
    }

    fn with_faults(&self, faults: usize) -> Self {
        Self { faults, test: Test { ..self.test }, ..*self }
    }

    fn with_random_inputs(&self, random_inputs: usize) -> Self {
        Self { random_inputs, test: Test { ..self.test }, ..*self }
    }

    fn plain(&self) -> Self {
        self.with_random_inputs(0)
    }

    /// Runs the scenario, and then the audit, once for each seed. Of 50 seeds, the last few are large, and half
    /// of the others have random inputs.
    fn each_seed(&self, scenario: impl AsyncFn(&Sim) -> Checked + Copy + 'static) -> ExitCode {
        self.graded().each_seed(|world| {
            let mut rng = world.rng("inputs");
            let inputs = match self.sizes.get(49 - (world.seed() % 50) as usize) {
                Some(&size) => Inputs::sized(size),
                None if self.random_inputs > 0 && rng.chance(500) => Inputs::draw(&mut rng),
                None => Inputs::plain(),
            };
            let collects = self.collects();
            Sim::run(world, self.solution, inputs, async move |sim: &Sim| {
                if !collects {
                    sim.add_past().await?;
                }
                scenario(sim).await
            })
        })
    }

    /// Runs the scenario, and then the audit, with the first seed and plain inputs only.
    fn once(&self, scenario: impl AsyncFn(&Sim) -> Checked + Copy + 'static) -> ExitCode {
        self.graded().each_case(|world, case| match case {
            0 => Sim::run(world, self.solution, Inputs::plain(), scenario).map(|()| false),
            _ => Ok(false),
        })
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

    fn efficiency(&self, scenario: impl AsyncFn(&Sim) -> Checked<Vec<Figure>> + Copy + 'static) -> ExitCode {
        self.graded().efficiency(|world| Sim::run(world, self.solution, Inputs::plain(), scenario))
    }
}
