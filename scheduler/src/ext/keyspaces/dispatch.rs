//! What a region's leader must do for keyspaces: split at their bounds, or assign the region.
//!
//! These steps are derived from the registry and the region map whenever a leader reports, so they need no operator.
//! A response holds one step, so they take turns with a region's operator: either may be stuck, and the operator may
//! repair the very fault that blocks the keyspace. The keyspace goes first, because a client waits for it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::extpb::CheckPolicyExt;
use proto::keyspace::{self, MAX_ID, Mode};
use proto::keyspacepb::KeyspaceState;
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::{CheckPolicy, RegionHeartbeatResponse, SplitRegion};
use storage::Engine;

use super::{Keyspaces, Phase, Record};
use crate::state::limits::MAX_SPLIT_COUNT;
use crate::state::operators::is_joint;
use crate::state::{Cluster, RegionInfo};

/// The length of a turn. It counts from the turn's first response, so rare heartbeats cannot skip a turn.
const TURN_MS: u64 = 5_000;
/// A step that has had no effect is sent again after this time.
const RESEND_MS: u64 = 500;
/// The pause after a created keyspace's region has refused its assignment. Each refusal causes another heartbeat.
const REASSIGN_MS: u64 = 60_000;

/// What has been dispatched. After a failover the steps are simply given again.
#[derive(Default)]
pub(super) struct Dispatched {
    /// The epoch at which a new keyspace's range is to be assigned. The next version without a mark means V1 data.
    pub(super) assignments: BTreeMap<(u32, Mode), RegionEpoch>,
    /// The version and time of the last reassignment of a created keyspace's range.
    reassignments: BTreeMap<(u32, Mode), (u64, u64)>,
    /// The last step for each region while keyspaces are being created, and its time.
    sent: BTreeMap<u64, (Sent, u64)>,
    /// The current turn of each region in which a step competes with an operator.
    turns: BTreeMap<u64, Turn>,
}

#[derive(Clone, Copy)]
struct Turn {
    is_operators: bool,
    since_ms: u64,
}

type Sent = (RegionEpoch, Option<Peer>, SplitRegion);

impl Dispatched {
    pub(super) fn forget_creations(&mut self) {
        self.assignments.clear();
        self.sent.clear();
    }

    /// The turn to which a response at this time would belong.
    fn turn(&self, region: &RegionInfo, now_ms: u64) -> Turn {
        match self.turns.get(&region.id()) {
            Some(turn) if now_ms.abs_diff(turn.since_ms) < TURN_MS => *turn,
            last => Turn { is_operators: last.is_some_and(|turn| !turn.is_operators), since_ms: now_ms },
        }
    }
}

impl Keyspaces {
    /// The ranges that overlap a region and must be assigned, in key order.
    fn ranges_in<'a>(&'a self, region: &'a Region) -> impl Iterator<Item = (&'a Record, (Bytes, Bytes))> {
        let is_wanted = |record: &Record| match record.phase() {
            Phase::Splitting | Phase::Assigning => true,
            Phase::Created => record.meta.state() == KeyspaceState::Enabled,
            Phase::Abandoned | Phase::Recovered => false,
        };
        let modes = Mode::ALL.into_iter().filter(|mode| region.start_key < mode.bounds(MAX_ID).1);
        modes.flat_map(move |mode| {
            // A boundary with the prefix of an id may still precede that id's encoded bound.
            let start = keyspace::of_key(&region.start_key).filter(|(its_mode, _)| *its_mode == mode);
            let records = self.records.range(start.map_or(0, |(_, id)| id.saturating_sub(1))..);
            records
                .map(move |(id, record)| (record, mode.bounds(*id)))
                .take_while(|(_, (start, _))| region.end_key.is_empty() || *start < region.end_key)
                .filter(move |(record, (_, end))| *end > region.start_key && is_wanted(record))
        })
    }

    /// Whether the region has keys of a keyspace to which it is yet to be assigned.
    pub(crate) fn claims(&self, region: &Region) -> bool {
        keyspace::of_region(region).is_none() && self.ranges_in(region).next().is_some()
    }

    fn step(&mut self, region: &RegionInfo, now_ms: u64) -> Option<SplitRegion> {
        let meta = &region.meta;
        if self.records.is_empty() || keyspace::of_region(meta).is_some() {
            return None;
        }
        let bounds = self.ranges_in(meta).flat_map(|(_, (start, end))| [start, end]);
        let inner = bounds.filter(|bound| *bound != meta.start_key && region.contains(bound));
        let keys: BTreeSet<Bytes> = inner.take(MAX_SPLIT_COUNT as usize).collect();
        if !keys.is_empty() {
            return Some(SplitRegion { policy: CheckPolicy::Usekey as i32, keys: keys.into_iter().collect() });
        }
        let (mode, id) = keyspace::covered_by(meta)?;
        let (phase, version) = (self.ranges_in(meta).next()?.0.phase(), region.epoch().version);
        let is_due = match phase {
            Phase::Created => {
                let last = self.dispatched.reassignments.entry((id, mode)).or_insert((version, now_ms));
                if now_ms.saturating_sub(last.1) >= REASSIGN_MS {
                    *last = (version, now_ms);
                }
                last.0 == version
            }
            Phase::Splitting | Phase::Assigning => {
                self.dispatched.assignments.get(&(id, mode)) == Some(&region.epoch())
            }
            Phase::Abandoned | Phase::Recovered => false,
        };
        is_due.then(|| SplitRegion { policy: CheckPolicyExt::Assign as i32, keys: Vec::new() })
    }
}

