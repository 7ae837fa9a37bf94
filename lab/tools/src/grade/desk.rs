//! Grades one upload: tests the student's code in a copy of its edition, in the sandbox.
//!
//! A guided project takes what its [`View`] has, and a design project the source files of the student's crate. No other
//! change by a student has any effect. The simulator's tests follow from their seeds, so a submission gets the same
//! result on any machine.

use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeSet,
    path::{Path, PathBuf},
    thread,
    time::SystemTime,
};

use super::{
    answer,
    diagnostics::{self, with_absolute_macros},
    edition::{Edition, Editions, mismatch},
    layers,
    points::{self, Share},
    program,
    sheet::{Graded, Mark, Sheet},
    submission::{self, Submission},
    upload::{Layout, Upload},
    view::{self, View},
};
use crate::{
    design::{Solution, language::Language},
    error::{Error, Result, at},
    labs::{Labs, Project},
    markers::tag_of,
    sandbox::{self, Limits},
    scoring::Scoring,
    test_project::{Run, Runner, find, graded, losses::Losses, sources::Sources},
    tree,
};

/// The stack on which a submission is parsed. It holds a file of the largest size that has nothing but nested brackets.
const STACK: usize = 1 << 30;

/// Follows a compile error, whose cause may be in the upload but not in the view.
const DISCARDED: &str = "The grader discards code outside the markers. Your test targets name each such line.";

/// The marks of a project, or why its tests did not run.
type Verdict = view::Verdict<Graded>;

/// The guided track's part of a [`Sheet`].
#[derive(Default)]
struct Guided {
    edition: Option<Edition>,
    warnings: Vec<String>,
    projects: Vec<Graded>,
}

/// What the instructor wants graded.
#[derive(clap::Args)]
pub struct Selection {
    /// The projects to grade, separated by commas (default of `grade`: those that the student has started).
    #[arg(long, value_delimiter = ',')]
    pub(crate) projects: Vec<String>,
    /// The edition to grade in: 3, 3-full or 3-partial; or 1, 2, 2-full or 2-partial, each with an optional :COMMIT.
    #[arg(long)]
    pub(crate) edition: Option<String>,
    /// The language of the submissions, such as rust, go or python.
    #[arg(long)]
    pub(crate) language: Option<String>,
}

impl Selection {
    /// These projects, in any language.
    pub fn new(projects: Vec<String>, edition: Option<&str>) -> Self {
        Self { projects, edition: edition.map(str::to_owned), language: None }
    }
}

/// Where submissions are graded.
pub struct Desk {
    labs: Labs,
    editions: Editions,
    layout: Layout,
    /// The projects whose own solution is known to compile.
    sound: RefCell<BTreeSet<(Edition, String)>>,
    copy: tree::Scratch,
    /// Projects to grade; if there is none, all that a student has begun.
    ids: Vec<String>,
    /// The resources for all projects of a submission, in a hosted grader.
    pub budget: Option<Limits>,
}

impl Desk {
    /// Waits until no other command grades in this tree.
    pub fn new(selection: &Selection) -> Result<Self> {
        let labs = Labs::load()?;
        let ids = selection.projects.iter().map(|id| Ok(labs.any_project(id)?.id.clone()));
        let ids = ids.collect::<Result<Vec<_>>>()?;
        let editions = Editions::new(tree::root(), selection.edition.as_deref())?;
        let chosen = Vec::from_iter(labs.all().filter(|project| ids.is_empty() || ids.contains(&project.id)));
        let course = chosen.iter().any(|it| !it.is_design()).then(|| editions.course(Edition::Full)).transpose()?;
        let layout = Layout::new(&labs, &chosen, course.map(|it| &it.markers), selection.language.as_deref())?;
        let copy = tree::Scratch::claim("grade")?;
        Ok(Self { labs, editions, layout, sound: RefCell::default(), copy, ids, budget: None })
    }

    /// The ids of all projects, in order.
    pub fn ids(&self) -> Vec<&str> {
        self.labs.all().map(|project| &*project.id).collect()
    }

    /// Whether the instructor has ruled out the edition with this title.
    pub fn excludes(&self, title: &str) -> bool {
        self.editions.excludes(title)
    }

