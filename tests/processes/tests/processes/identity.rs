//! Which process is which store: copies of a data folder, stores that move, and folders that were emptied.

use test_cluster::ctl::{ctl, run};
use test_cluster::process::{Process, server_binary};
use test_cluster::status::{http_get, positions};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, ports};

use crate::bad_start::{folder, run_to_end};
use crate::change_feed::Replica;
use crate::scheduler_state::copy_folder;
use crate::splits::remove_stopped;

fn options() -> Options {
    let store_config = "[raftstore]\nstore-heartbeat = \"300ms\"\nregion-heartbeat = \"1s\"\n";
    Options::default().store_config(store_config)
}

fn single() -> Options {
    options().stores(1).scheduler_args(vec!["--max-replicas=1".to_owned()])
}

/// The command line of a store with other ports and another folder.
fn elsewhere(cluster: &Cluster, store: usize, data: &std::path::Path) -> (Vec<String>, String) {
    let (own_data, status) = (cluster.data_dir(store).display().to_string(), ports::free_address());
    let replace = |arg: String| match arg.as_str() {
        old if old == cluster.store_addr(store) => ports::free_address(),
        old if old == cluster.status_addr(store) => status.clone(),
        old if old == own_data => data.display().to_string(),
        _ => arg,
    };
    (cluster.store_args(store).into_iter().map(replace).collect(), status)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_copy_of_a_data_folder_is_refused_while_the_store_runs() {
    let mut cluster = Cluster::start_with(options()).await;
    let client = cluster.raw_client().await;
    client.put("k".to_owned(), "1".to_owned()).await.expect("put");
    let tmp = folder();
    let copy = tmp.path().join("copy");
    assert!(cluster.stop_store(1).await.success());
    copy_folder(cluster.data_dir(1), &copy);
    cluster.start_store(1);
    // Of two that start at the same moment either may be the store. It has a status page once it is registered.
    let own_status = cluster.status_addr(1).to_owned();
    wait_until("the store to be registered again", TIMEOUT, || positions(&own_status)).await;
    let (args, status) = elsewhere(&cluster, 1, &copy);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    run_to_end(server_binary(), &args, &tmp).await.assert(1, &["runs at", cluster.store_addr(1), "copy"]);

    // A crash and a new start at the same place are no copy, with and without a scheduler.
    cluster.kill_store(1);
    cluster.start_store(1);
    cluster.wait_serving(TIMEOUT).await;
    cluster.kill_scheduler();
    cluster.kill_store(1);
    cluster.start_store(1);
    wait_until("the store to start without a scheduler", TIMEOUT, || positions(&own_status)).await;

    // A copy that starts meanwhile is found out when the scheduler is back.
    let owned: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
    let log = tmp.path().join("copy.log");
    let mut second = Process::spawn("a copy", &server_binary(), &owned, &log);
    wait_until("the copy to start without a scheduler", TIMEOUT, || http_get(&status, "/status")).await;
    cluster.start_scheduler().await;
    let ended = second.wait_end(TIMEOUT).await;
    let output = std::fs::read_to_string(&log).expect("read the log");
    assert!(ended.code() == Some(1) && output.contains("runs at"), "{ended}: {output}");
    cluster.wait_serving(TIMEOUT).await;
    cluster.assert_running();

    // A store that has stopped may move, but not back in time: the copy lacks what the store has acknowledged since.
    assert!(cluster.stop_store(1).await.success());
    run_to_end(server_binary(), &args, &tmp).await.assert(1, &["missing from this copy", "tinykv-ctl store remove"]);
    std::fs::remove_dir_all(&copy).expect("remove the old copy");
    copy_folder(cluster.data_dir(1), &copy);
    let mut moved = Process::spawn("a store that moved", &server_binary(), &owned, &log);
    wait_until("the store to serve elsewhere", TIMEOUT, || http_get(&status, "/status")).await;
    assert!(run(&cluster, &["store", "list"]).contains(&status), "it is registered at its new place");
    assert!(moved.terminate(TIMEOUT).await.success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_folder_from_a_backup_is_refused_as_the_store_has_run_since() {
    let mut cluster = Cluster::start_with(options()).await;
    let client = cluster.raw_client().await;
    let tmp = folder();
    let backup = tmp.path().join("backup");
    assert!(cluster.stop_store(1).await.success());
    copy_folder(cluster.data_dir(1), &backup);
    cluster.start_store(1);
    cluster.wait_serving(TIMEOUT).await;
    // Only the first store and another one have this.
    assert!(cluster.stop_store(2).await.success());
    client.put("k".to_owned(), "1".to_owned()).await.expect("put");
    assert!(cluster.stop_store(1).await.success());
    let newest = tmp.path().join("newest");
    std::fs::rename(cluster.data_dir(1), &newest).expect("move the folder away");
    copy_folder(&backup, cluster.data_dir(1));
    let args = cluster.store_args(1);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    run_to_end(server_binary(), &args, &tmp).await.assert(1, &["missing from this copy", "newest data directory"]);
    let notes = |folder: &std::path::Path| std::fs::remove_file(folder.join("STARTS")).expect("remove the notes");
    notes(cluster.data_dir(1));
    run_to_end(server_binary(), &args, &tmp).await.assert(1, &["missing from this copy", "newest data directory"]);

    // The newest one goes on without them.
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("remove the old copy");
    std::fs::rename(&newest, cluster.data_dir(1)).expect("put the folder back");
    notes(cluster.data_dir(1));
    cluster.start_store(1);
    cluster.start_store(2);
    cluster.wait_serving(TIMEOUT).await;
    assert_eq!(client.get("k".to_owned()).await.expect("get"), Some(b"1".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_with_an_emptied_folder_joins_as_a_new_one() {
    let mut cluster = Cluster::start_with(options()).await;
    let client = cluster.raw_client().await;
    client.put("k".to_owned(), "1".to_owned()).await.expect("put");
    let body = http_get(cluster.status_addr(2), "/status").await.expect("a status");
    let status: serde_json::Value = serde_json::from_str(&body).expect("a status");
    let lost = status["store_id"].to_string();
    let running = ctl(&cluster, &["store", "remove", &lost, "--force"]);
    assert!(String::from_utf8_lossy(&running.stderr).contains("stop it"), "{running:?}");
    assert!(cluster.stop_store(2).await.success());
    std::fs::remove_dir_all(cluster.data_dir(2)).expect("empty the folder");

    let args = cluster.store_args(2);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let command = format!("tinykv-ctl store remove {lost}");
    run_to_end(server_binary(), &args, &folder()).await.assert(1, &[&command]);
    let refused = ctl(&cluster, &["store", "remove", &lost]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--force"), "{refused:?}");
    let removed = remove_stopped(&cluster, &lost, &["--force"]).await;
    assert!(removed.status.success(), "{removed:?}");
    cluster.start_store(2);
    let listed = wait_until("the new store to join", TIMEOUT, || async {
        let listed = run(&cluster, &["store", "list"]);
        if listed.contains(cluster.store_addr(2)) { Ok(listed) } else { Err(listed) }
    })
    .await;
    let new = listed.lines().find(|line| line.contains(cluster.store_addr(2))).expect("the line of the new store");
    let new = new.split_whitespace().next().expect("its id");
    for (region, _) in cluster.regions().await {
        run(&cluster, &["region", "move-peer", &region.id.to_string(), &lost, new]);
    }
    assert!(
        cluster.regions().await.iter().all(|(region, _)| region.peers.iter().all(|p| p.store_id.to_string() != lost))
    );
    cluster.wait_serving(TIMEOUT).await;
    assert_eq!(client.get("k".to_owned()).await.expect("get"), Some(b"1".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_whose_logs_were_emptied_does_not_start() {
    let mut cluster = Cluster::start_with(options()).await;
    // With its second start it has an identity elsewhere than in the logs.
    assert!(cluster.stop_store(1).await.success());
    cluster.start_store(1);
    cluster.wait_serving(TIMEOUT).await;
    cluster.raw_client().await.put("k".to_owned(), "1".to_owned()).await.expect("put");
    cluster.kill_store(1);
    for engine in ["kv", "raft"] {
        let files = std::fs::read_dir(cluster.data_dir(1).join(engine)).expect("an engine").flatten();
        let logs = files.map(|file| file.path()).filter(|path| path.extension().is_some_and(|ending| ending == "log"));
        logs.for_each(|log| std::fs::write(log, "").expect("empty a log"));
    }
    let args = cluster.store_args(1);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let remedy = ["tinykv-ctl store remove", "start with an empty directory"];
    run_to_end(server_binary(), &args, &folder()).await.assert(1, &remedy);
}

/// Somebody restores what looks like the data, and leaves the rest of the folder as it is.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn engines_that_are_older_than_their_folder_are_refused() {
    let mut cluster = Cluster::start_with(options()).await;
    let client = cluster.raw_client().await;
    let tmp = folder();
    assert!(cluster.stop_store(0).await.success());
    for engine in ["kv", "raft"] {
        copy_folder(&cluster.data_dir(0).join(engine), &tmp.path().join(engine));
    }
    cluster.start_store(0);
    cluster.wait_serving(TIMEOUT).await;
    // The third store will not know of it.
    assert!(cluster.stop_store(2).await.success());
    client.put("k".to_owned(), "1".to_owned()).await.expect("put");
    cluster.kill_store(0);
    cluster.kill_store(1);
    for engine in ["kv", "raft"] {
        let own = cluster.data_dir(0).join(engine);
        std::fs::rename(&own, tmp.path().join(format!("newest-{engine}"))).expect("keep the newest");
        copy_folder(&tmp.path().join(engine), &own);
    }
    let args = cluster.store_args(0);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    run_to_end(server_binary(), &args, &tmp).await.assert(1, &["older than its STARTS file", "newest data directory"]);

    // With its newest data it goes on, and with only the log of before, too: that is replaced from the others.
    for engine in ["kv", "raft"] {
        let own = cluster.data_dir(0).join(engine);
        std::fs::remove_dir_all(&own).expect("remove what is old");
        std::fs::rename(tmp.path().join(format!("newest-{engine}")), &own).expect("put the newest back");
    }
    (0..3).for_each(|store| cluster.start_store(store));
    cluster.wait_serving(TIMEOUT).await;
    assert_eq!(client.get("k".to_owned()).await.expect("get"), Some(b"1".to_vec()));
    cluster.wait_equal_applied(TIMEOUT).await;
    cluster.kill_store(0);
    std::fs::remove_dir_all(cluster.data_dir(0).join("raft")).expect("remove the log");
    copy_folder(&tmp.path().join("raft"), &cluster.data_dir(0).join("raft"));
    cluster.start_store(0);
    wait_until("the log to be renewed", TIMEOUT, || {
        let log = cluster.store_log(0);
        std::future::ready(if log.contains("the Raft log is corrupted, starting a new log") {
            Ok(())
        } else {
            Err(log)
        })
    })
    .await;
    assert_eq!(client.get("k".to_owned()).await.expect("get"), Some(b"1".to_vec()));
}

/// The number that the store's folder has for its present start. It grows with each report to the scheduler.
fn step(cluster: &Cluster, store: usize) -> u64 {
    let starts = std::fs::read_to_string(cluster.data_dir(store).join("STARTS")).expect("the starts of the store");
    let last = starts.lines().last().and_then(|line| line.split(' ').next());
    last.expect("a start").parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_copy_that_was_made_while_the_store_ran_is_refused_after_a_crash() {
    let mut cluster = Cluster::start_with(options()).await;
    let client = cluster.raw_client().await;
    let tmp = folder();
    let copy = tmp.path().join("copy");
    copy_folder(cluster.data_dir(1), &copy);
    let copied = step(&cluster, 1);
    // Only the first store and this one have what follows. The third one would elect the copy.
    assert!(cluster.stop_store(2).await.success());
    client.put("k".to_owned(), "1".to_owned()).await.expect("put");
    wait_until("the store to report twice", TIMEOUT, || {
        let now = step(&cluster, 1);
        std::future::ready(if now > copied + 2 { Ok(()) } else { Err(format!("{copied}, now {now}")) })
    })
    .await;
    cluster.kill_store(1);
    cluster.kill_store(0);
    let newest = tmp.path().join("newest");
    std::fs::rename(cluster.data_dir(1), &newest).expect("move the folder away");
    copy_folder(&copy, cluster.data_dir(1));
    let args = cluster.store_args(1);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    run_to_end(server_binary(), &args, &tmp).await.assert(1, &["missing from this copy", "newest data directory"]);

    std::fs::remove_dir_all(cluster.data_dir(1)).expect("remove the old copy");
    std::fs::rename(&newest, cluster.data_dir(1)).expect("put the folder back");
    (0..3).for_each(|store| cluster.start_store(store));
    cluster.wait_serving(TIMEOUT).await;
    assert_eq!(client.get("k".to_owned()).await.expect("get"), Some(b"1".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_whose_directory_is_replaced_by_a_copy_exits() {
    let mut cluster = Cluster::start_with(options()).await;
    let [directory, copy, away] = ["", "copy", "away"].map(|name| cluster.data_dir(1).with_extension(name));
    std::fs::create_dir(&copy).expect("create a directory");
    std::fs::copy(directory.join("STARTS"), copy.join("STARTS")).expect("copy the record of starts");
    std::fs::rename(&directory, away).expect("move the directory away");
    std::fs::rename(copy, &directory).expect("put the copy in its place");
    assert_eq!(cluster.wait_store_end(1).await.code(), Some(1));
    assert!(cluster.store_log(1).contains("was removed or replaced while store"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_whose_folder_is_taken_away_says_so_and_ends() {
    let mut cluster = Cluster::start_with(options()).await;
    let client = cluster.raw_client().await;
    client.put("k".to_owned(), "1".to_owned()).await.expect("put");
    let away = cluster.data_dir(1).with_extension("away");
    std::fs::rename(cluster.data_dir(1), &away).expect("move the folder away");
    assert_eq!(cluster.wait_store_end(1).await.code(), Some(1));
    let log = cluster.store_log(1);
    assert!(log.contains("was removed or replaced while store") && log.contains("--force"), "{log}");
    // Others lead by now, and nothing was lost.
    client.put("k".to_owned(), "2".to_owned()).await.expect("put");

    let _left = std::fs::remove_dir_all(cluster.data_dir(1));
    std::fs::rename(&away, cluster.data_dir(1)).expect("put the folder back");
    cluster.start_store(1);
    cluster.wait_serving(TIMEOUT).await;
    assert_eq!(client.get("k".to_owned()).await.expect("get"), Some(b"2".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_feed_follows_a_store_whose_old_address_another_cluster_has_taken() {
    let mut cluster = Cluster::start_with(single()).await;
    assert!(cluster.stop_store(0).await.success());
    let mut foreign = Cluster::prepare(single());
    foreign.take_addresses(0, &cluster, 0);
    foreign.start_scheduler().await;
    foreign.start_store(0);
    foreign.wait_serving(TIMEOUT).await;

    let mut replica = Replica::new(&cluster.client().await).await;
    let (args, status) = elsewhere(&cluster, 0, cluster.data_dir(0));
    let _moved = Process::spawn("a store that moved", &server_binary(), &args, &cluster.folder().join("moved.log"));
    wait_until("the store to serve elsewhere", TIMEOUT, || http_get(&status, "/status")).await;
    run(&cluster, &["txn", "put", "key", "value"]);
    replica.catch_up().await;
    assert_eq!(replica.data, [("key".into(), "value".into())].into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_feed_ends_when_its_cluster_is_replaced() {
    let mut cluster = Cluster::start_with(single()).await;
    let client = cluster.client().await;
    let mut feed = client.changes(.., client.transactions().snapshot().await.expect("snapshot").ts(), false);
    feed.next().await.expect("the feed runs");
    cluster.kill_scheduler();
    cluster.kill_store(0);
    std::fs::remove_dir_all(cluster.scheduler_dir(0)).expect("wipe the scheduler");
    std::fs::remove_dir_all(cluster.data_dir(0)).expect("wipe the store");
    cluster.start_scheduler().await;
    cluster.start_store(0);
    let end = async {
        loop {
            if let Err(error) = feed.next().await {
                return error.to_string();
            }
        }
    };
    let error = tokio::time::timeout(TIMEOUT, end).await.expect("the feed ends");
    assert!(error.contains(&client.scheduler().cluster_id().to_string()), "{error}");
}

/// The scheduler frees the id of the stopped store at once, but the address of the crashed one only after 30 s.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn two_stores_start_with_each_others_address() {
    let mut cluster = Cluster::start_with(options()).await;
    assert!(cluster.stop_store(1).await.success());
    cluster.kill_store(2);
    let tmp = folder();
    let _running = [(1, 2), (2, 1)].map(|(store, other)| {
        let swap =
            |arg: String| if arg == cluster.store_addr(store) { cluster.store_addr(other).to_owned() } else { arg };
        let args = Vec::from_iter(cluster.store_args(store).into_iter().map(swap));
        Process::spawn("a store that moved", &server_binary(), &args, &tmp.path().join(format!("{store}.log")))
    });
    for store in [1, 2] {
        let timeout = TIMEOUT + std::time::Duration::from_secs(30);
        wait_until("the store to be ready", timeout, || http_get(cluster.status_addr(store), "/ready")).await;
    }
    cluster.wait_serving(TIMEOUT).await;
}
