//! The simulated stores without this project's clients and scheduler. The capstone's tests bring their own.

use std::rc::Rc;

use design_harness::sim_kit::clock::VirtualTime;
use design_harness::{Checked, World};
use store_interface::{Command, Engine, Input, Refusal, Region, Reply, Request};

use crate::cluster::{Cluster, Event, Solution};
use crate::machine::{DATA, Effect, Machine};

/// What the stores have sent to their clients and scheduler.
#[derive(Default)]
#[non_exhaustive]
pub struct Output {
    /// Each with its request's id.
    pub responses: Vec<(u64, Result<Reply, Refusal>)>,
    /// The leader's store, the region and the term.
    pub reports: Vec<(u64, Region, u64)>,
}

/// Stores whose responses and reports go to the caller.
pub struct Relay<'a>(Cluster<'a>);

impl<'a> Relay<'a> {
    pub fn new(world: &'a mut World<Event>, solution: Solution, stores: u64, region: Region) -> Checked<Self> {
        let mut cluster = Cluster::new(world, solution, stores, vec![region])?;
        cluster.relayed = Some(Output::default());
        Ok(Self(cluster))
    }

    pub fn world(&mut self) -> &mut World<Event> {
        self.0.world
    }

    pub fn input(&mut self, store: u64, input: Input) -> Checked {
        match &input {
            Input::Admin(admin) => return self.0.send_admin(store, std::slice::from_ref(admin)),
            Input::Request(request) => {
                self.0.note_input(store, request.region_id, describe(request));
            }
            Input::Tick | Input::Message(_) => {}
        }
        self.0.input(store, [input])
    }

    pub fn run_until_output(&mut self, deadline: VirtualTime) -> Checked {
        let limit = deadline.as_micros() - self.world().now().as_micros();
        let is_empty = |output: &Output| output.responses.is_empty() && output.reports.is_empty();
        self.0.sent.clear();
        self.0.run_until(limit, |cluster| !cluster.relayed.as_ref().is_some_and(is_empty)).map(drop)
    }

    pub fn take_output(&mut self) -> Output {
        self.0.relayed.replace(Output::default()).unwrap_or_default()
    }
}

impl Cluster<'_> {
    pub(crate) fn relay_response(&mut self, store: u64, id: u64, response: Result<Reply, Refusal>) {
        let what = format!("responds to request {id}: {:?}", response.as_ref().map(drop));
        self.world.note("note", store, 0, vec![("what", what.into())]);
        self.relayed.get_or_insert_default().responses.push((id, response));
    }

    pub(crate) fn relay_report(&mut self, store: u64, mut region: Region, term: u64) -> Checked {
        region.peers.sort();
        // This project's scheduler did not request the change, so it cannot check it.
        if !self.scheduler.states.contains(&region) {
            self.scheduler.states.push(region.clone());
            self.panel.change(&mut self.world.trace, &region);
        }
        self.relayed.get_or_insert_default().reports.push((store, region.clone(), term));
        self.on_report(store, region, term)
    }
}

fn describe(request: &Request) -> String {
    let (verb, key) = match &request.command {
        Command::Get { key } => ("get", key),
        Command::Put { key, .. } => ("put", key),
        Command::Delete { key } => ("delete", key),
        Command::CompareAndSwap { key, .. } => ("compare-and-swap", key),
        Command::Scan { start, .. } => ("scan from", start),
    };
    format!("receives request {}: {verb} {}", request.id, key[..key.len().min(24)].escape_ascii())
}

/// An engine outside the stores, whose syncs take no time.
#[derive(Default)]
pub struct CrashableEngine(Machine);

impl CrashableEngine {
    pub fn open(&self) -> Rc<dyn Engine> {
        self.0.context(0, 0).data
    }

    /// Loses all unsynced batches. The engine must be opened again.
    pub fn crash(&mut self) {
        let disk = &mut self.0.disks[DATA];
        for effect in self.0.effects.take() {
            match effect {
                Effect::Write { batch, .. } => disk.unsynced.push(batch),
                _ => disk.sync(),
            }
        }
        disk.crash(0);
    }
}
