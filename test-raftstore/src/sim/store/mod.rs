//! One simulated store: two disks, and while it runs, the stages of raftstore.
//!
//! A crash drops all stages at once and keeps of the disks what a power failure would leave. Nothing else outlives it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftLocalState};
use raftstore::peer::Peer;
use raftstore::poller::RaftPoller;
use raftstore::snapshot::{MemDir, SnapshotDir, SnapshotStore};
use raftstore::store::{Layout, bootstrap};
use raftstore::{Config, Engines, StoreParts, build, keys};
use slog::Logger;
use storage::{Cf, Reader};

use super::crash_points::{Disk, Watch, WatchedDir};
use super::disk::{DiskLie, SimDisk};
use super::durable::Durable;
use super::feed_check::{self, FeedCheck};
use super::forgotten_check::check_identity;
use super::meta_check::{check_map, check_peer};
use super::mistakes::{CLUSTER_ID, ident};
use super::observe::{Observed, observe};
use super::occasions::HandedOver;
use super::options::NOMINAL_TICK;
use super::pollers::Pollers;
use super::promise_check::check_own_disk;
use super::proposal_check::check_proposals;
use super::records::{RecordCache, Records, in_use, of_region};
use super::store_clock::StoreClock;
use super::stream_check::StreamCheck;
use super::threads::Threads;
use super::timing::Timing;
use super::waiting_reads::WaitingReads;
use super::world::{Outbox, SimScheduler};
use crate::faults::HEALTHY_SYNC;
use crate::rng::SeededRng;
use crate::view::{ClusterView, DurableEntry, PeerKey};

/// The stages of a running store.
pub struct Running {
    /// The stages, but for the pollers.
    pub parts: StoreParts<SimDisk, Outbox>,
    /// Its snapshots.
    pub snapshots: SnapshotStore,
    /// What its threads are about to do.
    pub threads: Threads,
    /// Its pollers.
    pub pollers: Pollers,
    /// What it has told of its regions.
    pub stream: Arc<StreamCheck>,
    /// What it has told of their data.
    pub feeds: Arc<FeedCheck>,
    /// What it was told by peers that hand over.
    pub handed_over: HandedOver,
    /// A stage has failed; the store is about to stop.
    pub failing: bool,
    /// The reads that wait at its peers.
    pub(super) reads: WaitingReads,
}

