//! The end of every run: finds the outcomes that no client learned, reads all data, and checks snapshot isolation.
//! After faults, every command must also succeed on every key.

use std::collections::BTreeSet;

use design_harness::sim_kit::snapshot_isolation::{self, Fate, History, Read, Transaction, Violation, time};
use design_harness::{Broken, Checked};
use txn_interface::{Bytes, Outcome, Timestamp};

use crate::client::Record;
use crate::inputs::MAX_WRITES;
use crate::report::Subject;
use crate::sim::{ClientId, Sim, State};

/// The client that runs the audit's transactions.
const AUDITOR: ClientId = 9;

impl Sim {
    pub(crate) async fn audit(&self) -> Checked {
        self.heal();
        self.state().wide_commits = 0;
        self.check_all_data().await?;
        let fresh_size = self.state().fresh_size;
        if !self.state().faults.occurred && fresh_size.is_none() {
            return Ok(());
        }
        let keys = Vec::from_iter(self.state().keys.clone());
        for keys in keys.chunks(MAX_WRITES - 1) {
            // Of hundreds of keys, the scan has read each, and the delete writes each.
            let some = if self.inputs.size.has_many_keys() { &keys[..1] } else { keys };
            self.read(AUDITOR, some).await;
            self.overwrite(AUDITOR, some).await?;
            self.remove(AUDITOR, keys).await?;
        }
        if let Some(fresh) = fresh_size {
            self.rewrite_witness(AUDITOR).await?;
            self.collect_up_to_now().await;
            self.check_space(fresh);
        }
        self.check_all_data().await
    }

    async fn check_all_data(&self) -> Checked {
        self.find_outcomes(Timestamp::MAX, true).await;
        self.begin(AUDITOR).await.scan_all().await;
        self.state().check_reads()
    }

    /// Finds out whether and when the transactions up to `last` committed, if they died or returned `Undetermined`.
    ///
    /// A commit timestamp is one of those that the transaction got from the oracle, so the auditor reads one of its
    /// values directly after each. To the solution, the auditor is a slow client that began at that time. Without
    /// `read_all_keys`, the locks on the transaction's other keys stay as they are.
    pub(crate) async fn find_outcomes(&self, last: Timestamp, read_all_keys: bool) {
        let is_unknown = |record: &Record| matches!(record.outcome, None | Some(Outcome::Undetermined));
        let unknown: Vec<_> = (self.state().records.range(..=last))
            .filter(|(_, record)| record.called_commit && !record.writes.is_empty() && is_unknown(record))
            .map(|(start_ts, record)| (*start_ts, record.timestamps.clone(), record.writes.clone()))
            .collect();
        for (start_ts, mut timestamps, writes) in unknown {
            let is_own = |key, value| !self.state().record(start_ts).rewrites(key, value);
            let mut puts = writes.iter().filter(|(key, value)| value.is_some() && is_own(key, value));
            // Reading an overwritten key resolves no lock, whichever key is the primary.
            let overwritten =
                puts.clone().find(|(key, _)| !read_all_keys && self.state().is_overwritten(key, start_ts));
            // Only a writer that had no reason to be undetermined lacks such a put.
            let Some((witness, value)) = overwritten.or(puts.next()) else { continue };
            let mut outcome = Outcome::Aborted;
            timestamps.sort_unstable();
            for timestamp in timestamps {
                let mut auditor = self.begin_at(AUDITOR, timestamp + 1, 0);
                let is_visible = auditor.get(witness).await == *value;
                for key in writes.keys().filter(|key| read_all_keys && *key != witness) {
                    auditor.get(key).await;
                }
                if is_visible {
                    outcome = Outcome::Committed(timestamp);
                    break;
                }
            }
            self.state().record(start_ts).outcome = Some(outcome);
        }
    }
}

impl State {
    /// Checks the history so far. An unknown outcome may be either.
    pub fn check_reads(&mut self) -> Checked {
        self.check_history(&|_| true).map_err(|violation| self.narrow(violation))
    }

    /// Whether a transaction that started after `start_ts` has committed the key.
    fn is_overwritten(&self, key: &Bytes, start_ts: Timestamp) -> bool {
        let mut later = self.records.range(start_ts + 1..).map(|(_, record)| record);
        later.any(|record| matches!(record.outcome, Some(Outcome::Committed(_))) && record.writes.contains_key(key))
    }

    fn check_history(&self, includes: &dyn Fn(&Bytes) -> bool) -> Result<(), Violation> {
        let mut history = History::default();
        self.records.iter().for_each(|(start_ts, record)| history.begin(transaction(*start_ts, record, includes)));
        snapshot_isolation::check(&history)
    }

    /// Finds the one or two keys that suffice for the violation, and makes them the subject of the report.
    fn narrow(&mut self, mut violation: Violation) -> Broken {
        let read = self.records.values().flat_map(|record| &record.reads).map(|(key, _)| key);
        let mut keys: BTreeSet<_> = read.chain(&self.keys).cloned().collect();
        let mut size = keys.len();
        while size > 1 {
            size = size.div_ceil(2);
            for omitted in Vec::from_iter(keys.clone()).rchunks(size) {
                let verdict = self.check_history(&|key| keys.contains(key) && !omitted.contains(key));
                if let Some(narrower) = verdict.err().filter(|narrower| narrower.message == violation.message) {
                    violation = narrower;
                    keys.retain(|key| !omitted.contains(key));
                }
            }
        }
        // The checker prints a timestamp as TiKV's, in two parts.
        let mut broken = Broken::from(violation);
        let mut words = Vec::from_iter(broken.details.split_inclusive([' ', '\n']).map(str::to_owned));
        self.subject = Subject { transactions: Vec::new(), keys };
        for (&start_ts, record) in &self.records {
            if words.iter().any(|word| word.trim_end() == time(start_ts)) {
                self.subject.transactions.push(start_ts);
            }
            for &ts in record.timestamps.iter().chain([&start_ts]) {
                let printed = words.iter_mut().filter(|word| word.trim_end() == time(ts));
                printed.for_each(|word| *word = word.replace(&time(ts), &ts.to_string()));
            }
        }
        broken.details = words.concat();
        let shard =
            self.inputs.ranges.iter().find(|(_, range)| self.subject.keys.iter().any(|key| range.contains(key)));
        broken.at_node(shard.map_or(0, |(shard, _)| *shard))
    }
}

fn transaction(ts: Timestamp, record: &Record, includes: &dyn Fn(&Bytes) -> bool) -> Transaction {
    let reads = record.reads.iter().filter(|(key, _)| includes(key));
    let fate = match record.outcome {
        _ if record.writes.is_empty() => None,
        Some(Outcome::Committed(commit_ts)) => Some(Fate::Committed(commit_ts)),
        None | Some(Outcome::Undetermined) if record.called_commit => None,
        _ => Some(Fate::RolledBack),
    };
    let counts = |key: &_, value: &_| matches!(fate, Some(Fate::Committed(_))) || !record.rewrites(key, value);
    Transaction {
        client: record.client,
        start_ts: ts,
        began: record.began,
        // X-COMMIT-TS already implies that a later transaction starts above an acknowledged commit.
        acknowledged: None,
        reads: reads.cloned().map(|(key, value)| Read { key, value, ts }).collect(),
        writes: record.writes.clone().into_iter().filter(|(key, value)| includes(key) && counts(key, value)).collect(),
        holds: record.writes.keys().map(|key| (key.clone(), ts)).collect(),
        primary: None,
        told: fate.into_iter().collect(),
    }
}
