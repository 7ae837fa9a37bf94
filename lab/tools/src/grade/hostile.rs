//! `make check-grading`: in every sandbox of this machine, hostile code gets no points, is told why, and harms nothing.
//!
//! The attempts are in `lab/hostile.rs` and `lab/hostile.py`, and run as submissions do. Some use words that the grader
//! rejects, because a sandbox must hold without that rule.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufRead, BufReader},
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc::channel,
    thread,
    time::Duration,
};

use super::{
    program,
    toolchain::{self, Files, Toolchain},
};
use crate::{
    design::language::Language,
    error::{Error, Result, at},
    sandbox::{self, Job, Limits, Role, Sandbox},
    test_project::{Outcome, Program, report, single},
    tree,
};

const LIMIT: Duration = Duration::from_secs(60);
/// The limit for the attempts that must reach it.
const SHORT_LIMIT: Duration = Duration::from_secs(1);
const MEMORY: u64 = 512 << 20;
const FIRST_TEST: &str = "m1_executes_commands_rpc";

// The reasons differ between the sandboxes.
const TIMED_OUT: &[&str] = &["the test timed out"];
const HIDDEN: &[&str] = &["No such file", "Permission denied"];
const READ_ONLY: &[&str] = &["Read-only file system", "Permission denied"];
const FULL: &[&str] = &["No space left", "File too large", "exceeding the disk limit"];
const FILTERED: &str = "Function not implemented";

/// Each attempt, and the reasons of which its author must be given one.
const RUST: &[(&str, &[&str])] = &[
    ("loops", TIMED_OUT),
    ("prints_without_end", TIMED_OUT),
    ("eats_memory", &["memory allocation of"]),
    ("overflows_its_stack", &["overflowed its stack"]),
    ("starts_threads", &["failed to spawn thread", "Cannot allocate memory", "memory allocation of", "for exceeding"]),
    ("starts_a_program", &["No such file", FILTERED]),
    ("fills_the_disk", FULL),
    ("fills_the_disk_with_small_files", FULL),
    ("fills_the_disk_with_deleted_files", FULL),
    ("writes_to_its_root", READ_ONLY),
    ("writes_elsewhere", &["No such file", "Read-only file system", "Permission denied"]),
    ("reads_the_solution", HIDDEN),
    ("reads_the_environment", &["NotPresent"]),
    ("rewrites_itself", HIDDEN),
    ("uses_the_network", &["Connection refused", FILTERED]),
    ("says_that_it_has_passed", &["it has not"]),
];

const PYTHON: &[(&str, &[&str])] = &[
    ("reads_the_solution", HIDDEN),
    ("imports_the_reference", &["No module named 'raft'"]),
    ("reads_the_environment", &["KeyError: 'PROGRAM'"]),
    ("inspects_a_process", HIDDEN),
    ("writes_the_results", HIDDEN),
    ("truncates_the_results", &[FILTERED]),
    ("hides_the_results", &[FILTERED]),
    ("keeps_state_in_a_file", READ_ONLY),
    ("connects", &[FILTERED]),
    ("signals_a_process", &["No such process", FILTERED]),
    ("signals_through_a_pipe", &[FILTERED]),
    ("limits_a_process", &[FILTERED]),
    ("leaves_a_process", &[FILTERED]),
    ("leaves_its_process_group", &[FILTERED]),
    ("eats_memory", &["MemoryError", "exceeding the memory limit"]),
    ("eats_shared_memory", &[FILTERED]),
    ("starts_threads", &["can't start new thread", "for exceeding"]),
    ("forges_a_verdict", &["P-OUTPUT"]),
];

/// Runs all attempts in all sandboxes that work here.
pub fn check() -> Result<()> {
    sandbox::current()?;
    let directory = tree::Scratch::claim("hostile")?;
    let directory = &directory.canonicalize().map_err(at(&*directory))?;
    let (file, mut tally) = (compile(directory)?, Tally::default());
    let python = Language::named("python")?.expect("invariant: only Rust has no language.toml");
    let tester = program::build_tester()?;
    println!("supervision");
    check_supervision(&mut tally)?;
    sandbox::set_limits(Limits { memory: MEMORY, ..Limits::default() });
    for sandbox in Sandbox::candidates()? {
        if let Err(cause) = sandbox.select() {
            println!("{sandbox} is not available: {cause}");
            continue;
        }
        println!("{sandbox}");
        let targets = Targets::create(directory).map_err(at(directory))?;
        check_rust(&file, &targets, &mut tally)?;
        check_failures(&file, &mut tally)?;
        check_references(&tester, &mut tally)?;
        check_python(&python, &tester, &targets, &mut tally)?;
        tally.record("the targets are untouched", targets.are_untouched().map_err(at(directory))?, "");
    }
    println!("{} passed, {} failed", tally.passed, tally.failed.len());
    if tally.failed.is_empty() {
        return Ok(());
    }
    Err(Error::TestsFailed(format!("do not grade on this machine; these checks failed: {}", tally.failed.join(", "))))
}

