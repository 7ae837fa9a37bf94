//! Programs that use the project's own client ([`client_core`]), while messages come late, twice or never and their
//! processes die. Each checks every result against a model of what the call promised.
//!
//! | file | what it does | invariants |
//! |---|---|---|
//! | `world.rs` | the simulation as the client sees it | |
//! | `process.rs` | starts a client, cancels its calls, kills it | |
//! | `bank.rs` | moves money, beside the official clients | those of the workload |
//! | `program.rs`, `model.rs` | calls the transactional API in any order | C-OWN, C-SCAN, C-INSERT, and snapshot isolation |
//! | `raw.rs`, `raw_store.rs` | calls the raw API in any order; serves it | LINEARIZABLE |
//! | `collector.rs` | resolves locks and collects garbage | G-LOCKS, G-SAFE-POINT |
//! | `archive.rs` | flashes back and destroys keys of its own | M-FLASHBACK, M-DESTROY |
//! | `bulk.rs` | copies all data and loads keys of its own, as backup and restore do | B-COPY, B-LOAD |
//! | `tenants.rs` | adds two keyspaces and raw keys with long prefixes to some seeds | |
//! | `ledger.rs` | runs transactions and GC in a keyspace | K-APART, K-KEPT, K-HOLD |
//! | `outsider.rs` | uses the keyspaces' keys through API V1 | K-APART |

/// Fails the run with the invariant `$rule` unless the condition holds.
macro_rules! require {
    ($env:expr, $rule:literal, $holds:expr, $($message:tt)+) => {
        $env.require($rule, $holds, || format!($($message)+))
    };
}

mod archive;
mod bank;
pub(super) mod bulk;
mod collector;
mod ledger;
mod model;
mod outsider;
mod process;
pub(crate) mod program;
pub(crate) mod raw;
mod raw_store;
mod tenants;
mod world;

use std::rc::Rc;

pub(super) use self::archive::{is_archived, keep_archive};
pub(super) use self::collector::{GcWorld, collect_garbage};
pub(crate) use self::process::Process;
pub(crate) use self::raw::is_own_raw_key;
pub(super) use self::raw::{own_raw_keys, use_raw_keys};
pub(super) use self::tenants::Tenants;
pub(crate) use self::world::World;
use super::workload::Workload;

/// Runs transactions until the run ends.
pub(super) async fn use_transactions(mut process: Process, workload: Rc<Workload>) {
    let program_permille = *process.rng.pick(&[0, 500, 1000]).unwrap_or(&0);
    while !process.env.is_closed() {
        let death = process.draw_death();
        let work = async {
            match process.rng.chance(program_permille) {
                true => program::run(&mut process, workload.free_keys()).await,
                false => bank::transfer(&mut process, &workload).await,
            }
        };
        let has_died = death.cuts_short(work).await.is_none();
        // A program that ends right after its commit leaves the secondary locks to others.
        if has_died || process.rng.chance(2 * process.death_permille) {
            process.restart();
        }
    }
}
