//! The stored versions of the keys, written in pieces.
//!
//! One deletion or compaction can touch a million versions. As one log entry, it would delay the group's heartbeats and
//! the timestamp window for seconds. So a large revision takes several writes, and all but the last leave the record
//! [`ETCD_OPEN_REVISION`]. Readers ignore that revision, and the next write deletes it if it was interrupted.
//!
//! Owner: [`Etcd`](super::Etcd). Invariant: every reader sees all versions of a revision, or none.

use bytes::Bytes;
use prost::Message;
use proto::format;
use storage::{Cf, Cursor, Durability, Engine, Reader, WriteBatch};

use super::commits::Commits;
use super::history::{Position, VERSION_BYTES, Version};
use crate::state::records::{ETCD_COMPACTED, ETCD_OPEN_REVISION, ETCD_VERSIONS, FORMAT, put_message, put_u64};
use crate::state::{Error, Result};

/// The size of one write, counted as for the quota. The changes that a request spells out fit into one.
const PIECE_BYTES: usize = 2 << 20;

pub(super) struct VersionWriter<E> {
    engine: E,
    pub(super) piece_bytes: usize,
    /// False only if no interrupted revision is stored.
    may_be_interrupted: bool,
    /// Takes the writes instead of the engine, if the state has group commit.
    pub(super) commits: Option<Commits>,
}

impl<E: Engine> VersionWriter<E> {
    pub(super) fn new(engine: E) -> Self {
        Self { engine, piece_bytes: PIECE_BYTES, may_be_interrupted: true, commits: None }
    }

    fn submit(&mut self, batch: WriteBatch) -> Result<()> {
        match &mut self.commits {
            Some(commits) => commits.push(batch),
            None => self.engine.write(batch, Durability::Sync)?,
        }
        Ok(())
    }

    /// Writes the versions of the next revision. They take effect together with the records in `batch`.
    pub(super) fn write(&mut self, versions: &[&Version], mut batch: WriteBatch) -> Result<()> {
        if versions.is_empty() && batch.is_empty() {
            return Ok(());
        }
        self.discard_interrupted()?;
        // An older member would read a piece alone. No read may fail once a piece is queued.
        let has_pieces =
            self.split_piece(versions).is_some() && number(&self.engine, FORMAT)? >= format::ETCD_PIECES.into();
        let mut rest = versions;
        while has_pieces && let Some((piece, later)) = self.split_piece(rest) {
            let mut staged = WriteBatch::new();
            put_u64(&mut staged, ETCD_OPEN_REVISION, piece[0].kv.mod_revision as u64);
            put_versions(&mut staged, piece);
            self.may_be_interrupted = true;
            self.submit(staged)?;
            rest = later;
        }
        put_versions(&mut batch, rest);
        if self.may_be_interrupted {
            batch.delete(Cf::Default, ETCD_OPEN_REVISION);
        }
        self.submit(batch)?;
        self.may_be_interrupted = false;
        Ok(())
    }

    /// The first piece and the rest. `None` if one write suffices.
    fn split_piece<'a, 'v>(&self, versions: &'a [&'v Version]) -> Option<Split<'a, 'v>> {
        let mut bytes = 0;
        let filled = versions.iter().position(|version| {
            bytes += version.bytes();
            bytes >= self.piece_bytes
        });
        filled.map(|last| last + 1).filter(|length| *length < versions.len()).map(|length| versions.split_at(length))
    }

    fn discard_interrupted(&mut self) -> Result<()> {
        if self.may_be_interrupted
            && let Some(revision) = open_revision(&self.engine)?
        {
            let count = last_before(&self.engine, i64::MAX)?.map_or(0, |last| last.place + 1);
            let positions = Vec::from_iter((0..count).map(|place| (revision, place)));
            for piece in positions.chunks(self.deletions_per_piece()) {
                self.submit(deletions(piece))?;
            }
            let mut batch = WriteBatch::new();
            batch.delete(Cf::Default, ETCD_OPEN_REVISION);
            self.submit(batch)?;
        }
        self.may_be_interrupted = false;
        Ok(())
    }

    pub(super) fn deletions_per_piece(&self) -> usize {
        self.piece_bytes.div_ceil(VERSION_BYTES)
    }

    /// Records a compaction, and deletes a piece of the versions that it has made obsolete.
    pub(super) fn compact(&mut self, revision: i64, piece: &[Position]) -> Result<()> {
        let mut batch = deletions(piece);
        put_u64(&mut batch, ETCD_COMPACTED, revision as u64);
        self.submit(batch)
    }
}

type Split<'a, 'v> = (&'a [&'v Version], &'a [&'v Version]);

pub(super) fn put_versions(batch: &mut WriteBatch, versions: &[&Version]) {
    versions.iter().for_each(|version| put_message(batch, key_at(version.position()), *version));
}

fn deletions(positions: &[Position]) -> WriteBatch {
    let mut batch = WriteBatch::new();
    positions.iter().for_each(|position| batch.delete(Cf::Default, key_at(*position)));
    batch
}

/// The versions of all complete revisions from `revision` on, sorted by position.
pub(super) fn load_from(snapshot: &impl Reader, revision: i64) -> Result<Vec<Version>> {
    let (start, end) = (key_at((revision, 0)), key_at((open_revision(snapshot)?.unwrap_or(i64::MAX), 0)));
    let mut cursor = snapshot.cursor(Cf::Default, Some(&start), Some(&end))?;
    cursor.seek_to_first();
    let mut versions = Vec::new();
    while cursor.valid() {
        versions.push(decode(&cursor)?);
        cursor.next();
    }
    cursor.status()?;
    Ok(versions)
}

/// The last version of the newest complete revision.
pub(super) fn load_newest(snapshot: &impl Reader) -> Result<Option<Version>> {
    last_before(snapshot, open_revision(snapshot)?.unwrap_or(i64::MAX))
}

fn last_before(reader: &impl Reader, revision: i64) -> Result<Option<Version>> {
    let mut cursor = reader.cursor(Cf::Default, Some(ETCD_VERSIONS), Some(&key_at((revision, 0))))?;
    cursor.seek_to_last();
    cursor.status()?;
    cursor.valid().then(|| decode(&cursor)).transpose()
}

fn open_revision(reader: &impl Reader) -> Result<Option<i64>> {
    Ok(Some(number(reader, ETCD_OPEN_REVISION)? as i64).filter(|revision| *revision > 0))
}

/// A record of eight bytes; 0 if it is absent.
pub(super) fn number(reader: &impl Reader, key: &[u8]) -> Result<u64> {
    let Some(value) = reader.get(Cf::Default, key)? else { return Ok(0) };
    Ok(u64::from_be_bytes(value.as_ref().try_into().map_err(|error| corrupted(key, error))?))
}

fn key_at((revision, place): Position) -> Bytes {
    [ETCD_VERSIONS, &revision.to_be_bytes(), &place.to_be_bytes()].concat().into()
}

fn decode(cursor: &impl Cursor) -> Result<Version> {
    Version::decode(cursor.value()).map_err(|error| corrupted(cursor.key(), error))
}

fn corrupted(key: &[u8], cause: impl std::fmt::Display) -> Error {
    let message = format!("scheduler record {}: {cause}", key.escape_ascii());
    Error::Storage(storage::Error::Corrupted { message })
}
