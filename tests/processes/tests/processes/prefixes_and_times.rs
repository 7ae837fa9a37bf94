//! `--prefix` and `--at` in both tools and the shell, and what only a terminal gets: times of day, and the question
//! before a flashback of all keys.

use std::fs::{self, File};
use std::process::Command;

use client::Mode;
use test_cluster::Cluster;
use test_cluster::ctl::{create_keyspace, tool};
use test_cluster::process::program;

use crate::command_line::{Run, tinykv};
use crate::everyday_commands::{finish, one_store, words};

struct Tools(Cluster);

impl Tools {
    async fn start() -> Self {
        Self(one_store(1).await)
    }

    fn kv(&self, line: &str) -> Run {
        tinykv(self.0.scheduler_addr(), &words(line), "")
    }

    fn shell(&self, script: &str) -> Run {
        tinykv(self.0.scheduler_addr(), &[], script)
    }

    fn ctl(&self, line: &str) -> Run {
        finish(tool().args(["--scheduler", self.0.scheduler_addr()]).args(words(line)))
    }

    /// Returns the commit timestamp.
    fn put(&self, arguments: &str) -> u64 {
        self.ctl(&format!("txn put {arguments}")).output().trim().parse().unwrap()
    }

    /// Runs a line of `sh`, in which `kv` and `ctl` are the tools. The output is all that the terminal shows.
    fn at_terminal(&self, line: &str, typed: &str) -> Run {
        let input = self.0.folder().join("typed");
        fs::write(&input, typed).unwrap();
        let line = format!(r#"kv() {{ "$KV" "$@"; }}; ctl() {{ "$CTL" --timeout 60 "$@"; }}; {line}"#);
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]).env_clear().env("TINYKV_SCHEDULER", self.0.scheduler_addr());
        finish(script.env("KV", program("tinykv")).env("CTL", program("tinykv-ctl")).stdin(File::open(input).unwrap()))
    }
}

