//! The run-time switch. This file is not a module of this crate: `schemata.rs` appends it to every mutated file.
//!
//! `MUTANT` holds the id of the active mutant. Without it the code runs unmutated, and appends to the file
//! `MUTANTS_REACHED` the ids of the mutants that could have changed this run.

use std::{
    env,
    fs::OpenOptions,
    io::Write,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

static ACTIVE: LazyLock<Option<usize>> = LazyLock::new(|| env::var("MUTANT").ok()?.parse().ok());
static REACHED: [AtomicBool; 1 << 16] = [const { AtomicBool::new(false) }; 1 << 16];

pub fn is(id: usize) -> bool {
    *ACTIVE == Some(id)
}

#[inline(never)]
pub fn none_of(ids: &[usize]) -> bool {
    match *ACTIVE {
        Some(active) => !ids.contains(&active),
        None => {
            ids.iter().copied().for_each(record);
            true
        }
    }
}

#[inline(never)]
pub fn force(id: usize, forced: bool, actual: bool) -> bool {
    if ACTIVE.is_none() && forced != actual {
        record(id);
    }
    if is(id) { forced } else { actual }
}

fn record(id: usize) {
    if REACHED[id].load(Ordering::Relaxed) {
        return;
    }
    REACHED[id].store(true, Ordering::Relaxed);
    if let Some(path) = env::var_os("MUTANTS_REACHED") {
        let file = OpenOptions::new().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(format!("{id}\n").as_bytes())).expect("MUTANTS_REACHED is writable");
    }
}
