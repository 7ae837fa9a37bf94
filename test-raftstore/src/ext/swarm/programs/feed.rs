//! Change feeds that start at any timestamp, pause, and resume from their checkpoint in a new process. Other feeds
//! of the same client come and go on the same streams, and read slowly.
//!
//! Invariant A-FINAL: only GC ends a feed. `history_check.rs` checks the changes.

use std::ops::Bound;

use bytes::Bytes;
use client_core::feed::shared::FeedId;
use client_core::feed::{Changes, Feed};
use client_core::{Cluster, Result};

use super::super::history_check::FeedBatch;
use super::super::run::span;
use super::Client;
use crate::ext::transactions::subscriber::Connection;

/// The most feeds beside the main one.
const OTHERS: usize = 3;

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
    let _call = client.begin_call(keys);
    // A few changes suspend a feed that has an unread batch.
    let read_ahead = [usize::MAX, 0, 300, 900][polls as usize % 4];
    // Two changes fit in 600 bytes, so the feeds have to rewind.
    let buffer_limit = if polls % 3 == 1 { 600 } else { usize::MAX };
    let (connection, mut last_stream) =
        (&mut Connection::new(&client.process.sender, read_ahead), client.world().random() / 2);
    let mut main = Consumer::open(client, connection, keys.to_vec(), *checkpoint, buffer_limit);
    let mut others: Vec<Consumer> = Vec::new();
    client.report(&format!("follows a feed from {checkpoint} to {until}"));
    for poll in 0.. {
        if poll >= polls && *checkpoint >= until {
            break;
        }
        if poll < polls && client.process.rng.chance(300) {
            if others.len() == OTHERS {
                connection.feeds.remove(others.remove(0).id);
            }
            let (keys, since) = (client.draw_keys(), client.draw_timestamp().await);
            others.push(Consumer::open(client, connection, keys, since, buffer_limit));
        }
        let ids = Vec::from_iter(others.iter().chain([&main]).map(|consumer| consumer.id));
        connection.poll(&ids, &mut last_stream).await;
        let read = main.read(client, connection);
        *checkpoint = main.checkpoint;
        read?;
        others.retain_mut(|other| client.process.rng.chance(600) || other.read(client, connection).is_ok());
        connection.resolve_old_locks(&ids).await;
        let longest_pause = if client.process.rng.chance(30) { 800_000 } else { 60_000 };
        // A store sends only a few rows for each poll, so a long backlog would outlast the time for healing.
        let haste = if client.process.env.is_closed() { 10 } else { 1 };
        client.process.pause(longest_pause / haste).await;
    }
    Ok(())
}

struct Consumer {
    id: FeedId,
    keys: Vec<Bytes>,
    is_unbounded: bool,
    checkpoint: u64,
}

impl Consumer {
    fn open(client: &Client, connection: &mut Connection, keys: Vec<Bytes>, since: u64, buffer_limit: usize) -> Self {
        // An unbounded feed of API V1 also passes the regions of the keyspaces.
        let is_unbounded = keys == client.run.keys;
        let bound = |key: &Bytes| if is_unbounded { Bound::Unbounded } else { Bound::Included(key.clone()) };
        let range = (bound(span(&keys).start()), bound(span(&keys).end()));
        let mut feed =
            Feed::in_keyspace(client.scope(), 0, &range, since, false).expect("invariant: the range has keys");
        feed.set_buffer_limit(buffer_limit);
        Self { id: connection.feeds.add(feed), keys, is_unbounded, checkpoint: since }
    }

    /// Records all available batches for the history check.
    fn read(&mut self, client: &Client, connection: &mut Connection) -> Result<()> {
        while let Some(batch) = connection.feeds.next_changes(self.id).transpose() {
            let Changes { mut changes, resolved_ts } =
                batch.inspect_err(|error| client.require_collected(self.checkpoint, &error.to_string()))?;
            changes.retain(|change| !self.is_unbounded || self.keys.contains(&change.key));
            let since = std::mem::replace(&mut self.checkpoint, resolved_ts);
            let batch = FeedBatch { scope: client.scope(), keys: self.keys.clone(), since, resolved_ts, changes };
            client.run.claims.borrow_mut().batches.push(batch);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use super::super::super::{Features, prepare_with};
    use super::super::transactions::write;
    use super::*;
    use crate::ext::transactions::tasks::Owner;

    #[test]
    fn after_healing_a_feed_with_a_small_buffer_soon_reads_a_long_backlog() {
        let (mut sim, run) = prepare_with(0, Features::default());
        let keys = run.keys[..4].to_vec();
        let (mut client, took) = (Client::new(&sim, &run, 1, None, 0), Rc::new(Cell::new(None)));
        let result = took.clone();
        sim.ext.transactions.tasks.spawn(Owner::Client(1), async move {
            client.process.use_defaults();
            for _ in 0..100 {
                write(&mut client, &keys).await.unwrap();
            }
            client.process.env.close();
            let (until, began) = (client.now().await, client.world().now());
            watch(&mut client, &keys, &mut 1, until, 1).await.unwrap();
            result.set(Some(client.world().now() - began));
        });
        while took.get().is_none() {
            sim.run_event().unwrap();
        }
        assert!(took.get().unwrap().as_secs() < 15, "{took:?}");
    }
}
