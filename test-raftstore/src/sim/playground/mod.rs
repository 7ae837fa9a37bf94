//! Lets a person drive the simulator one action at a time, for the playground.
//!
//! There are no random faults. Messages are slow enough to be seen in flight, and clocks do not drift.

mod balancing;
mod picture;
mod stages;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proto::metapb::Region;
use raftstore::split::bound_for_raw;
use scheduler::state::OperatorKind;

use super::client::Client;
use super::driver::{Broken, Simulation};
use super::finish::RunPhase;
use super::settings::{InjectedBug, Settings};
use super::store::clock::StoreClock;
use crate::cluster::Setup;
use crate::cluster::driver::{Driver, Pending, Step, header};
use crate::cluster::look::end_of_data;
use crate::cluster::regions::split_request;
use crate::cluster::work::Work;
use crate::faults::{FaultMix, HEALTHY_SYNC};
use crate::history::{Operation, Outcome};
use crate::network::LinkQuality;
use crate::trace::TraceEvent;
use crate::view::{PeerKey, PeerRole};

/// How long messages travel.
pub(crate) const SLOW_LINKS: LinkQuality = LinkQuality { min_delay: 8_000, max_delay: 14_000, ..LinkQuality::CLEAN };
/// Clients of the person are counted from here.
const FIRST_CLIENT: u64 = 1;
/// The longest time in which a person waits for news, in microseconds.
const PATIENCE: u64 = 3_000_000;
/// What a person sees happen. The rest are rounds of the stores' threads.
const SHOWN: [&str; 16] = [
    "send",
    "deliver",
    "drop",
    "snapshot",
    "role",
    "invoke",
    "complete",
    "retry",
    "crash",
    "start",
    "fault",
    "fatal",
    "ordered",
    "decision",
    "stage",
    "log change",
];
/// What changes more than the place of a message.
const NEWS: [&str; 8] = ["role", "complete", "crash", "start", "fatal", "ordered", "decision", "log change"];
/// The keys of the continuous writes, which lie on both sides of the scenarios' split key.
const WRITTEN_KEYS: [&str; 2] = ["apple", "plum"];
/// The microseconds from the start of one continuous write to that of the next, at least.
const WRITE_INTERVAL: u64 = 200_000;

/// The state that only a simulation by hand has.
#[derive(Default)]
pub(crate) struct Playground {
    /// How far each peer had come at its last step, if stages are shown.
    stages: Option<BTreeMap<PeerKey, stages::Stages>>,
    /// When the next continuous write is due, if they have begun.
    next_write: Option<u64>,
}

impl Simulation {
    /// So many stores, the first three of which have the data.
    pub fn by_hand(seed: u64, stores: u64) -> Self {
        let mut setup = Setup::new(stores).config(seed);
        setup.0.hibernate_ticks = 0;
        let settings = Settings {
            name: "playground".to_owned(),
            stores: Some(stores),
            replicas: Some(stores.min(3) as usize),
            clients: Some(0),
            faults: Some(FaultMix::NONE),
            config: Some(setup),
            scripted: true,
            ..Settings::campaign()
        };
        let mut simulation = Self::with_settings(seed, settings);
        simulation.network.set_quality(SLOW_LINKS);
        // Clients ask leaders, and their calls arrive.
        simulation.phase = RunPhase::Probing;
        for store in simulation.stores.values_mut() {
            store.clock = Some(Arc::new(StoreClock::exact(simulation.true_time.clone())));
        }
        simulation
    }

    /// Lets time pass up to the next thing that can be seen.
    ///
    /// # Errors
    /// The first rule that broke.
    pub fn step(&mut self) -> Step {
        self.run_until(&SHOWN)
    }

    /// Lets time pass until a role changes, a client has its answer, or the like.
    ///
    /// # Errors
    /// The first rule that broke.
    pub fn run_until_news(&mut self) -> Step {
        self.run_until(&NEWS)
    }