/// What a look at a peer came to: the rule that it breaks, and how.
type Checked = Result<(), (&'static str, String)>;

/// A peer that was polled.
pub struct Polled {
    /// Where it is.
    pub key: PeerKey,
    /// What has become of it.
    pub observed: Observed,
    /// Whether it breaks a rule.
    pub checked: Checked,
}

/// See the module.
pub struct SimStore {
    /// Its id.
    pub id: u64,
    /// Its disks.
    pub engines: Engines<SimDisk>,
    /// The folder of the snapshots that it makes.
    pub snapshot_dir: MemDir,
    /// Its stages; `None` while it is down.
    pub running: Option<Running>,
    /// How often it was started.
    pub incarnation: u64,
    /// How long a sync takes, in microseconds.
    pub sync_micros: u64,
    /// Length of its tick in microseconds: clocks differ.
    pub tick_micros: u64,
    /// Its own settings, if they differ from the run's.
    pub timing: Option<Timing>,
    /// What it counts its leases by; without, it has none.
    pub clock: Option<Arc<StoreClock>>,
    /// Whether a peer may work on the thread that brings it a message.
    pub lends_pollers: bool,
    /// What it has sent and the network has not got yet.
    pub outbox: Outbox,
    /// It is not restarted, even after healing.
    pub(super) is_kept_down: bool,
    /// `MsgAppend` does not reach it, while all other messages do.
    pub(super) drops_appends: bool,
    /// The free space of its disk, while that is scarce.
    pub(super) free_bytes: Option<u64>,
    /// Its disks before each repair of its Raft log. They hold the entries that it had acknowledged.
    pub(super) before_repairs: Vec<Engines<SimDisk>>,
    /// What its kv disk says of its regions.
    records: RecordCache,
    /// The records that were checked last.
    pub checked: Option<Records>,
    /// Times a peer fell asleep, in its earlier lives.
    slept: u64,
    /// Who numbers what it does to its disks.
    watch: Option<Watch>,
}

impl SimStore {
    /// A store that has an identity and a peer of each of `regions`, not started. If its changes are numbered already, its disks are
    /// empty until it starts.
    pub fn create(id: u64, regions: &[Region], tick_micros: u64, lies: Lies, watch: Option<&Watch>) -> Self {
        let watch = watch.filter(|watch| watch.store() == id).cloned();
        let disk = |lie, disk| match &watch {
            Some(watch) => SimDisk::new(lie).watched(watch.clone(), disk),
            None => SimDisk::new(lie),
        };
        let engines = Engines { kv: disk(lies.kv, Disk::Kv), raft: disk(lies.raft, Disk::Raft) };
        let store = Self { watch, ..Self::on_disks(id, engines, MemDir::new(), tick_micros) };
        if !store.watch.as_ref().is_some_and(Watch::is_open) {
            store.bootstrap(regions).expect("invariant: a new store in memory can be bootstrapped");
        }
        store
    }

    /// A store on disks that have its identity, not started.
    pub fn on_disks(id: u64, engines: Engines<SimDisk>, snapshot_dir: MemDir, tick_micros: u64) -> Self {
        Self {
            id,
            engines,
            snapshot_dir,
            running: None,
            incarnation: 0,
            sync_micros: HEALTHY_SYNC,
            tick_micros,
            timing: None,
            clock: None,
            lends_pollers: false,
            outbox: Outbox::default(),
            is_kept_down: false,
            drops_appends: false,
            free_bytes: None,
            before_repairs: Vec::new(),
            records: RecordCache::default(),
            checked: None,
            slept: 0,
            watch: None,
        }
    }

    /// What every start of a store does before anything else: it has an identity then, and its first peers of those regions that are still
    /// as they were in the beginning.
    fn bootstrap(&self, regions: &[Region]) -> raftstore::Result<()> {
        bootstrap::write_ident(&self.engines, &ident(CLUSTER_ID, self.id))?;
        for region in regions {
            bootstrap::create_initial_peer(&self.engines, self.id, region)?;
        }
        Ok(())
    }

    /// Makes up for a bootstrap that a crash has interrupted.
    fn found(&self, scheduler: &SimScheduler) -> raftstore::Result<()> {
        if self.watch.is_none() {
            return Ok(()); // it was done when the store was made
        }
        check_identity(&self.engines).map_err(raftstore::Error::Corrupted)?;
        self.bootstrap(&scheduler.regions())
    }

    fn set_starting(&self, starting: bool) {
        if let Some(watch) = &self.watch {
            watch.set_starting(starting);
        }
    }

    fn snapshot_folder(&self) -> Arc<dyn SnapshotDir> {
        match &self.watch {
            Some(watch) => Arc::new(WatchedDir::new(self.snapshot_dir.clone(), watch.clone())),
            None => Arc::new(self.snapshot_dir.clone()),
        }
    }

    /// Starts the stages on what the disks hold.
    ///
    /// # Errors
    /// Those of loading; after a crash they mean that something was lost or torn.
    pub fn start(
        &mut self,
        config: &Config,
        layout: Layout,
        scheduler: &Arc<SimScheduler>,
        logger: &Logger,
    ) -> raftstore::Result<()> {
        let config = &self.timing.map_or_else(|| config.clone(), |timing| timing.apply_to(config));
        self.set_starting(true);
        self.outbox = Outbox::of(self.id, self.engines.clone());
        let (engines, outbox) = (self.engines.clone(), self.outbox.clone());
        let snapshots = SnapshotStore::new(self.snapshot_folder(), self.engines.kv.clone());
        let parts = self.found(scheduler).and_then(|()| {
            build(config.clone(), layout, engines, snapshots.clone(), outbox, scheduler.clone(), logger)
        });
        self.set_starting(false);
        let mut parts = parts?;
        self.incarnation += 1;
        let pollers = Pollers::new(std::mem::take(&mut parts.pollers), self.id, self.engines.clone());
        // One that writes for itself is not lent.
        if self.lends_pollers && layout.log_writer {
            pollers.lend(&parts.router);
        }
        let (threads, stream) = (Threads::of(&parts, pollers.len()), Arc::new(StreamCheck::default()));
        parts.router.subscribers().add(stream.clone());
        if let Some(clock) = &self.clock {
            parts.router.leases().start_with(clock.clone(), config, Duration::from_micros(self.configured_tick()));
        }
        let (feeds, handed_over) = (feed_check::listen(&parts.router), HandedOver::default());
        let reads = WaitingReads::default();
        let running = Running { parts, snapshots, threads, pollers, stream, feeds, handed_over, failing: false, reads };
        self.running = Some(running);
        Ok(())
    }

    fn configured_tick(&self) -> u64 {
        self.timing.map_or(NOMINAL_TICK, |timing| timing.tick)
    }

    /// True microseconds between two of its ticks.
    pub fn tick_interval(&self) -> u64 {
        self.tick_micros * self.configured_tick() / NOMINAL_TICK
    }

    /// Times a peer of it fell asleep.
    pub fn sleeps(&self) -> u64 {
        let now = self.running.as_ref().map(|running| running.parts.router.metrics().peers_fallen_asleep.get());
        self.slept + now.unwrap_or_default()
    }

    /// The stages are gone.
    pub(super) fn stop(&mut self) {
        self.slept = self.sleeps();
        if let Some(running) = self.running.take() {
            running.parts.router.clear();
        }
    }

    /// The power fails.
    pub fn crash(&mut self, rng: &mut SeededRng) {
        self.stop();
        self.engines = Engines { kv: self.engines.kv.crash(rng), raft: self.engines.raft.crash(rng) };
        let survivors = rng.below(self.snapshot_dir.unsynced() as u64 + 1) as usize;
        self.snapshot_dir = self.snapshot_dir.crash(survivors);
    }

    /// Lets a poller handle one mailbox, and notes in the view what became of the peer in it. Of a peer that has changed it says also
    /// whether it agrees with what the store knows of its region (S-META-AGREE), and its log with what clients wait for (R-DROP-TOLD). The poller
    /// keeps the peer until it has finished its round.
    ///
    /// # Errors
    /// Those of the stage; they are fatal for the store.
    pub fn poll(&mut self, poller: usize, view: &mut ClusterView) -> raftstore::Result<Option<Polled>> {
        let Some(running) = &self.running else { return Ok(None) };
        running.pollers.with(poller, |poller| match poller.ready().try_recv() {
            Ok(ready) => poller.handle(ready).map(drop),
            Err(_) => Ok(()),
        })?;
        Ok(self.look(poller, view).pop())
    }

    /// Looks at the peers that a poller has in its hands.
    pub fn look(&self, poller: usize, view: &mut ClusterView) -> Vec<Polled> {
        let Some(running) = &self.running else { return Vec::new() };
        let router = &running.parts.router;
        let is_gone = |key: &PeerKey| key.store == self.id && !router.has_peer(key.region);
        let gone: Vec<PeerKey> = view.peers.keys().filter(|key| is_gone(key)).copied().collect();
        view.peers.retain(|key, _| !gone.contains(key));
        view.departed.extend(gone);
        let mut look_at = |peer: &Peer<SimDisk>| {
            let key = PeerKey { store: self.id, region: peer.region_id() };
            let observed = observe(view, key, self.incarnation, peer);
            running.reads.record(peer);
            let checked = if observed.changed { self.check_changed(running, peer) } else { Ok(()) };
            Polled { key, observed, checked }
        };
        let serving = |poller: &mut RaftPoller<SimDisk, Outbox>| {
            poller.peers().filter(|peer| peer.is_serving()).map(&mut look_at).collect()
        };
        running.pollers.with(poller, serving)
    }

    fn check_changed(&self, running: &Running, peer: &Peer<SimDisk>) -> Checked {
        let (router, states) = (&running.parts.router, self.region_states());
        let agrees = {
            let meta = router.meta().lock();
            let checked = check_peer(peer, &meta, of_region(&states, peer.region_id()), &self.engines.kv);
            checked.and_then(|()| check_map(&meta, |region| router.has_peer(region)))
        };
        agrees.map_err(|details| ("S-META-AGREE", details))?;
        running.stream.check().map_err(|details| ("S-STREAM", details))?;
        running.feeds.check().map_err(|details| ("S-FEED", details))?;
        check_own_disk(self.durable(), peer).map_err(|details| ("R-OWN-DISK", details))?;
        let raft = &peer.node().raft;
        // Others wait for the outcome of what an earlier leader has begun.
        let term = if raft.is_leader() { raft.term() } else { return Ok(()) };
        check_proposals(term, peer.proposed(), |index| raft.log_term(index)).map_err(|details| ("R-DROP-TOLD", details))
    }

    /// What the kv disk says of the regions now.
    pub fn region_states(&self) -> Records {
        self.records.get(self.engines.kv.engine())
    }

    /// The regions that the kv disk holds now.
    pub fn regions(&self) -> Vec<Region> {
        in_use(&self.region_states()).into_iter().cloned().collect()
    }

    /// Whether the kv disk says that a snapshot is being restored.
    pub fn is_restoring(&self) -> bool {
        self.region_states().iter().any(|state| state.state() == PeerState::Applying)
    }

    /// Looks for holes in the log of a region: entries that are not compacted according to the durable apply state must be there
    /// whatever a power failure leaves of the raft disk (invariant WRITE-ORDER: kv synced, then log entries deleted).
    ///
    /// # Errors
    /// The first hole.
    pub fn check_log_on_disk(&self, region: u64) -> Result<(), String> {
        let Some(apply) = self.engines.kv.durable(Cf::Raft, &keys::apply_state(region)) else { return Ok(()) };
        let apply = RaftApplyState::decode(apply).map_err(|error| error.to_string())?;
        let Some(local) = self.engines.raft.durable(Cf::Default, &keys::raft_state(region)) else { return Ok(()) };
        let local = RaftLocalState::decode(local).map_err(|error| error.to_string())?;
        let truncated = apply.truncated_state.unwrap_or_default().index;
        let raft = self.engines.raft.engine();
        let hole = (truncated + 1..=local.last_index)
            .find(|index| !matches!(raft.get(Cf::Default, &keys::raft_log(region, *index)), Ok(Some(_))));
        match hole {
            Some(index) => Err(format!(
                "store {}: log entry {index} of region {region} is deleted, but after a power failure the store would \
                 need it: its durable truncated index is {truncated}, and its last index is {}",
                self.id, local.last_index
            )),
            None => Ok(()),
        }
    }

    /// What it has made durable at an index of a peer's log, even if that log was corrupted later.
    pub(super) fn acknowledged_entry(&self, region: u64, peer: u64, index: u64) -> DurableEntry {
        let disks = [&self.engines].into_iter().chain(self.before_repairs.iter().rev());
        let mut entries = disks.map(|engines| Durable { store: self.id, engines }.entry(region, peer, index));
        entries.find(|entry| *entry != DurableEntry::Missing).unwrap_or(DurableEntry::Missing)
    }

    /// What a power failure now would leave.
    pub fn durable(&self) -> Durable<'_> {
        Durable { store: self.id, engines: &self.engines }
    }
}

/// Which promises the disks of a store break.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lies {
    /// The disk of the data.
    pub kv: Option<DiskLie>,
    /// The disk of the logs.
    pub raft: Option<DiskLie>,
}

/// All stores of a run, by id.
pub type Stores = BTreeMap<u64, SimStore>;
