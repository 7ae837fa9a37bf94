//! Transactions of every kind on the shared keys, and reads of their past from any replica.
//!
//! The programs only record what they are told. `history_check.rs` judges it.

use bytes::Bytes;
use client_core::txn::Mode;
use client_core::{Error, Result};
use futures_util::future::join_all;

use super::Client;
use crate::ext::transactions::own_client::{Process, program};
use crate::ext::transactions::port::Stop;
use crate::ext::transactions::queries::row_of;
use crate::snapshot_isolation::time;

/// One transaction of the project's client: optimistic or pessimistic, with two-phase, one-phase or async commit.
pub(super) async fn with_client(client: &mut Client) {
    client.process.pause(40_000).await;
    let mut keys = client.draw_keys();
    let (_call, death) = (client.begin_call(&keys), client.process.draw_death());
    let work = async {
        if client.process.rng.chance(400) {
            return program::run(&mut client.process, &keys).await;
        }
        client.process.rng.shuffle(&mut keys);
        keys.truncate(3);
        let _recorded = write(client, &keys).await;
    };
    // A process that ends right after its commit leaves its secondary locks behind.
    if death.cuts_short(work).await.is_none() || client.process.rng.chance(100) {
        client.process.restart();
    }
}

/// Writes a new value to all `keys` in one transaction. Returns the value.
pub(super) async fn write(client: &mut Client, keys: &[Bytes]) -> Result<Bytes> {
    let mode = program::draw_mode(&mut client.process.rng);
    write_in(&mut client.process, keys, mode).await
}

/// Concurrent optimistic transactions write all shared keys, which nothing else uses by now (L-CALL).
pub(super) async fn contend(client: &mut Client) {
    let (keys, rivals) = (&client.run.keys, client.process.rng.within(2..=4));
    let commits = (0..rivals).map(|_| client.process.fork()).map(|mut process| async move {
        let mode = Mode { is_pessimistic: false, may_promise: process.rng.chance(500) };
        write_in(&mut process, keys, mode).await.map(drop)
    });
    let results = join_all(commits).await;
    let are_decided = results.iter().all(|result| matches!(result, Ok(()) | Err(Error::Conflict { .. })));
    client.require("L-CALL", are_decided && results.iter().any(Result::is_ok), || {
        format!("concurrent commits ended with {results:?}")
    });
}

async fn write_in(process: &mut Process, keys: &[Bytes], mode: Mode) -> Result<Bytes> {
    let mut txn = program::begin_in(process, mode).await?;
    let (start_ts, width) = (txn.start_ts(), if process.rng.chance(200) { 300 } else { 0 });
    let value = row_of(format!("0@{:.<width$}", time(start_ts)));
    for key in keys {
        if let Err(error) = txn.put(key.clone(), value.clone()).await {
            txn.rollback().await;
            return Err(error);
        }
        process.env.history().of(start_ts).writes.insert(key.clone(), Some(value.clone()));
    }
    program::commit(process, txn).await.map(|_| value)
}

/// One transaction as the official clients run it, which adds pipelining, shared locks and coprocessor queries.
pub(super) async fn with_protocol(client: &mut Client) {
    client.process.pause(20_000).await;
    let _call = client.begin_call(&client.run.keys);
    let (port, workload) = &mut client.protocol;
    if workload.run_one(port).await == Err(Stop::Died) {
        port.start_again();
    }
}

/// Reads at a past timestamp. Each start of the process chooses between leader, follower and stale reads.
pub(super) async fn read_the_past(client: &mut Client) {
    client.process.pause(80_000).await;
    let (keys, ts) = (client.draw_keys(), client.draw_timestamp().await);
    let _call = client.begin_call(&keys);
    let _recorded = client.attempt("past read", async |client| client.read(&keys, ts).await).await;
}

#[cfg(test)]
mod tests {
    use std::cell::OnceCell;
    use std::rc::Rc;
    use std::time::Duration;

    use super::*;
    use crate::ext::transactions::tasks::Owner;
    use crate::sim::{Settings, Simulation};

    #[test]
    fn a_transaction_may_time_out_while_it_waits_for_its_start_timestamp() {
        let mut sim = Simulation::with_settings(0, Settings::transactions());
        let mut process = sim.ext.transactions.process(1, 0, 0, &sim.true_time);
        process.sender = process.sender.clone().with_patience(Duration::from_micros(1));
        let result = Rc::new(OnceCell::new());
        let shared = result.clone();
        sim.ext.transactions.tasks.spawn(Owner::Client(1), async move {
            let mode = Mode { is_pessimistic: false, may_promise: false };
            shared.set(write_in(&mut process, &["k".into()], mode).await).unwrap();
        });
        while result.get().is_none() {
            sim.run_event().unwrap();
        }
        assert!(matches!(result.get(), Some(Err(Error::TimedOut { .. }))), "{result:?}");
    }
}
