//! After the faults: healing, proving liveness, reading everything back, and the last checks.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proto::metapb::Region;
use storage::Engine;

use super::admin::ADMIN;
use super::checks::applied_state::summarize;
use super::checks::regions::check_cover;
use super::checks::size::is_too_large;
use super::client::{Client, Errand};
use super::driver::{Broken, Simulation};
use super::event::Event;
use super::hooks;
use super::store::SimStore;
use crate::faults::HEALTHY_SYNC;
use crate::linearizability::{self, Verdict};
use crate::rng::SeededRng;
use crate::verdict::FailureKind;
use crate::view::PeerView;

/// Microseconds between two checks of whether a phase is over.
const PROGRESS_INTERVAL: u64 = 20_000;
/// The longest interval of split checks that a campaign draws, in microseconds.
const SPLIT_CHECK_INTERVAL: u64 = 1_000_000;

/// The longest time that a background task waits on a store that has nothing else to do, in microseconds.
pub(crate) const HEALTHY_WORK: u64 = 20_000;

/// The client that proves that a healed cluster serves.
const PROBE: u64 = 0;

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPhase {
    /// Faults strike.
    Faults,
    /// Healed: replicas must catch up without new requests.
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

impl RunPhase {
    /// Whether clients that draw their operations start new ones.
    pub fn clients_draw(self) -> bool {
        matches!(self, Self::Faults | Self::Probing)
    }

    /// What ends this phase, for reports.
    pub(super) fn goal(self) -> &'static str {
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

/// The id of a liveness invariant that does not hold yet, and the reason.
pub(crate) type Unmet = (&'static str, String);

/// What follows when a run has settled.
pub(crate) enum Ending {
    Done,
    /// An extension disturbs the cluster again.
    SettleAgain,
    /// An extension drives the rest of the run, and ends it.
    TakenOver,
}

impl Simulation {
    pub(crate) fn enter(&mut self, phase: RunPhase) {
        self.phase = phase;
        hooks::on_phase(self);
    }

    /// Ends all faults, and restarts every store that is down.
    pub(crate) fn on_heal(&mut self) -> Result<(), Broken> {
        self.current = 0;
        hooks::before_heal(self)?;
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
        hooks::after_heal(self)?;
        self.push_in(PROGRESS_INTERVAL, Event::Progress);
        match self.variations.resting {
            true => self.enter(RunPhase::Resting),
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
        self.enter(RunPhase::Probing);
        for client in self.clients.keys().copied().collect::<Vec<_>>() {
            self.push_in(1, Event::ClientNext { client });
        }
    }

    pub(crate) fn on_progress(&mut self) -> Result<(), Broken> {
        hooks::on_progress(self)?;
        let probe_done =
            self.clients.get(&PROBE).is_some_and(|probe| probe.script.as_ref().is_some_and(VecDeque::is_empty));
        let all_idle =
            self.clients.values().all(|client| client.current.is_none()) && hooks::unfinished_requests(self).is_none();
        match self.phase {
            RunPhase::Resting if all_idle && self.has_caught_up() => self.probe(),
            RunPhase::Probing if probe_done && self.clock.now() > self.heal_at + self.settings.calm_time => {
                self.enter(RunPhase::Draining);
            }
            RunPhase::Draining if all_idle => self.read_everything(),
            RunPhase::Reading if probe_done && all_idle => self.enter(RunPhase::Settling),
            // A read that a follower forwarded to a former leader reaches the new one a little later.
            RunPhase::Settling if self.has_settled() && self.check_callbacks().is_ok() => {
                self.check_replicas()?;
                match hooks::on_settled(self)? {
                    Ending::Done => self.enter(RunPhase::Done),
                    Ending::SettleAgain => {}
                    Ending::TakenOver => return Ok(()),
                }
            }
            _ => {}
        }
        if self.clock.now() > self.heal_at + self.settings.heal_limit + self.time_for_splits() {
            return Err(self.stuck());
        }
        self.push_in(PROGRESS_INTERVAL, Event::Progress);
        Ok(())
    }

    /// Microseconds that the splits so far may have taken: a split check can yield as little as one new region.
    fn time_for_splits(&self) -> u64 {
        let has_drained = matches!(self.phase, RunPhase::Settling | RunPhase::Done);
        if has_drained { self.scheduler.regions().len() as u64 * SPLIT_CHECK_INTERVAL } else { 0 }
    }

    fn read_everything(&mut self) {
        let gets = self.workload.keys.iter().flatten().cloned().map(Errand::Get);
        // Regions without any key of the workload must serve too.
        let regions = self.scheduler.regions();
        let of_region = |region: &Region| {
            let key = Bytes::from([&region.start_key[..], b"probe"].concat());
            [Errand::Put(key.clone()), Errand::Get(key), Errand::Scan(region.start_key.clone(), region.end_key.clone())]
        };
        let script = gets.chain(regions.iter().flat_map(of_region)).collect();
        if let Some(probe) = self.clients.get_mut(&PROBE) {
            probe.script = Some(script);
        }
        self.enter(RunPhase::Reading);
        self.push_in(1, Event::ClientNext { client: PROBE });
    }

    /// Whether all replicas of each region have the same applied index.
    fn has_caught_up(&self) -> bool {
        self.newest_regions().iter().all(|region| {
            let is_member = |peer: &&PeerView| region.peers.iter().any(|member| member.id == peer.peer);
            let applied: Vec<u64> = self.view.region(region.id).filter(is_member).map(|peer| peer.applied).collect();
            applied.len() == self.members_left(region) && applied.windows(2).all(|pair| pair[0] == pair[1])
        })
    }

    /// Whether the scheduler knows all regions as they are, and all peers of each have applied the same last entry.
    pub(crate) fn has_settled(&self) -> bool {
        // Even an absent store returns in the end. Only its restart completes the work that its crash interrupted.
        if self.stores.values().any(|store| store.running.is_none()) {
            return false;
        }
        if self.local_reads.held_up > 0 || !hooks::pending_work(self).is_empty() {
            return false;
        }
        // A split whose ids were lost in transit times out some ticks later.
        if self.outstanding.keys().any(|call| call.client == ADMIN) || hooks::unfinished_requests(self).is_some() {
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

    /// Counts the members that are not on lost stores. Those stay members until they can be replaced.
    fn members_left(&self, region: &Region) -> usize {
        region.peers.iter().filter(|peer| self.stores.contains_key(&peer.store_id)).count()
    }

    /// A region that should have been split.
    pub(super) fn too_large_region(&self) -> Option<Region> {
        let is_too_large = |region: &Region| {
            let mut peers = self.view.region(region.id);
            let Some(peer) = peers.next() else { return false };
            let size = self.applied_states.size(region.id, peer.applied).unwrap_or_default();
            let store = self.stores.get(&peer.key.store);
            let (limits, exact_splits) = (&self.config.split, self.scheduler.exact_splits());
            store.is_some_and(|store| is_too_large(&hooks::data_of(store), region, size, limits, exact_splits))
        };
        self.scheduler.regions().into_iter().find(is_too_large)
    }

    /// Equal logs, fully applied, must have made equal data.
    pub(crate) fn check_replicas(&self) -> Result<(), Broken> {
        if let Err(details) = check_cover(&self.newest_regions()) {
            return Err(Broken::safety("S-COVER", details));
        }
        self.check_destroyed_peers()?;
        for region in self.scheduler.regions() {
            let members = region.peers.iter().filter_map(|peer| self.stores.get(&peer.store_id));
            let digests: Vec<(u64, u64)> =
                members.map(|store| (store.id, summarize(&store.engines.kv.snapshot(), &region).digest)).collect();
            if digests.windows(2).any(|pair| pair[0].1 != pair[1].1) {
                let sums: Vec<String> =
                    digests.iter().map(|(store, digest)| format!("store {store} has checksum {digest:016x}")).collect();
                let details =
                    format!("region {}: same log applied, but different data: {}", region.id, sums.join(", "));
                return Err(Broken::safety("R-APPLY-SAME", details));
            }
        }
        Ok(())
    }

    /// S-CB-ONCE: every request that a store has accepted since its last start has a response.
    pub(crate) fn check_callbacks(&self) -> Result<(), Broken> {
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

    /// Checks that the clients' history is linearizable.
    pub(crate) fn check_history(&self) -> Result<(), Broken> {
        if !self.lost.is_empty() {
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

    /// Each region with the newest epoch that any store has.
    pub(crate) fn newest_regions(&self) -> Vec<Region> {
        let mut newest: BTreeMap<u64, Region> = BTreeMap::new();
        let version =
            |region: &Region| region.region_epoch.map(|epoch| (epoch.version, epoch.conf_ver)).unwrap_or_default();
        for region in self.stores.values().flat_map(SimStore::regions) {
            if newest.get(&region.id).is_none_or(|known| version(known) < version(&region)) {
                newest.insert(region.id, region);
            }
        }
        newest.into_values().filter(|region| !hooks::is_retired(self, region.id)).collect()
    }
}
