//! After the faults: healing, proving liveness, reading everything back, and the last checks.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;

use bytes::Bytes;
use proto::metapb::Region;
use storage::Engine;

use super::client::{Client, Errand};
use super::driver::{Broken, Simulation};
use super::event::Event;
use super::operator::OPERATOR;
use super::region_check::{check_cover, in_short};
use super::size_check::is_too_large;
use super::state_check::summarize;
use super::store::SimStore;
use crate::faults::HEALTHY_SYNC;
use crate::linearizability::{self, Verdict};
use crate::rng::SeededRng;
use crate::show::{Show, error_counts, peer_or_none};
use crate::verdict::FailureKind;
use crate::view::{PeerRole, PeerView};

/// How often the end of a run looks whether it can go on, in microseconds.
const PROGRESS_INTERVAL: u64 = 20_000;
/// The longest interval of split checks that a campaign draws, in microseconds.
const SPLIT_CHECK_INTERVAL: u64 = 1_000_000;

/// The longest time that a background task waits on a store that has nothing else to do, in microseconds.
pub(super) const HEALTHY_WORK: u64 = 20_000;

/// The client that proves that a healed cluster serves.
const PROBE: u64 = 0;

/// Where a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Faults strike.
    Faults,
    /// Healed, and nobody asks for anything.
    Resting,
    /// Healed: the probe writes and reads in every region; the clients go on.
    Probing,
    /// The clients finish what they have begun.
    Draining,
    /// The probe reads every key.
    Reading,
    /// All replicas come to the same state.
    Settling,
    /// The end.
    Done,
}

impl Stage {
    /// Whether clients that draw their operations start new ones.
    pub fn clients_draw(self) -> bool {
        matches!(self, Self::Faults | Self::Probing)
    }

    /// What ends this stage, for reports.
    fn goal(self) -> &'static str {
        match self {
            Self::Faults => "the faults to end",
            Self::Resting => "the replicas to catch up without new requests",
            Self::Probing => "a write and a read to succeed in every region",
            Self::Draining => "the clients to finish their operations",
            Self::Reading => "the final reads and writes to succeed",
            Self::Settling | Self::Done => "the cluster to converge",
        }
    }
}

impl Simulation {
    /// Every fault ends, every store runs.
    pub(super) fn on_heal(&mut self) -> Result<(), Broken> {
        self.current = 0;
        if self.options.most_are_lost {
            self.lose_most_stores()?;
        }
        self.note("heal", 0, 0, Vec::new());
        self.network.heal();
        self.work_micros = HEALTHY_WORK;
        let mut down = Vec::new();
        for store in self.stores.values_mut() {
            store.sync_micros = HEALTHY_SYNC;
            store.engines.kv.engine().faults().clear();
            store.engines.raft.engine().faults().clear();
            if store.running.is_none() {
                down.push((store.id, store.incarnation));
            }
        }
        for (store, incarnation) in down {
            self.on_restart(store, incarnation)?;
        }
        self.on_scheduler_starts()?;
        self.push_in(PROGRESS_INTERVAL, Event::Progress);
        match self.occasions.resting {
            true => self.stage = Stage::Resting,
            false => self.probe(),
        }
        Ok(())
    }

    /// A probe writes and reads in every region. The clients go on.
    fn probe(&mut self) {
        let errands = self.workload.keys.iter().filter_map(|keys| keys.first());
        let script = errands.flat_map(|key| [Errand::Put(key.clone()), Errand::Get(key.clone())]).collect();
        let mut probe = Client::new(PROBE, SeededRng::stream(self.seed, "probe"));
        probe.script = Some(script);
        self.clients.insert(PROBE, probe);
        self.stage = Stage::Probing;
        for client in self.clients.keys().copied().collect::<Vec<_>>() {
            self.push_in(1, Event::ClientNext { client });
        }
    }

