//! The last program in each scope: on the healed cluster, every kind of request must succeed (L-SERVICE).
//!
//! It runs in every seed, whichever features were drawn. It ends with a GC run, which resolves all locks, so that the
//! commit log is complete when the history is checked.
//!
//! Invariant L-CALL: once the scope has served a backup, no call reaches its default timeout, and one of any set of
//! concurrent commits succeeds.

use std::time::Duration;

use client_core::{Error, Maintenance, RawClient, Result};

use super::super::run::{private_keys, span};
use super::{Client, backup, feed, flashback, gc, transactions};
use crate::show::Show;

/// `has_lost_state` says that stores or the scheduler have lost data, after which an administrator has to clean up.
pub(super) async fn run(client: &mut Client, has_lost_state: bool) {
    let keys = client.run.keys.clone();
    client.process.use_defaults();
    if has_lost_state {
        client.repeat("clean-up", clean_up).await;
    }
    let hold = async |client: &mut Client| {
        let now = client.now().await;
        client.maintenance().hold(&gc::service(client), now, Duration::MAX).await.map(|()| now)
    };
    let start = client.repeat("hold", hold).await;
    client.repeat("backup", async |client| backup::copy(client, start).await).await;
    client.must_be_served = !has_lost_state;
    let value = client.repeat("write", async |client| transactions::write(client, &keys).await).await;
    let version = client.now().await;
    client.repeat("write", async |client| transactions::write(client, &keys).await).await;
    if client.must_be_served {
        transactions::contend(client).await;
    }
    let end = client.repeat("flashback", async |client| flashback::request(client, &keys, version).await).await;
    backup::expect_everywhere(client, &keys, &value, "a flashback").await;
    client.repeat("feed", async |client| feed::watch(client, &keys, &mut { start }, end, 0).await).await;
    client.repeat("release", async |client| gc::release(client, &gc::service(client)).await).await;
    client.repeat("raw requests", raw_requests).await;
    backup::restore(client).await;
    let restored = span(&private_keys(client.process.client, 0));
    let wanted = client.now().await;
    client.repeat("collect_garbage", async |client| collect(client, wanted).await).await;
    client.repeat("destroy_range", async |client| client.maintenance().destroy_range(restored.clone()).await).await;
    client.run.final_safe_points.borrow_mut().insert(client.scope(), wanted);
}

/// Removes the holds of programs that no longer run, and opens the regions of interrupted flashbacks.
async fn clean_up(client: &mut Client) -> Result<()> {
    let global = client.world().at_scheduler(|it, now_ms| Ok(it.global_gc_barriers(now_ms))).await;
    let global = global.map_err(|error| Error::Undetermined(error.reason))?.into_iter().map(|it| it.barrier_id);
    let local = client.maintenance().gc_state().await?.gc_barriers.into_iter().map(|it| it.barrier_id);
    for name in global.chain(local) {
        gc::release(client, &name).await?;
    }
    flashback::open_all(client).await
}

async fn raw_requests(client: &mut Client) -> Result<()> {
    let (raw, keys) = (RawClient::new(client.process.sender.clone()), private_keys(client.process.client, 0));
    raw.delete_range(span(&keys)).await?;
    let swap = raw.compare_and_swap(keys[0].clone(), None, "swapped").await?;
    raw.put_with_ttl(keys[1].clone(), "left for the expiry job", 1).await?;
    let found = raw.batch_get(keys.clone()).await?;
    let is_right = swap.is_done && found.first() == Some(&(keys[0].clone(), "swapped".into())) && found.len() <= 2;
    // Otherwise an earlier attempt may have timed out, and may still take effect.
    client.require("A-SUCCESS", is_right || !client.must_be_served, || format!("{swap:?} left {}", found.show()));
    Ok(())
}

async fn collect(client: &Client, wanted: u64) -> Result<()> {
    // A keyspace with unified GC cannot pass the safe point of API V1.
    let cluster = Maintenance::new(client.process.sender.clone().in_keyspace(None));
    cluster.collect_garbage(wanted, Duration::ZERO).await?;
    let done = client.maintenance().collect_garbage(wanted, Duration::ZERO).await?;
    match done.safe_point >= wanted {
        true => Ok(()),
        false => Err(Error::Refused(format!("GC is held at {} by {:?}", done.safe_point, done.held_back_by))),
    }
}
