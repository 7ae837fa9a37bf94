//! `tinykv-tester check`: searches a program's Raft for bugs, and prints each as it is found.

use std::env;
use std::num::NonZeroU64;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use design_program::{Program, raft};
use test_design_raft::checker::{Checker, DURABLE_WRITES, Externals, FEATURES, Finder};

const PROGRESS_PERIOD: Duration = Duration::from_secs(15);

/// With an election timeout of more ticks, most calls are idle ticks.
const MANY_TICKS: u64 = 100;

const DETAILS: &str = "\
The exit status is 0 without a bug, 1 with one, and 2 if the program could not be checked.
CALL_TIMEOUT sets the seconds that one call may take. Traces go to target/lab, or to lab in CARGO_TARGET_DIR.

docs/lab/design/checker.md shows how to connect a Raft. Packages install it as share/doc/tinykv/tester-checker.md.";

#[derive(clap::Args)]
#[command(after_help = DETAILS)]
pub struct Arguments {
    /// Search for this long. Shrinking takes up to 15 s more for each bug.
    #[arg(long, default_value = "90")]
    seconds: NonZeroU64,
    /// Perform this many runs, however long they take.
    #[arg(long, conflicts_with = "seconds")]
    runs: Option<NonZeroU64>,
    /// The seed of the first run.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Replay the run of --seed with only these faults and requests, and show all that the program prints.
    #[arg(long, value_name = "EVENTS", requires = "seed", conflicts_with_all = ["seconds", "runs"])]
    only: Option<Externals>,
    /// Leave out these features of the program.
    #[arg(long, value_name = "FEATURES", value_delimiter = ',', value_parser = FEATURES)]
    without: Vec<String>,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

pub fn run(arguments: &Arguments) -> ExitCode {
    let command = Vec::from_iter(arguments.command.iter().map(|word| quote(word))).join(" ");
    check(arguments, &command).unwrap_or_else(|error| {
        eprintln!("error: cannot check `{command}`\n{error}");
        ExitCode::from(2)
    })
}

fn check(arguments: &Arguments, command: &str) -> Result<ExitCode, String> {
    let mut program = crate::with_call_timeout(Program::new(format!("exec {command}"), "raft"))?;
    let mut features = features(&program)?;
    features.retain(|feature| !arguments.without.contains(feature));
    println!("features: {}", if features.is_empty() { "none".to_owned() } else { features.join(", ") });
    let checker = program.supervise(|| Checker::new(raft::start, features, raft::describe));
    println!("election timeout: about {} ticks", checker.timeout_ticks());
    if checker.timeout_ticks() > MANY_TICKS {
        println!(
            "warning: with so many ticks, a run can take minutes, during which nothing is printed\n\
             let your adapter tick the node {} times for each `tick`",
            checker.timeout_ticks() / 20
        );
    }

    let tester = quote(&env::args_os().next().unwrap_or_default().to_string_lossy());
    let without = String::from_iter(arguments.without.iter().flat_map(|feature| [" --without ", feature]));
    let replay = |seed, only: &Externals| format!("{tester} check{without} --seed {seed} --only {only} -- {command}");
    let start = Instant::now();
    let clock = || start.elapsed();
    let mut finder = Finder::new(&checker, &clock, &replay);
    program.shows_stderr = arguments.only.is_some();
    let runs = program.supervise(|| search(arguments, &mut finder))?;

    println!("\n{}", verdict(&finder, runs));
    for (number, bug) in (1..).zip(&finder.bugs) {
        println!("{number}. {} (seed {})", bug.title(), bug.failure.seed);
        bug.failure.trace.iter().for_each(|path| println!("   {}", path.display()));
        bug.variants.iter().for_each(|it| println!("   perhaps the same: {} (seed {})", it.title(), it.failure.seed));
    }
    match finder.unrepeatable {
        Some(reason) if finder.bugs.is_empty() => return Err(reason),
        Some(reason) => println!("\nwarning: these runs may not repeat\n{reason}"),
        None => {}
    }
    Ok(if finder.bugs.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn features(program: &Program) -> Result<Vec<String>, String> {
    let declared = program.features().map_err(|broken| broken.details)?;
    let features = declared.unwrap_or_else(|| FEATURES.map(str::to_owned).into());
    match features.iter().find(|it| !FEATURES.contains(&it.as_str()) && *it != DURABLE_WRITES) {
        Some(it) => {
            Err(format!("it declares the unknown feature {it:?}; use {} or {DURABLE_WRITES}", FEATURES.join(", ")))
        }
        None => Ok(features),
    }
}

/// Returns the number of runs.
fn search(arguments: &Arguments, finder: &mut Finder<Checker>) -> Result<u64, String> {
    let most_runs = if arguments.only.is_some() { Some(1) } else { arguments.runs.map(NonZeroU64::get) };
    let (mut runs, mut searched, mut next_progress) = (0, Duration::ZERO, PROGRESS_PERIOD);
    while most_runs.map_or(searched.as_secs() < arguments.seconds.get(), |most| runs < most) {
        if searched >= next_progress {
            println!("so far, {}", verdict(finder, runs));
            next_progress = searched + PROGRESS_PERIOD;
        }
        let (start, seed) = (Instant::now(), arguments.seed.wrapping_add(runs));
        match finder.examine(seed, arguments.only.as_ref()).map_err(|broken| broken.details)? {
            Some(bug) => println!("\n{}\n{}\n", bug.title(), bug.failure),
            None => searched += start.elapsed(),
        }
        runs += 1;
    }
    Ok(runs)
}

fn verdict(finder: &Finder<Checker>, runs: u64) -> String {
    let runs = if runs == 1 { "1 run".to_owned() } else { format!("{runs} runs") };
    match finder.bugs.len() {
        0 => format!("no bug in {runs}"),
        1 => format!("1 bug in {runs}"),
        bugs => format!("{bugs} distinct bugs in {runs}"),
    }
}

/// The word as a shell reads it.
fn quote(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "-_./=:,+".contains(it));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
