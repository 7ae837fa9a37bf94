//! `make progress`: the points of every project and the next step, from the last results. It runs no test.

use std::env;

use super::{Lab, Results};
use crate::{
    error::Result,
    grade::submission::Submission,
    labs::{Project, StepKind, Test},
    markers::Region,
    release,
    test_project::wrap::wrapped,
};

/// Set for the commands of `make watch`, which shows the next step itself.
pub const WATCHED: &str = "TINYKV_WATCHED";

/// What a student can run after a project, and what it shows.
const OFFERS: [(&str, &str, &str); 12] = [
    ("1", "store-shell", "put, get and scan on your store"),
    ("2aa", "playground", "watch your nodes elect a leader"),
    ("2ab", "playground", "in scenario 2AB, watch your leader repair a log"),
    ("2ac", "check-contract", "find the bugs in your Raft that would surface in 2B"),
    ("2b", "playground", "in scenario 2B, follow a write through its stages"),
    ("2c", "playground", "in scenario 2C, compact a log and watch a snapshot bring a follower back"),
    ("2c", "check-contract", "check your Raft again, now with snapshots"),
    ("3a", "check-contract", "check your Raft again, now with conf changes"),
    ("3b", "playground", "in scenario 3B, move a replica and split a region under writes"),
    ("3c", "playground", "in scenario 3C, add a store and watch your scheduler fill it"),
    ("4b", "txn-shell", "step two transactions through each other"),
    ("4c", "txn-shell", "crash a transfer between its two phases, and let a reader resolve it"),
];

/// A step of a guided project, a milestone, or a run of a whole project.
pub struct Step<'a> {
    pub project: &'a Project,
    /// The arguments of make that test it.
    pub command: String,
    /// Whether it is an exercise that has not been started.
    pub is_stub: bool,
    /// The name that `make hint` takes, if it is an exercise.
    pub exercise: Option<String>,
    title: String,
    /// Labels and places.
    details: Vec<(&'static str, String)>,
}

impl<'a> Step<'a> {
    /// A run of all tests of a project.
    pub fn whole(project: &'a Project) -> Self {
        let title = "all its tests together".to_owned();
        Self { project, command: project.make_target(), is_stub: false, exercise: None, title, details: Vec::new() }
    }

    /// What to do, and where.
    pub fn describe(&self) -> String {
        let details = self.details.iter().map(|(label, place)| format!("  {label:<6}{place}\n"));
        let (id, details) = (&self.project.id, String::from_iter(details));
        format!("Next: project {id}, {}\n{details}  test  make {}\n", self.title, self.command)
    }
}

/// The first unfinished step of these projects, or else a run of the first stale one.
pub fn next<'a>(lab: &Lab, projects: &[&'a Project]) -> Result<Option<Step<'a>>> {
    let submission = lab.submission();
    for project in projects {
        let results = Results::load(lab, project);
        let failed = project.tests.iter().find(|test| results.passed(test) != Some(true));
        let step = match project.is_design() {
            true => failed.map(|test| milestone(lab, project, test)),
            false => next_exercise(lab, project, &submission, &results)?.or(failed.map(|_| Step::whole(project))),
        };
        if step.is_some() {
            return Ok(step);
        }
    }
    Ok(projects.iter().find(|it| Results::load(lab, it).is_stale(it)).map(|it| Step::whole(it)))
}

fn next_exercise<'a>(
    lab: &Lab,
    project: &'a Project,
    submission: &Submission,
    results: &Results,
) -> Result<Option<Step<'a>>> {
    let regions = lab.markers.iter().flat_map(|(name, file)| file.regions.iter().map(move |it| (name, it)));
    let own: Vec<(&str, &Region)> = regions.filter(|(_, it)| project.owns(it)).collect();
    let stubs = Vec::from_iter(own.iter().map(|(_, it)| *it).filter(|it| !submission.has_begun(it)));
    // A student's design may call a later exercise. Such a test waits until that is written.
    let is_settled =
        |test: &&Test| results.passed(test) == Some(true) || stubs.iter().any(|it| results.has_reached(test, it));
    let is_exercise = |step: &&String| matches!(StepKind::of(step), StepKind::Exercise(_));
    for (position, name) in project.exercises.iter().enumerate() {
        let edited = own.iter().find(|(_, it)| project.edits(name, it));
        let is_stub = is_exercise(&name) && edited.is_some_and(|(_, it)| stubs.contains(it));
        if !is_stub && project.tests_of(name).iter().all(is_settled) {
            continue;
        }
        let count = |steps: &[String]| steps.iter().filter(is_exercise).count();
        let title = match StepKind::of(name) {
            StepKind::Exercise(_) => {
                format!("exercise {} of {}: {name}", count(&project.exercises[..=position]), count(&project.exercises))
            }
            StepKind::Addition(exercise) => format!("an addition to {exercise}"),
            StepKind::Checkpoint(topic) => format!("the cluster tests of {}", topic.replace('_', " ")),
        };
        let mut details = Vec::from_iter(project.chapter.clone().filter(|_| position == 0).map(|it| ("start", it)));
        let exercise = edited.map(|_| format!("{}/{name}", project.id));
        if let Some(&(file, region)) = edited {
            let line = submission.piece(region).map_or(region.begin + 1, |code| code.line);
            details.push(("edit", format!("{file}:{line}")));
            #[cfg(feature = "guided")]
            details.extend(crate::hints::section_to_read(&project.id, name)?.map(|section| ("read", section)));
            details.push(("hint", format!("make hint EXERCISE={}/{name}", project.id)));
        }
        let command = format!("{} EXERCISE={name}", project.make_target());
        return Ok(Some(Step { project, command, is_stub, exercise, title, details }));
    }
    Ok(None)
}

