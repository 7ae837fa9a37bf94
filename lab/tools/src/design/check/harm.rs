//! Checks that the points of a solution with one listed mistake follow the harm of that mistake.

use crate::{
    scoring::{Cause, Charge, Class, MOST_IF_UNSAFE, Score},
    test_project::report::shortened,
};

/// The percentages that a harmless mistake keeps, and any other with which all milestones work.
const LEAST_IF_HARMLESS: u32 = 90;
const LEAST_IF_WORKING: u32 = 50;

/// What `mistakes.toml` says about a mistake.
#[derive(Clone, Copy)]
pub struct Claim {
    pub harm: Class,
    pub fails_basic_run: bool,
}

impl Claim {
    /// Whether an unsafe mistake is not yet scored as one. A feature that fails at once can hide the breach.
    pub fn lacks_breach(self, score: &Score) -> bool {
        let is_excused = self.fails_basic_run && 100 * score.total() <= MOST_IF_UNSAFE * score.possible();
        self.harm == Class::Safety && !score.is_unsafe() && !is_excused
    }

    /// The harm, the points and the causes, on one line.
    pub fn line(self, score: &Score) -> String {
        let harm = if self.harm == Class::Conformance { "none" } else { self.harm.name() };
        let causes = score.charges.iter().map(|it| format!("{}:{}", it.cause.rule, it.cause.class.name()));
        format!("harm={harm} points={}/{} causes={}", score.total(), score.possible(), Vec::from_iter(causes).join(","))
    }

    /// Where the score contradicts the claim.
    pub fn problems(self, score: &Score) -> Vec<String> {
        let mut problems = Vec::new();
        let least = match self.harm {
            Class::Conformance => LEAST_IF_HARMLESS,
            _ if self.fails_basic_run => 0,
            _ => LEAST_IF_WORKING,
        };
        if 100 * score.total() < least * score.possible() {
            let lost = Vec::from_iter(score.entries.iter().filter(|it| !it.is_credited()).map(|it| &*it.test.name));
            problems.push(format!("KEEPS LESS THAN {least}%; tests that earn nothing: {lost:?}"));
        }
        if self.lacks_breach(score) {
            problems.push("NO SAFETY CAUSE; strengthen a test, or correct `harm`".to_owned());
        }
        match (score.entries.iter().find_map(|it| Some((&it.test.name, it.basic_failure()?))), self.fails_basic_run) {
            (Some((test, failure)), false) => problems.push(format!(
                "FAILS THE BASIC RUN of {test}; simplify that run, or set `fails_basic_run`{}",
                head(failure)
            )),
            (None, true) => problems.push("FAILS NO BASIC RUN; remove `fails_basic_run`".to_owned()),
            _ => {}
        }
        for Charge { cause: Cause { rule, class, sentence, report, .. }, .. } in &score.charges {
            if *class < self.harm {
                let class = class.name();
                problems.push(format!("TOO HARMFUL: {rule}, {class}; correct the check or `harm`{}", head(report)));
            }
            if sentence.is_none() && !rule.starts_with("P-") && !["PANIC", "STEPS", "UNDECIDED"].contains(&&**rule) {
                problems.push(format!("NO RULE for {rule}; make the check name a rule with a class{}", head(report)));
            }
        }
        problems
    }
}

fn head(report: &str) -> String {
    shortened(report, 8).iter().map(|line| format!("\n        {line:.400}")).collect()
}

#[cfg(test)]
mod tests {
    use super::{Class::*, *};
    use crate::scoring::{
        Effect::Ended,
        tests::{missing, project, run, with},
    };

    #[test]
    fn each_untrue_claim_is_a_problem() {
        let (project, breach) = (project(&[60, 40]), |class| with(&[("p-1", class, Ended)]));
        let mut unnamed = breach(Liveness);
        unnamed.summary.as_mut().unwrap().causes[0].sentence = None;
        for (harm, fails_basic_run, outcome, expected) in [
            (Conformance, false, breach(Conformance), &[][..]),
            (Safety, false, breach(Safety), &[]),
            (Safety, true, missing(Liveness), &[]),
            (Conformance, false, breach(Liveness), &["KEEPS LESS THAN 90%", "TOO HARMFUL"]),
            (Liveness, false, breach(Safety), &["TOO HARMFUL"]),
            (Liveness, false, missing(Liveness), &["KEEPS LESS THAN 50%", "FAILS THE BASIC RUN"]),
            (Liveness, true, unnamed, &["FAILS NO BASIC RUN", "NO RULE"]),
            (Safety, false, breach(Liveness), &["NO SAFETY CAUSE"]),
        ] {
            let found = Claim { harm, fails_basic_run }.problems(&run(&project, 0, &[outcome]).score(&project.tests));
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(found.iter().zip(expected).all(|(problem, start)| problem.starts_with(start)), "{found:?}");
        }
    }
}
