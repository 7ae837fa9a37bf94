//! A restore reproduces what was backed up.

use std::collections::BTreeSet;

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::memory_cluster::START;
use super::*;

/// A put, or without a value a deletion.
type Write = (Dataset, Vec<u8>, Option<Vec<u8>>, u64);

fn key() -> impl Strategy<Value = Vec<u8>> {
    vec(prop::sample::select(vec![0, b'a', b'b', 0xff]), 0..4)
}

fn write() -> impl Strategy<Value = Write> {
    let value = prop_oneof![8 => vec(0..2_u8, 0..3), 1 => vec(0..2_u8, 300)];
    let dataset = prop::sample::select(vec![TXN, TXN, RAW, RAW, ETCD, SHOP_TXN]);
    (dataset, key(), prop::option::weighted(0.7, value), prop::sample::select(vec![0, START + 5, START + 6]))
}

async fn check_chain(rounds: Vec<(Vec<Write>, BTreeSet<Vec<u8>>)>, selected: KeyRange) {
    let (source, (_, destination), mut states) = (MemoryCluster::new(1), MemoryFiles::new(), vec![Default::default()]);
    source.add_keyspace(SHOP, "shop", State::Enabled);
    for (writes, boundaries) in rounds {
        for (dataset, key, value, expires_at) in writes {
            match value {
                Some(value) => source.put(dataset, key, value, if dataset == RAW { expires_at } else { 0 }),
                None => source.delete(dataset, key),
            }
        }
        source.state().boundaries = boundaries.into_iter().map(Bytes::from).collect();
        let saved = back_up(&source, &destination, &incremental()).await.unwrap();

        let (old, new): (&memory_cluster::Data, _) = (states.last().unwrap(), source.data());
        let puts = new.iter().filter(|(key, entry)| old.get(*key) != Some(*entry)).count();
        let deletions = old.keys().filter(|key| !new.contains_key(*key)).count();
        assert_eq!((saved.puts, saved.deletions), (puts as u64, deletions as u64));
        assert_eq!(saved.contents.bytes(), new.values().map(Entry::size).sum::<u64>());
        assert!(source.state().holds.is_empty());
        states.push(new);
    }
    assert_eq!(verify(&destination, None, &small()).await.unwrap().len(), states.len() - 1);

    for (number, mut expected) in (0..).zip(states).skip(1) {
        let (target, options) = (MemoryCluster::new(2), RestoreOptions { backup: Some(number), ..everything() });
        restore(&target, &destination, &options).await.unwrap();
        assert_eq!(target.data(), expected);
        assert_eq!(target.state().keys_written, expected.len() as u64, "each key is written once");

        let target = MemoryCluster::new(2);
        let options = RestoreOptions { scope: Some(Scope::ApiV1), range: selected.clone(), ..options };
        restore(&target, &destination, &options).await.unwrap();
        expected.retain(|(dataset, key), _| [TXN, RAW].contains(dataset) && selected.contains(key));
        assert_eq!(target.data(), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_backup_of_a_chain_stores_only_its_changes_and_restores_its_state(
        rounds in vec((vec(write(), 0..80), btree_set(key(), 0..4)), 1..5), one in key(), other in key(),
    ) {
        let (start, end) = if one == other { (one, Vec::new()) } else { (one.clone().min(other.clone()), one.max(other)) };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(check_chain(rounds, KeyRange { start: start.into(), end: end.into() }));
    }
}

#[tokio::test]
async fn timeouts_are_retried_without_losing_or_repeating_keys() {
    let (source, target, (_, destination)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
    (source.state().is_flaky, target.state().is_flaky) = (true, true);
    let options = BackupOptions { scope: Scope::ApiV1, ..full() };
    assert_eq!(back_up(&source, &destination, &options).await.unwrap().puts, 33);
    restore(&target, &destination, &everything()).await.unwrap();
    let mut expected = source.data();
    expected.retain(|(dataset, _), _| [TXN, RAW].contains(dataset));
    assert_eq!(target.data(), expected);
}

#[tokio::test]
async fn expired_keys_are_skipped_and_counted() {
    let (source, target, (_, destination)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
    back_up(&source, &destination, &full()).await.unwrap();
    target.state().now = START + 60;
    let restored = restore(&target, &destination, &everything()).await.unwrap();
    assert_eq!((restored.expired, restored.contents.raw.keys), (1, 2));
    source.delete(RAW, "session");
    assert_eq!(target.data(), source.data());
}

#[tokio::test]
async fn a_restore_creates_keyspaces_and_regions() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    source.add_keyspace(0, "recovered-0", State::Disabled);
    back_up(&source, &destination, &full()).await.unwrap();
    let target = restored(&destination).await;
    let (keyspaces, expected) = (target.state().keyspaces.clone(), source.state().keyspaces.clone());
    assert_eq!(keyspaces[..2], expected[..2]);
    assert_eq!(keyspaces[2], Keyspace { id: 10, name: "restored-0".to_owned(), ..expected[2].clone() });
    assert!(target.state().boundaries.len() >= 2);
}

#[tokio::test]
async fn one_keyspace_is_restored_by_name_into_a_cluster_with_other_data() {
    let (target, (_, destination)) = (MemoryCluster::new(2), MemoryFiles::new());
    back_up(&sample(), &destination, &full()).await.unwrap();
    target.add_keyspace(SHOP, "blog", State::Enabled);
    target.put(SHOP_TXN, "cart", "the blog's", 0);
    target.put(TXN, "key00", "mine", 0);
    let mut expected = target.data();

    let options = RestoreOptions { scope: Some(Scope::Keyspace("shop".to_owned())), ..everything() };
    assert_eq!(restore(&target, &destination, &options).await.unwrap().keyspaces, ["shop"]);
    let cart = Entry { key: "cart".into(), value: "3 apples".into(), expires_at: 0 };
    expected.insert((Dataset { keyspace: Some(SHOP + 1), ..TXN }, "cart".into()), cart);
    assert_eq!(target.data(), expected);
}

#[tokio::test]
async fn many_regions_are_grouped_into_few_ranges() {
    let (source, (_, destination)) = (sample(), MemoryFiles::new());
    source.state().boundaries = (0..100_000).map(|index| format!("key{index:05}").into()).collect();
    source.state().requests_left = Some(2100);
    let options = BackupOptions { scope: Scope::ApiV1, ..full() };
    assert_eq!(back_up(&source, &destination, &options).await.unwrap().puts, 33);
}

#[tokio::test]
async fn transactional_data_is_restored_before_raw_data() {
    let (_, destination) = MemoryFiles::new();
    back_up(&sample(), &destination, &full()).await.unwrap();
    let has = |target: &MemoryCluster, wanted| target.data().keys().any(|(dataset, _)| *dataset == wanted);
    for requests in 0.. {
        let (target, mut options) = (MemoryCluster::new(2), everything());
        options.work.jobs = std::num::NonZeroUsize::MIN;
        target.state().requests_left = Some(requests);
        let result = restore(&target, &destination, &options).await;
        assert!(has(&target, TXN) || !has(&target, RAW), "after {requests} requests");
        if result.is_ok() {
            return assert!(has(&target, RAW));
        }
    }
}
