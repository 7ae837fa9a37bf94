//! What a restore changes in its target, and how it meets the target's limits and damaged files.

use super::*;

async fn backup_of(source: &MemoryCluster) -> (MemoryFiles, Destination) {
    let (files, destination) = MemoryFiles::new();
    back_up(source, &destination, &BackupOptions::default()).await.unwrap();
    (files, destination)
}

fn only(keyspace: &str) -> RestoreOptions {
    RestoreOptions { scope: Some(Scope::Keyspace(keyspace.to_owned())), ..everything() }
}

fn states(target: &MemoryCluster) -> Vec<(String, State)> {
    target.state().keyspaces.iter().map(|keyspace| (keyspace.name.clone(), keyspace.state)).collect()
}

#[tokio::test]
async fn an_existing_keyspace_keeps_its_state_even_if_the_restore_is_resumed() {
    let (_, destination) = backup_of(&sample()).await;
    for options in [everything(), only("old"), RestoreOptions { range: range("a", "b"), ..only("old") }] {
        for requests in [None, Some(1)] {
            let target = MemoryCluster::new(2);
            target.add_keyspace(3, "old", State::Enabled);
            target.state().requests_left = requests;
            if restore(&target, &destination, &options).await.is_err() {
                target.state().requests_left = None;
                restore(&target, &destination, &options).await.unwrap();
            }
            assert_eq!(states(&target)[0], ("old".to_owned(), State::Enabled));
        }
    }
}

#[tokio::test]
async fn a_part_or_a_copy_of_an_archived_keyspace_can_be_read() {
    let (_, destination) = backup_of(&sample()).await;
    let part = RestoreOptions { range: range("a", "b"), ..only("old") };
    let copy = RestoreOptions { new_name: Some("copy".to_owned()), ..only("old") };
    for (options, name, state) in
        [(part, "old", State::Enabled), (copy, "copy", State::Enabled), (only("old"), "old", State::Archived)]
    {
        let target = MemoryCluster::new(2);
        restore(&target, &destination, &options).await.unwrap();
        assert_eq!(states(&target), [(name.to_owned(), state)]);
    }
}

#[tokio::test]
async fn a_keyspace_is_restored_beside_its_original() {
    let cluster = sample();
    let (_, destination) = backup_of(&cluster).await;
    cluster.put(SHOP_TXN, "cart", "emptied", 0);
    let (mut expected, new_name) = (cluster.data(), Some("yesterday".to_owned()));
    let unselected = RestoreOptions { new_name: new_name.clone(), ..everything() };
    assert_fails(restore(&cluster, &destination, &unselected).await, "select it with --keyspace");
    let options = RestoreOptions { new_name, ..only("shop") };
    assert_eq!(restore(&cluster, &destination, &options).await.unwrap().keyspaces, ["yesterday"]);
    let cart = Entry { key: "cart".into(), value: "3 apples".into(), expires_at: 0 };
    expected.insert((Dataset { keyspace: Some(10), ..TXN }, "cart".into()), cart);
    assert_eq!(cluster.data(), expected);
}

#[tokio::test]
async fn a_restore_that_cannot_create_its_keyspace_leaves_no_marker() {
    let (target, (_, destination)) = (MemoryCluster::new(2), backup_of(&sample()).await);
    target.state().requests_left = Some(0);
    assert!(matches!(restore(&target, &destination, &only("old")).await, Err(Error::Cluster { .. })));
    target.assert_untouched();
}

fn large() -> MemoryCluster {
    let (source, value) = (MemoryCluster::new(1), Bytes::from(vec![7; 20_000]));
    (0..600).for_each(|index| source.put(RAW, format!("{index:03}"), value.clone(), 0));
    source
}

#[tokio::test]
async fn a_restore_adapts_to_the_quota_and_the_largest_request_of_its_target() {
    let source = large();
    let (_, destination) = backup_of(&source).await;
    for (quota, max_request) in [(Some(500_000), None), (None, Some(50_000))] {
        let (target, mut options) = (MemoryCluster::new(2), RestoreOptions::default());
        options.work.jobs = 256.try_into().unwrap();
        target.state().quota = quota;
        target.state().max_request = max_request;
        restore(&target, &destination, &options).await.unwrap();
        assert!(target.data() == source.data());
        let rejections = target.state().rejections;
        assert!((1..30).contains(&rejections), "{rejections}");
    }
}

#[tokio::test]
async fn an_entry_that_never_fits_is_named_and_no_plain_retry_is_advised() {
    let source = large();
    source.put(RAW, "300", vec![7; 90_000], 0);
    let (target, (_, destination)) = (MemoryCluster::new(2), backup_of(&source).await);
    target.state().max_request = Some(50_000);
    let error = restore(&target, &destination, &RestoreOptions::default()).await.unwrap_err().to_string();
    assert!(error.contains("key \"300\"") && error.contains("A retry alone cannot succeed"), "{error}");
    target.state().max_request = None;
    restore(&target, &destination, &RestoreOptions::default()).await.unwrap();
    assert!(target.data() == source.data());
}

#[tokio::test]
async fn skipping_a_damaged_file_loses_only_its_range_and_brings_back_no_old_value() {
    let (source, (files, destination)) = (sample(), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    change(&source);
    back_up(&source, &destination, &incremental()).await.unwrap();
    let (intact, chain) = (files.contents(), crate::chain::Chain::up_to(&destination, None).await.unwrap());
    for file in chain.unread_files() {
        files.state().files = intact.clone();
        files.state().files.remove(&file.path);
        let (target, keys) = (MemoryCluster::new(2), format!("through \"{}\"", file.last.escape_ascii()));
        assert_fails(restore(&target, &destination, &everything()).await, &keys);

        let options = RestoreOptions { skip_damaged: true, ..everything() };
        let skipped = restore(&target, &destination, &options).await.unwrap().skipped;
        assert!(skipped.len() == 1 && skipped[0].contains(&keys), "{skipped:?}");
        assert_eq!(skipped[0].contains("keyspace \"shop\""), file.dataset == SHOP_TXN);
        let (restored, expected) = (target.data(), source.data());
        assert!(restored.iter().all(|(key, entry)| expected.get(key) == Some(entry)), "{}", file.path);
        let is_lost =
            |(dataset, key): &(Dataset, Bytes)| *dataset == file.dataset && (&file.first..=&file.last).contains(&key);
        assert!(expected.keys().all(|key| restored.contains_key(key) || is_lost(key)), "{}", file.path);
        assert!(file.path.starts_with("000002") || restored.contains_key(&(TXN, "key05".into())));
    }
}
