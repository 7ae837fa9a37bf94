//! Names our equivalent of a command or flag of etcdctl or redis-cli.
//!
//! Invariants: a hint follows only a line that was not run, so it changes the meaning of none. All text in backticks is
//! a command, which the tests of both tools parse.

use clap::Command;
use clap::error::{ContextKind, ErrorKind};

use crate::sibling::tool_of;

/// Habits, separated by commas, and their hint. A habit is a flag, a command, or a command and one of its later words.
/// The first match counts.
#[rustfmt::skip]
const HINTS: &[(&str, &str)] = &[
    ("--endpoints, --endpoint, -h, --host, -p, --port, -u", "name the cluster as in `tinykv --scheduler HOST:PORT`"),
    ("--cacert, --cert, --key, --tls, --user, --password, --pass, -a, auth, user, role, acl",
        "certificates control access, as in `tinykv --ca-path FILE --cert-path FILE --key-path FILE`"),
    ("-n, select", "keyspaces separate data, as in `tinykv --keyspace NAME`; see `tinykv-ctl keyspace list`"),
    ("get --count-only, dbsize", "count keys with `tinykv scan --count` or `tinykv scan --prefix PREFIX --count`"),
    ("get --keys-only, keys, ls, scan match, scan count, --scan, --pattern",
        "list keys with `tinykv scan --keys-only` or `tinykv scan --prefix PREFIX --keys-only`"),
    ("get --prefix, get --from-key, get --limit", "use `tinykv scan --prefix PREFIX` or `tinykv scan FROM TO`"),
    ("get --rev", "`tinykv-ctl txn mvcc KEY` prints the versions of a key, and `tinykv get KEY --at 5m` reads one"),
    ("raw --at", "raw keys have no old versions; transactional keys do, as in `tinykv-ctl txn get KEY --at 5m`"),
    ("get --print-value-only, mget, exists", "`tinykv get KEY` prints a value, and takes several keys too"),
    ("-w, --write-out", "pass --json, as in `tinykv get KEY --json` or `tinykv scan --json`"),
    ("watch --rev, watch --prev-kv", "`tinykv watch PREFIX --from 5m --old` prints past changes and previous values"),
    ("watch --prefix, subscribe, psubscribe, monitor", "`tinykv watch PREFIX` prints the changes under a prefix"),
    ("del --prefix, del --from-key, unlink, rm",
        "use `tinykv delete KEY`, `tinykv delete --prefix PREFIX` or `tinykv delete --from KEY`"),
    ("flushdb, flushall", "`tinykv delete --all` deletes every key, after a confirmation"),
    ("ttl, pttl, lease timetolive",
        "only raw keys expire; `tinykv export - --raw --from KEY --to END` prints when, as expires_at"),
    ("expire, pexpire, setex, psetex, set ex, set px, put --lease, lease",
        "only raw keys expire; write one with `tinykv put --raw KEY VALUE --ttl 10m`"),
    ("multi, exec, discard, txn, mset, setnx, set nx, set xx, getset, incr, incrby, decr, decrby, append, rename",
        "use a transaction in tinykv's shell: `begin`, `lock KEY`, `put KEY VALUE`, and `commit` or `rollback`"),
    ("type, hset, hget, hgetall, lpush, rpush, lrange, sadd, smembers, zadd, zrange",
        "values are bytes; keep a collection under a prefix, and read it with `tinykv scan --prefix PREFIX`"),
    ("member, cluster", "`tinykv-ctl scheduler member list` and `tinykv-ctl store list` list the members"),
    ("move-leader", "use `tinykv-ctl scheduler transfer-leader SCHEDULER`"),
    ("endpoint health, alarm, ping", "use `tinykv-ctl health`"),
    ("endpoint hashkv", "`tinykv-ctl region check` compares the replicas"),
    ("endpoint, info", "use `tinykv-ctl status`"),
    ("snapshot restore", "use `tinykv restore DIRECTORY`"),
    ("snapshot status", "use `tinykv backup --verify DIRECTORY`"),
    ("snapshot, save, bgsave, --rdb", "use `tinykv backup DIRECTORY`"),
    ("compaction, compact, defrag", "the stores reclaim space by themselves; see `tinykv-ctl gc status`"),
    ("config", "use `tinykv-ctl scheduler settings`"),
    ("--pipe", "use `tinykv import FILE`"),
    ("version", "use `tinykv --version`"),
];

