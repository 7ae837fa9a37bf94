//! The bank workload: tellers transfer money, an auditor reads all accounts, and the history must be snapshot-isolated.
//!
//! Invariants: the balances sum to zero in every snapshot, where an absent account holds zero. A value is
//! `BALANCE@START_TS`, so it names its writer.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use sim_kit::snapshot_isolation::{self, Fate, History, Read};
use tokio::time::sleep;

use crate::load::{Error, Load, MAX_GAP, MAX_GAP_BEHIND_LOCKS, Worker};

const ACCOUNTS: u64 = 16;
const TELLERS: u64 = 4;

/// Keys with their values.
pub type Values = BTreeMap<Bytes, Bytes>;

/// A client for transactions.
pub trait Transactions: Clone + Send + Sync + 'static {
    /// Begins a transaction. Clients count from 0, and may get different kinds of transactions.
    fn begin(&self, client: u64) -> impl Future<Output = Result<impl Transaction, Error>> + Send;
}

/// One transaction.
pub trait Transaction: Send {
    /// Its start timestamp, which is unique.
    fn start_ts(&self) -> u64;

    /// Reads keys at the start timestamp.
    fn read(&mut self, keys: &[Bytes]) -> impl Future<Output = Result<Values, Error>> + Send;

    /// Like [`read`](Self::read), for sorted keys with no other key between them. A client with scans uses one.
    fn scan(&mut self, keys: &[Bytes]) -> impl Future<Output = Result<Values, Error>> + Send {
        self.read(keys)
    }

    /// Reads keys that it will write. Also returns the timestamp of the read, which is later if it locks them.
    fn read_for_update(&mut self, keys: &[Bytes]) -> impl Future<Output = Result<(Values, u64), Error>> + Send {
        async { Ok((self.read(keys).await?, self.start_ts())) }
    }

    /// Writes the values atomically, and returns the commit timestamp.
    fn commit(self, writes: Values) -> impl Future<Output = Result<u64, Error>> + Send;
}

/// The keys of the accounts in ascending order. They must be absent at the start.
pub fn keys() -> Vec<Bytes> {
    (0..ACCOUNTS).map(|number| format!("a{number:02}").into()).collect()
}

/// Whether the accounts sum to zero.
pub fn is_balanced(accounts: &Values) -> bool {
    accounts.values().map(balance).sum::<Option<i64>>() == Some(0)
}

fn balance(value: &Bytes) -> Option<i64> {
    std::str::from_utf8(value).ok()?.split_once('@')?.0.parse().ok()
}

impl Load {
    /// Starts the bank workload.
    pub fn start_bank(&mut self, transactions: &impl Transactions) {
        let transfers = self.series("transfers", "transfers".to_owned(), Some(MAX_GAP));
        let longest_pause = self.longest_pause(300);
        for id in 0..TELLERS {
            let teller = Client { id, transactions: transactions.clone(), worker: transfers.clone() };
            let (mut rng, mut accounts) = (self.rng(&format!("teller {id}")), keys());
            // Each kind of transaction must recover by itself.
            let own = self.series("tellers", format!("teller {id}"), None);
            self.spawn(async move {
                loop {
                    sleep(Duration::from_millis(rng.within(1..=longest_pause))).await;
                    rng.shuffle(&mut accounts);
                    let transfer = teller.transfer(&accounts[..2], rng.within(1..=100) as i64);
                    teller.worker.measure(own.record(transfer)).await;
                }
            });
        }
        let worker = self.series("audits", "audits".to_owned(), Some(MAX_GAP_BEHIND_LOCKS));
        let auditor = Client { id: TELLERS, transactions: transactions.clone(), worker };
        self.spawn(async move {
            for scans in [false, true].into_iter().cycle() {
                sleep(Duration::from_millis(longest_pause)).await;
                auditor.worker.measure(auditor.audit(scans)).await;
            }
        });
    }
}

