//! Installs a submission for a project that combines several of the student's crates, its layers.
//!
//! Invariant: before anything is compiled, each layer holds the student's code or its starter, and never the reference.

use std::{collections::BTreeMap, path::Path};

use crate::{
    design::Solution,
    error::{Error, Result},
};

/// Writes the `layers` of `submission` into the tree `copy`, which `compile` builds. A layer that is missing, is rejected
/// or does not compile gets its starter, so that the tests of the others still count. Returns a note on each such layer.
/// `refusals` has the reasons for those that are already rejected.
pub fn install(
    submission: &Path,
    layers: &[String],
    refusals: &BTreeMap<String, String>,
    copy: &Path,
    starter: impl Fn(&str) -> Result<Solution>,
    compile: impl Fn() -> Result<()>,
) -> Result<Vec<String>> {
    let install_starter = |package: &str| starter(package)?.write(&copy.join(package));
    let (mut accepted, mut notes) = (Vec::new(), Vec::new());
    let mut replace = |package: &str, reason: String| {
        notes.push(format!("{package} was replaced by its starter, so the tests that need it fail: {reason}"));
        install_starter(package)
    };
    let errors = || match compile() {
        Err(Error::DoesNotCompile { errors }) => Ok(Some(errors)),
        other => other.map(|()| None),
    };
    for package in layers {
        match refusals.get(package).cloned().map_or_else(|| Solution::accept(submission, package), Err) {
            Ok(solution) => {
                solution.write(&copy.join(package))?;
                accepted.push((package, solution));
            }
            Err(reason) => replace(package, reason)?,
        }
    }
    if errors()?.is_some() {
        // An error can be in given code that calls a layer, so its location does not identify the layer.
        accepted.iter().try_for_each(|(package, _)| install_starter(package))?;
        if let Some(errors) = errors()? {
            return Err(Error::Usage(format!("the starters do not compile; fix the grader's tree:\n{errors}")));
        }
        for (package, solution) in accepted {
            solution.write(&copy.join(package))?;
            if let Some(errors) = errors()? {
                replace(package, format!("it does not compile\n{errors}"))?;
            }
        }
    }
    Ok(notes)
}