impl<E: Engine> Cluster<E> {
    /// The steps for new keyspaces that their leaders have not been sent lately, each with the leader's store.
    pub fn dispatch_keyspaces(&mut self, now_ms: u64) -> Vec<(u64, RegionHeartbeatResponse)> {
        self.dispatch_keyspaces_on(|_| true, now_ms)
    }

    /// [`dispatch_keyspaces`](Self::dispatch_keyspaces) for the leaders on some stores.
    pub(crate) fn dispatch_keyspaces_on(
        &mut self,
        is_wanted: impl Fn(u64) -> bool,
        now_ms: u64,
    ) -> Vec<(u64, RegionHeartbeatResponse)> {
        let starts = self.ext.keyspaces.creating.iter().flat_map(|id| Mode::ALL.map(|mode| mode.bounds(*id).0));
        let regions: BTreeSet<u64> = starts.filter_map(|start| self.regions.find(&start)).map(RegionInfo::id).collect();
        let if_due = |region_id: u64| {
            let region = self.regions.get(region_id)?;
            region.leader.filter(|leader| is_wanted(leader.store_id))?;
            if self.operators.is_running(region_id)
                && (is_joint(region) || self.ext.keyspaces.dispatched.turn(region, now_ms).is_operators)
            {
                return None;
            }
            let step = self.ext.keyspaces.step(region, now_ms)?;
            let sent = (region.epoch(), region.leader, step);
            let last = self.ext.keyspaces.dispatched.sent.get(&region_id);
            if last.is_some_and(|(last, at_ms)| *last == sent && now_ms.saturating_sub(*at_ms) < RESEND_MS) {
                return None;
            }
            self.dispatch_now(region_id, now_ms)
        };
        regions.into_iter().filter_map(if_due).collect()
    }

    /// The step that goes into the response to a region's leader instead of an operator's step.
    pub(crate) fn keyspace_step(&mut self, region_id: u64, now_ms: u64) -> Option<SplitRegion> {
        let region = self.regions.get(region_id)?;
        self.ext.keyspaces.dispatched.turns.retain(|id, _| self.operators.is_running(*id));
        if self.operators.is_running(region_id) {
            if is_joint(region) {
                return None;
            }
            let turn = self.ext.keyspaces.dispatched.turn(region, now_ms);
            self.ext.keyspaces.dispatched.turns.insert(region_id, turn);
            if turn.is_operators {
                return None;
            }
        }
        let Some(step) = self.ext.keyspaces.step(region, now_ms) else {
            self.ext.keyspaces.dispatched.turns.remove(&region_id);
            return None;
        };
        if !self.ext.keyspaces.creating.is_empty() {
            self.ext
                .keyspaces
                .dispatched
                .sent
                .insert(region_id, ((region.epoch(), region.leader, step.clone()), now_ms));
        }
        // The operator's step must be sent again in its next turn.
        self.operators.resend_step(region_id);
        Some(step)
    }
}
