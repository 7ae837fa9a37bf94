//! Tests of the apply worker alone: tasks go in, and the engine, the responses and the reports are checked.

mod entries;
mod flush;
#[cfg(not(core_only))]
mod last_copies;
mod regions;
#[cfg(not(core_only))]
mod sessions;

use crossbeam_channel::{Receiver, Sender, unbounded};
use prost::Message;
use proto::{
    eraftpb::{Entry, EntryType},
    metapb::Region,
    raft_cmdpb::AdminRequest,
};
use raft_core::membership::Change;
use storage::MemEngine;

use super::ApplyWorker;
use crate::{
    Result, Write,
    batch::Mail,
    entry,
    event::RegionEvent,
    fixture::{EngineSnapshot, Fixture, REGION, Responses, no_op},
    membership,
    message::{ApplyTask, ApplyWork, Proposal, Task, Waiting},
    records::put_first_state,
};

/// The term of all entries.
const TERM: u64 = 6;

struct Applier {
    store: Fixture,
    worker: ApplyWorker<MemEngine>,
    tasks: Sender<ApplyWork>,
    background: Receiver<Task<EngineSnapshot>>,
    /// The responses to proposals, labelled with the index of their entry.
    responses: Responses,
}

impl Applier {
    /// The worker of a store that has no record of the region.
    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    fn new() -> Self {
        let store = Fixture::new();
        store.open_mailbox();
        let ((tasks, queue), (sender, background)) = (unbounded(), unbounded());
        let (router, logger) = (store.router.clone(), store.context.logger.clone());
        let worker = ApplyWorker::new(1, store.kv.clone(), router, queue, sender, logger);
        Applier { store, worker, tasks, background, responses: Responses::default() }
    }

    /// The worker of a store that has applied this region up to index 5.
    fn of(region: &Region) -> Self {
        let applier = Applier::new();
        applier.store.write_kv(|batch| put_first_state(batch, region));
        applier
    }

    /// Runs one round with these tasks.
    fn run(&mut self, tasks: impl IntoIterator<Item = ApplyWork>) -> Result<()> {
        tasks.into_iter().for_each(|task| self.tasks.send(task).unwrap());
        self.worker.round().map(drop)
    }

    /// Runs one round that applies these commands.
    fn apply(&mut self, commands: impl IntoIterator<Item = (Entry, Waiting)>) {
        self.run([task(commands)]).unwrap();
    }

    fn write(&self, index: u64, region: &Region, write: Write) -> (Entry, Waiting) {
        let entry = Entry { data: entry::encode_write(region, write), ..no_op(index, TERM) };
        (entry, Waiting::Writes(vec![self.responses.callback(index)]))
    }

    fn admin(&self, index: u64, region: &Region, request: AdminRequest) -> (Entry, Waiting) {
        let command = entry::admin_command(region, request);
        let (entry_type, data) = match membership::encode(&command) {
            Some(Change::V1(change)) => (EntryType::EntryConfChange, change.encode_to_vec()),
            Some(Change::V2(change)) => (EntryType::EntryConfChangeV2, change.encode_to_vec()),
            None => (EntryType::EntryNormal, command.encode_to_vec()),
        };
        let entry = Entry { entry_type: entry_type as i32, data: data.into(), ..no_op(index, TERM) };
        (entry, Waiting::Admin(self.responses.callback(index)))
    }

    /// Takes the events that the worker has reported to the peer.
    fn events(&self) -> Vec<RegionEvent> {
        let events = |message| match message {
            Mail::Applied(applied) => applied.events,
            _ => Vec::new(),
        };
        self.store.mail().into_iter().flat_map(events).collect()
    }
}

/// The task of peer 11 for these entries and their proposals.
fn task(commands: impl IntoIterator<Item = (Entry, Waiting)>) -> ApplyWork {
    let with_proposal = |(entry, waiting): (Entry, Waiting)| {
        let proposal = Proposal { index: entry.index, term: entry.term, waiting };
        (entry, proposal)
    };
    let (entries, proposals) = commands.into_iter().map(with_proposal).unzip();
    ApplyWork::Entries(ApplyTask { region_id: REGION, peer_id: 11, entries, proposals })
}
