//! What a member tells on its status port.

use std::sync::Arc;

use client::SchedulerClient;
use proto::metapb::PeerRole;
use raftstore::Router;
use raftstore::ext::disk::DiskCondition;
use raftstore::peer::PeerStatus;
use storage::Engine;
use storage::hex::hex;

use super::replicated::EngineExtras;
use crate::metrics::Metrics;
use crate::status::{PeerAddress, RegionStatus, StatusReport, StatusSource};

/// See the module.
pub(super) struct ReplicatedStatus<E: Engine> {
    pub(super) store_id: u64,
    pub(super) cluster_id: u64,
    pub(super) addr: String,
    pub(super) scheduler: SchedulerClient,
    pub(super) router: Router<E>,
    pub(super) extras: Vec<(&'static str, Arc<dyn EngineExtras>)>,
}

impl<E: Engine> StatusSource for ReplicatedStatus<E> {
    fn report(&self) -> StatusReport {
        let meta = self.router.meta().lock();
        let (largest_id, damaged_regions) = (meta.largest_id(), meta.damaged().iter().copied().collect());
        drop(meta);
        StatusReport {
            store_id: self.store_id,
            cluster_id: self.cluster_id,
            version: program::version().to_owned(),
            mode: "replicated".to_owned(),
            addr: self.addr.clone(),
            pid: std::process::id(),
            largest_id,
            newest_timestamp: self.router.concurrency().newest(),
            schedulers: self.scheduler.addresses(),
            damaged_regions,
            regions: self.router.statuses().into_iter().map(|status| self.region(status)).collect(),
            ..Default::default()
        }
    }

    fn is_disk_hung(&self) -> bool {
        self.router.disk_monitor().condition() == DiskCondition::Hung
    }

    fn gc_state(&self) -> Result<proto::recoverypb::GcState, String> {
        self.router.gc_state().map_err(|error| error.to_string())
    }

    fn refresh(&self, metrics: &Metrics) {
        metrics.set_member(&format!("store {}", self.store_id));
        let statuses = self.router.statuses();
        let leads = |status: &&PeerStatus| status.leader.as_ref().is_some_and(|l| l.id == status.peer.id);
        metrics.regions.set(i64::try_from(statuses.len()).unwrap_or(i64::MAX));
        let damaged = self.router.meta().lock().damaged().len();
        metrics.damaged_regions.set(i64::try_from(damaged).unwrap_or(i64::MAX));
        metrics.leaders.set(i64::try_from(statuses.iter().filter(leads).count()).unwrap_or(i64::MAX));
        for (engine, extras) in &self.extras {
            if let Some(total) = extras.stall_time() {
                metrics.copy_write_stalls(engine, total);
            }
            for (part, bytes) in extras.memory() {
                let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
                metrics.engine_memory.with_label_values(&[*engine, part]).set(bytes);
            }
        }
        metrics.copy_raftstore(&self.router.metrics().all());
        let help = "Pessimistic locks taken in memory only";
        metrics.copy_raftstore(&[("locks_in_memory", help, self.router.locks().kept())]);
    }
}

impl<E: Engine> ReplicatedStatus<E> {
    fn region(&self, status: PeerStatus) -> RegionStatus {
        let lease = self.router.leases().left(status.region.id);
        RegionStatus { lease_millis: lease.map(|left| left.as_millis() as u64), ..region_status(status) }
    }
}

fn region_status(status: PeerStatus) -> RegionStatus {
    let epoch = status.region.region_epoch.unwrap_or_default();
    let leader = status.leader.unwrap_or_default();
    RegionStatus {
        id: status.region.id,
        start_key: hex(&status.region.start_key),
        end_key: hex(&status.region.end_key),
        conf_ver: epoch.conf_ver,
        version: epoch.version,
        peer_id: status.peer.id,
        role: format!("{:?}", status.role).to_lowercase(),
        leader: leader.id,
        leader_store_id: leader.store_id,
        term: status.term,
        commit: status.commit,
        applied: status.applied,
        last: status.last,
        asleep: status.asleep,
        lease_millis: None,
        peers: status
            .region
            .peers
            .iter()
            .map(|p| PeerAddress { id: p.id, store_id: p.store_id, learner: p.role() == PeerRole::Learner })
            .collect(),
    }
}
