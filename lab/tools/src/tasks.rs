//! The instructors' commands. Partial handouts and those of the design track do not have them.

use std::path::{Path, PathBuf};

use clap::{Subcommand, ValueEnum};

#[cfg(feature = "upkeep")]
use crate::mutation;
use crate::{
    design,
    error::{Error, Result},
    grade, handout, markers, plain,
};

#[derive(Clone, Copy, ValueEnum)]
#[non_exhaustive]
pub enum Track {
    /// Exercises inside the given code.
    Guided,
    /// An empty crate and a specification for each project.
    Design,
}

#[derive(Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Check that the `lab:begin` and `lab:end` markers of all exercises are valid.
    Markers,
    /// Write a handout in which only one project's exercises are stubs.
    Blank {
        /// The project, such as `1` or `2ab`.
        #[arg(long)]
        project: String,
        /// Also replace the exercises of all later projects.
        #[arg(long)]
        and_later: bool,
        /// Leave out the hints of `make hint`.
        #[arg(long)]
        no_hints: bool,
        /// With `full`, the guided chapters also give each exercise's algorithm.
        #[arg(long)]
        detail: Option<String>,
        /// The output directory, which must be new or empty.
        #[arg(long)]
        out: PathBuf,
    },
    /// Write the tree that students get: all exercises are stubs, and files that reveal the solution are omitted.
    Handout {
        /// The track.
        #[arg(long, value_enum, default_value_t = Track::Guided)]
        track: Track,
        /// Solve the guided projects before this project or group, so that students start with it.
        #[arg(long, value_name = "PROJECT")]
        from: Option<String>,
        /// Include only what the guided projects up to this project or group need, such as `2a` or `3b`.
        #[arg(long, value_name = "PROJECT")]
        through: Option<String>,
        /// The design track's release: 1 has RPC, Raft and transactions; 2 adds the projects on raft-core; 3 the capstone.
        #[arg(long)]
        release: Option<usize>,
        /// The design track's language: `rust`, or a directory of lab/design/languages for RPC and Raft alone.
        #[arg(long, default_value = "rust")]
        language: String,
        /// Leave out the hints of `make hint`.
        #[arg(long)]
        no_hints: bool,
        /// With `full`, the guided chapters also give each exercise's algorithm.
        #[arg(long)]
        detail: Option<String>,
        /// The output directory, which must be new or empty.
        #[arg(long)]
        out: PathBuf,
    },
    /// Show a learner's code of an exercise and the reference, or replace it with the reference.
    Reference {
        /// The learner's handout.
        work: PathBuf,
        /// The name in the exercise's marker, or its last part. With a leading `+`, the addition to that exercise.
        exercise: String,
        /// Write the reference into the handout. The exercise then earns no points.
        #[arg(long)]
        take: bool,
    },
    /// Grade the exercises of a submission, in the edition of the handout that it was written against.
    Grade {
        /// The student's directory or archive; with `--class`, a directory with one of them per student.
        submission: PathBuf,
        /// Grade a whole class. Students who already have results are not graded again.
        #[arg(long)]
        class: bool,
        #[command(flatten)]
        selection: grade::desk::Selection,
        /// The directory for the results.
        #[arg(long)]
        out: PathBuf,
    },
    #[cfg(feature = "archives")]
    #[command(flatten)]
    Hosted(grade::autograder::Command),
    /// Check that hostile code in a submission gets no points and cannot leave the grading sandbox.
    CheckGrading,
    /// Run a command in the sandbox, for the grader.
    #[command(hide = true)]
    Launch {
        /// The command and its limits, as JSON.
        #[arg(long)]
        job: String,
        /// Further arguments of the command.
        arguments: Vec<String>,
    },
    /// Check that the grader recognises the solution of each edition of the handout, and gives it every point.
    CheckEditions {
        /// The projects to grade (default: all).
        projects: Vec<String>,
    },
    /// Check that each release of the handout compiles, and passes its graded tests with the solution carried along.
    CheckHandouts {
        /// The releases in their order, such as `2a 3b full` (default: all).
        releases: Vec<String>,
    },
    /// Check that without a project's exercises each of its tests fails and names one, and earlier projects pass.
    CheckBlanks {
        /// The projects to check (default: all).
        projects: Vec<String>,
        /// The earlier projects whose tests must still pass, separated by commas (default: all).
        #[arg(long, value_delimiter = ',')]
        earlier: Option<Vec<String>>,
    },
    /// Check that the grader gives every point to the second solution, in lab/plain.
    CheckPlain {
        /// The projects to check (default: all).
        projects: Vec<String>,
        /// Instead, check that each exercise makes a test pass, and that a graded test detects each listed mistake.
        #[arg(long)]
        mistakes: bool,
        /// With `--mistakes`, skip the typical mistakes, which need the cluster tests.
        #[arg(long, requires = "mistakes")]
        quick: bool,
    },
    /// Check on both solutions that clients see the bug of every hunt, and that its seeds pass without the bug.
    CheckHunts {
        /// The projects to check (default: all).
        projects: Vec<String>,
    },
    /// Check that the design projects' tests accept the reference solutions, and score typical mistakes by their harm.
    #[cfg(feature = "upkeep")]
    CheckDesign {
        /// The projects to check, such as `design-raft` (default: all, and the handouts).
        projects: Vec<String>,
        /// Check only `rules`, `handouts`, `alternatives`, or the entries whose `what` or `breaks` contains this text.
        /// Separate several texts with `|`.
        #[arg(long)]
        only: Option<String>,
        /// For each mistake, run only as many tests and seeds as its bounds need.
        #[arg(long)]
        quick: bool,
    },
    /// Mutate the solution's exercises mechanically, and check that the graded tests detect 95 % of the mutants.
    #[cfg(feature = "upkeep")]
    CheckMutation(mutation::Options),
}

