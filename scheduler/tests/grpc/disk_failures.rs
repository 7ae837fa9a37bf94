//! A scheduler stops after a failed sync, waits for space on a full disk, and is not ready with a corrupted state.

use proto::pdpb::AllocIdRequest;
use storage::engine::mem::MemFault;
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::common::*;
use crate::pages::ask;

async fn failed_allocation(scheduler: &TestScheduler) -> tonic::Status {
    let request = AllocIdRequest { header: header(), ..Default::default() };
    scheduler.client().await.alloc_id(request).await.unwrap_err()
}

#[tokio::test]
async fn one_failed_sync_stops_the_scheduler() {
    let scheduler = TestScheduler::start().await;
    scheduler.scheduler_client().await;
    scheduler.engine.faults().fail_next(MemFault::Io, 1);
    failed_allocation(&scheduler).await;
    let error = scheduler.failure().await.to_string();
    assert!(error.contains("injected fault"), "{error}");
}

#[tokio::test]
async fn a_full_disk_does_not_stop_the_scheduler() {
    let scheduler = TestScheduler::start().await;
    scheduler.scheduler_client().await;
    scheduler.engine.faults().set_free_bytes(Some(0));
    failed_allocation(&scheduler).await;
    let (_, body) = ask(&scheduler, "GET /ready", "").await;
    assert!(body.contains("cannot write"), "{body}");
    scheduler.engine.faults().clear();
    scheduler.stop().await;
}

#[tokio::test]
async fn a_scheduler_that_cannot_load_its_state_is_not_ready() {
    let (engine, clock, address) = TestScheduler::bootstrapped().await.stop().await;
    let mut damage = WriteBatch::new();
    damage.put(Cf::Default, "store/12345678", vec![0xFF; 3]);
    engine.write(damage, Durability::Sync).unwrap();
    let scheduler = TestScheduler::start_on(engine, clock, &address).await;
    let status = failed_allocation(&scheduler).await;
    assert!(status.message().contains("corrupted"), "{status}");
    let (head, body) = ask(&scheduler, "GET /ready", "").await;
    assert!(head.contains("503") && body.contains("cannot read its state") && body.contains("--join"), "{head}{body}");
}
