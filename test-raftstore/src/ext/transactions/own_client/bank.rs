//! A transfer between two accounts, made with the own client.

use bytes::Bytes;
use client_core::{Error, Transaction};

use super::super::reads::Values;
use super::super::workload::{Workload, transfer_between};
use super::program::{begin, commit};
use super::{Process, World};
use crate::snapshot_isolation::Read;

pub(super) async fn transfer(process: &mut Process, workload: &Workload) {
    let Ok(mut txn) = begin(process).await else { return };
    let start_ts = txn.start_ts();
    let keys = workload.two_accounts(&mut process.rng);
    let locks = txn.mode().is_pessimistic && process.rng.chance(500);
    let Ok(values) = read(process, &mut txn, &keys, locks).await else { return txn.rollback().await };
    for (key, value) in transfer_between(&keys, &values, start_ts, &mut process.rng) {
        if txn.put(key.clone(), value.clone()).await.is_err() {
            return txn.rollback().await;
        }
        let mut history = process.env.history();
        let record = history.of(start_ts);
        record.holds.entry(key.clone()).or_insert(start_ts.max(txn.locked_as_of()));
        record.writes.insert(key, Some(value));
    }
    let _recorded = commit(process, txn).await;
}

/// Reads what is to be written. Neither way of reading may lose an update.
async fn read(process: &Process, txn: &mut Transaction<World>, keys: &[Bytes], locks: bool) -> Result<Values, Error> {
    let start_ts = txn.start_ts();
    let (found, ts) = match locks {
        true => (txn.lock(keys.to_vec()).await?, txn.locked_as_of()),
        false => (txn.batch_get(keys.to_vec()).await?, start_ts),
    };
    let mut history = process.env.history();
    let record = history.of(start_ts);
    let values: Values = keys.iter().map(|key| (key.clone(), found.get(key).cloned())).collect();
    for (key, value) in &values {
        record.reads.push(Read { key: key.clone(), value: value.clone(), ts });
        if locks {
            record.holds.insert(key.clone(), ts);
        }
    }
    Ok(values)
}
