//! Replay, shrinking, the trace viewer and the command line.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use test_raftstore::sim::campaign;
use test_raftstore::sim::shrink::minimize;
use test_raftstore::sim::{InjectedBug, Settings, Simulation};
use test_raftstore::trace::default_folder;
use test_raftstore::verdict::Failure;

#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn a_seed_is_its_own_replay() {
    for (seed, settings) in (0..5).map(|seed| (seed, Settings::campaign())).chain([(1, Settings::transactions())]) {
        let run = || {
            let mut simulation =
                Simulation::with_settings(seed, settings.clone().with(|it| it.trace_capacity = usize::MAX));
            let report = simulation.run().unwrap_or_else(|failure| panic!("{failure}"));
            (simulation.trace().to_json_lines(), report.digest, report.steps)
        };
        let (first, second) = (run(), run());
        assert!(first.0.len() > 100_000, "seed {seed}: a trace of {} bytes", first.0.len());
        assert!(first == second, "seed {seed}: two runs differ");
    }
}

#[test]
fn the_old_names_of_flags_are_accepted_but_a_run_without_seeds_is_not() {
    let old: [&[&str]; 5] = [
        &["--self-running"],
        &["--most-are-lost"],
        &["--all-mistakes"],
        &["--lie", "forget-vote"],
        &["--only", "wish:1"],
    ];
    for flags in old {
        let program = std::env::current_exe().unwrap().with_file_name("../../../../sim");
        let output = Command::new(program).args(flags).args(["--seeds", "5..5"]).output().unwrap();
        // The first argument that is wrong ends the program.
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && printed.contains("it contains no seed"), "{flags:?}: {printed}");
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn a_failing_seed_shrinks_to_what_it_needs() {
    let settings = Settings::three_stores("shrink").with(|it| it.injected_bug = Some(InjectedBug::ReadLocally));
    let shrunk = (0..20).find_map(|seed| minimize(seed, &settings, 1_000)).expect("stale reads are noticed");
    let seed = shrunk.failure.seed;
    assert!(shrunk.needed.0.len() * 5 < shrunk.before, "{} of {} events are left", shrunk.needed, shrunk.before);
    let failure = Simulation::with_settings(seed, shrunk.settings.clone()).run().expect_err("the smallest run fails");
    assert_eq!((failure.id, failure.step), (shrunk.failure.id, shrunk.failure.step));
    // Each of the events that are left is needed.
    for event in &shrunk.needed.0 {
        let mut fewer = shrunk.needed.clone();
        fewer.0.remove(event);
        let outcome = Simulation::with_settings(seed, settings.clone().with(|it| it.only = Some(fewer))).run();
        assert!(outcome.is_ok(), "the run fails without {event}, too");
    }
}

/// The page as a browser renders it when opened at `fragment`.
fn browse(page: &Path, fragment: &str) -> String {
    let url = format!("file://{}#{fragment}", page.display());
    let output = Command::new("bash").arg("../scripts/browse.sh").arg(url).stderr(Stdio::inherit()).output().unwrap();
    assert!(output.status.success(), "the browser: {}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The run that a page embeds.
fn data_of(page: &Path) -> serde_json::Value {
    let written = fs::read_to_string(page).unwrap();
    let data = written.split_once("id=data>").and_then(|(_, rest)| rest.split_once("</script>")).unwrap().0;
    serde_json::from_str(data).unwrap()
}

/// A failure whose trace is in `directory`.
fn failed_run(directory: &Path) -> Box<Failure> {
    let buggy = Settings::three_stores("page").with(|it| it.injected_bug = Some(InjectedBug::ReadLocally));
    campaign::run(0..50, 1, &buggy, directory, |_, _| {}).expect_err("local reads are noticed")
}

#[test]
fn a_failed_run_leaves_a_page_with_its_events() {
    let directory = tempfile::tempdir().unwrap();
    let failure = failed_run(directory.path());
    let data = data_of(failure.trace.as_ref().expect("the page is there"));
    assert_eq!(data["verdict"]["rule"], failure.id);
    assert!(data["events"].as_array().is_some_and(|events| events.len() > 100));
}

#[test]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
fn a_browser_shows_a_failed_run() {
    let directory = tempfile::tempdir().unwrap();
    let failure = failed_run(directory.path());
    let path = failure.trace.as_ref().unwrap();
    let page = browse(path, "");
    let seed = format!("page, seed {}, step {}", failure.seed, failure.step);
    for shown in [failure.id, &seed, "<th>role</th>", "Key ranges by store"] {
        assert!(page.contains(shown), "{shown:?} is not in\n{page}");
    }

    let data = data_of(path);
    let won = |event: &&serde_json::Value| event["kind"] == "role" && event["role"] == "leader";
    let election = data["events"].as_array().unwrap().iter().find(won).expect("the run elects a leader");
    let page = browse(path, &format!("event={}&region={}", election["id"], election["region"]));
    assert!(page.contains("★ leader"), "the leader is not marked in\n{page}");
}

#[test]
fn the_smallest_failing_seed_is_told_whatever_the_number_of_threads() {
    let buggy = Settings::three_stores("threads").with(|it| it.injected_bug = Some(InjectedBug::ReadLocally));
    let folder = default_folder().join("threads");
    let failing = |threads| {
        let mut clean = Vec::new();
        let failure = campaign::run(0..50, threads, &buggy, &folder, |report, _| clean.push(report.seed));
        let seed = failure.expect_err("local reads are noticed").seed;
        clean.retain(|clean| *clean < seed);
        clean.sort_unstable();
        assert_eq!(clean, (0..seed).collect::<Vec<_>>(), "every smaller seed was run");
        seed
    };
    assert_eq!(failing(1), failing(3));
}
