//! Compares all that the programs were told with what the stores have committed.
//!
//! The check of `make sim-txn` infers the history from unique values and from outcomes that clients look up. Neither
//! works beside flashbacks and unrestricted GC, so this one reads the [commit log](crate::ext::swarm::commit_log).
//!
//! | invariant | |
//! |---|---|
//! | A-READ | a read at a timestamp returns the newest version at that timestamp, whenever it is made |
//! | A-SUCCESS | an operation that reports success has happened |
//! | T-FATE, T-WHOLE, T-FIRST-WINS, T-REAL-TIME, T-SHARED | as in `make sim-txn` |
//! | M-FLASHBACK | a version that no transaction wrote restores the value that a flashback asked for |
//! | T-FEED | a feed delivers exactly the versions of its interval, in order |

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use client_core::Layout;
use client_core::feed::Change;

use super::run::{Run, Scope};
use crate::ext::swarm::commit_log::{Commits, Version};
use crate::ext::transactions::sharing;
use crate::ext::workload::Checker;
use crate::show::Show;
use crate::sim::driver::{Broken, Simulation};
use crate::snapshot_isolation::{Fate, History, Read, Transaction, Violation, broken, time};

/// What the programs were told, besides the history of their transactions.
#[derive(Default)]
pub(super) struct Claims {
    /// The scope of each client.
    pub(super) scopes: BTreeMap<u64, Scope>,
    pub(super) reads: Vec<(Scope, Read)>,
    pub(super) flashbacks: Vec<Flashback>,
    pub(super) batches: Vec<FeedBatch>,
}

/// A flashback that was requested.
pub(super) struct Flashback {
    pub(super) scope: Scope,
    pub(super) keys: Vec<Bytes>,
    pub(super) version: u64,
    /// The timestamp that it returned, if it reported success.
    pub(super) commit_ts: Option<u64>,
}

/// What a feed delivered as all changes of `keys` in `(since, resolved_ts]`.
pub(super) struct FeedBatch {
    pub(super) scope: Scope,
    pub(super) keys: Vec<Bytes>,
    pub(super) since: u64,
    pub(super) resolved_ts: u64,
    pub(super) changes: Vec<Change>,
}

pub(super) struct HistoryCheck {
    run: Rc<Run>,
    /// The safe point of each scope at the last turn.
    safe_points: BTreeMap<Scope, u64>,
    /// What clients were told of each transaction until GC passed it. Later its records may be gone.
    outcomes: BTreeMap<u64, BTreeSet<Fate>>,
}

impl Checker for HistoryCheck {
    fn observe(&mut self, sim: &Simulation) -> Result<(), Broken> {
        for scope in self.run.scopes() {
            let safe_point = sim.scheduler.highest_safe_point(scope);
            if self.safe_points.insert(scope, safe_point) == Some(safe_point) {
                continue;
            }
            let (history, claims) = (sim.ext.transactions.env.history(), self.run.claims.borrow());
            for txn in
                history.transactions().filter(|it| it.start_ts < safe_point && claims.scopes[&it.client] == scope)
            {
                self.outcomes.entry(txn.start_ts).or_insert_with(|| txn.told.clone());
            }
        }
        Ok(())
    }

    fn finish(&self, sim: &Simulation) -> Result<(), Broken> {
        if sim.ext.surviving.is_some() {
            return Ok(()); // A lost majority takes acknowledged writes with it.
        }
        self.check(sim).map_err(|it| Broken::safety(it.rule, it.to_string()))
    }
}

impl HistoryCheck {
    pub(super) fn new(run: &Rc<Run>) -> Self {
        Self { run: run.clone(), safe_points: BTreeMap::new(), outcomes: BTreeMap::new() }
    }

    fn check(&self, sim: &Simulation) -> Result<(), Violation> {
        let (run, env) = (&self.run, &sim.ext.transactions.env);
        let (commits, claims, history) = (run.commits.lock(), run.claims.borrow(), env.history());
        for scope in run.scopes() {
            let truth = Truth { commits: &commits, scope };
            let mut decided = History::default();
            for txn in history.transactions().filter(|txn| claims.scopes[&txn.client] == scope) {
                let mut told = self.outcomes.get(&txn.start_ts).unwrap_or(&txn.told).clone();
                told.extend(env.failed.borrow().contains(&txn.start_ts).then_some(Fate::RolledBack));
                decided.begin(Transaction { told: [truth.check_transaction(txn, &told)?].into(), ..txn.clone() });
            }
            truth.check_real_time(&decided)?;
            sharing::check(&decided, &env.shares.borrow())?;
            let flashbacks: Vec<&Flashback> = claims.flashbacks.iter().filter(|it| it.scope == scope).collect();
            flashbacks.iter().try_for_each(|flashback| truth.check_flashback(flashback))?;
            run.keys.iter().try_for_each(|key| truth.check_origins(key, &decided, &flashbacks))?;
            claims.reads.iter().filter(|it| it.0 == scope).try_for_each(|(_, read)| truth.check_read(read, &[]))?;
            claims.batches.iter().filter(|it| it.scope == scope).try_for_each(|batch| truth.check_feed(batch))?;
        }
        Ok(())
    }
}

/// The commits of one scope, by user key.
struct Truth<'a> {
    commits: &'a Commits,
    scope: Scope,
}

