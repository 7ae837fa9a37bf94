//! The summaries that `backup`, `backup --verify` and `restore` print. Each says what was covered.

use std::time::Duration;

use ::backup::{BackupInfo, Contents, Count, Destination, KeyRange, Restored, Scope};
use indicatif::{HumanBytes, HumanCount};

use crate::text::readable;

/// More keyspaces than this are only counted, except by `--verify`.
const MAX_NAMES: usize = 10;

pub fn saved(destination: &Destination, backup: &BackupInfo, elapsed: Duration) -> String {
    let title = format!("Saved backup {} to {destination} in {:.1} s", backup.number, elapsed.as_secs_f64());
    format!("{title}\n{}", describe(backup, MAX_NAMES))
}

pub fn verified(destination: &Destination, chain: &[BackupInfo]) -> String {
    let backups = chain.iter().map(|backup| format!("Backup {}\n{}", backup.number, describe(backup, usize::MAX)));
    format!("{}Verified {} in {destination}\n", backups.collect::<String>(), counted(chain.len() as u64, "backup"))
}

pub fn restored(destination: &Destination, restored: &Restored, range: &KeyRange, elapsed: Duration) -> String {
    let Restored { backup, scope, keyspaces, contents, expired, .. } = restored;
    let mut rows = vec![("snapshot", snapshot(backup)), ("covers", coverage(scope, keyspaces, MAX_NAMES))];
    if *range != KeyRange::default() {
        let end =
            if range.end.is_empty() { "the end".to_owned() } else { format!("before \"{}\"", readable(&range.end)) };
        rows.push(("key range", format!("from \"{}\" to {end}", readable(&range.start))));
    }
    rows.extend(amounts(scope, contents));
    if *expired > 0 {
        rows.push(("skipped", counted(*expired, "expired raw key")));
    }
    format!("Restored backup {} from {destination} in {:.1} s\n{}", backup.number, elapsed.as_secs_f64(), table(&rows))
}

fn describe(backup: &BackupInfo, max_names: usize) -> String {
    let kind = match backup.number {
        1 => "full".to_owned(),
        _ => format!("incremental: {}, {}", counted(backup.puts, "put"), counted(backup.deletions, "deletion")),
    };
    let covers = coverage(&backup.scope, &backup.keyspaces, max_names);
    let mut rows = vec![("type", kind), ("snapshot", snapshot(backup)), ("covers", covers)];
    rows.extend(amounts(&backup.scope, &backup.contents));
    rows.push(("stored", format!("{}, {}", counted(backup.files, "data file"), HumanBytes(backup.size))));
    table(&rows)
}

fn snapshot(backup: &BackupInfo) -> String {
    let time = humantime::format_rfc3339_seconds(backup.time);
    format!("{time} (timestamp {}, cluster {})", backup.timestamp, backup.cluster_id)
}

fn coverage(scope: &Scope, keyspaces: &[String], max_names: usize) -> String {
    let count = counted(keyspaces.len() as u64, "keyspace");
    match scope {
        Scope::Everything if (1..=max_names).contains(&keyspaces.len()) => {
            format!("{scope}, with {count}: {}", keyspaces.join(", "))
        }
        Scope::Everything if !keyspaces.is_empty() => format!("{scope}, with {count}"),
        _ => scope.to_string(),
    }
}

fn amounts(scope: &Scope, contents: &Contents) -> Vec<(&'static str, String)> {
    let amount = |count: Count| format!("{}, {}", counted(count.keys, "key"), HumanBytes(count.bytes));
    let mut rows = vec![("transactional", amount(contents.transactional)), ("raw", amount(contents.raw))];
    rows.extend((*scope == Scope::Everything).then(|| ("etcd", amount(contents.etcd))));
    rows
}

fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", HumanCount(count), if count == 1 { "" } else { "s" })
}

fn table(rows: &[(&str, String)]) -> String {
    rows.iter().map(|(label, text)| format!("  {label:<15}{text}\n")).collect::<Vec<_>>().concat()
}
