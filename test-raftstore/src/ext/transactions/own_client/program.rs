//! A random program over the whole transactional API. It goes on after every error and cancelled call.
//!
//! Owned by the program's task. The outcome of each transaction goes into the history, which must be one of snapshot
//! isolation. The [`Model`] checks the calls within a transaction.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use bytes::Bytes;
use client_core::txn::{Attempts, Mode};
use client_core::{Error, Pair, Transaction};
use futures_util::future::join_all;
use send_wrapper::SendWrapper;

use super::super::env::ClientEnv;
use super::super::reads::Values;
use super::model::Model;
use super::{Process, World};
use crate::rng::SeededRng;
use crate::show::{Show, interval};
use crate::snapshot_isolation::{Fate, History, Transaction as Record};

pub(crate) fn draw_mode(rng: &mut SeededRng) -> Mode {
    Mode { is_pessimistic: rng.chance(500), may_promise: rng.chance(500) }
}

/// Begins a transaction, and adds it to the history.
pub(crate) async fn begin(process: &mut Process) -> Result<Transaction<World>, Error> {
    let mode = draw_mode(&mut process.rng);
    begin_in(process, mode).await
}

pub(crate) async fn begin_in(process: &Process, mode: Mode) -> Result<Transaction<World>, Error> {
    record_begin(process, process.transactions().begin(mode)).await
}

async fn record_begin(
    process: &Process,
    begin: impl Future<Output = Result<Transaction<World>, Error>>,
) -> Result<Transaction<World>, Error> {
    let began = process.env.history().stamp();
    let txn = begin.await?;
    process.env.history().begin(Record {
        client: process.client,
        start_ts: txn.start_ts(),
        began,
        ..Record::default()
    });
    Ok(txn)
}

/// Commits a transaction, and notes in the history what the client was told.
pub(crate) async fn commit(process: &Process, txn: Transaction<World>) -> Result<u64, Error> {
    let start_ts = txn.start_ts();
    process.env.history().of(start_ts).primary = txn.primary();
    let committed = txn.commit().await;
    process.count("commit", &committed);
    let mut history = process.env.history();
    match &committed {
        Ok(commit_ts) => {
            history.tell(start_ts, Fate::Committed(*commit_ts));
            let now = history.stamp();
            history.of(start_ts).acknowledged = Some(now);
        }
        // The auditor asks for its outcome.
        Err(Error::Undetermined(_)) => {}
        Err(_) => record_failure(&process.env, &mut history, start_ts),
    }
    committed
}

fn record_failure(env: &ClientEnv, history: &mut History, start_ts: u64) {
    history.of(start_ts).told.insert(Fate::RolledBack);
    env.failed.borrow_mut().insert(start_ts);
}

/// Whether the process uses transactions as `client::Database` does.
fn is_strict(process: &Process) -> bool {
    process.client.is_multiple_of(2)
}

/// One transaction, or one snapshot, over `keys`, which are sorted and contiguous in the key space of the run.
pub(crate) async fn run(process: &mut Process, keys: &[Bytes]) {
    match process.rng.below(100) {
        0..3 => return rush(process, keys).await,
        3..18 => return run_retried(process, keys, Calls::Random).await,
        _ => {}
    }
    let (is_strict, mode) = (is_strict(process), draw_mode(&mut process.rng));
    let txn = match is_strict {
        true => record_begin(process, Attempts::new(process.transactions(), mode).begin_strict()).await,
        false => begin_in(process, mode).await,
    };
    let Ok(mut txn) = txn else { return };
    let mut model = Model::new(process, keys, &txn, is_strict);
    model.make_calls(&mut txn).await;
    match model.process.rng.below(100) {
        0..85 => {
            let is_pessimistic = txn.mode().is_pessimistic;
            let committed = commit(model.process, txn).await;
            if committed.is_ok() {
                model.record_commit();
            }
            model.check_inserts(&committed, is_pessimistic).await;
        }
        85..99 => {
            model.process.env.history().tell(txn.start_ts(), Fate::RolledBack);
            txn.rollback().await;
            model.process.env.count_call("rollback", "ok");
        }
        _ => drop(txn),
    }
}

