//! T-SHARED: no transaction holds a key exclusively while another holds it shared.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::snapshot_isolation::{Fate, History, Transaction, Violation, broken};

/// The shared locks that were granted, by `start_ts` and key. All other holds of the history are exclusive.
pub type Shares = BTreeSet<(u64, Bytes)>;

/// From when until when a committed transaction held a key.
fn tenure(txn: &Transaction, key: &Bytes) -> Option<(u64, u64)> {
    let Some(Fate::Committed(commit_ts)) = txn.told.first() else { return None };
    Some((*txn.holds.get(key)?, *commit_ts))
}

/// Returns how often two committed transactions shared a key at the same time.
///
/// # Errors
/// Two committed transactions held a key at the same time, and only one of them shared it.
pub fn check(history: &History, shares: &Shares) -> Result<u64, Violation> {
    let mut together = 0;
    for holder in history.transactions() {
        for key in holder.holds.keys().filter(|key| shares.contains(&(holder.start_ts, (*key).clone()))) {
            let Some((since, until)) = tenure(holder, key) else { continue };
            let overlaps = |other: &&Transaction| {
                other.start_ts != holder.start_ts
                    && tenure(other, key).is_some_and(|(from, to)| from < until && since < to)
            };
            for other in history.transactions().filter(overlaps) {
                if !shares.contains(&(other.start_ts, key.clone())) {
                    let message = format!("key {} was held shared and exclusively at once", key.escape_ascii());
                    return Err(broken("T-SHARED", message, &[holder, other]));
                }
                together += u64::from(holder.start_ts < other.start_ts);
            }
        }
    }
    Ok(together)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shared_holds_may_overlap() {
        let check_with = |second: (u64, u64), sharers: &[u64]| {
            let mut history = History::default();
            for (start_ts, commit_ts) in [(1, 5), second] {
                let (holds, told) = ([("k".into(), start_ts)].into(), [Fate::Committed(commit_ts)].into());
                history.begin(Transaction { start_ts, holds, told, ..Default::default() });
            }
            let shares = sharers.iter().map(|start_ts| (*start_ts, "k".into())).collect();
            check(&history, &shares).map_err(|violation| violation.rule)
        };
        assert_eq!(check_with((3, 7), &[1, 3]), Ok(1));
        assert_eq!(check_with((5, 7), &[1]), Ok(0));
        assert_eq!((check_with((3, 7), &[1]), check_with((3, 7), &[3])), (Err("T-SHARED"), Err("T-SHARED")));
    }
}
