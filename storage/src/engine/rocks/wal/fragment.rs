//! The physical format of RocksDB's WAL. Stateless.
//!
//! A file consists of blocks. A record holds the writes of one group commit, in fragments within one block each:
//!
//! ```text
//! checksum (4) | payload length (2) | type (1) | file number (4, only if recyclable) | payload
//! ```
//!
//! The checksum covers everything from the type on. A recycled file ends in stale fragments with other file numbers.

use super::crc;

pub(super) const BLOCK: usize = 32 << 10;
const LENGTH: usize = 4;
const TYPE: usize = 6;
const HEADER: usize = 7;
const RECYCLABLE_HEADER: usize = 11;
/// The smallest unit that a disk writes atomically.
const SECTOR: usize = 512;
/// Fewer bytes than this may match a lost sector's old content by chance.
const TELLING_BYTES: usize = 6;

/// A valid fragment.
pub(super) struct Fragment<'a> {
    pub(super) payload: &'a [u8],
    /// Including the header.
    pub(super) len: usize,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    pub(super) is_recyclable: bool,
}

/// The fragment at the start of `bytes`, if it is valid and belongs to this file.
pub(super) fn parse(bytes: &[u8], file: u64) -> Option<Fragment<'_>> {
    let (checksum, len) = extent(bytes)?;
    let is_recyclable = header_len(bytes[TYPE])? == RECYCLABLE_HEADER;
    let payload = match is_recyclable {
        true => bytes[HEADER..len].strip_prefix(&(file as u32).to_le_bytes())?,
        false => &bytes[HEADER..len],
    };
    // Full, first, middle, last.
    let (is_first, is_last) =
        [(true, true), (true, false), (false, false), (false, true)][usize::from(bytes[TYPE] - 1) % 4];
    (crc::checksum(&bytes[TYPE..len]) == checksum).then_some(Fragment {
        payload,
        len,
        is_first,
        is_last,
        is_recyclable,
    })
}

/// Whether RocksDB skips this remainder of a full block.
pub(super) fn is_padding(rest: &[u8]) -> bool {
    rest.len() < HEADER || (rest.len() < RECYCLABLE_HEADER && rest[LENGTH..HEADER] == [0; 3])
}

/// Whether the file, which is only appended to, ends within the fragment at `start`.
pub(super) fn is_cut_short(block: &[u8], start: usize) -> bool {
    claimed_end(block, start).is_none_or(|end| block.len() < end && end <= BLOCK)
}

fn claimed_end(block: &[u8], start: usize) -> Option<usize> {
    let length = block.get(start + LENGTH..)?.first_chunk()?;
    Some(start + HEADER + usize::from(u16::from_le_bytes(*length)))
}

/// Whether a power loss explains the invalid fragment at `start`, in a file that is only appended to: the file ends
/// within it, or its part of some sector is blank.
pub(super) fn may_be_torn(block: &[u8], start: usize) -> bool {
    let Some(end) = claimed_end(block, start).filter(|end| *end <= block.len()) else {
        return is_cut_short(block, start);
    };
    let is_blank = |sector: usize| block[sector.max(start)..block.len().min(sector + SECTOR)].iter().all(|it| *it == 0);
    (start - start % SECTOR..end).step_by(SECTOR).any(is_blank)
}

/// Whether RocksDB takes these bytes for a recyclable header, valid or not.
pub(super) fn has_recyclable_type(bytes: &[u8]) -> bool {
    matches!(bytes.get(TYPE), Some(5..=8 | 11 | 131))
}

/// Makes the invalid fragment at `start` valid, if that takes one byte and no lost sector explains that byte.
pub(super) fn undo_flip(block: &mut [u8], start: usize, file: u64) -> bool {
    let bytes = &block[start..];
    if bytes.len() < HEADER {
        return false;
    }
    let in_body = extent(bytes).and_then(|(checksum, len)| crc::locate_flip(&bytes[TYPE..len], checksum));
    let in_checksum = extent(bytes).and_then(|(_, len)| {
        let right = mask(crc::checksum(&bytes[TYPE..len])).to_le_bytes();
        (0..LENGTH).map(|at| (at, bytes[at] ^ right[at])).find(|(_, bits)| *bits != 0)
    });
    // The length and the type decide what the checksum covers, so all their values are tried.
    let in_header = (LENGTH..HEADER).flat_map(|at| (1..=u8::MAX).map(move |bits| (at, bits)));
    for (at, bits) in in_body.map(|(at, bits)| (TYPE + at, bits)).into_iter().chain(in_checksum).chain(in_header) {
        let at = start + at;
        block[at] ^= bits;
        let len = parse(&block[start..], file).map(|fragment| fragment.len);
        block[at] ^= bits;
        let Some(len) = len else { continue };
        let sector = at - at % SECTOR;
        let found = &block[start.max(sector)..(start + len).min(sector + SECTOR)];
        // Any damage of a long fragment may by chance be one byte from a valid checksum.
        let whole = block.get(start.next_multiple_of(SECTOR)..start + len).unwrap_or_default();
        let has_blank_sector = whole.chunks(SECTOR).any(|sector| sector == [0; SECTOR]);
        if !has_blank_sector && found.len() >= TELLING_BYTES && found.iter().any(|byte| *byte != found[0]) {
            block[at] ^= bits;
            return true;
        }
    }
    false
}

/// The checksum and the total length that a header claims, if such a fragment fits.
fn extent(bytes: &[u8]) -> Option<(u32, usize)> {
    let &[a, b, c, d, low, high, kind, ..] = bytes else { return None };
    let len = header_len(kind)? + usize::from(u16::from_le_bytes([low, high]));
    (len <= bytes.len()).then_some((unmask(u32::from_le_bytes([a, b, c, d])), len))
}

/// The other types belong to options that this engine does not set, such as WAL compression.
fn header_len(kind: u8) -> Option<usize> {
    match kind {
        1..=4 => Some(HEADER),
        5..=8 => Some(RECYCLABLE_HEADER),
        _ => None,
    }
}

/// RocksDB stores a checksum rotated, and increased by this.
const MASK: u32 = 0xA282_EAD8;

fn mask(checksum: u32) -> u32 {
    checksum.rotate_right(15).wrapping_add(MASK)
}

fn unmask(stored: u32) -> u32 {
    stored.wrapping_sub(MASK).rotate_left(15)
}
