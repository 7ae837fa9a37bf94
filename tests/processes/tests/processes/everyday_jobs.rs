//! Ordinary commands succeed with large values, rival writers and restarting members, or else say what has happened.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use client::Mode;
use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use test_cluster::ctl::{ctl, run, run_json};
use test_cluster::process::command;
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, Options, TIMEOUT};

use crate::command_line::{Run, tinykv};
use crate::everyday_commands::{finish, one_store, words};

const OUTAGE: Duration = Duration::from_secs(30);

fn tool(cluster: &Cluster, line: &str) -> Run {
    tinykv(cluster.scheduler_addr(), &words(line), "")
}

/// Starts `tinykv …` or `tinykv-ctl …` in the cluster's directory.
fn spawn(cluster: &Cluster, line: &str) -> Child {
    let (program, arguments) = line.split_once(' ').unwrap();
    let mut job = command(program);
    job.args(["--scheduler", cluster.scheduler_addr()]).args(words(arguments)).current_dir(cluster.folder());
    job.env("XDG_STATE_HOME", cluster.folder()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn wait(job: Child) -> Run {
    let ended = job.wait_with_output().unwrap();
    let [output, errors] = [ended.stdout, ended.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    Run { code: ended.status.code(), output, errors }
}

/// Writes the file `pairs.jsonl`, imports it as both kinds of data, and returns its keys.
fn import(cluster: &Cluster, count: usize, value: &str) -> Vec<String> {
    let keys = Vec::from_iter((0..count).map(|number| format!("k{number:03}")));
    let lines = keys.iter().map(|key| json!({"key": key, "value": value}).to_string() + "\n");
    std::fs::write(cluster.folder().join("pairs.jsonl"), String::from_iter(lines)).unwrap();
    for line in ["tinykv import pairs.jsonl", "tinykv import pairs.jsonl --raw"] {
        wait(spawn(cluster, line)).output();
    }
    keys
}

fn signal_store(cluster: &Cluster, store: usize, signal: Signal) {
    kill_process(Pid::from_raw(cluster.store_pid(store).unwrap() as i32).unwrap(), signal).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pairs_that_exceed_a_response_together_are_all_read() {
    let options = Options::default().stores(1).scheduler_args(["--max-replicas", "1"].map(str::to_owned).into());
    let cluster = Cluster::start_with(options.store_config("[storage]\nmax-response-size = \"512KiB\"\n")).await;
    let value = "v".repeat(50_000);
    let keys = import(&cluster, 100, &value);
    let mut lines = Vec::from_iter(keys.iter().map(|key| format!("{key}\t{value}\n")));
    let ascending = lines.concat();
    lines.reverse();
    for kind in ["", " --raw"] {
        assert!(tool(&cluster, &format!("scan{kind}")).output() == ascending, "scan{kind}");
        assert!(tool(&cluster, &format!("get {}{kind}", keys.join(" "))).output() == ascending, "get{kind}");
        assert!(tool(&cluster, &format!("scan --reverse{kind}")).output() == lines.concat(), "reverse{kind}");
    }
    assert_eq!(tool(&cluster, "watch --all --until now").output().lines().count(), keys.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_scan_passes_many_deleted_keys() {
    let cluster = one_store(1).await;
    let keys = import(&cluster, 999, "v");
    for kind in ["", " --raw"] {
        tool(&cluster, &format!("delete {}{kind}", keys[..998].join(" "))).output();
        assert_eq!(tool(&cluster, &format!("scan --limit 5{kind}")).output(), "k998\tv\n", "scan{kind}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blind_writes_of_one_key_all_succeed() {
    let cluster = one_store(1).await;
    let (address, script) = (cluster.scheduler_addr(), "put same x\ndelete same other\n".repeat(20));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| tinykv(address, &["shell"], &script).output());
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blind_write_succeeds_on_keys_that_are_always_locked() {
    let cluster = one_store(1).await;
    let (client, keys) = (cluster.client().await.transactions(), ["a", "b", "c"]);
    let lock_repeatedly = async |key: &'static str| {
        loop {
            client.transact(Mode::PESSIMISTIC, |txn| Box::pin(txn.put(key, "locked"))).await.unwrap();
        }
    };
    let write = async {
        wait_until("a transaction to commit", TIMEOUT, || async {
            client.snapshot().await.unwrap().get("c").await.unwrap().ok_or(String::new())
        })
        .await;
        client.write([("a".into(), Some(vec![0; 1 << 20].into()))]).await.unwrap();
        client.write(keys.map(|key| (key.into(), None))).await.unwrap();
        let many = keys.map(String::from).into_iter().chain((0..1000).map(|number| format!("d{number}")));
        client.load(many.map(|key| (key.into(), Some("loaded".into())))).await.unwrap();
        assert_eq!(client.snapshot().await.unwrap().get("d999").await.unwrap().unwrap(), "loaded");
        // Like stores of an earlier release, this does not queue the prewrite of a single key.
        client.write_checked([("a".into(), None)]).await.unwrap();
        std::fs::write(cluster.folder().join("pairs.csv"), "key,value\na,1\nb,2\nc,3\n").unwrap();
        let import = spawn(&cluster, "tinykv import pairs.csv");
        tokio::task::spawn_blocking(|| wait(import)).await.unwrap().output();
    };
    tokio::select! {
        _ = join_all(keys.repeat(4).into_iter().map(&lock_repeatedly)) => unreachable!(),
        () = write => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_blind_write_that_waits_for_one_key_releases_the_others() {
    let cluster = one_store(1).await;
    let client = cluster.client().await.transactions();
    let mut holder = client.begin(Mode::PESSIMISTIC).await.unwrap();
    holder.lock(["z"]).await.unwrap();
    let other_writer = async {
        // Long enough for the blind write to become overdue, and to lock this key.
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(8) {
            client.transact(Mode::PESSIMISTIC, |txn| Box::pin(txn.put("apple", "other"))).await.unwrap();
        }
        holder.rollback().await;
    };
    let (written, ()) =
        tokio::join!(client.load(["apple", "z"].map(|key| (key.into(), Some("last".into())))), other_writer);
    written.unwrap();
    assert_eq!(client.snapshot().await.unwrap().get("apple").await.unwrap().unwrap(), "last");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_put_of_a_key_that_stays_locked_blames_the_holder() {
    let cluster = one_store(1).await;
    let mut holder = cluster.client().await.transactions().begin(Mode::PESSIMISTIC).await.unwrap();
    holder.lock(["held"]).await.unwrap();
    let errors = tool(&cluster, "put held x").errors;
    assert!(
        errors.contains("txn lock list") && errors.contains("not applied") && !errors.contains("health"),
        "{errors}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_note_says_when_a_key_is_taken_as_raw() {
    let cluster = one_store(1).await;
    let note = |line: &str| String::from_utf8(ctl(&cluster, &words(line)).stderr).unwrap();
    assert_eq!(note("region find item:3500"), "");
    assert!(note("region split item:2500").contains("pass --txn"));
    assert_eq!(note("region split --txn item:3500"), "");
    wait_until("the scheduler to know the split", TIMEOUT, || async {
        let note = note("region find item:3500");
        if note.contains("the transactional key is in region") { Ok(()) } else { Err(note) }
    })
    .await;
    assert_eq!(note("region find --raw item:3500"), "");
    let held = run(&cluster, &["gc", "hold", "a\u{1b}[2J", "--ttl", "1m"]) + &run(&cluster, &["gc", "status"]);
    assert_eq!((held.matches(r"a\x1b[2J").count(), held.contains('\u{1b}')), (2, false), "{held}");
}

/// Waits until a process has a connection to the store.
async fn wait_for_connection(cluster: &Cluster, job: &Child) {
    let port: u16 = cluster.store_addr(0).rsplit(':').next().unwrap().parse().unwrap();
    wait_until("a job to reach the store", TIMEOUT, || async {
        let files = std::fs::read_dir(format!("/proc/{}/fd", job.id())).unwrap();
        let files = Vec::from_iter(files.filter_map(|file| file.ok()?.path().read_link().ok()));
        let is_own = |row: &Vec<&str>| files.contains(&format!("socket:[{}]", row[9]).into());
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let mut rows = table.lines().skip(1).map(|line| Vec::from_iter(line.split_whitespace())).filter(is_own);
        if rows.any(|row| row[2].ends_with(&format!(":{port:04X}"))) { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_write_in_an_outage_says_whether_it_was_applied() {
    let mut cluster = one_store(1).await;
    tool(&cluster, "put k v").output();
    let writes = ["tinykv put k v", "tinykv put --raw k v", "tinykv-ctl raw put k v"];
    let start = |cluster: &Cluster, flag: &str| writes.map(|line| spawn(cluster, &format!("{line}{flag}")));
    let mut shell = command("tinykv");
    shell.args(["--scheduler", cluster.scheduler_addr(), "--detailed-exit-code"]).stdin(Stdio::piped());
    let mut shell = shell.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut input = shell.stdin.take().unwrap();
    std::io::Write::write_all(&mut input, b"use raw\nget k\n").unwrap();
    let mut output = std::io::BufRead::lines(std::io::BufReader::new(shell.stdout.take().unwrap()));
    assert!(output.any(|line| line.unwrap() == "(nothing)"));
    signal_store(&cluster, 0, Signal::STOP);
    std::io::Write::write_all(&mut input, b"put k v\n").unwrap();
    let undetermined = wait(shell);
    assert!(undetermined.code == Some(4) && undetermined.errors.contains("may or may not"), "{}", undetermined.errors);
    cluster.kill_store(0);
    for run in start(&cluster, " --detailed-exit-code").map(wait) {
        run.assert_fails_with("the write was not applied");
        assert!(run.errors.contains("`tinykv-ctl health`") && !run.errors.contains("retries"), "{}", run.errors);
    }
    cluster.kill_scheduler();
    finish(command("tinykv").args(["--scheduler", cluster.scheduler_addr(), "get", "k"]))
        .assert_fails_with("tinykv up");
}

/// Starts every long job against a paused store, so that each is running when `outage` begins.
async fn long_jobs_outlast(outage: impl AsyncFnOnce(&mut Cluster, usize)) {
    let mut cluster = one_store(1).await;
    import(&cluster, 300, "v");
    test_cluster::ctl::create_keyspace(&cluster, "shop").await;
    wait(spawn(&cluster, "tinykv import pairs.jsonl --keyspace shop")).output();
    wait(spawn(&cluster, "tinykv backup shop --keyspace shop")).output();
    test_cluster::ctl::create_keyspace(&cluster, "copy").await;
    let before = run(&cluster, &["txn", "put", "back", "old"]);
    run(&cluster, &["region", "split", "--txn", "c"]);
    run(&cluster, &["txn", "put", "back", "new"]);
    signal_store(&cluster, 0, Signal::STOP);
    let lines = [
        "tinykv import pairs.jsonl",
        "tinykv import pairs.jsonl --raw",
        "tinykv export out.csv --prefix k",
        "tinykv export raw.csv --raw",
        "tinykv scan --count --prefix k",
        "tinykv delete --all --yes --keyspace shop",
        "tinykv watch k --all --until now",
        "tinykv backup whole --keyspace shop",
        "tinykv restore shop --keyspace shop --as copy",
        "tinykv bench A --records 100 --seconds 1 --clients 1 --txn",
        "tinykv-ctl gc run",
        "tinykv-ctl region check",
        &format!("tinykv-ctl txn flashback {} b c", before.trim()),
    ];
    let jobs = lines.map(|line| spawn(&cluster, line));
    for job in &jobs {
        wait_for_connection(&cluster, job).await;
    }
    outage(&mut cluster, 0).await;
    assert_all_succeed(lines, jobs);
    assert_eq!(tool(&cluster, "get back").output(), "old\n");
}

/// The same for the commands that wait for an operator. Each needs a new replica on the paused store.
async fn operators_outlast(outage: impl AsyncFnOnce(&mut Cluster, usize)) {
    let mut cluster = Cluster::start_with(Options::default().stores(4)).await;
    for key in ["b", "c", "d", "e"] {
        run(&cluster, &["region", "split", "--txn", key]);
    }
    let regions = wait_until("the scheduler to know the splits", TIMEOUT, || async {
        Some(cluster.regions().await).filter(|regions| regions.len() >= 5).ok_or("not yet".to_owned())
    })
    .await;
    let [added, moved, source, target] = [0, 1, 2, 3].map(|number| regions[number].0.id);
    let (stores, peers) = (run_json(&cluster, &["store", "list"]), &regions[0].0.peers);
    let spare =
        stores.as_array().unwrap().iter().find(|it| peers.iter().all(|peer| it["store"] != peer.store_id)).unwrap();
    let (from, to, paused) =
        (peers[0].store_id, &spare["store"], cluster.number_of(spare["address"].as_str().unwrap()));
    wait(spawn(&cluster, &format!("tinykv-ctl region move-peer {target} {from} {to}"))).output();
    signal_store(&cluster, paused, Signal::STOP);
    let lines = [
        &*format!("tinykv-ctl region add-peer {added} {to}"),
        &format!("tinykv-ctl region move-peer {moved} {from} {to}"),
        &format!("tinykv-ctl region merge {source} {target}"),
    ];
    let jobs = lines.map(|line| spawn(&cluster, line));
    for region in [added, moved, source] {
        let is_running = || ctl(&cluster, &["region", "operator", &region.to_string()]).status.success();
        wait_true("an operator to start", TIMEOUT, is_running).await;
    }
    outage(&mut cluster, paused).await;
    assert_all_succeed(lines, jobs);
}

fn assert_all_succeed<const N: usize>(lines: [&str; N], jobs: [Child; N]) {
    let failed = lines.into_iter().zip(jobs.map(wait)).filter(|(_, run)| run.code != Some(0));
    assert_eq!(Vec::from_iter(failed.map(|(line, run)| format!("{line}: {}{}", run.errors, run.output))), [""; 0]);
}

/// The paused store is first silent, as a machine that reboots is, and then refuses connections.
async fn without_store(cluster: &mut Cluster, paused: usize) {
    tokio::time::sleep(OUTAGE / 3).await;
    cluster.kill_store(paused);
    tokio::time::sleep(OUTAGE * 2 / 3).await;
    cluster.start_store(paused);
}

async fn without_scheduler(cluster: &mut Cluster, paused: usize) {
    cluster.kill_scheduler();
    signal_store(cluster, paused, Signal::CONT);
    tokio::time::sleep(OUTAGE).await;
    cluster.start_scheduler().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn long_jobs_outlast_the_restart_of_a_store() {
    long_jobs_outlast(without_store).await;
    operators_outlast(without_store).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn long_jobs_outlast_the_restart_of_the_scheduler() {
    long_jobs_outlast(without_scheduler).await;
    operators_outlast(without_scheduler).await;
}
