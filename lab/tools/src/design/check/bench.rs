//! Runs a project's graded tests on its reference solution, starter, mistakes and alternatives, in a copy of the tree.
//!
//! One build has the reference and every variant that can be switched. Each of the others rebuilds what it changes.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    harm::Claim,
    rules::{Classes, Rules},
    trial::Trial,
    variant::{Crates, Variant, Variants, reference, texts_of, with_files},
};
use crate::{
    bugs::{
        Texts,
        switch::{MISTAKE, Switched},
    },
    design::Solution,
    error::{Error, Result},
    labs::Project,
    test_project::{Outcome, Program, Run, Runner, complaint, find, limit_of, name_of, run_tests},
    verdict,
};

/// A compiled test, and its path.
type Test = (Program, String);

/// The test bench of one project.
pub struct Bench<'a> {
    runner: &'a Runner,
    project: &'a Project,
    reference: Crates,
    /// The files that each variant changes, by its name.
    edited: BTreeMap<&'a str, Texts>,
    switched: Switched,
    classes: Classes,
    /// Whether a mistake runs only the tests that its bounds need.
    quick: bool,
    /// The tests that have detected a mistake.
    pub detectors: BTreeSet<String>,
    /// The mistakes on which a test failed only by timing out, which a busy machine can also cause.
    pub timeouts: Vec<String>,
}

impl<'a> Bench<'a> {
    /// `runner` builds a copy of the tree.
    pub fn new(runner: &'a Runner, project: &'a Project, variants: &'a Variants, quick: bool) -> Result<Self> {
        let (reference, classes) = (reference(project)?, Classes::load(project)?);
        let (correct, all) = (texts_of(&reference), variants.mistakes.iter().chain(&variants.alternatives));
        let edited = all.map(|it| Ok((it.name.as_str(), it.apply(&correct)?))).collect::<Result<Vec<_>>>()?;
        let switched = Switched::new(&correct, edited.iter().map(|(name, files)| (*name, files)))?;
        let (edited, detectors, timeouts) = (edited.into_iter().collect(), BTreeSet::new(), Vec::new());
        Ok(Self { runner, project, reference, edited, switched, classes, quick, detectors, timeouts })
    }

    /// Whether a variant needs no build of its own.
    pub fn is_switched(&self, variant: &Variant) -> bool {
        self.switched.has(&variant.name)
    }

    /// The chosen tests that the reference fails, and the efficiency figures that are not its own.
    pub fn check_reference(&self, is_chosen: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let mut tests = self.build_switched("")?;
        tests.retain(|(_, path)| is_chosen(name_of(path)));
        let (run, mut problems) = (run_tests(tests, limit_of(self.project))?, Vec::new());
        for path in run.paths() {
            let output = run.output_of(path);
            problems.extend((!run.passed(path)).then(|| format!("the reference fails {path}:\n{output}")));
            problems.extend(output.lines().filter(|line| is_stale(line)).map(|line| format!("update `{line}`")));
        }
        if run.paths().next().is_some() {
            println!("the reference passes {} of {} tests", passed(&run).count(), run.paths().count());
        }
        Ok(problems)
    }

    /// The tests in which the starter earns points.
    pub fn check_starter(&self) -> Result<Vec<String>> {
        let starters = self.project.packages().map(|package| Ok((package.clone(), Solution::starter(package)?)));
        let run = run_tests(self.build(&starters.collect::<Result<_>>()?)?, self.project.limit())?;
        let score = run.score(&self.project.tests);
        println!("the starter earns {} of {} points", score.total(), score.possible());
        let credited = score.entries.iter().filter(|it| it.is_credited());
        Ok(credited.map(|it| format!("the starter passes {} or its basic run", it.test.name)).collect())
    }

