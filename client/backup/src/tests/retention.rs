//! Retention by age, and the evidence that pruning needs.

use std::time::{Duration, UNIX_EPOCH};

use super::encryption::{new_key, with_key};
use super::job::{DAY, Job};
use super::memory_cluster::START;
use super::*;

/// Night N is chain N. The first is Saturday, 16 January 2027.
fn nightly(rules: Retention) -> Job {
    let job = Job::new(1, 1);
    Job { retention: Retention { chain_length: job.retention.chain_length, ..rules }, work: Work::default(), ..job }
}

fn within(days: u64) -> Retention {
    Retention { within: Duration::from_secs(days * DAY), ..Default::default() }
}

#[tokio::test]
async fn each_rule_keeps_its_nights() {
    for (rules, nights) in [
        (within(3), vec![18, 19, 20]),
        (Retention { daily: 2, ..Default::default() }, vec![19, 20]),
        (Retention { weekly: 3, ..Default::default() }, vec![9, 16, 20]),
        (Retention { monthly: 2, ..Default::default() }, vec![16, 20]),
        (Retention { yearly: 2, hourly: 2, ..Default::default() }, vec![1, 19, 20]),
        (Retention { within_weekly: Duration::from_secs(12 * DAY), ..Default::default() }, vec![9, 16, 20]),
        (Retention { monthly: 3, ..within(2) }, vec![1, 16, 19, 20]),
    ] {
        let mut job = nightly(rules);
        job.run(20).await;
        assert_eq!(job.chains(), nights, "{rules:?}");
    }
}

