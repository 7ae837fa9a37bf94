//! What the checks have found with one bug, and whether that counts as its detection.
//!
//! Invariant: a bug is detected only by a test that it names, or by an invariant that it lists.

use super::{
    catalogue::Mutant,
    checks::{Check, Failure, Findings},
};

/// The head of the table whose rows are [`Trial::row`].
pub const HEAD: &str = "| bug | detected by | simulation | failing tests |\n|---|---|---|---|";

pub struct Trial<'a> {
    pub mutant: &'a Mutant,
    /// The failures of the tests that the bug names.
    named: Vec<Failure>,
    /// The failures of its simulation and of the graded tests.
    others: Vec<Failure>,
    pub was_simulated: bool,
    /// Why the run has proved nothing.
    pub invalid: Option<String>,
}

impl<'a> Trial<'a> {
    pub fn new(mutant: &'a Mutant) -> Self {
        Self { mutant, named: Vec::new(), others: Vec::new(), was_simulated: false, invalid: None }
    }

    /// Adds the findings of a test that the bug names.
    pub fn add_named(&mut self, findings: Findings) {
        self.named.extend(findings.map_err(|reason| self.invalid = Some(reason)).unwrap_or_default());
    }

    /// Adds the findings of another check.
    pub fn add(&mut self, findings: Findings) {
        self.others.extend(findings.map_err(|reason| self.invalid = Some(reason)).unwrap_or_default());
    }

    pub fn failures(&self) -> impl Iterator<Item = &Failure> {
        self.others.iter().chain(&self.named)
    }

    /// The invariant or the test that has detected the bug, or else the reason why none has.
    pub fn verdict(&self) -> Result<String, String> {
        if let Some(reason) = &self.invalid {
            return Err(format!("INVALID: {reason}"));
        }
        let (rules, reported) = (&self.mutant.rules, || self.failures().filter_map(|it| it.rule.as_ref()));
        let listed = reported().find(|rule| rules.contains(rule)).cloned();
        let first_test = self.named.iter().map(|failure| &failure.check).min();
        listed.or(first_test.map(Check::to_string)).ok_or_else(|| match reported().next() {
            _ if rules.is_empty() => "SURVIVED: none of its tests failed".to_owned(),
            Some(other) => format!("SURVIVED: expected {}, got {other}", rules.join(" or ")),
            None => format!("SURVIVED: expected {}, but no invariant failed", rules.join(" or ")),
        })
    }

    pub fn row(&self) -> String {
        let mut simulation = match self.was_simulated {
            true => format!("no failure in seeds {}", self.mutant.seeds),
            false => "not run".to_owned(),
        };
        let mut tests = Vec::new();
        for Failure { check, rule } in self.failures() {
            match (check, rule) {
                (Check::Seed { .. }, rule) => {
                    simulation = format!("{} at {check}", rule.as_deref().unwrap_or_default())
                }
                (Check::Test { .. }, Some(rule)) => tests.push(format!("{check} ({rule})")),
                (Check::Test { .. }, None) => tests.push(check.to_string()),
            }
        }
        tests.sort();
        let verdict = self.verdict().unwrap_or_else(|reason| reason);
        format!("| {} | {verdict} | {simulation} | {} |", self.mutant.name, tests.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_named_test_or_a_listed_invariant_detects_a_bug() {
        let mutant = Mutant::of_broken_promise("bug R-ELECT R-COMMIT").unwrap();
        let failing = |rule: Option<&str>| {
            let check = Check::Test { program: "a/b".to_owned(), path: "c::d".to_owned() };
            Ok(vec![Failure { check, rule: rule.map(str::to_owned) }])
        };
        let verdict = |named, other| {
            let mut trial = Trial::new(&mutant);
            trial.add_named(named);
            trial.add(other);
            trial.verdict()
        };
        let passing = || Ok(Vec::new());
        assert_eq!(verdict(failing(None), passing()).unwrap(), "test d");
        assert_eq!(verdict(passing(), failing(Some("R-COMMIT"))).unwrap(), "R-COMMIT");
        assert!(verdict(passing(), failing(Some("R-READ"))).unwrap_err().ends_with("R-COMMIT, got R-READ"));
        assert!(verdict(passing(), failing(None)).unwrap_err().starts_with("SURVIVED"));
        assert_eq!(verdict(failing(None), Err("it crashed".to_owned())).unwrap_err(), "INVALID: it crashed");
    }
}
