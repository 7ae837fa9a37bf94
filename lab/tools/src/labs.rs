//! `labs.toml`: the graded tests of the lab, by project, with their titles and points.

use std::{fs, time::Duration};

use serde::Deserialize;

use crate::{
    design::Track,
    error::{Error, Result, at},
    markers::Region,
    release,
    scoring::Scoring,
    tree::root,
};

/// The whole file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Labs {
    /// What students do not get.
    #[serde(default)]
    pub handout: Handout,
    /// In a partial handout, the ids of the projects of later releases.
    #[serde(default)]
    pub later: Vec<String>,
    /// The projects in their order.
    #[serde(rename = "project")]
    pub projects: Vec<Project>,
    /// The projects of the design track, which have files of their own.
    #[serde(skip)]
    pub design: Vec<Project>,
}

/// What `make handout` leaves out.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Handout {
    /// Files, and folders with a slash at the end: by their whole path, or by the last parts of it.
    pub files: Vec<String>,
    /// Words: in the documentation, the Makefile and `tests/tiers.toml`, paragraphs and rows of tables with one of them.
    pub words: Vec<String>,
}

/// One project of the lab.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Project {
    /// As in `1` or `2ab`; test names end in `_` and this.
    pub id: String,
    /// What the project is about.
    pub title: String,
    /// Arguments that make `cargo test` select the crate of the tests.
    pub cargo: Vec<String>,
    /// The same for the tests marked `cluster`. These run whole clusters, and get an optimised build of their own.
    #[serde(default)]
    pub cluster: Vec<String>,
    /// With `ENGINE=rocksdb`, replaces `cluster`, or `cargo` in a project without cluster tests.
    #[serde(default)]
    pub rocksdb: Vec<String>,
    /// Seconds after which a test is ended. The slowest one takes a small part of it, so that a slow machine costs nobody points.
    pub seconds: u64,
    /// Seconds after which a test is ended if it has neither finished nor advanced a simulation.
    #[serde(default)]
    pub(crate) stall_seconds: Option<u64>,
    /// Exercises of earlier projects that this one adds to, as in `2AB replication::send_append`.
    #[serde(default)]
    pub extends: Vec<String>,
    /// The page with which a student starts it.
    #[serde(default)]
    pub(crate) chapter: Option<String>,
    /// The earlier projects whose code its tests run; by default, all.
    #[serde(default)]
    pub(crate) builds_on: Option<Vec<String>>,
    /// The names of its steps, in the order of its chapter; see [`StepKind`].
    #[serde(default)]
    pub(crate) exercises: Vec<String>,
    /// The graded tests.
    pub tests: Vec<Test>,
    /// The graded tests that only earlier editions have.
    #[serde(default)]
    pub(crate) retired: Vec<Retired>,
    /// In a design project, the directory of the crate that the student writes.
    #[serde(skip)]
    pub solution: Option<String>,
    /// In a design project without a crate of its own, the directories of the other projects' crates that it combines.
    #[serde(skip)]
    pub(crate) layers: Vec<String>,
    /// In a design project, the scoring that `track.toml` selects.
    #[serde(skip)]
    pub(crate) scoring: Scoring,
}

/// One graded test.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Test {
    /// Name of the test function, without its modules.
    pub name: String,
    /// What it checks.
    pub title: String,
    /// What passing it is worth.
    pub points: u32,
    /// Whether it is in the project's `cluster` build.
    #[serde(default)]
    pub cluster: bool,
    /// The heading of its milestone, in a design project.
    #[serde(default)]
    pub milestone: Option<String>,
    /// The step after which it passes; by default, the project's last.
    #[serde(default)]
    pub(crate) after: Option<String>,
    /// The test whose points it took. That test has them in an edition without this one.
    #[serde(default)]
    pub(crate) split_from: Option<String>,
}

/// A graded test of earlier editions. There it has the points of the tests that name it in `split_from`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Retired {
    pub(crate) name: String,
    pub(crate) title: String,
    pub(crate) split_from: Option<String>,
}

