//! A region's sessions in the KV engine, and their eviction.
//!
//! Owner: the region's apply worker. Invariants: a [`Table`] caches every record that is in the worker's unwritten
//! batch, and no result depends on what else it caches. The constants decide replicated state, so changing one needs a
//! new format.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, btree_map::Entry},
};

use bytes::Bytes;
use prost::Message;
use proto::extpb::{self, SessionRow, SessionSummary, SessionTable};
use storage::{Cf, Cursor, Durability, Engine, Reader, WriteBatch};

use super::session::Session;
use crate::{
    error::{Error, Result},
    keys, records,
};

/// A session may be evicted once another has a stamp that is this many milliseconds later.
const LIFETIME: u64 = 15 * 60 * 1000;
/// The most weight that an eviction keeps. The next one is due when the weight has doubled.
const KEPT_WEIGHT: u64 = 4096;
/// The most weight that a split copies to all its parts together.
const SPLIT_WEIGHT: u64 = 16 * KEPT_WEIGHT;
/// Smaller tables are not worth a scan.
const MIN_EVICTION_WEIGHT: u64 = 8;
const BYTES_PER_WEIGHT: usize = 64;
/// What a record needs in a snapshot besides its value.
const ROW_BYTES: usize = 16;

fn weight_of(record: &extpb::Session) -> u64 {
    (record.encoded_len() + ROW_BYTES).div_ceil(BYTES_PER_WEIGHT) as u64
}

/// Keeps the newest sessions up to a weight of `limit`, and returns the others, whose stamps it adds to the horizon.
fn trim(
    sessions: &mut Vec<(u64, extpb::Session)>,
    summary: &mut SessionSummary,
    now: u64,
    limit: u64,
) -> Vec<(u64, extpb::Session)> {
    sessions.sort_by_key(|(_, record)| Reverse(record.stamp));
    let (expired, mut count, mut kept) = (summary.horizon.max(now.saturating_sub(LIFETIME)), 0, 0);
    while let Some((_, record)) = sessions.get(count) {
        if record.stamp <= expired || kept + weight_of(record) > limit {
            summary.horizon = summary.horizon.max(record.stamp);
            break;
        }
        (count, kept) = (count + 1, kept + weight_of(record));
    }
    (summary.weight, summary.kept_weight) = (kept, kept);
    sessions.split_off(count)
}

fn summary_key(region_id: u64) -> Vec<u8> {
    keys::with_region(keys::SESSIONS, region_id)
}

fn session_key(region_id: u64, id: u64) -> Vec<u8> {
    let mut key = summary_key(region_id);
    key.extend_from_slice(&id.to_be_bytes());
    key
}

fn end_key(region_id: u64) -> Vec<u8> {
    [session_key(region_id, u64::MAX), vec![0]].concat()
}

/// All that the engine has of a region's sessions.
pub(in crate::ext) fn read(kv: &impl Reader, region_id: u64) -> Result<SessionTable> {
    let mut table = SessionTable::default();
    table.summary = records::read(kv, Cf::Raft, &summary_key(region_id))?;
    if table.summary.is_none() {
        return Ok(table);
    }
    let mut cursor = kv.cursor(Cf::Raft, Some(&session_key(region_id, 0)), Some(&end_key(region_id)))?;
    cursor.seek_to_first();
    while cursor.valid() {
        let corrupted = || Error::Corrupted(format!("{} is not the key of a session", storage::hex::hex(cursor.key())));
        let id = u64::from_be_bytes(*cursor.key().last_chunk().ok_or_else(corrupted)?);
        table.rows.push(row(id, records::decode(Bytes::copy_from_slice(cursor.value()), cursor.key())?));
        cursor.next();
    }
    cursor.status()?;
    Ok(table)
}

fn row(id: u64, session: extpb::Session) -> SessionRow {
    let mut row = SessionRow::default();
    (row.id, row.session) = (id, Some(session));
    row
}

/// Gives these sessions to a region that has none.
pub(in crate::ext) fn put(batch: &mut WriteBatch, region_id: u64, table: &SessionTable) {
    let Some(summary) = &table.summary else { return };
    batch.put(Cf::Raft, summary_key(region_id), summary.encode_to_vec());
    for (id, session) in table.rows.iter().filter_map(|row| Some((row.id, row.session.as_ref()?))) {
        batch.put(Cf::Raft, session_key(region_id, id), session.encode_to_vec());
    }
}

/// Deletes a region's sessions. A region that certainly has none is spared the range tombstone.
pub(in crate::ext) fn delete(kv: &impl Reader, batch: &mut WriteBatch, region_id: u64) {
    if !matches!(kv.get(Cf::Raft, &summary_key(region_id)), Ok(None)) {
        batch.delete_range(Cf::Raft, summary_key(region_id), end_key(region_id));
    }
}

/// Deletes the sessions of a region whose tombstone is durable. Each start of the store repeats this.
pub(in crate::ext) fn delete_destroyed(kv: &impl Engine, region_id: u64) -> Result<()> {
    let mut batch = WriteBatch::new();
    delete(kv, &mut batch, region_id);
    if !batch.is_empty() {
        kv.write(batch, Durability::Buffered)?;
    }
    Ok(())
}

