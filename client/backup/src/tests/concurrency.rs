//! Two backups into one destination.

use tokio::sync::oneshot;

use super::*;

/// Stops one backup just before its manifest, and lets another run to its end.
async fn overtake(second: &MemoryCluster, ignores_conditions: bool) -> (Result<BackupInfo>, MemoryFiles, Destination) {
    let (first, (files, destination)) = (sample(), MemoryFiles::new());
    let ((arrived, has_arrived), (proceed, may_proceed)) = (oneshot::channel(), oneshot::channel());
    files.state().manifest_gate = Some((arrived, may_proceed));
    files.state().ignores_conditions = ignores_conditions;
    let options = full();
    let (overtaken, ()) = tokio::join!(back_up(&first, &destination, &options), async {
        has_arrived.await.unwrap();
        back_up(second, &destination, &options).await.unwrap();
        proceed.send(()).unwrap();
    });
    assert!(first.state().holds.is_empty());
    (overtaken, files, destination)
}

fn other_cluster() -> MemoryCluster {
    let cluster = MemoryCluster::new(5);
    cluster.put(TXN, "other", "data", 0);
    cluster
}

#[tokio::test]
async fn the_first_manifest_wins_and_the_other_backup_leaves_no_files() {
    // A cluster with the same id resumes the running attempt, and so lists the other run's files.
    for second in [other_cluster(), sample()] {
        second.timestamp().await.unwrap();
        let (overtaken, files, destination) = overtake(&second, false).await;
        assert_fails(overtaken, "another process completed backup 1");
        assert_eq!(restored(&destination).await.data(), second.data());
        assert_eq!(files.contents().len() as u64, verify(&destination, None, &small()).await.unwrap()[0].files + 1);
    }
}

#[tokio::test]
async fn a_manifest_that_replaces_another_still_has_its_files() {
    let (overtaken, _, destination) = overtake(&other_cluster(), true).await;
    overtaken.unwrap();
    assert_eq!(restored(&destination).await.data(), sample().data());
}
