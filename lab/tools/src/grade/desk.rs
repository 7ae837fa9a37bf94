//! `make grade` and `make grade-class`: tests a student's code in a copy of its edition, in the sandbox.
//!
//! A guided project takes only its exercises, the helper blocks and added imports, and has our solution of all other
//! projects. A design project takes the source files of the student's crate. So a mistake costs only its own project's
//! points, and no other change by a student has any effect. The simulator's tests follow from their seeds, so a
//! submission gets the same result on any machine.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use super::{
    edition::{Edition, Editions},
    layers,
    sheet::{self, Graded, Mark, Sheet},
    submission::{self, Submission},
};
use crate::{
    design::{self, Solution},
    error::{Error, Result, at},
    labs::{Labs, Project, Test},
    markers::{Region, tag_of},
    test_project::{Runner, find, graded},
    tree,
};

/// The marks of a project, or why its tests did not run.
type Verdict = std::result::Result<Graded, String>;

/// The guided track's part of a [`Sheet`].
#[derive(Default)]
struct Guided {
    edition: Option<String>,
    warnings: Vec<String>,
    projects: Vec<Graded>,
}

/// Where submissions are graded.
struct Desk {
    labs: Labs,
    editions: Editions,
    /// The projects whose own solution is known to compile.
    sound: RefCell<BTreeSet<(Edition, String)>>,
    copy: tree::Scratch,
    /// Projects to grade; if there is none, all that a student has begun.
    ids: Vec<String>,
}

/// Grades the submission in a folder, and writes `grade.json` and `report.txt` into `out`.
pub fn one(submission: &Path, ids: Vec<String>, edition: Option<&str>, out: &Path) -> Result<()> {
    let sheet = Desk::new(ids, edition)?.grade(submission, out)?;
    print!("{sheet}");
    Ok(())
}

/// Grades each folder in a folder, and writes a folder for each into `out`, and a table. Who has a sheet already keeps it.
pub fn class(submissions: &Path, ids: Vec<String>, edition: Option<&str>, out: &Path) -> Result<Vec<Sheet>> {
    let desk = Desk::new(ids, edition)?;
    let entries = fs::read_dir(submissions).map_err(at(submissions))?;
    let mut folders: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
    folders.sort();
    let mut class = Vec::new();
    for folder in folders {
        let sheets = out.join(folder.file_name().unwrap_or_default());
        let path = sheets.join("grade.json");
        let sheet: Sheet = match fs::read_to_string(&path) {
            Ok(text) => {
                serde_json::from_str(&text).map_err(|error| Error::Sheet { path, reason: error.to_string() })?
            }
            Err(_) => desk.grade(&folder, &sheets).inspect_err(|_| eprintln!("{} was not graded", folder.display()))?,
        };
        if let Some(title) = sheet.edition.as_ref().filter(|title| desk.editions.excludes(title)) {
            let remedy = "delete that directory to grade the submission again";
            let sheets = sheets.display();
            return Err(Error::Usage(format!(
                "{sheets} has a grade from edition {title}, which EDITION excludes; {remedy}"
            )));
        }
        print!("{}", sheet.summary());
        class.push(sheet);
    }
    let ids: Vec<&str> = desk.labs.all().map(|project| &*project.id).collect();
    let file = out.join("class.csv");
    fs::write(&file, sheet::table(&class, &ids)).map_err(at(file))?;
    Ok(class)
}

impl Desk {
    fn new(ids: Vec<String>, edition: Option<&str>) -> Result<Self> {
        let labs = Labs::load()?;
        let ids = ids.iter().map(|id| Ok(labs.any_project(id)?.id.clone())).collect::<Result<_>>()?;
        let editions = Editions::new(tree::root(), edition)?;
        Ok(Self { labs, editions, sound: RefCell::default(), copy: tree::Scratch::claim("grade")?, ids })
    }

