//! The client's bulk reads and loads, used as backup and restore use them: both resume after errors and deaths.
//!
//! | invariant | |
//! |---|---|
//! | B-COPY | a copy, taken range by range under a service safe point, has each key once, and GC does not overtake it |
//! | B-LOAD | after a load has succeeded, its keys hold exactly its input, whatever earlier attempts still do |
//!
//! A copy also enters the history as one reader, so snapshot isolation and T-BANK apply to it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use client_core::{Error, KeyRange, Maintenance, Pair, Result};
use futures_util::TryStreamExt;

use super::super::workload::Workload;
use super::Process;
use super::program::begin;
use crate::show::Show;
use crate::snapshot_isolation::Read;

/// The numbers of the reader and the loader, above those of all other programs.
pub(in crate::ext::transactions) const CLIENTS: [u64; 2] = [200, 201];
/// The loader's keys follow the archive's, and like those are not in the history.
const PREFIX: &str = "tworkload_sz";

/// The keys that the loader writes.
pub(in crate::ext::transactions) fn loaded_keys() -> impl Iterator<Item = Bytes> {
    (0..10).map(|number| format!("{PREFIX}{number}").into())
}

/// Copies all transactional data again and again, until the run ends.
pub(in crate::ext::transactions) async fn copy(mut process: Process, workload: Rc<Workload>) {
    while !process.env.is_closed() {
        let Ok(ts) = begin(&mut process).await.map(|txn| txn.start_ts()) else { continue };
        let copied = copy_at(&mut process, ts).await;
        process.count("bulk copy", &copied);
        let Ok(pairs) = copied else {
            process.restart();
            continue;
        };
        let is_ordered = pairs.is_sorted_by(|(one, _), (next, _)| one < next);
        require!(process.env, "B-COPY", is_ordered, "a copy at timestamp {ts} repeats keys: {}", pairs.show());
        let found = BTreeMap::from_iter(pairs);
        let reads = workload.keys().iter().map(|key| Read { key: key.clone(), value: found.get(key).cloned(), ts });
        process.env.history().of(ts).reads.extend(reads);
    }
}

async fn copy_at(process: &mut Process, ts: u64) -> Result<Vec<Pair>> {
    Maintenance::new(process.sender.clone()).hold("backup", ts, Duration::MAX).await?;
    let mut pairs = Vec::new();
    for range in process.transactions().region_ranges(..).await? {
        loop {
            process.pause(30_000).await;
            let scanned = scan(process, ts, range.clone()).await;
            process.count("bulk scan", &scanned);
            match scanned {
                Ok(part) => break pairs.extend(part),
                Err(Error::Refused(reason)) => {
                    let is_held = !reason.contains("GC life time") && !reason.contains("safe point");
                    require!(process.env, "B-COPY", is_held, "GC has overtaken the held timestamp {ts}: {reason}");
                    return Err(Error::Refused(reason));
                }
                Err(error) if process.env.is_closed() => return Err(error),
                Err(_) => process.restart(),
            }
        }
    }
    Ok(pairs)
}

async fn scan(process: &Process, ts: u64, range: KeyRange) -> Result<Vec<Pair>> {
    process.transactions().snapshot_at(ts).scan_pages(range).try_concat().await
}

/// Loads puts and deletes, and reads them back, until the run ends.
pub(in crate::ext::transactions) async fn load(mut process: Process) {
    let (mut expected, mut round) = (BTreeMap::new(), 0);
    while !process.env.is_closed() {
        round += 1;
        let mut writes: Vec<(Bytes, Option<Bytes>)> = Vec::new();
        for key in loaded_keys() {
            let width = if process.rng.chance(200) { 300 } else { 0 };
            match process.rng.below(4) {
                0 => {}
                1 => writes.push((key, None)),
                _ => writes.push((key, Some(format!("{round:-<width$}").into()))),
            }
        }
        load_until_done(&mut process, &writes).await;
        for (key, value) in writes {
            match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
        }
        process.pause(30_000).await;
        let found = BTreeMap::from_iter(read_back(&mut process).await);
        let is_exact = found == expected;
        require!(process.env, "B-LOAD", is_exact, "load {round} left {}, expected {}", found.show(), expected.show());
    }
}

async fn load_until_done(process: &mut Process, writes: &[(Bytes, Option<Bytes>)]) {
    loop {
        let (death, client) = (process.draw_deadline(200, 10_000), process.transactions());
        let loaded = death.cuts_short(client.load(writes.to_vec())).await;
        loaded.iter().for_each(|loaded| process.count("bulk load", loaded));
        if let Some(Ok(())) = loaded {
            return;
        }
        process.restart();
        process.pause(30_000).await;
    }
}

async fn read_back(process: &mut Process) -> Vec<Pair> {
    let range = KeyRange { start: PREFIX.into(), end: format!("{PREFIX}~").into() };
    loop {
        if let Ok(snapshot) = process.transactions().snapshot().await
            && let Ok(pairs) = scan(process, snapshot.ts(), range.clone()).await
        {
            return pairs;
        }
        process.restart();
        process.pause(30_000).await;
    }
}
