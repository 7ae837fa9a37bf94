//! Finds the stand-in that cures a failure.
//!
//! A swap changes the timing of a run, so the failed seed may pass by chance. A swap therefore counts as a cure only if
//! it passes all the seeds in which the test fails several times.

use design_harness::sim_kit::panics::capture;
use design_harness::{Broken, Checked, World};
use design_stack::{CORRUPT_JOURNAL, Layer, Layers};
use test_design_store::Event;

use crate::Scenario;

/// The search ends at this many failures, or after this many seeds.
const FAILURES: usize = 5;
const SEEDS: u64 = 25;

pub fn perform(scenario: Scenario, world: &mut World<Event>, layers: Layers) -> Checked {
    capture(|| scenario(world, layers)).unwrap_or_else(|message| {
        Err(if message.starts_with(CORRUPT_JOURNAL) {
            Broken::safety("K-JOURNAL", message).rule("stack-3")
        } else {
            Broken::contract("PANIC", message)
        })
    })
}

pub fn fails(scenario: Scenario, layers: Layers, seed: u64) -> bool {
    perform(scenario, &mut World::new(seed, 0, None), layers).is_err()
}

/// Says which swap cures a scenario that fails with `seed`.
pub fn diagnose(scenario: Scenario, layers: Layers, seed: u64) -> String {
    let fails = |layers, offset| fails(scenario, layers, seed.wrapping_add(offset));
    let failed = Vec::from_iter((0..SEEDS).filter(|&offset| offset == 0 || fails(layers, offset)).take(FAILURES));
    let tried = 0..failed.get(FAILURES - 1).map_or(SEEDS, |last| last + 1);
    let evidence = format!("{layers}: {} of {} seeds fail", failed.len(), tried.end);

    // Lower layers come first, because a stand-in also asks less of the layers below it.
    let [raft, store, txn] = Layer::ALL;
    let swaps: [&[Layer]; 7] = [&[raft], &[store], &[txn], &[raft, store], &[raft, txn], &[store, txn], &Layer::ALL];
    for swap in swaps.into_iter().filter(|swap| !swap.iter().any(|&layer| layers.is_given(layer))) {
        let swapped = swap.iter().copied().fold(layers, Layers::with_given);
        if !tried.clone().any(|offset| fails(swapped, offset)) {
            let names = Vec::from_iter(swap.iter().map(|layer| layer.name())).join(",");
            let is_uncertain = failed.len() < FAILURES && !Layer::ALL.iter().all(|&layer| swapped.is_given(layer));
            let caveat = if is_uncertain { "; the failure is rare, so confirm that with SEEDS=0..500" } else { "" };
            return format!("{evidence}\nadding {names} to GIVEN cures it: none of them fails{caveat}");
        }
    }
    format!("{evidence}\nno swap cures it, so the fault is in the given code; tell your instructor")
}
