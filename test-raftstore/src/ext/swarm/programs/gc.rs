//! An administrator's GC runs, and services that hold GC back. Both aim exactly at live timestamps too.
//!
//! Invariant G-SAFE-POINT: the safe point passes no hold or barrier, unless the scheduler loses its state.

use std::time::Duration;

use client_core::{Error, Result};
use proto::pdpb::{GcBarrierInfo, GlobalGcBarrierInfo};
use scheduler::ext::gc::GcCaller;

use super::Client;

pub(super) async fn collect(client: &mut Client) {
    client.process.pause(1_800_000).await;
    let wanted = client.draw_timestamp().await;
    let _call = client.begin_call(&client.run.keys);
    let collect = async |client: &mut Client| client.maintenance().collect_garbage(wanted, Duration::ZERO).await;
    if let Ok(done) = client.attempt("collect_garbage", collect).await {
        client.require("A-SUCCESS", done.safe_point <= client.safe_point(), || {
            format!("GC reported the safe point {}, which the scheduler never had", done.safe_point)
        });
    }
}

/// Sets a service safe point, a barrier or a global barrier, and reads at its timestamp after a while.
pub(super) async fn hold(client: &mut Client) {
    client.process.pause(300_000).await;
    let (ts, resets) = (client.draw_timestamp().await, client.world().scheduler().resets());
    let was_collected = ts < client.safe_point();
    if client.attempt("hold", async |client| set_hold(client, ts).await).await.is_ok() {
        let keys = client.run.keys.clone();
        let _call = client.begin_call(&keys);
        client.process.pause(1_200_000).await;
        let _recorded = client.attempt("held read", async |client| client.read(&keys, ts).await).await;
        let is_excused = client.world().scheduler().resets() > resets || (resets > 0 && was_collected);
        client.require("G-SAFE-POINT", client.safe_point() <= ts || is_excused, || {
            format!("the GC safe point {} has passed the hold at {ts}", client.safe_point())
        });
    }
    client.repeat("release", async |client| release(client, &service(client)).await).await;
}

/// The name under which a program holds GC.
pub(super) fn service(client: &Client) -> String {
    format!("service-{}", client.process.client)
}

pub(super) async fn set_hold(client: &mut Client, barrier_ts: u64) -> Result<()> {
    let (barrier_id, scope, ttl_seconds) = (service(client), client.scope(), i64::MAX);
    let set = match client.process.rng.below(3) {
        0 => return client.maintenance().hold(&barrier_id, barrier_ts, Duration::MAX).await,
        1 => {
            let (barrier, caller) = (GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds }, GcCaller::Maintenance);
            client.world().at_scheduler(|it, now_ms| it.set_gc_barrier(scope, caller, barrier, now_ms).map(drop)).await
        }
        _ => {
            let barrier = GlobalGcBarrierInfo { barrier_id, barrier_ts, ttl_seconds };
            client.world().at_scheduler(|it, now_ms| it.set_global_gc_barrier(barrier, now_ms).map(drop)).await
        }
    };
    set.map_err(|error| Error::Undetermined(error.reason))
}

/// Removes every kind of hold with this name.
pub(super) async fn release(client: &Client, name: &str) -> Result<()> {
    client.maintenance().release(name).await?;
    let deleted = client.world().at_scheduler(|it, now_ms| it.delete_global_gc_barrier(name, now_ms)).await;
    deleted.map(drop).map_err(|error| Error::Undetermined(error.reason))
}
