//! A correct program behaves exactly as the same solution in Rust does, and each kind of faulty program is told why it
//! fails. `faulty.py` has the programs.

use std::env;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use design_harness::{SUPERVISOR, World};
use design_program::{Program, raft, rpc};
use raft_interface::Start;
use test_design_raft::cluster::Cluster;
use test_design_raft::workload::{ALL_FAULTS, EVERYTHING};

const ELECTION: &str = "m1_elects_a_leader_raft";

fn python(project: &str, fault: &str) -> String {
    let here = env::var("CARGO_MANIFEST_DIR").expect("CARGO_MANIFEST_DIR, which cargo test sets");
    format!("PYTHONPATH=\"{here}/../languages/python\" python3 -B -S \"{here}/tests/faulty.py\" {project} {fault}")
}

/// The other tests start this one in a process of its own, to read its report. Alone, it runs a correct program.
#[test]
fn graded_test() -> ExitCode {
    let name: &str = env::var("GRADED").unwrap_or_else(|_| ELECTION.to_owned()).leak();
    let project = name.rsplit('_').next().unwrap();
    let command = python(project, &env::var("FAULT").unwrap_or_else(|_| "none".to_owned()));
    let mut program = Program::new(command + &env::var("REDIRECT").unwrap_or_default(), project);
    program.shows_stderr = env::var_os("SHOW_STDERR").is_some();
    if env::var_os("IMPATIENT").is_some() {
        program.call_timeout = Duration::from_secs(3);
    }
    program.supervise(|| match project {
        "rpc" => test_design_rpc::run(name, rpc::start_client, rpc::start_server),
        _ => test_design_raft::run(name, raft::start),
    })
}

fn command(directory: &Path, name: &str, fault: &str) -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", "graded_test", "--nocapture"]).current_dir(directory).env("CARGO_TARGET_DIR", directory);
    command.envs([("GRADED", name), ("FAULT", fault), ("SEEDS", "0")]).env_remove("ONLY");
    command
}

#[track_caller]
fn report(name: &str, fault: &str, variables: &[(&str, &str)], expected: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let output = command(directory.path(), name, fault).envs(variables.iter().copied()).output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    expected.iter().for_each(|text| assert!(report.contains(text), "`{text}` is missing from:\n{report}"));
    report
}

