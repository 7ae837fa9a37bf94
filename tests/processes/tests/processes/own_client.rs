//! The project's own client: raw commands and transactions over several regions, also while these split, move, and lose their stores.

mod bad_network;
mod commits;
mod database;
mod examples;
mod lost_updates;
mod oversize;
mod progress;
mod replicas;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{CallError, Client, Mode, Pair, Transaction};
use futures_util::{StreamExt, TryStreamExt};
use slog::{Discard, Logger, o};
use test_cluster::ctl::run;
use test_cluster::rpc::Located;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, process};

/// For tests that `make test` does not run, which check that a fault ends within the client's default timeout.
#[expect(clippy::disallowed_methods, reason = "the default is under test")]
pub(crate) async fn connect_with_defaults(cluster: &Cluster) -> Client {
    let addresses = cluster.scheduler_addrs();
    Client::connect(addresses, Logger::root(Discard, o!())).await.expect("a scheduler answers")
}

pub(crate) fn one_store() -> Options {
    Options::default().stores(1).scheduler_args(["--manual", "--max-replicas", "1"].map(str::to_owned).to_vec())
}

/// How many of these commands the first store has finished.
async fn served(cluster: &Cluster, command: &str) -> u64 {
    let name = format!("tinykv_command_duration_seconds_count{{command=\"{command}\"}}");
    cluster.metric(0, &name).await.unwrap_or_default() as u64
}

fn key(number: usize) -> Bytes {
    format!("{number:04}").into()
}

