//! The notation for the seeds of a run.

use std::ops::Range;

/// Parses one seed, such as `7`, or a range that excludes its end, such as `0..50`. The range may be empty.
///
/// # Errors
/// A part is not a number.
pub fn parse(text: &str) -> Result<Range<u64>, String> {
    let number = |part: &str| part.parse::<u64>().map_err(|error| format!("{part:?} is not a seed: {error}"));
    match text.split_once("..") {
        Some((first, end)) => Ok(number(first)?..number(end)?),
        None => number(text).map(|seed| seed..seed.saturating_add(1)),
    }
}
