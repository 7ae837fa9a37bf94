//! The workflow of the handout that GitHub Classroom runs at each push: a project's points if all its tests pass.
//!
//! It runs in the student's tree, tests included. So it tells students where they stand; grades come from `make grade`.

use std::fmt::Write as _;

use crate::labs::Project;

/// Where Classroom looks for it.
pub const PATH: &str = ".github/workflows/classroom.yml";

const HEAD: &str = "\
# Runs the graded tests of each project, and reports the results to GitHub Classroom.
name: Autograding Tests
on: [push, repository_dispatch]
permissions:
  actions: read
  checks: write
  contents: read
jobs:
  run-autograding-tests:
    runs-on: ubuntu-24.04
    if: github.actor != 'github-classroom[bot]'
    steps:
      - uses: actions/checkout@v4
";

/// Its text, for the projects as they are.
pub fn workflow(projects: &[Project]) -> String {
    let (mut steps, mut results, mut runners) = (String::new(), String::new(), Vec::new());
    for project in projects {
        let (id, points) = (project.make_target().replacen("test-", "", 1), project.points());
        let _ = writeln!(steps, "      - id: {id}\n        uses: classroom-resources/autograding-command-grader@v1");
        let _ = writeln!(
            steps,
            "        with: {{ test-name: {id}, command: make test-{id}, timeout: 30, max-score: {points} }}"
        );
        let _ = writeln!(results, "          {}_RESULTS: ${{{{ steps.{id}.outputs.result }}}}", id.to_uppercase());
        runners.push(id);
    }
    let reporter = "      - uses: classroom-resources/autograding-grading-reporter@v1";
    format!("{HEAD}{steps}{reporter}\n        env:\n{results}        with:\n          runners: {}\n", runners.join(","))
}
