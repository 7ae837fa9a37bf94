//! Measures a disk's free space, for stores and schedulers alike. A disk without inodes is as full as one without bytes.

use std::io;
use std::path::Path;

/// With fewer free inodes, each counts as [`BYTES_PER_INODE`]. So the limits on free bytes apply to inodes too.
const FEW_INODES: u64 = 4096;
const BYTES_PER_INODE: u64 = 1 << 20;

/// The space on one file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FreeSpace {
    /// Its size in bytes.
    pub capacity: u64,
    /// The bytes that files take.
    pub used: u64,
    /// The bytes that this process can still write into new files.
    pub available: u64,
    /// Whether inodes limit `available`.
    pub lacks_inodes: bool,
}

impl FreeSpace {
    /// Measures the file system of `path`.
    ///
    /// # Errors
    /// The path does not exist, or the disk fails.
    pub fn of(path: &Path) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(path)?;
        let [capacity, free, available] =
            [disk.f_blocks, disk.f_bfree, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize));
        let space = Self { capacity, used: capacity.saturating_sub(free), available, lacks_inodes: false };
        Ok(space.limited_by_inodes(disk.f_files, disk.f_favail))
    }

    /// A file system without a fixed number of inodes reports a `total` of 0.
    fn limited_by_inodes(self, total: u64, free: u64) -> Self {
        match total > 0 && free < FEW_INODES && free * BYTES_PER_INODE < self.available {
            true => Self { available: free * BYTES_PER_INODE, lacks_inodes: true, ..self },
            false => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scarce_inodes_limit_the_space() {
        let space = FreeSpace { capacity: 1 << 40, used: 0, available: 1 << 40, lacks_inodes: false };
        assert_eq!(space.limited_by_inodes(0, 0), space);
        assert_eq!(space.limited_by_inodes(1 << 20, FEW_INODES), space);
        assert_eq!(space.limited_by_inodes(1 << 20, 3), FreeSpace { available: 3 << 20, lacks_inodes: true, ..space });
        let full = FreeSpace { available: 1, ..space };
        assert_eq!(full.limited_by_inodes(1 << 20, 3), full);
    }
}