/// Three keys with the prefix `k/`, between its closest neighbours.
const KEYS: [&str; 5] = [r"k.\xff", "k/", "k/1", r"k/\xff\xff", "k0"];

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_selects_its_keys_in_every_command_with_a_range() {
    let (tools, target) = tokio::join!(Tools::start(), Tools::start());
    let before = tools.put("a 1");
    let puts = KEYS.map(|key| format!("put {key} v\n")).concat();
    tools.shell(&format!("{puts}use raw\n{puts}")).output();
    let selected = KEYS[1..4].join("\n") + "\n";
    for api in ["raw", "txn"] {
        let table = tools.ctl(&format!("{api} scan --keys-only --prefix k/")).output();
        assert_eq!(table.replace(' ', ""), format!("KEY\n{selected}"));
    }

    let backup = tools.0.folder().join("backup").display().to_string();
    tools.kv(&format!("backup {backup}")).output();
    target.kv(&format!("restore {backup} --prefix=")).assert_fails_with("--prefix is empty");
    target.kv(&format!("restore {backup} --prefix k/")).output();
    for api in ["", " --raw"] {
        assert_eq!(target.kv(&format!("scan --keys-only{api}")).output(), selected);
        let exported = tools.kv(&format!("export - --prefix k/{api}")).output();
        assert_eq!(exported, target.kv(&format!("export -{api}")).output());
    }

    let mut txn = tools.0.client().await.transactions().begin(Mode::PESSIMISTIC).await.unwrap();
    txn.lock(["k", "k/1", "k0"]).await.unwrap();
    let locks = tools.ctl("txn lock list --prefix k/").output();
    assert!(locks.lines().count() == 2 && locks.contains("k/1"), "{locks}");
    txn.rollback().await;

    for line in ["export - --from a", "export - --to z", "restore d --from a", "restore d --to z"] {
        assert_eq!(tools.kv(&format!("{line} --prefix k/")).code, Some(2), "{line}");
    }
    for line in ["raw scan", "txn scan", "txn lock list", "txn flashback 1m"] {
        assert_eq!(tools.ctl(&format!("{line} a --prefix k/")).code, Some(2), "{line}");
    }
    tools.ctl(&format!("txn flashback {before} --prefix=")).assert_fails_with("--prefix is empty");
    tools.ctl(&format!("txn flashback {before} --prefix k/")).output();
    assert_eq!(tools.kv("scan --keys-only").output(), "a\nk.\\xff\nk0\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_at_an_earlier_time_return_old_values_or_say_why_not() {
    let tools = Tools::start().await;
    create_keyspace(&tools.0, "shop").await;
    let in_shop = tools.put("a kept --keyspace shop");
    tools.put("a old");
    let then = tools.put("b old");
    tools.shell("put a new\ndelete b\nput c new\nput d new\n").output();
    for (read, expected) in [
        ("get a b c", "a\told\nb\told\nc\t(nothing)\n"),
        ("scan", "a\told\nb\told\n"),
        ("scan --reverse", "b\told\na\told\n"),
        ("scan --keys-only", "a\nb\n"),
        ("scan --count", "2\n"),
    ] {
        let line = format!("{read} --at {then}");
        assert_eq!([tools.kv(&line).output(), tools.shell(&line).output()], [expected; 2], "{line}");
        tools.kv(&format!("{line} --raw")).assert_fails_with("raw keys have no old versions");
        tools.shell(&format!("begin\n{line}\ncommit")).assert_fails_with("a transaction is open");
    }
    assert_eq!(tools.ctl(&format!("txn get a --at {then}")).output(), "old\n");
    assert_eq!(tools.ctl(&format!("txn scan --keys-only --at {then}")).output(), " KEY\n a\n b\n");
    tools.kv(&format!("get b --at {}", then - 1)).assert_fails_with("did not exist at that time");
    assert!(tools.ctl("raw get a --at 1m").errors.contains("raw keys have no old versions"));

    tools.ctl("gc hold test --ttl 1h --keyspace shop").output();
    tools.ctl("gc run --keep 0s").output();
    for (time, cause) in [(&*in_shop.to_string(), "gc hold"), ("2999-01-01T00:00:00Z", "future"), ("30", "with a unit")]
    {
        for read in ["get a", "scan"] {
            tools.kv(&format!("{read} --at {time}")).assert_fails_with(cause);
            tools.ctl(&format!("txn {read} --at {time}")).assert_fails_with(cause);
        }
    }
    let held = format!("get a --at {in_shop} --keyspace shop");
    assert_eq!([tools.kv(&held).output(), tools.ctl(&format!("txn {held}")).output()], ["kept\n"; 2]);
}

/// For each timestamp in the text, the time that follows it.
fn times(text: &str) -> Vec<Option<&str>> {
    let words: Vec<&str> = text.split([' ', '\r', '\n', ';', ',']).collect();
    let pairs = words.windows(2).filter(|pair| pair[0].len() == 18 && pair[0].parse::<u64>().is_ok());
    pairs.map(|pair| pair[1].strip_prefix('(')?.strip_suffix(')')).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_terminal_shows_the_time_of_each_timestamp() {
    let tools = Tools::start().await;
    let committed = tools.at_terminal("ctl txn put k 471346535140950018", "").output();
    let value = tools.at_terminal(&format!("ctl txn get k --at {}", times(&committed)[0].unwrap()), "").output();
    assert_eq!(value.trim(), "471346535140950018", "a value is not a timestamp");

    let mut txn = tools.0.client().await.transactions().begin(Mode::PESSIMISTIC).await.unwrap();
    txn.lock(["locked"]).await.unwrap();
    for line in [
        r"printf 'begin\nput a 1\ncommit\n' | kv",
        "ctl txn delete a",
        "ctl txn mvcc a",
        "ctl txn lock list",
        "ctl gc run --keep 5m",
        "ctl gc hold test --ttl 1h",
        "ctl gc status",
    ] {
        for (pipe, has_times) in [("", true), (" | cat", false)] {
            let shown = tools.at_terminal(&format!("{line}{pipe}"), "").output();
            let times = times(&shown);
            assert!(!times.is_empty() && times.iter().all(|time| time.is_some() == has_times), "{line}{pipe}: {shown}");
        }
    }
    txn.rollback().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flashback_asks_only_for_all_keys_and_never_in_a_script() {
    let tools = Tools::start().await;
    let before = tools.put("k old");
    for (rest, typed, asks, value) in [
        ("", "n\n", true, "new\n"),
        ("'' ''", "\n", true, "new\n"),
        ("", "y\n", true, "old\n"),
        ("--yes", "", false, "old\n"),
        ("--prefix k", "", false, "old\n"),
        ("a", "", false, "old\n"),
        ("</dev/null", "", false, "old\n"),
        (">/dev/null", "", false, "old\n"),
        ("2>/dev/null", "", false, "old\n"),
    ] {
        tools.put("k new");
        let Run { code, output, .. } = tools.at_terminal(&format!("set -m; ctl txn flashback {before} {rest}"), typed);
        assert_eq!(output.contains("Revert all transactional keys"), asks, "{rest} {typed}: {output}");
        assert_eq!((code, &*tools.kv("get k").output()), (Some((value == "new\n").into()), value), "{rest}: {output}");
    }
    let shown = tools.at_terminal("ctl txn put k old", "").output();
    let time = shown.split(['(', ')']).nth(1).expect("the commit's time").to_owned();
    for (script, to) in [("ctl", before.to_string()), (r#"exec "$CTL""#, time)] {
        tools.put("k new");
        tools.at_terminal(&format!("{script} txn flashback {to}"), "").output();
        assert_eq!(tools.kv("get k").output(), "old\n");
    }
}
