//! The manual's reference tables list exactly the settings, flags, commands, metrics and make targets that exist.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use test_cluster::process::program;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT};

use crate::released::RENAMED_KEYS;

fn read(path: &str) -> String {
    let path = Path::new("..").join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The cells, without backticks, of the rows that begin with code, under the `##` headings that `is_wanted` accepts.
fn rows(page: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<Vec<String>> {
    let text = read(&format!("docs/reference/{page}.md"));
    let sections = text.split("\n## ").filter(|section| is_wanted(section.lines().next().unwrap_or_default()));
    let lines = sections.flat_map(str::lines).filter(|line| line.starts_with("| `"));
    let cells = |line: &str| line.split('|').skip(1).map(|cell| cell.trim().replace('`', "")).collect();
    let rows: Vec<Vec<String>> = lines.map(cells).collect();
    assert!(!rows.is_empty(), "{page}.md has no such table");
    rows
}

fn first_column(page: &str, heading: &str) -> Vec<String> {
    rows(page, |title| title == heading).into_iter().map(|mut row| row.remove(0)).collect()
}

#[track_caller]
fn assert_same(page: &str, documented: impl IntoIterator<Item = String>, actual: impl IntoIterator<Item = String>) {
    let (documented, actual) = (BTreeSet::from_iter(documented), BTreeSet::from_iter(actual));
    let (missing, stale): (Vec<_>, Vec<_>) =
        (actual.difference(&documented).collect(), documented.difference(&actual).collect());
    assert!(missing.is_empty() && stale.is_empty(), "docs/reference/{page}.md: add {missing:#?}, remove {stale:#?}");
}

fn output(command: &mut Command, input: &str) -> String {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("start the program");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("write the input");
    let output = child.wait_with_output().expect("wait for the program");
    assert!(output.status.success(), "{command:?} failed");
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

fn help(name: &str, command: &str) -> String {
    output(Command::new(program(name)).args(command.split_whitespace()).arg("-h"), "")
}

fn commands_in(help: &str) -> Vec<String> {
    first_words(help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty()))
}

/// The names in a list or table. Lines that continue an entry are indented further.
fn first_words<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let entries = lines.filter(|line| !line.starts_with("   "));
    entries.filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect()
}

/// The long flags that a help text defines.
fn flags_in(help: &str) -> Vec<String> {
    let definitions = help.lines().map(str::trim_start).filter(|line| line.starts_with('-'));
    definitions.filter_map(|line| mentioned_flags(line).next()).collect()
}

fn mentioned_flags(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    words.filter(|word| word.starts_with("--") && word.len() > 2).map(str::to_owned)
}

/// The commands under `command` that have no subcommands.
fn leaf_commands(name: &str, command: &str) -> Vec<String> {
    let subcommands = commands_in(&help(name, command));
    if subcommands.is_empty() {
        return vec![command.trim().to_owned()];
    }
    let subcommands = subcommands.iter().filter(|subcommand| *subcommand != "help");
    subcommands.flat_map(|subcommand| leaf_commands(name, &format!("{command} {subcommand}"))).collect()
}

/// `key = value` for every key, with dotted names.
fn settings(table: &toml::Table, prefix: &str) -> Vec<String> {
    let setting = |(key, value): (&String, &toml::Value)| match value {
        toml::Value::Table(inner) if !inner.is_empty() => settings(inner, &format!("{prefix}{key}.")),
        value => vec![format!("{prefix}{key} = {value}")],
    };
    table.iter().flat_map(setting).collect()
}

#[test]
fn configuration_keys_defaults_and_flags_are_listed() {
    for (name, role) in [("tinykv-server", "Store"), ("tinykv-scheduler", "Scheduler")] {
        let printed = output(Command::new(program(name)).arg("--print-config"), "").parse().expect("TOML");
        let mut keys = rows("configuration", |title| title == format!("{role} keys"));
        // `--print-config` omits this key while it is 0.
        keys.retain(|row| row[..2] != ["storage.max-response-size", "0"]);
        assert_same("configuration", keys.iter().map(|row| format!("{} = {}", row[0], row[1])), settings(&printed, ""));
        let flags = first_column("configuration", &format!("{role} flags")).join(" ");
        assert_same("configuration", mentioned_flags(&flags), flags_in(&help(name, "")));
    }
}

#[test]
fn earlier_configuration_keys_are_listed_and_set_their_successors() {
    let documented = rows("configuration", |title| title == "Earlier names");
    assert_same(
        "configuration",
        documented.iter().map(|row| format!("{} {}", row[0], row[1])),
        RENAMED_KEYS.map(|(_, earlier, current)| format!("{earlier} {current}")),
    );
    let folder = tempfile::tempdir().expect("create a directory");
    let file = folder.path().join("config.toml");
    for (name, earlier, current) in RENAMED_KEYS {
        let printed = |config: &str| {
            std::fs::write(&file, config).expect("write a configuration");
            let text = output(Command::new(program(name)).arg("--config").arg(&file).arg("--print-config"), "");
            settings(&text.parse().expect("TOML"), "")
        };
        let prefix = format!("{current} = ");
        let mut value = printed("").iter().find_map(|line| line.strip_prefix(&prefix)).expect("a default").to_owned();
        // A leading 1 gives a valid value that is not the default.
        value.insert(usize::from(value.starts_with('"')), '1');
        assert!(printed(&format!("{earlier} = {value}")).contains(&format!("{prefix}{value}")), "{earlier}");
    }
}

#[test]
fn commands_and_flags_of_tinykv_ctl_are_listed() {
    let global = flags_in(&help("tinykv-ctl", ""));
    assert_same("tinykv-ctl", mentioned_flags(&first_column("tinykv-ctl", "Global flags").join(" ")), global.clone());
    let usage = |command: &str, flags: Vec<String>| format!("{command} {:?}", BTreeSet::from_iter(flags));
    let documented = rows("tinykv-ctl", |title| title != "Global flags");
    let documented = documented.iter().map(|row| usage(&row[0], mentioned_flags(&row[1]).collect()));
    let actual = leaf_commands("tinykv-ctl", "").into_iter().map(|command| {
        let flags = flags_in(&help("tinykv-ctl", &command));
        usage(&command, flags.into_iter().filter(|flag| !global.contains(flag)).collect())
    });
    assert_same("tinykv-ctl", documented, actual);
}

#[test]
fn subcommands_and_flags_of_tinykv_are_listed() {
    assert_same("tinykv", first_column("tinykv", "Subcommands"), commands_in(&help("tinykv", "")));
    let flags = leaf_commands("tinykv", "").into_iter().flat_map(|command| flags_in(&help("tinykv", &command)));
    let documented = first_column("tinykv", "Flags").join(" ");
    assert_same("tinykv", mentioned_flags(&documented), flags.filter(|flag| flag != "--help"));
}

#[test]
fn make_targets_are_listed_with_their_help() {
    let makefile = read("Makefile");
    let included: String = makefile.lines().filter_map(|line| line.strip_prefix("-include ")).map(read).collect();
    let targets = makefile.lines().chain(included.lines()).filter_map(|line| {
        let (rule, help) = line.split_once(" ## ").filter(|_| !line.starts_with('\t'))?;
        Some(format!(
            "make {}: {}",
            rule.split_once(':')?.0.replace("-%", "-raft").replace('%', "1"),
            help.replace('`', "")
        ))
    });
    let documented = rows("make-targets", |_| true).into_iter().map(|row| format!("{}: {}", row[0], row[1]));
    assert_same("make-targets", documented, targets);
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_dynamic_settings_and_shell_commands_are_listed() {
    let cluster = Cluster::start().await;
    let client = |name| {
        let mut command = Command::new(program(name));
        command.args(["--scheduler", cluster.scheduler_addr()]);
        command
    };
    assert_same(
        "tinykv",
        first_column("tinykv", "Shell commands"),
        first_words(output(&mut client("tinykv"), "help\n").lines()),
    );
    let settings = output(client("tinykv-ctl").args(["scheduler", "settings"]), "");
    let names = first_words(settings.lines().skip(1));
    assert_same("configuration", first_column("configuration", "Dynamic settings"), names);

    for (heading, address, source) in [
        ("Store metrics", cluster.status_addr(0), "server/src/metrics.rs"),
        ("Scheduler metrics", cluster.scheduler_addr(), "scheduler/src/shell/http/metrics.rs"),
    ] {
        let exported = wait_until("the metrics", TIMEOUT, || http_get(address, "/metrics")).await;
        let mut actual: Vec<String> =
            exported.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect();
        let mut documented = rows("metrics", |title| title == heading || title == "Metrics of both programs");
        // An earlier name has its successor's type, and a help text that names the successor.
        for names in rows("metrics", |title| title == "Earlier names") {
            let (earlier, current) = (&names[0], &names[1]);
            let Some(kind) = documented.iter().find(|row| row[0] == *current).map(|row| row[1].clone()) else {
                continue;
            };
            let help = exported.lines().find(|line| line.starts_with(&format!("# HELP {earlier} ")));
            assert!(help.is_none_or(|help| help.contains(current.as_str())), "{help:?} does not name {current}");
            documented.push(vec![earlier.clone(), kind]);
        }
        // A metric with labels is exported only after its first sample, so the source stands in for it.
        let source = read(source);
        for name in source.split('"').filter(|text| text.starts_with("tinykv_") && !text.contains([' ', '{'])) {
            if !exported.contains(&format!("# TYPE {name} ")) {
                let kind = documented.iter().find(|row| row[0] == name).map_or("", |row| &row[1]);
                actual.push(format!("{name} {kind}"));
            }
        }
        assert_same("metrics", documented.iter().map(|row| format!("{} {}", row[0], row[1])), actual);
    }
}
