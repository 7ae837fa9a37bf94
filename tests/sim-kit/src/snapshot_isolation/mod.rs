//! Snapshot isolation, checked over the whole history of a run.
//!
//! What it means (Berenson et al., "A Critique of ANSI SQL Isolation Levels", 1995), and what the store promises beyond it:
//!
//! | rule | |
//! |---|---|
//! | T-FATE | whoever asks is told the same of how a transaction ended |
//! | T-COMMITTED | what is read was written by a transaction that is committed |
//! | T-WHOLE | a transaction is visible as a whole or not at all |
//! | T-FIRST-WINS | the first committer wins: from the timestamp as of which a transaction has its keys until it is committed, nobody else writes them |
//! | T-REAL-TIME | who begins after a transaction was acknowledged reads at a timestamp that is not before its commit |
//! | T-SNAPSHOT | every read gives what was committed last at the one timestamp of its transaction |
//!
//! Write skew is allowed: two transactions read the same keys and write different ones. It is not when they lock what they read, because locked
//! keys are held like written ones.
//!
//! The check is a pure function of the history. Values are unique, so a value names its writer. Of a transaction whose outcome nobody was told it
//! may believe either; if its values were read, it was committed at some time that explains that.

mod drawing;
mod history;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::Excluded;

use bytes::Bytes;

pub use drawing::time;
pub use history::{Fate, History, Read, Transaction};

use self::drawing::{draw, shown};

/// A rule that was broken, and by whom.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The rule.
    pub rule: &'static str,
    /// What is wrong.
    pub message: String,
    /// The transactions concerned, a line each.
    pub drawing: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}\n{}", self.message, self.drawing)
    }
}

/// The verdict over a broken rule.
pub fn broken(rule: &'static str, message: String, concerned: &[&Transaction]) -> Violation {
    Violation { rule, message, drawing: draw(concerned) }
}

/// Is this history one of snapshot isolation?
///
/// # Errors
/// The first rule that is broken, in the order of the table above.
pub fn check(history: &History) -> Result<(), Violation> {
    history.transactions().try_for_each(one_fate)?;
    let committed = Committed::of(history);
    let each = |rule: fn(&Transaction, &Committed) -> Result<(), Violation>| {
        history.transactions().try_for_each(|transaction| rule(transaction, &committed))
    };
    each(only_committed)?;
    each(as_a_whole)?;
    each(first_wins)?;
    real_time(history, &committed)?;
    each(one_snapshot)
}

/// T-FATE.
fn one_fate(transaction: &Transaction) -> Result<(), Violation> {
    if transaction.acknowledged.is_some() && transaction.told.iter().eq([&Fate::RolledBack]) {
        return Err(broken("T-FATE", "an acknowledged commit was rolled back".to_owned(), &[transaction]));
    }
    if transaction.told.len() < 2 {
        return Ok(());
    }
    let outcomes = transaction.told.iter().map(|fate| match fate {
        Fate::Committed(commit_ts) => format!("committed at {}", time(*commit_ts)),
        Fate::RolledBack => "rolled back".to_owned(),
    });
    Err(broken(
        "T-FATE",
        format!("conflicting outcomes were reported: {}", Vec::from_iter(outcomes).join(", ")),
        &[transaction],
    ))
}

