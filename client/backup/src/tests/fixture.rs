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
