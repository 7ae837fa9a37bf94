//! The event loop: runs the stores, and plays their writes, syncs and messages in virtual time.
//!
//! Invariant: a store takes no step while it waits for a sync. Its inputs queue up, and form its next step.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Broken, Checked, MILLISECOND, SECOND, Step, World};
use eraftpb::MessageType::MsgSnapshot;
use store_interface::{Admin, Bootstrap, Envelope, Input, Open, Region, Request};

use crate::ballast::Ballast;
use crate::clients::Clients;
use crate::machine::{DATA, ENGINE_NAMES, Effect, LOG, Machine};
use crate::panel::Panel;
use crate::relay::Output;
use crate::scheduler::Scheduler;
use crate::size::{Occasion, Size};
use crate::wire::{self, Wire};
use crate::workload::Workload;

pub const TICK: u64 = 50 * MILLISECOND;
/// The longest election timeout that the specification allows.
pub const ELECTION: u64 = 20 * TICK;
/// How long anything may take that the specification says must happen.
pub const PATIENCE: u64 = 20 * SECOND;

/// The entry points of the solution under test.
#[derive(Clone, Copy)]
pub struct Solution {
    pub bootstrap: Bootstrap,
    pub open: Open,
}

/// Something that is scheduled in the world.
#[derive(Clone)]
pub enum Event {
    Tick(u64),
    Message(Rc<Envelope>),
    /// A store's sync of an engine completes.
    Synced(u64, usize),
    /// A client starts its next attempt, unless it has started another since this number.
    ClientWakes(usize, u64),
}

/// Whether the unsynced batches of the log engine and of the data engine survive a crash.
pub type Survival = [bool; 2];
pub const LOSE_ALL: Survival = [false, false];
pub const KEEP_ALL: Survival = [true, true];

/// A crash that strikes just before a write or a sync.
pub struct CrashPoint {
    /// How many writes and syncs of any store succeed first.
    pub after: u64,
    /// Without one, only the points around bulk writes count, and each has its own.
    pub survival: Option<Survival>,
    pub of_all_stores: bool,
}

type Filter = Box<dyn Fn(&Envelope) -> bool>;

pub struct Cluster<'a> {
    pub world: &'a mut World<Event>,
    pub rng: SeededRng,
    pub machines: BTreeMap<u64, Machine>,
    pub clients: Clients,
    pub scheduler: Scheduler,
    pub wire: Wire,
    pub panel: Panel,
    pub size: Size,
    pub ballast: Ballast,
    /// The occasions on which the run has added inputs, or `None` if it adds no more.
    pub occasions: Option<Vec<Occasion>>,
    /// The network divides AppendEntries, so that followers acknowledge a part of them.
    pub divides_appends: bool,
    /// A store has broken the space limit, so the run no longer relies on it.
    pub is_oversized: bool,
    /// These stores get no ticks.
    pub frozen: BTreeSet<u64>,
    pub crash_point: Option<CrashPoint>,
    /// The crash point strikes again after this many further writes and syncs, which are usually those of recovery.
    pub second_crash: Option<u64>,
    /// Every message so far, blocked or not.
    pub sent: Vec<Rc<Envelope>>,
    pub syncs: u64,
    /// In the capstone, responses and reports collect here.
    pub relayed: Option<Output>,
    filters: Vec<Filter>,
    survivals: BTreeMap<u64, Survival>,
    solution: Solution,
}

impl<'a> Cluster<'a> {
    /// Bootstraps and starts the stores `1..=stores`.
    pub fn new(world: &'a mut World<Event>, solution: Solution, stores: u64, regions: Vec<Region>) -> Checked<Self> {
        Self::with_stores(world, solution, &Vec::from_iter(1..=stores), regions)
    }

