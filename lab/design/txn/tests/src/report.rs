//! The timeline in a failure report: the faults, and the calls that concern the transactions and keys of the failure.
//!
//! Invariant: the text of a message only selects what a report shows. It never decides whether a test passes.

use std::collections::BTreeSet;
use std::rc::Rc;

use design_harness::{Broken, MILLISECOND};
use txn_interface::host::Packet;
use txn_interface::{Bytes, Timestamp};

use crate::collection::COLLECTOR;
use crate::link::Call;
use crate::sim::State;

pub enum Entry {
    /// A fault, and the call that it hit, if any.
    Fault(String, Option<Rc<Call>>),
    Handled {
        call: Rc<Call>,
        response: Packet,
        wrote: bool,
    },
    TimedOut(Rc<Call>),
}

/// What a failure is about.
#[derive(Default)]
pub struct Subject {
    pub transactions: Vec<Timestamp>,
    pub keys: BTreeSet<Bytes>,
}

impl State {
    pub fn log(&mut self, entry: Entry) {
        self.journal.push((self.now(), entry));
    }

    /// Adds the timeline to a failure.
    pub fn explain(&self, broken: Broken) -> Broken {
        let mut lines = Vec::from_iter(broken.details.lines().map(str::to_owned));
        if self.inputs.is_random {
            let (shards, clock) = (self.shards.len(), self.inputs.clock / MILLISECOND);
            lines.push(format!("the run has random inputs: {shards} shards, and a clock that starts at {clock} ms"));
        }
        lines.extend(self.inputs.size.describe().map(|how| format!("the run is large: {how}")));
        lines.extend(self.timeline());
        Broken { details: Vec::from_iter(lines.iter().map(|line| abridge(line))).join("\n"), ..broken }
    }

    fn timeline(&self) -> Vec<String> {
        let Subject { transactions, keys } = &self.subject;
        let writers = transactions.iter().filter(|start_ts| !self.records[start_ts].writes.is_empty());
        let writers = Vec::from_iter(writers.map(Timestamp::to_string));
        let names_writer =
            |text: String| text.split(|c: char| !c.is_ascii_digit()).any(|n| writers.contains(&n.into()));
        let is_own = |call: &Call| {
            transactions.contains(&call.start_ts) && (keys.is_empty() || keys.iter().any(|key| call.is_for(key)))
        };
        let is_direct = |call: &Call| is_own(call) || names_writer(format!("{:?}", call.request));
        let is_nearby = |call: &Call| {
            // A resolver also writes keys other than those of its operation.
            let text = format!("{:?}", call.request);
            let is_named =
                |key: &Bytes| text.contains(&format!("{key:?}")) || text.contains(&format!("{:?}", &key[..]));
            let mut shards = self.inputs.ranges.iter().filter(|(shard, _)| *shard == call.shard);
            shards.any(|(_, range)| keys.iter().any(|key| range.contains(key) && (call.is_for(key) || is_named(key))))
        };
        let is_own_entry = |(_, entry): &(u64, Entry)| match entry {
            Entry::Handled { call, .. } | Entry::TimedOut(call) => is_own(call),
            Entry::Fault(..) => false,
        };
        let first = self.journal.iter().position(is_own_entry).unwrap_or(0);
        let end = self.journal.iter().rposition(is_own_entry).map_or(self.journal.len(), |last| last + 1);

        let [mut direct, mut nearby, mut direct_faults, mut other_faults] = [const { Vec::new() }; 4];
        let mut seen = BTreeSet::new();
        for (index, (_, entry)) in self.journal[..end].iter().enumerate() {
            let group = match entry {
                Entry::Fault(_, Some(call)) if is_direct(call) => &mut direct_faults,
                Entry::Fault(..) => &mut other_faults,
                _ if index < first => continue,
                Entry::Handled { call, .. } | Entry::TimedOut(call) if is_direct(call) => &mut direct,
                Entry::Handled { call, wrote: true, .. } if is_nearby(call) => &mut nearby,
                Entry::Handled { call, .. } | Entry::TimedOut(call) if call.client == COLLECTOR => &mut nearby,
                _ => continue,
            };
            // Polls and retries that change nothing appear once, for all clients together.
            let is_new = match entry {
                Entry::Handled { call, response, wrote: false } => {
                    seen.insert(format!("{:?}{response:?}", call.request))
                }
                Entry::TimedOut(call) => seen.insert(format!("{:?}", call.request)),
                _ => true,
            };
            group.extend(is_new.then_some(index));
        }
        other_faults.drain(..other_faults.partition_point(|&index| index < first).saturating_sub(2));
        let (mut shown, mut total) = (BTreeSet::<usize>::new(), 0);
        for (group, at_each_end) in [(direct, 11), (nearby, 4), (direct_faults, 3), (other_faults, 3)] {
            shown.extend(group.iter().take(at_each_end).chain(group.iter().rev().take(at_each_end)));
            total += group.len();
        }
        let heading = format!("faults and related calls ({} of {total}; * wrote to the engine):", shown.len());
        let lines = shown.iter().map(|&index| &self.journal[index]).map(|(at, entry)| describe(*at, entry));
        (total > 0).then_some(heading).into_iter().chain(lines).collect()
    }
}

fn describe(at: u64, entry: &Entry) -> String {
    let sent = |call: &Call| {
        let sender = if call.client == COLLECTOR { "GC" } else { "txn" };
        format!("{sender} {} to shard {}: {:?}", call.start_ts, call.shard, call.request)
    };
    let what = match entry {
        Entry::Fault(what, None) => format!("  FAULT {what}"),
        Entry::Fault(what, Some(call)) => format!("  FAULT {what}, at {}", sent(call)),
        Entry::Handled { call, response, wrote: true } => format!("* {} -> {response:?}", sent(call)),
        Entry::Handled { call, response, wrote: false } => format!("  {} -> {response:?}", sent(call)),
        Entry::TimedOut(call) => format!("  {} -> timeout", sent(call)),
    };
    format!("{:9.1} ms {what}", at as f64 / MILLISECOND as f64)
}

/// Leaves out the middle of long keys and values, and then of a long line.
fn abridge(line: &str) -> String {
    let shorten = |text: &str, kept: usize| match Vec::from_iter(text.chars()) {
        all if all.len() > 2 * kept + 8 => all[..kept].iter().chain(&['…']).chain(&all[all.len() - kept..]).collect(),
        _ => text.to_owned(),
    };
    let line = line.replace('\n', " ");
    shorten(&String::from_iter(line.split_inclusive([' ', '=', '(']).map(|word| shorten(word, 16))), 130)
}