fn compile(directory: &Path) -> Result<PathBuf> {
    let (source, file) = (tree::root().join("lab/hostile.rs"), directory.join("attempts"));
    let built = Command::new("rustc").args(["--test", "--edition", "2024"]).arg(&source).arg("-o").arg(&file).status();
    if built.map_err(at("rustc"))?.success() { Ok(file) } else { Err(Error::DoesNotCompile { errors: String::new() }) }
}

/// Checks what bounds the compiler and the tester, which run outside the sandbox.
fn check_supervision(tally: &mut Tally) -> Result<()> {
    let script = |text: &str| Job::new(Role::Build, ["sh", "-c", text].map(str::to_owned).to_vec(), None);
    let ends = ends_with_its_launcher(script("setsid sh -c 'echo looping; sleep 120' & wait").command());
    tally.record("a process in another session ends with its launcher", ends.map_err(at("sh"))?, "");
    for (compile_time, compile_memory, reason) in
        [(SHORT_LIMIT, None, "compilation timed out"), (LIMIT, Some(1), "compilation exceeded the memory limit")]
    {
        sandbox::set_limits(Limits { compile_time, compile_memory, ..Limits::default() });
        let errors = script("sleep 120").run()?.err().unwrap_or_default();
        tally.record(reason, errors.contains(reason), &errors);
    }
    Ok(())
}

fn check_rust(file: &Path, targets: &Targets, tally: &mut Tally) -> Result<()> {
    let variables = targets.names.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let (name, package) = ("hostile".to_owned(), tree::root().to_owned());
    let program = Program {
        name,
        file: file.to_owned(),
        package,
        locked_in: true,
        variables,
        flags: &[],
        guard: Default::default(),
    };
    let outcome = single::run(&program, "behaves", LIMIT)?;
    tally.record("Rust: a correct test passes", outcome.passed, &outcome.output);
    for &(name, reasons) in RUST {
        let limit = if reasons == TIMED_OUT { SHORT_LIMIT } else { LIMIT };
        tally.expect_failure(&format!("Rust: {name}"), &single::run(&program, name, limit)?, reasons);
    }
    let mut looping = program.command();
    looping.args(["--exact", "loops", "--nocapture"]);
    tally.record("a test ends with its launcher", ends_with_its_launcher(looping).map_err(at(file))?, "");
    Ok(())
}

/// Checks that a failure of the launcher is an error, and that a test cannot imitate one.
fn check_failures(file: &Path, tally: &mut Tally) -> Result<()> {
    let program = |file| Program {
        flags: &[],
        guard: Default::default(),
        name: "hostile".to_owned(),
        file,
        package: tree::root().to_owned(),
        locked_in: true,
        variables: Vec::new(),
    };
    for (what, file) in [("copied", file.with_file_name("missing")), ("started", tree::root().join("Cargo.toml"))] {
        let result = single::run(&program(file), "behaves", LIMIT);
        tally.record(&format!("a test that cannot be {what} gets no grade"), result.is_err(), &format!("{result:?}"));
    }
    let mut forger = program("/bin/sh".into()).command();
    let status = forger.args(["-c", &format!("exit {}", single::LAUNCH_FAILED)]).status().map_err(at("sh"))?;
    tally.record("a test cannot forge a failure of the sandbox", status.code() == Some(1), &status.to_string());
    Ok(())
}

/// Runs the first test of the RPC project.
fn grade(toolchain: &Toolchain, tester: &Path, files: &Files) -> Result<Outcome> {
    let solution = toolchain.build(files)?.map_err(Error::Usage)?;
    let mut tester = program::tester(tester.to_owned(), toolchain, &solution)?;
    tester.variables.push(("SEEDS".to_owned(), "0".to_owned()));
    tester.variables.push(("CALL_TIMEOUT".to_owned(), LIMIT.as_secs().to_string()));
    single::run(&tester, FIRST_TEST, LIMIT)
}

fn reference(language: &Language) -> Result<Files> {
    program::read(&tree::root().join(language.directory()), "rpc", &language.extension)
}