    fn grade(&self, folder: &Path, out: &Path) -> Result<Sheet> {
        fs::read_dir(folder).map_err(at(folder))?;
        let Guided { edition, warnings, mut projects } = self.grade_guided(folder)?;
        for project in self.chosen(&self.labs.design) {
            projects.extend(self.grade_crates(folder, project)?.map(|it| or_zero(it, project, project)));
        }
        let name =
            folder.canonicalize().map_err(at(folder))?.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let sheet = Sheet { edition, warnings, ..Sheet::new(name, projects) }
            .located(|file| submission::marked_file(folder, file));
        fs::create_dir_all(out).map_err(at(out))?;
        let json = serde_json::to_string_pretty(&sheet).expect("invariant: a grade sheet can be serialised");
        for (name, text) in [("report.txt", sheet.to_string()), ("grade.json", json + "\n")] {
            let file = out.join(name);
            fs::write(&file, text).map_err(at(file))?;
        }
        Ok(sheet)
    }

    fn chosen<'a>(&'a self, projects: &'a [Project]) -> impl Iterator<Item = &'a Project> {
        projects.iter().filter(|project| self.ids.is_empty() || self.ids.contains(&project.id))
    }

    /// Grades the guided projects, if any. If several editions fit and one rejects the code, the best result counts.
    fn grade_guided(&self, folder: &Path) -> Result<Guided> {
        let chosen: Vec<&Project> = self.chosen(&self.labs.projects).collect();
        if chosen.is_empty() {
            return Ok(Guided::default());
        }
        let mut results = Vec::new();
        for edition in self.editions.recognise(folder)? {
            let course = self.editions.course(edition)?;
            let warnings = self.editions.warnings(edition, &course.labs, &chosen)?;
            let (submission, mut projects) = (Submission::read(folder, &course.markers), Vec::new());
            for project in &chosen {
                let Ok(theirs) = course.labs.project(&project.id) else { continue };
                let verdict = self.grade_exercises(&submission, edition, project, theirs)?;
                projects.extend(verdict.map(|it| or_zero(it, project, theirs)));
            }
            let is_accepted = projects.iter().all(|project| project.refusal.is_none());
            if !projects.is_empty() || !warnings.is_empty() {
                results.push(Guided { edition: Some(self.editions.title(edition)), warnings, projects });
            }
            if is_accepted {
                break;
            }
        }
        let points = |result: &Guided| result.projects.iter().map(|it| it.points).sum::<u32>();
        Ok(results.into_iter().max_by_key(points).unwrap_or_default())
    }

    /// Grades a guided project, which the edition knows as `theirs`; `None` if the student has not started it and the
    /// instructor did not name it.
    fn grade_exercises(
        &self,
        submission: &Submission,
        edition: Edition,
        project: &Project,
        theirs: &Project,
    ) -> Result<Option<Verdict>> {
        let course = self.editions.course(edition)?;
        let is_taken = |region: &&Region| region.names().any(|name| theirs.grades(&region.tag, name));
        let taken: Vec<&Region> = course.markers.regions().filter(is_taken).collect();
        let own: Vec<&Region> = taken.iter().copied().filter(|region| region.tag == tag_of(project)).collect();
        if self.ids.is_empty() && !submission.has_begun(&own) {
            return Ok(None);
        }
        if let Some(refusal) = submission.refusal(&taken) {
            return Ok(Some(Err(refusal)));
        }
        let piece = |region: &Region| submission.piece(region).filter(|_| taken.contains(&region)).cloned();
        let attempt = |helpers: &BTreeMap<&str, String>| {
            let block = |name: &str| helpers.get(name).map_or("", String::as_str);
            course.files.filled(&course.markers, block, |_, region| piece(region)).write(&self.tree(edition))?;
            self.run(edition, project, theirs)
        };
        let versions = submission.helper_versions(&taken);
        let mut verdict = attempt(&versions[0])?;
        for helpers in &versions[1..] {
            if verdict.is_err() {
                // The first errors are those that the student sees too.
                verdict = attempt(helpers)?.or(verdict);
            }
        }
        // An edition that this machine cannot build is not the student's fault.
        if verdict.is_err() && !self.sound.borrow().contains(&(edition, project.id.clone())) {
            self.write_solution(edition)?;
            find(&Runner::of_copy(&self.tree(edition), &self.build(edition)), theirs).map_err(|error| {
                Error::Usage(format!("edition {} fails with its own solution: {error}", self.editions.title(edition)))
            })?;
        }
        self.sound.borrow_mut().insert((edition, project.id.clone()));
        Ok(Some(verdict))
    }

