//! Scheduled backups: their choice of full or incremental, and their pruning.

use super::encryption::{new_key, with_key};
use super::job::{DAY, Job};
use super::*;

#[tokio::test]
async fn chains_are_started_and_deleted_whole() {
    let mut job = Job::new(4, 3);
    assert_eq!(job.run(8).await, [(1, 1), (2, 2), (3, 3), (1, 4), (2, 5), (3, 6), (1, 4), (2, 5)]);
    assert!(!job.has("chain-000001"));
    assert_eq!(job.restorable().await, 5);
    assert_eq!(verify(&job.destination, None, &small()).await.unwrap().len(), 5);
    assert_eq!(restored(&job.destination).await.data(), job.source.data());
    let now = job.source.state().now;
    assert_eq!(job.source.state().records, [("scheduled/cluster".to_owned(), now)].into());
    assert_eq!(Job::new(1, 1).run(3).await, [(1, 1); 3]);
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_failure_at_any_write_loses_no_kept_backup_and_the_next_night_is_fresh() {
    let mut failed_prunings = 0;
    for (earlier_nights, writes) in [3, 4].into_iter().flat_map(|nights| (0..70).map(move |writes| (nights, writes))) {
        let mut job = Job::new(3, 2);
        job.run(earlier_nights).await;
        job.files.state().writes_left = Some(writes);
        failed_prunings += usize::from(job.night().await.is_ok_and(|night| night.pruned.is_err()));
        assert!(job.restorable().await >= 3, "after {writes} writes");
        assert_eq!(&restored(&job.destination).await.data(), job.nights.last().unwrap());
        assert!(job.source.state().holds.is_empty());

        job.files.state().writes_left = None;
        job.run(2).await;
        assert!(job.restorable().await >= 3 && !job.has("chain-000001"), "after {writes} writes");
    }
    assert!(failed_prunings > 10);
}

#[tokio::test]
async fn a_damaged_chain_is_replaced_and_displaces_no_good_one() {
    for damage in ["chain-000002/000001", "chain-000002/000002"] {
        let mut job = Job::new(3, 3);
        job.run(5).await;
        job.lose_a_data_file(damage);
        assert_eq!(job.run(2).await, [(1, 4), (2, 5)]);
        assert!(job.has("chain-000001"));
        assert_fails(verify(&job.destination, None, &small()).await, "chain-000002");
        assert_eq!(job.run(1).await, [(3, 3)]);
        assert_eq!(job.restorable().await, 3);
    }
    let mut job = Job::new(9, 3);
    job.run(2).await;
    job.lose_a_data_file("chain-000001/000001");
    assert_eq!(job.run(2).await, [(1, 1), (2, 2)], "later runs do not count it either");

    let mut job = Job::new(3, 3);
    job.run(2).await;
    job.files.state().files.insert("chain-000001/000001/manifest.json".to_owned(), "{".into());
    assert_eq!(job.run(1).await, [(1, 1)]);
}

#[tokio::test]
async fn a_file_that_the_destination_garbles_leaves_no_backup() {
    let mut job = Job::new(1, 1);
    job.run(1).await;
    job.files.state().garbles_data = true;
    assert_fails(job.night().await, "is truncated");
    assert_eq!(job.restorable().await, 1);
    assert_eq!(job.source.state().records["scheduled/cluster"], memory_cluster::START + DAY);
}

#[tokio::test]
async fn another_cluster_scope_or_key_changes_nothing() {
    let mut job = Job::new(1, 1);
    let plain = job.destination.clone();
    job.destination = with_key(&plain, &new_key());
    job.run(1).await;
    // The newest chain has no backup that could show whose it is.
    job.files.state().writes_left = Some(3);
    assert!(job.night().await.is_err());
    job.files.state().writes_left = None;
    let (before, narrower) = (job.files.contents(), BackupOptions { scope: Scope::ApiV1, ..full() });
    for (source, destination, options, words) in [
        (&MemoryCluster::new(5), &job.destination, full(), "another cluster"),
        (&job.source, &job.destination, narrower, "the same --keyspace"),
        (&job.source, &with_key(&plain, &new_key()), full(), "wrong key"),
        (&job.source, &plain, full(), "is encrypted"),
    ] {
        assert_fails(back_up_and_prune(source, destination, &options, job.retention).await, words);
    }
    assert_fails(back_up(&job.source, &job.destination, &incremental()).await, "--keep");
    assert_fails(verify(&job.destination, Some(1), &small()).await, "give one of them");
    assert_eq!(job.files.contents(), before);
}

#[tokio::test]
async fn only_a_series_is_extended_and_foreign_files_stay() {
    let mut job = Job::new(1, 1);
    job.files.state().files.insert("notes.txt".to_owned(), "mine".into());
    assert_fails(job.night().await, "is not empty");
    job.files.state().files.clear();
    back_up(&job.source, &job.destination, &full()).await.unwrap();
    assert_fails(job.night().await, "holds a single chain");
    job.files.state().files.clear();

    job.run(1).await;
    let foreign = ["notes.txt", "chain-000001/notes.txt", "chain-000001/000002/notes.txt"];
    job.files.state().files.extend(foreign.map(|path| (path.to_owned(), Bytes::new())));
    job.run(1).await;
    assert_eq!(job.night().await.unwrap().pruned.unwrap().deleted, ["dest/chain-000002"]);
    assert!(foreign.iter().all(|path| job.has(path)));
    assert_eq!(verify(&job.destination, None, &small()).await.unwrap().len(), 1);
    assert_eq!(job.restorable().await, 1);
}

#[tokio::test]
async fn the_files_of_failed_runs_do_not_pile_up() {
    let (mut job, mut counts) = (Job::new(1, 1), Vec::new());
    job.files.state().manifest_fails = true;
    for _ in 0..5 {
        assert_fails(job.night().await, "the disk is full");
        counts.push(job.files.contents().len());
    }
    assert_eq!(counts[1..], [2 * counts[0]; 4]);
}

#[tokio::test]
async fn a_run_that_another_overtakes_does_not_blame_the_chain() {
    struct Overtakes(MemoryFiles, std::collections::BTreeMap<String, Bytes>);
    impl Observer for Overtakes {
        fn phase(&self, name: &str, _: u64, _: Option<u64>) {
            if name == "Verifying" {
                self.0.state().files = self.1.clone();
            }
        }
    }
    let (mut job, mut options) = (Job::new(3, 3), full());
    job.run(2).await;
    options.work.observer = Arc::new(Overtakes(job.files.clone(), job.files.contents()));
    job.files.state().files.retain(|path, _| !path.starts_with("chain-000001/000002"));
    assert_fails(back_up_and_prune(&job.source, &job.destination, &options, job.retention).await, "another process");
    assert_eq!(job.restorable().await, 2);
}

#[tokio::test]
async fn a_new_key_starts_an_encrypted_chain() {
    let mut job = Job::new(2, 7);
    job.run(1).await;
    job.destination = with_key(&job.destination, &new_key());
    assert_eq!(job.run(2).await, [(1, 2), (2, 2)]);
    assert!(verify(&job.destination, None, &small()).await.unwrap().iter().all(|backup| backup.is_encrypted));
}
