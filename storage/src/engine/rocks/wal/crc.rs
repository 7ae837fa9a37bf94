//! CRC-32C, the checksum of WAL fragments, and the search for a single changed byte. Stateless.

pub(super) use crc32c::crc32c as checksum;

/// Bit-reversed.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// The position of a byte, and the bits to invert in it, that give `bytes` the expected checksum.
pub(super) fn locate_flip(bytes: &[u8], expected: u32) -> Option<(usize, u8)> {
    // A CRC is linear: the difference is the error, shifted through the register once for each byte from there on.
    let mut difference = checksum(bytes) ^ expected;
    (0..bytes.len()).rev().find_map(|position| {
        for _ in 0..8 {
            let carry = difference >> 31;
            difference = ((difference ^ (carry * POLYNOMIAL)) << 1) | carry;
        }
        Some((position, u8::try_from(difference).ok()?))
    })
}
