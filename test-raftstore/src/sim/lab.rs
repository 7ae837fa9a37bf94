//! Lets a test drive the simulator. The test supplies all faults and requests, and decides when time passes. The
//! invariants are still checked after every step.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::metapb::Region;
use proto::raft_cmdpb::{AdminRequest, AdminResponse};
use proto::raft_serverpb::{PeerState, RaftApplyState, RegionLocalState};
use raftstore::peer::PeerStatus;
use raftstore::{AdminCommand, ReadCommand, RequestHeader, Router, Write, WriteCommand, keys};
use sim_kit::panics::capture;
use storage::raw::value;
use storage::{CasOutcome, Cf, Reader};

use super::client::Client;
use super::disk::{SimDisk, pairs};
use super::driver::{Broken, Simulation};
use super::event::Event;
use super::finish::RunPhase;
use super::settings::NOMINAL_TICK;
use super::store::SimStore;
use super::world::SimScheduler;
use crate::cluster::driver::{Driver, Pending, Step, Summary};
use crate::cluster::work::Work;
use crate::faults::{Fault, HEALTHY_SYNC};
use crate::network::LinkQuality;
use crate::rng::SeededRng;
use crate::show::{Show, error_counts};
use crate::trace::default_folder;
use crate::verdict::{Failure, FailureKind};

/// Longer than any run: a store that crashes comes back when the test says so.
const FOR_EVER: u64 = 1 << 60;

impl Simulation {
    /// Lets something happen that may break a rule or panic.
    pub(crate) fn guarded<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, Broken>) -> Step<T> {
        let outcome = capture(|| work(self)).unwrap_or_else(|panic| Err(self.panicked(panic)));
        outcome.map_err(|broken| self.traced(broken))
    }

    /// The verdict, with the trace in a file beside it. A verdict without a trace is still a verdict.
    fn traced(&self, broken: Broken) -> Box<Failure> {
        let mut failure = self.failure(broken);
        failure.trace = self.trace().write(&default_folder(), &failure).ok();
        Box::new(failure)
    }

    fn run_for(&mut self, micros: u64) -> Result<(), Broken> {
        let end = self.clock.now() + micros;
        while self.queue.next_time().is_some_and(|at| at <= end) {
            self.run_event()?;
            let complaint = self.clients.values().find_map(|client| client.work.as_ref()?.complaint());
            if let Some(complaint) = complaint {
                let details = complaint.to_owned();
                return Err(Broken::safety("CLIENT-READ", details));
            }
        }
        self.clock.advance_to(end);
        Ok(())
    }

    /// Hands a request of the test to one store, past the network. One that is down never answers.
    fn ask_store(
        &mut self,
        store: u64,
        header: RequestHeader,
        what: &str,
        ask: impl FnOnce(&Router<SimDisk>, RequestHeader),
    ) -> Step {
        let epoch = header.epoch.show();
        self.current = 0;
        self.note("asked", store, header.region_id, vec![("what", what.to_owned().into()), ("epoch", epoch.into())]);
        self.guarded(|simulation| {
            if let Some(running) = &simulation.sim_store(store).running {
                ask(&running.parts.router, header);
            }
            simulation.after_step(store, &[])
        })
    }

    fn sim_store(&self, store: u64) -> &SimStore {
        self.stores.get(&store).unwrap_or_else(|| panic!("contract of the test: there is no store {store}"))
    }
}

impl Driver for Simulation {
    fn advance(&mut self, ticks: u64) -> Step {
        self.guarded(|simulation| simulation.run_for(ticks * NOMINAL_TICK))
    }

    fn start_client(&mut self, work: Work) {
        let id = work.client();
        let rng = SeededRng::stream(self.seed, &format!("client {id}"));
        let client = self.clients.entry(id).or_insert_with(|| Client::new(id, rng));
        client.work = Some(work);
        self.current = 0;
        let begin = self.rng.within(1..=NOMINAL_TICK);
        self.push_in(begin, Event::ClientNext { client: id });
    }

    fn abandon_client(&mut self, client: u64) {
        if let Some(client) = self.clients.get_mut(&client) {
            client.work = None;
        }
    }

    fn finished_clients(&mut self) -> Vec<Work> {
        let done = |client: &&mut Client| client.current.is_none() && client.work.as_ref().is_some_and(Work::is_done);
        self.clients.values_mut().filter(done).filter_map(|client| client.work.take()).collect()
    }

    fn describe_clients(&self) -> String {
        let waiting = self.clients.values().filter(|client| client.work.is_some());
        let lines = waiting.map(|client| {
            let at = client
                .current
                .as_ref()
                .map_or("is between operations".to_owned(), |current| format!("waits for `{}`", current.operation));
            format!("client {} {at}; its errors in this run: {}\n", client.id, error_counts(&client.causes))
        });
        lines.collect()
    }

    fn set_links(&mut self, quality: LinkQuality) {
        self.network.set_quality(quality);
        // Calls and mail take the same roads.
        self.client_loss_permille = quality.drop_permille / 10;
        self.mail_loss_permille = quality.drop_permille;
        self.phase = RunPhase::Faults;
    }

    fn partition(&mut self, side: &BTreeSet<u64>) {
        let all: Vec<u64> = self.stores.keys().copied().collect();
        self.current = 0;
        let how = Fault::Partition { side: side.clone() }.to_string();
        self.note("fault", 0, 0, vec![("what", "partition".into()), ("how", how.into())]);
        self.network.partition(side, &all);
    }

