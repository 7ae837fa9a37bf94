//! Slow and hung disks, as the stores report them.
//!
//! Such a store transfers its leaderships by itself. The scheduler only names it and gives it no new ones. If most
//! disks are very slow, it names them and changes nothing.
//!
//! Owner: the [`Cluster`]. Invariant: nothing is stored, so a condition ends with the store's reports of it.

use proto::extpb::DiskConditionExt;
use proto::healthpb::{DiskCondition, StoreHealth};
use storage::Engine;

use super::health::{HealthProblem, Kind, Severity, Subject};
use crate::state::placement::veto::{Fitness, Veto};
use crate::state::{Cluster, StoreInfo};

const SLOW: Veto = Veto {
    reason: "has a slow disk",
    remedy: "repair the disk",
    fitness: Fitness::Slow,
    transfer_error: Some("the target store's disk is slow or hung"),
};
const HUNG: Veto = Veto { reason: "has a hung disk", fitness: Fitness::Unfit, ..SLOW };

impl<E: Engine> Cluster<E> {
    /// The condition of a store's disk; healthy if it is unknown.
    pub(crate) fn disk_condition(&self, store_id: u64) -> DiskCondition {
        self.store_health(store_id).map_or(DiskCondition::Healthy, StoreHealth::disk)
    }

    pub(super) fn disk_veto(&self, store_id: u64) -> Option<&'static Veto> {
        match self.disk_condition(store_id) {
            DiskCondition::Healthy => None,
            DiskCondition::Slow => Some(&SLOW),
            DiskCondition::Hung => Some(&HUNG),
        }
    }

    pub(super) fn slow_disk_problems(&self) -> Vec<HealthProblem> {
        let problem = |store: &StoreInfo| {
            let (id, address) = (store.meta.id, &store.meta.address);
            let is_very_slow = self.store_health(id)?.disk == DiskConditionExt::VerySlow as i32;
            let effect = if is_very_slow { "writes are slow" } else { "the store avoids leadership" };
            let (kind, symptom) = match self.disk_condition(id) {
                DiskCondition::Healthy if is_very_slow => (Kind::SlowDisk, "takes very long to sync"),
                DiskCondition::Healthy => return None,
                DiskCondition::Slow => (Kind::SlowDisk, "has been much slower than those of the other stores"),
                DiskCondition::Hung => (Kind::HungDisk, "is hung"),
            };
            Some(HealthProblem::new(
                kind,
                Severity::Warning,
                Subject::Store(id),
                format!("The disk of store {id} at {address} {symptom}, so {effect}."),
                "Check the device and its load, or replace the store. It recovers without a restart.",
            ))
        };
        self.stores.iter().filter_map(problem).collect()
    }
}
