//! The numbers of the data formats.
//!
//! A format covers the data directories of stores and schedulers, and the messages between them. The *cluster format*
//! is the newest one that every member supports. Invariant: it never decreases, and no member writes data of a newer
//! format.

/// The format of the releases `97be2a8` and `a417eff`.
pub const FIRST: u32 = 1;

/// The format that adds region boundaries that are not encodings, keyspaces, shared locks and the locks of pipelined
/// transactions.
pub const SECOND: u32 = 2;

/// The format that adds region merges.
pub const THIRD: u32 = 3;

/// The format in which stores keep GC safe points on disk, and send them with sweeps and snapshots.
pub const FOURTH: u32 = 4;

/// The format in which the write records of locks and rollbacks point to their key's last change. Format 5 marks the
/// directory of a repaired store, and was never a cluster format.
pub const SIXTH: u32 = 6;

/// The format in which regions keep the sessions of clients, and apply a raw write with an id at most once.
pub const WRITE_SESSIONS: u32 = 7;

/// The format in which schedulers write a large revision of the etcd API in pieces.
pub const ETCD_PIECES: u32 = 8;

/// The format in which each scheduler stores how far the others' logs have reached, and whether its own is outdated.
pub const SCHEDULER_WITNESSES: u32 = 9;

/// The format from which every store commits a blind write above the versions that it has passed.
pub const BLIND_WRITES: u32 = 9;

/// The format of this version.
pub const CURRENT: u32 = SCHEDULER_WITNESSES;

const MARKER: &str = "+format.";

/// A scheduler's version with its format as build metadata, for `pdpb.Member.binary_version`.
pub fn versioned(version: &str) -> String {
    format!("{version}{MARKER}{CURRENT}")
}

/// The format of a scheduler that reports this version.
pub fn of_version(version: &str) -> u32 {
    version.rsplit_once(MARKER).and_then(|(_, format)| format.parse().ok()).unwrap_or(FIRST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_without_a_format_is_a_released_one() {
        assert_eq!(of_version(&versioned("0.1.0")), CURRENT);
        assert_eq!(of_version("0.1.0"), FIRST);
        assert_eq!(of_version("0.3.0+format.7"), 7);
    }
}
