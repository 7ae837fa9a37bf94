//! Decides how long a starting store waits for an id or an address that is still registered to another process.
//!
//! The scheduler frees both 30 s after that process's last heartbeat. Owner: one registration attempt. Invariant: this
//! only decides when to give up; the scheduler alone admits a store.

use std::time::Duration;

use proto::metapb::Store;

/// Longer than the scheduler waits for a heartbeat.
const TIMEOUT: Duration = Duration::from_secs(40);
/// A new store never inherits an address, so it only waits for a holder that is starting elsewhere at the same time.
const NEW_STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why the scheduler has rejected a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conflict {
    /// A store that is changing its address may still run at the old one.
    OldProcess,
    Address,
}

/// The registered stores with this store's id or address.
#[derive(Default)]
pub(super) struct Rivals {
    seen: Vec<Store>,
    conflict: Option<Conflict>,
    since: Duration,
}

impl Rivals {
    /// Whether a rejected registration may yet succeed, given all `stores` and the time since the first attempt.
    pub(super) fn may_yield(&mut self, own: &Store, conflict: Conflict, mut stores: Vec<Store>, now: Duration) -> bool {
        stores.retain(|store| store.id == own.id || store.address == own.address);
        let is_alive = |store: &Store| {
            self.seen.iter().filter(|seen| seen.id == store.id).any(|seen| {
                seen.incarnation != store.incarnation || ![0, seen.last_heartbeat].contains(&store.last_heartbeat)
            })
        };
        if stores.iter().any(is_alive) {
            return false;
        }
        let expires = conflict == Conflict::OldProcess || stores.iter().any(|store| store.id == own.id);
        // A new scheduler leader knows no heartbeats, and begins its own wait.
        let is_new_leader = !self.seen.iter().all(is_unheard) && stores.iter().all(is_unheard);
        if self.conflict.replace(conflict) != Some(conflict) || is_new_leader {
            self.since = now;
        }
        let timeout = match (expires, stores.iter().all(is_unheard)) {
            (false, _) => NEW_STORE_TIMEOUT,
            (true, false) => TIMEOUT,
            // Further changes of the leader leave no trace.
            (true, true) => 3 * TIMEOUT,
        };
        self.seen = stores;
        now < self.since + timeout
    }
}

fn is_unheard(store: &Store) -> bool {
    store.last_heartbeat == 0
}

#[cfg(test)]
mod tests {
    use super::Conflict::{Address, OldProcess};
    use super::*;

    fn store(id: u64, address: &str, last_heartbeat: i64) -> Store {
        Store { id, address: address.to_owned(), last_heartbeat, ..Default::default() }
    }

    /// The second in which store 1 gives up the address "b".
    fn gives_up_at(scheduler: impl Fn(i64) -> (Conflict, Vec<Store>)) -> Option<i64> {
        let mut rivals = Rivals::default();
        (0..300).find(|second| {
            let (conflict, mut stores) = scheduler(*second);
            stores.push(store(9, "unrelated", *second));
            !rivals.may_yield(&store(1, "b", 0), conflict, stores, Duration::from_secs(*second as u64))
        })
    }

    #[test]
    fn a_swap_waits_for_both_old_processes() {
        let swap = |second| (if second < 27 { OldProcess } else { Address }, vec![store(1, "a", 5), store(2, "b", 8)]);
        assert_eq!(gives_up_at(swap), Some(67));
    }

    #[test]
    fn a_heartbeat_of_the_original_or_of_the_holder_ends_the_wait() {
        assert_eq!(gives_up_at(|second| (OldProcess, vec![store(1, "a", 1 + second / 10)])), Some(10));
        assert_eq!(gives_up_at(|second| (Address, vec![store(1, "a", 5), store(2, "b", second / 10)])), Some(10));
        let across_failover = |second| Store { incarnation: second as u64 / 10, ..store(1, "a", 0) };
        assert_eq!(gives_up_at(|second| (OldProcess, vec![across_failover(second)])), Some(10));
    }

    #[test]
    fn a_scheduler_failover_restarts_the_wait() {
        assert_eq!(gives_up_at(|second| (OldProcess, vec![store(1, "a", i64::from(second < 25))])), Some(145));
    }

    #[test]
    fn a_new_store_waits_only_for_a_holder_that_is_moving() {
        assert_eq!(gives_up_at(|_| (Address, vec![store(2, "b", 5)])), Some(2));
        let conflict = |second| if (1..30).contains(&second) { OldProcess } else { Address };
        assert_eq!(gives_up_at(|second| (conflict(second), vec![store(2, "b", 5)])), Some(32));
    }
}
