//! The cases of a directed test. A series is one variant with one set of inputs, and has a case for each position `n`
//! of its fault. Plain series come first, because their reports are easier to read; then random ones, then large ones.
//!
//! Invariant: the seed and the number of a case determine it, whichever cases ran before.

use std::cell::{Cell, LazyCell, OnceCell};
use std::process::ExitCode;

use design_harness::sim_kit::rng::SeededRng;
use design_harness::sim_kit::verdict::FailureKind;
use design_harness::{Broken, Checked, World};
use txn_interface::host::Task;

use crate::inputs::Inputs;
use crate::mishap::ONLY_COUNT;
use crate::size::Size;
use crate::{Graded, Sim, races};

/// A failed case does not tell whether its fault struck, so from this position on it ends its series.
const LAST_AFTER_FAILURE: u64 = 15;

/// How many positions a large series chooses its cases from.
const POSITIONS: u64 = 12;

/// A scenario with its position and variant. It is boxed, so that the sweep is compiled once.
type Case = Box<dyn FnOnce(&Sim) -> Task<'_, Checked<bool>>>;

#[derive(Default)]
struct Series {
    last: Cell<Option<u64>>,
    positions: OnceCell<Vec<u64>>,
}

/// All positions below `count` if they are few. Otherwise the first and last, where phases change, and some between.
fn choose_positions(count: u64, rng: &mut SeededRng) -> Vec<u64> {
    let mut positions = match count {
        // A scenario that aims nothing takes the position for one of the three shards.
        0 => vec![0, 1, 2],
        1..=POSITIONS => Vec::from_iter(0..count),
        _ => (0..2).chain((0..4).map(|_| rng.within(2..=count - 7))).chain(count - 6..count).collect(),
    };
    rng.shuffle(&mut positions);
    positions
}

impl Graded {
    /// The size, variant and most cases of each large series.
    fn large_series(&self, variants: usize, rng: &mut SeededRng) -> Vec<(Size, usize, u64)> {
        let mut all = Vec::new();
        for &size in self.sizes {
            // A commit works on all its keys, and a collection on the whole past, which other operations only pass by.
            let (count, cases) = match (size, self.collects()) {
                (Size::Wide, false) | (Size::Deep, true) if self.faults > 1 => (self.faults, POSITIONS),
                (Size::Wide, false) | (Size::Deep, true) => (1, 6),
                (Size::Long | Size::Wide, _) => (self.faults, 3),
                (_, true) => (1, 3),
                (_, false) => (1, 1),
            };
            let of_each = variants / count;
            all.extend((0..count).map(|fault| (size, fault * of_each + rng.below(of_each as u64) as usize, cases)));
        }
        all
    }

    pub(crate) fn sweep<V: Copy + 'static>(
        &self,
        variants: &[V],
        greatest_n: u64,
        scenario: impl AsyncFn(&Sim, u64, V) -> Checked<bool> + Copy + 'static,
    ) -> ExitCode {
        self.run_cases(variants.len(), greatest_n, &|n, variant| {
            let variant = variants[variant];
            Box::new(move |sim| Box::pin(async move { scenario(sim, n, variant).await }))
        })
    }

    fn run_cases(&self, variants: usize, greatest_n: u64, scenario: &dyn Fn(u64, usize) -> Case) -> ExitCode {
        let (name, small) = (self.test.name, variants + self.random_inputs);
        let (plan, first_unsafe) = (OnceCell::new(), Cell::new(u64::MAX));
        // Lazy, so that the runner reports a panic of the solution.
        let spare_timestamps = LazyCell::new(|| races::count_spare_timestamps(self.solution));
        self.graded().each_case(|world, case| {
            let (large, all) = plan.get_or_init(|| {
                let large = self.large_series(variants, &mut world.rng(name));
                let all = Vec::from_iter((0..small + large.len()).map(|_| Series::default()));
                (large, all)
            });
            let groups = [variants, self.random_inputs, large.len()];
            let Some((index, n)) = locate(case, groups, greatest_n).filter(|_| case <= first_unsafe.get()) else {
                return Ok(false);
            };
            let series = &all[index];
            if series.last.get().is_some_and(|last| last < n) {
                return Ok(true);
            }
            let run = |world: &mut World<_>, inputs, timing: &str, n, variant| {
                let (timing, spare_timestamps, collects) = (world.rng(timing), *spare_timestamps, self.collects());
                let scenario = scenario(n, variant);
                Sim::run(world, self.solution, inputs, async move |sim: &Sim| {
                    sim.state().rng = timing;
                    sim.state().faults.spare_timestamps = spare_timestamps;
                    sim.state().audits = n != ONLY_COUNT;
                    if !collects {
                        sim.add_past().await?;
                    }
                    let reached = scenario(sim).await?;
                    Ok((reached, sim.state().faults.counted))
                })
            };
            let stream = format!("series {index} of {name}");
            let mut rng = world.rng(&stream);
            let reached = if let Some((size, variant, cases)) = index.checked_sub(small).map(|index| large[index]) {
                let run = |world: &mut World<_>, size, n| run(world, Inputs::sized(size), &stream, n, variant);
                let positions = series.positions.get_or_init(|| {
                    if greatest_n == 0 {
                        return vec![0];
                    }
                    // The other sizes add no steps to a commit, so a small run can count them.
                    let size = if size == Size::Wide || self.collects() { size } else { Size::Small };
                    let counting = run(&mut World::new(world.seed(), 0, None), size, ONLY_COUNT);
                    // A failure is left for the cases to report, because they have a trace.
                    choose_positions(counting.map_or(POSITIONS, |(_, count)| count), &mut rng)
                });
                positions
                    .get(n as usize)
                    .filter(|_| n < cases)
                    .map_or(Ok(false), |&n| run(world, size, n).map(|_| true))
            } else {
                let (variant, inputs) = if index < variants {
                    (index, Inputs::plain())
                } else {
                    (rng.below(variants as u64) as usize, Inputs::draw(&mut rng))
                };
                // All cases share one seed, and would otherwise all have the same timing.
                run(world, inputs, &format!("case {case}"), n, variant).map(|(reached, _)| reached)
            };
            match &reached {
                Ok(true) => {}
                Err(broken) if broken.kind == FailureKind::Safety => first_unsafe.set(case),
                Err(_) if n < LAST_AFTER_FAILURE => {}
                _ => series.last.set(Some(n)),
            }
            if !reached? && n == 0 {
                let details = "the operation under test sent no message or wrote nothing, so no fault could hit it";
                let rule = if self.collects() { "txn-41" } else { "txn-44" };
                world.record(Broken::contract("X-EXERCISED", details).rule(rule));
            }
            Ok(true)
        })
    }
}

/// The series of a case, and its number within that. The series of a group take turns.
fn locate(mut case: u64, groups: [usize; 3], greatest_n: u64) -> Option<(usize, u64)> {
    let mut first = 0;
    for count in groups.map(|count| count as u64) {
        match case.checked_sub(count * (greatest_n + 1)) {
            None => return Some(((first + case % count) as usize, case / count)),
            Some(rest) => (case, first) = (rest, first + count),
        }
    }
    None
}