impl Truth<'_> {
    fn versions(&self, key: &Bytes) -> impl Iterator<Item = (u64, &Version)> {
        self.commits.versions(&Layout::transactional(self.scope).place(key))
    }

    fn value_at(&self, key: &Bytes, ts: u64) -> Option<Bytes> {
        self.commits.value_at(&Layout::transactional(self.scope).place(key), ts)
    }

    fn violation(&self, rule: &'static str, key: &Bytes, what: String, concerned: &[&Transaction]) -> Violation {
        let scope = self.scope.map(|id| format!(" of keyspace {id}")).unwrap_or_default();
        let versions = self.versions(key).map(|(commit_ts, it)| format!("{}-{}", time(it.start_ts), time(commit_ts)));
        let versions = Vec::from_iter(versions).join(" ");
        broken(rule, format!("key {}{scope}: {what}\nits versions (start-commit): {versions}", key.show()), concerned)
    }

    fn check_read(&self, Read { key, value, ts }: &Read, reader: &[&Transaction]) -> Result<(), Violation> {
        let expected = self.value_at(key, *ts);
        if *value == expected {
            return Ok(());
        }
        let what = format!("a read at {} returned {} instead of {}", time(*ts), value.show(), expected.show());
        Err(self.violation("A-READ", key, what, reader))
    }

    /// Returns the transaction's true outcome.
    fn check_transaction(&self, txn: &Transaction, told: &BTreeSet<Fate>) -> Result<Fate, Violation> {
        txn.reads.iter().try_for_each(|read| self.check_read(read, &[txn]))?;
        let Some(&commit_ts) = self.commits.commit_ts.get(&txn.start_ts).and_then(BTreeSet::first) else {
            let is_reported = txn.acknowledged.is_some() || matches!(told.first(), Some(Fate::Committed(_)));
            return match is_reported && !txn.writes.is_empty() {
                true => Err(broken("A-SUCCESS", "an acknowledged transaction was never committed".to_owned(), &[txn])),
                false => Ok(Fate::RolledBack),
            };
        };
        if told.iter().any(|fate| *fate != Fate::Committed(commit_ts)) {
            let what = format!("the transaction committed at {}, but a client was told {told:?}", time(commit_ts));
            return Err(broken("T-FATE", what, &[txn]));
        }
        for (key, value) in &txn.writes {
            let written = Version { start_ts: txn.start_ts, value: value.clone() };
            if !self.versions(key).any(|version| version == (commit_ts, &written)) {
                let what = format!("a transaction committed at {} without its write to this key", time(commit_ts));
                return Err(self.violation("T-WHOLE", key, what, &[txn]));
            }
        }
        for (key, since) in &txn.holds {
            if let Some((other, _)) = self.versions(key).find(|(other, _)| since < other && *other < commit_ts) {
                let what = format!("it was written at {}, while a committed transaction held it", time(other));
                return Err(self.violation("T-FIRST-WINS", key, what, &[txn]));
            }
        }
        Ok(Fate::Committed(commit_ts))
    }

    fn check_real_time(&self, decided: &History) -> Result<(), Violation> {
        for txn in decided.transactions() {
            let (Some(acknowledged), Some(Fate::Committed(ts))) = (txn.acknowledged, txn.told.first()) else {
                continue;
            };
            if let Some(later) = decided.transactions().find(|it| it.began > acknowledged && it.start_ts < *ts) {
                let what = "a transaction cannot see one that was acknowledged before it began".to_owned();
                return Err(broken("T-REAL-TIME", what, &[txn, later]));
            }
        }
        Ok(())
    }

    fn check_flashback(&self, Flashback { keys, version, commit_ts, .. }: &Flashback) -> Result<(), Violation> {
        let Some(commit_ts) = *commit_ts else { return Ok(()) };
        let Some(key) = keys.iter().find(|key| self.value_at(key, commit_ts) != self.value_at(key, *version)) else {
            return Ok(());
        };
        let what = format!("a flashback to {} succeeded at {}, but did not revert it", time(*version), time(commit_ts));
        Err(self.violation("A-SUCCESS", key, what, &[]))
    }

    fn check_origins(&self, key: &Bytes, decided: &History, flashbacks: &[&Flashback]) -> Result<(), Violation> {
        for (commit_ts, Version { start_ts, value }) in self.versions(key) {
            let wrote = |txn: &Transaction| txn.start_ts == *start_ts && txn.writes.get(key) == Some(value);
            let restored = |it: &&Flashback| {
                it.version < commit_ts && it.keys.contains(key) && self.value_at(key, it.version) == *value
            };
            if !decided.transactions().any(wrote) && !flashbacks.iter().any(restored) {
                let what = format!("no transaction or flashback asked for {} at {}", value.show(), time(commit_ts));
                return Err(self.violation("M-FLASHBACK", key, what, &[]));
            }
        }
        Ok(())
    }

    fn check_feed(&self, FeedBatch { keys, since, resolved_ts, changes, .. }: &FeedBatch) -> Result<(), Violation> {
        let mut expected = Vec::new();
        for key in keys {
            let versions = self.versions(key).filter(|(commit_ts, _)| since < commit_ts && commit_ts <= resolved_ts);
            expected.extend(versions.map(|(commit_ts, version)| (commit_ts, key, version.start_ts, &version.value)));
        }
        expected.sort();
        let delivered: Vec<_> = changes.iter().map(|it| (it.commit_ts, &it.key, it.start_ts, &it.value)).collect();
        let equal = expected.iter().zip(&delivered).take_while(|(one, other)| one == other).count();
        let Some((commit_ts, key, ..)) = expected.get(equal).into_iter().chain(delivered.get(equal)).min() else {
            return Ok(());
        };
        let (since, until, at) = (time(*since), time(*resolved_ts), time(*commit_ts));
        let what = format!("a feed's changes in ({since}, {until}] differ from the committed versions at {at}");
        Err(self.violation("T-FEED", key, what, &[]))
    }
}
