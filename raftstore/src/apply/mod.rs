//! Applies committed entries to the KV engine.
//!
//! Owner: the apply worker. In one round it applies the queued entries of all regions into one write batch. The batch
//! holds both the data and each region's apply state, so every entry takes effect exactly once. It is normally not
//! synced: after a crash, the entries are replayed from the Raft log.
//!
//! Invariant S-ANSWER: no write is acknowledged before it is in the engine. The peers are notified last.

mod admin;
mod conf_change;
mod execute;
mod snapshot;
mod split;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use crossbeam_channel::{Receiver, Sender};
use proto::{
    eraftpb::Entry,
    metapb::{Peer, Region},
    raft_cmdpb::AdminResponse,
    raft_serverpb::{PeerState, RaftApplyState},
};
use slog::Logger;
use storage::{CasOutcome, Cf, Durability, Engine, WriteBatch};

use crate::{
    batch::{Mail, Router},
    command::{AdminCallback, WriteCallback},
    error::{Error, Result},
    event::{EventKind, RegionEvent},
    ext::{
        self,
        disk::{Gauge, Probe},
        hooks,
        memory::Payload,
        state::{ApplyExtensions, WorkerExtensions},
    },
    keys,
    message::{ApplyReport, ApplyTask, ApplyWork, Proposal, Task, Waiting},
    metrics::Metrics,
    records::{put_apply_state, read, region_state},
    refusal::Refusal,
    region::peer_on_store,
    split::Growth,
};

/// The limit on tasks in one round, which bounds the time that clients wait for the batch.
const TASKS_PER_ROUND: usize = 256;

/// The apply worker's state for one region.
pub(crate) struct ApplyRegion {
    pub(crate) region: Arc<Region>,
    /// The peer on this store.
    pub(crate) peer: Peer,
    pub(crate) state: RaftApplyState,
    /// The events since the last report to the peer.
    pub(crate) events: Vec<RegionEvent>,
    pub(crate) growth: Growth,
    /// The other regions of the last split, for the `EpochNotMatch` response to a stale request.
    pub(crate) split_off: Vec<Arc<Region>>,
    /// Term of the last entry that was executed, or has failed, since the region was loaded.
    pub(crate) term: Option<u64>,
    pub(crate) changed: bool,
    /// Whether an extension has stopped this replica before its next entry.
    pub(crate) is_halted: bool,
    /// Index and term of the entry that has removed this peer. Nothing is applied after it.
    pub(crate) removed_by: Option<(u64, u64)>,
    pub(crate) ext: ApplyExtensions,
    // lab:begin FIELDS ApplyRegion  hint="your own fields; their initial values go into FIELDS ApplyRegion::initial"
    // lab:end
}

impl ApplyRegion {
    /// The regions for an `EpochNotMatch` response.
    fn current_regions(&self) -> Vec<Region> {
        [&self.region].into_iter().chain(&self.split_off).map(|known| (**known).clone()).collect()
    }

    /// Records an event of this entry, which the peer receives after the batch is written.
    pub(crate) fn emit(&mut self, entry: &Entry, kind: EventKind) {
        self.events.push(RegionEvent { region_id: self.region.id, index: entry.index, term: entry.term, kind });
    }
}

/// The result of one client's write, with the outcome if it was a compare-and-swap.
pub(crate) type WriteResult = Result<Option<CasOutcome>, Refusal>;

/// The result of an entry that was not rejected.
pub(crate) enum Outcome {
    /// A write or a no-op, with the outcome if it was a compare-and-swap.
    Written(Option<CasOutcome>),
    /// Writes with ids, each of which has a result of its own.
    Each(Vec<WriteResult>),
    /// An admin command was executed.
    Changed(Box<AdminResponse>),
}

/// A response that waits until the batch is written.
enum Response {
    Write(WriteCallback, WriteResult),
    Admin(AdminCallback, Result<Box<AdminResponse>, Refusal>),
}

impl Response {
    fn send(self) {
        match self {
            Response::Write(callback, result) => callback(result),
            Response::Admin(callback, result) => callback(result.map(|response| *response)),
        }
    }
}

