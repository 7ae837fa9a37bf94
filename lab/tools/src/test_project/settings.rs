//! Checks `SEEDS`, `DRIVER`, `ENGINE` and `GIVEN` before anything is compiled.
//!
//! The cluster tests read these variables themselves (`test-raftstore/src/cluster/setup.rs`). There a typo would fail every
//! test, and look like a bug in the student's code.

use std::env;

use crate::{
    error::{Error, Result},
    labs::Project,
    release::single_quoted,
};

/// Fails if one of the variables has a value that no test accepts.
pub fn check() -> Result<()> {
    for name in ["SEEDS", "DRIVER", "ENGINE"] {
        let Some(value) = env::var_os(name).map(|value| value.to_string_lossy().into_owned()) else { continue };
        if let Some(expected) = expected_instead(name, &value) {
            return Err(Error::TestsFailed(format!("{name}={value} is not valid; use {expected}")));
        }
    }
    Ok(())
}

/// The value of `GIVEN`, if it replaces some of the student's layers in this project.
pub fn given_layers(project: &Project) -> Result<Option<String>> {
    let layers: Vec<&str> = project.layers.iter().filter_map(|package| package.rsplit('/').nth(1)).collect();
    match env::var("GIVEN").ok().filter(|value| !value.is_empty() && !layers.is_empty()) {
        Some(value) if value.to_lowercase().split([',', ' ']).any(|it| !it.is_empty() && !layers.contains(&it)) => {
            Err(Error::Usage(format!("GIVEN={value} is not valid; use some or all of {}", layers.join(","))))
        }
        given => Ok(given),
    }
}

/// Whether cluster tests run in the simulator.
pub fn are_simulated() -> bool {
    let is_default = |name, default: &str| env::var_os(name).is_none_or(|value| value == default);
    is_default("DRIVER", "sim") && is_default("ENGINE", "mem")
}

/// Whether they also start from seed 0.
pub fn are_default() -> bool {
    env::var_os("SEEDS").is_none() && are_simulated()
}

/// Whether the tests run as the grader runs them, on the student's whole solution.
pub fn are_graded() -> bool {
    let is_unset = |name| env::var_os(name).is_none_or(|value| value.is_empty());
    let is_own_program = env::var_os("PROGRAM") == env::var_os("DEFAULT_PROGRAM");
    are_default() && is_own_program && ["GIVEN", "ONLY", "CALL_TIMEOUT"].into_iter().all(is_unset)
}

/// The line of a report that reruns a test on the same program and layers.
pub(super) fn rerun_line(test: &str) -> String {
    format!("  rerun: make replay-test TEST={test}{}", solution_arguments(|name| env::var(name).unwrap_or_default()))
}

fn solution_arguments(value_of: impl Fn(&str) -> String) -> String {
    let defaults = [("PROGRAM", value_of("DEFAULT_PROGRAM")), ("GIVEN", String::new())];
    let changed = defaults.into_iter().filter(|(name, default)| value_of(name) != *default);
    changed.map(|(name, _)| format!(" {name}={}", single_quoted(&value_of(name)))).collect()
}

fn expected_instead(name: &str, value: &str) -> Option<&'static str> {
    let (is_valid, expected) = match name {
        "DRIVER" => (["sim", "threads"].contains(&value), "sim or threads"),
        "ENGINE" => (["mem", "rocksdb"].contains(&value), "mem or rocksdb"),
        _ => (are_seeds(value), "one seed such as 7, or a range such as 0..50, whose end is excluded"),
    };
    (!is_valid).then_some(expected)
}

fn are_seeds(text: &str) -> bool {
    match text.split_once("..") {
        Some((first, end)) => matches!((first.parse::<u64>(), end.parse()), (Ok(first), Ok(end)) if first < end),
        None => text.parse::<u64>().is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rerun_names_the_solution_unless_it_is_the_default() {
        let with = |set: &[&str]| solution_arguments(|name| if set.contains(&name) { "it's" } else { "" }.to_owned());
        assert_eq!(with(&["PROGRAM", "GIVEN"]), r" PROGRAM='it'\''s' GIVEN='it'\''s'");
        assert_eq!([with(&[]), with(&["PROGRAM", "DEFAULT_PROGRAM"])], ["", ""]);
    }

    #[test]
    fn typos_are_rejected_and_valid_values_are_not() {
        for (name, value) in [("SEEDS", "7"), ("SEEDS", "0..50"), ("DRIVER", "threads"), ("ENGINE", "rocksdb")] {
            assert_eq!(expected_instead(name, value), None, "{name}={value}");
        }
        for (name, value) in
            [("SEEDS", "abc"), ("SEEDS", "5..5"), ("SEEDS", "0.."), ("DRIVER", "thread"), ("ENGINE", "")]
        {
            assert!(expected_instead(name, value).is_some(), "{name}={value}");
        }
    }
}
