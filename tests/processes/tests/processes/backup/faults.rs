//! Backup and restore while the cluster works and fails, and when they are killed themselves.
//!
//! A rate limit keeps each run alive for the fault, and the test checks that it was.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use client::{CallError, Mode};
use test_cluster::wait::wait_true;

use super::*;

/// 8 MB in all.
const KEYS: usize = 8000;
const VALUE_BYTES: usize = 1000;
const TELLERS: usize = 4;
const BALANCE: i64 = 100;
/// Accounts lie among the other keys, so the backup reads them at different times.
const KEYS_PER_ACCOUNT: usize = 200;
const ACCOUNTS: usize = KEYS / KEYS_PER_ACCOUNT;

fn slowly(rate: &str) -> [&str; 4] {
    ["--jobs", "2", "--rate-limit", rate]
}

/// Writes the transactional data into 16 regions.
async fn fill(client: &Client) -> Vec<Pair> {
    let boundaries: Vec<Bytes> = (1..16).map(|part| key(part * KEYS / 16)).collect();
    assert_eq!(client.pre_split_transactional(&boundaries).await.expect("split"), 15);
    let all = pairs(0..KEYS, "original", VALUE_BYTES);
    for some in all.chunks(1000) {
        load(client, some.to_vec()).await;
    }
    all
}

fn account(number: usize) -> Bytes {
    [&key(number % ACCOUNTS * KEYS_PER_ACCOUNT)[..], b"/account"].concat().into()
}

fn balance(value: &[u8]) -> i64 {
    String::from_utf8_lossy(value).parse().expect("a balance")
}

/// What the tellers share with the test.
#[derive(Default)]
struct Bank {
    transfers: AtomicU64,
    is_closed: AtomicBool,
}

impl Bank {
    async fn serve(self: Arc<Self>, client: Client, teller: usize) {
        let mode = [Mode::OPTIMISTIC, Mode::PESSIMISTIC, Mode { may_promise: false, ..Mode::OPTIMISTIC }][teller % 3];
        for turn in (teller..).step_by(TELLERS).take_while(|_| !self.is_closed.load(Ordering::Relaxed)) {
            let accounts = [account(turn), account(turn + 1 + turn % (ACCOUNTS - 1))];
            match transfer(&client, mode, accounts).await {
                Ok(_) => _ = self.transfers.fetch_add(1, Ordering::Relaxed),
                Err(error) => assert!(!matches!(error, CallError::Refused(_)), "{error}"),
            }
        }
    }

    async fn wait_for_transfers(&self) {
        let wanted = self.transfers.load(Ordering::Relaxed) + 20;
        wait_true("more transfers", BOUND, || self.transfers.load(Ordering::Relaxed) >= wanted).await;
    }
}

