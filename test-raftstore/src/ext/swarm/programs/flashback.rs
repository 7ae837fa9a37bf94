//! An administrator who reverts shared keys while they are in use, and repeats the command until it has an outcome.
//!
//! `history_check.rs` checks the result. A region that stays closed violates L-SERVICE.

use bytes::Bytes;
use client_core::{Error, Result};

use super::super::history_check::Flashback;
use super::super::run::span;
use super::Client;
use crate::show::interval;

pub(super) async fn revert(client: &mut Client) {
    client.process.pause(900_000).await;
    let (mut keys, mut version) = (client.draw_keys(), client.draw_timestamp().await);
    if let Some(last) = client.run.claims.borrow().flashbacks.last().filter(|_| client.process.rng.chance(200)) {
        // The same command again, perhaps while another administrator still runs it.
        (keys, version) = (last.keys.clone(), last.version);
    }
    let _call = client.begin_call(&keys);
    let resets = client.world().scheduler().resets();
    loop {
        match client.attempt("flashback", async |client| request(client, &keys, version).await).await {
            Ok(_) => return,
            Err(Error::Refused(reason)) if reason.contains("safe point") => {
                if client.world().scheduler().resets() == resets {
                    return;
                }
                // The hold of an interrupted attempt was lost, and its regions may be closed.
                version = client.now().await;
            }
            Err(Error::Refused(reason))
                if reason.contains("its record is lost")
                    && client.process.env.is_closed()
                    && client.world().scheduler().resets() > resets =>
            {
                let _repeated = client.attempt("open all regions", async |client| open_all(client).await).await;
            }
            Err(_) => client.process.pause(200_000).await,
        }
    }
}

/// The remedy for closed regions that no record attributes to a range: a flashback of all keys to the present.
pub(super) async fn open_all(client: &Client) -> Result<()> {
    let (scope, keys, version) = (client.scope(), client.run.keys.clone(), client.now().await);
    client.run.claims.borrow_mut().flashbacks.push(Flashback { scope, keys, version, commit_ts: None });
    client.maintenance().flashback(.., version).await.map(drop)
}

/// Runs the command once, and records it.
pub(super) async fn request(client: &Client, keys: &[Bytes], version: u64) -> Result<u64> {
    let record = |commit_ts| {
        let flashback = Flashback { scope: client.scope(), keys: keys.to_vec(), version, commit_ts };
        client.run.claims.borrow_mut().flashbacks.push(flashback);
    };
    record(None);
    client.process.env.log(format!("client {} reverts {} to {version}", client.process.client, interval(&span(keys))));
    client.maintenance().flashback(span(keys), version).await.inspect(|commit_ts| record(Some(*commit_ts)))
}
