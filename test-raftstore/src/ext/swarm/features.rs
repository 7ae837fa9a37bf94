//! The workloads, administrative operations and faults from which a seed draws its subset.
//!
//! Invariant: each feature is drawn from its own random stream, so a new one does not change the others of a seed.

use std::fmt;

use crate::faults::FaultMix;
use crate::mistakes::Mistakes;
use crate::rng::SeededRng;

macro_rules! features {
    ($($variant:ident $name:literal $permille:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Feature {
            $($variant,)+
        }

        impl Feature {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)+];

            pub(super) fn name(self) -> &'static str {
                [$($name,)+][self as usize]
            }

            /// The share of the seeds that have the feature.
            fn permille(self) -> u32 {
                [$($permille,)+][self as usize]
            }
        }
    };
}

features! {
    Raw "raw" 400,
    Ttl "ttl" 400,
    ClientTransactions "client-txn" 750,
    ProtocolTransactions "protocol-txn" 500,
    Keyspaces "keyspace" 400,
    StaleReads "stale-read" 550,
    Feeds "feed" 400,

    Splits "split" 850,
    Merges "merge" 550,
    ConfChanges "conf-change" 400,
    Gc "gc" 550,
    Holds "gc-hold" 400,
    RangeDeletion "delete-range" 350,
    Flashback "flashback" 450,
    Backup "backup" 350,
    Restore "restore" 350,
    RegionChecks "region-check" 400,
    SchedulerRecovery "scheduler-recovery" 300,
    MajorityLoss "majority-loss" 130,
    LogRepair "log-repair" 300,
    StoreRemoval "store-removal" 400,
    SnapshotRequests "snapshot-request" 300,

    StoreOutage "store-outage" 400,
    LostLog "lost-log" 200,
    CommonCause "common-cause" 250,
    BitRot "bit-rot" 250,
    Crashes "crash" 450,
    Partitions "partition" 400,
    LossyNetwork "lossy-network" 350,
    Delays "delay" 350,
    WrongClocks "wrong-clock" 400,
    SlowDisks "slow-disk" 350,
    StalledDisks "stalled-disk" 200,
    Latency "latency" 300,
    Bandwidth "bandwidth" 300,
    FailingDisks "failing-disk" 300,
    FullDisks "full-disk" 300,
    AdminErrors "admin-error" 300,
}

/// A set of features.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Features(u64);

impl Features {
    pub(super) fn draw(seed: u64) -> Self {
        // Calm seeds get much further with their operations than those in which everything fails.
        let calm = SeededRng::stream(seed, "calm").within(1..=2) as u32;
        let permille = |it: Feature| if it >= Feature::Crashes { it.permille() / calm } else { it.permille() };
        let is_drawn = |it: &Feature| SeededRng::stream(seed, &format!("has {}", it.name())).chance(permille(*it));
        Feature::ALL.iter().copied().filter(is_drawn).collect()
    }

    pub(super) fn has(self, feature: Feature) -> bool {
        self.0 & (1 << feature as u32) != 0
    }

    pub(super) fn insert(&mut self, feature: Feature) {
        self.0 |= 1 << feature as u32;
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Feature> {
        Feature::ALL.iter().copied().filter(move |feature| self.has(*feature))
    }

    /// The faults that the driver injects by itself.
    pub(super) fn fault_mix(self, rng: &mut SeededRng) -> FaultMix {
        let [forgotten_stores, old_schedulers, copied_folders, long_absences] =
            [(); 4].map(|()| self.has(Feature::AdminErrors) && rng.chance(500));
        FaultMix {
            crashes: self.has(Feature::Crashes),
            partitions: self.has(Feature::Partitions),
            unreliable: self.has(Feature::LossyNetwork),
            slow_disks: self.has(Feature::SlowDisks),
            failing_disks: self.has(Feature::FailingDisks),
            mistakes: Mistakes { forgotten_stores, old_schedulers, copied_folders, long_absences },
        }
    }
}

impl FromIterator<Feature> for Features {
    fn from_iter<I: IntoIterator<Item = Feature>>(features: I) -> Self {
        let mut set = Self::default();
        features.into_iter().for_each(|feature| set.insert(feature));
        set
    }
}

impl fmt::Display for Features {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&Vec::from_iter(self.iter().map(Feature::name)).join(" "))
    }
}
