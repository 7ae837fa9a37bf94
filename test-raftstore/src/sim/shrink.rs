//! Makes a failing run of the cluster simulator smaller, with the search of [`sim_kit::shrink`].

use sim_kit::shrink::{Reduced, reduce};

use super::driver::Simulation;
use super::external::Externals;
use super::settings::Settings;
use crate::verdict::Failure;

#[cfg(not(without_compat))]
#[doc(no_inline)]
#[allow(deprecated)]
pub use crate::compat::campaign::{Shrunk, shrink};

/// The smallest run that still fails.
#[non_exhaustive]
pub struct Minimized {
    /// The number of external events in the original run.
    pub before: usize,
    /// Those that are still needed.
    pub needed: Externals,
    /// How the smallest run fails.
    pub failure: Failure,
    /// The settings that reproduce it.
    pub settings: Settings,
    /// How many runs it took.
    pub runs: usize,
}

/// Shrinks the run of `seed`; `None` if it does not fail. Gives up after `limit` runs with what it has.
pub fn minimize(seed: u64, settings: &Settings, limit: usize) -> Option<Minimized> {
    let mut simulation = Simulation::with_settings(seed, settings.clone());
    let failure = simulation.run().err()?;
    let (events, rule) = (simulation.externals(), failure.id);
    let before = events.0.len();
    let with_only = |only| Settings { only: Some(only), ..settings.clone() };
    let Reduced { needed, failure, runs } = reduce(events, failure, limit, |only| {
        let mut simulation = Simulation::with_settings(seed, with_only(only));
        let failure = simulation.run().err().filter(|failure| failure.id == rule)?;
        Some((simulation.externals(), failure))
    });
    Some(Minimized { before, settings: with_only(needed.clone()), needed, failure, runs })
}
