//! Backups that an earlier program wrote still restore. The directories in `fixtures` must never be regenerated.

use super::destinations::open_directory;
use super::*;

#[tokio::test]
async fn a_chain_in_format_1_restores() {
    check(open_directory("fixtures/format-1".as_ref())).await;
}

#[tokio::test]
async fn an_encrypted_series_in_format_2_restores() {
    let series =
        open_directory("fixtures/format-2".as_ref()).with_keys(Keys::read("fixtures/format-2.key".as_ref()).unwrap());
    assert_eq!(verify(&series, None, &small()).await.unwrap().len(), 2);
    check(series.join("chain-000001")).await;
}

/// Its timestamps are 30 days ahead. The first chain is plain, the second encrypted, and the third empty and accepted.
#[tokio::test]
async fn a_series_in_format_3_restores_with_its_dates_and_its_agreement() {
    let keys = Keys::read("fixtures/format-2.key".as_ref()).unwrap();
    let series = open_directory("fixtures/format-3".as_ref()).with_keys(keys);
    let start = std::time::UNIX_EPOCH + std::time::Duration::from_secs(memory_cluster::START);
    let backups = verify(&series, None, &small()).await.unwrap();
    let found = Vec::from_iter(backups.iter().map(|backup| (backup.time, backup.is_encrypted)));
    assert_eq!(found, [false, false, true, true, true].map(|is_encrypted| (start, is_encrypted)));
    check(series.join("chain-000001")).await;
    check(series.join("chain-000002")).await;

    let source = MemoryCluster::new(1);
    source.state().now += 31 * job::DAY;
    let all = Retention { within: std::time::Duration::MAX, ..Default::default() };
    let reasons = preview_pruning(&source, &series, &full(), all).await.unwrap().reasons;
    assert_eq!(reasons[1].1, "within");
}

async fn check(destination: Destination) {
    let expected = sample();
    assert_eq!(verify(&destination, None, &small()).await.unwrap().len(), 2);

    let target = MemoryCluster::new(2);
    restore(&target, &destination, &RestoreOptions { backup: Some(1), ..everything() }).await.unwrap();
    assert_eq!(target.data(), expected.data());
    assert_eq!(target.state().keyspaces, expected.state().keyspaces);

    change(&expected);
    assert_eq!(restored(&destination).await.data(), expected.data());
}
