//! `make grade` and `make grade-class`: puts a student's code into a copy of this tree, and runs its tests in the sandbox.
//!
//! A guided project takes only its exercises and the helper blocks from the submission, and has our solution of all other
//! projects. A design project takes the source files of the student's crate. So a mistake costs only its own project's
//! points, and no other change by a student has any effect. The simulator's tests follow from their seeds, so a
//! submission gets the same result on any machine.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{
    sheet::{self, Graded, Mark, Sheet},
    submission::{self, Submission},
};
use crate::{
    design::{self, Solution},
    error::{Error, Result, at},
    labs::{Labs, Project, Test},
    markers::{Markers, Region, tag_of},
    test_project::{Runner, graded},
    tree,
};

/// The marks of a project, or why its tests did not run.
type Verdict = std::result::Result<Graded, String>;

/// Where submissions are graded.
struct Desk {
    labs: Labs,
    markers: Markers,
    copy: tree::Scratch,
    /// Projects to grade; if there is none, all that a student has begun.
    ids: Vec<String>,
}

/// Grades the submission in a folder, and writes `grade.json` and `report.txt` into `out`.
pub fn one(submission: &Path, ids: Vec<String>, out: &Path) -> Result<()> {
    let sheet = Desk::new(ids)?.grade(submission, out)?;
    print!("{sheet}");
    Ok(())
}

/// Grades each folder in a folder, and writes a folder for each into `out`, and a table. Who has a sheet already keeps it.
pub fn class(submissions: &Path, ids: Vec<String>, out: &Path) -> Result<()> {
    let desk = Desk::new(ids)?;
    let entries = fs::read_dir(submissions).map_err(at(submissions))?;
    let mut folders: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
    folders.sort();
    let mut class = Vec::new();
    for folder in folders {
        let sheets = out.join(folder.file_name().unwrap_or_default());
        let path = sheets.join("grade.json");
        let sheet = match fs::read_to_string(&path) {
            Ok(text) => {
                serde_json::from_str(&text).map_err(|error| Error::Sheet { path, reason: error.to_string() })?
            }
            Err(_) => desk.grade(&folder, &sheets)?,
        };
        println!("{}: {} of {} points", sheet.student, sheet.points, sheet.possible);
        class.push(sheet);
    }
    let ids: Vec<&str> = desk.labs.all().map(|project| &*project.id).collect();
    let file = out.join("class.csv");
    fs::write(&file, sheet::table(&class, &ids)).map_err(at(file))
}

impl Desk {
    fn new(ids: Vec<String>) -> Result<Self> {
        let labs = Labs::load()?;
        ids.iter().try_for_each(|id| labs.any_project(id).map(drop))?;
        let markers = Markers::load(&labs)?;
        Ok(Self { labs, markers, copy: tree::Scratch::claim("grade")?, ids })
    }

    fn grade(&self, folder: &Path, out: &Path) -> Result<Sheet> {
        fs::read_dir(folder).map_err(at(folder))?;
        let submission = Submission::read(folder, &self.markers);
        let mut projects = Vec::new();
        for project in self.labs.all().filter(|project| self.ids.is_empty() || self.ids.contains(&project.id)) {
            let result = match &project.solution {
                Some(package) => self.grade_crate(folder, package, project)?,
                None => self.grade_exercises(&submission, project)?,
            };
            projects.extend(result.map(|it| it.unwrap_or_else(|refusal| marks(project, Some(refusal), |_| false))));
        }
        let name =
            folder.canonicalize().map_err(at(folder))?.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let sheet = Sheet::new(name, projects).located(|file| submission::own_file(folder, file));
        fs::create_dir_all(out).map_err(at(out))?;
        let json = serde_json::to_string_pretty(&sheet).expect("invariant: a grade sheet can be serialised");
        for (name, text) in [("report.txt", sheet.to_string()), ("grade.json", json + "\n")] {
            let file = out.join(name);
            fs::write(&file, text).map_err(at(file))?;
        }
        Ok(sheet)
    }

    /// Grades a guided project; `None` if the student has not started it and the instructor did not name it.
    fn grade_exercises(&self, submission: &Submission, project: &Project) -> Result<Option<Verdict>> {
        let taken: Vec<&Region> = self.markers.regions().filter(|it| project.grades(&it.tag, &it.name)).collect();
        let own: Vec<&Region> = taken.iter().copied().filter(|region| region.tag == tag_of(project)).collect();
        if self.ids.is_empty() && !submission.has_begun(&own) {
            return Ok(None);
        }
        if let Some(refusal) = submission.refusal(&taken) {
            return Ok(Some(Err(refusal)));
        }
        let theirs = |region: &Region| submission.piece(region).filter(|_| taken.contains(&region)).cloned();
        let copy = self.copy.join("tree");
        tree::copy(&copy, |name| {
            self.markers.copied_with_helpers(name, submission.helpers(name), |_, region| theirs(region))
        })?;
        tree::prune(&copy)?;
        self.run(&copy, project).map(Some)
    }

    /// The same for a design project, whose solution is the crate `package` of the submission in `directory`.
    fn grade_crate(&self, directory: &Path, package: &str, project: &Project) -> Result<Option<Verdict>> {
        let solution = Solution::read(directory, package);
        let is_released = directory.join(design::DIRECTORY).join(project.suffix()).exists();
        if self.ids.is_empty() && (!is_released || solution.as_ref().ok() == Some(&Solution::starter(package)?)) {
            return Ok(None);
        }
        let solution = match solution.and_then(|solution| solution.rejection().map_or(Ok(solution), Err)) {
            Ok(solution) => solution,
            Err(refusal) => return Ok(Some(Err(refusal))),
        };
        let copy = self.copy.join("tree");
        tree::copy(&copy, |name| self.markers.copied_with_helpers(name, "", |_, _| None))?;
        tree::prune(&copy)?;
        solution.write(&copy.join(package))?;
        self.run(&copy, project).map(Some)
    }

    /// Runs the tests of a project in the sandbox, in a copy of the tree that has the student's code.
    fn run(&self, copy: &Path, project: &Project) -> Result<Verdict> {
        let run = match graded(&Runner::of_copy(copy, &self.copy.join("build")).locked_in(), project, project.limit()) {
            Err(Error::DoesNotCompile { errors }) => {
                return Ok(Err(format!("the submission does not compile\n{errors}")));
            }
            Err(error @ Error::TestsDiffer { .. }) => {
                return Ok(Err(format!("an exercise adds or removes a test: {error}")));
            }
            run => run?,
        };
        let passed = |test: &Test| run.of(&test.name).expect("invariant: every graded test has run").passed;
        marks(project, None, passed).explained(project, &run, copy).map(Ok)
    }
}

/// The points of a project. [`Graded::explained`] adds the reasons.
fn marks(project: &Project, refusal: Option<String>, passed: impl Fn(&Test) -> bool) -> Graded {
    let mark = |test: &Test| {
        let (name, title, possible) = (test.name.clone(), test.title.clone(), test.points);
        Mark { name, title, points: if passed(test) { possible } else { 0 }, possible, complaint: None }
    };
    let tests: Vec<Mark> = project.tests.iter().map(mark).collect();
    Graded {
        id: project.id.clone(),
        title: project.title.clone(),
        points: tests.iter().map(|test| test.points).sum(),
        possible: tests.iter().map(|test| test.possible).sum(),
        refusal,
        tests,
        ..Graded::default()
    }
}
