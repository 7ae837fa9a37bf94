//! Transactions in one keyspace: writers move money between accounts and count their commits, and a collector advances
//! the keyspace's safe point. Every value names its keyspace.
//!
//! | invariant | |
//! |---|---|
//! | K-APART | a client reads only the keys and values of its own keyspace, without their prefix |
//! | K-KEPT | a snapshot has the whole total and every acknowledged commit |
//! | K-HOLD | GC, of any keyspace or of API V1, leaves a snapshot unchanged while the keyspace holds its timestamp |

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use client_core::{Error, Maintenance, Pair, Result, Snapshot};
use futures_util::TryStreamExt;

use super::collector::sweep;
use super::program::draw_mode;
use super::tenants::session_keys;
use super::{Process, World};
use crate::show::Show;

pub(super) const WRITERS: usize = 2;

/// What the clients of a keyspace know. An absent key counts as 0, and the accounts always total 0.
pub(super) struct Ledger {
    name: &'static str,
    /// The empty key is the first one.
    accounts: Vec<Bytes>,
    counters: [Counter; WRITERS],
}

/// The number of commits of one writer.
struct Counter {
    key: Bytes,
    acknowledged: Cell<i64>,
    attempted: Cell<i64>,
}

impl Ledger {
    pub(super) fn new(name: &'static str) -> Self {
        let mut accounts = [vec![Bytes::new()], session_keys()].concat();
        let counter = |key| Counter { key, acknowledged: Cell::new(0), attempted: Cell::new(0) };
        let counters = [accounts.remove(2), accounts.remove(5)].map(counter);
        Self { name, accounts, counters }
    }

    fn value(&self, process: &mut Process, number: i64, start_ts: u64) -> Bytes {
        let width = if process.rng.chance(200) { 300 } else { 0 };
        format!("{} {number} {start_ts:-<width$}", self.name).into()
    }

    /// The numbers in pairs that were read.
    fn numbers(&self, process: &Process, pairs: impl IntoIterator<Item = Pair>) -> BTreeMap<Bytes, i64> {
        let number = |(key, value): Pair| {
            let text = String::from_utf8_lossy(&value);
            let number = text.strip_prefix(self.name).and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
            let is_known = self.accounts.contains(&key) || self.counters.iter().any(|counter| counter.key == key);
            require!(
                process.env,
                "K-APART",
                is_known && number.is_some(),
                "a client of keyspace {} read {} = {}",
                self.name,
                key.show(),
                value.show()
            );
            (key, number.unwrap_or(0))
        };
        pairs.into_iter().map(number).collect()
    }

    async fn transfer(&self, process: &mut Process, counter: &Counter) -> Result<()> {
        let mut accounts = self.accounts.clone();
        process.rng.shuffle(&mut accounts);
        let amount = process.rng.within(1..=20) as i64;
        let changes = [(&accounts[0], amount), (&accounts[1], -amount), (&counter.key, 1)];
        let mut txn = process.transactions().begin(draw_mode(&mut process.rng)).await?;
        let found = self.numbers(process, txn.lock(changes.map(|(key, _)| key.clone())).await?);
        let changed = |key: &Bytes, change: i64| found.get(key).unwrap_or(&0) + change;
        self.check_count(process, counter, counter.acknowledged.get(), changed(&counter.key, 0));
        for (key, change) in changes {
            txn.put(key.clone(), self.value(process, changed(key, change), txn.start_ts())).await?;
        }
        let count = changed(&counter.key, 1);
        counter.attempted.set(count.max(counter.attempted.get()));
        txn.commit().await?;
        counter.acknowledged.set(count);
        Ok(())
    }

    fn check_count(&self, process: &Process, counter: &Counter, at_least: i64, found: i64) {
        let (name, key, at_most) = (self.name, counter.key.show(), counter.attempted.get());
        require!(
            process.env,
            "K-KEPT",
            (at_least..=at_most).contains(&found),
            "keyspace {name}: the counter {key} is {found}, but {at_least} commits were acknowledged and {at_most} tried"
        );
    }

