//! Runs scheduling rounds, and pushes the new operators' first steps to the regions' leaders.

use proto::pdpb::RegionHeartbeatResponse;
use slog::{info, warn};
use storage::Engine;

use super::node::{Cluster, Node};

impl<E: Engine> Node<E> {
    /// Runs a round and dispatches its operators.
    pub(crate) fn schedule_round(&self, cluster: &mut Cluster<E>, now_ms: u64) {
        for region_id in self.decide(cluster, now_ms) {
            self.push_step(cluster, region_id, now_ms);
        }
    }

    /// Sends a store's leaders the steps that have changed since they were sent.
    pub(crate) fn send_changed_steps(&self, cluster: &mut Cluster<E>, store_id: u64, now_ms: u64) {
        for response in cluster.dispatch_changed(store_id, now_ms) {
            self.heartbeat_streams.push(store_id, response);
        }
    }

    /// Sends the steps that health reports have changed, and runs a round, without waiting for store heartbeats.
    pub(crate) fn reconsider(&self, cluster: &mut Cluster<E>) {
        let now_ms = self.now_ms();
        for store_id in Vec::from_iter(cluster.stores().iter().map(|store| store.meta.id)) {
            self.send_changed_steps(cluster, store_id, now_ms);
        }
        self.schedule_round(cluster, now_ms);
    }

    /// Adds the next step to a heartbeat response, and runs a round if an operator has ended. If that starts another
    /// for this region, its first step goes into this response: a later response without the step would withdraw it.
    pub(crate) fn dispatch_and_schedule(
        &self,
        cluster: &mut Cluster<E>,
        response: RegionHeartbeatResponse,
        now_ms: u64,
    ) -> RegionHeartbeatResponse {
        let completed = cluster.dispatch(response.clone(), now_ms);
        if !cluster.is_round_due() {
            return completed;
        }
        for region_id in self.decide(cluster, now_ms).into_iter().filter(|region_id| *region_id != response.region_id) {
            self.push_step(cluster, region_id, now_ms);
        }
        cluster.dispatch(response, now_ms)
    }

    /// Returns the regions for which something was decided.
    fn decide(&self, cluster: &mut Cluster<E>, now_ms: u64) -> Vec<u64> {
        let decisions = cluster.schedule_round(now_ms).unwrap_or_else(|error| {
            warn!(self.logger, "scheduling postponed"; "error" => %error);
            Vec::new()
        });
        for decision in &decisions {
            info!(self.logger, "operator started"; "region" => decision.region_id, "operator" => %decision.kind,
                "by" => decision.author.name(), "reason" => &decision.why);
        }
        let merging = cluster.schedule_merges(now_ms).unwrap_or_else(|error| {
            warn!(self.logger, "scheduling postponed"; "error" => %error);
            Vec::new()
        });
        decisions.iter().map(|decision| decision.region_id).chain(merging).collect()
    }

    /// Sends a region's next step without waiting for its heartbeat.
    pub(crate) fn push_step(&self, cluster: &mut Cluster<E>, region_id: u64, now_ms: u64) {
        if let Some((store_id, response)) = cluster.dispatch_now(region_id, now_ms) {
            self.heartbeat_streams.push(store_id, response);
        }
    }
}
