//! The findings of a check with their remedies, as text and as JSON.
//!
//! Owner: the command. Invariant: a remedy removes only replicas that a majority has outvoted.

use proto::checkpb::{CfDigest, Digest};
use proto::metapb::{Peer, PeerRole, Region};
use raftstore::ext::consistency::{Comparison, Verdict};
use serde_json::{Value, json};

use crate::ctl::{Cell, Output};

const REPEAT: &str = "Resolve the cause (see `tinykv-ctl health`), and repeat the check.";

/// The result of [`Ctl::check_regions`](crate::ctl::Ctl::check_regions).
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    consistent: u64,
    inconsistent: u64,
    incomplete: u64,
    lines: Vec<String>,
    problems: Vec<Value>,
}

impl CheckReport {
    /// Whether every replica was checked, and none differs.
    pub fn is_consistent(&self) -> bool {
        self.problems.is_empty()
    }

    /// The regions that are not consistent, and a summary.
    pub fn into_output(self) -> Output {
        let Self { consistent, inconsistent, incomplete, mut lines, problems } = self;
        lines.push(format!("regions: {consistent} consistent, {inconsistent} inconsistent, {incomplete} incomplete"));
        let facts = vec![
            ("consistent", consistent.into()),
            ("inconsistent", inconsistent.into()),
            ("incomplete", incomplete.into()),
            ("problems", Cell::new("", problems)),
        ];
        Output::Words(lines.join("\n"), facts)
    }

    /// Records a range whose regions are unknown.
    pub(super) fn skip(&mut self, range: &Region, reason: &str) {
        let [start, end] = [&range.start_key, &range.end_key].map(|key| crate::ctl::escape(key));
        let message = format!("keys [\"{start}\", \"{end}\") were not checked: {reason}");
        self.incomplete += 1;
        self.lines.push(format!("{message}\n  {REPEAT}\n"));
        self.problems.push(json!({
            "region": null, "result": "incomplete", "message": message, "replicas": [],
            "remedy": REPEAT, "commands": [],
        }));
    }

    pub(super) fn add(&mut self, comparison: Comparison, leader: Option<Peer>) {
        if comparison.replicas.is_empty() {
            return self.skip(&comparison.region, "the scheduler knows no region for them");
        }
        if comparison.is_consistent() {
            self.consistent += 1;
            return;
        }
        let (result, what, count) = match comparison.has_mismatch() {
            true => ("inconsistent", "the replicas differ", &mut self.inconsistent),
            false => ("incomplete", "not all replicas were checked", &mut self.incomplete),
        };
        *count += 1;
        let message = format!("region {}: {what}", comparison.region.id);
        self.lines.push(message.clone());
        let mut replicas = Vec::new();
        for (peer, verdict, digest) in &comparison.replicas {
            let (state, reason) = match verdict {
                Verdict::Consistent => ("consistent", None),
                Verdict::Differs => ("differs", None),
                Verdict::Unchecked(reason) => ("unchecked", Some(reason)),
                _ => ("disputed", None),
            };
            let leads = leader.is_some_and(|leader| leader.id == peer.id);
            let details = reason.cloned().or_else(|| digest.as_ref().map(|digest| describe(digest, &comparison)));
            let (role, details) = (if leads { " (leader)" } else { "" }, details.unwrap_or_default());
            self.lines.push(format!("  store {}{role}: {state}: {details}", peer.store_id));
            let cfs = digest.iter().flat_map(|digest| &digest.cfs).map(|CfDigest { cf, keys, bytes, checksum }| {
                json!({ "name": cf, "keys": keys, "bytes": bytes, "checksum": format!("{checksum:016x}") })
            });
            replicas.push(json!({
                "store": peer.store_id, "peer": peer.id, "leader": leads, "state": state, "reason": reason,
                "applied_index": digest.as_ref().map(|it| it.applied_index), "column_families": Vec::from_iter(cfs),
            }));
        }
        let (remedy, commands) = remedy(&comparison, leader);
        self.lines.push(format!("  {remedy}"));
        self.lines.extend(commands.iter().map(|command| format!("    {command}")).chain([String::new()]));
        self.problems.push(json!({
            "region": comparison.region.id, "result": result, "message": message, "replicas": replicas,
            "remedy": remedy, "commands": commands,
        }));
    }
}

/// A digest's index, and the column families and metadata in which any replica differs.
fn describe(digest: &Digest, comparison: &Comparison) -> String {
    let others = || comparison.replicas.iter().filter_map(|(_, _, digest)| digest.as_ref());
    let differing = digest.cfs.iter().filter(|cf| others().any(|other| !other.cfs.contains(cf)));
    let parts = differing.map(|cf| format!("{} CF: keys {}, checksum {:016x}", cf.cf, cf.keys, cf.checksum));
    let region = digest.region.as_ref().filter(|_| others().any(|other| other.region != digest.region));
    let parts = parts.chain(region.map(|region| format!("{region:?}")));
    Vec::from_iter([format!("index {}", digest.applied_index)].into_iter().chain(parts)).join("; ")
}

fn remedy(comparison: &Comparison, leader: Option<Peer>) -> (&'static str, Vec<String>) {
    if !comparison.has_mismatch() {
        return (REPEAT, Vec::new());
    }
    let with = |verdict: Verdict| comparison.replicas.iter().filter(move |it| it.1 == verdict).map(|it| it.0);
    let Some(intact) = with(Verdict::Consistent).find(|peer| peer.role() != PeerRole::Learner) else {
        let advice = "No majority shows which replica is right. Remove none yet, and follow \"Without a majority\" in \
                      docs/operate/disks.md.";
        return (advice, Vec::new());
    };
    let command = |verb, peer: Peer| format!("tinykv-ctl region {verb} {} {}", comparison.region.id, peer.store_id);
    // A new replica is a copy of the leader, so an intact one must lead first.
    let intact_leads = with(Verdict::Consistent).any(|peer| leader.is_some_and(|leader| leader.id == peer.id));
    let transfer = (!intact_leads).then(|| command("transfer-leader", intact));
    let commands = transfer.into_iter().chain(with(Verdict::Differs).map(|peer| command("remove-peer", peer)));
    ("Remove each replica that differs, let the scheduler rebuild it, and repeat the check.", commands.collect())
}