    /// Reads the whole keyspace at a new timestamp.
    async fn audit(&self, process: &mut Process) -> Result<(u64, Vec<Pair>)> {
        let acknowledged = self.counters.each_ref().map(|counter| counter.acknowledged.get());
        let snapshot = process.transactions().snapshot().await?;
        let pairs = scan_all(&snapshot, process.rng.chance(500)).await?;
        let found = self.numbers(process, pairs.clone());
        let total: i64 = self.accounts.iter().filter_map(|account| found.get(account)).sum();
        require!(
            process.env,
            "K-KEPT",
            total == 0,
            "keyspace {}: the accounts total {total}: {}",
            self.name,
            pairs.show()
        );
        for (counter, at_least) in self.counters.iter().zip(acknowledged) {
            self.check_count(process, counter, at_least, found.get(&counter.key).copied().unwrap_or(0));
        }
        Ok((snapshot.ts(), pairs))
    }
}

/// All pairs in key order.
async fn scan_all(snapshot: &Snapshot<World>, reverse: bool) -> Result<Vec<Pair>> {
    match reverse {
        false => snapshot.scan(..).try_collect().await,
        true => Ok(snapshot.scan_backwards(..).try_collect::<Vec<_>>().await?.into_iter().rev().collect()),
    }
}

/// Runs transactions until the run ends, and then reads everything.
pub(super) async fn write(mut process: Process, ledger: Rc<Ledger>, writer: usize) {
    while !process.env.is_closed() {
        let death = process.draw_death();
        let work = async {
            let (call, result) = match process.rng.chance(800) {
                true => ("keyspace transfer", ledger.transfer(&mut process, &ledger.counters[writer]).await),
                false => ("keyspace scan", ledger.audit(&mut process).await.map(drop)),
            };
            process.count(call, &result);
        };
        // A writer that ends right after its commit leaves the secondary locks to others.
        if death.cuts_short(work).await.is_none() || process.rng.chance(5 * process.death_permille) {
            process.restart();
        }
        process.pause(60_000).await;
    }
    while ledger.audit(&mut process).await.is_err() {
        process.restart();
        process.pause(60_000).await;
    }
}

/// Until the run ends: holds a snapshot, collects garbage as far as that allows, and reads the snapshot again.
pub(super) async fn collect_garbage(mut process: Process, ledger: Rc<Ledger>) {
    while !process.env.is_closed() {
        let round = collect_under_hold(&mut process, &ledger).await;
        process.count("keyspace collect_garbage", &round);
        if round.is_err() {
            process.restart();
        }
        process.pause(200_000).await;
    }
}

async fn collect_under_hold(process: &mut Process, ledger: &Ledger) -> Result<()> {
    let maintenance = Maintenance::new(process.sender.clone());
    let (ts, before) = ledger.audit(process).await?;
    maintenance.hold("auditor", ts, Duration::MAX).await?;
    process.pause(300_000).await;
    let now = process.transactions().snapshot().await?.ts();
    let safe_point = maintenance.collect_garbage(now, Duration::ZERO).await?.safe_point;
    if safe_point > 0 {
        process.env.count_call("keyspace sweep", "ok");
        sweep(process, safe_point).await;
    }
    let after = scan_all(&process.transactions().snapshot_at(ts), process.rng.chance(500)).await;
    let is_kept = match &after {
        Ok(after) => *after == before,
        Err(error) => !matches!(error, Error::Refused(_)),
    };
    require!(
        process.env,
        "K-HOLD",
        is_kept && safe_point <= ts,
        "keyspace {} holds timestamp {ts}, and its safe point is {safe_point}\nbefore GC: {}\nafter GC: {}",
        ledger.name,
        before.show(),
        after.as_ref().map_or_else(Error::to_string, |after| after.show().to_string())
    );
    after.map(drop)
}
