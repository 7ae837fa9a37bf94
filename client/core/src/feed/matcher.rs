//! The rows of one subscription become changes.
//!
//! A store says what is locked and written, and later what has become of it. Until it has told everything that was there when the subscription began, it may say the
//! second before the first.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::cdcpb::event::{LogType, Row, row::OpType};

use super::Change;

/// A transaction was committed at a key, and nobody has said what it has written there. The subscription is of no use any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unmatched;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Matcher {
    is_initialized: bool,
    /// What is written and not decided, by transaction and key.
    open: BTreeMap<(u64, Bytes), Row>,
    /// Decisions that have come too early.
    early: Vec<Row>,
}

impl Matcher {
    /// Takes the next row. Adds the changes that are certain now.
    pub(super) fn take(&mut self, row: Row, changes: &mut Vec<Change>) -> Result<(), Unmatched> {
        match row.r#type() {
            LogType::Prewrite => {
                // A pipelined transaction may write a key again, and the initial scan may deliver the older row later.
                let place = (row.start_ts, row.key.clone());
                if self.open.get(&place).is_none_or(|known| known.generation < row.generation) {
                    self.open.insert(place, row);
                }
            }
            LogType::Committed => changes.push(change(row.commit_ts, row)),
            // The scan may still deliver an older generation, which nothing would remove afterwards.
            LogType::Commit | LogType::Rollback if !self.is_initialized && self.is_pipelined(&row) => {
                self.early.push(row)
            }
            LogType::Commit | LogType::Rollback => match self.open.remove(&(row.start_ts, row.key.clone())) {
                Some(_) if row.r#type() == LogType::Rollback => {}
                Some(written) => changes.push(change(row.commit_ts, written)),
                None if !self.is_initialized => self.early.push(row),
                None if row.r#type() == LogType::Rollback => {}
                None => return Err(Unmatched),
            },
            LogType::Initialized => {
                self.is_initialized = true;
                for row in std::mem::take(&mut self.early) {
                    self.take(row, changes)?;
                }
            }
            LogType::Unknown => {}
        }
        Ok(())
    }

    /// Whether the initial scan is still running.
    pub(super) fn is_scanning(&self) -> bool {
        !self.is_initialized
    }

    fn is_pipelined(&self, decision: &Row) -> bool {
        self.open.get(&(decision.start_ts, decision.key.clone())).is_some_and(|written| written.generation > 0)
    }

    /// The start timestamps and keys of the undecided writes of transactions that began before `ts`.
    pub(super) fn locks_before(&self, ts: u64) -> impl Iterator<Item = &(u64, Bytes)> {
        self.open.keys().take_while(move |(start_ts, _)| *start_ts < ts)
    }

    /// The oldest transaction that is not decided, and one of its keys.
    #[cfg(any(test, not(without_compat)))]
    pub(super) fn oldest(&self) -> Option<(u64, &Bytes)> {
        self.open.keys().next().map(|(start_ts, key)| (*start_ts, key))
    }
}

fn change(commit_ts: u64, Row { start_ts, key, value, old_value, op_type, .. }: Row) -> Change {
    let is_put = op_type == OpType::Put as i32;
    let old_value = (!old_value.is_empty()).then_some(old_value);
    Change { key, value: is_put.then_some(value), old_value, start_ts, commit_ts }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(kind: LogType, start_ts: u64, commit_ts: u64, value: &'static str) -> Row {
        let (key, value) = ("k".into(), value.into());
        Row { start_ts, commit_ts, r#type: kind as i32, op_type: OpType::Put as i32, key, value, ..Default::default() }
    }

    fn take(matcher: &mut Matcher, row: Row) -> Result<Vec<(u64, Bytes)>, Unmatched> {
        let mut changes = Vec::new();
        matcher.take(row, &mut changes)?;
        Ok(changes.into_iter().map(|change| (change.commit_ts, change.value.unwrap())).collect())
    }

    #[test]
    fn the_highest_generation_is_committed_and_no_other_stays_open() {
        let matcher = &mut Matcher::default();
        let flushed = |generation, value| Row { generation, ..row(LogType::Prewrite, 5, 0, value) };
        for row in [flushed(2, "b"), flushed(3, "c"), row(LogType::Commit, 5, 6, ""), flushed(1, "a")] {
            assert_eq!(take(matcher, row), Ok(vec![]));
        }
        assert_eq!(take(matcher, row(LogType::Initialized, 0, 0, "")), Ok(vec![(6, "c".into())]));
        assert_eq!(matcher.oldest(), None);
    }

    #[test]
    fn a_commit_may_come_before_what_it_commits_until_everything_old_was_told() {
        let matcher = &mut Matcher::default();
        assert_eq!(take(matcher, row(LogType::Commit, 5, 6, "")), Ok(vec![]));
        assert_eq!(take(matcher, row(LogType::Rollback, 7, 0, "")), Ok(vec![]));
        assert_eq!(take(matcher, row(LogType::Committed, 2, 3, "a")), Ok(vec![(3, "a".into())]));
        assert_eq!(take(matcher, row(LogType::Prewrite, 5, 0, "b")), Ok(vec![]));
        assert_eq!(take(matcher, row(LogType::Prewrite, 7, 0, "c")), Ok(vec![]));
        assert_eq!(take(matcher, row(LogType::Initialized, 0, 0, "")), Ok(vec![(6, "b".into())]));
        assert_eq!(matcher.oldest(), None, "the other one was rolled back");
        assert_eq!(take(matcher, row(LogType::Prewrite, 8, 0, "d")), Ok(vec![]));
        assert_eq!(matcher.oldest(), Some((8, &"k".into())));
        assert_eq!(take(matcher, row(LogType::Commit, 8, 9, "")), Ok(vec![(9, "d".into())]));
        assert_eq!(take(matcher, row(LogType::Commit, 10, 11, "")), Err(Unmatched));
    }
}