/// What a step of a guided project asks for. The first character of its name tells.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum StepKind<'a> {
    /// To write this exercise.
    Exercise(&'a str),
    /// `+name`: to extend this exercise, which is already written.
    Addition(&'a str),
    /// `@name`: to pass some cluster tests, without new code.
    Checkpoint(&'a str),
}

impl<'a> StepKind<'a> {
    pub(crate) fn of(step: &'a str) -> Self {
        let marked = step.strip_prefix('+').map(Self::Addition).or(step.strip_prefix('@').map(Self::Checkpoint));
        marked.unwrap_or(Self::Exercise(step))
    }
}

/// The tests of a project that one run of cargo compiles.
#[non_exhaustive]
pub struct Stage<'a> {
    /// Arguments of `cargo test`.
    pub cargo: &'a [String],
    /// Whether these are the tests marked `cluster`.
    pub cluster: bool,
    /// The graded tests.
    pub tests: Vec<&'a Test>,
}

impl Project {
    /// The directories of the student's crates that it tests. A guided project has none.
    pub(crate) fn packages(&self) -> impl Iterator<Item = &String> {
        self.solution.iter().chain(&self.layers)
    }

    /// Whether it belongs to the design track.
    pub(crate) fn is_design(&self) -> bool {
        self.packages().next().is_some()
    }

    /// What the names of its tests end in, after an underscore.
    pub fn suffix(&self) -> &str {
        self.id.strip_prefix("design-").unwrap_or(&self.id)
    }

    /// The make target that runs its tests.
    pub fn make_target(&self) -> String {
        format!("test-{}{}", if self.is_design() { "" } else { "project" }, self.id)
    }

    /// Whether this exercise is its own, or one that it extends.
    pub fn grades(&self, tag: &str, name: &str) -> bool {
        tag.eq_ignore_ascii_case(&self.id) || self.extends.contains(&format!("{tag} {name}"))
    }

    /// Whether it grades this exercise, under any of its names.
    pub(crate) fn owns(&self, region: &Region) -> bool {
        region.names().any(|name| self.grades(&region.tag, name))
    }

    /// Whether it is a design project that has a crate of its own, and does not only test those of others.
    pub(crate) fn has_own_solution(&self) -> bool {
        self.solution.iter().any(|it| it.split('/').any(|part| part == self.suffix()))
    }

    /// Whether it has a design question.
    pub(crate) fn has_question(&self) -> bool {
        self.has_own_solution() || !self.layers.is_empty()
    }

    /// The step after which a test passes, or its milestone.
    pub(crate) fn step_of<'a>(&'a self, test: &'a Test) -> &'a str {
        test.milestone.as_ref().or(test.after.as_ref()).or(self.exercises.last()).unwrap_or(&self.title)
    }

    /// The tests of a step or a milestone. A cluster test belongs only to a checkpoint that it names.
    pub(crate) fn tests_of(&self, step: &str) -> Vec<&Test> {
        self.tests.iter().filter(|test| (!test.cluster || test.after.is_some()) && self.step_of(test) == step).collect()
    }

    /// Whether a step writes or extends this exercise.
    pub(crate) fn edits(&self, step: &str, region: &Region) -> bool {
        match StepKind::of(step) {
            StepKind::Exercise(name) => region.name == name && region.tag.eq_ignore_ascii_case(&self.id),
            StepKind::Addition(name) => region.name == name && self.owns(region),
            StepKind::Checkpoint(_) => false,
        }
    }

    /// Its stages, the one that compiles sooner first.
    pub fn stages(&self, on_rocksdb: bool) -> Vec<Stage<'_>> {
        let stage = |cargo, cluster| Stage {
            cargo,
            cluster,
            tests: self.tests.iter().filter(|test| test.cluster == cluster).collect(),
        };
        let mut stages = vec![stage(&self.cargo[..], false), stage(&self.cluster[..], true)];
        stages.retain(|stage| !stage.tests.is_empty());
        if let Some(last) = stages.last_mut().filter(|_| on_rocksdb && !self.rocksdb.is_empty()) {
            last.cargo = &self.rocksdb;
        }
        stages
    }

    /// What all its tests are worth.
    pub fn points(&self) -> u32 {
        self.tests.iter().map(|test| test.points).sum()
    }

    /// After this time a test is ended.
    pub fn limit(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

impl Labs {
    /// Reads the file at the top of the tree.
    pub fn load() -> Result<Self> {
        let path = root().join("labs.toml");
        let text = fs::read_to_string(&path).map_err(at(path))?;
        Ok(Self { design: Track::load()?.projects()?, ..Self::parse(&text)? })
    }

    /// The guided projects in the text of such a file.
    pub fn parse(text: &str) -> Result<Self> {
        toml::from_str(text).map_err(|error| Error::Labs(error.to_string()))
    }

    /// The projects of both tracks.
    pub fn all(&self) -> impl Iterator<Item = &Project> {
        self.projects.iter().chain(&self.design)
    }

    /// The project of either track with this id. Case is ignored, because the chapters write `2AA`.
    pub fn any_project(&self, id: &str) -> Result<&Project> {
        let known = || self.all().map(|project| project.id.clone()).collect();
        let missing = || match release::how_to_continue(Some(id)).filter(|_| release::is_later(id)) {
            Some(advice) => Error::Usage(format!("project {id} comes with a later release\n{advice}")),
            None => Error::UnknownProject { id: id.to_owned(), known: known() },
        };
        self.all().find(|project| project.id.eq_ignore_ascii_case(id)).ok_or_else(missing)
    }

    /// The guided projects up to this one, and itself.
    pub(crate) fn through<'a>(&'a self, project: &'a Project) -> impl Iterator<Item = &'a Project> {
        self.projects.iter().take_while(|it| it.id != project.id).chain([project])
    }

    /// The step of these projects whose name is `wanted`, or ends in it.
    pub(crate) fn step<'a>(projects: &[&'a Project], wanted: &str) -> Result<(&'a Project, &'a str)> {
        let all = Vec::from_iter(projects.iter().flat_map(|it| it.exercises.iter().map(move |step| (*it, &**step))));
        let (id, name) = wanted.split_once('/').map_or((None, wanted), |(id, name)| (Some(id), name));
        let fits = |(project, step): &&(&Project, &str)| {
            id.is_none_or(|id| project.id.eq_ignore_ascii_case(id))
                && (*step == name
                    || step.ends_with(&format!("::{}", name.trim_start_matches('+')))
                    || step.strip_prefix(['+', '@']) == Some(name))
        };
        let mut found = Vec::from_iter(all.iter().filter(fits).copied());
        if found.len() > 1 || name.starts_with('+') {
            found.retain(|(_, step)| step.starts_with('+') == name.starts_with('+'));
        }
        if let [only] = found[..] {
            return Ok(only);
        }
        let is_similar = |(_, step): &&(&Project, &str)| projects.len() == 1 || step.contains(name);
        let names = all.iter().filter(is_similar).map(|(project, step)| format!("\n  {}/{step}", project.id));
        let remedy = match String::from_iter(names) {
            names if names.is_empty() => "use the name in its `lab:begin` marker".to_owned(),
            names => format!("use one of:{names}"),
        };
        Err(Error::Usage(format!("EXERCISE={wanted} does not name one exercise; {remedy}")))
    }

    /// The project with this id, or the guided projects of a group such as `2` or `2a` that this release has.
    pub(crate) fn group(&self, id: &str) -> Result<Vec<&Project>> {
        let members = Vec::from_iter(self.projects.iter().filter(|it| is_in_group(&it.id, id)));
        if members.is_empty() { Ok(vec![self.any_project(id)?]) } else { Ok(members) }
    }

    /// The project of a graded test.
    pub fn project_of_test(&self, name: &str) -> Result<&Project> {
        let owns = |project: &&Project| project.tests.iter().any(|test| test.name == name);
        self.all().find(owns).ok_or_else(|| Error::UnknownTest(name.to_owned()))
    }

    /// The guided project with this id.
    pub fn project(&self, id: &str) -> Result<&Project> {
        self.projects.iter().find(|project| project.id == id).ok_or_else(|| Error::UnknownProject {
            id: id.to_owned(),
            known: self.projects.iter().map(|project| project.id.clone()).collect(),
        })
    }
}

