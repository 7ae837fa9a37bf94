//! Ranks the exercises that are most likely at fault, from the failed tests and the symptoms in `lab/suspects.toml`.
//!
//! An exercise scores for its tests if they failed and few others did (the Ochiai coefficient of spectrum-based fault
//! localisation), for a violated invariant that few other exercises list, and most of all for a panic in its own code.

use std::{
    collections::BTreeMap,
    fmt::{self, Display, Formatter},
    path::Path,
};

use serde::{Deserialize, Serialize};

use super::{
    complaint::{Complaint, Tested},
    guard,
};
use crate::{
    error::Result,
    labs::Project,
    markers::{regions_in, tag_of},
    tree, verdict,
};

/// The file with the symptoms.
const FILE: &str = "lab/suspects.toml";
/// How many exercises are named.
const NAMED: usize = 3;
/// The score for a panic inside the exercise, or a stall that begins with it. The other two scores are at most 1 each.
const PANIC: f64 = 2.0;
/// The weight of an earlier project's exercise, which has presumably passed its own tests.
const EARLIER: f64 = 0.5;

/// An exercise to look at.
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Suspect {
    /// Its tag and name, as in `2B peer::persist`.
    pub exercise: String,
    /// Its file.
    pub file: String,
    /// The line of its opening marker in the student's file, if that was found.
    pub line: Option<usize>,
}

impl Suspect {
    /// Finds the line. `read` returns the text of a file in the student's tree.
    pub fn locate(&mut self, read: impl Fn(&str) -> Option<String>) {
        let mut regions = regions_in(&read(&self.file).unwrap_or_default()).into_iter();
        let region = regions.find(|region| format!("{} {}", region.tag, region.name) == self.exercise);
        self.line = region.map(|region| region.begin + 1);
    }
}

impl Display for Suspect {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:<42} {}", self.exercise, self.file)?;
        self.line.map_or(Ok(()), |line| write!(formatter, ":{line}"))
    }
}

/// The symptoms of each exercise, by file.
#[derive(Default, Deserialize)]
pub struct Symptoms(BTreeMap<String, BTreeMap<String, Vec<String>>>);

impl Symptoms {
    /// The symptoms that apply to a project. A design project has no exercises, and its handout has no such file.
    pub fn of(project: &Project, root: &Path) -> Result<Self> {
        if project.is_design() { Ok(Self::default()) } else { Self::load(root) }
    }

    fn load(root: &Path) -> Result<Self> {
        tree::read_toml(&root.join(FILE).to_string_lossy())
    }

    fn exercises(&self) -> impl Iterator<Item = (&String, &String, &Vec<String>)> {
        self.0.iter().flat_map(|(file, all)| all.iter().map(move |(exercise, symptoms)| (file, exercise, symptoms)))
    }

    /// The likeliest exercises, best first and without their lines. Tests that reached a stub are left out.
    pub fn rank(&self, project: &Project, tested: &[Tested]) -> Vec<Suspect> {
        let tested: Vec<Tested> =
            tested.iter().copied().filter(|(_, it)| !it.is_some_and(Complaint::is_stub)).collect();
        let failures: Vec<&Complaint> = tested.iter().filter_map(|(_, complaint)| *complaint).collect();
        let violated: Vec<String> = failures.iter().filter_map(|it| verdict::rule_of(&it.text)).collect();
        let weight = |exercise: &String| {
            let id = project_of(exercise);
            // Project ids sort in the order of the course. Projects 2 and 3 build on each other, as do 4A to 4C.
            let is_earlier = id < project.id && (id.starts_with('4') == project.id.starts_with('4')) && id != "1";
            match id == project.id || project.extends.contains(exercise) {
                true => Some(1.0),
                false => is_earlier.then_some(EARLIER),
            }
        };
        let candidates: Vec<_> = self.exercises().filter_map(|it| Some((it, weight(it.1)?))).collect();
        let listings = |id: &String| candidates.iter().filter(|((.., symptoms), _)| symptoms.contains(id)).count();
        // A failed cluster test is aimed at no exercise, and must not dilute the failures of those that are.
        let is_aimed = |name: &str| candidates.iter().any(|((_, it, symptoms), _)| selects(it, symptoms, name));
        let aimed_failures = tested.iter().filter(|(name, complaint)| complaint.is_some() && is_aimed(name)).count();
        let has_stalled = |test: &str| {
            tested.iter().any(|(name, it)| *name == test && it.is_some_and(|it| guard::has_stopped(&it.text)))
        };
        let stalled =
            project.exercises.iter().find(|it| project.tests_of(it).iter().any(|test| has_stalled(&test.name)));
        let stalled = stalled.map(|name| format!("{} {name}", tag_of(project)));
        let mut scores = Vec::new();
        for &((file, exercise, symptoms), weight) in &candidates {
            let own: Vec<&Tested> = tested.iter().filter(|(name, _)| selects(exercise, symptoms, name)).collect();
            let failed = own.iter().filter(|(_, complaint)| complaint.is_some()).count();
            let by_tests = failed as f64 / ((own.len() * aimed_failures).max(1) as f64).sqrt();
            let listed = violated.iter().filter(|id| symptoms.contains(id));
            let by_invariants = listed.map(|id| (listings(id) as f64).sqrt().recip()).sum::<f64>();
            let has_panicked = failures.iter().any(|it| it.exercise.as_ref() == Some(exercise));
            let by_panic = if has_panicked || stalled.as_ref() == Some(exercise) { PANIC } else { 0.0 };
            let score = weight * (by_tests + by_invariants / violated.len().max(1) as f64) + by_panic;
            if score > 0.0 {
                scores.push((score, Suspect { exercise: exercise.clone(), file: file.clone(), line: None }));
            }
        }
        scores.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        scores.into_iter().take(NAMED).map(|(_, suspect)| suspect).collect()
    }
}