    fn heal_network(&mut self) {
        self.current = 0;
        self.note("heal", 0, 0, Vec::new());
        self.network.heal();
        for store in self.stores.values_mut() {
            store.sync_micros = HEALTHY_SYNC;
        }
        self.phase = RunPhase::Probing;
        self.heal_at = self.clock.now();
    }

    fn crash(&mut self, store: u64) -> Step {
        self.current = 0;
        self.guarded(|simulation| {
            simulation.crash(BTreeSet::from([store]), FOR_EVER)?;
            simulation.after_step(store, &[])
        })
    }

    fn start(&mut self, store: u64) -> Step {
        self.current = 0;
        let incarnation = self.sim_store(store).incarnation;
        self.guarded(|simulation| simulation.on_restart(store, incarnation))
    }

    fn is_running(&self, store: u64) -> bool {
        self.sim_store(store).running.is_some()
    }

    fn statuses(&self) -> Vec<PeerStatus> {
        let running = self.stores.values().filter_map(|store| store.running.as_ref());
        running.flat_map(|running| running.parts.router.statuses()).collect()
    }

    fn stored(&self, store: u64, cf: Cf, key: &[u8]) -> Option<Bytes> {
        self.sim_store(store).engines.kv.engine().get(cf, key).ok().flatten()
    }

    fn bytes_in(&self, store: u64, region: &Region) -> u64 {
        count_bytes(self.sim_store(store).engines.kv.engine(), region)
    }

    fn region_states(&self, store: u64) -> Vec<RegionLocalState> {
        self.sim_store(store).region_states().to_vec()
    }

    fn apply_state(&self, store: u64, region: u64) -> Option<RaftApplyState> {
        let record = self.stored(store, Cf::Raft, &keys::apply_state(region))?;
        prost::Message::decode(record).ok()
    }

    fn scheduler(&self) -> &SimScheduler {
        &self.scheduler
    }

    fn now_ms(&self) -> u64 {
        self.clock.now().as_micros() / 1000
    }

    fn read_at(&mut self, store: u64, header: RequestHeader, key: Bytes) -> Step<Pending<Option<Bytes>>> {
        let (pending, callback) = Pending::new();
        let callback = Box::new(
            move |result: raftstore::Result<raftstore::RegionSnapshot<super::StoreSnapshot>, raftstore::Refusal>| {
                callback(result.map(|view| read_raw(&view.snapshot, &key)));
            },
        );
        self.ask_store(store, header, "a read", |router, header| router.read(ReadCommand { header, callback }))?;
        Ok(pending)
    }

    fn write_at(&mut self, store: u64, header: RequestHeader, write: Write) -> Step<Pending<Option<CasOutcome>>> {
        let (pending, callback) = Pending::new();
        self.ask_store(store, header, "a write", |router, header| {
            router.write(WriteCommand { header, write, callback })
        })?;
        Ok(pending)
    }

    fn admin_at(&mut self, store: u64, header: RequestHeader, request: AdminRequest) -> Step<Pending<AdminResponse>> {
        let (pending, callback) = Pending::new();
        let what = format!("{:?}", request.cmd_type());
        self.ask_store(store, header, &what, |router, header| {
            router.admin(AdminCommand { header, request, callback })
        })?;
        Ok(pending)
    }

    fn has_settled(&self) -> bool {
        Simulation::has_settled(self)
    }

    fn has_answered(&self) -> bool {
        self.check_callbacks().is_ok()
    }

    fn check_end(&mut self) -> Step {
        self.guarded(|simulation| {
            simulation.check_replicas()?;
            simulation.check_history()
        })
    }

    fn summary(&self) -> Summary {
        let network = self.network.counters();
        Summary {
            steps: self.step,
            ticks: self.clock.now().as_micros() / NOMINAL_TICK,
            outcomes: self.history.count_outcomes(),
            crashes: self.crashes,
            snapshots: self.snapshots.arrived,
            lost: network.lost,
            cut: network.cut,
            digest: self.trace.digest(),
        }
    }

    fn describe(&self) -> String {
        self.stuck().details
    }

    fn verdict(&self, kind: FailureKind, id: &'static str, details: String) -> Box<Failure> {
        self.traced(Broken { kind, id, details })
    }
}

/// A raw value as a client sees it.
pub(crate) fn read_raw(reader: &impl Reader, key: &[u8]) -> Option<Bytes> {
    let stored = reader.get(Cf::Raw, key).ok().flatten()?;
    value::live(&stored, 1).ok().flatten()
}

/// Bytes of all keys and values of a region.
pub(crate) fn count_bytes(reader: &impl Reader, region: &Region) -> u64 {
    let upper = (!region.end_key.is_empty()).then_some(region.end_key.as_ref());
    let cursors = Cf::DATA.into_iter().filter_map(|cf| reader.cursor(cf, Some(&region.start_key), upper).ok());
    cursors.flat_map(pairs).map(|(key, value)| (key.len() + value.len()) as u64).sum()
}

/// The regions of records that are in use.
pub(crate) fn regions_of(states: &[RegionLocalState]) -> Vec<Region> {
    let whole = states.iter().filter(|state| matches!(state.state(), PeerState::Normal | PeerState::Merging));
    whole.filter_map(|state| state.region.clone()).collect()
}
