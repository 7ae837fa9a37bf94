//! The problems of the etcd API: its full quotas. They derive from the leader's [`Usage`] alone.

use proto::{BACKUP_RECORD_PREFIX, RANGE_DELETION_PREFIX, RESTORE_MARKER_PREFIX};

use super::{HealthProblem, Kind, Severity, Subject};
use crate::ext::etcd::{MAX_QUOTA_MIB, Usage};

pub(super) fn problems(usage: Usage) -> impl Iterator<Item = HealthProblem> {
    full_quota(usage).into_iter().chain(usage.is_reserve_full().then(full_reserve))
}

pub(crate) fn full_quota(usage: Usage) -> Option<HealthProblem> {
    if !usage.is_full() {
        return None;
    }
    let (used, quota, needed) = (usage.used as f64 / f64::from(1 << 20), usage.quota >> 20, usage.needed_mib());
    let cause = format!("The etcd API's keys use {used:.1} of {quota} MiB, so writes that do not fit are rejected.");
    let mut remedy = format!("Delete at least {} MiB of etcd keys; compaction does not help.", needed - quota);
    if needed <= MAX_QUOTA_MIB {
        remedy += &format!(" Or restart each scheduler with --etcd-quota-mib between {needed} and {MAX_QUOTA_MIB}.");
    }
    Some(HealthProblem::new(Kind::EtcdQuotaFull, Severity::Critical, Subject::Cluster, cause, remedy))
}

fn full_reserve() -> HealthProblem {
    HealthProblem::new(
        Kind::EtcdQuotaFull,
        Severity::Warning,
        Subject::Cluster,
        "The reserved etcd keys fill their quota, so backups, restores and range deletions may fail.",
        format!(
            "Delete the keys that applications have written under {BACKUP_RECORD_PREFIX}, {RANGE_DELETION_PREFIX} and \
             {RESTORE_MARKER_PREFIX}"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_quota_is_advised_only_if_it_can_be_set() {
        let remedy = |mib: usize| full_quota(Usage { used: mib << 20, quota: 64 << 20, reserved: 0 }).unwrap().remedy;
        assert!(remedy(MAX_QUOTA_MIB - 2).contains("--etcd-quota-mib"));
        assert!(!remedy(MAX_QUOTA_MIB - 1).contains("--etcd-quota-mib"));
    }
}
