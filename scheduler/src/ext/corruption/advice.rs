//! What the health report says about corruption that the scheduler cannot simply replace.
//!
//! Owner: [`Cluster`]; there is no state. Invariant: the remedy that loses nothing comes first.

use storage::Engine;

use crate::ext::health::{HealthProblem, Kind, Severity, Subject};
use crate::state::error::counted;
use crate::state::{Cluster, RegionInfo, StoreInfo};

/// The remedy for a region whose intact replicas form no quorum.
pub(crate) const NO_INTACT_QUORUM: &str = "Keep the corrupted stores, which may have the only copies. Restore the \
    files that their logs name, and restart them. If the files are gone or the stores have already discarded them, \
    copy the data directory of every such store, create the file ACCEPT_LOSS in it, and restart the store once. Then \
    keep all stores running: this problem remains for a few minutes, until each region continues from its newest \
    readable replica, which may lack recent writes. If no replica is readable, restore a backup.";

impl<E: Engine> Cluster<E> {
    /// Whether a region has corrupted replicas, and the others on the remaining stores form no quorum. If an intact
    /// leader still commits, the corrupted replicas have their logs, and a new store replaces them without loss.
    pub(crate) fn lacks_intact_quorum(&self, region: &RegionInfo) -> bool {
        let is_corrupted = |id| self.stores.get_live(id).is_ok_and(|it| it.corrupted_regions().contains(&region.id()));
        region.meta.peers.iter().any(|peer| is_corrupted(peer.store_id))
            && !region.has_majority(|id| !is_corrupted(id) && !self.is_removed(id))
            && self.confirmation(region).is_none_or(|report| is_corrupted(report.store_id))
    }

    /// The only problem of a store that waits for its repair, or whose corrupted replicas cannot be replaced.
    pub(crate) fn repair_problem(&self, store: &StoreInfo) -> Option<HealthProblem> {
        let (id, corrupted) = (store.meta.id, store.corrupted_regions());
        let is_blocked = corrupted.iter().filter_map(|id| self.regions.get(*id)).any(|it| self.lacks_intact_quorum(it));
        let replicas = counted(corrupted.len(), "corrupted replica");
        let cause = if store.awaits_repair() {
            format!("Store {id} has {replicas}. It changes and serves nothing until a quorum has removed each.")
        } else if is_blocked && self.is_reporting(id) {
            format!("Store {id} has {replicas}, and too few healthy replicas remain to replace them all.")
        } else {
            return None;
        };
        let remedy = match is_blocked {
            true => NO_INTACT_QUORUM,
            false => "Keep it running, start any store that is down, and check its disk. It then repairs itself.",
        };
        Some(HealthProblem::new(Kind::ReplicaCorrupted, Severity::Warning, Subject::Store(id), cause, remedy))
    }
}
