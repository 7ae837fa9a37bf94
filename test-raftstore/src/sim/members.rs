//! Conf changes and leader transfers. The administrator adds operators, and the scheduler sends their steps in its
//! heartbeat responses, as in production.
//!
//! | Id | After healing |
//! |---|---|
//! | L-CONF | every operator finishes, and no region stays in a joint configuration |
//! | L-ORPHAN | every peer that was removed from its region is destroyed |

use proto::metapb::{PeerRole, Region};
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_cmdpb::{AdminRequest, ChangePeerRequest};
use raftstore::AdminCommand;
use raftstore::metrics::Metrics;
use raftstore::orders::command_of;
use scheduler::state::OperatorKind;

use super::admin::ADMIN;
use super::driver::{Broken, Simulation};
use super::event::Event;
use super::external::External;
use super::finish::RunPhase;
use super::hooks;
use super::world::CallId;
use crate::show::Show;
use crate::sim::world::Node;

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::{Graveyard, check_grave, check_no_data};

/// The mean interval of requests for conf changes and leader transfers, in microseconds.
pub const MEMBER_INTERVAL: u64 = 350_000;

/// The conf changes and leader transfers of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberCounters {
    /// Conf changes, counted by every peer that applied one and remained a member.
    pub changes: u64,
    /// Peers that were removed.
    pub removed: u64,
    /// Peers that came to a store on which an earlier one of their region was removed.
    pub returned: u64,
    /// Transfers of a leadership that were begun.
    pub transfers: u64,
    /// Joint configurations seen on disk.
    pub joint: u64,
    /// Operators of the scheduler.
    pub operators: u64,
    /// Stores that crashed soon after they had written a tombstone.
    pub ambushed: u64,
    /// Stores that were lost for good.
    pub lost: u64,
}

impl MemberCounters {
    /// Adds the counts of another run or incarnation.
    pub fn add(&mut self, other: &Self) {
        let pairs = [
            (&mut self.changes, other.changes),
            (&mut self.removed, other.removed),
            (&mut self.returned, other.returned),
            (&mut self.transfers, other.transfers),
            (&mut self.joint, other.joint),
            (&mut self.operators, other.operators),
            (&mut self.ambushed, other.ambushed),
            (&mut self.lost, other.lost),
        ];
        pairs.into_iter().for_each(|(sum, part)| *sum += part);
    }

    /// A store's counts since its last start.
    pub fn of_store(metrics: &Metrics) -> Self {
        Self {
            changes: metrics.members_changed.get(),
            removed: metrics.peers_destroyed.get(),
            transfers: metrics.transfers_begun.get(),
            ..Self::default()
        }
    }
}

/// Is a joint configuration in force?
pub fn is_joint(region: &Region) -> bool {
    region.peers.iter().any(|peer| matches!(peer.role(), PeerRole::IncomingVoter | PeerRole::DemotingVoter))
}

impl Simulation {
    /// The administrator requests a conf change or a leader transfer.
    pub(crate) fn on_member_request(&mut self) -> Result<(), Broken> {
        if self.phase != RunPhase::Faults {
            return Ok(());
        }
        self.current = 0;
        let interval = self.rng.within(MEMBER_INTERVAL / 2..=MEMBER_INTERVAL * 3 / 2);
        self.push_in(interval, Event::MemberRequest);
        self.admin_requests += 1;
        if !self.gate.admits(External::Wish(self.admin_requests)) {
            return Ok(());
        }
        let regions = self.scheduler.regions();
        let all: Vec<u64> = self.stores.keys().copied().filter(|store| !hooks::is_absent(self, *store)).collect();
        let Some(region) = self.rng.pick(&regions).cloned() else { return Ok(()) };
        let members: Vec<u64> = region.peers.iter().map(|peer| peer.store_id).collect();
        let Some(kind) = self.draw_operator(&all, &members) else { return Ok(()) };
        let now_ms = self.clock.now().as_micros() / 1000;
        let taken = self.scheduler.add_operator(region.id, kind, now_ms);
        self.members.operators += u64::from(taken);
        self.note(
            "operator",
            0,
            region.id,
            vec![("what", kind.to_string().into()), ("taken", u64::from(taken).into())],
        );
        Ok(())
    }

