//! Counts the verdicts of one project, and decides whether its tests are strong enough.

use std::collections::BTreeMap;

use super::{Case, equivalent::Kind, verdicts::Verdict};

/// The lowest adjusted score that passes, in percent.
const REQUIRED: usize = 95;

/// The head of the table whose rows [`Score::row`] returns.
pub const HEAD: &str = "| Project | Generated | Not compiling | Equivalent | Other design | Killed | Survived | Raw | Adjusted |\n\
                        |---|---|---|---|---|---|---|---|---|";

/// The mutants of a project, by outcome.
#[derive(Default)]
pub struct Score<'a> {
    not_compiling: usize,
    equivalent: usize,
    design: usize,
    killed: usize,
    /// The mutants that are neither killed nor listed.
    pub survivors: Vec<&'a Case>,
    /// The listed mutants that a test kills or the compiler rejects, in words.
    wrongly_listed: Vec<String>,
}

impl<'a> Score<'a> {
    /// Counts mutants with their verdicts.
    pub fn of(cases: impl Iterator<Item = (&'a Case, Verdict)>, listed: &BTreeMap<usize, Kind>) -> Self {
        let mut score = Self::default();
        for (case, verdict) in cases {
            let kind = listed.get(&case.id);
            let objection = match &verdict {
                Verdict::NotCompiling => Some("it does not compile".to_owned()),
                Verdict::KilledBy(test) => Some(format!("{test} kills it")),
                Verdict::Survived => None,
            };
            if let (Some(_), Some(objection)) = (kind, objection) {
                score
                    .wrongly_listed
                    .push(format!("{}: {} is listed, but {objection}", case.exercise, case.mutant.change));
            }
            match (verdict, kind) {
                (Verdict::NotCompiling, _) => score.not_compiling += 1,
                (Verdict::KilledBy(_), _) => score.killed += 1,
                (Verdict::Survived, Some(Kind::Equivalent)) => score.equivalent += 1,
                (Verdict::Survived, Some(Kind::Design)) => score.design += 1,
                (Verdict::Survived, None) => score.survivors.push(case),
            }
        }
        score
    }

    /// The project's row in the table of scores.
    pub fn row(&self, tag: &str) -> String {
        let Self { not_compiling, equivalent, design, killed, .. } = self;
        let survived = self.survivors.len();
        let compiling = equivalent + design + killed + survived;
        let percent = |total: usize| format!("{:.1} %", 100.0 * *killed as f64 / total.max(1) as f64);
        let (generated, raw, adjusted) = (not_compiling + compiling, percent(compiling), percent(killed + survived));
        format!(
            "| {tag} | {generated} | {not_compiling} | {equivalent} | {design} | {killed} | {survived} | {raw} | {adjusted} |"
        )
    }

    /// Why the project fails the check; empty if it passes. `list` names its file of equivalent mutants.
    pub fn problems(&self, tag: &str, list: &str) -> Vec<String> {
        let stale = self.wrongly_listed.iter().map(|what| format!("{what}; remove it from {list}, or fix the test"));
        let is_low = self.killed * 100 < (self.killed + self.survivors.len()) * REQUIRED;
        let low = is_low.then(|| format!("project {tag} scores below {REQUIRED} %; add tests that kill its survivors"));
        stale.chain(low).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::cases, *};

    #[test]
    fn listed_mutants_count_only_in_the_raw_score_and_must_survive() {
        let cases = cases(&"a();\n".repeat(23));
        let verdict = |case: &Case| match case.id {
            0 => Verdict::NotCompiling,
            1..=3 => Verdict::Survived,
            _ => Verdict::KilledBy("t_1".to_owned()),
        };
        let score = |listed: &[(usize, Kind)]| {
            Score::of(cases.iter().map(|case| (case, verdict(case))), &listed.iter().copied().collect())
        };
        let passing = score(&[(1, Kind::Equivalent), (2, Kind::Design)]);
        assert_eq!(passing.row("1"), "| 1 | 23 | 1 | 1 | 1 | 19 | 1 | 86.4 % | 95.0 % |");
        assert_eq!(passing.problems("1", "list"), [""; 0]);
        let problems = score(&[(1, Kind::Equivalent), (4, Kind::Design)]).problems("1", "list");
        assert!(problems[0].contains("t_1 kills it") && problems[1].contains("below 95 %"), "{problems:?}");
    }
}