/// Several concurrent transactions on the same one or two keys, which makes stores queue the losers.
async fn rush(process: &mut Process, keys: &[Bytes]) {
    let hot = &keys[..keys.len().min(process.rng.within(1..=2) as usize)];
    let mut rivals: Vec<_> = (0..process.rng.within(4..=8)).map(|_| process.fork()).collect();
    let blind_permille = *process.rng.pick(&[0, 0, 500, 1000]).unwrap_or(&0);
    // After a stall the blind writes are overdue, so they queue for their keys.
    let stall = (blind_permille > 0 && process.rng.chance(300)).then_some(Duration::from_secs(1));
    join_all(rivals.iter_mut().map(async |rival| {
        let attempts = Attempts::new(rival.transactions(), Mode::OPTIMISTIC);
        if let Some(stall) = stall {
            rival.sleep(stall).await;
        }
        match rival.rng.chance(blind_permille) {
            true => {
                let done = run_blind(rival, attempts, hot).await;
                rival.count("blind write", &done);
            }
            false => run_retried(rival, hot, Calls::ReadAndWrite).await,
        }
    }))
    .await;
}

/// The loop of `TxnClient::write`, which does not show its timestamps.
async fn run_blind(process: &mut Process, mut attempts: Attempts<World>, keys: &[Bytes]) -> Result<(), Error> {
    let env = process.env.clone();
    loop {
        let mut txn = record_begin(process, attempts.begin_blind(keys)).await?;
        if txn.mode().is_pessimistic {
            env.count_call("blind write", "locked its keys");
        }
        let start_ts = txn.start_ts();
        Model::new(process, keys, &txn, false).write_blindly(&mut txn).await?;
        env.history().of(start_ts).primary = txn.primary();
        let is_committed = attempts.finish_strict(txn, true, None).await;
        let mut history = env.history();
        match is_committed {
            Ok(true) => history.of(start_ts).acknowledged = Some(history.stamp()),
            Err(Error::Undetermined(_)) => {}
            _ => record_failure(&env, &mut history, start_ts),
        }
        if is_committed? {
            return Ok(());
        }
    }
}

/// What the work of `transact` does.
#[derive(Clone, Copy)]
enum Calls {
    Random,
    /// Mostly optimistic, and with one-phase commit where the regions allow it.
    ReadAndWrite,
}

/// One transaction through `transact`, which must never repeat a transaction that may have committed.
async fn run_retried(process: &mut Process, keys: &[Bytes], calls: Calls) {
    let mode = match calls {
        Calls::Random => draw_mode(&mut process.rng),
        Calls::ReadAndWrite => Mode { is_pessimistic: process.rng.chance(150), ..Mode::OPTIMISTIC },
    };
    if is_strict(process) {
        let done = run_strict(process, keys, calls, mode).await;
        return process.count("strict transact", &done);
    }
    let (client, env) = (process.transactions(), process.env.clone());
    let (began, last) = (env.history().stamp(), std::cell::Cell::new(None));
    let implied_reads = std::rc::Rc::new(std::cell::Cell::new(Vec::new()));
    // The work of `transact` may borrow only the transaction, so it gets a handle of its own.
    let mut prepare = |txn: &Transaction<World>| {
        let start_ts = txn.start_ts();
        if let Some(previous) = last.replace(Some(start_ts)) {
            record_failure(&env, &mut env.history(), previous);
        }
        env.history().begin(Record { client: process.client, start_ts, began, ..Record::default() });
        (process.fork(), keys.to_vec(), implied_reads.clone())
    };
    let done = client
        .transact(mode, |txn| {
            let (mut process, keys, implied_reads) = prepare(txn);
            Box::pin(SendWrapper::new(async move {
                let start_ts = txn.start_ts();
                let mut model = Model::new(&mut process, &keys, txn, false);
                match calls {
                    Calls::Random => model.make_calls(txn).await,
                    Calls::ReadAndWrite => model.read_and_write(txn).await?,
                }
                implied_reads.set(model.take_implied_reads());
                process.env.history().of(start_ts).primary = txn.primary();
                Ok(())
            }))
        })
        .await;
    process.count("transact", &done);
    let Some(start_ts) = last.get() else { return };
    let mut history = env.history();
    match done {
        // `transact` returns no commit timestamp. The auditor finds it, and must not find a rollback.
        Ok(()) => {
            let now = history.stamp();
            history.of(start_ts).acknowledged = Some(now);
            history.of(start_ts).reads.extend(implied_reads.take());
        }
        Err(Error::Undetermined(_)) => {}
        Err(_) => record_failure(&process.env, &mut history, start_ts),
    }
}