/// T-COMMITTED.
fn only_committed(reader: &Transaction, committed: &Committed) -> Result<(), Violation> {
    for read in &reader.reads {
        let Some(value) = &read.value else { continue };
        match committed.writer(&read.key, value) {
            None => {
                return Err(broken("T-COMMITTED", format!("{} was read, but never written", shown(read)), &[reader]));
            }
            Some(writer) if committed.ts(writer).is_none() => {
                let message = format!("{} was read, but its writer was rolled back", shown(read));
                return Err(broken("T-COMMITTED", message, &[reader, writer]));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// T-WHOLE.
fn as_a_whole(reader: &Transaction, committed: &Committed) -> Result<(), Violation> {
    for seen in &reader.reads {
        let Some(writer) = seen.value.as_ref().and_then(|value| committed.writer(&seen.key, value)) else { continue };
        let missed = reader.reads.iter().find(|other| {
            other.ts == seen.ts
                && writer.writes.contains_key(&other.key)
                && committed.version_of(other) < committed.ts(writer)
                && !committed.may_be_removed(other)
        });
        if let Some(missed) = missed {
            let message =
                format!("{} was read, but {} misses a write of the same transaction", shown(seen), shown(missed));
            return Err(broken("T-WHOLE", message, &[writer, reader]));
        }
    }
    Ok(())
}

/// T-FIRST-WINS.
fn first_wins(holder: &Transaction, committed: &Committed) -> Result<(), Violation> {
    let Some(commit_ts) = committed.ts(holder) else { return Ok(()) };
    for (key, since) in holder.holds.iter().filter(|(_, since)| **since < commit_ts) {
        let Some(versions) = committed.versions.get(key) else { continue };
        let mut meanwhile = versions.range((Excluded((*since, u64::MAX)), Excluded((commit_ts, u64::MAX))));
        if let Some((_, other)) = meanwhile.find(|(_, other)| other.start_ts != holder.start_ts) {
            let message =
                format!("two concurrent transactions wrote or locked key {}, and both committed", key.escape_ascii());
            return Err(broken("T-FIRST-WINS", message, &[other, holder]));
        }
    }
    Ok(())
}

/// T-REAL-TIME.
fn real_time(history: &History, committed: &Committed) -> Result<(), Violation> {
    let mut acknowledged: Vec<_> =
        history.transactions().filter_map(|txn| Some((txn.acknowledged?, committed.ts(txn)?, txn))).collect();
    acknowledged.sort_by_key(|(when, ..)| *when);
    let mut begun: Vec<_> = history.transactions().collect();
    begun.sort_by_key(|txn| txn.began);
    let (mut acknowledged, mut newest) = (acknowledged.into_iter().peekable(), None);
    for later in begun {
        while let Some((_, commit_ts, earlier)) = acknowledged.next_if(|(when, ..)| *when < later.began) {
            newest = newest.filter(|(newest, _)| *newest > commit_ts).or(Some((commit_ts, earlier)));
        }
        if let Some((_, earlier)) = newest.filter(|(commit_ts, _)| *commit_ts > later.start_ts) {
            let message = "the second transaction began after the first was acknowledged, but cannot see it".to_owned();
            return Err(broken("T-REAL-TIME", message, &[earlier, later]));
        }
    }
    Ok(())
}

/// T-SNAPSHOT.
fn one_snapshot(reader: &Transaction, committed: &Committed) -> Result<(), Violation> {
    for read in &reader.reads {
        let newest = committed.newest(&read.key, read.ts);
        let expected = newest.and_then(|writer| writer.writes[&read.key].as_ref());
        if expected == read.value.as_ref() || committed.may_be_removed(read) {
            continue;
        }
        let found = read.value.as_ref().and_then(|value| committed.writer(&read.key, value));
        let concerned: Vec<_> = newest.into_iter().chain(found).chain([reader]).collect();
        let should = Read { value: expected.cloned(), ..read.clone() };
        return Err(broken(
            "T-SNAPSHOT",
            format!("{} was read instead of {}", shown(read), shown(&should)),
            &concerned,
        ));
    }
    Ok(())
}

/// What the committed transactions made of the data.
struct Committed<'a> {
    history: &'a History,
    /// Who wrote a value to a key.
    writers: BTreeMap<(&'a Bytes, &'a Bytes), &'a Transaction>,
    /// Commit timestamps, by those of the start.
    at: BTreeMap<u64, u64>,
    /// Who wrote a key, by commit and start timestamp.
    versions: BTreeMap<&'a Bytes, BTreeMap<(u64, u64), &'a Transaction>>,
}

impl<'a> Committed<'a> {
    fn of(history: &'a History) -> Self {
        let mut committed = Self { history, writers: BTreeMap::new(), at: BTreeMap::new(), versions: BTreeMap::new() };
        for txn in history.transactions() {
            let values = txn.writes.iter().filter_map(|(key, value)| Some(((key, value.as_ref()?), txn)));
            committed.writers.extend(values);
        }
        let told = |txn: &Transaction| txn.told.first().copied();
        let seen = committed.seen_in_doubt();
        for txn in history.transactions() {
            let commit_ts = match told(txn) {
                Some(Fate::Committed(commit_ts)) => commit_ts,
                Some(Fate::RolledBack) => continue,
                None if seen.contains_key(&txn.start_ts) => latest_commit(history, txn, &seen),
                None => continue,
            };
            committed.at.insert(txn.start_ts, commit_ts);
            for key in txn.writes.keys() {
                committed.versions.entry(key).or_default().insert((commit_ts, txn.start_ts), txn);
            }
        }
        committed
    }

    /// The transactions of unknown outcome that somebody has seen, and the earliest timestamp at which.
    fn seen_in_doubt(&self) -> BTreeMap<u64, u64> {
        let mut seen = BTreeMap::new();
        for read in self.history.transactions().flat_map(|txn| &txn.reads) {
            let writer = read.value.as_ref().and_then(|value| self.writer(&read.key, value));
            if let Some(writer) = writer.filter(|writer| writer.told.is_empty()) {
                let first = seen.entry(writer.start_ts).or_insert(read.ts);
                *first = read.ts.min(*first);
            }
        }
        seen
    }

    fn writer(&self, key: &Bytes, value: &Bytes) -> Option<&'a Transaction> {
        self.writers.get(&(key, value)).copied()
    }

    /// When a transaction was committed, if it was.
    fn ts(&self, txn: &Transaction) -> Option<u64> {
        self.at.get(&txn.start_ts).copied()
    }

    /// Who wrote a key last at a timestamp.
    fn newest(&self, key: &Bytes, ts: u64) -> Option<&'a Transaction> {
        self.versions.get(key)?.range(..=(ts, u64::MAX)).next_back().map(|(_, txn)| *txn)
    }

    /// The commit timestamp of what was read. That of a key without a value is the last at which it may have been removed.
    fn version_of(&self, read: &Read) -> Option<u64> {
        if let Some(value) = &read.value {
            return self.writer(&read.key, value).and_then(|writer| self.ts(writer));
        }
        let versions = self.versions.get(&read.key)?.range(..=(read.ts, u64::MAX));
        let mut removals = versions.rev().filter(|(_, writer)| writer.writes[&read.key].is_none());
        removals.next().map(|((commit_ts, _), _)| *commit_ts)
    }

    /// Whether nothing was found because a transaction of unknown outcome may have removed it.
    fn may_be_removed(&self, read: &Read) -> bool {
        let in_doubt = |txn: &&Transaction| txn.told.is_empty() && txn.start_ts < read.ts;
        read.value.is_none()
            && self.history.transactions().filter(in_doubt).any(|txn| txn.writes.get(&read.key) == Some(&None))
    }
}

/// The latest time at which a transaction of unknown outcome can have been committed: it was seen at a timestamp, and others have had its keys
/// after it.
fn latest_commit(history: &History, txn: &Transaction, seen: &BTreeMap<u64, u64>) -> u64 {
    // Another transaction of unknown outcome may have been rolled back, unless it was seen too.
    let others = history.transactions().filter(|other| other.is_committed() || seen.contains_key(&other.start_ts));
    let next = others
        .flat_map(|other| &other.holds)
        .filter(|(key, since)| txn.writes.contains_key(*key) && txn.holds.get(*key).is_some_and(|held| *since > held));
    next.map(|(_, since)| *since).fold(seen[&txn.start_ts], u64::min)
}