    /// Whether an earlier grade of a project has another scoring than this tree selects.
    pub fn scores_otherwise(&self, graded: &Graded) -> bool {
        let differs = |it: &Project| it.id == graded.id && it.scoring != graded.scoring.unwrap_or(Scoring::Tests);
        graded.refusal.is_none() && self.labs.design.iter().any(differs)
    }

    /// Compiles all that does not depend on a submission in `language`, in each accepted edition.
    #[cfg_attr(not(feature = "archives"), allow(dead_code))]
    pub fn prepare(&self, language: Option<&str>) -> Result<()> {
        if let Some(language) = Language::named(language.unwrap_or("rust"))? {
            return program::prepare(&language);
        }
        for project in self.chosen(&self.labs.projects) {
            for &edition in self.editions.accepted() {
                self.compile_solution(edition, self.editions.course(edition)?.labs.project(&project.id)?)?;
            }
        }
        self.chosen(&self.labs.design).try_for_each(|project| self.compile_solution(Edition::Full, project))
    }

    /// Whether a file with this name can hold a student's code.
    pub fn is_source(&self, name: &str) -> bool {
        self.layout.is_source(name)
    }

    /// Grades a directory or an archive. An error is a failure of the grader, and says nothing about the submission.
    pub fn grade(&mut self, student: &str, upload: &Path) -> Result<Sheet> {
        thread::scope(|scope| {
            let work = move || self.grade_upload(student, upload);
            let grader = thread::Builder::new().stack_size(STACK).spawn_scoped(scope, work).map_err(at(upload))?;
            grader.join().unwrap_or_else(|_| Err(Error::Usage("the grader panicked; please report this".to_owned())))
        })
    }

    fn grade_upload(&self, student: &str, source: &Path) -> Result<Sheet> {
        let upload = self.layout.clean(source, &self.copy.join("upload"))?;
        let earlier = Edition::ALL.map(|_| OnceCell::new());
        // An earlier edition has exercises in other files. It needs the git history, so it is loaded on demand.
        let placed = |edition: Edition| match earlier[edition as usize].get() {
            _ if !edition.is_earlier() => Ok(&upload),
            Some(upload) => Ok(upload),
            None => {
                let (markers, root) = (&self.editions.course(edition)?.markers, self.copy.join(edition.directory()));
                let upload = self.layout.clean_for(markers, source, &root.join("upload"))?;
                Ok(earlier[edition as usize].get_or_init(|| upload))
            }
        };
        let Guided { edition, mut warnings, mut projects } = self.grade_guided(placed)?;
        let (upload, edition) = (placed(edition.unwrap_or(Edition::Full))?, edition.map(|it| self.editions.title(it)));
        for project in self.chosen(&self.labs.design) {
            self.allot_time(project);
            projects.extend(self.grade_design(upload, project)?.map(|it| or_zero(it, project, project)));
        }
        self.add_answers(upload, &mut projects);
        warnings.extend(upload.warnings.iter().chain(upload.refusals.values().take(1)).cloned());
        let has_run = projects.iter().any(|project| project.refusal.is_none());
        let sandbox = has_run.then(sandbox::current).transpose()?.map(|it| it.to_string());
        let sheet = Sheet { edition, sandbox, warnings, ..Sheet::new(student.to_owned(), projects) };
        Ok(sheet.located(|file| submission::marked_file(&upload.root, file)))
    }

    fn add_answers(&self, upload: &Upload, projects: &mut [Graded]) {
        let question = |id: &str| self.labs.design.iter().find(|it| it.id == id && it.has_question());
        let is_only = projects.iter().filter(|it| question(&it.id).is_some()).count() == 1;
        for graded in projects {
            let find = |project| answer::find(&upload.answers, project, &self.labs.design, is_only).unwrap_or_default();
            graded.answer = question(&graded.id).map(find).map(str::to_owned);
        }
    }

    fn chosen<'a>(&'a self, projects: &'a [Project]) -> impl Iterator<Item = &'a Project> {
        projects.iter().filter(|project| self.ids.is_empty() || self.ids.contains(&project.id))
    }

