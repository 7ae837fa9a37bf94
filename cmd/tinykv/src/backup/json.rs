//! The summary that `backup --json` prints: one object on one line, also after a failure.
//!
//! Invariant: `ok` is true exactly if the exit code is 0. Fields are only ever added.

use std::time::Duration;

use ::backup::{BackupInfo, Pruned, Scope};
use serde_json::{Value, json};

use crate::error::Error;

/// What a command has achieved so far.
#[derive(Default)]
pub struct Report {
    pub saved: Option<BackupInfo>,
    pub pruned: Option<Pruned>,
    pub is_dry_run: bool,
    pub verified: Option<Vec<BackupInfo>>,
}

impl Report {
    pub fn to_json(&self, error: Option<&Error>, notes: &[String], elapsed: Duration) -> String {
        let object = json!({
            "ok": error.is_none(),
            "error": error.map(Error::to_string),
            "seconds": elapsed.as_millis() as f64 / 1000.0,
            "backup": self.saved.as_ref().map(describe),
            "kept": self.pruned.as_ref().map(|pruned| pruned.kept),
            "deleted_chains": self.pruned.as_ref().map(|pruned| &pruned.deleted),
            "kept_chains": self.pruned.as_ref().map(|pruned| Vec::from_iter(pruned.reasons.iter().map(kept_chain))),
            "dry_run": self.is_dry_run,
            "verified": self.verified.as_ref().map(|backups| Vec::from_iter(backups.iter().map(describe))),
            "notes": notes,
        });
        format!("{object}\n")
    }
}

fn kept_chain((location, reason): &(String, String)) -> Value {
    json!({ "location": location, "reason": reason })
}

fn describe(backup: &BackupInfo) -> Value {
    json!({
        "location": backup.location,
        "number": backup.number,
        "type": if backup.number == 1 { "full" } else { "incremental" },
        "encrypted": backup.is_encrypted,
        "time": humantime::format_rfc3339_seconds(backup.time).to_string(),
        // As strings, because many JSON tools round integers of 64 bits.
        "timestamp": backup.timestamp.to_string(),
        "cluster_id": backup.cluster_id.to_string(),
        "scope": match backup.scope {
            Scope::Everything => "cluster",
            Scope::ApiV1 => "v1",
            Scope::Keyspace(_) => "keyspace",
        },
        "keyspaces": backup.keyspaces,
        "contents": backup.contents,
        "puts": backup.puts,
        "deletions": backup.deletions,
        "files": backup.files,
        "stored_bytes": backup.size,
    })
}
