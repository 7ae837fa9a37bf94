//! Workers that move money between accounts, and workers that watch them.
//!
//! A transfer also increments its teller's counter, so a retry takes effect at most once. A missing key counts as 0.
//! Invariant: in every snapshot, the balances are exactly those that the counters imply.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::{ChangeFeed, Client, Mode, TxnClient};
use futures_util::TryStreamExt;
use tikv_client::{Transaction, TransactionClient, TransactionOptions};

use super::load::Worker;
use super::workers::{only_undetermined, range};

const ACCOUNTS: u64 = 16;
const TELLERS: u64 = 3;
/// The bank of the crate `client`, and that of `tikv-client`, whose only teller is number 0.
const BANK: &str = "bank";
const OFFICIAL_BANK: &str = "official-bank";

type Data = BTreeMap<Bytes, Bytes>;

pub fn account(number: u64) -> String {
    account_in(BANK, number)
}

fn account_in(bank: &str, number: u64) -> String {
    format!("{bank}/{:02}", number % ACCOUNTS)
}

fn counter(bank: &str, teller: u64) -> String {
    format!("{bank}/teller-{teller}")
}

/// What a teller's transfer `number` adds to which keys. The counter comes first.
fn changes(bank: &str, teller: u64, number: u64) -> [(String, i64); 3] {
    let (from, amount) = (number * 5 + teller, (number % 7 + 1) as i64);
    [(counter(bank, teller), 1), (account_in(bank, from), -amount), (account_in(bank, from + 7 + teller), amount)]
}

fn amount(value: Option<&[u8]>) -> i64 {
    value.map_or(0, |value| std::str::from_utf8(value).expect("text").parse().expect("a number"))
}

/// Whether an earlier attempt has committed transfer `number`.
fn is_done(counter: Option<&[u8]>, number: u64) -> bool {
    let done = amount(counter) as u64;
    assert!(done == number || done == number + 1, "{number} transfers were acknowledged, but the counter is {done}");
    done > number
}

/// Checks the module's invariant, and returns the counters.
fn audit(bank: &str, data: &Data) -> Vec<u64> {
    let value = |key: &str| amount(data.get(key.as_bytes()).map(|value| &value[..]));
    let counters: Vec<u64> = (0..TELLERS).map(|teller| value(&counter(bank, teller)) as u64).collect();
    let mut expected = BTreeMap::<String, i64>::new();
    for (teller, count) in (0..).zip(&counters) {
        for (key, change) in (0..*count).flat_map(|number| changes(bank, teller, number)) {
            *expected.entry(key).or_default() += change;
        }
    }
    let expected: Data = expected.into_iter().map(|(key, sum)| (key.into(), sum.to_string().into())).collect();
    assert_eq!(*data, expected, "the balances do not match the transfers");
    counters
}

async fn audit_now(client: &TxnClient, bank: &str) -> Vec<u64> {
    let snapshot = client.snapshot().await.expect("a timestamp");
    audit(bank, &snapshot.scan(range(bank)).try_collect().await.expect("scan"))
}

/// Transfers through the crate `client`.
pub struct Teller {
    client: TxnClient,
    id: u64,
    mode: Mode,
}

impl Teller {
    pub fn new(client: &Client, id: u64, mode: Mode) -> Self {
        Self { client: client.transactions(), id, mode }
    }
}

impl Worker for Teller {
    async fn attempt(&mut self, number: u64) -> Result<(), String> {
        let (id, mode) = (self.id, self.mode);
        let transfer = self.client.transact(mode, |txn| {
            Box::pin(async move {
                let changes = changes(BANK, id, number).map(|(key, change)| (Bytes::from(key), change));
                let keys = changes.clone().map(|(key, _)| key);
                let before: Data = match mode.is_pessimistic {
                    true => txn.lock(keys).await?,
                    false => txn.batch_get(keys).await?.into_iter().collect(),
                };
                let value = |key: &Bytes| before.get(key).map(|value| &value[..]);
                if !is_done(value(&changes[0].0), number) {
                    for (key, change) in changes {
                        txn.put(key.clone(), (amount(value(&key)) + change).to_string()).await?;
                    }
                }
                Ok(())
            })
        });
        transfer.await.map_err(only_undetermined)
    }

