//! Writing a snapshot: into files where it is made, into tables of the kv engine where it arrives.
//!
//! Order where it arrives (invariant SNAP-WHOLE): the tables are durable; the meta file is written under a temporary name, synced and
//! renamed, and the folder synced. So a crash leaves either a whole snapshot or none. Files that are made here need no sync: after a
//! crash nobody wants them again.

use std::{io::Write, sync::Arc};

use prost::Message;
use proto::{
    metapb::Region,
    raft_serverpb::{RaftMessage, SnapshotCfFile, SnapshotMeta},
};
use storage::Cf;

use super::{
    DurableFile, ReceivedSnapshot, SnapshotId, SnapshotStore, decode_data,
    files::{OwnedFiles, Place, RECEIVED},
    read::PairCutter,
    received::ReceivedTables,
    store::{Made, data_cf},
    tables::Sorted,
};
use crate::{
    error::{Error, Result},
    region::contains_key,
};

/// Bytes that are collected before they go to the file.
const BUFFER_BYTES: usize = 256 << 10;

/// A file with the pairs of one column family.
struct FileWriter {
    file: Box<dyn DurableFile>,
    buffer: Vec<u8>,
    size: u64,
    checksum: crc32fast::Hasher,
}

impl FileWriter {
    fn new(file: Box<dyn DurableFile>) -> Self {
        FileWriter { file, buffer: Vec::new(), size: 0, checksum: crc32fast::Hasher::new() }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES { self.write_buffer() } else { Ok(()) }
    }

    fn write_buffer(&mut self) -> Result<()> {
        self.size += self.buffer.len() as u64;
        self.checksum.update(&self.buffer);
        self.file.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    /// Returns size and checksum.
    fn finish(mut self) -> Result<(u64, u32)> {
        self.write_buffer()?;
        self.file.flush()?;
        Ok((self.size, self.checksum.finalize()))
    }
}

/// Writes a snapshot that is made here: column family by column family, pair by pair.
pub struct SnapshotBuilder {
    store: SnapshotStore,
    id: SnapshotId,
    current: Option<(Cf, FileWriter)>,
    done: Vec<SnapshotCfFile>,
    files: OwnedFiles,
}

impl SnapshotBuilder {
    pub(super) fn new(store: SnapshotStore, id: SnapshotId, files: OwnedFiles) -> Self {
        SnapshotBuilder { store, id, current: None, done: Vec::new(), files }
    }

    /// Adds a pair. The pairs of a column family have to come together.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`].
    pub fn add(&mut self, cf: Cf, key: &[u8], value: &[u8]) -> Result<()> {
        if self.current.as_ref().is_none_or(|(open, _)| *open != cf) {
            self.finish_file()?;
            let file = self.files.place.dir.create(&self.files.data_file(cf.name()))?;
            self.current = Some((cf, FileWriter::new(file)));
        }
        let Some((_, file)) = &mut self.current else { return Ok(()) };
        file.write(&(key.len() as u32).to_le_bytes())?;
        file.write(&(value.len() as u32).to_le_bytes())?;
        file.write(key)?;
        file.write(value)
    }

    fn finish_file(&mut self) -> Result<()> {
        if let Some((cf, file)) = self.current.take() {
            let (size, checksum) = file.finish()?;
            self.done.push(SnapshotCfFile { cf: cf.name().to_owned(), size, checksum });
        }
        Ok(())
    }