struct Client<T> {
    id: u64,
    transactions: T,
    worker: Worker,
}

impl<T: Transactions> Client<T> {
    async fn transfer(&self, accounts: &[Bytes], amount: i64) -> Result<(), Error> {
        let began = self.worker.shared.lock().transactions.stamp();
        let mut txn = self.transactions.begin(self.id).await?;
        let (start_ts, (found, read_ts)) = (txn.start_ts(), txn.read_for_update(accounts).await?);
        let (mut record, mut writes) = (self.record(began, start_ts, reads(accounts, &found, read_ts)), Values::new());
        for (key, change) in accounts.iter().zip([-amount, amount]) {
            // The checker reports a malformed value as one that was never written.
            let value = Bytes::from(format!("{}@{start_ts}", found.get(key).and_then(balance).unwrap_or(0) + change));
            record.holds.insert(key.clone(), read_ts);
            record.writes.insert(key.clone(), Some(value.clone()));
            writes.insert(key.clone(), value);
        }
        self.add(record);

        let result = txn.commit(writes).await;
        let history = &mut self.worker.shared.lock().transactions;
        match result {
            Ok(commit_ts) => {
                history.of(start_ts).acknowledged = Some(history.stamp());
                history.tell(start_ts, Fate::Committed(commit_ts));
            }
            Err(Error::Failed(_)) => history.tell(start_ts, Fate::RolledBack),
            Err(Error::Undetermined(_)) => {}
        }
        result.map(drop)
    }

    async fn audit(&self, scans: bool) -> Result<(), Error> {
        let (began, accounts) = (self.worker.shared.lock().transactions.stamp(), keys());
        let mut txn = self.transactions.begin(self.id).await?;
        let (start_ts, found) =
            (txn.start_ts(), if scans { txn.scan(&accounts).await? } else { txn.read(&accounts).await? });
        self.add(self.record(began, start_ts, reads(&accounts, &found, start_ts)));
        if !is_balanced(&found) {
            self.worker.violation("bank total", format!("the accounts do not sum to zero at {start_ts}: {found:?}"));
        }
        Ok(())
    }

    fn record(&self, began: u64, start_ts: u64, reads: Vec<Read>) -> snapshot_isolation::Transaction {
        snapshot_isolation::Transaction { client: self.id, start_ts, began, reads, ..Default::default() }
    }

    fn add(&self, record: snapshot_isolation::Transaction) {
        let (start_ts, mut observed) = (record.start_ts, self.worker.shared.lock());
        let previous = observed.transactions.transactions().map(|txn| txn.start_ts).rfind(|ts| *ts <= start_ts);
        observed.transactions.begin(record);
        drop(observed);
        if previous == Some(start_ts) {
            self.worker.violation("unique timestamps", format!("two transactions started at {start_ts}"));
        }
    }
}

fn reads(keys: &[Bytes], found: &Values, ts: u64) -> Vec<Read> {
    keys.iter().map(|key| Read { key: key.clone(), value: found.get(key).cloned(), ts }).collect()
}

pub(crate) fn commit_ts(txn: &snapshot_isolation::Transaction) -> Option<u64> {
    match txn.told.first()? {
        Fate::Committed(commit_ts) => Some(*commit_ts),
        Fate::RolledBack => None,
    }
}

/// The latest timestamp of any read or acknowledged commit.
pub(crate) fn last_timestamp(history: &History) -> u64 {
    let all = history.transactions().flat_map(|txn| txn.reads.iter().map(|read| read.ts).chain(commit_ts(txn)));
    all.max().unwrap_or(0)
}

pub(crate) fn check(history: &History) -> Result<String, String> {
    snapshot_isolation::check(history).map_err(|violation| format!("{}: {violation}", violation.rule))?;
    let committed = history.transactions().filter(|txn| txn.is_committed()).count();
    Ok(format!("{} transactions, of which {committed} committed a transfer", history.transactions().count()))
}
