//! The released functions that run and shrink seeds with [`Options`].

use std::ops::Range;
use std::path::Path;

use super::Options;
use crate::sim::external::Externals;
use crate::sim::shrink::{Minimized, minimize};
use crate::sim::{Report, Simulation, campaign};
use crate::verdict::Failure;

/// [`campaign::run_one`] with [`Options`].
///
/// # Errors
/// The first failure.
#[deprecated(note = "use `campaign::run_one`")]
pub fn run_seed(seed: u64, options: &Options, folder: &Path) -> Result<Report, Box<Failure>> {
    campaign::run_one(seed, &options.clone().into(), folder)
}

/// [`campaign::run`] with [`Options`].
///
/// # Errors
/// The first failure.
#[deprecated(note = "use `campaign::run`")]
pub fn run_seeds(
    seeds: Range<u64>,
    threads: usize,
    options: &Options,
    folder: &Path,
    mut on_clean: impl FnMut(&Report) + Send,
) -> Result<(), Box<Failure>> {
    inspect_seeds(seeds, threads, options, folder, |report, _| on_clean(report))
}

/// [`campaign::run`] with [`Options`].
///
/// # Errors
/// The first failure.
#[deprecated(note = "use `campaign::run`")]
pub fn inspect_seeds(
    seeds: Range<u64>,
    threads: usize,
    options: &Options,
    folder: &Path,
    on_clean: impl FnMut(&Report, &Simulation) + Send,
) -> Result<(), Box<Failure>> {
    campaign::run(seeds, threads, &options.clone().into(), folder, on_clean)
}

/// [`Minimized`] with [`Options`].
#[deprecated(note = "use `Minimized`")]
pub struct Shrunk {
    /// See [`Minimized::before`].
    pub before: usize,
    /// See [`Minimized::needed`].
    pub needed: Externals,
    /// See [`Minimized::failure`].
    pub failure: Failure,
    /// See [`Minimized::settings`].
    pub options: Options,
    /// See [`Minimized::runs`].
    pub runs: usize,
}

/// [`minimize`] with [`Options`].
#[deprecated(note = "use `minimize`")]
pub fn shrink(seed: u64, options: &Options, limit: usize) -> Option<Shrunk> {
    let Minimized { before, needed, failure, settings, runs } = minimize(seed, &options.clone().into(), limit)?;
    Some(Shrunk { before, needed, failure, options: Options { only: settings.only, ..options.clone() }, runs })
}