    /// Ends the snapshot; it is offered from now on. Returns what its files are.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`].
    pub fn finish(mut self) -> Result<SnapshotMeta> {
        self.finish_file()?;
        let meta = SnapshotMeta { cf_files: self.done, ..Default::default() };
        self.store.offer(self.id, Made { files: self.files, meta: meta.clone() });
        Ok(meta)
    }
}

/// Writes the meta file of a received snapshot, which makes it exist.
fn write_meta(files: &OwnedFiles, meta: &SnapshotMeta) -> Result<()> {
    let (name, temporary) = files.meta_file();
    let (dir, encoded) = (&files.place.dir, meta.encode_to_vec());
    let mut file = dir.create(&temporary)?;
    file.write_all(&crc32fast::hash(&encoded).to_le_bytes())?;
    file.write_all(&encoded)?;
    file.flush()?;
    file.sync()?;
    dir.rename(&temporary, &name)?;
    Ok(dir.sync()?)
}

/// Writes a snapshot that is being received into tables: the bytes of its files, one file after the other as its meta lists them. What has come
/// of one that is not finished is of no use to anybody, and given up.
pub struct SnapshotSink {
    // The order of the fields: a table that is being written ends before its name is given up.
    current: Option<PartialFile>,
    files: OwnedFiles,
    message: RaftMessage,
    region: Region,
    meta: SnapshotMeta,
    /// Files that are complete.
    done: usize,
}

/// A file of which a part has come.
struct PartialFile {
    cutter: PairCutter,
    table: Box<dyn Sorted>,
    size: u64,
    checksum: crc32fast::Hasher,
}

impl SnapshotSink {
    pub(super) fn new(message: RaftMessage, place: &Arc<Place>) -> Result<Self> {
        let snapshot = message.message.as_ref().and_then(|inner| inner.snapshot.as_ref());
        let snapshot = snapshot.ok_or_else(|| Error::Snapshot("the message contains no snapshot".to_owned()))?;
        let (region, meta) = decode_data(snapshot)?;
        let files = place.claim(RECEIVED, SnapshotId::of(message.region_id, snapshot));
        Ok(SnapshotSink { current: None, files, message, region, meta, done: 0 })
    }

    /// Takes the next bytes.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if they are more than the meta announced, a file is not what it should be, or a pair is not of the region;
    /// those of the engine if its tables cannot be written.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let Some(expected) = self.meta.cf_files.get(self.done) else {
                return Err(Error::Snapshot(format!("more data than announced for region {}", self.region.id)));
            };
            let mut file = match self.current.take() {
                Some(file) => file,
                None => PartialFile::begin(&self.files, expected)?,
            };
            let missing = expected.size.saturating_sub(file.size);
            let (now, later) = bytes.split_at(bytes.len().min(usize::try_from(missing).unwrap_or(usize::MAX)));
            file.take(now, &self.region)?;
            bytes = later;
            if file.size < expected.size {
                self.current = Some(file);
            } else {
                file.finish(expected)?;
                self.done += 1;
            }
        }
        Ok(())
    }

    /// Ends the snapshot; it exists from now on, and a crash leaves it.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if bytes are missing.
    pub fn finish(self) -> Result<ReceivedSnapshot> {
        let SnapshotSink { files, message, meta, done, .. } = self;
        if done < meta.cf_files.len() {
            let count = meta.cf_files.len();
            return Err(Error::Snapshot(format!("the stream ended in file {} of {count}", done + 1)));
        }
        let cfs = meta.cf_files.iter().map(data_cf).collect::<Result<_>>()?;
        write_meta(&files, &meta)?;
        Ok(ReceivedSnapshot { message, tables: ReceivedTables::new(files, cfs) })
    }
}

impl PartialFile {
    fn begin(files: &OwnedFiles, expected: &SnapshotCfFile) -> Result<Self> {
        let table = files.place.tables.writer(files.name(), data_cf(expected)?)?;
        Ok(PartialFile { cutter: PairCutter::default(), table, size: 0, checksum: crc32fast::Hasher::new() })
    }

    fn take(&mut self, bytes: &[u8], region: &Region) -> Result<()> {
        self.size += bytes.len() as u64;
        self.checksum.update(bytes);
        let table = &mut self.table;
        self.cutter.feed(bytes, |key, value| {
            if !contains_key(region, key) {
                return Err(Error::Snapshot(format!("a key is outside region {}", region.id)));
            }
            match table.put(key, value) {
                Err(error @ storage::Error::Unsorted { .. }) => Err(Error::Snapshot(error.to_string())),
                other => Ok(other?),
            }
        })
    }

    fn finish(self, expected: &SnapshotCfFile) -> Result<()> {
        if !self.cutter.is_empty() || (self.size, self.checksum.finalize()) != (expected.size, expected.checksum) {
            return Err(Error::Snapshot(format!("the file of column family {} is corrupted", expected.cf)));
        }
        Ok(self.table.finish()?)
    }
}
