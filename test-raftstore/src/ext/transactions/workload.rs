//! What clients do with transactions, and what must be true of the data then.
//!
//! | keys | transactions | rule |
//! |---|---|---|
//! | accounts | move money from one to another | T-BANK: whoever reads all of them finds the same total |
//! | a counter | add one | T-COUNT: it counts the transactions that were committed |
//! | two on duty | one goes off duty if the other one stays; both are locked | T-DUTY: never are both off duty |
//! | two on duty | the same without locks | that is write skew, and allowed |
//! | accounts, two on duty | lock them shared | T-SHARED: nobody holds them exclusively meanwhile |
//! | others | write and remove what they like; they follow the keys above, so that scans meet no others | |

use std::collections::BTreeMap;

use bytes::Bytes;

use super::port::{Port, Step, Stop};
use super::queries;
use super::reads::Values;
use super::transaction::Transaction;
use crate::rng::SeededRng;
use crate::snapshot_isolation::{History, Read, Violation, broken, text_of, time};

/// Money on an account that nobody has touched yet.
const BALANCE: i64 = 100;

/// The keys of a run.
#[derive(Debug)]
pub struct Workload {
    accounts: Vec<Bytes>,
    counter: Bytes,
    duty: [Bytes; 2],
    free_duty: [Bytes; 2],
    others: Vec<Bytes>,
    all: Vec<Bytes>,
}

impl Workload {
    /// Draws which key is for what, so that regions end anywhere among them.
    pub fn draw(rng: &mut SeededRng) -> Self {
        let (accounts, others) = (rng.within(2..=4) as usize, rng.within(2..=4) as usize);
        let mut all: Vec<Bytes> = (0..accounts + others + 5).map(queries::key).collect();
        rng.shuffle(&mut all[..accounts + 5]);
        let mut keys = all.iter().cloned();
        let mut take = || keys.next().expect("invariant: they were counted");
        let (counter, duty, free_duty) = (take(), [take(), take()], [take(), take()]);
        let accounts = (0..accounts).map(|_| take()).collect();
        let others = keys.collect();
        all.sort();
        Self { accounts, counter, duty, free_duty, others, all }
    }

    /// One transaction.
    pub async fn run_one(&self, port: &mut Port) -> Step<()> {
        let (activity, is_pessimistic) = (port.rng.below(100), port.rng.chance(400));
        let mut txn = Transaction::begin(port).await?;
        match activity {
            0..22 if is_pessimistic && activity % 2 == 0 => self.inspect(&mut txn).await?,
            50..65 if is_pessimistic && activity % 2 == 0 => go_off_duty_sharing(&mut txn, &self.duty).await?,
            0..30 => self.transfer(&mut txn, is_pessimistic).await?,
            30..50 => self.count(&mut txn, is_pessimistic).await?,
            50..65 => go_off_duty(&mut txn, &self.duty, is_pessimistic, true).await?,
            65..72 => go_off_duty(&mut txn, &self.free_duty, false, false).await?,
            72..85 => self.scribble(&mut txn).await?,
            85..92 => _ = txn.read(&self.all).await?,
            _ => {
                // By then it may be old enough for any replica.
                txn.think(300_000).await?;
                txn.read(&self.all).await?;
            }
        }
        txn.commit().await
    }

    /// The last transaction of a run.
    pub async fn read_all(&self, port: &mut Port) -> Step<()> {
        let mut txn = Transaction::begin(port).await?;
        txn.read(&self.all).await.map(drop)
    }

    /// The keys that no rule of the workload is about, in order and with no other key between them.
    pub fn free_keys(&self) -> &[Bytes] {
        &self.others
    }

    /// All keys, in order.
    pub fn keys(&self) -> &[Bytes] {
        &self.all
    }

    /// Two accounts.
    pub fn two_accounts(&self, rng: &mut SeededRng) -> Vec<Bytes> {
        let mut accounts = self.accounts.clone();
        rng.shuffle(&mut accounts);
        accounts.truncate(2);
        accounts
    }

    async fn transfer(&self, txn: &mut Transaction<'_>, is_pessimistic: bool) -> Step<()> {
        let accounts = self.two_accounts(&mut txn.port.rng);
        let values = take(txn, &accounts, is_pessimistic).await?;
        for (account, value) in transfer_between(&accounts, &values, txn.start_ts, &mut txn.port.rng) {
            txn.put(&account, value);
        }
        Ok(())
    }

    /// Keeps writers away from two accounts for a while.
    async fn inspect(&self, txn: &mut Transaction<'_>) -> Step<()> {
        let primary = txn.port.rng.below(self.others.len() as u64) as usize;
        txn.lock(&self.others[primary..=primary]).await?;
        let accounts = self.two_accounts(&mut txn.port.rng);
        txn.share(&accounts).await?;
        txn.think(60_000).await
    }

    async fn count(&self, txn: &mut Transaction<'_>, is_pessimistic: bool) -> Step<()> {
        let values = take(txn, std::slice::from_ref(&self.counter), is_pessimistic).await?;
        put(txn, &self.counter, number(&values[&self.counter], 0) + 1);
        Ok(())
    }

    async fn scribble(&self, txn: &mut Transaction<'_>) -> Step<()> {
        for key in &self.others {
            match txn.port.rng.below(4) {
                0 => _ = txn.get(key).await?,
                1 => txn.delete(key),
                2 => txn.hold(key),
                _ => put(txn, key, 0),
            }
        }
        txn.think(10_000).await
    }

