//! Whole stores, driven step by step or by threads, over engines in memory.

mod add_peer;
mod answer;
mod assignment;
mod bootstrap;
mod bulk_load;
mod callbacks;
mod common;
mod conf_change;
mod consistency;
mod created_by_message;
mod damage;
mod decoders;
mod destroy;
mod events;
mod exact_splits;
mod expiry;
mod flashback;
mod full_disks;
mod health;
#[cfg(not(core_only))]
mod held_ranges;
mod interleavings;
mod lease;
mod locks;
mod log_gc;
#[cfg(not(core_only))]
mod lost_logs;
mod lost_majority;
mod merge;
mod merge_lagging;
mod merge_races;
mod merge_recovery;
mod one_region;
mod partitions;
mod pollers;
mod quorum_probe;
mod read_load;
#[cfg(not(without_compat))]
mod released_api;
mod replica_read;
mod restore;
mod shrinking;
mod sleep;
mod slow_disks;
mod snapshots;
mod split;
mod split_by_size;
mod threads;
mod transfer;
mod untrusted_input;
mod watchdog;
