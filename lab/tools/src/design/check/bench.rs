//! Runs a project's graded tests on its reference solution, starter, mistakes and alternatives, in a copy of the tree.
//!
//! Only the crates that change are rebuilt, and a mistake that names rules runs only their tests.

use std::{collections::BTreeSet, env, path::Path};

use super::{
    rules::Rules,
    variant::{Crates, Variant, reference},
};
use crate::{
    design::Solution,
    error::{Error, Result},
    labs::Project,
    test_project::{Program, Run, Runner, complaint, find, limit_of, name_of, run_tests},
    verdict,
};

/// A compiled test, and its path.
type Test = (Program, String);

/// The test bench of one project.
pub struct Bench<'a> {
    runner: &'a Runner,
    copy: &'a Path,
    project: &'a Project,
    reference: Crates,
    /// The tests that have detected a mistake.
    pub detectors: BTreeSet<String>,
    /// The mistakes on which a test failed only by timing out, which a busy machine can also cause.
    pub timeouts: Vec<String>,
}

impl<'a> Bench<'a> {
    /// `runner` builds the tree in `copy`.
    pub fn new(runner: &'a Runner, copy: &'a Path, project: &'a Project) -> Result<Self> {
        let reference = reference(project)?;
        Ok(Self { runner, copy, project, reference, detectors: BTreeSet::new(), timeouts: Vec::new() })
    }

    /// The chosen tests that the reference fails, and the efficiency figures that are not its own.
    pub fn check_reference(&self, is_chosen: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let mut tests = self.build(&self.reference)?;
        tests.retain(|(_, path)| is_chosen(name_of(path)));
        let (run, mut problems) = (run_tests(tests, limit_of(self.project))?, Vec::new());
        for path in run.paths() {
            let output = run.output_of(path);
            problems.extend((!run.passed(path)).then(|| format!("the reference fails {path}:\n{output}")));
            problems.extend(output.lines().filter(|line| is_stale(line)).map(|line| format!("update `{line}`")));
        }
        println!("the reference passes {} of {} tests", passed(&run).count(), run.paths().count());
        Ok(problems)
    }

    /// The tests that the starter passes.
    pub fn check_starter(&self) -> Result<Vec<String>> {
        let starters = self.project.packages().map(|package| Ok((package.clone(), Solution::starter(package)?)));
        let run = run_tests(self.build(&starters.collect::<Result<_>>()?)?, self.project.limit())?;
        println!("the starter passes {} of {} tests", passed(&run).count(), run.paths().count());
        Ok(passed(&run).map(|path| format!("the starter passes {path}")).collect())
    }

    /// The tests that a correct design fails.
    pub fn check_alternative(&self, alternative: &Variant) -> Result<Vec<String>> {
        let run = run_tests(self.build(&alternative.apply(&self.reference)?)?, limit_of(self.project))?;
        println!("    passes {} of {} tests", passed(&run).count(), run.paths().count());
        let failed = run.paths().filter(|path| !run.passed(path));
        Ok(failed.map(|path| format!("REJECTED by {path}:\n{}", complaint::read(run.output_of(path)).text)).collect())
    }

    /// The tests that should detect a mistake, and do not.
    pub fn check_mistake(&mut self, mistake: &Variant) -> Result<Vec<String>> {
        let tests = self.build(&mistake.apply(&self.reference)?)?;
        if mistake.breaks.is_empty() {
            let is_detected = self.any_detects(mistake, tests)?;
            return Ok(Vec::from_iter((!is_detected).then(|| "NOT DETECTED by any test".to_owned())));
        }
        let (rules, mut problems) = (Rules::load(self.project.suffix())?, Vec::new());
        for name in mistake.breaks.iter().map(|rule| rules.test_of(rule)).collect::<Result<BTreeSet<_>>>()? {
            let test = tests.iter().find(|(_, path)| name_of(path) == name);
            if !self.detects(mistake, test.ok_or_else(|| Error::UnknownTest(name.to_owned()))?)? {
                problems.push(format!("NOT DETECTED by {name}"));
            }
        }
        Ok(problems)
    }

    /// Tries seed 0 of every test first, which detects most mistakes in a fraction of the time.
    fn any_detects(&mut self, mistake: &Variant, tests: Vec<Test>) -> Result<bool> {
        let mut first_seed = if env::var_os("SEEDS").is_none() { tests.clone() } else { Vec::new() };
        first_seed.iter_mut().for_each(|(program, _)| program.variables.push(("SEEDS".to_owned(), "0".to_owned())));
        for test in first_seed.iter().chain(&tests) {
            if self.detects(mistake, test)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn detects(&mut self, mistake: &Variant, test: &Test) -> Result<bool> {
        let (path, limit) = (&test.1, limit_of(self.project).min(10 * self.project.limit()));
        let run = run_tests(vec![test.clone()], limit)?;
        if run.passed(path) {
            return Ok(false);
        }
        let output = run.output_of(path);
        if output.contains("\nthe test timed out ") {
            println!("    {path}: ONLY A TIMEOUT, after {} s", limit.as_secs());
            self.timeouts.push(format!("{} ({path})", mistake.what));
        } else if let Some(verdict) = verdict::of_campaign(output) {
            println!("    {path}: {}, seed {}", verdict.rule, verdict.seed);
        } else {
            println!("    {path}: {}", complaint::read(output).cause);
        }
        self.detectors.insert(name_of(path).to_owned());
        Ok(true)
    }

    fn build(&self, crates: &Crates) -> Result<Vec<Test>> {
        for (package, solution) in crates {
            if !Solution::read(self.copy, package).is_ok_and(|present| present == *solution) {
                solution.write(&self.copy.join(package))?;
            }
        }
        let mut tests = find(self.runner, self.project)?;
        for (program, _) in &mut tests {
            program.variables.push(("TEST_PROGRAM".to_owned(), program.file.display().to_string()));
            program.file = self.copy.join("lab/tools/src/design/check/as-graded.sh");
        }
        Ok(tests)
    }
}

fn passed(run: &Run) -> impl Iterator<Item = &str> {
    run.paths().filter(|path| run.passed(path))
}

/// Whether this is a row of the efficiency table whose two figures differ.
fn is_stale(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    matches!(words[..], ["efficiency", .., "yours", measured, "reference", reference] if measured != reference)
}
