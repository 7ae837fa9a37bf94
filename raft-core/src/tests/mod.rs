//! Tests of the crate, in files of one subject each.
//!
//! `lab*` hold the graded behaviours, named after their project (`_2aa`, `_2ab`, `_2ac`, `_2c`, `_3a`); the rest is ours. Everything is
//! seeded: a test that passes once passes always.

mod asynchrony;
mod changer;
#[cfg(not(core_only))]
mod deferral;
mod elections;
mod flow;
mod harness;
mod lab2aa;
mod lab2aa_network;
mod lab2aa_roles;
mod lab2aa_timers;
mod lab2ab;
mod lab2ab_commit;
mod lab2ab_flow;
mod lab2ab_network;
mod lab2ab_send;
mod lab2ac;
mod lab2ac_ready;
mod lab2c;
mod lab3a;
mod lab3a_corner_cases;
mod lab3a_membership;
mod lab3a_transfer;
mod lost_majority;
mod lost_state;
mod malformed;
mod membership;
mod network;
mod pacer;
mod read;
mod snapshots;
mod transfer;
mod units;
mod vote_commit;
mod votes;