#[derive(Default)]
struct Cached {
    session: Session,
    /// The weight of its record; 0 if it has none.
    weight: u64,
}

/// A write-through cache of a region's sessions.
pub(in crate::ext) struct Table {
    region_id: u64,
    summary: SessionSummary,
    cached: BTreeMap<u64, Cached>,
    /// The sessions that were changed since [`save`](Self::save).
    changed: Vec<u64>,
    /// The weight that the cache has gained since [`take_growth`](Self::take_growth).
    growth: u64,
}

impl Table {
    pub(super) fn open(kv: &impl Reader, region_id: u64) -> Result<Self> {
        let summary = records::read(kv, Cf::Raft, &summary_key(region_id))?.unwrap_or_default();
        Ok(Self { region_id, summary, cached: BTreeMap::new(), changed: Vec::new(), growth: 1 })
    }

    pub(super) fn horizon(&self) -> u64 {
        self.summary.horizon
    }

    pub(super) fn take_growth(&mut self) -> u64 {
        std::mem::take(&mut self.growth)
    }

    /// A session, which is created if it is unknown.
    pub(super) fn change(&mut self, kv: &impl Reader, id: u64) -> Result<&mut Session> {
        self.changed.push(id);
        let cached = match self.cached.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let record = records::read(kv, Cf::Raft, &session_key(self.region_id, id))?;
                let load = |record| Cached { session: Session::from_record(&record), weight: weight_of(&record) };
                let cached = unknown.insert(record.map(load).unwrap_or_default());
                self.growth += cached.weight;
                cached
            }
        };
        Ok(&mut cached.session)
    }

    /// Adds the changed sessions to the batch, and evicts others if that is due. `now` is a stamp, or 0.
    pub(super) fn save(&mut self, kv: &impl Reader, batch: &mut WriteBatch, now: u64) -> Result<()> {
        let before = self.summary;
        self.changed.sort_unstable();
        self.changed.dedup();
        for id in self.changed.drain(..) {
            let cached = self.cached.get_mut(&id).expect("invariant: a changed session is cached");
            let record = cached.session.to_record();
            let old_weight = std::mem::replace(&mut cached.weight, weight_of(&record));
            self.summary.weight = self.summary.weight.saturating_add(cached.weight).saturating_sub(old_weight);
            self.growth += cached.weight.saturating_sub(old_weight);
            batch.put(Cf::Raft, session_key(self.region_id, id), record.encode_to_vec());
        }
        if self.summary.weight >= MIN_EVICTION_WEIGHT.max(self.summary.kept_weight.saturating_mul(2)) {
            self.evict(kv, batch, now)?;
        }
        if self.summary != before {
            batch.put(Cf::Raft, summary_key(self.region_id), self.summary.encode_to_vec());
        }
        Ok(())
    }

    fn evict(&mut self, kv: &impl Reader, batch: &mut WriteBatch, now: u64) -> Result<()> {
        let mut sessions = Vec::from_iter(self.records(kv)?);
        for (id, _) in trim(&mut sessions, &mut self.summary, now, KEPT_WEIGHT) {
            batch.delete(Cf::Raft, session_key(self.region_id, id));
            self.cached.insert(id, Cached::default());
            self.growth += 1;
        }
        Ok(())
    }

    /// All sessions, as they are once the batch is written.
    fn records(&self, kv: &impl Reader) -> Result<BTreeMap<u64, extpb::Session>> {
        let stored = read(kv, self.region_id)?.rows.into_iter().filter(|row| !self.cached.contains_key(&row.id));
        let cached = self.cached.iter().filter(|(_, cached)| cached.weight > 0);
        let cached = cached.map(|(id, cached)| (*id, cached.session.to_record()));
        Ok(stored.filter_map(|row| Some((row.id, row.session?))).chain(cached).collect())
    }

    /// The sessions for each of the `parts` of a split.
    pub(super) fn export(&self, kv: &impl Reader, parts: usize) -> Result<SessionTable> {
        let (mut sessions, mut summary) = (Vec::from_iter(self.records(kv)?), self.summary);
        trim(&mut sessions, &mut summary, 0, KEPT_WEIGHT.min(SPLIT_WEIGHT / parts as u64));
        let mut table = SessionTable::default();
        table.summary = Some(summary).filter(|summary| *summary != SessionSummary::default());
        table.rows = sessions.into_iter().map(|(id, record)| row(id, record)).collect();
        Ok(table)
    }

    /// Adds the sessions of a region that merges into this one.
    pub(super) fn absorb(&mut self, kv: &impl Reader, batch: &mut WriteBatch, source: SessionTable) -> Result<()> {
        let Some(summary) = source.summary else { return Ok(()) };
        self.summary.horizon = self.summary.horizon.max(summary.horizon);
        batch.put(Cf::Raft, summary_key(self.region_id), self.summary.encode_to_vec());
        for row in source.rows {
            self.change(kv, row.id)?.unite(Session::from_record(&row.session.unwrap_or_default()));
        }
        self.save(kv, batch, 0)
    }
}
