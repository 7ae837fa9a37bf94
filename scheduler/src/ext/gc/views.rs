//! The GC state of a scope as a caller sees it. Nothing here changes state.
//!
//! | caller | `gc_safe_point` | `txn_safe_point` |
//! |---|---|---|
//! | an application | the GC safe point | the txn safe point |
//! | [`GcCaller::Maintenance`] | the resolved safe point | the GC safe point, which the collector has to reach |
//!
//! A keyspace with unified GC has the cluster's GC and txn safe points, as far as its own barriers allow.

use proto::keyspace::NULL_ID;
use proto::keyspacepb::KeyspaceState;
use proto::pdpb::{self, GcBarrierInfo, GlobalGcBarrierInfo, KeyspaceScope};
use storage::Engine;

use super::GcCaller;
use super::scope::Limits;
use crate::state::{Cluster, Result};

impl<E: Engine> Cluster<E> {
    /// `GetGCState`. [`GcCaller::Maintenance`] gets the resolved safe point as `gc_safe_point`, and the GC safe point
    /// as `txn_safe_point`. The barriers include `gc_worker` and `tinykv_gc`.
    ///
    /// # Errors
    /// The keyspace does not exist.
    pub fn gc_state_in(&self, keyspace: Option<u32>, caller: GcCaller, now_ms: u64) -> Result<pdpb::GcState> {
        let mut state = self.safe_points_in(keyspace, caller, now_ms)?;
        state.gc_barriers = self.gc_barriers_in(keyspace, caller, now_ms)?;
        if caller == GcCaller::Application && self.has_unified_gc(keyspace)? {
            // As in PD: the response names the scope whose safe points the keyspace shares.
            state.keyspace_scope = Some(KeyspaceScope { keyspace_id: NULL_ID });
            state.gc_barriers.extend(self.gc_barriers_in(None, caller, now_ms)?);
        }
        Ok(state)
    }

    /// `GetAllKeyspacesGCStates`, the cluster's first. An application gets the enabled keyspaces; stores need all.
    ///
    /// # Errors
    /// None in practice: all these keyspaces exist.
    pub fn all_gc_states(&self, caller: GcCaller, with_barriers: bool, now_ms: u64) -> Result<Vec<pdpb::GcState>> {
        let is_listed = |state| caller == GcCaller::Maintenance || state == KeyspaceState::Enabled;
        let keyspaces = self.keyspaces().filter(|meta| is_listed(meta.state())).map(|meta| Some(meta.id));
        let state = |keyspace| {
            let gc_barriers = if with_barriers { self.gc_barriers_in(keyspace, caller, now_ms)? } else { Vec::new() };
            Ok(pdpb::GcState { gc_barriers, ..self.safe_points_in(keyspace, caller, now_ms)? })
        };
        [None].into_iter().chain(keyspaces).map(state).collect()
    }

    /// The global barriers that have not expired.
    pub fn global_gc_barriers(&self, now_ms: u64) -> Vec<GlobalGcBarrierInfo> {
        self.ext.safe_points.global.alive(now_ms / 1000).map(|barrier| barrier.to_global_wire(now_ms)).collect()
    }

    /// The oldest timestamp at which a transaction may still read, and a barrier can still be set.
    ///
    /// # Errors
    /// The keyspace does not exist.
    pub fn txn_safe_point(&self, keyspace: Option<u32>, now_ms: u64) -> Result<u64> {
        Ok(self.safe_points_in(keyspace, GcCaller::Application, now_ms)?.txn_safe_point)
    }

    /// The state without barriers.
    pub(super) fn safe_points_in(&self, keyspace: Option<u32>, caller: GcCaller, now_ms: u64) -> Result<pdpb::GcState> {
        let (scope, is_unified) = (self.ext.safe_points.scope(keyspace), self.has_unified_gc(keyspace)?);
        let source = if is_unified { &self.ext.safe_points.cluster } else { scope };
        let global = self.ext.safe_points.global_limits(now_ms / 1000);
        let own_barriers = Limits { now_seconds: now_ms / 1000, ceiling: None };
        let in_scope = |ts| match is_unified {
            true => scope.allowed(ts, &own_barriers).max(scope.resolved_safe_point()),
            false => ts,
        };
        let (gc_safe_point, txn_safe_point) = match caller {
            GcCaller::Application => (in_scope(source.gc_safe_point()), in_scope(source.txn_safe_point(&global))),
            GcCaller::Maintenance => (scope.resolved_safe_point(), in_scope(source.gc_safe_point())),
        };
        Ok(pdpb::GcState {
            keyspace_scope: Some(KeyspaceScope { keyspace_id: keyspace.unwrap_or(NULL_ID) }),
            is_keyspace_level_gc: keyspace.is_some() && !is_unified,
            txn_safe_point,
            gc_safe_point,
            gc_barriers: Vec::new(),
        })
    }

    /// A scope's own barriers. Maintenance also gets the limit from outside, so that it can name what holds it back.
    fn gc_barriers_in(&self, keyspace: Option<u32>, caller: GcCaller, now_ms: u64) -> Result<Vec<GcBarrierInfo>> {
        let Limits { now_seconds, ceiling } = self.gc_limits(keyspace, now_ms)?;
        let ceiling = ceiling.filter(|_| caller == GcCaller::Maintenance);
        let barriers = self.ext.safe_points.scope(keyspace).barriers.alive(now_seconds).chain(&ceiling);
        Ok(barriers.map(|barrier| barrier.to_wire(now_ms)).collect())
    }
}