#[tokio::test]
async fn a_fast_clock_deletes_no_history_and_misdates_no_later_backup() {
    let mut job = nightly(within(3));
    job.run(4).await;
    job.source.state().now += 400 * DAY;
    job.run(1).await;
    job.again().await.unwrap();
    assert_eq!(job.chains(), [2, 3, 4, 5, 6]);

    job.source.state().now -= 400 * DAY;
    job.run(3).await;
    let backup = job.night().await.unwrap().backup;
    assert_eq!(backup.time, UNIX_EPOCH + Duration::from_secs(START + 9 * DAY));
    assert_eq!(job.source.state().records["scheduled/cluster"], START + 9 * DAY);
    assert_eq!(job.chains(), [5, 6, 8, 9, 10]);
    assert!(job.files.contents()["chain-000010/000001/manifest.json"].starts_with(br#"{"format":3,"#));
}

#[tokio::test]
async fn a_pause_delays_pruning_by_six_days() {
    let mut job = nightly(within(2));
    job.run(3).await;
    job.source.state().now += 30 * DAY;
    job.run(6).await;
    assert_eq!(job.chains(), [2, 3, 4, 8, 9]);
    job.run(1).await;
    assert_eq!(job.chains(), [9, 10]);
}

#[tokio::test]
async fn retries_beside_a_protected_chain_cost_no_night() {
    let by_age = nightly(Retention { daily: 3, ..Default::default() });
    for (mut job, chains) in [(by_age, vec![1, 3, 6, 9]), (Job::new(3, 1), Vec::from_iter(1..=9))] {
        job.run(3).await;
        job.files.state().protected.insert("chain-000001".to_owned());
        for retry in 0..6 {
            let run = if retry % 3 == 0 { job.night().await } else { job.again().await };
            assert_fails(run.unwrap().pruned, "chain-000001 is write-protected");
        }
        assert_eq!((job.chains(), job.problems()), (chains, "failed dest".to_owned()));
        job.files.state().protected.clear();
        job.run(1).await;
        assert_eq!((job.chains().len(), job.problems()), (3, String::new()));
    }
    let mut job = Job::new(7, 7);
    job.run(1).await;
    job.files.state().protected.insert("chain-000001".to_owned());
    assert_eq!(job.run(1).await, [(1, 2)], "a protected chain is not extended");
}

#[tokio::test]
async fn a_chain_that_may_be_anothers_is_neither_counted_nor_deleted() {
    for doubt in
        ["another cluster", "it covers", "is encrypted", "later timestamp", "newer format", "no readable", "truncated"]
    {
        let (mut job, mut other) = (Job::new(3, 1), Job::new(1, 1));
        job.run(4).await;
        match doubt {
            "another cluster" => other.source = MemoryCluster::new(5),
            "it covers" => other.scope = Scope::ApiV1,
            "is encrypted" => other.destination = with_key(&other.destination, &new_key()),
            "later timestamp" => other.source.state().now += 99 * DAY,
            _ => {}
        }
        other.run(1).await;
        let (mut files, manifest) = (other.files_of(1), "/000001/manifest.json".to_owned());
        match doubt {
            "newer format" => files.insert(manifest, r#"{"format": 99}"#.into()),
            "truncated" => files.insert("/000002/manifest.json".to_owned(), "{".into()),
            "no readable" => files.remove(&manifest),
            _ => None,
        };
        job.replace_chain(3, &files);
        let notes = Notes::of(&mut job.work);
        job.run(1).await;
        assert_eq!(job.chains(), [2, 3, 4, 5], "{doubt}");
        job.run(3).await;
        assert_eq!((job.chains(), job.files_of(3)), (vec![3, 6, 7, 8], files), "{doubt}");
        notes.assert_has(doubt);
        assert_eq!(job.problems(), "failed dest");
    }
}

#[tokio::test]
async fn a_copy_counts_once_and_by_its_own_age() {
    let mut job = Job::new(3, 1);
    job.run(3).await;
    job.replace_chain(7, &job.files_of(1));
    assert_eq!(restored(&job.destination).await.data(), job.source.data());
    job.replace_chain(8, &job.files_of(3));
    assert_eq!(job.run(1).await, [(1, 3)]);
    assert_eq!(job.chains(), [2, 3, 8, 9]);
}

#[tokio::test]
async fn a_renamed_chain_and_a_dangling_link_are_named_and_stop_no_backup() {
    let root = tempfile::tempdir().unwrap();
    let mut job = Job { destination: destinations::open_directory(root.path()), ..nightly(within(9)) };
    job.run(2).await;
    std::fs::rename(root.path().join("chain-000002"), root.path().join("chain-2")).unwrap();
    std::os::unix::fs::symlink("unmounted", root.path().join("chain-000002")).unwrap();
    let notes = Notes::of(&mut job.work);
    assert_eq!(verify(&job.destination, None, &job.work).await.unwrap().len(), 1);
    notes.assert_has("chain-2, which is not named like");
    notes.assert_has("chain-000002 is a symbolic link");
    assert_eq!(job.run(2).await, [(1, 2), (1, 3)]);
}

#[tokio::test]
async fn nothing_is_pruned_during_a_restore() {
    let mut job = Job::new(1, 1);
    job.source.state().markers.insert("1".to_owned(), "backup 1".to_owned());
    assert_eq!(job.run(2).await, [(1, 1), (1, 2)]);
    assert_eq!(job.problems(), "failed dest");
    job.source.state().markers.clear();
    assert_eq!(job.run(1).await, [(1, 1)]);
}

#[tokio::test]
async fn the_chain_before_a_collapse_stays_until_the_operator_agrees() {
    type Loss = fn(&Dataset, &mut Entry) -> bool;
    let losses: [(Loss, &str); 4] = [
        (|_, _| false, "to 1 keys"),
        (|dataset, _| *dataset != SHOP_TXN, "from 101 to 0 transactional keys of keyspace 7"),
        (|dataset, _| *dataset != ETCD, "from 101 to 0 etcd keys"),
        (|_, entry| entry.key != "large", " bytes"),
    ];
    for (survives, words) in losses {
        let mut job = Job { work: Work::default(), ..Job::new(2, 2) };
        for dataset in [TXN, SHOP_TXN, ETCD] {
            (0..100).for_each(|index| job.source.put(dataset, index.to_string(), "", 0));
        }
        job.source.put(RAW, "large", vec![0; 70_000], 0);
        job.run(3).await;
        let (data, notes) = (job.source.data(), Notes::of(&mut job.work));
        job.source.state().data.retain(|(dataset, _), entry| survives(dataset, entry));
        job.run(3).await;
        notes
            .assert_has(&format!("{words}, so dest/chain-000002 stays. `tinykv restore dest/chain-000002 --backup 1`"));
        // As much other data is no substitute.
        job.source.state().data = data;
        job.run(4).await;
        assert_eq!((job.chains(), job.problems()), (vec![2, 5], "shrunk dest".to_owned()), "{words}");

        job.retention.accept_shrink = true;
        job.run(1).await;
        assert_eq!((job.chains(), job.problems()), (vec![5, 6], String::new()));
    }
}

#[tokio::test]
async fn a_backup_during_a_wipe_does_not_replace_the_last_whole_one() {
    let mut job = Job::new(3, 1);
    job.run(2).await;
    (0..12).for_each(|index| job.source.delete(TXN, format!("key{index:02}")));
    job.run(1).await;
    job.replace_chain(4, &job.files_of(3));
    job.source.state().data.clear();
    job.run(5).await;
    assert_eq!(job.chains(), [2, 3, 4, 5, 7, 8, 9]);
}

#[tokio::test]
async fn an_agreement_lasts_but_covers_no_later_collapse() {
    let mut job = Job::new(9, 1);
    // The first loss is gradual.
    for (keys, accept_shrink, has_shrunk) in [
        (34, false, false),
        (22, false, false),
        (14, false, true),
        (14, true, false),
        (14, false, false),
        (0, false, true),
    ] {
        let rest = job.source.data().into_iter().take(keys).collect();
        job.source.state().data = rest;
        job.retention.accept_shrink = accept_shrink;
        job.run(1).await;
        assert_eq!(job.problems() == "shrunk dest", has_shrunk, "at {keys} keys");
    }
}

#[tokio::test]
async fn a_dry_run_changes_nothing_and_predicts_the_next_run() {
    let mut job = Job::new(1, 2);
    (job.retention.daily, job.retention.accept_shrink) = (3, true);
    for _ in 0..7 {
        job.source.state().now += DAY;
        let before = (job.files.contents(), job.source.state().records.clone());
        let preview = preview_pruning(&job.source, &job.destination, &full(), job.retention).await.unwrap();
        assert_eq!((job.files.contents(), job.source.state().records.clone()), before);
        let real = job.again().await.unwrap().pruned.unwrap();
        assert_eq!((preview.kept, preview.deleted, preview.reasons), (real.kept, real.deleted, real.reasons));
    }
    assert_eq!(job.chains(), [3, 4]);
}
