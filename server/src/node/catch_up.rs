//! Decides when a store that has started is ready: once each of its replicas has caught up with its leader, and the
//! scheduler confirms that no region waits for one that it lacks.
//!
//! A follower cannot tell that from its own indexes, because a leader never tells it a commit index beyond its log. So
//! each replica performs one ReadIndex, which completes when it has applied everything that the region had committed.
//!
//! Owner: one task, which ends when the store is ready. Readiness is not withdrawn afterwards: a later failure of the
//! scheduler or of other stores would make all stores unready at once, and restarting them would not help.

use std::collections::BTreeSet;
use std::time::Duration;

use client::SchedulerClient;
use futures_util::{StreamExt, stream};
use raftstore::peer::PeerStatus;
use raftstore::{ReadCommand, Refusal, RequestHeader, Router};
use slog::{Logger, info, warn};
use storage::Engine;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Code;

use crate::status::Readiness;
use crate::stop::StopSignal;

/// Between two rounds. In this time the leaders of regions that were split off meanwhile create their replicas here.
const PAUSE: Duration = Duration::from_millis(200);
/// How long replicas without a leader keep the store unready. Their regions may have lost their quorum for good.
const LEADER_WAIT: Duration = Duration::from_secs(30);
/// Between two questions to the scheduler, each of which makes it inspect all regions.
const SCHEDULER_PAUSE: Duration = Duration::from_millis(500);
const CONCURRENT_READS: usize = 256;

/// The store's replicas by state. The lists hold region ids.
#[derive(Default)]
struct Replicas {
    caught_up: usize,
    lagging: Vec<u64>,
    leaderless: Vec<u64>,
    damaged: Vec<u64>,
}

impl Replicas {
    /// Why the store is not ready, `waited` after its start.
    fn obstacle(&self, waited: Duration) -> Option<String> {
        // If most replicas have no leader, the store itself is cut off, or most of the cluster is down.
        let ignores_leaderless = waited >= LEADER_WAIT && self.leaderless.len() <= self.caught_up;
        let groups = [
            ("replicas without a leader", if ignores_leaderless { &[][..] } else { &self.leaderless }),
            ("replicas that are catching up", &self.lagging),
            ("corrupted replicas that are not replaced yet", &self.damaged),
        ];
        let describe = |(what, regions): &(&str, &[u64])| {
            regions.first().map(|first| format!("{what}: {}, such as that of region {first}", regions.len()))
        };
        let reasons: Vec<String> = groups.iter().filter_map(describe).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }
}

/// Keeps `readiness` up to date until the store is ready, or stops.
pub(super) async fn run<E: Engine>(
    store_id: u64,
    is_new: bool,
    router: Router<E>,
    scheduler: SchedulerClient,
    readiness: Readiness,
    stop: StopSignal,
    log: Logger,
) {
    let wait_for_both = async {
        let leaderless = wait(&router, &readiness).await;
        wait_for_scheduler(store_id, is_new, &scheduler, &readiness).await;
        leaderless
    };
    tokio::select! {
        leaderless = wait_for_both => {
            if let Some(region) = leaderless.first() {
                warn!(log, "some regions have no leader; reporting ready without them";
                    "regions" => leaderless.len(), "first" => region);
            }
            info!(log, "ready");
            readiness.set_ready();
        }
        () = stop.stopped() => {}
    }
}

/// A restarted store serves without a scheduler, so it waits only for one that has named an obstacle.
async fn wait_for_scheduler(store_id: u64, is_new: bool, scheduler: &SchedulerClient, readiness: &Readiness) {
    let mut needs_answer = is_new;
    loop {
        match scheduler.store_ready_obstacle(store_id).await {
            // A scheduler of an earlier release does not know the call, or with TLS, who may make it.
            Ok(None) | Err(client::Error::Status { code: Code::Unimplemented | Code::PermissionDenied, .. }) => return,
            Ok(Some(reason)) => readiness.set_not_ready(reason),
            Err(_) if !needs_answer => return,
            Err(error) => readiness.set_not_ready(format!("cannot ask the scheduler for missing replicas: {error}")),
        }
        needs_answer = true;
        tokio::time::sleep(SCHEDULER_PAUSE).await;
    }
}

