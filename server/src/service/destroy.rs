//! `UnsafeDestroyRange`: a store deletes a range of transactional data in all regions that it overlaps.
//!
//! Clients send the request to all stores, because a TiKV store deletes only from its own disk. Here a deletion goes
//! through its region's log. Each store starts with the regions that it leads, so the stores share the writes. It then
//! visits the others too, because leaders move and a client may ask only one store; a range that is already empty costs
//! one read there, and no log entry.

use bytes::Bytes;
use client::Client;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::keyspace::{self, Mode};
use proto::pdpb::Region;
use storage::codec::decode_bytes_exact;
use storage::mvcc::Key;

use crate::maintenance::range;

/// Regions that are handled concurrently.
const CONCURRENCY: usize = 32;
/// Regions in one response of the scheduler.
const PAGE: u32 = 1024;

/// A part of the range, in keys as they are on the wire. An empty end is unbounded.
#[derive(Debug, PartialEq)]
struct Part {
    start: Bytes,
    end: Bytes,
    /// The store that leads the region in which it starts.
    leader: u64,
}

/// Deletes `[start, end)` for the store `store_id`. With API V2 the keys have their prefix, and stay in one keyspace.
///
/// # Errors
/// The text for the client. What was deleted before stays deleted.
pub(super) async fn destroy_range(
    client: &Client,
    store_id: u64,
    is_v2: bool,
    start: Bytes,
    end: Bytes,
) -> Result<(), String> {
    let id = is_v2.then(|| keyspace_of(&start, &end)).transpose()?;
    if !end.is_empty() && start >= end {
        return Ok(());
    }
    let regions = regions_in(client, &start, &end).await.map_err(|error| error.to_string())?;
    let mut owners = regions.iter().filter_map(|found| found.region.as_ref()).map(keyspace::of_region);
    if let Some(id) = id.filter(|id| owners.any(|owner| owner != Some(*id))) {
        return Err(format!("keyspace {id} does not exist; create a keyspace with `tinykv-ctl keyspace create NAME`"));
    }
    let mut parts = cut(start, end, &regions);
    parts.sort_by_key(|part| part.leader != store_id);
    let maintenance = &client.in_keyspace_id(id).maintenance();
    // The client adds the prefix itself. Without it, the end of the keyspace becomes the unbounded end.
    let bare = |key: Bytes| if is_v2 { key.slice(keyspace::PREFIX_LEN..) } else { key };
    let deletions = stream::iter(parts).map(|part| maintenance.destroy_range(range(bare(part.start), bare(part.end))));
    deletions.buffer_unordered(CONCURRENCY).try_collect().await.map_err(|error| error.to_string())
}

async fn regions_in(client: &Client, start: &[u8], end: &[u8]) -> client::Result<Vec<Region>> {
    let (mut from, end, mut regions) = (Key::bound(start), Key::bound(end), Vec::new());
    loop {
        let page = client.scheduler().scan_regions(&from, &end, PAGE).await?;
        let is_full = page.len() == PAGE as usize;
        from = page.last().and_then(|last| last.region.as_ref()).map(|last| last.end_key.clone()).unwrap_or_default();
        regions.extend(page);
        if !is_full || from.is_empty() || (!end.is_empty() && from >= end) {
            return Ok(regions);
        }
    }
}

/// The keyspace whose transactional keys include all of `[start, end)`.
fn keyspace_of(start: &[u8], end: &[u8]) -> Result<u32, String> {
    match keyspace::of_key(start) {
        Some((Mode::Txn, id)) if end.starts_with(&Mode::Txn.prefix(id)) || end == Mode::Txn.prefix(id + 1) => Ok(id),
        _ => {
            Err("with API V2, UnsafeDestroyRange needs a range within the transactional keys of one keyspace; delete \
                  raw keys with RawDeleteRange"
                .to_owned())
        }
    }
}

/// Cuts the range at the boundaries of `regions`. The parts cover all of it, even if the regions are stale or have gaps.
fn cut(start: Bytes, end: Bytes, regions: &[Region]) -> Vec<Part> {
    let leader_of = |found: &Region| found.leader.map_or(0, |leader| leader.store_id);
    let (mut parts, mut last) = (Vec::new(), Part { start, end, leader: regions.first().map_or(0, leader_of) });
    for found in regions {
        let boundary = found.region.as_ref().and_then(|region| decode_bytes_exact(&region.start_key).ok());
        let is_inside = |key: &Bytes| *key > last.start && (last.end.is_empty() || *key < last.end);
        if let Some(key) = boundary.map(Bytes::from).filter(is_inside) {
            let end = std::mem::replace(&mut last.end, key.clone());
            parts.push(std::mem::replace(&mut last, Part { start: key, end, leader: leader_of(found) }));
        }
    }
    parts.push(last);
    parts
}

#[cfg(test)]
mod tests {
    use proto::metapb;

    use super::*;

    #[test]
    fn the_parts_cover_exactly_the_range() {
        let region = |start_key, store_id| Region {
            region: Some(metapb::Region { start_key, ..Default::default() }),
            leader: Some(metapb::Peer { store_id, ..Default::default() }),
            ..Default::default()
        };
        let part =
            |start: &'static str, end: &'static str, leader| Part { start: start.into(), end: end.into(), leader };
        let regions =
            [(Key::bound(b"a"), 1), (Key::bound(b"d"), 2), ("exact raw key".into(), 3), (Key::bound(b"k"), 3)];
        let regions = regions.map(|(start_key, store_id)| region(start_key, store_id));
        assert_eq!(cut("b".into(), "k".into(), &regions), [part("b", "d", 1), part("d", "k", 2)]);
        assert_eq!(cut("b".into(), "".into(), &regions)[2], part("k", "", 3));
        assert_eq!(cut("b".into(), "c".into(), &[]), [part("b", "c", 0)]);
    }

    #[test]
    fn a_v2_range_stays_in_the_transactional_keys_of_one_keyspace() {
        assert_eq!(keyspace_of(b"x\0\0\x07", b"x\0\0\x08"), Ok(7));
        assert_eq!(keyspace_of(b"x\0\0\x07a", b"x\0\0\x07b"), Ok(7));
        for (start, end) in
            [("x\0\0\x07", ""), ("x\0\0\x07", "x\0\0\x08a"), ("r\0\0\x07", "r\0\0\x08"), ("", "x\0\0\x08")]
        {
            assert!(keyspace_of(start.as_bytes(), end.as_bytes()).is_err(), "{start:?}..{end:?}");
        }
    }
}
