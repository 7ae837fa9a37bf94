//! A client of API V1 that reads, writes and deletes the very keys that the keyspaces use.
//!
//! K-APART: it finds nothing, and no write of it succeeds. If a deletion removes anything, the keyspace's own clients
//! report the loss.

use bytes::Bytes;
use client_core::txn::Mode as TxnMode;
use client_core::{Layout, Maintenance, Pair, RawClient, Result};
use futures_util::TryStreamExt;
use proto::keyspace::Mode;

use super::Process;
use super::tenants::session_keys;
use crate::show::Show;

/// Makes calls until the run ends.
pub(super) async fn probe(mut process: Process) {
    while !process.env.is_closed() {
        process.pause(100_000).await;
        let Some(id) = process.rng.pick(&process.env.tenants.ids()).copied() else { continue };
        let Some(key) = process.rng.pick(&session_keys()).cloned() else { continue };
        let (call, found) = match process.rng.chance(500) {
            true => ("outsider raw", raw_call(&mut process, id, &key).await),
            false => ("outsider transactional", transactional_call(&mut process, id, &key).await),
        };
        process.count(call, &found);
        let found = found.unwrap_or_default();
        require!(process.env, "K-APART", found.is_empty(), "API V1 read or wrote in keyspace {id}: {}", found.show());
    }
}

fn range_of(mode: Mode, id: u32) -> std::ops::Range<Bytes> {
    Bytes::copy_from_slice(&mode.prefix(id))..Bytes::copy_from_slice(&mode.prefix(id + 1))
}

/// Returns the pairs that it has read or written.
async fn raw_call(process: &mut Process, id: u32, key: &Bytes) -> Result<Vec<Pair>> {
    // A raw V1 key is stored as it is, so this one names the keyspace's record.
    let (key, range) = (Layout::raw(Some(id)).place(key), range_of(Mode::Raw, id));
    let raw = RawClient::new(process.sender.clone());
    match process.rng.below(6) {
        0 => raw.batch_get([key]).await,
        1 => raw.scan(range).try_collect().await,
        2 => raw.scan_backwards(range).try_collect().await,
        3 => raw.put(key.clone(), "outsider").await.map(|()| vec![(key, "outsider".into())]),
        4 => raw.delete(key).await.map(|()| Vec::new()),
        _ => raw.delete_range(range).await.map(|()| Vec::new()),
    }
}

/// Returns the pairs that it has read or written.
async fn transactional_call(process: &mut Process, id: u32, key: &Bytes) -> Result<Vec<Pair>> {
    let (key, range) = (Layout::transactional(Some(id)).wire_key(key), range_of(Mode::Txn, id));
    let mut txn = process.transactions().begin(TxnMode::OPTIMISTIC).await?;
    match process.rng.below(6) {
        0 => txn.batch_get([key]).await.map(Vec::from_iter),
        1 => txn.scan(range).try_collect().await,
        2 => txn.scan_backwards(range).try_collect().await,
        3 => {
            txn.put(key.clone(), "outsider").await?;
            txn.commit().await.map(|_| vec![(key, "outsider".into())])
        }
        4 => {
            txn.delete(key).await?;
            txn.commit().await.map(|_| Vec::new())
        }
        _ => Maintenance::new(process.sender.clone()).destroy_range(range).await.map(|()| Vec::new()),
    }
}