    pub(super) fn on_progress(&mut self) -> Result<(), Broken> {
        self.step_extensions()?;
        let probe_done =
            self.clients.get(&PROBE).is_some_and(|probe| probe.script.as_ref().is_some_and(VecDeque::is_empty));
        let all_idle = self.clients.values().all(|client| client.current.is_none()) && self.transactions.are_idle();
        match self.stage {
            Stage::Resting if all_idle && self.has_caught_up() => self.probe(),
            Stage::Probing if probe_done && self.clock.now() > self.heal_at + self.options.calm_time => {
                self.transactions.close();
                self.stage = Stage::Draining;
            }
            Stage::Draining if all_idle => self.read_everything(),
            Stage::Reading if probe_done && all_idle => self.stage = Stage::Settling,
            // A read that a follower has passed on to a leader that was deposed comes to the next one a little later.
            Stage::Settling if self.has_settled() && self.check_callbacks().is_ok() => {
                self.check_replicas()?;
                self.check_left()?;
                if !self.transactions.desk.has_extensions && self.begin_trial() {
                    return Ok(());
                }
                if !self.begin_epilogue() {
                    self.stage = Stage::Done;
                }
            }
            _ => {}
        }
        if self.clock.now() > self.heal_at + self.options.heal_limit + self.time_for_splits() {
            return Err(self.stuck());
        }
        self.push_in(PROGRESS_INTERVAL, Event::Progress);
        Ok(())
    }

    /// Microseconds that the splits so far may have taken: a split check can yield as little as one new region.
    fn time_for_splits(&self) -> u64 {
        let has_drained = matches!(self.stage, Stage::Settling | Stage::Done);
        if has_drained { self.scheduler.regions().len() as u64 * SPLIT_CHECK_INTERVAL } else { 0 }
    }

    fn read_everything(&mut self) {
        let gets = self.workload.keys.iter().flatten().cloned().map(Errand::Get);
        // Also the regions in which nobody has a key must serve.
        let regions = self.scheduler.regions();
        let of_region = |region: &Region| {
            let key = Bytes::from([&region.start_key[..], b"probe"].concat());
            [Errand::Put(key.clone()), Errand::Get(key), Errand::Scan(region.start_key.clone(), region.end_key.clone())]
        };
        let script = gets.chain(regions.iter().flat_map(of_region)).collect();
        if let Some(probe) = self.clients.get_mut(&PROBE) {
            probe.script = Some(script);
        }
        if self.options.transactions && !self.transactions.desk.has_extensions {
            self.transactions.audit(self.seed);
        }
        self.stage = Stage::Reading;
        self.push_in(1, Event::ClientNext { client: PROBE });
    }

    /// Whether each replica has all that any of its region has.
    fn has_caught_up(&self) -> bool {
        self.newest_regions().iter().all(|region| {
            let is_member = |peer: &&PeerView| region.peers.iter().any(|member| member.id == peer.peer);
            let applied: Vec<u64> = self.view.region(region.id).filter(is_member).map(|peer| peer.applied).collect();
            applied.len() == self.members_left(region) && applied.windows(2).all(|pair| pair[0] == pair[1])
        })
    }

    /// Whether the scheduler knows all regions as they are, and all peers of each have applied the same last entry.
    pub(super) fn has_settled(&self) -> bool {
        // A store that was given up comes back in the end. Only its start makes up for what its crash has left undone.
        if self.stores.values().any(|store| store.running.is_none()) {
            return false;
        }
        if self.local_reads.held_up > 0 || self.pending_workloads().next().is_some() {
            return false;
        }
        // A split may wait for ids that got lost; it is given up some ticks later.
        if self.outstanding.keys().any(|call| call.client == OPERATOR) || self.at_a_transaction() {
            return false;
        }
        let regions = self.scheduler.regions();
        if self.too_large_region().is_some() {
            return false;
        }
        let on_disk = self.stores.values().flat_map(SimStore::regions);
        if self.unsettled_members().is_some() {
            return false;
        }
        if check_cover(&regions).is_err() || !on_disk.into_iter().all(|region| regions.contains(&region)) {
            return false;
        }
        regions.iter().all(|region| {
            let peers: Vec<&PeerView> = self.view.region(region.id).collect();
            let Some(first) = peers.first() else { return false };
            let quiet =
                |peer: &&PeerView| peer.applied == peer.last && (peer.last, peer.term) == (first.last, first.term);
            peers.len() == self.members_left(region) && peers.iter().all(quiet)
        })
    }

    /// Members on stores that there still are. A lost one stays on the list until another store can take its place.
    fn members_left(&self, region: &Region) -> usize {
        region.peers.iter().filter(|peer| self.stores.contains_key(&peer.store_id)).count()
    }

