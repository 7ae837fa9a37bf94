//! The end of a run: all transactions are decided, everything is read once more, and the history is checked.

use std::fmt::Write as _;

use proto::kvrpcpb::LockInfo;

use super::tasks::Owner;
use super::{AUDITOR, CallCounts, TransactionCounters, Transactions};
use crate::sim::driver::{Broken, Simulation};
use crate::snapshot_isolation::{Fate, Violation, check};

impl Transactions {
    /// No client begins another transaction.
    pub fn close(&self) {
        self.env.close();
    }

    /// Whether no client is at a transaction.
    pub fn are_idle(&self) -> bool {
        !self.tasks.owners().any(|owner| matches!(owner, Owner::Client(_)))
    }

    /// Whether the stores have answered every command that they took in their present lives.
    pub fn are_answered(&self, is_alive: impl Fn(u64, u64) -> bool) -> bool {
        !self.tasks.owners().any(|owner| match owner {
            Owner::Client(_) => false,
            Owner::Store { store, incarnation } => is_alive(store, incarnation),
        })
    }

    /// Who has not come to an end.
    pub fn describe(&self) -> String {
        let mut lines = String::new();
        for owner in self.tasks.owners() {
            let _ = match owner {
                Owner::Client(client) => {
                    writeln!(
                        lines,
                        "client {client} has not finished its transaction: it {}",
                        self.env.last_sent(client)
                    )
                }
                Owner::Store { store, .. } => {
                    writeln!(lines, "store {store} has not responded to a transactional command")
                }
            };
        }
        lines
    }

    /// Somebody asks what has become of all transactions whose clients do not know it, and then reads all keys.
    pub fn audit(&mut self, seed: u64) {
        let mut port = self.port(AUDITOR, 0, seed);
        let workload = self.workload.clone();
        self.tasks.spawn(Owner::Client(AUDITOR), async move {
            let open: Vec<LockInfo> = port.history().transactions().filter_map(in_doubt).collect();
            for lock in open {
                port.ask_primary(&lock, 0, u64::MAX, true).await.expect("the auditor does not die");
            }
            workload.read_all(&mut port).await.expect("the auditor does not die");
        });
    }

    /// What became of the clients, if the history keeps all rules.
    fn check(&self) -> Result<TransactionCounters, Violation> {
        let history = self.env.history();
        let ended = |fate: fn(&Fate) -> bool| history.transactions().filter(|txn| txn.told.iter().any(fate)).count();
        let committed = ended(|fate| matches!(fate, Fate::Committed(_))) as u64;
        let rolled_back = ended(|fate| *fate == Fate::RolledBack) as u64;
        let counters = TransactionCounters { committed, rolled_back, ..*self.env.counters() };
        if self.env.is_combined {
            return Ok(counters);
        }
        check(&history)?;
        let skewed = self.workload.check(&history)?;
        for _ in 0..super::sharing::check(&history, &self.env.shares.borrow())? {
            self.env.count_call("shared lock", "held together");
        }
        let fed = self.env.fed();
        fed.check(&history)?;
        Ok(TransactionCounters { skewed, fed: fed.count(), ..counters })
    }
}

/// The lock that a transaction may have left at its primary key, if nobody knows how it ended.
pub(super) fn in_doubt(txn: &crate::snapshot_isolation::Transaction) -> Option<LockInfo> {
    let primary_lock = txn.primary.clone().filter(|_| txn.told.is_empty())?;
    Some(LockInfo { primary_lock, lock_version: txn.start_ts, ..Default::default() })
}

impl Simulation {
    /// Whether a store has not answered a command of a transaction.
    pub(crate) fn has_unanswered_command(&self) -> bool {
        let is_alive = |store, incarnation| {
            let store = self.stores.get(&store).filter(|store| store.incarnation == incarnation);
            store.is_some_and(|store| store.running.is_some())
        };
        !self.ext.transactions.are_answered(is_alive)
    }

    /// How often each call of the project's own client had each outcome.
    pub fn client_calls(&self) -> CallCounts {
        self.ext.transactions.env.calls()
    }

    /// The history of all transactions is one of snapshot isolation.
    pub(crate) fn check_transactions(&self) -> Result<TransactionCounters, Broken> {
        let broken = |violation: Violation| Broken::safety(violation.rule, violation.to_string());
        let mut counters = self.ext.transactions.check().map_err(broken)?;
        for running in self.stores.values().filter_map(|store| store.running.as_ref()) {
            let router = &running.parts.router;
            counters.in_memory += router.locks().kept();
            counters.handed_over += router.metrics().locks_handed_over.get();
        }
        Ok(counters)
    }
}
