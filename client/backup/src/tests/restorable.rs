//! A backup that reports success restores, and has the snapshot that it promises.

use std::time::Duration;

use super::*;

#[tokio::test]
async fn an_incremental_backup_fails_if_any_file_of_its_chain_is_lost() {
    let (source, (files, destination)) = (sample(), MemoryFiles::new());
    // The comparison does not need a file whose only key a later backup overwrites.
    for value in ["1", "2", "3"] {
        source.put(TXN, "counter", value, 0);
        back_up(&source, &destination, &incremental()).await.unwrap();
    }
    let intact = files.contents();
    for path in intact.keys().filter(|path| path.ends_with(".data")) {
        files.state().files = intact.clone();
        files.state().files.remove(path);
        assert_fails(back_up(&source, &destination, &incremental()).await, &format!("{path} is missing"));
        assert!(!files.contents().contains_key("000004/manifest.json"));
    }
}

#[tokio::test]
async fn a_resumed_backup_repeats_the_parts_whose_files_are_corrupted() {
    let (source, (files, destination)) = (sample(), MemoryFiles::new());
    files.state().writes_left = Some(12);
    assert_fails(back_up(&source, &destination, &full()).await, "again to resume");
    assert!(files.contents().keys().any(|path| path.ends_with(".done")));
    for (_, contents) in files.state().files.iter_mut().filter(|(path, _)| path.ends_with(".data")) {
        *contents = vec![0; contents.len()].into();
    }
    files.state().writes_left = None;
    back_up(&source, &destination, &full()).await.unwrap();
    assert_eq!(restored(&destination).await.data(), source.data());
}

#[tokio::test]
async fn only_a_recent_snapshot_is_resumed() {
    for (age, is_resumed) in [(3599, true), (3600, false)] {
        let (source, (files, destination)) = (sample(), MemoryFiles::new());
        let options = BackupOptions { resume_within: Some(Duration::from_secs(3600)), ..full() };
        files.state().writes_left = Some(5);
        assert_fails(back_up(&source, &destination, &options).await, "again to resume");
        files.state().writes_left = None;
        source.state().now += age;
        source.put(TXN, "later", "", 0);
        let saved = back_up(&source, &destination, &options).await.unwrap();
        assert_eq!(saved.contents.transactional.keys, if is_resumed { 31 } else { 32 });
        assert!(source.state().holds.is_empty());
    }
}

#[tokio::test]
async fn a_range_deletion_at_any_moment_leaves_a_state_that_has_existed() {
    let mut outcomes = std::collections::BTreeSet::new();
    for page in 0..30 {
        let (source, (_, destination)) = (sample(), MemoryFiles::new());
        let before = source.data();
        source.state().range_deletions = vec![page];
        back_up(&source, &destination, &full()).await.unwrap();
        let restored = restored(&destination).await.data();
        assert!(restored == before || restored == source.data(), "at page {page}");
        assert!(source.state().holds.is_empty());
        outcomes.insert(restored.len());
    }
    assert_eq!(outcomes.len(), 2);
}

#[tokio::test]
async fn constant_range_deletions_fail_a_backup_unless_they_are_allowed() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    source.state().range_deletions = (0..1000).collect();
    assert_fails(back_up(&source, &destination, &full()).await, "--allow-range-deletions");
    assert!(source.state().holds.is_empty() && source.state().records.is_empty());
    // They concern no other keyspace.
    let shop = BackupOptions { scope: Scope::Keyspace("shop".to_owned()), ..full() };
    back_up(&source, &MemoryFiles::new().1, &shop).await.unwrap();
    back_up(&source, &destination, &BackupOptions { allow_range_deletions: true, ..full() }).await.unwrap();
    assert_eq!(Vec::from_iter(source.state().records.keys()), ["manual/cluster", "manual/keyspace/7"]);
}

#[tokio::test]
async fn the_torn_checkpoints_of_a_lenient_run_are_not_resumed() {
    let (source, (files, destination)) = (sample(), MemoryFiles::new());
    source.state().range_deletions = vec![8];
    files.state().manifest_fails = true;
    let lenient = BackupOptions { allow_range_deletions: true, ..full() };
    assert_fails(back_up(&source, &destination, &lenient).await, "again to resume");
    files.state().manifest_fails = false;
    back_up(&source, &destination, &full()).await.unwrap();
    assert_eq!(restored(&destination).await.data(), source.data());
}