    /// Whether a store has not answered a command of a transaction.
    fn at_a_transaction(&self) -> bool {
        let is_alive = |store, incarnation| {
            let store = self.stores.get(&store).filter(|store| store.incarnation == incarnation);
            store.is_some_and(|store| store.running.is_some())
        };
        !self.transactions.are_answered(is_alive)
    }

    /// A region that should have been split.
    fn too_large_region(&self) -> Option<Region> {
        let is_too_large = |region: &Region| {
            let mut peers = self.view.region(region.id);
            let Some(peer) = peers.next() else { return false };
            let size = self.applied_states.size(region.id, peer.applied).unwrap_or_default();
            let store = self.stores.get(&peer.key.store);
            let (limits, exact_splits) = (&self.config.split, self.scheduler.exact_splits());
            store.is_some_and(|store| is_too_large(&store.engines.kv, region, size, limits, exact_splits))
        };
        self.scheduler.regions().into_iter().find(is_too_large)
    }

    /// Equal logs, fully applied, must have made equal data.
    pub(super) fn check_replicas(&self) -> Result<(), Broken> {
        if let Err(details) = check_cover(&self.newest_regions()) {
            return Err(Broken { kind: FailureKind::Safety, id: "S-COVER", details });
        }
        self.check_graves()?;
        for region in self.scheduler.regions() {
            let members = region.peers.iter().filter_map(|peer| self.stores.get(&peer.store_id));
            let digests: Vec<(u64, u64)> =
                members.map(|store| (store.id, summarize(&store.engines.kv.snapshot(), &region).digest)).collect();
            if digests.windows(2).any(|pair| pair[0].1 != pair[1].1) {
                let sums: Vec<String> =
                    digests.iter().map(|(store, digest)| format!("store {store} has checksum {digest:016x}")).collect();
                let details =
                    format!("region {}: same log applied, but different data: {}", region.id, sums.join(", "));
                return Err(Broken { kind: FailureKind::Safety, id: "R-APPLY-SAME", details });
            }
        }
        Ok(())
    }

    /// Every call that a store took in its present life has been answered by now.
    pub(super) fn check_callbacks(&self) -> Result<(), Broken> {
        let waiting = self.outstanding.iter().find(|(_, (store, incarnation))| {
            self.stores.get(store).is_some_and(|sim_store| sim_store.incarnation == *incarnation)
        });
        match waiting {
            Some((call, (store, _))) => Err(Broken {
                kind: FailureKind::Contract,
                id: "S-CB-ONCE",
                details: format!("store {store} has applied all entries, but never responded to {}", call.describe()),
            }),
            None => Ok(()),
        }
    }

    /// Is there an order of all operations that explains every answer?
    pub(super) fn check_history(&self) -> Result<(), Broken> {
        if self.left.is_some() {
            return Ok(()); // what was acknowledged may be lost
        }
        let verdict = linearizability::check(&self.history);
        let (kind, id) = match verdict {
            Verdict::Linearizable(_) => return Ok(()),
            Verdict::Illegal(_) | Verdict::Malformed { .. } => (FailureKind::Safety, "LINEARIZABLE"),
            Verdict::Undecided { .. } => (FailureKind::Resource, "LINEARIZABLE"),
        };
        Err(Broken { kind, id, details: verdict.to_string() })
    }

    /// Each region as the store that is ahead knows it.
    pub(super) fn newest_regions(&self) -> Vec<Region> {
        let mut newest: BTreeMap<u64, Region> = BTreeMap::new();
        let version =
            |region: &Region| region.region_epoch.map(|epoch| (epoch.version, epoch.conf_ver)).unwrap_or_default();
        for region in self.stores.values().flat_map(SimStore::regions) {
            if newest.get(&region.id).is_none_or(|known| version(known) < version(&region)) {
                newest.insert(region.id, region);
            }
        }
        newest.into_values().filter(|region| !self.merges.is_absorbed(region.id)).collect()
    }

