//! Interrupted backups and restores.

use super::*;

#[tokio::test]
async fn a_backup_that_fails_at_any_write_resumes_at_its_timestamp() {
    let (mut least_scanned, mut interruptions) = (u64::MAX, 0);
    for writes in 1.. {
        let (source, (files, destination)) = (sample(), MemoryFiles::new());
        let expected = source.data();
        files.state().writes_left = Some(writes);
        let Err(error) = back_up(&source, &destination, &full()).await else { break };
        assert!(matches!(error, Error::Interrupted(_)), "{error}");
        assert_eq!(source.state().holds.len(), 1);
        assert_fails(verify(&destination, None, &small()).await, "incomplete");

        files.state().writes_left = None;
        source.state().keys_scanned = 0;
        source.put(TXN, "key29", "too late", 0);
        source.state().boundaries = vec!["key15".into()];
        let saved = back_up(&source, &destination, &full()).await.unwrap();
        assert_eq!(restored(&destination).await.data(), expected);
        assert_eq!(saved.contents.transactional.keys, 31);
        assert_eq!(files.contents().len() as u64, saved.files + 1, "only the manifest and its files remain");
        assert!(source.state().holds.is_empty());
        least_scanned = least_scanned.min(source.state().keys_scanned);
        interruptions += 1;
    }
    assert!(interruptions > 10);
    assert_eq!(least_scanned, 0, "finished ranges are not scanned again");
}

/// A destination with a backup of `source` that failed halfway through its only range of transactional keys.
async fn interrupted(source: &MemoryCluster) -> (MemoryFiles, Destination) {
    let (files, destination) = MemoryFiles::new();
    let mut options = full();
    options.work.jobs = std::num::NonZeroUsize::MIN;
    source.state().boundaries.clear();
    source.state().requests_left = Some(12);
    assert_fails(back_up(source, &destination, &options).await, "again to resume");
    source.state().requests_left = None;
    (files, destination)
}

#[tokio::test]
async fn a_backup_resumes_inside_a_range_and_repeats_the_parts_that_lost_a_file() {
    for lost in [None, Some(".data"), Some(".done"), Some("plan")] {
        let source = sample();
        let (files, destination) = interrupted(&source).await;
        files.state().files.retain(|path, _| !lost.is_some_and(|suffix| path.ends_with(suffix)));
        source.state().keys_scanned = 0;
        back_up(&source, &destination, &full()).await.unwrap();
        assert_eq!(source.state().keys_scanned < 30, lost.is_none());
        assert_eq!(restored(&destination).await.data(), source.data());
    }
}

#[tokio::test]
async fn a_backup_starts_afresh_after_garbage_collection_or_on_another_cluster() {
    let first = sample();
    for (source, reason) in
        [(first.clone(), "garbage collection has passed"), (MemoryCluster::new(5), "another cluster")]
    {
        let (files, destination) = interrupted(&first).await;
        source.put(TXN, "key00", reason, 0);
        let now = source.timestamp().await.unwrap();
        source.state().safe_point = now;
        let mut options = full();
        let notes = Notes::of(&mut options.work);
        let saved = back_up(&source, &destination, &options).await.unwrap();
        notes.assert_has(reason);
        assert_eq!(restored(&destination).await.data(), source.data());
        assert_eq!(files.contents().len() as u64, saved.files + 1);
    }
}

#[tokio::test]
async fn a_backup_with_another_scope_replaces_the_attempt_and_its_hold() {
    let source = sample();
    let (_, destination) = interrupted(&source).await;
    let options = BackupOptions { scope: Scope::Keyspace("shop".to_owned()), ..full() };
    assert_eq!(back_up(&source, &destination, &options).await.unwrap().puts, 1);
    assert!(source.state().holds.is_empty());
}

