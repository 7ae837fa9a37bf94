//! The `sim` driver: several stores of raftstore on one thread, in virtual time, under the faults of a seed.
//!
//! One [`Simulation`] is one seed. Everything that happens is an event: a tick, a poll of one peer, a round of the log writer or
//! the apply worker, the arrival of a message, a client's step, a fault. Events run one at a time in the order of virtual time
//! and seed. After each one the driver hands what was sent to the network, picks up the answers for clients, schedules the stages
//! that have work, and checks the invariants on the peers that have changed.
//!
//! A run has four parts:
//!
//! 1. **faults** of the plan ([`crate::faults`]) while clients share keys;
//! 2. **healing**: all faults end, all stores run; a probe must write and read in every region within [`Options::heal_limit`]
//!    (else: `stuck`, with a report of who waits for whom);
//! 3. the clients finish, and the probe reads every key: what was acknowledged and not overwritten must be there;
//! 4. all replicas must come to hold the same data, no callback may be left unanswered, and the history of all clients must
//!    be linearizable.
//!
//! Some runs end with a partial partition, during which every region with a connected majority must serve (`partitions/`).
//!
//! | file | what it does |
//! |---|---|
//! | `driver.rs`, `event.rs` | the event loop, and what can happen in it |
//! | `stages.rs` | ticks, polls, persisting, applying, delivery, and what follows from each |
//! | `sending.rs` | messages between stores |
//! | `threads.rs`, `pollers.rs` | which thread of a stage gets its turn when; peers that work in the middle of another step |
//! | `occasions.rs` | what happens in some seeds only |
//! | `transfers.rs`, `mishaps.rs` | snapshots on their way, piece by piece, and what happens to them there |
//! | `snapshots.rs` | what became of snapshots |
//! | `breakage.rs` | crashes, restarts, faults |
//! | `traffic.rs` | clients' calls on their way to a store and back |
//! | `operator.rs` | mail to the scheduler; somebody who has regions split |
//! | `key_shapes.rs`, `boundary_check.rs` | raw keys with long prefixes, and assignments to keyspaces; the rules for both |
//! | `merges.rs` | merges of regions, and their invariants |
//! | `local_reads.rs`, `store_clock.rs`, `lease_check.rs` | reads under a lease, the clocks that leases are counted by, the rule for both |
//! | `client.rs` | what a client asks next, and what it makes of an answer |
//! | `transactions/` | clients of transactions |
//! | `finish.rs` | the heal phase, the stuck report, the last checks |
//! | `waiting_reads.rs` | the reads that wait at each peer, for the stuck report |
//! | `state_check.rs` | equal logs make equal data, checked after every apply and restart |
//! | `region_check.rs` | rules about ranges, epochs and ids of regions, checked along with it |
//! | `region_history.rs` | what the log makes of each region, worked out a second time |
//! | `read_check.rs`, `proposal_check.rs`, `answer_check.rs`, `size_check.rs`, `client_check.rs` | rules about reads, proposals, answers, sizes and clients |
//! | `promise_check.rs`, `quorum_check.rs` | what a message promises is on the disk; a leader without a quorum steps down |
//! | `stream_check.rs`, `feed_check.rs` | what subscribers are told of regions and of their data |
//! | `forgotten_check.rs` | a log and an identity are not forgotten |
//! | `meta_check.rs` | memory, map and record of a region say the same |
//! | `store.rs`, `disk.rs`, `durable.rs`, `world`, `observe.rs` | one store, its disks, what a crash would leave of them, its surroundings, and a look into it |
//! | `records.rs` | what a store's disk says of its regions, decoded |
//! | `campaign.rs` | many seeds |
//! | `extension.rs` | the traits of workloads and checkers that keep their own state |
//! | `swarm/`, `commit_log.rs` | the campaign in which all features meet, and its record of the true history |
//! | `placement_check.rs` | rules for a scheduler that is in charge |
//! | `partitions/` | cuts between stores, the scheduler and clients, and what must be served during them |
//! | `timing.rs` | stores with different election timeouts |
//! | `losses.rs` | most stores are lost for good |
//! | `mistakes/` | what becomes of the mistakes of operators |
//! | `lab.rs` | a simulation in the hands of a test |
//! | `by_hand.rs`, `picture.rs` | a simulation in the hands of a person, and what the person sees of it |
//! | `crash_points/` | a crash at every change of a disk |
//! | `external.rs`, `shrink.rs` | what comes from outside by name, and a failing run with as little of it as possible |

mod answer_check;
mod boundary_check;
mod breakage;
mod by_hand;
pub mod campaign;
pub(crate) mod client;
mod client_check;
mod commit_log;
pub mod crash_points;
pub mod disk;
mod driver;
mod durable;
mod event;
mod extension;
mod feed_check;
mod finish;
mod forgotten_check;
mod key_shapes;
pub mod lab;
mod lease_check;
mod local_reads;
mod losses;
pub mod members;
mod merges;
mod meta_check;
mod mishaps;
pub mod mistakes;
mod observe;
mod occasions;
mod operator;
mod options;
mod partitions;
mod picture;
mod placement_check;
mod pollers;
mod promise_check;
mod proposal_check;
mod quorum_check;
mod read_check;
mod records;
mod region_cache;
mod region_check;
mod region_history;
mod sending;
pub mod shrink;
mod size_check;
mod snapshots;
mod stages;
mod state_check;
mod store;
mod store_clock;
mod stream_check;
pub mod swarm;
mod threads;
mod timing;
mod traffic;
pub mod transactions;
mod transfers;
mod waiting_reads;
mod world;

use storage::Engine;

pub use sim_kit::external;

pub use driver::{Report, Simulation};
pub use local_reads::LeaseCounters;
pub use merges::MergeCounters;
pub use options::{HarnessLie, Options};
pub use region_check::check_cover;
#[cfg(not(target_family = "wasm"))]
pub(crate) use state_check::summarize;
pub use store::Lies;
pub use world::SimScheduler;

/// A snapshot of a simulated store's data.
pub type StoreSnapshot = <disk::SimDisk as Engine>::Snapshot;
