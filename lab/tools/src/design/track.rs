//! `lab/design/track.toml`, and the `project.toml` of each design project that this tree has.

use std::{collections::BTreeMap, path::Path};

use serde::Deserialize;

use crate::{
    error::{Error, Result},
    grade::given::Texts,
    labs::{Project, Test},
    scoring::Scoring,
    tree,
};

/// Where the design track is.
pub const DIRECTORY: &str = "lab/design/";

/// The projects and releases of the track. A handout of the guided track has none.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Track {
    /// The projects' directories.
    #[serde(default)]
    pub projects: Vec<String>,
    scoring: Option<Scoring>,
    /// In a handout, the release of each project that it lacks. The module `release` reads it.
    #[serde(default, rename = "later")]
    _later: BTreeMap<String, usize>,
    /// What is never handed out.
    #[serde(default)]
    pub withheld: Vec<String>,
    /// The releases in their order.
    #[serde(default, rename = "release")]
    pub releases: Vec<Release>,
}

/// What one release adds to the handout.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Prefixes of paths.
    pub files: Vec<String>,
    /// The limit on the size of the whole handout, with its documentation and lock files.
    #[cfg_attr(not(feature = "upkeep"), allow(dead_code))]
    pub max_lines: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProjectFile {
    id: String,
    title: String,
    seconds: u64,
    stall_seconds: Option<u64>,
    solution: Option<String>,
    #[serde(default)]
    layers: Vec<String>,
    cargo: Vec<String>,
    milestone: Vec<Milestone>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Milestone {
    title: String,
    tests: Vec<Test>,
}

impl Track {
    /// Reads the track of this tree.
    pub fn load() -> Result<Self> {
        let name = format!("{DIRECTORY}track.toml");
        if tree::root().join(&name).exists() { tree::read_toml(&name) } else { Ok(Self::default()) }
    }

    /// How its projects are scored.
    pub fn scoring(&self) -> Scoring {
        self.scoring.unwrap_or(Scoring::Harm)
    }

    /// The scoring of the tree at `root`. In a handout the `given` file counts, because the grader ignores edits.
    pub fn scoring_in(root: &Path, given: &Texts) -> Result<Scoring> {
        let name = format!("{DIRECTORY}track.toml");
        let present = tree::read_if_present(&root.join(&name))?.unwrap_or_default();
        let track = toml::from_slice::<Self>(given.get(&name).map_or(&present, |text| text.as_bytes()));
        track.map(|it| it.scoring()).map_err(|error| Error::Usage(format!("{name}: {error}")))
    }

    /// The projects that have been released into this tree.
    pub fn projects(&self) -> Result<Vec<Project>> {
        let names = self.projects.iter().map(|directory| format!("{DIRECTORY}{directory}/project.toml"));
        let released = names.filter(|name| tree::root().join(name).exists());
        let read = |name: &str| tree::read_toml::<ProjectFile>(name)?.into_project(name);
        released.map(|name| Ok(Project { scoring: self.scoring(), ..read(&name)? })).collect()
    }
}

impl ProjectFile {
    /// The project in the text of such a file.
    pub fn parse(text: &str) -> Result<Project> {
        toml::from_str::<Self>(text).map_err(|error| Error::Labs(error.to_string()))?.into_project("project.toml")
    }

    fn into_project(self, name: &str) -> Result<Project> {
        if self.solution.is_some() != self.layers.is_empty() {
            return Err(Error::Usage(format!("{name}: set exactly one of `solution` and `layers`")));
        }
        let tests = (1..).zip(self.milestone).flat_map(|(number, Milestone { title, tests })| {
            let heading = format!("Milestone {number}: {title}");
            tests.into_iter().map(move |test| Test { milestone: Some(heading.clone()), ..test })
        });
        Ok(Project {
            id: self.id,
            title: self.title,
            cargo: self.cargo,
            seconds: self.seconds,
            stall_seconds: self.stall_seconds,
            tests: tests.collect(),
            solution: self.solution,
            layers: self.layers,
            scoring: Scoring::Harm,
            ..Project::default()
        })
    }
}
