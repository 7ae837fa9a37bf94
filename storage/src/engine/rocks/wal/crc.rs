//! CRC-32C, the checksum of WAL fragments, and the search for a single changed byte. Stateless.

/// Bit-reversed.
const POLYNOMIAL: u32 = 0x82F6_3B78;

static TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let (mut crc, mut bit) = (byte as u32, 0);
        while bit < 8 {
            crc = (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
            bit += 1;
        }
        table[byte] = crc;
        byte += 1;
    }
    table
};

pub(super) fn checksum(mut bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    // Unlike an iterator, a pattern is fast in unoptimised builds, too.
    while let [byte, rest @ ..] = bytes {
        crc = (crc >> 8) ^ TABLE[(crc as u8 ^ *byte) as usize];
        bytes = rest;
    }
    !crc
}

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