#[tokio::test]
async fn a_backup_whose_hold_has_lapsed_is_not_completed() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    source.state().collects_during_scan = true;
    assert_fails(back_up(&source, &destination, &full()).await, "garbage collection");
    assert_fails(verify(&destination, None, &small()).await, "incomplete");
    assert!(source.state().holds.is_empty());
}

#[tokio::test]
async fn a_restore_that_fails_at_any_write_resumes_from_a_read_only_destination() {
    let (source, (files, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    change(&source);
    back_up(&source, &destination, &incremental()).await.unwrap();
    files.state().writes_left = Some(0);
    let mut least_written = u64::MAX;
    for requests in 1.. {
        let target = MemoryCluster::new(2);
        target.state().requests_left = Some(requests);
        let Err(error) = restore(&target, &destination, &everything()).await else { break };
        assert!(matches!(error, Error::Interrupted(_)), "{error}");
        target.state().requests_left = None;
        target.state().keys_written = 0;
        let restored = restore(&target, &destination, &everything()).await.unwrap();
        assert_eq!((target.data(), restored.contents), (source.data(), restored.backup.contents));
        assert_eq!(target.state().keyspaces, source.state().keyspaces);
        least_written = least_written.min(target.state().keys_written);
        assert_fails(restore(&target, &destination, &everything()).await, "is not empty");
    }
    assert_eq!(least_written, 0, "finished ranges are not written again");
}

#[tokio::test]
async fn a_marker_permits_neither_foreign_keys_nor_missing_ones() {
    let (source, target, (_, destination)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    target.state().requests_left = Some(10);
    assert_fails(restore(&target, &destination, &everything()).await, "again to resume");
    target.state().requests_left = None;

    let other_selection = RestoreOptions { scope: Some(Scope::ApiV1), ..everything() };
    assert_fails(restore(&target, &destination, &other_selection).await, "is not empty");
    for key in ["key29", "foreign"] {
        target.put(TXN, key, "an application's", 0);
        let before = target.data();
        assert_fails(restore(&target, &destination, &everything()).await, key);
        assert_eq!(target.data(), before);
        target.delete(TXN, key);
    }
    target.state().data.clear();
    restore(&target, &destination, &everything()).await.unwrap();
    assert_eq!(target.data(), source.data());
}

#[tokio::test]
async fn a_marker_that_a_concurrent_restore_has_set_again_does_not_hide_a_loss() {
    static LEFT: std::sync::OnceLock<Vec<(String, String)>> = std::sync::OnceLock::new();
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    // The second restore finds the marker that the first has left after the same loss.
    for _ in 0..2 {
        let target = MemoryCluster::new(2);
        target.state().lost_with_markers = Some(|state| {
            state.data.retain(|(dataset, _), _| *dataset != ETCD);
            state.markers.extend(LEFT.get().cloned().unwrap_or_default());
        });
        assert_fails(restore(&target, &destination, &everything()).await, "has lost its state");
        LEFT.get_or_init(|| target.state().markers.clone().into_iter().collect());
    }
}

#[tokio::test]
async fn a_restore_that_loses_its_marker_succeeds_only_if_nothing_else_is_lost() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    type Loss = fn(&mut memory_cluster::Inner);
    let losses: [(Loss, bool); 3] = [
        (|_| {}, true),
        (|state| state.data.retain(|(dataset, _), _| *dataset != ETCD), false),
        (|state| state.keyspaces.retain(|keyspace| keyspace.id != SHOP), false),
    ];
    for (loss, succeeds) in losses {
        let target = MemoryCluster::new(2);
        target.state().lost_with_markers = Some(loss);
        if !succeeds {
            assert_fails(restore(&target, &destination, &everything()).await, "has lost its state");
        }
        restore(&target, &destination, &everything()).await.unwrap();
        assert_eq!(target.data(), source.data());
        assert_eq!(target.state().keyspaces.len(), 2);
        assert!(target.state().unfinished().is_empty());
    }
}

#[tokio::test]
async fn a_restore_that_another_run_has_finished_does_not_overwrite_later_writes() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    let (target, mut changed) = (MemoryCluster::new(2), source.data());
    changed.values_mut().for_each(|entry| entry.value = "later".into());
    target.state().taken_over = Some(changed.clone());
    assert_fails(restore(&target, &destination, &everything()).await, "not empty");
    assert_eq!(target.data(), changed);
    assert!(target.state().unfinished().is_empty());
}

#[tokio::test]
async fn a_superseded_restore_leaves_no_marker_that_would_resurrect_deleted_keys() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    let (target, mut remaining) = (MemoryCluster::new(2), source.data());
    remaining.pop_last();
    target.state().taken_over = Some(remaining.clone());
    assert_fails(restore(&target, &destination, &everything()).await, "another run");
    assert_fails(restore(&target, &destination, &everything()).await, "not empty");
    assert_eq!(target.data(), remaining);
}

