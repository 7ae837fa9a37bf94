//! Reads from RocksDB's MANIFEST which WAL files are live. Stateless.
//!
//! The MANIFEST has the physical format of a WAL. Each record is a list of tagged fields. Asking RocksDB instead would
//! take opening the database, and so replaying the WAL that is to be checked.

use prost::encoding::decode_varint;

use super::fragment::{self, BLOCK};

const MIN_LOG_NUMBER_TO_KEEP: u64 = 10;
/// The fields that may precede it, all numbers: the log, previous log, next file and highest column family.
const PRECEDING_TAGS: [u64; 4] = [2, 9, 3, 203];

/// The number of the oldest WAL file with unflushed writes. Older ones only wait to be recycled or deleted.
///
/// `None` if the MANIFEST has a flipped byte. RocksDB may take that for its end, and forget the later SST files.
pub(super) fn first_live_file(manifest: &mut [u8]) -> Option<u64> {
    let (mut first, mut record) = (0, Vec::new());
    for block in manifest.chunks_mut(BLOCK) {
        let mut at = 0;
        while !fragment::is_padding(&block[at..]) {
            let Some(fragment) = fragment::parse(&block[at..], 0) else {
                return (!fragment::undo_flip(block, at, 0)).then_some(first);
            };
            record.extend_from_slice(fragment.payload);
            if fragment.is_last {
                first = first.max(min_log_number(&record).unwrap_or(0));
                record.clear();
            }
            at += fragment.len;
        }
    }
    Some(first)
}

fn min_log_number(mut record: &[u8]) -> Option<u64> {
    loop {
        let (tag, value) = (decode_varint(&mut record).ok()?, decode_varint(&mut record).ok()?);
        if !PRECEDING_TAGS.contains(&tag) {
            return (tag == MIN_LOG_NUMBER_TO_KEEP).then_some(value);
        }
    }
}