/// The stage that applies committed entries.
pub struct ApplyWorker<E: Engine> {
    pub(crate) store_id: u64,
    pub(crate) kv: E,
    pub(crate) router: Router<E>,
    tasks: Receiver<ApplyWork>,
    background: Sender<Task<E::Snapshot>>,
    pub(crate) regions: BTreeMap<u64, ApplyRegion>,
    /// The regions with entries in this round. A round never visits the others, of which there may be 100,000.
    worked_on: BTreeSet<u64>,
    pub(crate) batch: WriteBatch,
    /// Whether the next write of the batch must be synced.
    pub(crate) must_sync: bool,
    responses: Vec<Response>,
    /// The final reports to the peers that were removed in this round, by region id.
    pub(crate) destroyed: Vec<(u64, ApplyReport)>,
    pub(crate) gauge: Arc<Gauge>,
    pub(crate) probes: Receiver<Probe>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) logger: Logger,
    pub(crate) ext: WorkerExtensions,
    // lab:begin FIELDS ApplyWorker  hint="your own fields; their initial values go into FIELDS ApplyWorker::initial"
    // lab:end
}

impl<E: Engine> ApplyWorker<E> {
    /// A worker of this store that takes its tasks from `tasks`.
    pub fn new(
        store_id: u64,
        kv: E,
        router: Router<E>,
        tasks: Receiver<ApplyWork>,
        background: Sender<Task<E::Snapshot>>,
        logger: Logger,
    ) -> Self {
        let (gauge, probes) = router.disk_monitor().add_apply_worker();
        ApplyWorker {
            store_id,
            kv,
            gauge,
            probes,
            metrics: router.metrics().clone(),
            router,
            tasks,
            background,
            regions: BTreeMap::new(),
            worked_on: BTreeSet::new(),
            batch: WriteBatch::new(),
            must_sync: false,
            responses: Vec::new(),
            destroyed: Vec::new(),
            logger,
            ext: WorkerExtensions::default(),
            // lab:begin FIELDS ApplyWorker::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    /// The worker's task queue, for the driver to wait on.
    pub fn tasks(&self) -> &Receiver<ApplyWork> {
        &self.tasks
    }

    /// Whether a task or a disk probe is queued.
    pub fn has_work(&self) -> bool {
        !self.tasks.is_empty() || !self.probes.is_empty()
    }

    /// Runs one round, and returns the number of tasks in it.
    ///
    /// # Errors
    /// The engine's errors and [`Error::Corrupted`]. They are fatal: this replica can no longer follow the others.
    pub fn round(&mut self) -> Result<usize> {
        if self.has_work() { self.run_round(None) } else { Ok(0) }
    }

    /// A round that starts with a task the driver has already received.
    pub fn round_from(&mut self, first: ApplyWork) -> Result<usize> {
        self.run_round(Some(first))
    }

    pub(crate) fn run_round(&mut self, first: Option<ApplyWork>) -> Result<usize> {
        self.gauge.begin();
        let done = self.apply_waiting(first);
        self.gauge.end();
        if done.is_err() {
            // The engine now falls behind the log, so it must not be read any more.
            self.router.leases().stop();
        }
        done
    }

    fn apply_waiting(&mut self, mut first: Option<ApplyWork>) -> Result<usize> {
        let mut bytes = 0;
        let mut count = usize::from(ext::disk::take_probe(self));
        while count < TASKS_PER_ROUND {
            let Some(task) = first.take().or_else(|| self.tasks.try_recv().ok()) else { break };
            if count > 0 {
                self.gauge.advance();
            }
            bytes += task.payload_bytes();
            self.work(task)?;
            count += 1;
        }
        self.flush()?;
        ext::memory::release_applied(&self.router, bytes);
        ext::sessions::trim(self)?;
        self.report();
        Ok(count)
    }

    fn work(&mut self, work: ApplyWork) -> Result<()> {
        match work {
            ApplyWork::Entries(task) => self.apply(task),
            ApplyWork::Snapshot(request) => self.start_snapshot(request),
            ApplyWork::Reload(region_id) => {
                self.regions.remove(&region_id);
                Ok(())
            }
            ApplyWork::Destroy(task) => {
                // The batch may hold a split that has just given this peer its range and data.
                self.flush()?;
                if ext::merge::destroy_source(self, task.region.id)? { Ok(()) } else { self.destroy(task) }
            }
            ApplyWork::Follow { region_id, interest } => ext::data_events::set_interest(self, region_id, interest),
            ApplyWork::SetAside { region_id, ranges } => {
                ext::recovery::quarantine_last_copies(self, region_id, &ranges)
            }
        }
    }

    fn apply(&mut self, task: ApplyTask) -> Result<()> {
        let ApplyTask { region_id, peer_id, entries, proposals } = task;
        let Some(mut region) = self.take_region(region_id)?.filter(|region| region.peer.id == peer_id) else {
            // The task belongs to a removed peer.
            proposals.into_iter().for_each(|p| p.waiting.refuse(Refusal::OutcomeUnknown { region_id }));
            return Ok(());
        };
        let last = entries.last().map_or(region.state.applied_index, |entry| entry.index);
        let mut proposals = VecDeque::from(proposals);
        if !region.is_halted
            && let Err(error) = self.apply_entries(&mut region, entries, &mut proposals)
        {
            hooks::on_apply_error(self, &mut region, error, &mut proposals)?;
        }
        if region.is_halted {
            proposals.into_iter().for_each(|p| p.waiting.refuse(Refusal::OutcomeUnknown { region_id }));
        }
        assert!(
            region.state.applied_index == last || region.is_halted || region.removed_by.is_some(),
            "invariant R-APPLY-ORDER: region {region_id}: applied entries up to index {last}, but the applied index is {}",
            region.state.applied_index
        );
        match region.removed_by {
            Some(entry) => self.destroy_loaded(region, entry),
            None => {
                self.regions.insert(region_id, region);
                self.worked_on.insert(region_id);
                Ok(())
            }
        }
    }

    /// Removes a region from `self.regions`, or loads it from the engine. The caller must put it back unless it
    /// destroys the peer. Returns `None` for a tombstone.
    pub(crate) fn take_region(&mut self, region_id: u64) -> Result<Option<ApplyRegion>> {
        match self.regions.remove(&region_id) {
            Some(region) => Ok(Some(region)),
            None => self.load(region_id),
        }
    }

    fn load(&self, region_id: u64) -> Result<Option<ApplyRegion>> {
        let missing = |what: &str| Error::Corrupted(format!("region {region_id} has no {what}"));
        let local = region_state(&self.kv, region_id)?.ok_or_else(|| missing("region state"))?;
        if local.state() == PeerState::Tombstone {
            return Ok(None);
        }
        let state = read(&self.kv, Cf::Raft, &keys::apply_state(region_id))?.ok_or_else(|| missing("apply state"))?;
        let ext = ApplyExtensions::load(&local);
        let region = local.region.ok_or_else(|| missing("region in its region state"))?;
        let peer = *peer_on_store(&region, self.store_id).ok_or_else(|| missing("peer on this store"))?;
        Ok(Some(ApplyRegion {
            region: Arc::new(region),
            peer,
            state,
            events: Vec::new(),
            growth: Growth::default(),
            split_off: Vec::new(),
            term: None,
            changed: false,
            is_halted: false,
            removed_by: None,
            ext,
            // lab:begin FIELDS ApplyRegion::initial  hint="the initial values of your own fields"
            // lab:end
        }))
    }

    /// Applies committed entries. After an error, the caller handles the proposals that are left.
    fn apply_entries(
        &mut self,
        region: &mut ApplyRegion,
        entries: Vec<Entry>,
        proposals: &mut VecDeque<Proposal>,
    ) -> Result<()> {
        // lab:begin 2B apply::apply_entries  hint="each entry is executed in order, advances the applied index, marks the region as changed, and its outcome goes to its proposal. Project 3B adds: nothing is applied after the peer's removal"
        for entry in entries {
            let expected = region.state.applied_index + 1;
            assert!(
                entry.index == expected,
                "invariant R-APPLY-ORDER: region {}: applying entry {}, expected entry {expected}",
                region.region.id,
                entry.index
            );
            let outcome = self.execute(region, &entry)?;
            let is_proposed_here = proposals.front().is_some_and(|p| p.index == entry.index);
            let proposal = if is_proposed_here { proposals.pop_front() } else { None };
            let waiting = proposal.map_or(Waiting::Nobody, |p| p.waiting);
            region.state.applied_index = entry.index;
            region.changed = true;
            self.metrics.entries_applied.inc();
            self.queue_response(waiting, outcome);
            if region.removed_by.is_some() {
                break;
            }
        }
        let region_id = region.region.id;
        proposals.drain(..).for_each(|proposal| proposal.waiting.refuse(Refusal::OutcomeUnknown { region_id }));
        Ok(())
        // lab:end
    }

    /// Queues the responses for an entry's outcome. They are sent after the batch is written.
    fn queue_response(&mut self, waiting: Waiting, outcome: Result<Outcome, Refusal>) {
        if let Err(refusal) = &outcome {
            assert!(
                refusal.is_deterministic(),
                "invariant R-APPLY-SAME: applying an entry gave a non-deterministic error: {refusal}"
            );
        }
        match (waiting, outcome) {
            (Waiting::Nobody, _) => {}
            (Waiting::Writes(callbacks), Ok(Outcome::Written(swapped))) => {
                let responses = callbacks.into_iter().map(|callback| Response::Write(callback, Ok(swapped.clone())));
                self.responses.extend(responses);
            }
            (Waiting::Writes(callbacks), Ok(Outcome::Each(results))) => {
                self.responses.extend(callbacks.into_iter().zip(results).map(|(to, it)| Response::Write(to, it)));
            }
            (Waiting::Writes(callbacks), Err(refusal)) => {
                let responses = callbacks.into_iter().map(|callback| Response::Write(callback, Err(refusal.clone())));
                self.responses.extend(responses);
            }
            (Waiting::Admin(callback), Ok(Outcome::Changed(response))) => {
                self.responses.push(Response::Admin(callback, Ok(response)));
            }
            (Waiting::Admin(callback), Err(refusal)) => self.responses.push(Response::Admin(callback, Err(refusal))),
            (Waiting::Writes(_), Ok(Outcome::Changed(_))) | (Waiting::Admin(_), Ok(_)) => {
                panic!(
                    "invariant S-CB-ONCE: the applied entry is not the kind of command proposed at its index and term"
                )
            }
        }
    }

    /// Makes all that is applied so far take effect, for the engine and for the clients.
    pub(crate) fn flush(&mut self) -> Result<()> {
        // lab:begin 2B apply::flush  hint="the engine has the batch and the apply state of each changed region of this round, all or none of them after a crash; the queued responses are sent once, and only if that write succeeds"
        for region in self.worked_on.iter().filter_map(|id| self.regions.get(id)).filter(|r| r.changed) {
            put_apply_state(&mut self.batch, region.region.id, &region.state);
        }
        self.write_batch()?;
        self.responses.drain(..).for_each(Response::send);
        Ok(())
        // lab:end
    }

    /// Moves `self.batch` into the engine, atomically.
    fn write_batch(&mut self) -> Result<()> {
        if !self.batch.is_empty() {
            let durability = if self.must_sync { Durability::Sync } else { Durability::Buffered };
            self.kv.write(std::mem::take(&mut self.batch), durability)?;
            if std::mem::take(&mut self.must_sync) {
                self.gauge.advance(); // one task may need any number of syncs
            }
            self.metrics.apply_batches.inc();
        }
        Ok(())
    }

    fn report(&mut self) {
        for (id, applied) in self.destroyed.drain(..) {
            // Delivery fails only if the peer is gone, which is harmless here and below.
            let _ = self.router.deliver_mail(id, Mail::Applied(applied));
        }
        while let Some(id) = self.worked_on.pop_first() {
            let Some(region) = self.regions.get_mut(&id).filter(|r| r.changed) else { continue };
            region.changed = false;
            let (events, growth) = (std::mem::take(&mut region.events), std::mem::take(&mut region.growth));
            let applied = ApplyReport { index: region.state.applied_index, events, growth };
            let _ = self.router.deliver_mail(id, Mail::Applied(applied));
        }
    }
}