    pub fn with_stores(
        world: &'a mut World<Event>,
        solution: Solution,
        stores: &[u64],
        regions: Vec<Region>,
    ) -> Checked<Self> {
        let mut cluster = Self {
            rng: world.rng("cluster"),
            machines: BTreeMap::new(),
            clients: Clients::new(world.rng("clients"), Workload::new(world.rng("workload")), &regions),
            scheduler: Scheduler::new(&regions),
            wire: Wire::default(),
            panel: Panel::default(),
            size: Size::Small,
            ballast: Ballast::default(),
            occasions: None,
            divides_appends: false,
            is_oversized: false,
            frozen: BTreeSet::new(),
            crash_point: None,
            second_crash: None,
            sent: Vec::new(),
            syncs: 0,
            relayed: None,
            filters: Vec::new(),
            survivals: BTreeMap::new(),
            solution,
            world,
        };
        for &store in stores {
            let mut machine = Machine::default();
            let hosted = Vec::from_iter(regions.iter().filter(|region| region.peer_on(store).is_some()).cloned());
            (solution.bootstrap)(&machine.context(store, 0), &hosted);
            for effect in machine.effects.take() {
                if let Effect::Write { engine, batch, .. } = effect {
                    machine.disks[engine].unsynced.push(batch);
                    machine.disks[engine].sync();
                }
            }
            cluster.machines.insert(store, machine);
            cluster.world.add_node(store);
        }
        regions.iter().for_each(|region| cluster.panel.bootstrap(&mut cluster.world.trace, region));
        stores.iter().try_for_each(|&store| cluster.open(store))?;
        Ok(cluster)
    }