    /// The tests that a correct design fails.
    pub fn check_alternative(&self, alternative: &Variant) -> Result<Vec<String>> {
        let run = run_tests(self.build_variant(alternative)?, limit_of(self.project))?;
        println!("    passes {} of {} tests", passed(&run).count(), run.paths().count());
        let failed = run.paths().filter(|path| !run.passed(path));
        Ok(failed.map(|path| format!("REJECTED by {path}:\n{}", complaint::read(run.output_of(path)).text)).collect())
    }

    /// The tests that should detect a mistake and do not, and where its score does not follow its harm.
    pub fn check_mistake(&mut self, mistake: &Variant) -> Result<Vec<String>> {
        let (rules, mut problems) = (Rules::load(self.project.suffix())?, Vec::new());
        let mut named =
            mistake.expected.breaks.iter().map(|rule| rules.test_of(rule)).collect::<Result<BTreeSet<_>>>()?;
        let all = Vec::from_iter(self.project.tests.iter().map(|test| test.name.as_str()));
        if let Some(name) = named.iter().find(|name| !all.contains(name)) {
            return Err(Error::UnknownTest((*name).to_owned()));
        }
        let claim = Claim { harm: self.classes.harm_of(mistake)?, fails_basic_run: mistake.expected.fails_basic_run };
        let mut trial = Trial::new(self.project, self.build_variant(mistake)?);
        if self.quick { trial.run_few(&named, claim) } else { trial.run_all() }?;
        if named.is_empty() {
            named.extend(all.iter().find(|name| trial.failure(name).is_some()));
            problems.extend(named.is_empty().then(|| "NOT DETECTED by any test".to_owned()));
        }
        for name in named {
            match trial.failure(name) {
                Some(outcome) => self.note_detection(mistake, name, outcome),
                None => problems.push(format!("NOT DETECTED by {name}")),
            }
        }
        let score = trial.score();
        problems.extend(claim.problems(&score));
        println!(
            "    score {} {} | {}",
            if problems.is_empty() { "ok" } else { "BAD" },
            claim.line(&score),
            mistake.what
        );
        Ok(problems)
    }

    fn note_detection(&mut self, mistake: &Variant, name: &str, Outcome { output, took, .. }: &Outcome) {
        let complaint = complaint::read(output);
        if output.contains("\nthe test timed out ") {
            println!("    {name}: ONLY A TIMEOUT, after {} s", took.as_secs());
            self.timeouts.push(format!("{} ({name})", mistake.what));
        } else if let Some(verdict) = verdict::of_campaign(&complaint.text) {
            println!("    {name}: {}, seed {}", verdict.rule, verdict.seed);
        } else {
            println!("    {name}: {}", complaint.cause);
        }
        self.detectors.insert(name.to_owned());
    }

    fn build_variant(&self, variant: &Variant) -> Result<Vec<Test>> {
        match self.is_switched(variant) {
            true => self.build_switched(&variant.name),
            false => self.build(&with_files(&self.reference, &self.edited[variant.name.as_str()])),
        }
    }

    /// The tests of the switched build, with the variant of this name or with none.
    fn build_switched(&self, name: &str) -> Result<Vec<Test>> {
        let built = self.build(&with_files(&self.reference, self.switched.files()));
        let mut tests = built.map_err(|error| self.switched.blame(error))?;
        tests.iter_mut().for_each(|(program, _)| program.variables.push((MISTAKE.to_owned(), name.to_owned())));
        Ok(tests)
    }

    fn build(&self, crates: &Crates) -> Result<Vec<Test>> {
        let copy = self.runner.folder();
        for (package, solution) in crates {
            if !Solution::read(copy, package).is_ok_and(|present| present == *solution) {
                solution.write(&copy.join(package))?;
            }
        }
        let mut tests = find(self.runner, self.project).inspect_err(Error::print_diagnostics)?;
        for (program, _) in &mut tests {
            program.variables.push(("TEST_PROGRAM".to_owned(), program.file.display().to_string()));
            program.file = copy.join("lab/tools/src/design/check/as-graded.sh");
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
