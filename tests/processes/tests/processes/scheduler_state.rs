//! A scheduler whose folder is older than the cluster, or gone.

use std::path::Path;

use serde_json::json;
use test_cluster::ctl::{ctl, run, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};

const KEYS: [&str; 7] = ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot", "golf"];

pub(crate) fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("make a folder");
    for entry in std::fs::read_dir(from).expect("list a folder") {
        let path = entry.expect("list a folder").path();
        let target = to.join(path.file_name().expect("a name"));
        match path.is_dir() {
            true => copy_folder(&path, &target),
            false => drop(std::fs::copy(&path, target).expect("copy a file")),
        }
    }
}

async fn write_all(cluster: &Cluster) {
    let client = cluster.raw_client().await;
    for key in KEYS {
        client.put(key.to_owned(), key.to_uppercase()).await.expect("put");
    }
}

async fn read_all(cluster: &Cluster) {
    let client = cluster.raw_client().await;
    for key in KEYS {
        let value = client.get(key.to_owned()).await.expect("get");
        assert_eq!(value, Some(key.to_uppercase().into_bytes()), "{key}");
    }
}

/// Waits until the scheduler knows that many regions, without a hole between them, each with a leader, and no id twice.
async fn wait_regions(cluster: &Cluster, count: usize) {
    wait_until("all regions to be known and led", TIMEOUT, || async {
        let regions = cluster.regions().await;
        let touch = regions.windows(2).all(|pair| pair[0].0.end_key == pair[1].0.start_key);
        let led = regions.iter().all(|(_, leader)| leader.is_some_and(|leader| leader.id != 0));
        if touch && led && regions.len() == count { Ok(()) } else { Err(format!("{regions:?}")) }
    })
    .await;
    let regions = cluster.regions().await;
    let mut ids: Vec<u64> = regions.iter().flat_map(|(region, _)| region.peers.iter().map(|peer| peer.id)).collect();
    ids.extend(regions.iter().map(|(region, _)| region.id));
    let all = ids.len();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), all, "ids were given out twice: {regions:?}");
}