    fn draw_operator(&mut self, all: &[u64], members: &[u64]) -> Option<OperatorKind> {
        let others: Vec<u64> = all.iter().copied().filter(|store| !members.contains(store)).collect();
        let member = self.rng.pick(members).copied()?;
        let other = self.rng.pick(&others).copied();
        Some(match (self.rng.below(8), other) {
            (0 | 1, _) => OperatorKind::TransferLeader { store_id: member },
            (2, _) if members.len() > 1 => OperatorKind::AddPeer { store_id: member, learner: self.rng.chance(500) },
            (3, Some(other)) => OperatorKind::MovePeer { from: member, to: other },
            (4, Some(other)) => OperatorKind::AddPeer { store_id: other, learner: true },
            (5 | 6, Some(other)) => OperatorKind::AddPeer { store_id: other, learner: false },
            _ => OperatorKind::RemovePeer { store_id: member },
        })
    }

    /// Sends a heartbeat response to a store, if it has an operator step.
    pub(crate) fn send_operator_step(&mut self, store: u64, answer: RegionHeartbeatResponse) {
        if command_of(answer.clone()).is_none() {
            return;
        }
        let lost = self.phase == RunPhase::Faults && self.rng.chance(self.mail_loss_permille);
        let lost = lost || hooks::is_cut(self, Node::Scheduler, Node::Store(store));
        self.note("order", store, answer.region_id, vec![("lost", u64::from(lost).into())]);
        if !lost {
            let delay = self.rng.within(100..=5_000);
            self.push_in(delay, Event::OperatorStep { store, answer: Box::new(answer) });
        }
    }

    /// An operator step reaches the leader's store.
    pub(crate) fn on_operator_step(&mut self, store: u64, answer: RegionHeartbeatResponse) -> Result<(), Broken> {
        let Some((header, request)) = command_of(answer) else { return Ok(()) };
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let incarnation = sim_store.incarnation;
        let Some(router) = sim_store.running.as_ref().map(|running| running.parts.router.clone()) else {
            return Ok(());
        };
        self.admin_calls += 1;
        let call = CallId { client: ADMIN, call: self.admin_calls };
        self.note("ordered", store, header.region_id, vec![("what", describe_admin(&request).into())]);
        self.outstanding.insert(call, (store, incarnation));
        router.admin(AdminCommand { header, request, callback: self.answers.on_admin(call) });
        self.after_step(store, &[])
    }

    /// The conf changes and leader transfers of a run.
    pub(crate) fn all_members(&self) -> MemberCounters {
        let mut all = self.members;
        for running in self.stores.values().filter_map(|store| store.running.as_ref()) {
            all.add(&MemberCounters::of_store(running.parts.router.metrics()));
        }
        all
    }

    /// The liveness invariant about members that does not hold yet, and why.
    pub(crate) fn unsettled_members(&self) -> Option<(&'static str, String)> {
        let regions = self.scheduler.regions();
        if let Some(operator) = regions.iter().find_map(|region| self.scheduler.running_operator(region.id)) {
            return Some(("L-CONF", format!("the scheduler's operator has not finished: {operator}")));
        }
        if let Some(unsettled) = hooks::unsettled_regions(self, &regions) {
            return Some(unsettled);
        }
        if let Some(region) = regions.iter().find(|region| is_joint(region)) {
            return Some(("L-CONF", format!("{} is still in a joint configuration", region.show())));
        }
        let orphan = self.view.peers.values().find(|peer| {
            let region = regions.iter().find(|region| region.id == peer.key.region);
            region.is_some_and(|region| !region.peers.iter().any(|member| member.id == peer.peer))
        });
        orphan.map(|peer| {
            (
                "L-ORPHAN",
                format!(
                    "removed peer {} of region {} is still on store {}",
                    peer.peer, peer.key.region, peer.key.store
                ),
            )
        })
    }
}

/// An admin command as it appears in the trace.
pub(crate) fn describe_admin(request: &AdminRequest) -> String {
    if raftstore::ext::keyspace::is_command(request) {
        return "Assign".to_owned();
    }
    let changes = request.change_peer.iter().chain(request.change_peer_v2.iter().flat_map(|joint| &joint.changes));
    let change = |change: &ChangePeerRequest| {
        let peer = change.peer.unwrap_or_default();
        format!(" {} peer {} on store {}", change.change_type().as_str_name(), peer.id, peer.store_id)
    };
    format!("{}{}", request.cmd_type().as_str_name(), changes.map(change).collect::<String>())
}
