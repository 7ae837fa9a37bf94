//! A bank: money moves between accounts by transactions of both kinds, and none is made or lost, whoever is killed meanwhile.
//!
//! `TINYKV_BANK_KILLS` sets how many times a store is killed (3 by default).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use test_cluster::clients::{begin, optimistic, pessimistic};
use test_cluster::ctl::run;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT};
use tikv_client::{Backoff, Error, RetryOptions, Transaction, TransactionClient};

use crate::crash::number_from;
use crate::transactions::key;

const ACCOUNTS: usize = 8;
const BALANCE: i64 = 100;
/// What all accounts hold together.
pub const MONEY: i64 = BALANCE * ACCOUNTS as i64;

const MOVERS: usize = 6;
const DEFAULT_KILLS: usize = 3;
/// Transfers that must succeed after a kill before the round goes on.
const TRANSFERS: u64 = 20;
/// A transfer whose client has given up may leave locks for 20 seconds.
const BOUND: Duration = Duration::from_secs(60);

/// Gives every account its first balance.
pub async fn open(client: &TransactionClient) {
    let mut txn = begin(client).await;
    for account in 0..ACCOUNTS {
        txn.put(key(format!("account/{account}")), BALANCE.to_string().into_bytes()).await.expect("put");
    }
    txn.commit().await.expect("commit");
}

/// Moves money between two accounts that the numbers choose. Every other mover locks them first. Returns whether it is known to have
/// succeeded.
pub async fn transfer(client: &TransactionClient, mover: usize, round: usize) -> bool {
    let (from, is_pessimistic) = ((mover + round) % ACCOUNTS, mover.is_multiple_of(2));
    let kind = if is_pessimistic { pessimistic() } else { optimistic() };
    // Until there is a new leader.
    let region_backoff = Backoff::no_jitter_backoff(2, 500, 20);
    let patience = RetryOptions { region_backoff, ..RetryOptions::default_optimistic() };
    let mut txn = client.begin_with_options(kind.retry_options(patience)).await.expect("begin");
    let changed = change(&mut txn, [(from, -1), ((from + 1 + mover) % ACCOUNTS, 1)], is_pessimistic).await;
    let is_over = match changed {
        Ok(()) => match txn.commit().await {
            Ok(_) => return true,
            Err(error) => is_refusal(&error),
        },
        Err(_) => true,
    };
    // The client would also roll back one half of a transaction that it has committed without hearing of it.
    if is_over {
        let _left_to_others = txn.rollback().await;
    }
    false
}

/// Has a store said no? If there was no answer, it may have done what was asked for.
fn is_refusal(error: &Error) -> bool {
    match error {
        Error::ExtractedErrors(errors) | Error::MultipleKeyErrors(errors) => errors.iter().all(is_refusal),
        Error::KeyError(_) | Error::ResolveLockError(_) => true,
        _ => false,
    }
}

async fn change(txn: &mut Transaction, changes: [(usize, i64); 2], is_pessimistic: bool) -> Result<(), Error> {
    for (account, change) in changes {
        let name = key(format!("account/{account}"));
        let balance =
            if is_pessimistic { txn.get_for_update(name.clone()).await? } else { txn.get(name.clone()).await? };
        let balance = amount(&balance.expect("the account exists")) + change;
        txn.put(name, balance.to_string().into_bytes()).await?;
    }
    Ok(())
}

/// The money on all accounts at one time.
pub async fn total(client: &TransactionClient) -> i64 {
    let pairs = wait_until("the accounts to be readable", BOUND, || async {
        let pairs = begin(client).await.scan(key("account/")..key("account0"), 100).await;
        pairs.map(Iterator::collect::<Vec<_>>).map_err(|error| error.to_string())
    });
    let pairs = pairs.await;
    assert_eq!(pairs.len(), ACCOUNTS);
    pairs.iter().map(|pair| amount(&pair.1)).sum()
}

fn amount(value: &[u8]) -> i64 {
    std::str::from_utf8(value).expect("text").parse().expect("a number")
}

/// What every transaction has done to every account.
fn histories(cluster: &Cluster) -> String {
    let accounts = (0..ACCOUNTS).map(|account| format!("account/{account}"));
    accounts.map(|account| format!("{account}\n{}", run(cluster, &["txn", "mvcc", &account]))).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn money_is_neither_made_nor_lost_when_stores_are_killed() {
    let mut cluster = Cluster::start().await;
    run(&cluster, &["region", "split", "--txn", "account/4"]);
    let client = Arc::new(cluster.txn_client().await);
    open(&client).await;
    let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let movers: Vec<_> = (0..MOVERS)
        .map(|mover| {
            let (client, stop, done) = (client.clone(), stop.clone(), done.clone());
            tokio::spawn(async move {
                for round in 0.. {
                    if stop.load(Ordering::SeqCst) {
                        break;
                    }
                    done.fetch_add(u64::from(transfer(&client, mover, round).await), Ordering::SeqCst);
                }
            })
        })
        .collect();
    for round in 0..number_from("TINYKV_BANK_KILLS", DEFAULT_KILLS) {
        let goal = done.load(Ordering::SeqCst) + TRANSFERS;
        let started = Instant::now();
        let account = format!("account/{}", round * 5 % ACCOUNTS);
        let victim = cluster.leader_store(&storage::codec::encode_bytes(account.as_bytes())).await;
        cluster.kill_store(victim);
        wait_until("transfers after the kill", BOUND, || async {
            assert!(movers.iter().all(|mover| !mover.is_finished()), "a mover has panicked: see above");
            let now = done.load(Ordering::SeqCst);
            if now >= goal { Ok(()) } else { Err(format!("{} are missing", goal - now)) }
        })
        .await;
        let money = total(&client).await;
        assert_eq!(money, MONEY, "after store {victim} was killed in round {round}:\n{}", histories(&cluster));
        eprintln!("round {round}: killed store {victim}, the money is there after {:.1?}", started.elapsed());
        cluster.start_store(victim);
        // With the victim, or two of three would be away in the next round.
        cluster.wait_serving(TIMEOUT).await;
    }
    stop.store(true, Ordering::SeqCst);
    for mover in movers {
        mover.await.expect("a mover has panicked");
    }
    assert_eq!(total(&client).await, MONEY, "{}", histories(&cluster));
}
