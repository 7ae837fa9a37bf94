//! The program versions of stores and schedulers, which they register in the field `git_hash`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Cell, Ctl, Output, Result, escape};

impl Ctl {
    /// Which members run which version; `None` if all run the same.
    pub(super) async fn mixed_versions(&self) -> Result<Option<Output>> {
        let mut members = BTreeMap::<String, Vec<String>>::new();
        for member in self.scheduler.get_members().await?.0 {
            members.entry(member.git_hash).or_default().push(format!("scheduler {}", member.name));
        }
        for store in self.scheduler.get_all_stores().await? {
            members.entry(store.git_hash).or_default().push(format!("store {}", store.id));
        }
        if members.len() < 2 {
            return Ok(None);
        }
        let message = "Members run different versions. Unless an upgrade is in progress, upgrade the older ones.";
        let lines: Vec<String> =
            members.iter().map(|(version, names)| format!("\n  {}: {}", text(version), names.join(", "))).collect();
        let groups: Vec<Value> =
            members.iter().map(|(version, names)| json!({ "version": value(version), "members": names })).collect();
        let facts = vec![("message", message.into()), ("groups", Cell::new("", groups))];
        Ok(Some(Output::Words(message.to_owned() + &lines.concat(), facts)))
    }
}

/// A registered version, which is empty for the releases 0.1.0 and for a store that only a recovery has registered.
pub(super) fn cell(version: &str) -> Cell {
    Cell::new(text(version), value(version))
}

fn text(version: &str) -> String {
    if version.is_empty() { "0.1.0 or unknown".to_owned() } else { escape(version.as_bytes()) }
}

fn value(version: &str) -> Value {
    if version.is_empty() { Value::Null } else { version.into() }
}
