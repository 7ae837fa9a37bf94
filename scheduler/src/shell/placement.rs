//! Carries out what [`crate::state`] decides by itself: it is asked whenever a store has reported or an operator has ended, and the leaders concerned are
//! told at once.

use proto::pdpb::RegionHeartbeatResponse;
use slog::{info, warn};
use storage::Engine;

use super::node::{Cluster, Node};

impl<E: Engine> Node<E> {
    /// Has the cluster looked at, and passes on what is to be done.
    pub(crate) fn look_around(&self, cluster: &mut Cluster<E>, now_ms: u64) {
        for region_id in self.decide(cluster, now_ms) {
            self.pass_order_on(cluster, region_id, now_ms);
        }
    }

    /// Answers the report of a region's leader with what it is to do next. If that ends an operator, there may be another one for the same region. Its first order
    /// is in this answer, too: an answer without it, sent after it, would take it back.
    pub(crate) fn next_order(
        &self,
        cluster: &mut Cluster<E>,
        answer: RegionHeartbeatResponse,
        now_ms: u64,
    ) -> RegionHeartbeatResponse {
        let completed = cluster.add_order(answer.clone(), now_ms);
        if !cluster.wants_look() {
            return completed;
        }
        for region_id in self.decide(cluster, now_ms).into_iter().filter(|region_id| *region_id != answer.region_id) {
            self.pass_order_on(cluster, region_id, now_ms);
        }
        cluster.add_order(answer, now_ms)
    }

    /// Returns the regions for which something was decided.
    fn decide(&self, cluster: &mut Cluster<E>, now_ms: u64) -> Vec<u64> {
        let decisions = cluster.look_around(now_ms).unwrap_or_else(|error| {
            warn!(self.logger, "scheduling postponed"; "error" => %error);
            Vec::new()
        });
        for decision in &decisions {
            info!(self.logger, "operator started"; "region" => decision.region_id, "operator" => %decision.kind,
                "by" => decision.author.name(), "reason" => &decision.why);
        }
        let merging = cluster.look_for_merges(now_ms).unwrap_or_else(|error| {
            warn!(self.logger, "scheduling postponed"; "error" => %error);
            Vec::new()
        });
        decisions.iter().map(|decision| decision.region_id).chain(merging).collect()
    }

    /// Tells the leader of a region what it is to do now.
    pub(crate) fn pass_order_on(&self, cluster: &mut Cluster<E>, region_id: u64, now_ms: u64) {
        if let Some((store_id, order)) = cluster.order_now(region_id, now_ms) {
            self.heartbeat_streams.push(store_id, order);
        }
    }
}
