//! Counters of a store. The stages only add to them; the server publishes them.

use std::sync::atomic::{AtomicU64, Ordering};

/// A count that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub fn inc(&self) {
        self.add(1);
    }

    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// The count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

macro_rules! metrics {
    ($($(#[doc = $help:literal])+ $name:ident,)+) => {
        /// Counters of one store, shared by its stages.
        #[derive(Debug, Default)]
        pub struct Metrics {
            $($(#[doc = $help])+ pub $name: Counter,)+
        }

        impl Metrics {
            /// All counters: name, help, count.
            pub fn all(&self) -> Vec<(&'static str, &'static str, u64)> {
                vec![$((stringify!($name), concat!($($help),+), self.$name.get()),)+]
            }
        }
    };
}

metrics! {
    /// Client writes proposed.
    writes_proposed,
    /// Raft entries that client writes were batched into.
    entries_proposed,
    /// Requests rejected with a region error before they were proposed.
    commands_refused,
    /// Reads served.
    reads_served,
    /// Reads served under the leader's lease, without contacting another store.
    reads_under_lease,
    /// Reads that missed the lease because the replica held none.
    reads_without_lease,
    /// Reads that missed the lease because it had expired.
    reads_after_the_lease,
    /// Reads that missed the lease because they named another peer, term or epoch.
    reads_not_for_the_lease,
    /// ReadIndex rounds, which serve reads without a lease and renew leases.
    read_rounds,
    /// Raft messages that peers passed to the transport.
    messages_sent,
    /// Raft messages received for a peer of this store.
    messages_received,
    /// Raft messages dropped for a full mailbox or a wrong recipient.
    messages_dropped,
    /// Entries appended to the Raft log.
    entries_written,
    /// Batches written to the Raft log, each with one sync.
    log_syncs,
    /// Entries applied.
    entries_applied,
    /// Batches of applied entries written to the KV engine.
    apply_batches,
    /// Entries removed by log compaction.
    entries_compacted,
    /// Splits applied.
    regions_split,
    /// Snapshots generated for other replicas.
    snapshots_generated,
    /// Snapshots abandoned because they were no longer needed or the disk failed.
    snapshots_cancelled,
    /// Received snapshots whose SST files were corrupted at restore time.
    snapshots_damaged,
    /// Received snapshots that this store did not need or could not use.
    snapshots_refused,
    /// Snapshots restored.
    snapshots_restored,
    /// Uninitialised peers created on receipt of a Raft message.
    peers_created,
    /// Uninitialised peers that a split initialised.
    peers_adopted,
    /// Conf changes applied.
    members_changed,
    /// Replicas found corrupted.
    replicas_damaged,
    /// Peers removed from this store.
    peers_destroyed,
    /// Times that a peer began to hibernate.
    peers_fallen_asleep,
    /// Times that a hibernating peer woke.
    peers_woken,
    /// Key-value pairs quarantined by the last start.
    pairs_set_aside,
    /// Sets of quarantined data on this store, including those of earlier starts.
    sets_aside,
    /// Leadership transfers started by this store's leaders.
    transfers_begun,
    /// In-memory locks written to the log before their keys got another leader.
    locks_handed_over,
    /// Elections won by this store's peers.
    elections_won,
}