/// The milestone of a test.
fn milestone<'a>(lab: &Lab, project: &'a Project, test: &Test) -> Step<'a> {
    let title = project.step_of(test).replacen('M', "m", 1);
    let number = title.split([' ', ':']).nth(1).unwrap_or_default();
    let starter = lab.starter(project);
    let mut details = Vec::from_iter(starter.into_keys().filter(|it| !it.contains("/__")).map(|it| ("edit", it)));
    let chapter = format!("{}.md", project.suffix());
    let mut pages = lab.given.iter().filter(|(name, _)| name.starts_with("docs/lab/design/"));
    details.extend(pages.find(|(name, _)| name.ends_with(&chapter)).map(|(name, page)| {
        let heading = page.lines().position(|line| line == "## Milestones");
        ("read", heading.map_or(name.clone(), |index| format!("{name}:{}, section Milestones", index + 1)))
    }));
    let command = format!("{} MILESTONE={number}", project.make_target());
    Step { project, command, is_stub: false, exercise: None, title, details }
}

/// A line for each exercise or milestone of a project, with its tests that pass.
pub fn steps(lab: &Lab, project: &Project) -> String {
    let results = Results::load(lab, project);
    let mut names = Vec::from_iter(project.exercises.iter().chain(project.tests.iter().flat_map(|it| &it.milestone)));
    names.dedup();
    let line = |name: &String| {
        let tests = project.tests_of(name);
        let passed = tests.iter().filter(|test| results.passed(test) == Some(true)).count();
        format!("{passed:>4} of {:<3} tests pass  {name}\n", tests.len())
    };
    names.into_iter().map(line).collect()
}

/// The offers of the finished projects. Each stands until its result is stale, or the next project is finished too.
pub fn offers(lab: &Lab) -> String {
    let projects = lab.projects();
    let is_done = |project: &Project| Results::load(lab, project).is_done(project);
    let is_due = |id: &str| {
        let mut rest = projects.iter().skip_while(|it| it.id != id);
        rest.next().is_some_and(|it| is_done(it) && !Results::load(lab, it).is_stale(it))
            && !rest.next().is_some_and(|it| is_done(it))
    };
    let due = OFFERS.iter().filter(|(id, ..)| is_due(id));
    due.map(|(id, target, what)| format!("Project {id} is done. Try `make {target}`: {what}.\n\n")).collect()
}

/// The table of all projects, and the next step among `chosen`.
pub fn page(lab: &Lab, chosen: &[&Project]) -> Result<String> {
    let (projects, mut rows, mut sums) = (lab.projects(), Vec::new(), (0, 0));
    for project in &projects {
        let results = Results::load(lab, project);
        let state = match project.tests.iter().filter(|test| results.passed(test).is_some()).count() {
            0 => "not run",
            _ if results.is_void() => "errors",
            _ if results.is_stale(project) => "stale",
            run if run < project.tests.len() => "partly run",
            _ if results.is_done(project) => "done",
            _ => "",
        };
        sums = (sums.0 + results.points(project), sums.1 + project.points());
        rows.push((project.id.as_str(), (results.points(project), project.points()), state, project.title.as_str()));
    }
    rows.push(("total", sums, "", ""));
    let (mut page, width) = (String::new(), rows.iter().map(|row| row.0.len()).max().unwrap_or_default());
    for (id, (points, possible), state, title) in &rows {
        page += format!("{id:<width$}  {points:>4} of {possible:<4}  {state:<10}  {title}").trim_end();
        page += "\n";
    }
    if !lab.labs.later.is_empty() {
        page += &format!("in later releases: {}\n", lab.labs.later.join(", "));
    }
    page.extend(
        projects.iter().filter_map(|it| Some(wrapped(&format!("{}: {}", it.id, lab.taken(it).note()?)) + "\n")),
    );
    page += &stale_notice(lab, projects.iter().copied());
    #[cfg(feature = "guided")]
    let page = page + &crate::hunt::offers(&lab.root, lab.labs, |it| Results::load(lab, it).is_done(it))?;
    Ok(format!("{page}\n{}", outlook(lab, chosen)?))
}

/// A line about the first of these projects whose result is stale, if any.
pub fn stale_notice<'a>(lab: &Lab, projects: impl Iterator<Item = &'a Project>) -> String {
    let stale = projects
        .map(|it| (it, Results::load(lab, it)))
        .find(|(it, results)| results.is_stale(it) && !results.is_void());
    let notice = |target| format!("stale: the code has changed since some tests ran; run `make {target}`\n");
    stale.map(|(project, _)| notice(project.make_target())).unwrap_or_default()
}

/// Prints the next step after a successful test run whose results count. Standard output still ends with the total.
pub fn show_next(lab: &Lab) -> Result<()> {
    if env::var_os(WATCHED).is_none() && crate::test_project::settings::are_graded() {
        eprint!("\n{}", outlook(lab, &lab.projects())?);
    }
    Ok(())
}

/// The next step, preferably among `chosen`, or what follows the last.
fn outlook(lab: &Lab, chosen: &[&Project]) -> Result<String> {
    if let Some(step) = next(lab, &[chosen, &lab.projects()].concat())? {
        return Ok(offers(lab) + &step.describe());
    }
    let later = lab.is_rust().then(|| release::how_to_continue(None)).flatten().map(|it| it + "\n");
    let done = "All tests pass. `make submission` packs your work.";
    Ok(format!("{}{done}\n{}", offers(lab), later.unwrap_or_default()))
}
