//! The mark on code that a learner has taken from the reference, and the points that it forfeits.
//!
//! The mark is a comment inside the exercise, so it moves with the code through an upgrade and into a submission.

use std::collections::BTreeSet;

use super::tag_of;
use crate::labs::{Project, StepKind};

/// Precedes a project's tag and the name of its step.
const MARK: &str = "// Taken from the reference, for no points: ";

/// The code of an exercise with a mark for a step, such as `2C +peer::persist`.
#[cfg(feature = "full")]
pub fn marked(code: &str, step: &str) -> String {
    format!("{}{MARK}{step}\n{code}", &code[..code.len() - code.trim_start_matches(' ').len()])
}

/// Whether the code of an exercise has a mark.
pub fn is_marked(code: &str) -> bool {
    code.contains(MARK)
}

/// The steps of one project that were taken.
#[derive(Default)]
pub struct Taken {
    steps: Vec<String>,
    /// The tests that earn no points.
    forfeited: BTreeSet<String>,
}

impl Taken {
    /// Reads the marks in the code of exercises. A step forfeits its own tests, and its share of the cluster tests.
    pub fn of<'a>(project: &Project, pieces: impl Iterator<Item = &'a str>) -> Self {
        let marks = pieces.flat_map(str::lines).filter_map(|line| line.trim().strip_prefix(MARK));
        let marks = BTreeSet::from_iter(marks);
        let written = project.exercises.iter().filter(|step| !matches!(StepKind::of(step), StepKind::Checkpoint(_)));
        let is_taken = |step: &&String| marks.contains(&*format!("{} {step}", tag_of(project)));
        let steps = Vec::from_iter(written.clone().filter(is_taken).cloned());
        let clusters = Vec::from_iter(project.tests.iter().filter(|test| test.cluster));
        let share = (clusters.len() * steps.len()).div_ceil(written.count().max(1));
        let tests = steps.iter().flat_map(|step| project.tests_of(step)).chain(clusters.into_iter().take(share));
        Self { forfeited: tests.map(|test| test.name.clone()).collect(), steps }
    }

    /// Whether this step was taken.
    pub fn has(&self, step: &str) -> bool {
        self.steps.iter().any(|it| it == step)
    }

    /// Whether this test earns no points.
    pub fn forfeits(&self, test: &str) -> bool {
        self.forfeited.contains(test)
    }

    /// The explanation for a report, if anything was taken.
    pub fn note(&self) -> Option<String> {
        let (steps, tests) = (self.steps.join(", "), self.forfeited.len());
        (tests > 0).then(|| format!("taken from the reference: {steps}; tests that therefore earn no points: {tests}"))
    }
}

#[cfg(all(test, feature = "full"))]
mod tests {
    use super::*;
    use crate::labs::Labs;

    fn forfeited_points(project: &Project, steps: &[String]) -> u32 {
        let code = Vec::from_iter(steps.iter().map(|step| marked("    code()", step)));
        let taken = Taken::of(project, code.iter().map(String::as_str));
        project.tests.iter().filter(|test| taken.forfeits(&test.name)).map(|test| test.points).sum()
    }

    #[test]
    fn each_taken_step_costs_points_and_all_together_cost_all() {
        for project in Labs::load().unwrap().projects {
            let steps = project.exercises.iter().filter(|step| !step.starts_with('@'));
            let steps = Vec::from_iter(steps.map(|step| format!("{} {step}", tag_of(&project))));
            let costs = Vec::from_iter((0..=steps.len()).map(|count| forfeited_points(&project, &steps[..count])));
            assert!(costs.is_sorted_by(|before, after| before < after), "project {}: {costs:?}", project.id);
            assert_eq!((costs[0], costs[steps.len()]), (0, project.points()), "project {}", project.id);
        }
    }

    #[test]
    fn a_taken_exercise_costs_the_project_that_extends_it_nothing() {
        let labs = Labs::load().unwrap();
        assert_eq!(forfeited_points(labs.project("2c").unwrap(), &["2B peer::persist".to_owned()]), 0);
    }
}
