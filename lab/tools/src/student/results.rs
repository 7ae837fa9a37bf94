//! The last outcome of each graded test, in `.progress`, and whether the code has changed since.
//!
//! The results are a cache: a file that is missing or damaged means that no test has run.

use std::{collections::BTreeMap, fs, path::PathBuf, process};

use serde::{Deserialize, Serialize};

use super::Lab;
use crate::{
    error::at,
    grade::given,
    labs::{Project, Test},
    markers::{Marked, Region, regions_in, tag_of, taken::Taken},
    scoring::{self, Score, Summary},
    stamp,
    test_project::Outcome,
    tree,
};

/// Outside `target`, so that it outlives `cargo clean`.
const DIRECTORY: &str = ".progress";
/// Precedes the digest of code on which no test could run.
const VOID: &str = "void ";

/// The results of one project.
pub struct Results {
    file: PathBuf,
    /// The digest of the code when the results were loaded.
    code: String,
    tests: BTreeMap<String, Entry>,
    taken: Taken,
}

#[derive(Default, Deserialize, Serialize)]
struct Entry {
    passed: bool,
    /// The digest of the code that was tested.
    code: String,
    /// The unwritten exercise that the test reached, as in `2AB: log::maybe_append`.
    stub: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<Summary>,
}

impl Results {
    /// Reads them. Call this before compiling, so that an edit during the run makes its outcomes stale.
    pub fn load(lab: &Lab, project: &Project) -> Self {
        let file = lab.root.join(DIRECTORY).join(format!("{}.json", project.id));
        let tests = fs::read(&file).ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
        Self { file, code: digest(lab, project), tests, taken: lab.taken(project) }
    }

    /// Saves the outcome of a test.
    pub fn record(&mut self, name: &str, Outcome { passed, output, summary, .. }: &Outcome) {
        let stub = output.split_once("not yet implemented: ").map(|(_, rest)| rest.split_whitespace().take(2));
        let stub = stub.map(|words| Vec::from_iter(words).join(" "));
        let summary = summary.as_ref().map(Summary::without_text);
        self.tests.insert(name.to_owned(), Entry { passed: *passed, code: self.code.clone(), stub, summary });
        self.save();
    }

    /// Notes that this code is rejected or does not compile. The outcomes stay, because they say which step is next.
    pub fn void(&mut self) {
        if self.tests.is_empty() {
            // No test has this name, so the entry only carries the mark.
            self.tests.insert(String::new(), Entry::default());
        }
        self.tests.values_mut().for_each(|entry| entry.code = format!("{VOID}{}", self.code));
        self.save();
    }

    /// Whether the last run ended that way, and the code has not changed since.
    pub fn is_void(&self) -> bool {
        !self.tests.is_empty() && self.tests.values().all(|it| it.code.strip_prefix(VOID) == Some(&self.code))
    }

    fn save(&self) {
        let json = serde_json::to_vec(&self.tests).expect("invariant: strings can be serialised");
        let partial = self.file.with_extension(process::id().to_string());
        let saved = tree::write(&self.file.with_file_name(".gitignore"), "*\n")
            .and_then(|()| tree::write(&partial, &json))
            .and_then(|()| fs::rename(&partial, &self.file).map_err(at(&self.file)));
        if let Err(error) = saved {
            eprintln!("warning: `make progress` will lack this result: {error}");
        }
    }

    /// Whether a test passed when it last ran; `None` if it never did.
    pub fn passed(&self, test: &Test) -> Option<bool> {
        self.tests.get(&test.name).map(|entry| entry.passed)
    }

    /// Whether the code has changed since one of the project's tests last ran.
    pub fn is_stale(&self, project: &Project) -> bool {
        project.tests.iter().filter_map(|test| self.tests.get(&test.name)).any(|entry| entry.code != self.code)
    }

    /// Whether a test stopped at the stub of this exercise.
    pub fn has_reached(&self, test: &Test, stub: &Region) -> bool {
        self.tests.get(&test.name).is_some_and(|entry| entry.stub == Some(format!("{}: {}", stub.tag, stub.name)))
    }

    /// The score of the last outcomes.
    pub fn score<'a>(&'a self, project: &'a Project) -> Score<'a> {
        Score::new(project.tests.iter().map(|test| {
            let last = self.tests.get(&test.name).filter(|_| !self.is_void());
            let summary = last.and_then(|it| it.summary.as_ref());
            scoring::Entry { test, passed: last.is_some_and(|it| it.passed), summary }
        }))
    }

    /// Its total, without what taken exercises forfeit.
    pub fn points(&self, project: &Project) -> u32 {
        self.score(project).without(&self.taken).total()
    }

    /// Whether the outcomes are worth every point, even if some are forfeited.
    pub fn is_done(&self, project: &Project) -> bool {
        self.score(project).total() == project.points()
    }
}

/// A digest of the release, and of the student's code that a project runs. Work on other projects does not change it.
fn digest(lab: &Lab, project: &Project) -> String {
    let pack = fs::read(lab.root.join(given::FILE)).unwrap_or_default();
    // A zlib stream ends with the checksum of its contents.
    let mut code = format!("{:?} {:?}", pack.last_chunk::<4>(), lab.solution(project));
    let is_used =
        |it: &&Project| it.id == project.id || project.builds_on.as_ref().is_none_or(|ids| ids.contains(&it.id));
    let due = Vec::from_iter(lab.labs.through(project).filter(is_used).map(tag_of));
    let with_exercises = lab.markers.iter().filter(|(_, file)| file.regions.iter().any(|it| due.contains(&it.tag)));
    let crates = Vec::from_iter(with_exercises.filter_map(|(name, _)| name.split_inclusive("/src/").next()));
    for (name, given) in lab.markers.iter().filter(|(name, _)| crates.iter().any(|it| name.starts_with(it))) {
        let text = lab.read(name);
        let without_later =
            |file: &Marked| file.with(|it| (it.is_exercise() && !due.contains(&it.tag)).then(String::new));
        if text != given.text {
            let text = without_later(&Marked { regions: regions_in(&text), text });
            code.extend((text != without_later(given)).then(|| format!("{name}\n{text}")));
        }
    }
    stamp::digest(code.as_bytes())
}