    /// Who waits for whom.
    pub(super) fn stuck(&self) -> Broken {
        if let (Stage::Settling, true, Err(unanswered)) = (self.stage, self.has_settled(), self.check_callbacks()) {
            return unanswered;
        }
        let leaderless = |region: u64| !self.view.region(region).any(|peer| peer.role == PeerRole::Leader);
        let regions = self.newest_regions();
        let members = self.unsettled_members();
        let too_large = self.too_large_region();
        let pending: Vec<_> = self.pending_workloads().collect();
        let id = match self.stage {
            // A range that is in no region on any disk has no store to wait for.
            _ if check_cover(&regions).is_err() => "S-COVER",
            _ if regions.iter().any(|region| leaderless(region.id)) => "L-LEADER",
            _ if !pending.is_empty() => pending[0].0,
            Stage::Settling if self.at_a_transaction() => "T-ANSWER",
            Stage::Draining | Stage::Reading if !self.transactions.are_idle() => "T-PROGRESS",
            Stage::Settling if check_cover(&self.scheduler.regions()).is_err() => "L-REGION-KNOWN",
            Stage::Settling if self.outstanding.keys().any(|call| call.client == OPERATOR) => "S-CB-ONCE",
            Stage::Settling if too_large.is_some() => "L-SPLIT",
            Stage::Resting => "L-APPLY",
            Stage::Settling => members.as_ref().map_or("L-APPLY", |(id, _)| id),
            _ => "L-COMMIT",
        };
        let (healed, now, goal) = (self.heal_at, self.clock.now(), self.stage.goal());
        let mut details = match self.options.scripted {
            true => format!("state of the cluster at {now}:\n"),
            false => format!("the faults ended at {healed}; at {now} the run still waits for {goal}\n"),
        };
        details += &self.transactions.describe();
        for (_, reason) in pending.into_iter().chain(members) {
            let _ = writeln!(details, "{reason}");
        }
        if let Some(region) = too_large {
            let _ = writeln!(details, "{} exceeds its size limit", in_short(&region));
        }
        if let Err(gap) = check_cover(&self.scheduler.regions()) {
            let _ = writeln!(details, "the scheduler does not know all regions: {gap}");
        }
        for region in &regions {
            let (start, end) = (region.start_key.show(), region.end_key.show());
            let (epoch, peers) = (region.region_epoch.unwrap_or_default().show(), region.peers.show());
            let _ = writeln!(details, "region {} [{start}, {end}) ({epoch}), members {peers}:", region.id);
            for peer in self.view.region(region.id) {
                let running = self.stores.get(&peer.key.store).and_then(|store| store.running.as_ref());
                let reads = running.map(|running| running.reads.describe(region.id)).unwrap_or_default();
                let _ = writeln!(details, "  {}", describe(peer, !reads.is_empty()));
                for line in reads {
                    let _ = writeln!(details, "    {line}");
                }
            }
            if leaderless(region.id) {
                let _ = writeln!(details, "  the region has no leader");
            }
            if let Some(leader) = self.scheduler.leader(region.id) {
                let _ = writeln!(details, "  last leader known to the scheduler: {}", leader.show());
            }
        }
        for client in self.clients.values().filter(|client| client.current.is_some()) {
            let waits_for = client.current.as_ref().map(|current| current.operation.to_string()).unwrap_or_default();
            let errors = error_counts(&client.causes);
            let _ = writeln!(details, "client {} waits for `{waits_for}`; its errors in this run: {errors}", client.id);
        }
        Broken { kind: FailureKind::Stuck, id, details }
    }
}

fn describe(peer: &PeerView, has_reads: bool) -> String {
    let role = match peer.role {
        PeerRole::Follower => "follower",
        PeerRole::Candidate => "candidate",
        PeerRole::Leader => "leader",
    };
    let waits = match peer.role {
        _ if peer.applied < peer.commit => "waits for its apply worker",
        PeerRole::Leader if peer.commit < peer.last => "waits for a quorum",
        PeerRole::Candidate => "waits for votes",
        PeerRole::Follower if peer.leader == 0 => "waits for a leader",
        _ if has_reads => "has unanswered reads",
        _ => "idle",
    };
    format!(
        "store {} peer {}: {role} in term {} (vote: {}, leader: {}), applied {}, commit {}, last {}: {waits}",
        peer.key.store,
        peer.peer,
        peer.term,
        peer_or_none(peer.vote),
        peer_or_none(peer.leader),
        peer.applied,
        peer.commit,
        peer.last
    )
}
