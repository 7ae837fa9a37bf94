//! The reference pages for commands, settings and metrics are golden files.
//!
//! Their tables are rendered from the programs' help, `/metrics`, `--print-config` and the settings' doc comments, and
//! stand between `<!-- begin NAME -->` and `<!-- end -->`. With `UPDATE_GOLDENFILES=1` the tests rewrite them.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use test_cluster::process::program;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};

use crate::released::RENAMED_KEYS;

const ROOT: &str = "../..";
const SERVERS: [&str; 2] = ["tinykv-server", "tinykv-scheduler"];

/// A prefix of configuration keys, and the file and struct whose doc comments describe them.
const KEY_SOURCES: [(&str, &str, &str); 12] = [
    ("server.", "server/src/config/mod.rs", "ServerConfig"),
    ("storage.", "server/src/config/mod.rs", "StorageConfig"),
    ("rocksdb.", "server/src/config/rocksdb.rs", "RocksDbConfig"),
    ("raftstore.", "server/src/config/mod.rs", "RaftstoreConfig"),
    ("gc.", "server/src/config/mod.rs", "GcConfig"),
    ("scheduler.", "server/src/config/mod.rs", "SchedulerConfig"),
    ("slow-log.", "server/src/config/slow_log.rs", "SlowLogConfig"),
    ("", "scheduler/src/shell/config.rs", "Config"),
    ("", "scheduler/src/shell/config/settings.rs", "Settings"),
    ("schedule.", "scheduler/src/shell/schedule_config.rs", "ScheduleConfig"),
    ("log.", "common/logging/src/lib.rs", "Section"),
    ("security.", "common/security/src/settings.rs", "Settings"),
];

/// The rows of a table, as cells of Markdown.
type Rows = Vec<Vec<String>>;

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(ROOT).join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Compares or rewrites a page's tables, each given by its marker's name, its header and its rows.
fn check_page(page: &str, tables: &[(&str, &str, Rows)]) {
    let path = format!("docs/reference/{page}.md");
    let old = read(&path);
    let mut new = old.clone();
    assert_eq!(old.matches("<!-- begin ").count(), tables.len(), "{path} needs one marker for each table");
    for (name, header, rows) in tables {
        assert!(!rows.is_empty(), "{path}: found no {name}");
        let marker = format!("<!-- begin {name} -->");
        let start = new.find(&marker).unwrap_or_else(|| panic!("{path} lacks {marker}")) + marker.len();
        let end = start + new[start..].find("<!-- ").unwrap_or_default();
        assert!(new[end..].starts_with("<!-- end -->"), "{path} lacks <!-- end --> after {marker}");
        let mut lines = vec![format!("| {header} |"), "|---".repeat(rows[0].len()) + "|"];
        for row in rows {
            let cells: Vec<_> = row.iter().map(|cell| cell.replace('|', "\\|")).collect();
            lines.push(format!("| {} |", cells.join(" | ")));
        }
        new.replace_range(start..end, &format!("\n\n{}\n\n", lines.join("\n")));
    }
    if std::env::var("UPDATE_GOLDENFILES").is_ok_and(|value| value == "1") {
        std::fs::write(Path::new(ROOT).join(&path), new).expect("write the page");
    } else if let Some((old, new)) = old.lines().zip(new.lines()).find(|(old, new)| old != new) {
        panic!("{path} is out of date; run `UPDATE_GOLDENFILES=1 make test TEST=manual::`\npage: {old}\ncode: {new}");
    }
}

