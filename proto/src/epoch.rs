//! The three values that `RegionEpoch.version` holds. The encoding is stored and sent, so it never changes.

use crate::metapb::Region;

const LOSSES_SHIFT: u32 = 20;
const KEYSPACE_SHIFT: u32 = 36;

/// Half of what the bits could hold, so that a carry from the counter never reaches the keyspace.
const MAX_LOSSES: u64 = (1 << (KEYSPACE_SHIFT - LOSSES_SHIFT - 1)) - 1;

/// A region's version. It only grows, so code that compares or increments versions can treat it as a number.
///
/// | Bits | Value |
/// |---|---|
/// | 0 to 19 | a counter, which splits and merges increase, and which restarts after a recovery |
/// | 20 to 35 | the number of recoveries from a lost majority |
/// | from 36 | the [keyspace](crate::keyspace) id plus 1, or 0 for a region of API V1 |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochVersion(u64);

impl EpochVersion {
    /// Interprets the value of `RegionEpoch.version`.
    pub const fn new(version: u64) -> Self {
        Self(version)
    }

    /// The version of a region; 0 if it has no epoch.
    pub fn of(region: &Region) -> Self {
        Self(region.region_epoch.unwrap_or_default().version)
    }

    /// The value for `RegionEpoch.version`.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// How often the region or its ancestors had recovered from a lost majority when the version last changed.
    pub const fn losses(self) -> u64 {
        self.without_keyspace() >> LOSSES_SHIFT
    }

    /// The keyspace that the region is assigned to.
    pub const fn keyspace(self) -> Option<u32> {
        // The shift leaves 28 bits.
        ((self.0 >> KEYSPACE_SHIFT) as u32).checked_sub(1)
    }

    /// The losses and the counter as one number, which tools show as the version.
    pub const fn without_keyspace(self) -> u64 {
        self.0 & ((1 << KEYSPACE_SHIFT) - 1)
    }

    /// This version in the keyspace `id`.
    #[must_use]
    pub const fn with_keyspace(self, id: u32) -> Self {
        Self((id as u64 + 1) << KEYSPACE_SHIFT | self.without_keyspace())
    }

    /// The first version, from this one on, that counts `losses`. The lost replicas cannot have reached it by splits.
    #[must_use]
    pub fn after_losses(self, losses: u64) -> Self {
        let keyspace_bits = self.0 - self.without_keyspace();
        self.max(Self(keyspace_bits | losses.min(MAX_LOSSES) << LOSSES_SHIFT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::MAX_ID;

    fn parts(version: EpochVersion) -> (Option<u32>, u64, u64) {
        (version.keyspace(), version.losses(), version.get() % (1 << LOSSES_SHIFT))
    }

    #[test]
    fn a_keyspace_keeps_the_other_values() {
        let plain = EpochVersion::new((5 << 20) + 3);
        assert_eq!(parts(plain), (None, 5, 3));
        assert_eq!(plain.with_keyspace(7).get(), 0x80_0050_0003);
        for id in [0, 1, MAX_ID] {
            let version = plain.with_keyspace(id);
            assert_eq!((parts(version), version.without_keyspace()), ((Some(id), 5, 3), plain.get()));
            assert!(version.get() < 1 << 53);
        }
    }

    #[test]
    fn losses_never_lower_a_version_or_change_its_keyspace() {
        let version = EpochVersion::new((2 << 20) + 9).with_keyspace(4);
        assert_eq!([0, 2].map(|losses| version.after_losses(losses)), [version; 2]);
        assert_eq!(parts(version.after_losses(3)), (Some(4), 3, 0));
        assert_eq!(parts(version.after_losses(u64::MAX)), (Some(4), 32_767, 0));
    }
}
