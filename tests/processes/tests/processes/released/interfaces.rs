//! Every released command, flag, configuration key, route, metric and make target still exists.

use std::process::Command;

use test_cluster::process::program;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT};

use super::versions::releases;
use super::{RENAMED_KEYS, read, record, root};

const NONE: [&str; 0] = [];
/// Make targets that `make handout` removes from the students' tree.
const NOT_IN_HANDOUT: [&str; 29] = [
    "autograder",
    "bench-languages",
    "bench-raft",
    "blank",
    "check-api",
    "check-blanks",
    "check-design",
    "check-editions",
    "check-grading",
    "check-handouts",
    "check-hunts",
    "check-mutation",
    "check-plain",
    "dist",
    "handout",
    "install",
    "interop",
    "interop-replay",
    "mutants",
    "my-bench",
    "my-chaos",
    "my-clean",
    "my-cluster",
    "my-shell",
    "my-stop",
    "test-deployments",
    "test-design-%",
    "test-dist",
    "uninstall",
];

/// The lines of a list, split into words.
fn entries(list: &str) -> Vec<Vec<String>> {
    let text = read(&record(list));
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let entries: Vec<Vec<String>> = lines.map(|line| line.split(' ').map(str::to_owned).collect()).collect();
    assert!(!entries.is_empty(), "{list} is empty");
    entries
}

/// Whether the program parses these arguments. `--help` keeps it from acting on them.
fn parses(command: &[String], flag: Option<&str>) -> bool {
    let flag = flag.map(|flag| if flag.ends_with('=') { format!("{flag}1") } else { flag.to_owned() });
    let mut program = Command::new(program(&command[0]));
    let output = program.args(&command[1..]).args(flag).arg("--help").output().expect("run the program");
    // Not every flag accepts "1", but only a known flag has its value checked.
    output.status.success() || String::from_utf8_lossy(&output.stderr).starts_with("error: invalid value")
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn commands_and_flags_are_accepted() {
    let mut refused = Vec::new();
    for entry in entries("commands.txt") {
        let (command, flags) = entry.split_at(entry.iter().take_while(|word| !word.starts_with('-')).count());
        assert!(!parses(command, Some("--no-such-flag=")), "{command:?} accepts any flag, so this test proves nothing");
        for flag in flags.iter().map(|flag| Some(flag.as_str())).chain([None]) {
            if !parses(command, flag) {
                refused.push(format!("{} {}", command.join(" "), flag.unwrap_or_default()));
            }
        }
    }
    assert_eq!(refused, NONE, "released commands and flags that are refused");
}

#[test]
fn configuration_files_load_with_their_values() {
    for release in releases().iter().map(|release| release.commit) {
        for name in ["tinykv-server", "tinykv-scheduler"] {
            let file = record(release).join(format!("{name}.toml"));
            let output = Command::new(program(name)).arg("--config").arg(&file).arg("--print-config").output();
            let output = output.expect("run the program");
            assert!(output.status.success(), "{}: {}", file.display(), String::from_utf8_lossy(&output.stderr));
            let printed = String::from_utf8_lossy(&output.stdout).parse().expect("--print-config prints TOML");
            let given = with_current_keys(name, read(&file).parse().expect("TOML"));
            assert_contains(&printed, &given, &format!("{name} of {release}: "));
        }
    }
}

/// A released configuration of the program `name`, with each renamed key under its current name.
fn with_current_keys(name: &str, mut config: toml::Table) -> toml::Table {
    for (_, earlier, current) in RENAMED_KEYS.into_iter().filter(|renamed| renamed.0 == name) {
        let (section, earlier) = earlier.split_once('.').expect("a dotted key");
        let (_, current) = current.split_once('.').expect("a dotted key");
        if let Some(toml::Value::Table(table)) = config.get_mut(section)
            && let Some(value) = table.remove(earlier)
        {
            table.insert(current.to_owned(), value);
        }
    }
    config
}

fn assert_contains(printed: &toml::Table, given: &toml::Table, prefix: &str) {
    for (key, value) in given {
        match (printed.get(key), value) {
            (Some(toml::Value::Table(printed)), toml::Value::Table(given)) => {
                assert_contains(printed, given, &format!("{prefix}{key}."));
            }
            (printed, given) => assert_eq!(printed, Some(given), "{prefix}{key}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_and_metrics_are_served() {
    let cluster = Cluster::start().await;
    let located = cluster.locate(b"a").await;
    let address = |process: &str| if process == "store" { cluster.status_addr(0) } else { cluster.scheduler_addr() };
    wait_until("the store to be ready", TIMEOUT, || http_get(cluster.status_addr(0), "/ready")).await;
    wait_until("the cluster to be healthy", TIMEOUT, || http_get(cluster.scheduler_addr(), "/health/cluster")).await;
    let mut missing = Vec::new();
    for entry in entries("routes.txt") {
        let path = entry[1].replace("{store}", &located.leader.store_id.to_string());
        let path = path.replace("{region}", &located.region.id.to_string());
        missing.extend(http_get(address(&entry[0]), &path).await.err());
    }
    assert_eq!(missing, NONE, "released routes that are gone");

    for (process, source) in [("store", "server/src/metrics.rs"), ("scheduler", "scheduler/src/shell/http/metrics.rs")]
    {
        let source = read(&root().join(source));
        // Some gauges appear with the first heartbeat.
        wait_until("every released metric", TIMEOUT, || async {
            let exported = http_get(address(process), "/metrics").await?;
            let is_missing = |entry: &Vec<String>| match (&entry[1], entry[2].as_str()) {
                (name, "lazy") => !source.contains(&format!("\"{name}\"")),
                (name, kind) => !exported.contains(&format!("# TYPE {name} {kind}\n")),
            };
            let missing: Vec<_> =
                entries("metrics.txt").into_iter().filter(|entry| entry[0] == process && is_missing(entry)).collect();
            if missing.is_empty() { Ok(()) } else { Err(format!("missing: {missing:?}")) }
        })
        .await;
    }
}

#[test]
fn make_targets_are_listed_with_their_variables() {
    let output =
        Command::new("make").args(["--no-print-directory", "help"]).current_dir(root()).output().expect("run make");
    let (help, labs) = (String::from_utf8_lossy(&output.stdout), read(&root().join("labs.toml")));
    let is_handout = !root().join("lab/plain").exists();
    let mut missing = Vec::new();
    for entry in entries("make-targets.txt") {
        if is_handout && NOT_IN_HANDOUT.contains(&entry[0].as_str()) {
            continue;
        }
        let rule = match entry[0].strip_prefix("test-project") {
            Some(id) if labs.contains(&format!("id = \"{id}\"")) => "test-project%",
            _ => &entry[0],
        };
        let line = help.lines().find(|line| line.starts_with(&format!("  make {rule} ")));
        if !line.is_some_and(|line| entry[1..].iter().all(|variable| line.contains(&format!("{variable}=")))) {
            missing.push(entry.join(" "));
        }
    }
    assert_eq!(missing, NONE, "released make targets that are gone, or have lost a variable");
}