    fn run_until(&mut self, kinds: &[&str]) -> Step {
        let end = self.clock.now() + PATIENCE;
        self.watched(|simulation| {
            while simulation.clock.now() < end {
                let before = simulation.trace.len();
                simulation.run_one()?;
                let mut new = simulation.trace.events_after(before);
                if new.any(|event| kinds.contains(&event.kind) && simulation.is_shown(event)) {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Lets so many microseconds pass.
    ///
    /// # Errors
    /// The first rule that broke.
    pub fn wait(&mut self, micros: u64) -> Step {
        let end = self.clock.now() + micros;
        self.watched(|simulation| {
            while simulation.queue.next_time().is_some_and(|at| at <= end) {
                simulation.run_one()?;
            }
            simulation.clock.advance_to(end);
            Ok(())
        })
    }

    fn run_one(&mut self) -> Result<(), Broken> {
        self.run_event()?;
        self.let_clients_give_up();
        self.continue_writing();
        Ok(())
    }

    /// From now on, clients write one value after another.
    pub fn start_writing(&mut self) {
        self.playground.next_write.get_or_insert(0);
    }

    fn continue_writing(&mut self) {
        let (now, records) = (self.clock.now().as_micros(), self.history.records());
        let is_waiting = records.last().is_some_and(|record| record.completed.is_none());
        if self.playground.next_write.is_some_and(|due| due <= now) && !is_waiting {
            let number = records.len();
            self.playground.next_write = Some(now + WRITE_INTERVAL);
            self.ask(Self::put_of(WRITTEN_KEYS[number % WRITTEN_KEYS.len()], &number.to_string()));
        }
    }

    /// Does something, and then looks at what clients were told.
    fn watched(&mut self, work: impl FnOnce(&mut Self) -> Result<(), Broken>) -> Step {
        self.guarded(|simulation| {
            work(simulation)?;
            simulation.check_history()
        })
    }

    /// Who does not know what became of a write leaves it at that.
    fn let_clients_give_up(&mut self) {
        let has_stopped =
            |client: &&mut Client| client.current.is_none() && client.work.as_ref().is_some_and(|work| !work.is_done());
        for client in self.clients.values_mut().filter(has_stopped) {
            let last = self.history.records().iter().rfind(|record| record.client == client.id);
            if last.is_some_and(|record| record.outcome == Outcome::Unknown) {
                client.work = None;
            }
        }
    }

    /// Whether an event can be seen: it is about the data of users, or about a whole store. Stores also tell each other
    /// that they live.
    pub(crate) fn is_shown(&self, event: &TraceEvent) -> bool {
        let is_liveness_message = event.region == 0 && ["send", "deliver", "drop"].contains(&event.kind);
        SHOWN.contains(&event.kind) && !is_liveness_message && self.is_shown_region(event.region)
    }

    /// Behind the data of users is a region that stays empty. The scheduler balances that too.
    pub(crate) fn is_shown_region(&self, region: u64) -> bool {
        self.settings.shows_balancing || self.scheduler.find(&end_of_data()).is_none_or(|(last, _)| last.id != region)
    }

    /// The store that leads the region of a key in the highest term.
    pub fn leader_of(&self, key: &str) -> Option<u64> {
        let region = self.scheduler.find(key.as_bytes())?.0.id;
        let leaders = self.view.region(region).filter(|peer| peer.role == PeerRole::Leader);
        leaders.max_by_key(|peer| peer.term).map(|peer| peer.key.store)
    }

    /// Ids of the stores.
    pub fn store_ids(&self) -> Vec<u64> {
        self.stores.keys().copied().collect()
    }

    /// A new client wants something done.
    pub fn ask(&mut self, operation: Operation) {
        let client = self.clients.len() as u64 + FIRST_CLIENT;
        self.start_client(Work::errand(client, operation));
    }

    /// Cuts the link between two stores, or mends it.
    pub fn set_cut(&mut self, one: u64, other: u64, cut: bool) {
        let how = if cut { "is cut" } else { "is restored" };
        self.note_from_outside(format!("the link between stores {one} and {other} {how}"));
        for (from, to) in [(one, other), (other, one)] {
            if cut { self.network.cut(from, to) } else { self.network.mend(from, to) }
        }
    }

    /// From now on a store's disk takes so many microseconds to write, or as many as a healthy one.
    pub fn set_disk(&mut self, store: u64, micros: u64) {
        self.note_from_outside(format!("a disk write on store {store} now takes {} ms", micros / 1000));
        if let Some(store) = self.stores.get_mut(&store) {
            store.sync_micros = micros.max(HEALTHY_SYNC);
        }
    }

    /// Puts a bug into the cluster.
    pub fn put_bug(&mut self, bug: InjectedBug) {
        self.note_from_outside(format!("injected bug: {bug}"));
        self.settings.injected_bug = Some(bug);
    }

    /// Has the scheduler see to another leader of a key's region, or to other members. It does one thing at a time.
    pub fn order(&mut self, key: &str, kind: OperatorKind) {
        let Some((region, _)) = self.scheduler.find(key.as_bytes()) else { return };
        let taken = self.scheduler.add_operator(region.id, kind, self.now_ms());
        let refused = if taken { "" } else { ", but the scheduler rejects that" };
        self.note_from_outside(format!("the administrator asks the scheduler to {kind}{refused}"));
    }

    /// Asks the leader of a key's region to split it before the key. The answer shows in the regions.
    ///
    /// # Errors
    /// A rule that broke.
    pub fn split(&mut self, key: &str) -> Step {
        self.note_from_outside(format!("the administrator requests a split at key {key:?}"));
        let place = self.scheduler.find(key.as_bytes()).zip(self.leader_of(key));
        let Some((((region, _), leader), bound)) = place.zip(bound_for_raw(key.as_bytes())) else { return Ok(()) };
        let _answer: Pending<_> = self.admin_at(leader, header(&region, leader), split_request(bound))?;
        Ok(())
    }

    /// Asks the leader of a key's region to merge it into the next one, or into the previous one if it is the last.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn merge(&mut self, key: &str) -> Step {
        self.note_from_outside(format!("the administrator requests a merge of the region of key {key:?}"));
        let Some(((source, _), leader)) = self.scheduler.find(key.as_bytes()).zip(self.leader_of(key)) else {
            return Ok(());
        };
        let mut others = self.scheduler.regions().into_iter().filter(|other| self.is_shown_region(other.id));
        let is_adjacent = |other: &Region| other.start_key == source.end_key || other.end_key == source.start_key;
        let Some(target) = others.rfind(is_adjacent) else { return Ok(()) };
        let _answer: Pending<_> =
            self.admin_at(leader, header(&source, leader), raftstore::ext::merge::prepare(target))?;
        Ok(())
    }

    fn note_from_outside(&mut self, how: String) {
        self.current = 0;
        self.note("fault", 0, 0, vec![("how", how.into())]);
    }

    /// A put of text.
    pub fn put_of(key: &str, value: &str) -> Operation {
        Operation::Put { key: Bytes::copy_from_slice(key.as_bytes()), value: Bytes::copy_from_slice(value.as_bytes()) }
    }

    /// A get of text.
    pub fn get_of(key: &str) -> Operation {
        Operation::Get { key: Bytes::copy_from_slice(key.as_bytes()) }
    }
}
