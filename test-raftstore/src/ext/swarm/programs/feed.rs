//! Change feeds that start at any timestamp, pause, and resume from their checkpoint in a new process.
//!
//! Invariant A-FINAL: only GC ends a feed. `history_check.rs` checks the changes.

use std::ops::Bound;

use bytes::Bytes;
use client_core::feed::{Changes, Feed};
use client_core::{Cluster, Result};

use super::super::history_check::FeedBatch;
use super::super::run::span;
use super::Client;
use crate::ext::transactions::subscriber::Connection;

pub(super) async fn follow(client: &mut Client) {
    client.process.pause(200_000).await;
    let keys = if client.process.rng.chance(300) { client.run.keys.clone() } else { client.draw_keys() };
    let mut checkpoint =
        if client.process.rng.chance(600) { client.now().await } else { client.draw_timestamp().await };
    for _ in 0..client.process.rng.within(1..=3) {
        let (until, polls) = (client.now().await, client.process.rng.within(1..=15));
        let _recorded = client.attempt("feed", async |it| watch(it, &keys, &mut checkpoint, until, polls).await).await;
    }
}

/// Follows `keys` from `checkpoint` on, until that reaches `until` and the feed has polled at least `polls` times.
pub(super) async fn watch(
    client: &mut Client,
    keys: &[Bytes],
    checkpoint: &mut u64,
    until: u64,
    polls: u64,
) -> Result<()> {
    let (_call, scope) = (client.begin_call(keys), client.scope());
    // An unbounded feed of API V1 also passes the regions of the keyspaces.
    let is_unbounded = keys == client.run.keys;
    let bound = |key: &Bytes| if is_unbounded { Bound::Unbounded } else { Bound::Included(key.clone()) };
    let range = (bound(span(keys).start()), bound(span(keys).end()));
    let feed = Feed::in_keyspace(scope, 0, &range, *checkpoint, false).expect("invariant: the range has keys");
    let (mut connection, mut last_stream) = (Connection::new(feed), client.world().random() / 2);
    if polls % 3 == 1 {
        // Two changes fit, so the feed has to rewind.
        connection.feed.set_buffer_limit(600);
    }
    client.report(&format!("follows a feed from {checkpoint} to {until}"));
    for poll in 0.. {
        if poll >= polls && *checkpoint >= until {
            break;
        }
        if let Err(error) = connection.poll(&client.process.sender, &mut last_stream).await {
            client.require_collected(*checkpoint, &error.to_string());
            return Err(error);
        }
        while let Some(Changes { mut changes, resolved_ts }) = connection.feed.next_changes() {
            changes.retain(|change| !is_unbounded || keys.contains(&change.key));
            let since = std::mem::replace(checkpoint, resolved_ts);
            let batch = FeedBatch { scope, keys: keys.to_vec(), since, resolved_ts, changes };
            client.run.claims.borrow_mut().batches.push(batch);
        }
        connection.resolve_old_locks(&client.process.sender).await;
        let longest_pause = if client.process.rng.chance(30) { 800_000 } else { 60_000 };
        client.process.pause(longest_pause).await;
    }
    Ok(())
}
