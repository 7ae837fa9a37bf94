//! The requests of a backup and a restore: a paged copy under a GC hold, and a bulk load. Both resume after errors.
//!
//! A copy is checked like any other read. Invariant A-SUCCESS: after a load has succeeded, its keys hold its input.

use bytes::Bytes;
use client_core::{Error, Result};
use futures_util::TryStreamExt;

use super::super::run::private_keys;
use super::{Client, gc};
use crate::show::Show;

pub(super) async fn back_up(client: &mut Client) {
    client.process.pause(600_000).await;
    let ts = client.now().await;
    if client.attempt("hold", async |client| gc::set_hold(client, ts).await).await.is_ok() {
        let copied = copy(client, ts).await;
        client.process.count("backup", &copied);
    }
    client.repeat("release", async |client| gc::release(client, &gc::service(client)).await).await;
}

pub(super) async fn copy(client: &mut Client, ts: u64) -> Result<()> {
    let (keys, mut pairs) = (client.run.keys.clone(), Vec::new());
    let _call = client.begin_call(&keys);
    for range in client.process.transactions().region_ranges(..).await? {
        let scan = async |client: &mut Client| match client
            .process
            .transactions()
            .snapshot_at(ts)
            .scan_pages(range.clone())
            .try_concat()
            .await
        {
            Err(Error::Refused(reason)) => {
                client.require_collected(ts, &reason);
                Ok(Err(Error::Refused(reason)))
            }
            result => result.map(Ok),
        };
        pairs.extend(client.repeat("bulk scan", scan).await?);
    }
    pairs.retain(|(key, _)| keys.contains(key));
    client.record_read(&keys, ts, pairs);
    Ok(())
}

pub(super) async fn restore(client: &mut Client) {
    client.process.pause(500_000).await;
    let (keys, value) = (private_keys(client.process.client, 0), Bytes::from(format!("restore {}", client.round)));
    let pairs: Vec<_> = keys.iter().map(|key| (key.clone(), Some(value.clone()))).collect();
    let call = client.begin_call(&keys);
    client.repeat("bulk load", async |client| client.process.transactions().load(pairs.clone()).await).await;
    drop(call);
    expect_everywhere(client, &keys, &value, "a bulk load").await;
}

/// Checks that all `keys` now hold the `value` that an operation has reported to have written.
pub(super) async fn expect_everywhere(client: &mut Client, keys: &[Bytes], value: &Bytes, operation: &str) {
    let read = async |client: &mut Client| {
        let now = client.now().await;
        client.read(keys, now).await
    };
    let found = client.repeat("read", read).await;
    client.require("A-SUCCESS", keys.iter().all(|key| found.get(key) == Some(value)), || {
        format!("{operation} of {} succeeded, but the keys hold {}", value.show(), found.show())
    });
}
