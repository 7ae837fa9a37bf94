//! The typed problems of which the cluster's health consists.
//!
//! They are plain data. Invariant: the name of a kind never changes, because scripts and alerts match on it.

use proto::healthpb;

/// The most region ids that one problem carries on the wire. Its cause gives the full count.
const MAX_WIRE_REGIONS: usize = 10_000;

macro_rules! kinds {
    ($($variant:ident $name:literal $doc:literal,)+) => {
        /// What is wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Kind {
            $(#[doc = $doc] $variant,)+
        }

        impl Kind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// The name in JSON and in metrics.
            pub fn name(self) -> &'static str {
                [$($name,)+][self as usize]
            }
        }
    };
}

kinds! {
    NotBootstrapped "not-bootstrapped" "A new cluster waits for stores.",
    UpgradeIncomplete "upgrade-incomplete" "Members of an earlier release keep features off.",
    RestoreUnfinished "restore-unfinished" "A restore is running or was interrupted.",
    SchedulerUnreachable "scheduler-unreachable" "A scheduler does not respond to the leader.",
    SchedulerCorrupted "scheduler-corrupted" "A scheduler cannot read its state.",
    ClockOffset "clock-offset" "A member's clock disagrees with the others.",

    StoresSilent "stores-silent" "No store reports to the scheduler.",
    StoreDisconnected "store-disconnected" "A store has stopped reporting.",
    StoreDown "store-down" "A store has been silent for so long that its replicas are rebuilt.",
    StoreRemoving "store-removing" "A store is being removed.",
    StoreUnregistered "store-unregistered" "An unknown store holds replicas.",
    LinkBroken "link-broken" "Raft messages to or from a running store do not arrive.",
    LowDisk "low-disk" "A disk has little free space, or few inodes.",
    SlowDisk "slow-disk" "A disk is very slow, or much slower than the others.",
    HungDisk "hung-disk" "A disk does not complete writes.",
    UnusedLabel "unused-label" "A label has no effect on placement.",
    ReplicaCorrupted "replica-corrupted" "A store has replicas that it cannot read.",

    RegionLost "region-lost" "All replicas were on removed stores.",
    RegionNoQuorum "region-no-quorum" "Most voters are on stores that do not report.",
    RegionNoLeader "region-no-leader" "No store reports a leader that makes progress.",
    RegionRecovering "region-recovering" "The survivors of a majority loss have not resumed yet.",
    RegionCorrupted "region-corrupted" "Most replicas are corrupted.",
    RegionClosed "region-closed" "A flashback keeps regions closed.",
    RegionReadOnly "region-read-only" "Writes are rejected for lack of disk space.",
    RegionGap "region-gap" "Some keys belong to no known region.",
    RegionUnconfirmed "region-unconfirmed" "A new scheduler leader has no report on some regions yet.",
    RegionUnderReplicated "region-under-replicated" "Replicas are missing, and no store can take them.",
    RegionRepairing "region-repairing" "Replicas are to be added, moved or removed.",
    RegionOversized "region-oversized" "Regions above the size limit cannot be split.",

    SchedulerDiverged "scheduler-diverged" "A scheduler has committed entries that the leader lacks.",
    RepairStalled "repair-stalled" "A repair makes no progress.",
    StoreStalled "store-stalled" "A store runs, but completes no new replica or no heartbeat.",
    BackupShrunk "backup-shrunk" "A scheduled backup has less than half of an earlier one's data.",
    BackupUnpruned "backup-unpruned" "A scheduled backup cannot prune its destination.",
    StoreLagging "store-lagging" "A store runs, but its replicas stay behind their leaders.",
    RegionAtRisk "region-at-risk" "The failure of one more store would stop regions.",
    EtcdQuotaFull "etcd-quota-full" "The etcd API rejects writes that do not fit its quota.",
    SchedulerOutdated "scheduler-outdated" "A scheduler runs on an old copy of its data directory, and does not vote.",
    SchedulerLagging "scheduler-lagging" "A scheduler runs, but stays behind the leader.",
    ReplicaDiverged "replica-diverged" "A store has committed entries that their regions' leaders lack.",
    WriteIdsOff "write-ids-off" "After a scheduler recovery, a resent raw write can be applied twice.",
}

impl Kind {
    /// Whether the regions of such a problem have no working leader.
    pub fn is_leaderless(self) -> bool {
        matches!(self, Self::RegionLost | Self::RegionNoQuorum | Self::RegionNoLeader | Self::RegionRecovering)
    }
}

/// How urgent a problem is, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// The cluster repairs it automatically.
    Notice,
    /// An operator must act, but the data is served.
    Warning,
    /// Some data is unavailable or wrong.
    Critical,
}

impl Severity {
    /// The name in JSON and in metrics.
    pub fn name(self) -> &'static str {
        self.to_wire().name()
    }

    fn to_wire(self) -> healthpb::Severity {
        match self {
            Self::Notice => healthpb::Severity::Notice,
            Self::Warning => healthpb::Severity::Warning,
            Self::Critical => healthpb::Severity::Critical,
        }
    }
}

/// What a problem concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// The whole cluster.
    Cluster,
    /// The store with this id.
    Store(u64),
    /// The scheduler with this name.
    Scheduler(String),
    /// The regions with these ids.
    Regions(Vec<u64>),
}

/// One entry of [`Cluster::problems`](crate::state::Cluster::problems).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthProblem {
    /// What is wrong.
    pub kind: Kind,
    /// How urgent it is.
    pub severity: Severity,
    /// What it concerns.
    pub subject: Subject,
    /// What was observed, in full sentences that name the subject.
    pub cause: String,
    /// What the operator does, in full sentences.
    pub remedy: String,
    /// The member id of a [`Subject::Scheduler`], or 0.
    scheduler_id: u64,
}

impl HealthProblem {
    pub(crate) fn new(
        kind: Kind,
        severity: Severity,
        subject: Subject,
        cause: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { kind, severity, subject, cause: cause.into(), remedy: remedy.into(), scheduler_id: 0 }
    }

    /// Identifies the subject among schedulers of the same name.
    pub(crate) fn with_scheduler_id(self, scheduler_id: u64) -> Self {
        Self { scheduler_id, ..self }
    }

    /// Whether the problem ends without an operator.
    pub fn heals(&self) -> bool {
        self.severity == Severity::Notice || self.kind == Kind::RegionRecovering
    }

    /// The ids of the regions that are its subject.
    pub fn regions(&self) -> &[u64] {
        if let Subject::Regions(ids) = &self.subject { ids } else { &[] }
    }

    /// The problem as tools receive it.
    pub fn to_wire(&self) -> healthpb::Problem {
        healthpb::Problem {
            kind: self.kind.name().to_owned(),
            severity: self.severity.to_wire().into(),
            store_id: if let Subject::Store(id) = self.subject { id } else { 0 },
            scheduler: if let Subject::Scheduler(name) = &self.subject { name.clone() } else { String::new() },
            region_ids: self.regions().iter().take(MAX_WIRE_REGIONS).copied().collect(),
            cause: self.cause.clone(),
            remedy: self.remedy.clone(),
            scheduler_id: self.scheduler_id,
        }
    }
}