/// Whether a project's id is `group`, with or without further letters.
pub(crate) fn is_in_group(id: &str, group: &str) -> bool {
    id.strip_prefix(&group.to_lowercase()).is_some_and(|rest| rest.chars().all(char::is_alphabetic))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_graded_test_carries_its_tag_and_is_listed_once() {
        let labs = Labs::load().expect("labs.toml is valid");
        let mut seen = BTreeSet::new();
        for project in labs.all() {
            assert!(seen.insert(&project.id), "project {} stands there twice", project.id);
            assert!(!project.tests.is_empty() && !project.cargo.is_empty(), "project {} is empty", project.id);
            for test in &project.tests {
                assert!(
                    test.name.ends_with(&format!("_{}", project.suffix())),
                    "{} lacks the tag {}",
                    test.name,
                    project.id
                );
                assert!(seen.insert(&test.name), "{} stands there twice", test.name);
                assert!(test.points > 0 && !test.title.is_empty(), "{} has no points or no title", test.name);
            }
        }
    }

    #[test]
    fn a_project_is_found_as_the_chapters_spell_it() {
        let labs = Labs::load().expect("labs.toml is valid");
        assert_eq!(labs.any_project("2AA").expect("2aa is a project").id, "2aa");
    }

    #[test]
    fn stages_hold_every_test_once_and_rocksdb_replaces_the_last_build() {
        for project in Labs::load().expect("labs.toml is valid").projects {
            let stages = project.stages(false);
            assert!(stages.iter().all(|stage| !stage.cargo.is_empty()), "project {} lacks `cluster`", project.id);
            assert_eq!(stages.iter().map(|stage| stage.tests.len()).sum::<usize>(), project.tests.len());
            let on_rocksdb: Vec<bool> = project.stages(true).iter().map(|it| it.cargo == project.rocksdb).collect();
            let expected: &[bool] = match project.id.as_str() {
                "1" => &[true],
                "2b" | "2c" | "3b" => &[false, true],
                _ => &[false],
            };
            assert_eq!(on_rocksdb, expected, "project {}", project.id);
        }
    }

    #[test]
    fn a_project_grades_its_own_exercises_and_those_that_it_extends() {
        let labs = Labs::load().expect("labs.toml is valid");
        let project = labs.project("2c").expect("2c is a project");
        assert!(project.grades("2C", "worker::delete_logs") && project.grades("2B", "peer::persist"));
        assert!(!project.grades("2B", "peer::handle_ready"));
    }

    #[test]
    fn a_group_has_its_projects_in_order() {
        let labs = Labs::load().unwrap();
        let ids = |id| labs.group(id).map(|group| Vec::from_iter(group.iter().map(|it| &*it.id)).join(" ")).ok();
        for (group, projects) in [("2", "2aa 2ab 2ac 2b 2c"), ("2A", "2aa 2ab 2ac"), ("4", "4a 4b 4c"), ("3b", "3b")] {
            assert_eq!(ids(group).as_deref(), Some(projects));
        }
        assert_eq!([ids(""), ids("2d")], [None, None]);
    }

    #[test]
    fn a_step_is_found_by_the_end_of_its_name_and_an_exercise_before_its_addition() {
        let labs = Labs::load().unwrap();
        let find = |group: &str, wanted| {
            let found = Labs::step(&labs.group(group).unwrap(), wanted);
            found.map_or_else(|error| error.to_string(), |(project, step)| format!("{}/{step}", project.id))
        };
        assert_eq!([find("2", "persist"), find("2", "2B/peer::persist")], ["2b/peer::persist"; 2]);
        let additions = [find("2", "+persist"), find("2c", "persist"), find("2", "2c/peer::persist")];
        assert_eq!(additions, ["2c/+peer::persist"; 3]);
        assert!(find("2", "persis").ends_with("use one of:\n  2b/peer::persist\n  2c/+peer::persist"));
        assert!(find("2b", "+persist").contains("does not name one exercise"));
    }

    #[test]
    fn a_test_leads_to_its_project() {
        let labs = Labs::load().expect("labs.toml is valid");
        assert_eq!(labs.project_of_test("basic_2b").map(|project| project.id.as_str()).ok(), Some("2b"));
        assert!(labs.project_of_test("basic_9z").is_err_and(|error| error.to_string().contains("basic_9z")));
    }

    #[test]
    fn an_unknown_project_names_those_there_are() {
        let error = Labs::load().expect("labs.toml is valid").project("9z").expect_err("there is no such project");
        assert!(error.to_string().contains("valid projects: 1,"), "{error}");
    }
}