fn project_of(exercise: &str) -> String {
    exercise.split(' ').next().unwrap_or_default().to_lowercase()
}

/// Whether one of an exercise's symptoms selects a test.
fn selects(exercise: &str, symptoms: &[String], test: &str) -> bool {
    let tag = test.rsplit('_').next().unwrap_or_default();
    let applies = |symptom: &String| project_of(exercise) == tag || symptom.ends_with(&format!("_{tag}"));
    symptoms.iter().any(|symptom| test.contains(symptom) && applies(symptom))
}

/// The lines that name the suspects, if there are any.
pub fn describe(suspects: &[Suspect]) -> Vec<String> {
    let heading = suspects.first().map(|_| "exercises to check first (a guess from the failed tests):".to_owned());
    heading.into_iter().chain(suspects.iter().map(|suspect| format!("  {suspect}"))).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use std::collections::BTreeSet;

    use super::*;
    use crate::{labs::Labs, markers::Markers, test_project::complaint::read};

    #[test]
    fn the_file_lists_exactly_the_exercises_and_every_symptom_exists() {
        let (labs, symptoms) =
            (Labs::load().unwrap(), Symptoms::load(tree::root()).unwrap_or_else(|error| panic!("{error}")));
        let markers = Markers::load(&labs).unwrap();
        let marked = markers.names().zip(markers.files()).flat_map(|(name, file)| {
            file.regions
                .iter()
                .filter(|it| it.is_exercise())
                .map(move |region| format!("{name}: {} {}", region.tag, region.name))
        });
        let marked: BTreeSet<String> = marked.collect();
        let listed: BTreeSet<String> = symptoms.exercises().map(|(file, name, _)| format!("{file}: {name}")).collect();
        let mut problems: Vec<String> = marked.difference(&listed).map(|it| format!("add {it}")).collect();
        problems.extend(listed.difference(&marked).map(|it| format!("remove {it}")));

        let invariants = fs::read_to_string(tree::root().join("docs/reference/invariants.md")).unwrap();
        for (_, exercise, symptoms) in symptoms.exercises() {
            for symptom in symptoms {
                let mut tests = labs.projects.iter().flat_map(|project| &project.tests);
                let is_test = tests.any(|test| selects(exercise, std::slice::from_ref(symptom), &test.name));
                if !is_test && !invariants.contains(&format!("\n| {symptom} ")) {
                    problems.push(format!("{exercise}: `{symptom}` is neither an invariant nor in a test's name"));
                }
            }
        }
        assert!(problems.is_empty(), "{FILE} is out of date:\n{}", problems.join("\n"));
    }

    fn rank(failed: &[(&str, Complaint)]) -> Vec<String> {
        let symptoms: Symptoms = toml::from_str(
            r#"["a.rs"]
            "2AA vote" = ["R-ELECT", "one"]
            "2B broad" = ["one", "two", "three"]
            "2B narrow" = ["one"]
            "2B persist" = ["R-PROMISE"]
            "2C later" = ["R-ELECT", "R-PROMISE"]"#,
        )
        .unwrap();
        let complaint = |name| failed.iter().find(|(failed, _)| *failed == name).map(|(_, complaint)| complaint);
        let tested = ["one_2b", "two_2b", "three_2b", "unlisted_2b"].map(|name| (name, complaint(name)));
        let suspects = symptoms.rank(Labs::load().unwrap().project("2b").unwrap(), &tested);
        suspects.into_iter().map(|suspect| suspect.exercise).collect()
    }

    #[test]
    fn a_stall_points_to_the_exercise_that_its_test_adds() {
        let stall = read("the test timed out after 10 s without progress; check for an infinite loop or a deadlock");
        let (labs, symptoms) = (Labs::load().unwrap(), Symptoms::load(tree::root()).unwrap());
        let suspects = symptoms.rank(labs.project("1").unwrap(), &[("raw_ttl_1", Some(&stall))]);
        assert_eq!(suspects[0].exercise, "1 raw::scan_region");
    }

    #[test]
    fn passing_tests_count_against_an_exercise() {
        assert_eq!(rank(&[("one_2b", read("x"))]), ["2B narrow", "2B broad"]);
        let all = ["one_2b", "two_2b", "three_2b"].map(|name| (name, read("x")));
        assert_eq!(rank(&all), ["2B broad", "2B narrow"]);
    }

    #[test]
    fn an_invariant_points_to_earlier_projects_only_in_the_students_own_tree() {
        let violated =
            |id: &str| [("unlisted_2b", read(&format!("FAIL unlisted_2b  seed 0  step 1  {id}  (safety)\n")))];
        assert_eq!(rank(&violated("R-PROMISE")), ["2B persist"]);
        assert_eq!(rank(&violated("R-ELECT")), ["2AA vote"]);
    }

    #[test]
    fn a_panic_in_an_exercise_ranks_it_first_unless_it_is_a_stub() {
        let panic = |message| [("one_2b", Complaint { exercise: Some("2B persist".to_owned()), ..read(message) })];
        assert_eq!(rank(&panic("index out of bounds")), ["2B persist", "2B narrow", "2B broad"]);
        assert!(rank(&panic("not yet implemented: 2B: persist")).is_empty());
    }

    #[test]
    fn a_suspect_has_the_line_of_its_marker() {
        let mut suspect = Suspect { exercise: "2B b".to_owned(), file: "a.rs".to_owned(), line: None };
        suspect.locate(|_| Some("use x;\n\n// lab:begin 2B b hint=\"h\"\ncode();\n// lab:end\n".to_owned()));
        assert!(suspect.to_string().ends_with(" a.rs:3"), "{suspect}");
    }
}