/// The loop of `Database::transact`. The work ignores failed calls, and sometimes ends with an error of its own.
async fn run_strict(process: &mut Process, keys: &[Bytes], calls: Calls, mode: Mode) -> Result<(), Error> {
    let (mut attempts, env) = (Attempts::new(process.transactions(), mode), process.env.clone());
    loop {
        let mut txn = record_begin(process, attempts.begin_strict()).await?;
        if txn.primary().is_some() {
            env.count_call("strict retry", "holds the previous locks");
        }
        let (start_ts, aborts) = (txn.start_ts(), process.rng.chance(200));
        let mut model = Model::new(process, keys, &txn, true);
        let failure = match calls {
            Calls::Random => {
                model.make_calls(&mut txn).await;
                model.take_failure()
            }
            Calls::ReadAndWrite => model.read_and_write(&mut txn).await.err(),
        };
        env.history().of(start_ts).primary = txn.primary();
        let has_failed = failure.is_some();
        let stands = attempts.finish_strict(txn, !aborts, failure).await;
        match stands {
            Ok(true) if !aborts => {
                let now = env.history().stamp();
                env.history().of(start_ts).acknowledged = Some(now);
                model.record_commit();
            }
            Ok(true) if !has_failed => {
                record_failure(&env, &mut env.history(), start_ts);
                model.record_locked_values();
                env.count_call("strict abort", "ok");
            }
            Err(Error::Undetermined(_)) => {}
            _ => record_failure(&env, &mut env.history(), start_ts),
        }
        if stands? {
            return Ok(());
        }
    }
}

/// Bounds at two of `keys`, each included or not. The range may be empty or reversed.
pub(super) fn draw_range(rng: &mut SeededRng, keys: &[Bytes]) -> (Bound<Bytes>, Bound<Bytes>) {
    let mut ends = [(); 2].map(|()| keys[rng.below(keys.len() as u64) as usize].clone());
    if rng.chance(900) {
        ends.sort();
    }
    ends.map(|key| if rng.chance(700) { Bound::Included(key) } else { Bound::Excluded(key) }).into()
}

/// What a complete scan says about each of `keys` in its range.
pub(super) fn scanned(
    env: &ClientEnv,
    mut pairs: Vec<Pair>,
    keys: &[Bytes],
    range: &(Bound<Bytes>, Bound<Bytes>),
    reverse: bool,
) -> Values {
    if reverse {
        pairs.reverse();
    }
    let is_valid = pairs.is_sorted_by(|one, next| one.0 < next.0)
        && pairs.iter().all(|(key, _)| range.contains(key) && keys.contains(key));
    let scan = if reverse { "reverse scan (shown in reverse)" } else { "scan" };
    require!(env, "C-SCAN", is_valid, "a {scan} of {} returned {}", interval(range), pairs.show());
    let found: BTreeMap<Bytes, Bytes> = pairs.into_iter().collect();
    keys.iter().filter(|key| range.contains(*key)).map(|key| (key.clone(), found.get(key).cloned())).collect()
}
