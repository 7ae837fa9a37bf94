//! `tinykv-tester`: runs the graded tests of RPC, Raft and Raft's finale on a program in any language.
//!
//! The tests, their points and the trace viewer are built in, so students need neither Rust nor this tree. The tester
//! exits with 0 if all chosen tests pass, with 1 otherwise, and with 2 if it cannot parse its arguments. `check` finds
//! bugs in any Raft instead.

mod check;

use std::env;
use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use design_program::{Program, raft, rpc};
use lab_tools::labs::{Labs, Project};
use lab_tools::test_project::built_in;

const PROJECTS: [&str; 3] = [
    include_str!("../../rpc/project.toml"),
    include_str!("../../raft/project.toml"),
    include_str!("../../mixed/project.toml"),
];

const ENVIRONMENT: &str = "\
Environment:
  PROGRAM       The shell command that starts your program (required, except by `check`)
  SEEDS         One seed such as 7, or a range such as 0..50, which is the default
  ONLY          The faults and operations of a shrunk run, as its report prints them
  CALL_TIMEOUT  The seconds that one call of your program may take; 10 by default

Example:
  PROGRAM='python3 -m tinykv raft' tinykv-tester test-project design-raft --milestone 1

The protocol is in docs/lab/design/protocol.md, which the packages install as share/doc/tinykv/tester-protocol.md.";

/// Run the graded tests of the RPC and Raft design projects on a program in any language.
#[derive(Parser)]
#[command(name = "tinykv-tester", after_help = ENVIRONMENT)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the tests of one project, and print the points.
    TestProject {
        /// The project: design-rpc, design-raft or design-mixed.
        id: String,
        /// Run only the tests whose names contain this text.
        #[arg(long, default_value = "", hide_default_value = true)]
        only: String,
        /// Run only the tests of this milestone.
        #[arg(long)]
        milestone: Option<u32>,
    },
    /// Run one test, and show all that the program prints.
    ReplayTest {
        /// The test's name.
        name: String,
    },
    /// Reduce a failure to the faults and operations that it needs.
    ShrinkTest {
        /// The test's name. SEEDS selects the seed.
        name: String,
    },
    /// Find safety and liveness bugs in any step-driven Raft, without points.
    Check(check::Arguments),
    #[command(flatten)]
    Handout(built_in::HandoutCommand),
    /// Run one test in this process, with the arguments and the last line of a libtest program.
    #[command(hide = true, long_flag = "exact")]
    Exact {
        name: String,
        #[arg(long)]
        nocapture: bool,
        #[arg(long)]
        test_threads: Option<u32>,
    },
}

fn main() -> ExitCode {
    // Without it, traces would go into a tree that happens to contain the working directory.
    let target =
        env::current_dir().unwrap_or_default().join(env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()));
    // SAFETY: no other thread has started.
    unsafe { env::set_var("CARGO_TARGET_DIR", target) };
    let Arguments { command } = tinykv_program::parse_flags!();
    run(command).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn run(command: Command) -> Result<ExitCode, Box<dyn Error>> {
    let labs = built_in::labs(&PROJECTS)?;
    let with_program = |name: &str| project_of_test(&labs, name).and_then(|project| Ok((project, program(project)?)));
    match command {
        Command::TestProject { id, only, milestone } => {
            let unknown = |_| format!("PROGRAM works with design-rpc, design-raft and design-mixed, but not with {id}");
            let project = labs.any_project(&id).map_err(unknown)?;
            let program = program(project)?;
            // One message, instead of the same failure in every test.
            program
                .check()
                .map_err(|broken| format!("`{}` fails with {}\n{}", program.command, broken.id, broken.details))?;
            built_in::run(project, &only, milestone)?;
        }
        Command::ReplayTest { name } => {
            with_program(&name)?;
            built_in::replay(&name)?;
        }
        Command::ShrinkTest { name } => {
            with_program(&name)?;
            built_in::shrink(&name)?;
        }
        Command::Check(arguments) => return Ok(check::run(&arguments)),
        Command::Handout(command) => built_in::run_in_handout(&labs, command)?,
        Command::Exact { name, .. } => {
            let (project, program) = with_program(&name)?;
            return Ok(run_test(project, name.leak(), &program));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn project_of_test<'a>(labs: &'a Labs, name: &str) -> Result<&'a Project, String> {
    let unknown =
        |_| format!("RPC, Raft and its finale have no test `{name}`; use a whole name from the table of points");
    labs.project_of_test(name).map_err(unknown)
}

fn program(project: &Project) -> Result<Program, String> {
    let command = variable("PROGRAM").ok_or("PROGRAM is not set; set it to the command that starts your program")?;
    let mut program = Program::new(command, if project.suffix() == "rpc" { "rpc" } else { "raft" });
    program.is_default = variable("DEFAULT_PROGRAM").as_ref() == Some(&program.command);
    program.shows_stderr = variable("SHOW_STDERR").is_some();
    with_call_timeout(program)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.trim().is_empty())
}

fn with_call_timeout(mut program: Program) -> Result<Program, String> {
    if let Some(text) = variable("CALL_TIMEOUT") {
        let invalid = format!("CALL_TIMEOUT={text} is not valid; use a whole number of seconds, such as 600");
        program.call_timeout = Duration::from_secs(text.parse().ok().filter(|&seconds| seconds > 0).ok_or(invalid)?);
    }
    Ok(program)
}

fn run_test(project: &Project, name: &'static str, program: &Program) -> ExitCode {
    let code = program.supervise(|| match project.suffix() {
        "rpc" => test_design_rpc::run(name, rpc::start_client, rpc::start_server),
        "raft" => test_design_raft::run(name, raft::start),
        _ => test_design_mixed::run(name, |id, stored, host| {
            test_design_mixed::scenarios::start(raft::start, id, stored, host)
        }),
    });
    if code == ExitCode::SUCCESS {
        println!("\ntest result: ok. 1 passed; 0 failed");
    }
    code
}