/// The digest of a run with all requests and faults. Runs of one seed share their first `calm` microseconds.
fn digest(start: Start, calm: u64, is_search: bool) -> u64 {
    SUPERVISOR.get().inspect(|supervisor| supervisor.begin_run(is_search));
    let mut world = World::new(3, 0, None);
    let mut cluster = Cluster::new(&mut world, start, 3).unwrap();
    cluster.run_for(calm).and_then(|()| cluster.run_under_faults(ALL_FAULTS, EVERYTHING)).unwrap();
    assert!(cluster.counts.snapshots > 0 && !cluster.read_indexes.is_empty());
    drop(cluster);
    world.trace.digest()
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn a_port_of_the_reference_solution_has_its_traces_with_and_without_the_cache() {
    let runs = [(1_000_000, false), (1_000_000, true), (1_000_000, true), (1_500_000, true)];
    let digests = |start: Start| runs.map(|(calm, is_search)| digest(start, calm, is_search));
    let expected = digests(my_raft::start);
    assert_ne!(expected[0], expected[3]);
    assert_eq!(Program::new(python("raft", "none"), "raft").supervise(|| digests(raft::start)), expected);
}

#[test]
fn the_largest_inputs_and_any_text_reach_the_program() {
    for name in ["m8_handles_the_limits_raft", "m3_recovers_any_text_rpc", "m4_many_clients_rpc"] {
        report(name, "none", &[], &["test result: ok"]);
    }
}

#[test]
fn a_crash_shows_the_call_and_the_traceback() {
    let expected = ["  P-EXIT  ", "exit status: 1", r#"{"op":"tick""#, "| KeyError: 'missing'", "  trace   "];
    report(ELECTION, "crashes", &[], &expected);
    report(ELECTION, "overflows_its_stack", &[], &["| fatal error: stack overflow"]);
    report(ELECTION, "remembers_earlier_runs", &[], &["global variables", "AssertionError: started twice"]);
}

#[test]
fn a_crash_in_a_search_shows_the_run_that_led_to_it() {
    let expected = ["  P-EXIT  ", "exit status: 3", "the shortest failing run"];
    report("m3_survives_the_search_raft", "crashes_in_the_search", &[], &expected);
}

#[test]
fn a_hang_is_reported() {
    report(
        ELECTION,
        "hangs",
        &[("IMPATIENT", "1")],
        &["  P-HANG  ", "a loop that does not end", "| spinning", " in spin"],
    );
}

#[test]
fn host_calls_do_not_extend_the_time_of_a_call() {
    report("m3_survives_the_search_raft", "hangs_in_the_search", &[("IMPATIENT", "1")], &["  P-HANG  "]);
}

#[test]
fn a_looping_program_does_not_outlive_a_killed_tester() {
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("alive");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    // With a second command, the program is a grandchild of the tester.
    let variables = [("REDIRECT", " 9>alive; exit"), ("SHOW_STDERR", "1")];
    let mut tester =
        command(directory.path(), ELECTION, "hangs").envs(variables).stdout(Stdio::piped()).spawn().unwrap();
    let mut pipe = File::open(pipe).unwrap();
    assert!(BufReader::new(tester.stdout.take().unwrap()).lines().any(|line| line.unwrap().ends_with("| spinning")));
    tester.kill().unwrap();
    tester.wait().unwrap();
    assert_eq!(pipe.read(&mut [0]).unwrap(), 0);
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn an_invalid_line_is_quoted_with_its_fault() {
    for (line, id, reason) in [
        ("became \x1b[1mleader", "  P-OUTPUT  ", "`became \u{fffd}[1mleader` to standard output"),
        (r#"{"term": 3}"#, "  P-OUTPUT  ", "print to standard error"),
        (r#"{"op":"send","message":{"msg_type":"MsgAppend","trem":1}}"#, "  P-PROTOCOL  ", "unknown field `trem`"),
        (r#"{"op":"send","message":{"msg_type":"MsgApp"}}"#, "  P-PROTOCOL  ", "there is no MessageType `MsgApp`"),
        (r#"{"op":"apply","entry":{"data":"a b"}}"#, "  P-PROTOCOL  ", "must be base64"),
        (r#"{"op":"apply","entry":{"entry_type":"EntryConfChange"}}"#, "  P-PROTOCOL  ", "with `change`"),
        (r#"{"op":"sync","token":-1}"#, "  P-PROTOCOL  ", "`-1`"),
        (r#"{"op":"random","bound":0}"#, "  P-PROTOCOL  ", "nonzero"),
    ] {
        report(ELECTION, "writes_line", &[("LINE", line)], &[id, reason]);
    }
    report(ELECTION, "syncs_forever", &[], &["100,000 outputs", "during this call of node"]);
    report(ELECTION, "floods", &[], &["  P-PROTOCOL  ", "128 MiB in one call"]);
}

#[test]
fn a_command_that_does_not_speak_the_protocol_fails_the_check() {
    for (command, id, reason) in [
        ("./no-such-program", "P-EXIT", "no-such-program"),
        ("echo Welcome", "P-OUTPUT", "Welcome"),
        (r#"echo '{"op":"return","value":2}'"#, "P-PROTOCOL", "version"),
    ] {
        let broken = Program::new(command.to_owned(), "raft").check().unwrap_err();
        assert!(broken.id == id && broken.details.contains(reason), "{broken:?}");
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn nondeterminism_is_told_from_shared_state() {
    report(ELECTION, "uses_own_randomness", &[], &["  REPLAY  ", "not deterministic", "it once wrote"]);
    report(ELECTION, "shares_a_counter", &[], &["  P-STATE  ", "shares state between nodes"]);
}

/// In the runs that are not audited, only this keeps a node from recovering out of a global variable.
#[test]
fn a_node_restarts_in_another_process() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let record = format!("case $line in *start_server*) echo $$ >>'{}';; esac", file.path().display());
    let command = format!(r#"while read -r line; do {record}; echo '{{"op":"return","value":1}}'; done"#);
    Program::new(command, "rpc").supervise(|| (0..3).for_each(|_| drop(rpc::start_server(Default::default()))));
    let processes = Vec::from_iter(BufReader::new(file).lines().map(Result::unwrap));
    assert!(processes.len() == 3 && processes.windows(2).all(|pair| pair[0] != pair[1]), "{processes:?}");
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn state_that_survives_a_crash_in_memory_is_reported() {
    report("m3_survives_power_failures_raft", "survives_in_memory", &[], &["  P-STATE  ", "across a simulated crash"]);
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn state_that_survives_a_crash_in_a_file_is_reported() {
    report("m3_survives_power_failures_raft", "survives_in_a_file", &[], &["got the same calls twice", "file"]);
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn a_bug_is_shrunk_and_its_commands_name_the_program() {
    let variables = [("SEEDS", "0..50"), ("SHRINK", "1")];
    report(
        "m1_elects_under_faults_raft",
        "votes_twice",
        &variables,
        &["(safety)", "votes_twice' ONLY=", "the failure needs"],
    );
}

#[test]
#[ignore = "slow: make test-all PARTS=languages"]
fn the_limit_on_memory_holds() {
    report("m4_bounded_space_rpc", "keeps_every_request", &[], &["  C-SPACE  ", "the server's memory"]);
}

#[test]
fn a_program_cannot_print_a_score() {
    let expected = ["| efficiency  score 999", "\nefficiency  score 100"];
    let report = report("m8_efficiency_raft", "forges_a_score", &[("SHOW_STDERR", "1")], &expected);
    assert!(!report.contains("\nefficiency  score 999"), "{report}");
}
