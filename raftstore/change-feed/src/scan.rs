//! What a region holds when a subscription begins: the locks, and what was committed since the client has last heard.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use bytes::Bytes;
use proto::cdcpb::{
    Error,
    event::{LogType, Row, row::OpType},
};
use raftstore::{RegionSnapshot, records::applied_index};
use storage::{
    Cf, Cursor, Reader, Result,
    kv::AnyStorage,
    mvcc::{Key, Lock, LockKind, LockRecord, MvccTxn, Write, WriteKind, split_versioned},
    txn::TxnStore,
};

use crate::{
    Open,
    errors::{busy, unreadable},
    subscription::{Wanted, prewrite},
};

/// Versions of a key that are passed one by one before a seek is cheaper.
const STEPS: usize = 8;

/// Encoded bounds; an empty end is unbounded.
type Range<'a> = (&'a [u8], &'a [u8]);

/// The locks in a range behind which there is something to commit.
///
/// # Errors
/// Those of the engine.
pub fn open_locks<R: Reader>(snapshot: &R, (start, end): Range<'_>) -> Result<Vec<(Bytes, Open)>> {
    let mut cursor = snapshot.cursor(Cf::Lock, Some(start), (!end.is_empty()).then_some(end))?;
    let mut locks = Vec::new();
    cursor.seek_to_first();
    while cursor.valid() {
        if let Some(open) = Open::of(&Lock::parse(cursor.value())?) {
            locks.push((Bytes::copy_from_slice(cursor.key()), open));
        }
        cursor.next();
    }
    cursor.status()?;
    Ok(locks)
}

/// What has to be known of a snapshot before it is scanned.
#[derive(Debug)]
pub struct Beginning {
    /// The wanted keys of the region.
    pub range: (Bytes, Bytes),
    /// The snapshot has the region's log up to this entry.
    pub index: u64,
    /// What holds up the resolved timestamp.
    pub locks: Vec<(Bytes, Open)>,
}

impl Beginning {
    /// Looks at the snapshot of a region.
    ///
    /// # Errors
    /// Those of the engine, as the client hears them.
    pub fn of<R: Reader>(snapshot: &RegionSnapshot<R>, wanted: &Wanted) -> Result<Self, Box<Error>> {
        Self::read(snapshot, wanted, |error| Box::new(busy(&error)))
    }

    /// Like [`of`](Self::of), and also reports corruption to the store.
    ///
    /// # Errors
    /// Those of [`of`](Self::of).
    pub fn in_store<R: Reader, S: AnyStorage>(
        store: &TxnStore<S>,
        snapshot: &RegionSnapshot<R>,
        wanted: &Wanted,
    ) -> Result<Self, Box<Error>> {
        Self::read(snapshot, wanted, |error| unreadable(store, snapshot.region.id, error))
    }

    fn read<R: Reader>(
        RegionSnapshot { snapshot, region, .. }: &RegionSnapshot<R>,
        wanted: &Wanted,
        on_error: impl FnOnce(storage::Error) -> Box<Error>,
    ) -> Result<Self, Box<Error>> {
        let start = (&wanted.start).max(&region.start_key).clone();
        let end = match (wanted.end.is_empty(), region.end_key.is_empty()) {
            (true, _) => region.end_key.clone(),
            (false, true) => wanted.end.clone(),
            (false, false) => (&wanted.end).min(&region.end_key).clone(),
        };
        let index = applied_index(snapshot, region.id).map_err(|error| Box::new(busy(&error)))?;
        let locks = open_locks(snapshot, (&start, &end)).map_err(on_error)?;
        Ok(Self { range: (start, end), index, locks })
    }
}

/// See the module. It has no hold on the engine between two pieces.
#[derive(Clone, Debug)]
pub struct Scan {
    range: (Bytes, Bytes),
    /// The client knows what was committed up to here.
    since: u64,
    old_values: bool,
    next: Place,
}

/// The record that a scan looks at next. All locks come first.
#[derive(Clone, Debug)]
enum Place {
    Lock(Bytes),
    Write(Bytes),
    End,
}

/// Some rows that go together.
struct Piece {
    rows: Vec<Row>,
    bytes: usize,
    most: usize,
}

impl Piece {
    fn is_full(&self) -> bool {
        self.bytes >= self.most
    }

    fn push(&mut self, row: Row) {
        self.bytes += size_of_row(&row);
        self.rows.push(row);
    }
}

/// Bytes that a row takes in memory.
pub fn size_of_row(row: &Row) -> usize {
    size_of::<Row>() + row.key.len() + row.value.len() + row.old_value.len()
}

impl Scan {
    /// A scan of a range, see [`Beginning`], for what was committed later than `since`.
    pub fn new(range: (Bytes, Bytes), since: u64, old_values: bool) -> Self {
        let next = Place::Lock(range.0.clone());
        Self { range, since, old_values, next }
    }