async fn restart_stores(cluster: &mut Cluster) {
    for store in 0..cluster.store_count() {
        if cluster.is_started(store) {
            assert!(cluster.stop_store(store).await.success());
        }
    }
    for store in 0..cluster.store_count() {
        cluster.start_store(store);
    }
    cluster.wait_serving(TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_scheduler_that_was_set_back_gives_no_id_twice() {
    let mut cluster = Cluster::start().await;
    write_all(&cluster).await;
    let (folder, backup) = (cluster.folder().join("scheduler"), cluster.folder().join("backup"));
    assert!(cluster.stop_scheduler().await.success());
    copy_folder(&folder, &backup);
    cluster.start_scheduler().await;
    for key in ["bravo", "charlie"] {
        run(&cluster, &["region", "split", key]);
    }
    wait_regions(&cluster, 4).await;

    assert!(cluster.stop_scheduler().await.success());
    std::fs::remove_dir_all(&folder).expect("remove the scheduler's folder");
    copy_folder(&backup, &folder);
    cluster.start_scheduler().await;
    for key in ["echo", "golf"] {
        run(&cluster, &["region", "split", key]);
    }
    wait_regions(&cluster, 6).await;
    read_all(&cluster).await;
    restart_stores(&mut cluster).await;
    wait_regions(&cluster, 6).await;
    read_all(&cluster).await;
    for store in 0..cluster.store_count() {
        let data = cluster.data_dir(store).display().to_string();
        assert_eq!(
            run_json(&cluster, &["aside", "list", "--data", &data]),
            json!([]),
            "no data was left without a region"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_scheduler_that_was_set_back_gives_no_old_timestamp() {
    let store_config = "[raftstore]\nstore-heartbeat = \"500ms\"\n";
    let mut cluster = Cluster::start_with(Options::default().store_config(store_config)).await;
    run(&cluster, &["txn", "put", "k", "first"]);
    let (folder, backup) = (cluster.folder().join("scheduler"), cluster.folder().join("backup"));
    assert!(cluster.stop_scheduler().await.success());
    std::fs::rename(&folder, &backup).expect("keep the scheduler's folder");
    // The next one is an hour ahead.
    let target = folder.display().to_string();
    let recover = ["scheduler", "recover", "--data-dir", &target, "--timestamp-margin", "3600"];
    let stores: Vec<&str> = (0..cluster.store_count()).map(|store| cluster.status_addr(store)).collect();
    run(&cluster, &[&recover[..], &stores].concat());
    cluster.start_scheduler().await;
    run(&cluster, &["txn", "put", "k", "second"]);

    for (restarts, before, next) in [(false, "second", "third"), (true, "third", "fourth")] {
        assert!(cluster.stop_scheduler().await.success());
        std::fs::remove_dir_all(&folder).expect("remove the scheduler's folder");
        copy_folder(&backup, &folder);
        if restarts {
            for store in 0..cluster.store_count() {
                cluster.kill_store(store);
            }
        }
        cluster.start_scheduler().await;
        for store in (0..cluster.store_count()).filter(|_| restarts) {
            cluster.start_store(store);
        }
        assert_eq!(run(&cluster, &["txn", "get", "k"]), format!("{before}\n"));
        let written = run(&cluster, &["txn", "put", "k", next]).trim().parse().expect("a timestamp");
        assert_eq!(run(&cluster, &["txn", "get", "k"]), format!("{next}\n"));
        // From its next report on, a store remembers the newest timestamp also after a crash.
        wait_until("the stores to note the timestamp", TIMEOUT, || async {
            let noted =
                (0..cluster.store_count()).filter(|store| newest_timestamp(&cluster, *store) >= written).count();
            if noted > 0 { Ok(()) } else { Err(format!("no store has noted {written}")) }
        })
        .await;
    }
}

fn newest_timestamp(cluster: &Cluster, store: usize) -> u64 {
    let starts = std::fs::read_to_string(cluster.data_dir(store).join("STARTS")).expect("the starts of the store");
    let last = starts.lines().last().and_then(|line| line.split(' ').nth(1));
    last.expect("a timestamp").parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_scheduler_is_recovered_from_running_and_stopped_stores() {
    let mut cluster = Cluster::start().await;
    write_all(&cluster).await;
    run(&cluster, &["region", "split", "delta"]);
    wait_regions(&cluster, 3).await;
    let before = cluster.raw_client().await;
    let folder = cluster.folder().join("scheduler");

    // Two that lead would give out the same ids.
    let early = cluster.folder().join("early").display().to_string();
    let refused = ctl(&cluster, &["scheduler", "recover", "--data-dir", &early, cluster.status_addr(0)]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("tinykv-scheduler --join"), "{refused:?}");

    // Once from stores that run, once from stores that are stopped, once from some of either.
    for running in [3, 0, 2] {
        cluster.kill_scheduler();
        std::fs::remove_dir_all(&folder).expect("remove the scheduler's folder");
        for store in running..cluster.store_count() {
            assert!(cluster.stop_store(store).await.success());
        }
        let place = |store: usize| match store < running {
            true => cluster.status_addr(store).to_owned(),
            false => cluster.data_dir(store).display().to_string(),
        };
        let stores: Vec<String> = (0..cluster.store_count()).map(place).collect();
        let target = folder.display().to_string();
        let mut arguments = vec!["scheduler", "recover", "--data-dir", &target];
        arguments.extend(stores.iter().map(String::as_str));
        let told = run(&cluster, &arguments);
        assert!(told.contains("ids up to"), "{told}");
        let again = ctl(&cluster, &arguments);
        assert!(String::from_utf8_lossy(&again.stderr).contains("use an empty directory"), "{again:?}");

        cluster.start_scheduler().await;
        for store in running..cluster.store_count() {
            cluster.start_store(store);
        }
        cluster.wait_serving(TIMEOUT).await;
        read_all(&cluster).await;
        run(&cluster, &["region", "split", ["echo", "", "bravo", "charlie"][running]]);
    }
    wait_regions(&cluster, 6).await;
    restart_stores(&mut cluster).await;
    read_all(&cluster).await;
    assert_eq!(before.get("golf".to_owned()).await.expect("an old client goes on"), Some(b"GOLF".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg(not(without_compat))]
#[expect(deprecated, reason = "the released function must keep working")]
async fn the_library_recovers_a_scheduler_without_linking_it() {
    let mut cluster = Cluster::start().await;
    write_all(&cluster).await;
    cluster.kill_scheduler();
    let folder = cluster.folder().join("scheduler");
    let stores: Vec<String> = (0..cluster.store_count()).map(|store| cluster.status_addr(store).to_owned()).collect();
    let recover = || server::ctl::recover_scheduler(&folder, &stores, std::time::Duration::from_secs(1), false);

    let refusal = recover().await.expect_err("the directory is not empty").to_string();
    assert!(refusal.contains("use an empty directory"), "{refusal}");
    std::fs::remove_dir_all(&folder).expect("remove the scheduler's directory");
    recover().await.expect("recover into an empty directory");

    cluster.start_scheduler().await;
    cluster.wait_serving(TIMEOUT).await;
    read_all(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_recovery_from_one_running_store_keeps_the_safe_point() {
    let store_config = "[gc]\nlife-time = 0\ninterval = \"100ms\"\n";
    let mut cluster = Cluster::start_with(Options::default().store_config(store_config)).await;
    let safe_point = async |cluster: &Cluster| {
        let state = cluster.client().await.maintenance().gc_state().await.expect("the GC state");
        (state.gc_safe_point, state.txn_safe_point)
    };
    run(&cluster, &["gc", "run", "--keep", "0s"]);
    let before = safe_point(&cluster).await;
    wait_until("the store to save the safe point", TIMEOUT, || async {
        let page = test_cluster::status::http_get(cluster.status_addr(0), "/status").await?;
        let page: serde_json::Value = serde_json::from_str(&page).expect("JSON");
        let bytes = storage::hex::unhex(page["gc_state"].as_str().unwrap_or("")).expect("hexadecimal");
        let saved: proto::recoverypb::GcState = prost::Message::decode(&bytes[..]).expect("a GC state");
        if saved.is_complete && !saved.safe_points.is_empty() { Ok(()) } else { Err(format!("{saved:?}")) }
    })
    .await;

    cluster.kill_scheduler();
    let folder = cluster.folder().join("scheduler");
    std::fs::remove_dir_all(&folder).expect("remove the scheduler's directory");
    run(&cluster, &["scheduler", "recover", "--data-dir", &folder.display().to_string(), cluster.status_addr(0)]);
    // A running store would republish the safe point.
    (0..cluster.store_count()).for_each(|store| cluster.kill_store(store));
    cluster.start_scheduler().await;
    assert_eq!(safe_point(&cluster).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_store_of_format_4_rebuilds_the_gc_state() {
    const ARCHIVE: &str = "../released/format-4/data.tar.xz";
    const SAFE_POINT: u64 = 471_444_448_717_570_048;
    let mut cluster = Cluster::prepare(Options::default());
    let mut tar = std::process::Command::new("tar");
    tar.args(["--strip-components=1", "--no-same-owner", "-xJf", ARCHIVE, "-C"]).arg(cluster.folder());
    assert!(tar.status().expect("run tar").success(), "cannot unpack {ARCHIVE}");
    let [directory, store] = ["scheduler", "store-0"].map(|name| cluster.folder().join(name).display().to_string());
    run(&cluster, &["scheduler", "recover", "--data-dir", &directory, &store]);
    cluster.start_scheduler().await;
    let state = cluster.client().await.maintenance().gc_state().await.expect("the GC state");
    assert_eq!([state.gc_safe_point, state.txn_safe_point], [SAFE_POINT; 2]);
    assert_eq!(Vec::from_iter(state.gc_barriers.into_iter().map(|barrier| barrier.barrier_id)), ["job"]);
}