/// Returns the regions that are still without a leader.
async fn wait<E: Engine>(router: &Router<E>, readiness: &Readiness) -> Vec<u64> {
    let (start, mut caught_up) = (Instant::now(), BTreeSet::new());
    loop {
        tokio::time::sleep(PAUSE).await;
        let (replicas, to_read) = survey(router, &caught_up);
        match replicas.obstacle(start.elapsed()) {
            Some(reason) => readiness.set_not_ready(reason),
            None => return replicas.leaderless,
        }
        let mut reads = stream::iter(to_read).map(|status| read(router, status)).buffer_unordered(CONCURRENT_READS);
        while let Some(region_id) = reads.next().await {
            caught_up.extend(region_id);
        }
    }
}

/// Classifies the replicas, and returns those that can perform their ReadIndex now.
fn survey<E: Engine>(router: &Router<E>, caught_up: &BTreeSet<u64>) -> (Replicas, Vec<PeerStatus>) {
    let damaged = router.meta().lock().damaged().clone();
    let (mut replicas, mut to_read) = (Replicas::default(), Vec::new());
    let statuses = router.statuses();
    for region_id in router.region_ids().into_iter().filter(|id| !damaged.contains(id)) {
        let status = statuses.binary_search_by_key(&region_id, |status| status.region.id).ok().map(|at| &statuses[at]);
        // A replica that waits for its first snapshot knows no peers, and so cannot name its leader.
        match status.filter(|status| !status.region.peers.is_empty()) {
            _ if caught_up.contains(&region_id) => replicas.caught_up += 1,
            Some(status) if status.leader.is_none() => replicas.leaderless.push(region_id),
            status => {
                replicas.lagging.push(region_id);
                to_read.extend(status.cloned());
            }
        }
    }
    replicas.damaged.extend(damaged);
    (replicas, to_read)
}

/// Returns the region's id if the replica has caught up.
async fn read<E: Engine>(router: &Router<E>, status: PeerStatus) -> Option<u64> {
    let (region_id, epoch) = (status.region.id, status.region.region_epoch.unwrap_or_default());
    let (sender, outcome) = oneshot::channel();
    let command = ReadCommand {
        header: RequestHeader { region_id, epoch, ..Default::default() },
        callback: Box::new(move |result| {
            // A flashback rejects the read of a replica that is up to date, and may last for hours.
            let _stopped = sender.send(matches!(result, Ok(_) | Err(Refusal::FlashbackInProgress { .. })));
        }),
    };
    router.read_replica(command, 0);
    outcome.await.ok()?.then_some(region_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_regions_without_a_quorum_delay_readiness_for_a_bounded_time() {
        let few = Replicas { caught_up: 5, leaderless: vec![7, 9], ..Default::default() };
        assert_eq!(few.obstacle(LEADER_WAIT / 2).unwrap(), "replicas without a leader: 2, such as that of region 7");
        assert_eq!(few.obstacle(LEADER_WAIT), None);
        let most = Replicas { caught_up: 1, ..few };
        assert!(most.obstacle(LEADER_WAIT * 100).is_some());
    }

    #[test]
    fn lagging_and_corrupted_replicas_are_never_ignored() {
        let replicas = Replicas { caught_up: 100, lagging: vec![4], damaged: vec![8], ..Default::default() };
        let reason = replicas.obstacle(LEADER_WAIT * 100).unwrap();
        assert!(reason.contains("catching up: 1") && reason.contains("region 8"), "{reason}");
        assert_eq!(Replicas::default().obstacle(Duration::ZERO), None, "a new store has no replicas");
    }
}