/// A description as Markdown: escaped outside its code spans, and without the final period.
fn prose(text: &str) -> String {
    let escape = |(i, part): (usize, &str)| {
        if i % 2 == 0 { part.replace('\\', "\\\\").replace('<', "\\<") } else { part.into() }
    };
    let text = text.strip_suffix('.').filter(|rest| !rest.ends_with('.')).unwrap_or(text);
    text.trim().split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

/// The rows of only the store, of only the scheduler, and of both.
fn split_common([store, mut scheduler]: [Rows; 2]) -> [Rows; 3] {
    let (both, store): (Rows, Rows) = store.into_iter().partition(|row| scheduler.contains(row));
    scheduler.retain(|row| !both.contains(row));
    [store, scheduler, both]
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

/// The commands, arguments and flags that a help text describes.
fn entries(help: &str) -> Rows {
    // clap puts the descriptions on lines of their own if a name is long.
    let help = help.replace("\n          ", "  ").replace(" [default: \"\"]", "");
    let entries = help.lines().filter_map(|line| line.strip_prefix("  ")?.trim().split_once("  "));
    entries.map(|(name, text)| vec![format!("`{name}`"), prose(text)]).collect()
}

fn flags(name: &str) -> Rows {
    entries(&help(name, "")).into_iter().filter(|row| row[0].starts_with("`--")).collect()
}

/// A row for each command without subcommands, followed by rows for its own arguments and flags.
fn commands(name: &str) -> Rows {
    let (global, mut first_uses) = (flags(name), BTreeMap::new());
    let (mut rows, mut pending) = (Vec::new(), vec![String::new()]);
    while let Some(command) = pending.pop() {
        let help = help(name, &command);
        if let Some(list) = help.split("\n\n").find_map(|part| part.strip_prefix("Commands:\n")) {
            let names = list.lines().filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
            pending.extend(names.rev().map(|name| format!("{command} {name}")));
            continue;
        }
        let (about, usage) = help.split_once(&format!("Usage: {name} ")).expect("a usage line");
        let usage = usage.lines().next().unwrap_or_default().replace(" [OPTIONS]", "");
        rows.push(vec![format!("**`{usage}`**"), prose(about)]);
        for mut row in entries(&help).into_iter().filter(|row| !global.contains(row) && row[0] != "`-h, --help`") {
            let first = first_uses.entry(row.clone()).or_insert_with(|| command.clone());
            if *first != command {
                row[1] = format!("As for `{}`", first.trim());
            }
            rows.push(row);
        }
    }
    merge_repeats(rows)
}

/// Joins adjacent rows that have the same description.
fn merge_repeats(mut rows: Rows) -> Rows {
    rows.dedup_by(|row, kept| {
        let is_same = row[1] == kept[1];
        if is_same {
            kept[0] = format!("{}, {}", kept[0], row[0]);
        }
        is_same
    });
    rows
}

/// A server's flags. Those that are named after a key share one row.
fn server_flags(name: &str) -> Rows {
    let keys: Vec<_> = keys(name).iter().map(|row| row[0].replace(['.', '`'], "-")).collect();
    let (setters, mut rows): (Rows, Rows) = flags(name).into_iter().partition(|row| {
        let flag = row[0].split(['`', ' ']).find_map(|word| word.strip_prefix('-')).expect("a flag");
        keys.iter().any(|key| key.ends_with(&format!("{flag}-")))
    });
    rows.extend(setters.iter().map(|row| vec![row[0].clone(), "Each sets the key of that name".to_owned()]));
    merge_repeats(rows)
}

/// `key = value` for every key, with dotted names.
fn settings(table: &toml::Table, prefix: &str) -> Vec<String> {
    let setting = |(key, value): (&String, &toml::Value)| match value {
        toml::Value::Table(inner) if !inner.is_empty() => settings(inner, &format!("{prefix}{key}.")),
        value => vec![format!("{prefix}{key} = {value}")],
    };
    table.iter().flat_map(setting).collect()
}

/// A program's configuration keys with their defaults and doc comments, in the order of the source.
fn keys(name: &str) -> Rows {
    let printed = output(test_cluster::process::command(name).arg("--print-config"), "");
    // `--print-config` omits this key while it is 0.
    let printed =
        settings(&printed.replace("[storage]", "[storage]\nmax-response-size = 0").parse().expect("TOML"), "");
    let mut defaults: BTreeMap<_, _> = printed.iter().filter_map(|line| line.split_once(" = ")).collect();
    let mut rows = Vec::new();
    for (prefix, file, section) in KEY_SOURCES {
        let (source, opening) = (read(file), format!("pub struct {section} {{"));
        let (mut comment, mut renamed) = (String::new(), None);
        for line in source.lines().skip_while(|line| *line != opening).take_while(|line| *line != "}") {
            if let Some(text) = line.strip_prefix("    ///") {
                comment.push_str(text);
            } else if let Some((_, rest)) = line.split_once("rename = \"") {
                renamed = rest.split('"').next();
            } else if let Some((field, _)) = line.strip_prefix("    pub ").and_then(|line| line.split_once(':')) {
                let key = format!("{prefix}{}", renamed.take().unwrap_or(field).replace('_', "-"));
                if let Some(default) = defaults.remove(key.as_str()) {
                    rows.push(vec![format!("`{key}`"), format!("`{default}`"), prose(&comment)]);
                }
                comment.clear();
            }
        }
    }
    assert!(defaults.is_empty(), "add the struct that declares {defaults:?} to KEY_SOURCES");
    rows
}

/// The name and labels, type and help text of each exported metric.
fn metrics(exported: &str) -> Rows {
    let row = |family: &str| {
        let mut lines = family.lines();
        let ((name, help), kind) = (lines.next()?.split_once(' ')?, lines.next()?.rsplit(' ').next()?);
        // A histogram's last sample is its count, which lacks the label `le`.
        let parts = lines.next_back()?.split('"').filter_map(|part| part.strip_suffix('='));
        let labels: Vec<_> = parts.filter_map(|part| part.rsplit(['{', ',']).next()).collect();
        let series = format!("`{name}{{{}}}`", labels.join(",")).replace("{}", "");
        Some(vec![series, kind.to_owned(), prose(help)])
    };
    exported.split("# HELP ").skip(1).map(|family| row(family).expect("HELP, TYPE and a sample")).collect()
}

fn check_metrics(exported: &[String; 2]) {
    // A new cluster may have no sample of these, so their rows are written, and compared with the sources.
    let page = read("docs/reference/metrics.md");
    let written = page.split("\n## ").find(|part| part.starts_with("Metrics that may be absent")).expect("the section");
    let sources = ["server/src/metrics.rs", "scheduler/src/shell/http/metrics.rs"].map(read).concat();
    for (name, _) in written.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('{')) {
        assert!(sources.contains(&format!("\"{name}\"")), "metrics.md lists {name}, which does not exist");
    }
    for name in sources.split('"').filter(|text| text.starts_with("tinykv_") && !text.contains([' ', '{'])) {
        let is_exported = exported.iter().any(|text| text.contains(&format!("# TYPE {name} ")));
        assert!(
            is_exported || written.contains(&format!("| `{name}{{")),
            "list {name} in metrics.md: it may be absent"
        );
    }
    let mut earlier = Vec::new();
    let [store, scheduler, both] = split_common(exported.each_ref().map(|text| {
        let mut rows = Vec::new();
        for row in metrics(text) {
            if let Some(current) = row[2].strip_prefix("Earlier name of ") {
                earlier.push(vec![row[0].clone(), format!("`{current}`")]);
            } else if !written.contains(&row[..2].join(" | ")) {
                rows.push(row);
            }
        }
        rows
    }));
    let header = "Metric | Type | Meaning";
    let earlier = ("earlier", "Earlier name | Current name", earlier);
    check_page(
        "metrics",
        &[("store", header, store), ("scheduler", header, scheduler), ("both", header, both), earlier],
    );
}

fn check_configuration(dynamic: &str) {
    let [store, scheduler, both] = split_common(SERVERS.map(keys));
    let [store_flags, scheduler_flags] = SERVERS.map(server_flags);
    let dynamic = dynamic.lines().skip(1).filter_map(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        let is_key = scheduler.iter().any(|row| row[0] == format!("`schedule.{}`", words[0]));
        (!is_key).then(|| vec![format!("`{}`", words[0]), format!("`{}`", words[1]), prose(&words[2..].join(" "))])
    });
    let earlier = RENAMED_KEYS.map(|(_, earlier, current)| vec![format!("`{earlier}`"), format!("`{current}`")]);
    let tables = [
        ("dynamic", "Setting | Default | Meaning", dynamic.collect()),
        ("store-keys", "Key | Default | Meaning", store),
        ("scheduler-keys", "Key | Default | Meaning", scheduler),
        ("common-keys", "Key | Default | Meaning", both),
        ("store-flags", "Store | Meaning", store_flags),
        ("scheduler-flags", "Scheduler | Meaning", scheduler_flags),
        ("earlier", "Earlier name | Current name", earlier.into()),
    ];
    check_page("configuration", &tables);
}

#[tokio::test(flavor = "multi_thread")]
async fn reference_pages_match_the_code() {
    // Without `--manual`, the dynamic settings have their defaults.
    let cluster = Cluster::start_with(Options::default().scheduler_args(Vec::new())).await;
    let run = |name: &str, args: &[&str], input: &str| {
        output(Command::new(program(name)).args(["--scheduler", cluster.scheduler_addr()]).args(args), input)
    };
    for name in ["tinykv", "tinykv-ctl"] {
        let mut tables =
            vec![("flags", "Flag | Meaning", flags(name)), ("commands", "Usage | Meaning", commands(name))];
        if name == "tinykv" {
            tables.push(("shell", "Command | Meaning", entries(&run(name, &[], "help\n"))));
        }
        check_page(name, &tables);
    }
    check_configuration(&run("tinykv-ctl", &["scheduler", "settings"], ""));
    let store = wait_until("the metrics", TIMEOUT, || http_get(cluster.status_addr(0), "/metrics")).await;
    let scheduler = wait_until("the metrics", TIMEOUT, || http_get(cluster.scheduler_addr(), "/metrics")).await;
    check_metrics(&[store, scheduler]);
}

#[test]
fn earlier_configuration_keys_set_their_successors() {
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