    /// Checks what the transactions have made of the data. Returns how many readers have seen the outcome of a write skew.
    ///
    /// # Errors
    /// The first rule that is broken.
    pub fn check(&self, history: &History) -> Result<u64, Violation> {
        let mut skewed = 0;
        for reader in history.transactions() {
            let mut moments: BTreeMap<u64, Values> = BTreeMap::new();
            for Read { key, value, ts } in &reader.reads {
                moments.entry(*ts).or_default().insert(key.clone(), value.clone());
            }
            for values in moments.values() {
                let total = sum(values, &self.accounts, BALANCE);
                let expected = BALANCE * self.accounts.len() as i64;
                if let Some(total) = total.filter(|total| *total != expected) {
                    return Err(broken(
                        "T-BANK",
                        format!("the accounts total {total}, expected {expected}"),
                        &[reader],
                    ));
                }
                if sum(values, &self.duty, 1) == Some(0) {
                    return Err(broken(
                        "T-DUTY",
                        "write skew: both on-duty flags are cleared, although each writer locked both".to_owned(),
                        &[reader],
                    ));
                }
                skewed += u64::from(sum(values, &self.free_duty, 1) == Some(0));
            }
        }
        self.check_counter(history).map(|()| skewed)
    }

    fn check_counter(&self, history: &History) -> Result<(), Violation> {
        let writers = history.transactions().filter(|txn| txn.writes.contains_key(&self.counter) && txn.is_committed());
        let (count, last) = (writers.count() as i64, history.transactions().next_back());
        let read = last.and_then(|last| last.reads.iter().find(|read| read.key == self.counter).zip(Some(last)));
        let Some((read, last)) = read else {
            let what = "the last transaction has not read the counter".to_owned();
            return if count == 0 { Ok(()) } else { Err(broken("T-COUNT", what, &[])) };
        };
        let counted = number(&read.value, 0);
        if counted == count {
            return Ok(());
        }
        Err(broken(
            "T-COUNT",
            format!("the counter is {counted}, but the number of committed increments is {count}"),
            &[last],
        ))
    }
}

/// One goes off duty if both are on, and back if it is off.
async fn go_off_duty(txn: &mut Transaction<'_>, pair: &[Bytes; 2], is_pessimistic: bool, holds: bool) -> Step<()> {
    let values = take(txn, pair, is_pessimistic).await?;
    let one = txn.port.rng.below(2) as usize;
    let both_on = pair.iter().all(|key| number(&values[key], 1) == 1);
    put(txn, &pair[one], i64::from(!both_on));
    if holds {
        txn.hold(&pair[1 - one]);
    }
    Ok(())
}

/// The same with a shared lock on the one that stays.
async fn go_off_duty_sharing(txn: &mut Transaction<'_>, pair: &[Bytes; 2]) -> Step<()> {
    let one = txn.port.rng.below(2) as usize;
    let mut values = txn.lock(&pair[one..=one]).await?;
    values.extend(txn.share(&pair[1 - one..=1 - one]).await?);
    txn.think(20_000).await?;
    put(txn, &pair[one], i64::from(!values.iter().all(|value| number(value, 1) == 1)));
    Ok(())
}

/// Reads what is to be written, and thinks about it.
async fn take(txn: &mut Transaction<'_>, keys: &[Bytes], is_pessimistic: bool) -> Step<Values> {
    let values = match is_pessimistic {
        true => keys.iter().cloned().zip(txn.lock(keys).await?).collect(),
        false => txn.read(keys).await?,
    };
    txn.think(20_000).await?;
    Ok(values)
}

/// What two accounts hold after a transaction has moved money between them.
pub fn transfer_between(
    accounts: &[Bytes],
    values: &Values,
    start_ts: u64,
    rng: &mut SeededRng,
) -> Vec<(Bytes, Bytes)> {
    let amount = rng.within(1..=20) as i64;
    let changes = accounts.iter().zip([amount, -amount]);
    changes
        .map(|(account, change)| (account.clone(), value(number(&values[account], BALANCE) + change, start_ts, rng)))
        .collect()
}

/// A number as it is written. Its transaction stands behind it, so that no value is written twice; now and then it is long.
fn value(number: i64, start_ts: u64, rng: &mut SeededRng) -> Bytes {
    let mut text = format!("{number}@{}", time(start_ts)).into_bytes();
    if rng.chance(200) {
        text.resize(300, b'.');
    }
    queries::row_of(text)
}

fn put(txn: &mut Transaction<'_>, key: &Bytes, number: i64) {
    let value = value(number, txn.start_ts, &mut txn.port.rng);
    txn.put(key, value);
}

fn number(value: &Option<Bytes>, default: i64) -> i64 {
    let Some(value) = value else { return default };
    let text = text_of(value);
    let digits = text.split(|byte| *byte == b'@').next().and_then(|digits| std::str::from_utf8(digits).ok());
    // Clients write nothing but numbers. What else comes from the store breaks T-COMMITTED in the end.
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(default)
}

/// The sum of all these keys, if all of them were read.
fn sum(values: &Values, keys: &[Bytes], default: i64) -> Option<i64> {
    keys.iter().map(|key| values.get(key).map(|value| number(value, default))).sum()
}

/// Makes one transaction after the other until there are to be no more.
pub async fn live(workload: std::rc::Rc<Workload>, mut port: Port) {
    while !port.env().is_closed() {
        if workload.run_one(&mut port).await == Err(Stop::Died) {
            port.start_again();
        }
    }
}