    /// Grades the guided projects, if any. If several editions fit and one rejects the code, the best result counts.
    fn grade_guided<'a>(&self, placed: impl Fn(Edition) -> Result<&'a Upload>) -> Result<Guided> {
        let chosen: Vec<&Project> = self.chosen(&self.labs.projects).collect();
        if chosen.is_empty() {
            return Ok(Guided::default());
        }
        let mut results = Vec::new();
        for edition in self.editions.recognise(|edition| Ok(&placed(edition)?.root))? {
            let (course, upload) = (self.editions.course(edition)?, placed(edition)?);
            let mut warnings = Vec::from_iter(mismatch(edition, &upload.root));
            warnings.extend(self.editions.warnings(edition, &course.labs, &chosen)?);
            let (submission, mut projects) = (Submission::read(&upload.root, &course.markers), Vec::new());
            for project in &chosen {
                let Ok(theirs) = course.labs.project(&project.id) else { continue };
                self.allot_time(project);
                let verdict = self.grade_exercises(upload, &submission, edition, project, theirs)?;
                projects.extend(verdict.map(|it| or_zero(it, project, theirs)));
            }
            let helped = projects.iter().filter(|it| it.replaced.iter().any(|note| note.contains(view::BORROWED)));
            let helped = Vec::from_iter(helped.map(|it| it.id.as_str())).join(", ");
            warnings.extend(
                (!helped.is_empty()).then(|| format!("graded with {} other projects: {helped}", view::BORROWED)),
            );
            let is_accepted = projects.iter().all(|project| project.refusal.is_none());
            if !projects.is_empty() || !warnings.is_empty() {
                results.push(Guided { edition: Some(edition), warnings, projects });
            }
            if is_accepted {
                break;
            }
        }
        let points = |result: &Guided| result.projects.iter().map(|it| it.points).sum::<u32>();
        let is_current = |result: &Guided| !result.edition.is_some_and(Edition::is_earlier);
        Ok(results.into_iter().max_by_key(|it| (points(it), is_current(it))).unwrap_or_default())
    }

    /// Grades a guided project, which the edition knows as `theirs`; `None` if the student has not started it and the
    /// instructor did not name it.
    fn grade_exercises(
        &self,
        upload: &Upload,
        submission: &Submission,
        edition: Edition,
        project: &Project,
        theirs: &Project,
    ) -> Result<Option<Verdict>> {
        let course = self.editions.course(edition)?;
        let files = course.markers.iter().filter(|(_, file)| file.regions.iter().any(|it| theirs.owns(it)));
        let files = Vec::from_iter(files.map(|(name, _)| name));
        if let Some(refusal) = files.iter().find_map(|name| upload.refusals.get(*name)) {
            return Ok(Some(Err(refusal.clone())));
        }
        let taken = submission.taken(theirs);
        let mut own = course.markers.regions().filter(|it| it.tag == tag_of(project) && !taken.has(&it.name));
        if self.ids.is_empty() && !own.any(|region| submission.has_begun(region)) {
            return Ok(None);
        }
        if files.iter().all(|name| submission.file(name).is_none()) {
            return Ok(Some(Err(upload.lacks("file with this project's exercises"))));
        }
        let view = match View::new(&course.labs, theirs, &course.markers, submission) {
            Ok(view) => view,
            Err(refusal) => return Ok(Some(Err(refusal))),
        };
        let is_nearby = |name: &&&str| files.iter().any(|own| own.split('/').next() == name.split('/').next());
        let ambiguity = view.missing.iter().filter(is_nearby).find_map(|name| upload.refusals.get(*name));
        let mut views = vec![view];
        if !submission.has_field_blocks() {
            // Earlier handouts promised that a mistake costs points only in its own project. A deadline may leave
            // time for one view only.
            let is_first = self.budget.is_some() && theirs.extends.is_empty();
            views.insert(usize::from(!is_first), views[0].isolated(theirs));
        } else if let Some(refusal) = ambiguity {
            return Ok(Some(Err(refusal.clone())));
        }
        let mut verdict = self.run_view(&views[0], edition, project, theirs)?;
        if let Some(view) = views.get(1).filter(|_| !verdict.as_ref().is_ok_and(|it| it.points == it.possible)) {
            let other = self.run_view(view, edition, project, theirs)?;
            verdict = std::cmp::max_by_key(other, verdict, |it| it.as_ref().ok().map(|graded| graded.points));
        }
        self.check_machine(edition, theirs, &verdict).map(|()| Some(verdict.map(|graded| graded.without(&taken))))
    }

    fn run_view(&self, view: &View, edition: Edition, project: &Project, theirs: &Project) -> Result<Verdict> {
        let course = self.editions.course(edition)?;
        let mut copy = course.files.filled(&course.markers, |_| "", |_, _| None);
        let verdict = view.compile(with_absolute_macros, |files| {
            copy.texts.extend(files.clone());
            copy.write(&self.tree(edition))?;
            let sources = Sources::of(&self.tree(edition));
            let hidden = |at: &_| sources.exercise_at(at).filter(|exercise| view.is_given(exercise));
            Ok(self.run(edition, project, theirs)?.map_err(|errors| diagnostics::without_solution(&errors, hidden)))
        })?;
        let explain = |errors| [vec![errors, DISCARDED.to_owned()], view.notes.clone()].concat().join("\n");
        Ok(verdict.map(|(graded, replaced)| Graded { replaced, ..graded }).map_err(explain))
    }

    /// Fails if a submission did not compile because this machine cannot build the project at all.
    fn check_machine(&self, edition: Edition, project: &Project, verdict: &Verdict) -> Result<()> {
        let key = (edition, project.id.clone());
        if let Err(reason) = verdict {
            let is_in_solution = project.packages().any(|package| reason.contains(&format!("--> {package}/")));
            // An error with neither a location nor a limit, such as a full disk, can follow a successful build.
            let is_explained = reason.contains("--> ") || reason.contains("\ncompilation ");
            // A hosted grader has built the project at set-up.
            if is_in_solution || is_explained && (self.budget.is_some() || self.sound.borrow().contains(&key)) {
                return Ok(());
            }
            self.compile_solution(edition, project)?;
        }
        self.sound.borrow_mut().insert(key);
        Ok(())
    }

    fn compile_solution(&self, edition: Edition, project: &Project) -> Result<()> {
        self.write_solution(edition)?;
        find(&Runner::of_copy(&self.tree(edition), &self.build(edition)), project).map(drop).map_err(|error| {
            Error::Usage(format!(
                "project {} of edition {} fails with its own solution: {error}",
                project.id,
                self.editions.title(edition)
            ))
        })
    }

    fn tree(&self, edition: Edition) -> PathBuf {
        self.copy.join(edition.directory()).join("tree")
    }

    fn build(&self, edition: Edition) -> PathBuf {
        self.copy.join(edition.directory()).join("build")
    }

    fn write_solution(&self, edition: Edition) -> Result<()> {
        let course = self.editions.course(edition)?;
        course.files.filled(&course.markers, |_| "", with_absolute_macros).write(&self.tree(edition))
    }

    /// Grades a design project; `None` as for a guided project.
    fn grade_design(&self, upload: &Upload, project: &Project) -> Result<Option<Verdict>> {
        let has_begun = project.packages().any(|it| upload.begun.contains(it) || upload.refusals.contains_key(it));
        // A project that tests the solution of others counts once the student has its release.
        if self.ids.is_empty()
            && !(has_begun && (project.has_own_solution() || upload.released.contains(project.suffix())))
        {
            return Ok(None);
        }
        let Some(package) = &project.solution else { return self.grade_layers(upload, project).map(Some) };
        if let Some(refusal) = upload.refusals.get(package) {
            return Ok(Some(Err(refusal.clone())));
        }
        let Some(language) = upload.languages.get(package) else {
            return Ok(Some(Err(upload.lacks(&self.layout.expected(package)))));
        };
        if let Some(language) = language {
            return Ok(Some(match program::run(&upload.root, project, language)? {
                Ok(run) => Ok(explained(project, project, &run, tree::root())?),
                Err(refusal) => Err(refusal),
            }));
        }
        let solution = match Solution::accept(&upload.root, package) {
            Ok(solution) => solution,
            Err(refusal) => return Ok(Some(Err(refusal))),
        };
        self.write_solution(Edition::Full)?;
        solution.write(&self.tree(Edition::Full).join(package))?;
        let verdict = self.run(Edition::Full, project, project)?;
        self.check_machine(Edition::Full, project, &verdict).map(|()| Some(verdict))
    }

    fn grade_layers(&self, upload: &Upload, project: &Project) -> Result<Verdict> {
        self.write_solution(Edition::Full)?;
        let copy = self.tree(Edition::Full);
        let runner = Runner::of_copy(&copy, &self.build(Edition::Full)).locked_in();
        let compile = || runner.build(&project.cargo).map(drop);
        let replaced =
            layers::install(&upload.root, &project.layers, &upload.refusals, &copy, Solution::starter, compile)?;
        Ok(self.run(Edition::Full, project, project)?.map(|graded| Graded { replaced, ..graded }))
    }

    /// Runs the tests of a project in the sandbox, in the copy of an edition that has the student's code.
    fn run(&self, edition: Edition, project: &Project, theirs: &Project) -> Result<Verdict> {
        let copy = &self.tree(edition);
        let run = match graded(&Runner::of_copy(copy, &self.build(edition)).locked_in(), theirs, project.limit()) {
            Err(Error::DoesNotCompile { errors }) if errors == sandbox::NOT_LAUNCHED => {
                return Err(Error::Usage(errors));
            }
            Err(Error::DoesNotCompile { errors }) if errors.is_empty() => {
                let reason = "the compiler stopped without a message, perhaps for lack of memory; tell your instructor";
                return Ok(Err(reason.to_owned()));
            }
            Err(Error::DoesNotCompile { errors }) => {
                return Ok(Err(format!("the submission does not compile\n{errors}")));
            }
            Err(error @ Error::TestsDiffer { .. }) => {
                return Ok(Err(format!("an exercise adds or removes a test: {error}")));
            }
            run => run?,
        };
        explained(project, theirs, &run, copy).map(Ok)
    }

    /// Sets the deadline of `project`, so that it leaves time for those after it. It gets its share by the number of
    /// tests, and at least half of what remains.
    fn allot_time(&self, project: &Project) {
        let Some(limits @ Limits { deadline: Some(end), .. }) = self.budget else { return };
        let chosen = self.chosen(&self.labs.projects).chain(self.chosen(&self.labs.design));
        let all: usize = chosen.skip_while(|it| it.id != project.id).map(|it| it.tests.len()).sum();
        let (now, share) = (SystemTime::now(), (project.tests.len() as f64 / all as f64).max(0.5));
        let deadline = Some(now + end.duration_since(now).unwrap_or_default().mul_f64(share));
        sandbox::set_limits(Limits { deadline, ..limits });
    }
}

