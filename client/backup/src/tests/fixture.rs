//! Backups that an earlier program wrote still restore. `fixtures/format-1` must never be regenerated.

use super::destinations::open_directory;
use super::*;

#[tokio::test]
async fn a_chain_in_format_1_restores() {
    let destination = open_directory("fixtures/format-1".as_ref());
    let expected = sample();
    assert_eq!(verify(&destination, None, &small()).await.unwrap().len(), 2);

    let target = MemoryCluster::new(2);
    restore(&target, &destination, &RestoreOptions { backup: Some(1), ..everything() }).await.unwrap();
    assert_eq!(target.data(), expected.data());
    assert_eq!(target.state().keyspaces, expected.state().keyspaces);

    change(&expected);
    assert_eq!(restored(&destination).await.data(), expected.data());
}