/// Runs a command.
pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Markers => markers::check(),
        Command::Blank { project, and_later, no_hints, detail, out } => {
            let help = handout::Help::chosen(!no_hints, detail.as_deref())?;
            handout::run_for_project(&project, and_later, &out, help)?;
            handout::tools::share().map(|()| print_next(&out))
        }
        Command::Handout { track, from, through, release, language, no_hints, detail, out } => {
            let help = handout::Help::chosen(!no_hints, detail.as_deref())?;
            let refuse = |reason: &str| Err(Error::Usage(reason.to_owned()));
            let language = design::language::Language::named(&language)?;
            match (track, language) {
                (Track::Guided, Some(_)) => refuse("LANGUAGE needs TRACK=design; the guided track is in Rust"),
                (Track::Guided, None) if release.is_some() => {
                    refuse("RELEASE needs TRACK=design; the guided track takes THROUGH")
                }
                (Track::Guided, None) => {
                    handout::run(&out, handout::Span { from: from.as_deref(), through: through.as_deref() }, help)
                        .and_then(|_| handout::tools::share())
                }
                (Track::Design, _) if from.is_some() => refuse("omit FROM: it is for the guided track"),
                (Track::Design, _) if help.full_detail => {
                    refuse("omit DETAIL: only the guided track's chapters have it")
                }
                (Track::Design, None) if through.is_some() => {
                    refuse("THROUGH is for the guided track; the design track takes RELEASE")
                }
                (Track::Design, None) => design::handout::run(&out, release.unwrap_or(1)).map(drop),
                (Track::Design, Some(_)) if through.is_some() || release.is_some() || no_hints => {
                    refuse("omit RELEASE, THROUGH and HINTS: this language has one handout, with RPC and Raft")
                }
                (Track::Design, Some(language)) => design::language_handout::run(&out, &language),
            }?;
            print_next(&out);
            Ok(())
        }
        Command::Reference { work, exercise, take } => {
            crate::reference::run(&work, &exercise, take).map(|report| print!("{report}"))
        }
        Command::Grade { submission, class, selection, out } => match class {
            true => grade::class::all(&submission, &selection, &out).map(drop),
            false => grade::class::one(&submission, &selection, &out),
        },
        Command::Launch { job, arguments } => crate::sandbox::launch(&job, arguments),
        #[cfg(feature = "archives")]
        Command::Hosted(command) => grade::autograder::run(command),
        Command::CheckGrading => grade::hostile::check(),
        Command::CheckEditions { projects } => grade::check::run(projects),
        Command::CheckHandouts { releases } => handout::check::run(&releases),
        Command::CheckHunts { projects } => crate::hunt::check::run(&projects),
        Command::CheckBlanks { projects, earlier } => markers::check::run(&projects, earlier.as_deref()),
        Command::CheckPlain { projects, mistakes: true, quick } => plain::check_mistakes(&projects, quick),
        Command::CheckPlain { projects, .. } => grade::check::second_solution(projects),
        #[cfg(feature = "upkeep")]
        Command::CheckDesign { projects, only, quick } => design::check::run(&projects, only.as_deref(), quick),
        #[cfg(feature = "upkeep")]
        Command::CheckMutation(options) => mutation::check(&options),
    }
}

/// Prints the first command to run in a new handout.
fn print_next(out: &Path) {
    println!("Next: cd {} && make progress", crate::release::quoted(out));
}
