//! Finds stores that run, but whose Raft messages do not reach another store: it rejects them, or the network drops
//! them.
//!
//! Owner: [`Features`](super::Features), in memory. Invariant: a sender counts only after it has sent heartbeats for
//! [`RUNNING_MS`], or [`RUNNING_REPORTS`] reports, while unheard. So a store that has just stopped or started does not.

use std::collections::BTreeMap;

/// Longer than a store needs to connect to the others after a start.
const RUNNING_MS: u64 = 5_000;
/// Reports come every second, and so decide sooner than heartbeats. The earliest releases send none.
const RUNNING_REPORTS: u32 = 8;
/// The most unheard senders that are kept for one store.
const MAX_SENDERS: usize = 100;

/// A sender's heartbeats since a store reported it as unheard.
#[derive(Clone, Copy, Debug)]
struct Heartbeats {
    first_ms: Option<u64>,
    last_ms: Option<u64>,
    /// How many of the receiver's reports have followed one of the sender's.
    reports: u32,
    has_new_report: bool,
}

/// The unheard senders of each store.
#[derive(Debug, Default)]
pub(super) struct Links(BTreeMap<u64, BTreeMap<u64, Heartbeats>>);

impl Links {
    /// Records the senders that `receiver` does not hear now, each with the time of its last heartbeat.
    pub(super) fn record(&mut self, receiver: u64, unheard: impl Iterator<Item = (u64, Option<u64>)>) {
        let known = self.0.remove(&receiver).unwrap_or_default();
        let updated = unheard.take(MAX_SENDERS).map(|(sender, last_ms)| {
            let before = known.get(&sender);
            let first_ms = before.and_then(|before| before.first_ms.or(last_ms.filter(|_| last_ms != before.last_ms)));
            let reports = before.map_or(0, |before| before.reports.saturating_add(before.has_new_report.into()));
            (sender, Heartbeats { first_ms, last_ms, reports, has_new_report: false })
        });
        self.0.insert(receiver, updated.collect());
        for seen in self.0.values_mut().filter_map(|senders| senders.get_mut(&receiver)) {
            seen.has_new_report = true;
        }
    }

    /// Whether the receiver's last report, if it has sent one, lists the sender as unheard.
    pub(super) fn is_unheard(&self, receiver: u64, sender: u64) -> Option<bool> {
        self.0.get(&receiver).map(|senders| senders.contains_key(&sender))
    }

    /// The broken links, as receiver and sender.
    pub(super) fn broken(&self) -> impl Iterator<Item = (u64, u64)> {
        let runs = |seen: &Heartbeats| {
            seen.reports >= RUNNING_REPORTS
                || seen.first_ms.is_some_and(|first| seen.last_ms >= Some(first + RUNNING_MS))
        };
        self.0.iter().flat_map(move |(receiver, senders)| {
            senders.iter().filter(move |(_, seen)| runs(seen)).map(|(sender, _)| (*receiver, *sender))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken_after(links: &mut Links, heartbeats: &[u64]) -> Vec<(u64, u64)> {
        heartbeats.iter().for_each(|at_ms| links.record(1, [(2, Some(*at_ms))].into_iter()));
        links.broken().collect()
    }

    #[test]
    fn a_link_is_broken_only_while_its_sender_runs_and_stays_unheard() {
        let mut links = Links::default();
        assert_eq!(broken_after(&mut links, &[1_000, 1_000, 1_000]), [], "the sender has stopped");
        assert_eq!(broken_after(&mut links, &[60_000, 61_000]), [], "the sender has just started");
        assert_eq!(broken_after(&mut links, &[65_000]), [(1, 2)]);
        links.record(1, std::iter::empty());
        assert_eq!(broken_after(&mut links, &[70_000]), [], "the sender was heard in between");
    }
}
