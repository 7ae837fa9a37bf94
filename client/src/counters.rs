//! Counts a client's cache lookups and retries.
//!
//! Owner: the transport, so a client shares them with its clones. Invariant: no counter decreases.

use std::sync::atomic::{AtomicU64, Ordering};

use client_core::Event;
use client_core::budget::Reason;

macro_rules! counters {
    ($($(#[$doc:meta])+ $name:ident: $event:pat,)+) => {
        /// What a client and its clones have done since they connected. See [`Client::counters`](crate::Client::counters).
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Counters {
            $($(#[$doc])+ pub $name: u64,)+
        }

        #[derive(Default)]
        pub(crate) struct SharedCounters {
            $($name: AtomicU64,)+
        }

        impl SharedCounters {
            pub(crate) fn add(&self, event: Event) {
                let counter = match event {
                    $($event => &self.$name,)+
                    _ => return,
                };
                counter.fetch_add(1, Ordering::Relaxed);
            }

            pub(crate) fn read(&self) -> Counters {
                Counters { $($name: self.$name.load(Ordering::Relaxed),)+ }
            }
        }
    };
}

counters! {
    /// Region lookups that the cache served.
    cache_hits: Event::CacheHit,
    /// Requests for regions to the scheduler.
    cache_reloads: Event::CacheReload,
    /// Retries because a region had split, moved or changed its leader.
    stale_region_retries: Event::Retry(Reason::Moved),
    /// Retries because a region had no leader.
    no_leader_retries: Event::Retry(Reason::Election),
    /// Retries because a store did not respond.
    store_unreachable_retries: Event::Retry(Reason::Connection),
    /// Retries because a store was overloaded or full, or a flashback had closed the region.
    store_busy_retries: Event::Retry(Reason::Busy),
    /// Retries because the scheduler did not respond, or did not know a region.
    scheduler_retries: Event::Retry(Reason::Scheduler),
    /// Retries after waiting for another transaction's lock.
    lock_retries: Event::Retry(Reason::Lock),
    /// Replica reads that failed, and were repeated at the leader.
    replica_fallbacks: Event::ReplicaFallback,
    /// Reruns of the closure of `transact`, usually after a conflict.
    transaction_retries: Event::TransactionRetry,
}