/// The marks for a run of the tests in `tree`, with their reasons.
pub(super) fn explained(project: &Project, theirs: &Project, run: &Run, tree: &Path) -> Result<Graded> {
    let passed = |name: &str| run.of(name).expect("invariant: every graded test has run").passed;
    let mut graded = marks(project, theirs, None, passed);
    // A design project is the same in every edition, so each of its tests has a mark.
    if project.scoring == Scoring::Harm {
        let score = run.score(&project.tests);
        graded.tests.iter_mut().zip(&score.points).for_each(|(mark, points)| mark.points = *points);
        (graded.points, graded.losses) = (score.total(), Losses::new(&score, run));
    }
    graded.explained(theirs, run, tree)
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
    passed: impl Fn(&str) -> bool,
) -> Graded {
    let mark = |Share { name, title, points: possible }| {
        let points = if passed(name) { possible } else { 0 };
        Mark { name: name.to_owned(), title: title.to_owned(), points, possible, complaint: None }
    };
    let tests: Vec<Mark> = points::shares(project, theirs).into_iter().map(mark).collect();
    Graded {
        id: project.id.clone(),
        title: project.title.clone(),
        points: tests.iter().map(|test| test.points).sum(),
        possible: tests.iter().map(|test| test.possible).sum(),
        scoring: project.is_design().then_some(project.scoring),
        refusal,
        tests,
        ..Graded::default()
    }
}