    pub fn stores(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    /// Marks the start of a scenario's next phase in the trace.
    pub fn phase(&mut self, what: &'static str) {
        self.world.begin("fault", 0, 0, vec![("what", "test".into()), ("how", format!("the test: {what}").into())]);
    }

    /// Records an input that does not come through the network, so that a report can show it.
    pub fn note_input(&mut self, store: u64, region_id: u64, what: String) {
        self.world.begin("request", store, region_id, vec![("what", what.into())]);
    }

    /// Runs until `is_done`, for at most `limit`. Returns whether it is done.
    pub fn run_until(&mut self, limit: u64, mut is_done: impl FnMut(&Self) -> bool) -> Checked<bool> {
        let deadline = self.world.now() + limit;
        while !is_done(self) {
            match self.world.next(deadline)? {
                None => return Ok(false),
                Some(Step::Event(event)) => self.handle(event)?,
                Some(Step::Crash(store)) => self.lose_memory(store),
                Some(Step::Restart(store)) => self.open(store)?,
            }
        }
        Ok(true)
    }

    pub fn run_for(&mut self, duration: u64) -> Checked {
        self.run_until(duration, |_| false).map(drop)
    }

    /// Runs until a store sends a matching message, blocked or not, for at most `limit`.
    pub fn await_message(&mut self, limit: u64, matches: impl Fn(&Envelope) -> bool) -> Checked<Option<Rc<Envelope>>> {
        let (mut seen, mut found) = (self.sent.len(), None);
        self.run_until(limit, |cluster| {
            found = cluster.sent[seen..].iter().find(|sent| matches(sent)).cloned();
            seen = cluster.sent.len();
            found.is_some()
        })?;
        Ok(found)
    }

    /// Loses every matching message that is sent from now on.
    pub fn block(&mut self, matches: impl Fn(&Envelope) -> bool + 'static) {
        self.filters.push(Box::new(matches));
    }

    pub fn isolate(&mut self, store: u64) {
        self.block(move |sent| sent.from.store == store || sent.to.store == store);
    }

    pub fn unblock(&mut self) {
        self.filters.clear();
    }

    /// The matching messages so far, blocked or not.
    pub fn recorded(&self, matches: impl Fn(&Envelope) -> bool) -> Vec<Rc<Envelope>> {
        self.sent.iter().filter(|sent| matches(sent)).cloned().collect()
    }

    /// Delivers copies of those earlier messages that were for `store`, in one step.
    pub fn deliver_late(&mut self, store: u64, messages: &[Rc<Envelope>]) -> Checked {
        let messages = Vec::from_iter(messages.iter().filter(|late| late.to.store == store));
        for late in &messages {
            self.panel.receive(late);
            let what = format!("receives a delayed {}", wire::summary(late));
            self.note_input(store, late.region_id, what);
        }
        self.input(store, messages.iter().map(|late| Input::Message(Envelope::clone(late))))
    }

    /// Crashes a store. It restarts after `down`, or when the faults end.
    pub fn crash(&mut self, store: u64, survival: Survival, down: Option<u64>) {
        if self.world.is_up(store) {
            self.survivals.insert(store, survival);
            self.world.crash(store, down);
        }
    }

    /// Crashes a store and starts it again.
    pub fn restart(&mut self, store: u64, survival: Survival) -> Checked {
        self.crash(store, survival, Some(MILLISECOND));
        self.run_for(2 * MILLISECOND)
    }

    /// Crashes all stores at once, with random losses, and starts them again.
    pub fn restart_all(&mut self) -> Checked {
        self.stores().into_iter().for_each(|store| self.world.crash(store, Some(MILLISECOND)));
        self.run_for(2 * MILLISECOND)
    }

    /// Ends all faults.
    pub fn heal(&mut self) -> Checked {
        self.unblock();
        self.frozen.clear();
        self.crash_point = None;
        self.world.heal();
        self.run_for(0)
    }

    /// Gives inputs to a store, unless it is down.
    pub fn input(&mut self, store: u64, inputs: impl IntoIterator<Item = Input>) -> Checked {
        if let Some(machine) = self.machines.get_mut(&store).filter(|machine| machine.store.is_some()) {
            for mut input in inputs {
                if let Input::Request(Request { region_id, epoch, .. }) | Input::Admin(Admin { region_id, epoch, .. }) =
                    &mut input
                {
                    *epoch = self.scheduler.own_epoch(*region_id, *epoch);
                }
                machine.inbox.push(input);
            }
        }
        self.play(store)
    }

    pub fn machine(&mut self, store: u64) -> &mut Machine {
        self.machines.get_mut(&store).expect("the test created the store")
    }

    fn handle(&mut self, event: Event) -> Checked {
        match event {
            Event::Tick(store) => {
                self.world.after_on(store, TICK, Event::Tick(store));
                let has_tick = self.machine(store).inbox.iter().any(|input| matches!(input, Input::Tick));
                if has_tick || self.frozen.contains(&store) {
                    return Ok(());
                }
                self.input(store, [Input::Tick])
            }
            Event::Message(envelope) => {
                self.panel.receive(&envelope);
                self.input(envelope.to.store, [Input::Message(Envelope::clone(&envelope))])
            }
            Event::Synced(store, engine) => {
                self.world.begin("synced", store, 0, vec![("engine", ENGINE_NAMES[engine].into())]);
                self.machine(store).disks[engine].sync();
                self.machine(store).is_syncing = false;
                self.play(store)
            }
            Event::ClientWakes(client, attempt) => self.wake_client(client, attempt),
        }
    }

    fn open(&mut self, store: u64) -> Checked {
        let (seed, open) = (self.rng.next_u64(), self.solution.open);
        let context = self.machine(store).context(store, seed);
        let opened = catch_unwind(AssertUnwindSafe(|| open(context)));
        self.machine(store).store = Some(opened.map_err(|panic| self.harm_of_panic(store, panic))?);
        self.world.after_on(store, self.rng.within(1..=TICK), Event::Tick(store));
        self.play(store)
    }

    fn lose_memory(&mut self, store: u64) {
        self.machine(store).stop();
        self.panel.crash(&mut self.world.trace, store);
        let survival = self.survivals.remove(&store);
        for engine in [LOG, DATA] {
            let unsynced = self.machine(store).disks[engine].unsynced.len();
            let kept = match survival {
                Some(survival) => unsynced * usize::from(survival[engine]),
                None => [0, unsynced, self.rng.below(unsynced as u64 + 1) as usize][self.rng.below(3) as usize],
            };
            self.machine(store).disks[engine].crash(kept);
            let (lost, name) = (unsynced - kept, ENGINE_NAMES[engine]);
            let what = format!("loses {lost} of the {unsynced} unsynced batches of its {name} engine");
            self.world.note("lose", store, 0, vec![("what", what.into())]);
        }
    }

    /// Plays a store's effects, and runs its steps, until it is idle, waits for a sync or crashes.
    fn play(&mut self, store: u64) -> Checked {
        while self.world.is_up(store) && !self.machine(store).is_syncing {
            let machine = self.machines.get_mut(&store).expect("the test created the store");
            let effect = machine.effects.borrow_mut().pop_front();
            match (effect, &mut machine.store) {
                (Some(effect), _) => self.perform(store, effect)?,
                (None, Some(running)) if !machine.inbox.is_empty() => {
                    let inputs = std::mem::take(&mut machine.inbox);
                    // What a tick causes is no reaction to a message, even if the tick has waited for a sync.
                    if inputs.iter().any(|input| matches!(input, Input::Tick)) {
                        self.world.begin("tick", store, 0, Vec::new());
                    }
                    catch_unwind(AssertUnwindSafe(|| running.step(inputs)))
                        .map_err(|panic| self.harm_of_panic(store, panic))?;
                }
                (None, _) => break,
            }
        }
        Ok(())
    }

    fn perform(&mut self, store: u64, effect: Effect) -> Checked {
        match effect {
            Effect::Write { .. } | Effect::Sync(_) if self.reaches_crash_point(store, &effect) => {
                if self.size == Size::Keys {
                    self.outdate_bulk_write()?;
                }
            }
            Effect::Write { engine, batch, .. } => {
                let fields = vec![("engine", ENGINE_NAMES[engine].into()), ("mutations", (batch.len() as u64).into())];
                self.world.note("write", store, 0, fields);
                self.machine(store).disks[engine].unsynced.push(batch);
            }
            Effect::Sync(engine) => {
                self.syncs += 1;
                self.machine(store).is_syncing = true;
                self.world.after_on(store, self.world.sync_time(store), Event::Synced(store, engine));
            }
            Effect::Send(envelope) => self.send(store, Rc::new(envelope))?,
            Effect::Respond(id, response) if self.relayed.is_some() => self.relay_response(store, id, response),
            Effect::Report(region, term) if self.relayed.is_some() => self.relay_report(store, region, term)?,
            Effect::Respond(request_id, response) => {
                self.machine(store).served += u64::from(response.is_ok());
                self.on_response(store, request_id, response).map_err(|broken| broken.at_node(store))?;
            }
            Effect::Report(region, term) => self.on_report(store, region, term)?,
            Effect::Note(region, text) => drop(self.world.note("note", store, region, vec![("what", text.into())])),
        }
        Ok(())
    }

    fn reaches_crash_point(&mut self, store: u64, effect: &Effect) -> bool {
        let Some(CrashPoint { survival, .. }) = self.crash_point else { return false };
        let Some(survival) = survival.or_else(|| self.machine(store).bulk_writes.crash_before(effect)) else {
            return false;
        };
        let Some(point) = self.crash_point.take_if(|point| point.after == 0) else {
            self.crash_point.iter_mut().for_each(|point| point.after -= 1);
            return false;
        };
        for victim in if point.of_all_stores { self.stores() } else { vec![store] } {
            self.crash(victim, survival, Some(10 * MILLISECOND));
        }
        self.crash_point = self.second_crash.take().map(|after| CrashPoint { after, ..point });
        true
    }

    fn send(&mut self, store: u64, original: Rc<Envelope>) -> Checked {
        let envelope = self.check_addresses(store, &original);
        let (region, to, served) = (envelope.region_id, envelope.to.store, self.machine(store).served);
        if !self.machines.contains_key(&to) {
            return Ok(());
        }
        let mut fields = wire::fields(&envelope, served);
        if self.filters.iter().any(|matches| matches(&envelope)) {
            fields.extend([("to", to.into()), ("lost", "blocked by the test".into())]);
            self.world.note("send", store, region, fields);
        } else if self.divides_appends
            && let Some(parts) = self.wire.divide(&original, &mut self.rng)
        {
            for part in parts {
                self.world.send(store, to, region, wire::fields(&part, served), Event::Message(Rc::new(part)));
            }
        } else {
            self.world.send(store, to, region, fields, Event::Message(original));
        }
        if self.is_large() && wire::is(&envelope, MsgSnapshot) {
            // Large snapshots would fill the memory, so only the first and the latest for a peer are kept.
            let earlier = self.sent.iter_mut().filter(|sent| sent.to == envelope.to && wire::is(sent, MsgSnapshot));
            earlier.skip(1).for_each(|sent| *sent = envelope.clone());
        }
        self.sent.push(envelope.clone());
        self.panel.send(&mut self.world.trace, &envelope);
        self.wire.check(&envelope, self.world.now()).map_err(|broken| broken.at_node(store))?;
        let term = envelope.raft.as_ref().map_or(0, |message| message.term);
        if let Some(claims) = self.scheduler.claims.remove(&(region, term)) {
            claims.into_iter().for_each(|(peer, region)| self.learn_leader(region, peer, term));
        }
        Ok(())
    }

    /// The envelope with the right addresses, for the other checks. Its receiver gets the original.
    fn check_addresses(&mut self, store: u64, envelope: &Rc<Envelope>) -> Rc<Envelope> {
        let (mut from, mut to) = (envelope.from, envelope.to);
        (from.store, to.id) = (store, envelope.raft.as_ref().map_or(to.id, |message| message.to));
        if (from, to) == (envelope.from, envelope.to) && self.machines.contains_key(&to.store) {
            return envelope.clone();
        }
        let fault = if to == envelope.to { "names a wrong store".to_owned() } else { format!("is for peer {}", to.id) };
        let details = format!("store {store} sent a {}, which {fault}", wire::summary(envelope));
        self.world.record(Broken::contract("D-ENVELOPE", details).at_node(store));
        Rc::new(Envelope { from, to, ..Envelope::clone(envelope) })
    }
}