/// After a command of ours, any other flag, such as --key or -n, is more likely a misspelling of one of its own.
const UNMISTAKABLE_FLAGS: [&str; 6] = ["--endpoints", "--cacert", "--cert", "--user", "-w", "--write-out"];

/// The hint for a line that `parser`, which is a tool's or the shell's, has answered with `error`. The `words` do not
/// include the program's name.
pub fn hint(parser: &Command, words: &[String], error: &clap::Error) -> Option<String> {
    let words = skip_global_flags(parser, words);
    let written = words.first()?;
    let name = written.to_ascii_lowercase();
    let own = parser.find_subcommand(&name);
    let flag = match error.kind() {
        // redis-cli's `-h HOST`.
        ErrorKind::DisplayHelp if written == "-h" && parser.find_subcommand(words.get(1)?).is_none() => {
            Some(written.clone())
        }
        _ if !error.use_stderr() => return None,
        ErrorKind::UnknownArgument => {
            let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string);
            flag.filter(|flag| own.is_none() || UNMISTAKABLE_FLAGS.contains(&flag.as_str()))
        }
        _ => None,
    };
    let has =
        |wanted| words[1..].iter().flat_map(|word| word.split('=').next()).any(|it| it.eq_ignore_ascii_case(wanted));
    let is_match = |habit: &'static str| match habit.split_once(' ') {
        Some((command, word)) => command == name && has(word),
        None if habit.starts_with('-') => flag.as_deref() == Some(habit),
        None => habit == name && own.is_none(),
    };
    if let Some((_, hint)) = HINTS.iter().find(|(habits, _)| habits.split(", ").any(is_match)) {
        return Some(adapt(parser, hint));
    }
    let tool = tool_of(own.map_or(name.as_str(), Command::get_name))?;
    if parser.is_multicall_set() {
        return own.is_none().then(|| format!("run `{tool} {name}` outside this shell"));
    }
    (name != *written).then(|| format!("commands are in lower case: `{tool} {name}`"))
}

/// Every command that the hints suggest to a user of `parser`, for the tools' tests.
#[doc(hidden)]
pub fn suggestions(parser: &Command) -> Vec<String> {
    let text: String = HINTS.iter().map(|(_, hint)| adapt(parser, hint)).collect();
    text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

fn skip_global_flags<'a>(parser: &Command, mut words: &'a [String]) -> &'a [String] {
    while let Some(flag) = words.first().and_then(|word| word.strip_prefix("--"))
        && let Some(known) = parser.get_arguments().find(|known| known.get_long() == flag.split('=').next())
    {
        let value_follows = known.get_action().takes_values() && !known.is_require_equals_set() && !flag.contains('=');
        words = words.get(1 + usize::from(value_follows)..).unwrap_or_default();
    }
    words
}

/// Spells a hint's commands as the user of `parser` types them.
fn adapt(parser: &Command, hint: &str) -> String {
    if parser.get_name() == "tinykv-ctl" {
        return hint.replace("`tinykv --scheduler", "`tinykv-ctl status --scheduler");
    }
    if !parser.is_multicall_set() {
        return hint.to_owned();
    }
    let mut hint = hint.replace("`tinykv put --raw", "`use raw` and `put");
    for name in parser.get_subcommands().map(Command::get_name) {
        hint = hint.replace(&format!("`tinykv {name} "), &format!("`{name} "));
    }
    if hint.contains("`tinykv") { hint + " (outside this shell)" } else { hint }
}
