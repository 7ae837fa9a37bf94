//! `make test-all`: runs suites and parts one after another, and resumes after an interruption.
//!
//! Invariant: a run that does less than the whole says what it has left out.

use std::env;

use lab_tools::labs::Labs;

use super::{
    effort::Effort,
    listing,
    manifest::{CI, Part, Tiers},
    record::Records,
    run_remainder, run_tests,
};
use crate::{
    error::{Result, ToolError, at},
    tree,
};

/// The variables of `make test-all` itself. Those of make's command line would override the defaults of other targets.
const OWN_VARIABLES: [&str; 6] = ["MAKEFLAGS", "MAKELEVEL", "PARTS", "AGAIN", "SHORT", "BUDGET"];

/// Runs the suites and parts with these names, or all. A part that has passed on this commit runs only if it is named.
pub fn test_all(names: &[String], is_short: bool, budget: Option<u64>) -> Result<()> {
    let records = Records { root: tree::root().to_owned(), directory: tree::target().join("test-all") };
    let projects = Labs::load()?.projects.into_iter().map(|project| project.id).collect();
    let effort = Effort::new(is_short, budget, &records.commit()?, projects);
    let (tiers, whole) = (Tiers::load()?, effort.whole());
    let (mut failed, mut left_out) = (Vec::new(), Vec::new());
    let chosen = tiers.chosen(names)?;
    for listed in &chosen {
        let (part, whole_steps) = (listed.filled(&effort)?, listed.filled(&whole)?.steps());
        let steps = part.steps();
        if steps.iter().all(String::is_empty) {
            left_out.push(format!("{}: all of it", part.name));
            continue;
        }
        println!("\n======== {}: {}", part.name, part.about);
        let resumes = !names.contains(&part.name) && env::var("AGAIN").as_deref() != Ok("1");
        let has_passed_whole = resumes && effort.is_within_whole() && records.has_passed(&part.name, &whole_steps)?;
        if !has_passed_whole {
            left_out.extend(differences(&steps, &whole_steps).map(|it| format!("{}: {it}", part.name)));
        }
        let passes = || run_part(&tiers, &part).inspect_err(|error| eprintln!("error: {error}")).is_ok();
        if has_passed_whole || resumes && records.has_passed(&part.name, &steps)? {
            println!("it has passed on this commit; AGAIN=1 repeats it");
        } else if !records.run(&part.name, &steps, steps == whole_steps, passes)? {
            failed.push(listed.name.as_str());
        }
    }
    if !left_out.is_empty() {
        println!("\nUnlike the whole run, this one has left out or changed:\n  {}", left_out.join("\n  "));
    }
    print!("\n{}", records.table(&chosen));
    if failed.is_empty() {
        return Ok(());
    }
    let (short, budget) = (if is_short { " SHORT=1" } else { "" }, budget.map(|it| format!(" BUDGET={it}")));
    let command = format!("make test-all PARTS=\"{}\"{short}{}", failed.join(" "), budget.unwrap_or_default());
    Err(ToolError::TestsFailed(format!("some parts failed; to rerun them: {command}")).into())
}

/// Prints the parts, one a line, the name first.
pub fn list_parts() -> Result<()> {
    Tiers::load()?.parts.iter().for_each(|part| println!("{:<19}{:<9}{}", part.name, part.suite, part.about));
    Ok(())
}

/// A line for each step that is not that of the whole run.
fn differences<'a>(steps: &'a [String], whole: &'a [String]) -> impl Iterator<Item = String> + 'a {
    steps.iter().zip(whole).filter(|(step, whole)| step != whole).map(|(step, whole)| match step.is_empty() {
        true => format!("`{whole}`"),
        false => format!("`{step}` in place of `{}`", whole.trim_end()),
    })
}

fn run_part(tiers: &Tiers, part: &Part) -> Result<()> {
    for line in part.run.iter().filter(|line| !line.is_empty()) {
        println!("==> {line}");
        let mut shell = tree::command("bash");
        shell.current_dir(tree::root()).args(["-euo", "pipefail", "-c", line]);
        for variable in OWN_VARIABLES {
            shell.env_remove(variable);
        }
        if !shell.status().map_err(at("bash"))?.success() {
            return Err(ToolError::TestsFailed(format!("`{line}` failed")).into());
        }
    }
    if part.name == CI {
        return run_remainder(tiers);
    }
    let Some(selection) = &part.tests else { return Ok(()) };
    let variables = String::from_iter(selection.env.iter().map(|(name, value)| format!("{name}={value} ")));
    println!("==> {variables}cargo test {}", selection.cargo.join(" "));
    run_tests(selection, listing::build(&selection.cargo)?, |label| part.selects(label))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_that_differs_from_the_whole_run_is_named() {
        let [steps, whole] = [["a", "", "c 1"], ["a", "b", "c 10"]].map(|it| it.map(str::to_owned));
        assert_eq!(Vec::from_iter(differences(&steps, &whole)), ["`b`", "`c 1` in place of `c 10`"]);
    }
}