async fn transfer(client: &Client, mode: Mode, accounts: [Bytes; 2]) -> Result<u64, CallError> {
    let mut txn = client.transactions().begin(mode).await?;
    let found = txn.lock(accounts.clone()).await?;
    for (account, change) in accounts.into_iter().zip([-7, 7]) {
        let value = (balance(&found[&account]) + change).to_string();
        txn.put(account, value).await?;
    }
    txn.commit().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_bank_keeps_its_total_through_splits_and_a_lost_store() {
    let mut source = cluster_of(3).await;
    let (client, dest, bank) = (source.client().await, destination(&source), Arc::new(Bank::default()));
    fill(&client).await;
    load(&client, (0..ACCOUNTS).map(|number| (account(number), BALANCE.to_string().into())).collect()).await;
    let tellers = Vec::from_iter((0..TELLERS).map(|teller| tokio::spawn(bank.clone().serve(client.clone(), teller))));
    bank.wait_for_transfers().await;

    let mut backup = Run::start(&source, "backup", &dest, &slowly("400KB"));
    let ts = backup.timestamp().await;
    bank.wait_for_transfers().await;
    let boundaries: Vec<Bytes> = (0..16).map(|part| key(part * KEYS / 16 + 250)).collect();
    assert_eq!(client.pre_split_transactional(&boundaries).await.expect("split"), 16);
    let leader = source.leader_store(&key(KEYS - 1)).await;
    source.kill_store(leader);
    backup.assert_running();
    bank.wait_for_transfers().await;
    backup.ends_with(0).await;
    bank.is_closed.store(true, Ordering::Relaxed);
    futures_util::future::try_join_all(tellers).await.expect("no teller fails");

    let target = cluster_of(1).await;
    Run::start(&target, "restore", &dest, &[]).ends_with(0).await;
    let restored = transactional(&target.client().await).await;
    let accounts = restored.iter().filter(|(key, _)| key.ends_with(b"/account"));
    let balances: Vec<i64> = accounts.map(|(_, value)| balance(value)).collect();
    assert_eq!((balances.len(), balances.iter().sum()), (ACCOUNTS, BALANCE * ACCOUNTS as i64));
    assert!(balances.iter().any(|balance| *balance != BALANCE), "no transfer is in the backup");
    let at_backup: Vec<Pair> = client.transactions().snapshot_at(ts).scan(..).try_collect().await.expect("scan");
    assert_same(&restored, &at_backup);
    source.assert_running();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn gc_waits_for_a_slow_backup_and_continues_after_it() {
    let store_config = "[gc]\ninterval = \"200ms\"\nlife-time = \"3s\"\n";
    let source = Cluster::start_with(options(1).store_config(store_config)).await;
    let (client, dest) = (source.client().await, destination(&source));
    let all = fill(&client).await;
    let safe_point_from = async |ts| {
        wait_until("the safe point to advance", BOUND, || async {
            let safe_point = client.scheduler().get_gc_safe_point().await.map_err(|error| error.to_string())?;
            if safe_point >= ts { Ok(safe_point) } else { Err(format!("{safe_point} is below {ts}")) }
        })
        .await
    };

    let mut backup = Run::start(&source, "backup", &dest, &slowly("500KB"));
    let ts = backup.timestamp().await;
    load(&client, pairs(0..KEYS, "replaced", 20)).await;
    assert_eq!(safe_point_from(ts).await, ts);
    backup.assert_running();
    backup.ends_with(0).await;
    safe_point_from(ts + 1).await;

    let target = cluster_of(1).await;
    Run::start(&target, "restore", &dest, &[]).ends_with(0).await;
    assert_same(&transactional(&target.client().await).await, &all);
}

/// The files under a directory that mark a finished range.
fn finished_ranges(directory: &Path) -> usize {
    let paths = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.map(|path| finished_ranges(&path) + usize::from(path.extension().is_some_and(|it| it == "done"))).sum()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_killed_backup_and_a_killed_restore_resume() {
    let (source, target) = tokio::join!(cluster_of(1), cluster_of(3));
    let (client, restored, dest) = (source.client().await, target.client().await, destination(&source));
    let (all, raw_pairs) = (fill(&client).await, pairs(0..1000, "raw", VALUE_BYTES));
    client.raw().batch_put(raw_pairs.clone()).await.expect("put");

    let backup = Run::start(&source, "backup", &dest, &slowly("500KB"));
    let ts = backup.timestamp().await;
    wait_true("some ranges to be finished", BOUND, || finished_ranges(&dest) >= 3).await;
    backup.kill();
    let refusal = Run::start(&target, "restore", &dest, &[]).ends_with(1).await;
    assert!(refusal.contains("incomplete"), "{refusal}");
    load(&client, pairs(0..KEYS, "replaced", 20)).await;
    let collected = client.maintenance().collect_garbage(now(&client).await, Duration::ZERO).await.expect("collect");
    assert_eq!(collected.safe_point, ts, "the hold outlives the process");
    let output = Run::start(&source, "backup", &dest, &[]).ends_with(0).await;
    assert!(output.contains(&format!("Resuming the backup at timestamp {ts}")), "{output}");

    let restore = Run::start(&target, "restore", &dest, &slowly("500KB"));
    wait_until("the restore to write", BOUND, || async {
        let first = restored.transactions().first_key(key(KEYS / 8)..).await.map_err(|error| error.to_string())?;
        first.ok_or_else(|| restore.output())
    })
    .await;
    restore.kill();
    assert!(transactional(&restored).await.len() < KEYS, "the restore was killed too late");
    let output = Run::start(&target, "restore", &dest, &[]).ends_with(0).await;
    assert!(output.contains("Resuming the restore"), "{output}");
    assert_same(&transactional(&restored).await, &all);
    assert_same(&raw(&restored).await, &raw_pairs);
}