    async fn verify(&mut self, count: u64) {
        assert_eq!(audit_now(&self.client, BANK).await[self.id as usize], count);
    }
}

/// Optimistic and pessimistic transfers through `tikv-client`, which connects again after an error.
pub struct OfficialTeller {
    schedulers: Vec<String>,
    client: Option<TransactionClient>,
    checker: TxnClient,
}

impl OfficialTeller {
    pub fn new(checker: &Client, schedulers: Vec<String>) -> Self {
        Self { schedulers, client: None, checker: checker.transactions() }
    }

    async fn transfer(&mut self, number: u64) -> tikv_client::Result<()> {
        let client = match self.client.take() {
            Some(client) => client,
            None => TransactionClient::new(self.schedulers.clone()).await?,
        };
        let is_pessimistic = number.is_multiple_of(2);
        let kind =
            if is_pessimistic { TransactionOptions::new_pessimistic() } else { TransactionOptions::new_optimistic() };
        let mut txn = client.begin_with_options(kind.drop_check(tikv_client::CheckLevel::None)).await?;
        if let Err(error) = Self::change(&mut txn, number, is_pessimistic).await {
            txn.rollback().await?;
            return Err(error);
        }
        // A commit that fails may have taken effect, so the next attempt resolves its locks.
        txn.commit().await?;
        self.client = Some(client);
        Ok(())
    }

    async fn change(txn: &mut Transaction, number: u64, is_pessimistic: bool) -> tikv_client::Result<()> {
        for (position, (key, change)) in changes(OFFICIAL_BANK, 0, number).into_iter().enumerate() {
            let value =
                if is_pessimistic { txn.get_for_update(key.clone()).await? } else { txn.get(key.clone()).await? };
            if position == 0 && is_done(value.as_deref(), number) {
                break;
            }
            txn.put(key, (amount(value.as_deref()) + change).to_string()).await?;
        }
        Ok(())
    }
}

impl Worker for OfficialTeller {
    async fn attempt(&mut self, number: u64) -> Result<(), String> {
        self.transfer(number).await.map_err(|error| error.to_string())
    }

    async fn verify(&mut self, count: u64) {
        assert_eq!(audit_now(&self.checker, OFFICIAL_BANK).await[0], count);
    }
}

/// Audits a new snapshot with each request.
pub struct Auditor(pub TxnClient);

impl Worker for Auditor {
    async fn attempt(&mut self, _: u64) -> Result<(), String> {
        audit_now(&self.0, BANK).await;
        Ok(())
    }

    async fn verify(&mut self, _: u64) {
        assert!(audit_now(&self.0, BANK).await.iter().all(|transfers| *transfers > 0));
    }
}

/// Rebuilds the bank from a change feed. Each request catches up with the present, and compares with a snapshot.
pub struct Feed {
    client: TxnClient,
    feed: ChangeFeed,
    replica: Data,
    resolved: u64,
}

impl Feed {
    pub async fn new(client: &Client) -> Self {
        let resolved = client.transactions().snapshot().await.expect("a timestamp").ts();
        let feed = client.changes(range(BANK), resolved, false);
        Self { client: client.transactions(), feed, replica: Data::new(), resolved }
    }

    async fn catch_up(&mut self) {
        let now = self.client.snapshot().await.expect("a timestamp").ts();
        while self.resolved < now {
            let batch = self.feed.next().await.expect("the feed goes on");
            for change in batch.changes {
                assert!(change.commit_ts > self.resolved, "a change below the resolved timestamp: {change:?}");
                self.replica.insert(change.key, change.value.expect("the bank deletes nothing"));
            }
            self.resolved = batch.resolved_ts;
            audit(BANK, &self.replica);
        }
        let stored: Data = self.client.snapshot_at(self.resolved).scan(range(BANK)).try_collect().await.expect("scan");
        assert_eq!(self.replica, stored, "the feed differs from a snapshot at {}", self.resolved);
    }
}

impl Worker for Feed {
    async fn attempt(&mut self, _: u64) -> Result<(), String> {
        self.catch_up().await;
        Ok(())
    }

    async fn verify(&mut self, _: u64) {
        self.catch_up().await;
        assert!(!self.replica.is_empty());
    }
}
