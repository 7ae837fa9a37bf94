//! Raw requests, and keys that expire while the stores' expiry job runs.
//!
//! Invariant A-TTL: a key is readable until its TTL ends and not afterwards, and expiry never deletes a later value.

use std::time::Duration;

use bytes::Bytes;
use client_core::{Cluster, RawClient};

use super::super::run::private_keys;
use super::Client;
use crate::ext::transactions::own_client::raw;
use crate::show::Show;

const TTL_SECONDS: u64 = 1;

/// Calls the whole raw API, until the faults have ended.
pub(super) async fn call_everything(client: &mut Client) {
    let keys = private_keys(client.process.client, 0);
    let _call = client.begin_call(&keys);
    raw::use_and_read_back(client.process.fork(), keys).await;
}

/// Writes keys with a TTL, and overwrites one of them at about the time when they expire.
pub(super) async fn expire(client: &mut Client) {
    client.process.pause(200_000).await;
    let (keys, raw) =
        (private_keys(client.process.client, client.round), RawClient::new(client.process.sender.clone()));
    let _call = client.begin_call(&keys);
    let began = client.world().now().as_secs();
    for key in &keys[..2] {
        if raw.put_with_ttl(key.clone(), "mortal", TTL_SECONDS).await.is_err() {
            return client.process.restart();
        }
    }
    let expired = Duration::from_secs(client.world().now().as_secs() + TTL_SECONDS);
    let found = get(client, &keys[0]).await;
    if client.world().now().as_secs() < began + TTL_SECONDS {
        expect(client, &keys[0], found, Some("mortal"));
    }
    client.world().sleep(expired.saturating_sub(client.world().now())).await;
    client.process.pause(300_000).await;
    let put =
        async |client: &mut Client| RawClient::new(client.process.sender.clone()).put(keys[1].clone(), "kept").await;
    client.repeat("raw put", put).await;
    client.process.pause(300_000).await;
    for (key, expected) in keys.iter().zip([None, Some("kept")]) {
        let found = get(client, key).await;
        expect(client, key, found, expected);
    }
}

async fn get(client: &mut Client, key: &Bytes) -> Option<Bytes> {
    client.repeat("raw get", async |client| RawClient::new(client.process.sender.clone()).get(key.clone()).await).await
}

fn expect(client: &Client, key: &Bytes, found: Option<Bytes>, expected: Option<&'static str>) {
    client.require("A-TTL", found == expected.map(Bytes::from), || {
        format!("key {} holds {}, expected {}", key.show(), found.show(), expected.show())
    });
}