fn pairs(numbers: impl Iterator<Item = usize>) -> Vec<Pair> {
    numbers.map(|number| (key(number), format!("value of {number}").into())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_commands_reach_all_regions() {
    let cluster = Cluster::start().await;
    for number in [500, 1500] {
        run(&cluster, &["region", "split", &format!("{number:04}")]);
    }
    let raw = cluster.client().await.raw();
    let all = pairs(0..3000);
    raw.batch_put(all.clone()).await.expect("batch put");
    // More than a page of each region, and from both ends.
    assert_eq!(raw.scan(..).try_collect::<Vec<_>>().await.expect("scan"), all);
    let mut backwards: Vec<Pair> = raw.scan_backwards(key(400)..key(1600)).try_collect().await.expect("scan");
    backwards.reverse();
    assert_eq!(backwards, all[400..1600]);
    assert_eq!(raw.scan(key(499)..).take(3).try_collect::<Vec<_>>().await.expect("scan"), all[499..502]);
    assert_eq!(
        raw.batch_get([key(1), key(9999), key(2000)]).await.expect("batch get"),
        [all[1].clone(), all[2000].clone()]
    );

    raw.delete(key(1)).await.expect("delete");
    raw.batch_delete([key(2), key(1501)]).await.expect("batch delete");
    raw.delete_range(key(10)..key(2990)).await.expect("delete range");
    let left = raw.scan(..).map_ok(|(key, _)| key).try_collect::<Vec<_>>().await.expect("scan");
    assert_eq!(left, [0].into_iter().chain(3..10).chain(2990..3000).map(key).collect::<Vec<_>>());

    let first = raw.compare_and_swap("swapped", None, "1").await.expect("swap");
    assert!(first.is_done && first.previous.is_none());
    let late = raw.compare_and_swap("swapped", None, "2").await.expect("swap");
    assert!(!late.is_done && late.previous.as_deref() == Some(b"1"));
    let error = raw.put("", vec![0; 64 << 20]).await.expect_err("an entry has a largest size");
    assert!(!error.is_retryable(), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_is_found_by_its_id_and_remembered() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let (region, _) = cluster.regions().await.remove(0);
    assert!(client.region(u64::MAX).await.expect("the scheduler answers").is_none());
    assert_eq!(client.region(region.id).await.expect("the scheduler answers").expect("it is there").0, region);
    cluster.kill_scheduler();
    assert_eq!(client.region(region.id).await.expect("nobody is asked").expect("it is known").0, region);
}

/// A swap must not be done twice. So it matters that a store which cannot be reached has certainly not done it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_swap_goes_to_the_next_leader() {
    let mut cluster = Cluster::start_with_stable_leaders().await;
    let raw = cluster.client().await.raw();
    assert!(raw.compare_and_swap("swapped", None, "1").await.expect("swap").is_done);
    let leader = cluster.leader_store(b"swapped").await;
    cluster.kill_store(leader);
    // The client has a connection to the old one, which is broken by now.
    cluster.leader_store(b"swapped").await;
    let second = raw.compare_and_swap("swapped", Some("1".into()), "2").await.expect("somebody else leads");
    assert!(second.is_done, "{second:?}");
}

/// They had the same machine.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn who_knows_a_region_needs_neither_its_leader_nor_the_scheduler() {
    let mut cluster = Cluster::start().await;
    let raw = connect_with_defaults(&cluster).await.raw();
    raw.put("known", "1").await.expect("put");
    let leader = cluster.leader_store(b"known").await;
    cluster.kill_scheduler();
    cluster.kill_store(leader);
    raw.put("known", "2").await.expect("somebody else leads");
    assert_eq!(raw.get("known").await.expect("get").as_deref(), Some(&b"2"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_see_each_other_as_a_whole_or_not_at_all() {
    let cluster = Cluster::start().await;
    run(&cluster, &["region", "split", "--txn", "0050"]);
    let client = cluster.client().await.transactions();
    for mode in [Mode::OPTIMISTIC, Mode::PESSIMISTIC, Mode { may_promise: false, ..Mode::OPTIMISTIC }] {
        let mut txn = client.begin(mode).await.expect("begin");
        for (key, value) in pairs(0..100) {
            txn.put(key, value).await.expect("put");
        }
        txn.delete(key(7)).await.expect("delete");
        let own: Vec<Pair> = txn.scan(key(6)..key(9)).try_collect().await.expect("scan");
        assert_eq!(own, pairs([6, 8].into_iter()), "it sees its own writes");
        let (before, committed) = (client.snapshot().await.expect("snapshot"), txn.commit().await.expect("commit"));
        let seen = client.snapshot_at(committed).scan(..).try_collect::<Vec<_>>().await.expect("scan");
        assert_eq!(seen.len(), 99, "{mode:?}");
        assert!(before.ts() < committed);

        let mut wipe = client.begin(mode).await.expect("begin");
        for (key, _) in seen {
            wipe.delete(key).await.expect("delete");
        }
        wipe.commit().await.expect("commit");
        assert_eq!(client.snapshot().await.expect("snapshot").get(key(1)).await.expect("get"), None);
        assert_eq!(client.snapshot_at(committed).batch_get([key(1), key(7)]).await.expect("get").len(), 1);
    }

    let mut slow = client.begin(Mode::OPTIMISTIC).await.expect("begin");
    slow.put("a", "slow").await.expect("put");
    client.transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("a", "fast"))).await.expect("commit");
    assert!(matches!(slow.commit().await, Err(CallError::Conflict { .. })));
    let mut second = client.begin(Mode::OPTIMISTIC).await.expect("begin");
    second.insert("a", "again").await.expect("insert");
    assert!(matches!(second.commit().await, Err(CallError::Exists { .. })));
}

/// Locks of a client that is gone are in nobody's way for longer than a few seconds, and those of two that wait for each other are found out.
#[tokio::test(flavor = "multi_thread")]
async fn locks_of_others_are_waited_for_and_those_of_the_dead_are_removed() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await.transactions();
    // A lock's TTL of 3 s cannot begin earlier, however slow the steps below are.
    let began = Instant::now();
    let (mut one, mut other) =
        (client.begin(Mode::PESSIMISTIC).await.expect("begin"), client.begin(Mode::PESSIMISTIC).await.expect("begin"));
    one.lock(["a"]).await.expect("lock");
    other.lock(["b"]).await.expect("lock");
    let waits = tokio::spawn(async move { (one.lock(["b"]).await.map(drop), one) });
    let deadlock = other.lock(["a"]).await;
    let (waited, one) = match deadlock {
        Err(error) => {
            assert!(matches!(error, CallError::Deadlock { .. }), "{error}");
            other.rollback().await;
            waits.await.expect("no panic")
        }
        Ok(_) => panic!("two transactions have the same keys"),
    };
    waited.expect("the other one has given way");
    // Nobody rolls it back.
    drop(one);
    client.transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("a", "after all"))).await.expect("the lock runs out");
    assert!(began.elapsed() > Duration::from_secs(2), "the lock of a living client counts for a while");
}

