//! What the scheduler does with regions and stores, from outside: project 3C of the lab, and all that it decides by itself.
//!
//! No socket and no clock: the cluster is the state machine with regions whose leaders obey (`obedient.rs`).

mod advice;
mod any_order;
mod availability;
mod clients;
mod cures;
mod disks;
mod faulty;
mod health;
mod leaders;
mod load_splits;
mod merges;
mod obedient;
mod places;
mod premises;
mod project3c_admission;
mod project3c_balance;
mod project3c_heartbeats;
mod redundancy;
mod repair;
mod sizes;
mod stalls;
mod words;