#[tokio::test]
async fn a_superseded_restore_does_not_disable_a_keyspace_again() {
    let (source, target, (_, destination)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
    assert!(source.state().keyspaces.iter().any(|keyspace| keyspace.state != State::Enabled));
    back_up(&source, &destination, &full()).await.unwrap();
    target.state().taken_over = Some(source.data());
    restore(&target, &destination, &everything()).await.unwrap();
    assert!(target.state().keyspaces.iter().all(|keyspace| keyspace.state == State::Enabled));
}

#[tokio::test]
async fn a_restore_that_another_run_finishes_during_verification_is_not_resumed() {
    struct FinishesDuringVerification(MemoryCluster, memory_cluster::Data);
    impl Observer for FinishesDuringVerification {
        fn phase(&self, name: &str, _: u64, _: Option<u64>) {
            if name == "Verifying" {
                self.0.state().finish_restore(self.1.clone());
            }
        }
    }
    let (source, target, (_, destination)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    target.state().requests_left = Some(10);
    assert_fails(restore(&target, &destination, &everything()).await, "again to resume");
    target.state().requests_left = None;
    let (mut options, mut remaining) = (everything(), source.data());
    remaining.pop_last();
    options.work.observer = Arc::new(FinishesDuringVerification(target.clone(), remaining.clone()));
    assert_fails(restore(&target, &destination, &options).await, "not empty");
    assert_eq!(target.data(), remaining);
}

#[tokio::test]
async fn the_receipt_of_an_earlier_restore_does_not_outlive_the_start_of_the_next() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    let target = restored(&destination).await;
    assert!(target.state().markers.keys().all(|name| name.starts_with("~finished/")));
    assert_eq!(target.state().markers.len(), 1);
    target.state().data.clear();
    target.state().requests_left = Some(3);
    assert_fails(restore(&target, &destination, &everything()).await, "again to resume");
    assert_eq!(target.state().markers.len(), 1);
}

#[tokio::test]
async fn a_backup_reports_an_unfinished_restore() {
    let (target, (_, destination)) = (MemoryCluster::new(2), MemoryFiles::new());
    back_up(&sample(), &destination, &full()).await.unwrap();
    for (requests_left, warnings) in [(Some(10), 1), (None, 0)] {
        target.state().requests_left = requests_left;
        assert_eq!(restore(&target, &destination, &everything()).await.is_ok(), warnings == 0);
        target.state().requests_left = None;
        let mut options = full();
        let notes = Notes::of(&mut options.work);
        back_up(&target, &MemoryFiles::new().1, &options).await.unwrap();
        assert_eq!(notes.0.lock().unwrap().matches("unfinished restore (backup 1 in").count(), warnings);
    }
}

#[tokio::test]
async fn a_restore_that_fails_only_to_remove_its_marker_says_that_it_is_complete() {
    let (source, target, (_, destination)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    target.state().loses_removal_responses = true;
    assert_fails(restore(&target, &destination, &everything()).await, "all data is restored");
    assert_eq!(target.data(), source.data());
}
