//! Detects operations that do not return, and exchanges that repeat without progress.
//!
//! Polling a lock without a pause is legal, so a repeating exchange is only slowed down. If it never ends, the run
//! then reaches the time limit in few steps.

use design_harness::{Broken, Checked, FIRST_CLIENT, MILLISECOND, SECOND};
use txn_interface::Timestamp;

use crate::client::Record;
use crate::collection::COLLECTOR;
use crate::sim::{PATIENCE, State};

/// The delay of each request in a repeating exchange.
pub const REPETITION_DELAY: u64 = 20 * MILLISECOND;

impl State {
    pub fn count_call(&mut self, start_ts: Timestamp) {
        let (changes, record) = (self.engine_changes, self.record(start_ts));
        let before = if record.engine_changes == changes { record.idle_calls } else { 0 };
        (record.engine_changes, record.idle_calls) = (changes, before + 1);
    }

    /// Whether the transaction has made more calls to unchanged engines than reading every key would take.
    pub fn is_repeating(&self, record: &Record) -> bool {
        record.idle_calls > 100 + 5 * self.keys.len()
    }

    pub fn check_progress(&self) -> Checked {
        let overdue = self.operations.iter().find(|(_, it)| self.now() > it.counted_from(&self.faults) + PATIENCE);
        let Some((start_ts, overdue)) = overdue else { return Ok(()) };
        let record = &self.records[start_ts];
        let rule = match overdue.client {
            COLLECTOR => "txn-43",
            _ if record.called_commit && record.may_be_undetermined => "txn-34",
            _ => self.rule_of_stall("txn-24"),
        };
        let details =
            format!("{} did not return within {} s\n{}", overdue.what, PATIENCE / SECOND, self.describe_waits());
        Err(Broken::stuck("X-PROGRESS", details).rule(rule).at_node(FIRST_CLIENT + overdue.client))
    }

    /// While a shard is down, the tests demand progress only of transactions that do not need it.
    pub fn rule_of_stall(&self, usual: &'static str) -> &'static str {
        if self.shards.keys().all(|&shard| self.world.is_up(shard)) { usual } else { "txn-38" }
    }

    /// Who waits or repeats an exchange, with the different ones of their latest calls.
    pub fn describe_waits(&self) -> String {
        let mut lines = Vec::new();
        for (start_ts, record) in &self.records {
            let first = lines.len();
            let operation = self.operations.get(start_ts);
            lines.extend(operation.map(|it| format!("client {} waits in {} since {}", it.client, it.what, it.since)));
            if self.is_repeating(record) && record.engine_changes == self.engine_changes {
                let calls = record.idle_calls;
                lines.push(format!(
                    "an exchange repeats without progress: {calls} calls of {start_ts} changed no engine"
                ));
            }
            if lines.len() == first {
                continue;
            }
            for call in record.calls.iter().map(|call| format!("  {}", call.describe())) {
                if !lines[first..].contains(&call) {
                    lines.push(call);
                }
            }
        }
        lines.extend(self.shards.iter().filter_map(|(id, shard)| shard.describe_unanswered(*id)));
        lines.join("\n")
    }
}
