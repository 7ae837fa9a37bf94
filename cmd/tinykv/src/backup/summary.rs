//! The summaries that `backup`, `backup --verify` and `restore` print. Each says what was covered.

use std::time::Duration;

use ::backup::{BackupInfo, Contents, Count, KeyRange, Pruned, Restored, Scope};
use indicatif::{HumanBytes, HumanCount};

use super::json::Report;
use crate::text::readable;

/// More keyspaces than this are only counted, except by `--verify`.
const MAX_NAMES: usize = 10;

/// What `backup` has achieved; nothing if it has failed at once.
pub fn backup(destination: &str, report: &Report, elapsed: Duration) -> String {
    if report.is_dry_run {
        return report.pruned.as_ref().map(preview).unwrap_or_default();
    }
    let saved = report.saved.as_ref().map(|backup| saved(backup, report.pruned.as_ref(), elapsed));
    saved.or_else(|| report.verified.as_ref().map(|backups| verified(destination, backups))).unwrap_or_default()
}

fn saved(backup: &BackupInfo, pruned: Option<&Pruned>, elapsed: Duration) -> String {
    let title = format!("Saved backup {} to {} in {:.1} s", backup.number, backup.location, elapsed.as_secs_f64());
    let mut rows = Vec::new();
    if let Some(Pruned { kept, deleted, .. }) = pruned {
        rows.push(("kept", counted((*kept).into(), "backup")));
        rows.extend(deleted.iter().map(|chain| ("deleted", chain.clone())));
    }
    format!("{title}\n{}{}", describe(backup, MAX_NAMES), table(&rows))
}

fn preview(Pruned { kept, deleted, reasons, .. }: &Pruned) -> String {
    let mut rows: Vec<_> =
        reasons.iter().map(|(chain, reason)| ("would keep", format!("{chain} ({reason})"))).collect();
    rows.extend(deleted.iter().map(|chain| ("would delete", chain.clone())));
    let kept = counted((*kept).into(), "backup");
    format!("Dry run: a run now would leave {kept}, or more if it finds that the data has shrunk\n{}", table(&rows))
}

fn verified(destination: &str, backups: &[BackupInfo]) -> String {
    let entry = |backup: &BackupInfo| {
        let chain = if backup.location == destination { String::new() } else { format!(" in {}", backup.location) };
        format!("Backup {}{chain}\n{}", backup.number, describe(backup, usize::MAX))
    };
    let entries: String = backups.iter().map(entry).collect();
    format!("{entries}Verified {} in {destination}\n", counted(backups.len() as u64, "backup"))
}

pub fn restored(restored: &Restored, range: &KeyRange, elapsed: Duration) -> String {
    let Restored { backup, scope, keyspaces, contents, expired, skipped, .. } = restored;
    let mut rows = vec![("snapshot", snapshot(backup)), ("covers", coverage(scope, keyspaces, MAX_NAMES))];
    if let (Scope::Keyspace(name), [new_name]) = (scope, &keyspaces[..])
        && name != new_name
    {
        rows.push(("restored as", format!("keyspace {new_name:?}")));
    }
    if *range != KeyRange::default() {
        let end =
            if range.end.is_empty() { "the end".to_owned() } else { format!("before \"{}\"", readable(&range.end)) };
        rows.push(("key range", format!("from \"{}\" to {end}", readable(&range.start))));
    }
    rows.extend(amounts(scope, contents));
    if *expired > 0 {
        rows.push(("skipped", counted(*expired, "expired raw key")));
    }
    rows.extend(skipped.iter().map(|keys| ("damaged", keys.clone())));
    let (part, seconds) = (if skipped.is_empty() { "" } else { "part of " }, elapsed.as_secs_f64());
    format!("Restored {part}backup {} from {} in {seconds:.1} s\n{}", backup.number, backup.location, table(&rows))
}

fn describe(backup: &BackupInfo, max_names: usize) -> String {
    let kind = match backup.number {
        1 => "full".to_owned(),
        _ => format!("incremental: {}, {}", counted(backup.puts, "put"), counted(backup.deletions, "deletion")),
    };
    let covers = coverage(&backup.scope, &backup.keyspaces, max_names);
    let mut rows = vec![("type", kind), ("snapshot", snapshot(backup)), ("covers", covers)];
    rows.extend(amounts(&backup.scope, &backup.contents));
    let encrypted = if backup.is_encrypted { ", encrypted" } else { "" };
    rows.push(("stored", format!("{}, {}{encrypted}", counted(backup.files, "data file"), HumanBytes(backup.size))));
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
