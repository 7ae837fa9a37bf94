//! Fills a range that no other program writes, and deletes it with all its versions.
//!
//! Invariant A-SUCCESS: no version from before a successful deletion can be read. The other programs' reads show that
//! the neighbouring keys are intact.

use bytes::Bytes;
use client_core::Pair;
use futures_util::TryStreamExt;

use super::super::run::{private_keys, span};
use super::Client;
use crate::show::Show;

pub(super) async fn fill_and_delete(client: &mut Client) {
    client.process.pause(300_000).await;
    let keys = private_keys(client.process.client, client.round);
    for key in &keys {
        // One key in each transaction, so that no lock depends on a commit record that is deleted.
        let pair = vec![(key.clone(), Some(Bytes::from("doomed")))];
        let _any_outcome = client.process.transactions().load(pair).await;
    }
    // A delayed copy of one of those requests would write its key again.
    while client.world().has_requests_in_flight() {
        client.process.pause(50_000).await;
    }
    let call = client.begin_call(&keys);
    for _ in 0..client.process.rng.within(1..=4) {
        client.repeat("destroy_range", async |client| client.maintenance().destroy_range(span(&keys)).await).await;
    }
    drop(call);
    let scan = async |client: &mut Client| {
        client.process.transactions().snapshot().await?.scan(span(&keys)).try_collect::<Vec<Pair>>().await
    };
    let left = client.repeat("scan", scan).await;
    client.require("A-SUCCESS", left.is_empty(), || format!("a range deletion succeeded, but left {}", left.show()));
}