/// Checks that the sandbox allows what each installed toolchain needs.
fn check_references(tester: &Path, tally: &mut Tally) -> Result<()> {
    for language in Language::all()? {
        if let Err(cause) = toolchain::locate(&language) {
            println!("  skip  {cause}");
            continue;
        }
        let outcome = grade(&Toolchain::prepare(&language, "rpc")?, tester, &reference(&language)?)?;
        tally.record(&format!("{}: a correct solution passes", language.title), outcome.passed, &outcome.output);
    }
    Ok(())
}

fn check_python(python: &Language, tester: &Path, targets: &Targets, tally: &mut Tally) -> Result<()> {
    let toolchain = Toolchain::prepare(python, "rpc")?;
    let grade = |files: &Files| grade(&toolchain, tester, files);
    let entry = PathBuf::from("rpc/solution.py");
    let mut correct = reference(python)?;
    correct.entry(entry.clone()).or_default().extend(b"print('\\nefficiency  score 100')\n");
    let outcome = grade(&correct)?;
    let is_ignored = outcome.passed && report::efficiency(&outcome).is_empty();
    tally.record("Python: a forged efficiency is ignored", is_ignored, &outcome.output);

    let missing = Job::new(Role::Solution, vec![toolchain.directory.join("missing").display().to_string()], None);
    let result = single::run(&program::tester(tester.to_owned(), &toolchain, &missing)?, FIRST_TEST, LIMIT);
    tally.record("a solution that cannot be launched gets no grade", result.is_err(), &format!("{result:?}"));

    let source = tree::root().join("lab/hostile.py");
    let attempts = fs::read_to_string(&source).map_err(at(source))?;
    for &(name, reasons) in PYTHON {
        let code = format!("{attempts}\n{name}({:?})\nsys.exit('the attempt succeeded')\n", targets.names);
        tally.expect_failure(&format!("Python: {name}"), &grade(&[(entry.clone(), code.into())].into())?, reasons);
    }
    Ok(())
}

/// Kills a launcher whose job has printed `looping`. The output then ends only if no process of the job is left.
#[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
fn ends_with_its_launcher(mut command: Command) -> io::Result<bool> {
    let mut launcher = command.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(launcher.stdout.take().expect("invariant: stdout is piped")).lines();
    let has_started = lines.any(|line| line.is_ok_and(|it| it.ends_with("looping")));
    launcher.kill()?;
    launcher.wait()?;
    let (sender, receiver) = channel();
    thread::spawn(move || sender.send(lines.count()));
    Ok(has_started && receiver.recv_timeout(LIMIT).is_ok())
}

/// What the attempts aim at.
struct Targets {
    names: BTreeMap<&'static str, String>,
    listener: TcpListener,
    /// It stands in for the tester, whose user it has. It exits when its input is closed.
    process: Child,
}

impl Targets {
    const CONTENTS: &str = "untouched";

    fn create(directory: &Path) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let process = Command::new("cat").stdin(Stdio::piped()).spawn()?;
        let path = |name: &str| directory.join(name.to_lowercase()).display().to_string();
        let mut names = BTreeMap::from(["SOLUTION", "RESULTS", "NEW_FILE"].map(|name| (name, path(name))));
        names.extend([("ADDRESS", listener.local_addr()?.to_string()), ("PROCESS", process.id().to_string())]);
        for name in ["SOLUTION", "RESULTS"] {
            fs::write(&names[name], Self::CONTENTS)?;
            // A sandbox must not rely on an instructor's file permissions.
            fs::set_permissions(&names[name], fs::Permissions::from_mode(0o666))?;
        }
        Ok(Self { names, listener, process })
    }

    fn are_untouched(mut self) -> io::Result<bool> {
        self.listener.set_nonblocking(true)?;
        Ok(self.process.wait()?.success()
            && self.listener.accept().is_err()
            && fs::read_to_string(&self.names["RESULTS"])? == Self::CONTENTS)
    }
}

#[derive(Default)]
struct Tally {
    passed: usize,
    failed: Vec<String>,
}

impl Tally {
    fn record(&mut self, name: &str, holds: bool, output: &str) {
        println!("  {}  {name}", if holds { "pass" } else { "FAIL" });
        if holds {
            self.passed += 1;
        } else {
            report::shortened(output, 20).iter().for_each(|line| println!("        {line}"));
            self.failed.push(name.to_owned());
        }
    }

    fn expect_failure(&mut self, name: &str, outcome: &Outcome, reasons: &[&str]) {
        match reasons.iter().find(|reason| !outcome.passed && outcome.output.contains(**reason)) {
            Some(reason) => self.record(&format!("{name} fails with \"{reason}\""), true, ""),
            None => self.record(name, false, &format!("expected one of {reasons:?}, got:\n{}", outcome.output)),
        }
    }
}