/// The program of its people: a shell that reads from a pipe, and files that come back as they went.
#[tokio::test(flavor = "multi_thread")]
async fn the_program_reads_lines_and_files() {
    let cluster = Cluster::start().await;
    let tinykv = |arguments: &[&str], input: &str| {
        let mut program = Command::new(process::program("tinykv"));
        program.args(["--scheduler", cluster.scheduler_addr()]).args(arguments);
        program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut running = program.spawn().expect("cargo builds the program before these tests");
        running.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("write to the program");
        let output = running.wait_with_output().expect("it ends");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let (is_ok, said) = tinykv(&[], "put name 'Ada L.'\nbegin\nput b \\x00\nget name b none\ncommit\nscan\n");
    assert!(is_ok && said.starts_with("name\tAda L.\nb\t\\x00\nnone\t(nothing)\ncommitted at "), "{said}");
    assert!(said.ends_with("b\t\\x00\nname\tAda L.\n"), "{said}");
    let (is_ok, said) = tinykv(&[], "begin\nput name nobody\nfrobnicate\ncommit\n");
    assert!(!is_ok && said.contains("frobnicate") && said.contains("help"), "{said}");

    let (file, copy) = (cluster.folder().join("pairs.csv"), cluster.folder().join("copy.jsonl"));
    let (file, copy) = (file.to_str().expect("a path of text"), copy.to_str().expect("a path of text"));
    let rows: String = (0..2500).map(|number| format!("{number:04},\"{number}, \\x00\"\n")).collect();
    std::fs::write(file, format!("key,value\n{rows}")).expect("write the file");
    assert!(tinykv(&["import", file], "").0);
    let (is_ok, said) = tinykv(&["export", copy, "--to", "a"], "");
    assert!(is_ok && said.contains("2500 pairs"), "{said}");
    let lines = std::fs::read_to_string(copy).expect("the copy is there");
    assert_eq!(lines.lines().nth(7), Some("{\"key\":\"0007\",\"value\":\"7, \\\\x00\"}"));
    // A file that is wrong in the middle is refused with the line.
    std::fs::write(file, format!("key,value\n{rows}{rows}only a key\n")).expect("write the file");
    let (is_ok, said) = tinykv(&["import", file], "");
    assert!(!is_ok && said.contains("line 5002"), "{said}");
}

fn number(value: Option<&Bytes>) -> i64 {
    value.map_or(100, |value| std::str::from_utf8(value).expect("text").parse().expect("a number"))
}

async fn transfer(txn: &mut Transaction, from: usize, to: usize) -> Result<(), CallError> {
    let accounts = [key(from), key(to)];
    let held: BTreeMap<Bytes, Bytes> = txn.lock(accounts.clone()).await?;
    for (account, change) in accounts.into_iter().zip([-1, 1]) {
        let balance = number(held.get(&account)) + change;
        txn.put(account, balance.to_string()).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn no_call_fails_while_regions_split_leaders_move_and_stores_die() {
    const ACCOUNTS: usize = 51;
    let mut cluster = Cluster::start().await;
    let client = connect_with_defaults(&cluster).await;
    let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let workers: Vec<_> = (0..4)
        .map(|worker| {
            let (raw, transactions) = (client.raw(), client.transactions());
            let (stop, done) = (stop.clone(), done.clone());
            tokio::spawn(async move {
                for round in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let own = format!("{:04}/{worker}", round % ACCOUNTS);
                    raw.put(own.clone(), round.to_string()).await.expect("put");
                    assert_eq!(raw.get(own).await.expect("get"), Some(round.to_string().into()));
                    let mode = if worker % 2 == 0 { Mode::PESSIMISTIC } else { Mode::OPTIMISTIC };
                    let (from, to) = (round % ACCOUNTS, (round + 1 + worker) % ACCOUNTS);
                    if from != to {
                        let moved = transactions.transact(mode, |txn| Box::pin(transfer(txn, from, to))).await;
                        // A store that dies may take the answer along.
                        assert!(matches!(moved, Ok(()) | Err(CallError::Undetermined(_))), "{moved:?}");
                    }
                    done.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    let goes_on = async |what: &str| {
        let goal = done.load(Ordering::Relaxed) + 20;
        wait_until(what, TIMEOUT, || async {
            assert!(workers.iter().all(|worker| !worker.is_finished()), "a worker has met an error: see above");
            let now = done.load(Ordering::Relaxed);
            if now >= goal { Ok(()) } else { Err(format!("{} rounds are missing", goal - now)) }
        })
        .await;
    };
    goes_on("the workers to begin").await;
    for step in 1..ACCOUNTS {
        // Each account gets a region, in no order.
        let account = format!("{:04}", step * 31 % ACCOUNTS);
        run(&cluster, &["region", "split", "--txn", &account]);
        let Located { region, leader, .. } = cluster.locate(account.as_bytes()).await;
        let next = region.peers.iter().find(|peer| **peer != leader).expect("a follower");
        run(&cluster, &["region", "transfer-leader", &region.id.to_string(), &next.store_id.to_string()]);
        goes_on("rounds after a split and a new leader").await;
        if step % 10 == 0 {
            let victim = step / 10 % cluster.store_count();
            cluster.kill_store(victim);
            goes_on("rounds without a store").await;
            cluster.start_store(victim);
            cluster.wait_serving(TIMEOUT).await;
        }
    }
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await.expect("no worker meets an error");
    }
    let accounts = client.transactions().snapshot().await.expect("snapshot").batch_get((0..ACCOUNTS).map(key)).await;
    let accounts = accounts.expect("batch get");
    assert_eq!((0..ACCOUNTS).map(|account| number(accounts.get(&key(account)))).sum::<i64>(), 100 * ACCOUNTS as i64);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn transactions_on_a_hot_key_lose_no_update_and_write_no_rollback() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let (client, attempts) = (cluster.client().await.transactions(), AtomicU64::new(0));
    let increment = async |_| {
        let attempt = client.transact(Mode::OPTIMISTIC, |txn| {
            attempts.fetch_add(1, Ordering::Relaxed);
            Box::pin(async move {
                let count = txn.get("hot").await?.map_or(0, |value| value.len());
                txn.put("hot", "x".repeat(count + 1)).await
            })
        });
        attempt.await
    };
    increment(0).await.expect("commit");
    futures_util::future::try_join_all((1..20).map(increment)).await.expect("commit");
    let value = client.snapshot().await.expect("snapshot").get("hot").await.expect("get");
    assert_eq!(value.map(|value| value.len()), Some(20));
    assert!(attempts.load(Ordering::Relaxed) > 20, "the transactions have not conflicted");
    let leader = cluster.number_of(&cluster.locate(b"hot").await.address);
    let rollbacks = cluster.metric(leader, "tinykv_command_duration_seconds_count{command=\"KvBatchRollback\"}").await;
    assert_eq!(rollbacks, Some(0.0));
}