    /// The next rows, of about `most` bytes; none at the end. The snapshot has to be the same each time.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn next_rows<R: Reader>(&mut self, snapshot: &R, most: usize) -> Result<Vec<Row>> {
        let mut piece = Piece { rows: Vec::new(), bytes: 0, most };
        if let Place::Lock(from) = &self.next {
            self.next = self.read_locks(snapshot, from, &mut piece)?;
        }
        if let Place::Write(from) = &self.next {
            self.next = self.read_writes(snapshot, from, &mut piece)?;
        }
        Ok(piece.rows)
    }

    fn end(&self) -> Option<&[u8]> {
        (!self.range.1.is_empty()).then_some(&self.range.1)
    }

    fn read_locks<R: Reader>(&self, snapshot: &R, from: &[u8], piece: &mut Piece) -> Result<Place> {
        let mut cursor = snapshot.cursor(Cf::Lock, Some(from), self.end())?;
        cursor.seek_to_first();
        while cursor.valid() {
            if piece.is_full() {
                return Ok(Place::Lock(Bytes::copy_from_slice(cursor.key())));
            }
            let (key, lock) = (Key::from_encoded(cursor.key()), Lock::parse(cursor.value())?);
            if Open::of(&lock).is_some() {
                let generation = LockRecord::parse(cursor.value())?.generation();
                piece.push(Row { generation, ..self.prewritten(snapshot, &key, &lock)? });
            }
            cursor.next();
        }
        cursor.status()?;
        Ok(Place::Write(self.range.0.clone()))
    }

    fn read_writes<R: Reader>(&self, snapshot: &R, from: &[u8], piece: &mut Piece) -> Result<Place> {
        let mut cursor = snapshot.passing_cursor(Cf::Write, Some(from), self.end())?;
        cursor.seek_to_first();
        while cursor.valid() {
            if piece.is_full() {
                return Ok(Place::Write(Bytes::copy_from_slice(cursor.key())));
            }
            let (encoded, commit_ts) = split_versioned(cursor.key())?;
            let key = Key::from_encoded(encoded);
            if commit_ts <= self.since {
                pass(&mut cursor, &key)?;
                continue;
            }
            let write = Write::parse(cursor.value())?;
            cursor.next();
            match write.kind() {
                WriteKind::Put | WriteKind::Delete => piece.push(self.committed(snapshot, &key, commit_ts, write)?),
                WriteKind::Lock | WriteKind::Rollback => {}
            }
        }
        cursor.status()?;
        Ok(Place::End)
    }

    fn prewritten<R: Reader>(&self, snapshot: &R, key: &Key, lock: &Lock) -> Result<Row> {
        let txn = MvccTxn::new(snapshot, lock.start_ts);
        let value = match lock.kind() {
            LockKind::Put => txn.value_at(key, lock.start_ts, lock.short_value.clone())?,
            LockKind::Delete | LockKind::Lock | LockKind::Pessimistic => Bytes::new(),
        };
        let old_value = self.old_value(snapshot, key, lock.start_ts.max(lock.for_update_ts))?;
        prewrite(key, lock, value, old_value)
    }

    fn committed<R: Reader>(&self, snapshot: &R, key: &Key, commit_ts: u64, write: Write) -> Result<Row> {
        let (start_ts, is_put) = (write.start_ts, write.kind() == WriteKind::Put);
        let value = match is_put {
            true => MvccTxn::new(snapshot, start_ts).value_at(key, start_ts, write.short_value)?,
            false => Bytes::new(),
        };
        let (op_type, old_value) =
            (if is_put { OpType::Put } else { OpType::Delete } as i32, self.old_value(snapshot, key, commit_ts - 1)?);
        let mut row = Row { start_ts, commit_ts, op_type, key: key.to_user()?, value, old_value, ..Default::default() };
        row.set_type(LogType::Committed);
        Ok(row)
    }

    fn old_value<R: Reader>(&self, snapshot: &R, key: &Key, ts: u64) -> Result<Bytes> {
        match self.old_values {
            true => Ok(MvccTxn::new(snapshot, ts).value(key)?.unwrap_or_default()),
            false => Ok(Bytes::new()),
        }
    }
}

/// The client knows the version of the key at which the cursor stands, and so all that are older.
fn pass(cursor: &mut impl Cursor, key: &Key) -> Result<()> {
    for _ in 0..STEPS {
        cursor.next();
        if !cursor.valid() || split_versioned(cursor.key())?.0 != &key.encoded()[..] {
            return Ok(());
        }
    }
    cursor.seek(&key.end());
    Ok(())
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use storage::{Durability, Engine, MemEngine, WriteBatch};

    use super::*;

    #[test]
    fn a_scan_in_pieces_tells_everything_once_and_in_order() {
        let (engine, mut records) = (MemEngine::new(), WriteBatch::new());
        for key in ["a", "b", "c"] {
            for ts in 1..=4_u64 {
                let write = Write { short_value: Some("v".into()), ..Write::new(WriteKind::Put, 10 * ts) };
                records.put(Cf::Write, Key::new(key.as_bytes()).at(10 * ts + 1), write.encode_to_vec());
            }
            let lock =
                Lock { kind: LockKind::Put as i32, start_ts: 90, short_value: Some("w".into()), ..Default::default() };
            records.put(Cf::Lock, Key::new(key.as_bytes()).encoded().clone(), lock.encode_to_vec());
        }
        engine.write(records, Durability::Sync).unwrap();
        let rows = |most| {
            let (mut scan, mut rows) = (Scan::new(Default::default(), 15, false), Vec::new());
            loop {
                let piece = scan.next_rows(&engine, most).unwrap();
                if piece.is_empty() {
                    return rows;
                }
                rows.extend(piece);
            }
        };
        let whole = rows(usize::MAX);
        assert_eq!(whole.len(), 3 + 3 * 3);
        for most in [1, 200, 500] {
            assert_eq!(rows(most), whole, "in pieces of {most} bytes");
        }
    }
}
