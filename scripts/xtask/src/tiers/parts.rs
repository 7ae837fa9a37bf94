//! `make test-all`: runs suites and parts one after another, and resumes after an interruption.
//!
//! Invariant: a run that does less than the whole says what it has left out.

use std::env;

use lab_tools::labs::Labs;

use super::{
    effort::{Effort, seed_of},
    listing,
    manifest::{CI, Part, Tiers},
    record::{Records, Run},
    run_remainder, run_tests,
};
use crate::{
    error::{Result, ToolError, at},
    tree,
};

/// The variables of `make test-all` itself. Those of make's command line would override the defaults of other targets.
const OWN_VARIABLES: [&str; 7] = ["MAKEFLAGS", "MAKELEVEL", "PARTS", "AGAIN", "SHORT", "BUDGET", "SEED"];
/// In percent. It gives the longest run that `make chaos` accepts.
const MAX_BUDGET: u64 = 800;

/// How much to run.
#[derive(clap::Args)]
pub struct Options {
    /// Run a sample, and print what it leaves out.
    #[arg(long)]
    short: bool,
    /// The size of each search, in percent of the usual one (default: 100, or 10 with `--short`).
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u64).range(1..=MAX_BUDGET))]
    budget: Option<u64>,
    /// The first seed of each search, which also selects the samples (default: it follows from the commit).
    #[arg(long)]
    seed: Option<u32>,
}

impl Options {
    /// The command that runs these parts in the same way, also on another commit.
    fn rerun(&self, parts: &[String], seed: u64) -> String {
        let short = if self.short { " SHORT=1" } else { "" };
        let budget = self.budget.map(|percent| format!(" BUDGET={percent}")).unwrap_or_default();
        format!("make test-all PARTS=\"{}\" SEED={seed}{short}{budget}", parts.join(" "))
    }
}

/// Runs the suites and parts with these names, or all. A part that has passed on this commit runs only if it is named.
pub fn test_all(names: &[String], options: &Options) -> Result<()> {
    let records = Records { root: tree::root().to_owned(), directory: tree::target().join("test-all") };
    let seed = options.seed.map_or(seed_of(&records.commit()?), u64::from);
    let projects = Labs::load()?.projects.into_iter().map(|project| project.id).collect();
    let (tiers, effort) = (Tiers::load()?, Effort::new(options.short, options.budget, seed, projects));
    let narrowing = tiers.narrowing_settings(|name| env::var(name).ok());
    let mut left_out = Vec::from_iter(narrowing.iter().map(|it| format!("every part: it inherits {it}")));
    let mut plans = Vec::new();
    for listed in tiers.chosen(names)? {
        let (part, whole_steps) = (listed.filled(&effort)?.with_environment(), listed.filled(&effort.whole())?.steps());
        if part.steps().iter().any(|step| !step.is_empty()) {
            plans.push((part, whole_steps));
        } else if names.contains(&part.name) {
            return Err(ToolError::Usage(format!("the short form leaves out {}; omit SHORT", part.name)).into());
        } else {
            left_out.push(format!("{}: all of it", part.name));
        }
    }
    let (mut failed, mut rows) = (Vec::new(), Vec::new());
    for (part, whole_steps) in &plans {
        println!("\n======== {}: {}", part.name, part.about);
        let resumes = !names.contains(&part.name) && env::var("AGAIN").as_deref() != Ok("1");
        let own = Run::new(part, [part.steps(), narrowing.clone()].concat(), whole_steps);
        let whole = Run::new(part, whole_steps.clone(), whole_steps);
        let is_within_whole = effort.is_within_whole() && narrowing.is_empty();
        let run = if resumes && is_within_whole && records.has_passed(&whole)? { whole } else { own };
        left_out.extend(differences(&run.steps, whole_steps).map(|it| format!("{}: {it}", part.name)));
        let passes = || run_part(&tiers, part).inspect_err(|error| eprintln!("error: {error}")).is_ok();
        if resumes && records.has_passed(&run)? {
            println!("it has passed on this commit; AGAIN=1 repeats it");
        } else if !records.run(&run, passes)? {
            failed.push(part.name.clone());
        }
        rows.push(run);
    }
    if !left_out.is_empty() {
        println!("\nUnlike the whole run, this one has left out or changed:\n  {}", left_out.join("\n  "));
    }
    print!("\n{}", records.table(&rows));
    if failed.is_empty() {
        return Ok(());
    }
    Err(ToolError::TestsFailed(format!("some parts failed; to rerun them: {}", options.rerun(&failed, seed))).into())
}

/// Prints the parts, one a line, the name first.
pub fn list_parts() -> Result<()> {
    for part in Tiers::load()?.parts {
        let remark = if part.whole_only { " (not in the short form)" } else { "" };
        println!("{:<19}{:<9}{}{remark}", part.name, part.suite, part.about);
    }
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