    fn tree(&self, edition: Edition) -> PathBuf {
        self.copy.join(edition.directory()).join("tree")
    }

    fn build(&self, edition: Edition) -> PathBuf {
        self.copy.join(edition.directory()).join("build")
    }

    fn write_solution(&self, edition: Edition) -> Result<()> {
        let course = self.editions.course(edition)?;
        course.files.filled(&course.markers, |_| "", |_, _| None).write(&self.tree(edition))
    }

    /// Grades a design project of the submission in `directory`; `None` as for a guided project.
    fn grade_crates(&self, directory: &Path, project: &Project) -> Result<Option<Verdict>> {
        let mut has_begun = false;
        for package in project.packages() {
            has_begun |= Solution::read(directory, package).ok() != Some(Solution::starter(package)?);
        }
        let is_released = directory.join(design::DIRECTORY).join(project.suffix()).exists();
        if self.ids.is_empty() && !(is_released && has_begun) {
            return Ok(None);
        }
        let Some(package) = &project.solution else { return self.grade_layers(directory, project).map(Some) };
        let solution = match Solution::accept(directory, package) {
            Ok(solution) => solution,
            Err(refusal) => return Ok(Some(Err(refusal))),
        };
        self.write_solution(Edition::Full)?;
        solution.write(&self.tree(Edition::Full).join(package))?;
        self.run(Edition::Full, project, project).map(Some)
    }

    fn grade_layers(&self, directory: &Path, project: &Project) -> Result<Verdict> {
        self.write_solution(Edition::Full)?;
        let copy = self.tree(Edition::Full);
        let runner = Runner::of_copy(&copy, &self.build(Edition::Full)).locked_in();
        let replaced = layers::install(directory, &project.layers, &copy, || runner.build(&project.cargo).map(drop))?;
        Ok(self.run(Edition::Full, project, project)?.map(|graded| Graded { replaced, ..graded }))
    }

    /// Runs the tests of a project in the sandbox, in the copy of an edition that has the student's code.
    fn run(&self, edition: Edition, project: &Project, theirs: &Project) -> Result<Verdict> {
        let copy = &self.tree(edition);
        let run = match graded(&Runner::of_copy(copy, &self.build(edition)).locked_in(), theirs, project.limit()) {
            Err(Error::DoesNotCompile { errors }) => {
                return Ok(Err(format!("the submission does not compile\n{errors}")));
            }
            Err(error @ Error::TestsDiffer { .. }) => {
                return Ok(Err(format!("an exercise adds or removes a test: {error}")));
            }
            run => run?,
        };
        let passed = |test: &Test| run.of(&test.name).expect("invariant: every graded test has run").passed;
        marks(project, theirs, None, passed).explained(theirs, &run, copy).map(Ok)
    }
}

fn or_zero(verdict: Verdict, project: &Project, theirs: &Project) -> Graded {
    verdict.unwrap_or_else(|refusal| marks(project, theirs, Some(refusal), |_| false))
}

/// The instructor's points for those tests of `project` that the student's edition has in `theirs`.
/// [`Graded::explained`] adds the reasons.
pub(super) fn marks(
    project: &Project,
    theirs: &Project,
    refusal: Option<String>,
    passed: impl Fn(&Test) -> bool,
) -> Graded {
    let mark = |test: &Test| {
        let (name, title, possible) = (test.name.clone(), test.title.clone(), test.points);
        Mark { name, title, points: if passed(test) { possible } else { 0 }, possible, complaint: None }
    };
    let exists = |test: &&Test| theirs.tests.iter().any(|it| it.name == test.name);
    let tests: Vec<Mark> = project.tests.iter().filter(exists).map(mark).collect();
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
