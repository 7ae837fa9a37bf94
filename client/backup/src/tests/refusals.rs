//! Damaged backups, and destinations and targets that do not fit.

use super::*;

async fn chain() -> (MemoryCluster, MemoryFiles, Destination) {
    let (source, (files, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    change(&source);
    back_up(&source, &destination, &incremental()).await.unwrap();
    (source, files, destination)
}

async fn assert_refused(destination: &Destination, words: &str) {
    let target = MemoryCluster::new(2);
    assert_fails(restore(&target, destination, &everything()).await, words);
    target.assert_untouched();
    assert_fails(verify(destination, None, &small()).await, words);
}

#[tokio::test]
async fn damage_to_any_file_is_refused_before_anything_is_written() {
    let (_, files, destination) = chain().await;
    let intact = files.contents();
    assert!(intact.len() > 10);
    for (path, contents) in intact {
        let mut flipped = contents.to_vec();
        flipped[contents.len() / 2] ^= 1;
        let longer = [&contents[..], b"x"].concat();
        for (damaged, words) in [
            (contents.slice(..contents.len() - 1), "is truncated"),
            (Bytes::new(), "is truncated"),
            (flipped.into(), "is corrupted"),
            (longer.into(), "is corrupted"),
        ] {
            files.state().files.insert(path.clone(), damaged);
            assert_refused(&destination, &format!("dest/{path} {words}")).await;
        }
        files.state().files.remove(&path);
        assert_refused(&destination, "is missing").await;
        files.state().files.insert(path, contents);
    }
}

#[tokio::test]
async fn a_newer_format_and_a_mixed_chain_are_refused() {
    let ((_, files, destination), (_, other, _)) = (chain().await, chain().await);
    let second = other.contents().into_iter().filter(|(path, _)| path.starts_with("000002/"));
    files.state().files.extend(second);
    assert_refused(&destination, "another chain").await;
    files.state().files.insert("000002/manifest.json".to_owned(), r#"{"format": 4, "anything": []}"#.into());
    assert_refused(&destination, "newer format (4)").await;
    assert_refused(&MemoryFiles::new().1, "holds no backup").await;
}

#[tokio::test]
async fn an_incomplete_newest_backup_must_be_passed_over_explicitly() {
    let (_, files, destination) = chain().await;
    files.state().files.remove("000002/manifest.json");
    assert_refused(&destination, "--backup 1").await;
    let target = MemoryCluster::new(2);
    restore(&target, &destination, &RestoreOptions { backup: Some(1), ..everything() }).await.unwrap();
    assert_eq!(target.data(), sample().data());
}

#[tokio::test]
async fn a_target_with_a_key_in_the_selection_is_refused() {
    let (_, _, destination) = chain().await;
    for dataset in [TXN, RAW, ETCD, SHOP_TXN, Dataset { kind: Kind::Raw, ..SHOP_TXN }] {
        let target = MemoryCluster::new(2);
        target.add_keyspace(SHOP, "shop", State::Enabled);
        target.put(dataset, "zebra", "", 0);
        assert_fails(restore(&target, &destination, &everything()).await, "is not empty");
        assert!(target.state().markers.is_empty());
        assert_eq!(target.data().len(), 1);
        let outside = RestoreOptions { range: range("key10", "key20"), ..everything() };
        assert_eq!(restore(&target, &destination, &outside).await.unwrap().scope, Scope::ApiV1);
        assert_eq!(target.data().len(), 1 + 9);
    }
}

#[tokio::test]
async fn a_selection_that_the_backup_lacks_is_refused() {
    let ((source, _, destination), target) = (chain().await, MemoryCluster::new(2));
    for (options, words) in [
        (RestoreOptions { backup: Some(3), ..everything() }, "has no backup 3"),
        (RestoreOptions { backup: Some(0), ..everything() }, "numbered from 1"),
        (RestoreOptions { scope: Some(Scope::Keyspace("blog".to_owned())), ..everything() }, "no keyspace \"blog\""),
        (RestoreOptions { range: range("b", "a"), ..everything() }, "range is empty"),
    ] {
        assert_fails(restore(&target, &destination, &options).await, words);
    }
    let (_, narrow) = MemoryFiles::new();
    back_up(&source, &narrow, &BackupOptions { scope: Scope::Keyspace("shop".to_owned()), ..full() }).await.unwrap();
    let options = RestoreOptions { scope: Some(Scope::ApiV1), ..everything() };
    assert_fails(restore(&target, &narrow, &options).await, "covers only keyspace \"shop\"");
    target.assert_untouched();
}

#[tokio::test]
async fn a_backup_changes_no_destination_that_it_refuses() {
    let (source, files, destination) = chain().await;
    let before = files.contents();
    assert_fails(back_up(&source, &destination, &full()).await, "already holds a backup");
    assert_fails(back_up(&MemoryCluster::new(5), &destination, &incremental()).await, "another cluster");
    let narrower = BackupOptions { scope: Scope::ApiV1, ..incremental() };
    assert_fails(back_up(&source, &destination, &narrower).await, "the same --keyspace");
    assert_eq!(files.contents(), before);

    for foreign in ["notes.txt", "202401/photo.jpg", "000001/photo.jpg"] {
        let (files, destination) = MemoryFiles::new();
        files.state().files.insert(foreign.to_owned(), "mine".into());
        assert_fails(back_up(&source, &destination, &incremental()).await, "is not empty");
        assert_eq!(files.contents().len(), 1);
    }
    let unknown = BackupOptions { scope: Scope::Keyspace("blog".to_owned()), ..full() };
    assert_fails(back_up(&source, &MemoryFiles::new().1, &unknown).await, "no keyspace \"blog\"");
    assert!(source.state().holds.is_empty());
}
