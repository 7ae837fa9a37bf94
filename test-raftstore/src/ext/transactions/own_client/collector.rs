//! Garbage collection with the production code: the client's [`Maintenance`], the scheduler's safe points and the
//! stores' sweeps. A version that is deleted too early breaks snapshot isolation.
//!
//! The workload holds a service safe point at its oldest running transaction, as a SQL layer does.
//!
//! | invariant | |
//! |---|---|
//! | G-SAFE-POINT | the safe point does not pass a service safe point |
//! | G-LOCKS | no lock is left of a transaction that committed at or before the safe point |

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::time::Duration;

use client_core::{Cluster, Maintenance};
use proto::EpochVersion;
use proto::featurepb::StoreReport;
use proto::keyspace::Mode;
use proto::kvrpcpb::{Context, GcRequest, LockInfo, Op};
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::RegionHeartbeatRequest;
use scheduler::ext::gc::GcCaller;
use scheduler::state::{MANUAL, Options};
use storage::MemEngine;
use storage::ext::gc::SafePoint;

use super::super::env::Letter;
use super::super::finish::in_doubt;
use super::super::port::Port;
use super::{Process, World, bulk};
use crate::show::quoted;
use crate::snapshot_isolation::Fate;

const KNOWN: &str = "invariant: the scheduler of the safe points accepts a keyspace, and keeps it";

/// The state of garbage collection that all tasks of a run share.
pub(in crate::ext::transactions) struct GcWorld {
    scheduler: RefCell<scheduler::state::Cluster<MemEngine>>,
    /// The clients that read at timestamps in the history, and whether a change feed runs beside them.
    readers: RefCell<(Vec<u64>, bool)>,
    /// The timestamp that the workload's service safe point was last asked to move to.
    held: Cell<u64>,
}

impl Default for GcWorld {
    fn default() -> Self {
        let options = Options { new_cluster_id: Some(1), max_peer_count: 1, schedule: MANUAL };
        let scheduler = scheduler::state::Cluster::open(MemEngine::new(), options);
        let scheduler = RefCell::new(scheduler.expect("invariant: memory does not fail"));
        Self { scheduler, readers: RefCell::default(), held: Cell::new(0) }
    }
}

impl GcWorld {
    /// The scheduler, as far as safe points are concerned.
    pub(super) fn scheduler(&self) -> RefMut<'_, scheduler::state::Cluster<MemEngine>> {
        self.scheduler.borrow_mut()
    }

    pub(in crate::ext::transactions) fn safe_point(&self) -> u64 {
        self.scheduler.borrow().gc_safe_point()
    }

    /// A store learns all safe points, and that all other stores know them.
    pub(in crate::ext::transactions) fn tell(&self, store: &SafePoint) {
        let scheduler = self.scheduler.borrow();
        let safe_point = |id| scheduler.gc_state_in(Some(id), GcCaller::Maintenance, 0).expect(KNOWN).gc_safe_point;
        let keyspaces = scheduler.keyspaces().map(|keyspace| (keyspace.id, safe_point(keyspace.id))).collect();
        store.advance(scheduler.gc_safe_point());
        store.share(scheduler.gc_safe_point());
        store.advance_keyspaces(&keyspaces);
        store.share_keyspaces(&keyspaces);
    }

    /// Makes a keyspace of the run known. This scheduler has no stores to create it with, so it learns it as one does
    /// that has lost its records: from a region's mark, and then from the operator.
    pub(super) fn add_keyspace(&self, name: &str, id: u32, has_own_gc: bool) {
        let mut scheduler = self.scheduler();
        let (first, leader) =
            (scheduler.alloc_ids(3).expect(KNOWN) - 2, |id| Peer { id, store_id: 1, ..Default::default() });
        let region = |(start_key, end_key), version| {
            let (peers, region_epoch) = (vec![leader(first + 2)], Some(RegionEpoch { conf_ver: 1, version }));
            Region { id: first + 1, start_key, end_key, region_epoch, peers, ..Default::default() }
        };
        if !scheduler.is_bootstrapped() {
            let store = Store { id: 1, address: "127.0.0.1:20001".to_owned(), ..Default::default() };
            scheduler.bootstrap(&store, vec![region(Default::default(), 1)]).expect(KNOWN);
            let report = StoreReport { store_id: 1, format: proto::format::CURRENT, ..Default::default() };
            scheduler.report_store(report).expect(KNOWN);
        }
        let (region, leader) =
            (Some(region(Mode::Txn.bounds(id), EpochVersion::new(2).with_keyspace(id).get())), Some(leader(first + 2)));
        scheduler.region_heartbeat(RegionHeartbeatRequest { region, leader, ..Default::default() }).expect(KNOWN);
        let kind = if has_own_gc { "keyspace_level" } else { "unified" };
        let config = [("gc_management_type".to_owned(), kind.to_owned())].into();
        scheduler.restore_keyspace(id, name, config, 0).expect(KNOWN);
    }

    /// Says whose reads the workload's service safe point protects.
    pub(in crate::ext::transactions) fn protect(&self, clients: Vec<u64>, has_feed: bool) {
        self.readers.replace((clients, has_feed));
    }
}

/// Collects garbage until the run ends. `service` is the name of the workload's service safe point.
pub(in crate::ext::transactions) async fn collect_garbage(mut process: Process, mut port: Port, service: &'static str) {
    while !process.env.is_closed() {
        process.pause(400_000).await;
        let maintenance = Maintenance::new(process.sender.clone());
        let Ok(now) = process.sender.cluster().timestamp().await else { continue };
        let death = process.draw_deadline(100, 30_000);
        let round = async {
            if process.rng.chance(400) {
                // This one also rolls back transactions that are running.
                return process.count("resolve_locks", &maintenance.resolve_locks(.., now, Duration::ZERO).await);
            }
            if hold_workload(&process, &mut port, service).await {
                collect(&mut process, &maintenance, now).await;
            }
        };
        if death.cuts_short(round).await.is_none() {
            process.restart();
        }
    }
}

/// Moves the workload's service safe point to the oldest timestamp at which a client may still read.
async fn hold_workload(process: &Process, port: &mut Port, service: &str) -> bool {
    let env = &process.env;
    let (clients, has_feed) = env.gc.readers.borrow().clone();
    let newest: BTreeMap<u64, u64> = env.history().transactions().map(|txn| (txn.client, txn.start_ts)).collect();
    let starts = clients.iter().map(|client| newest.get(client).copied().unwrap_or(0));
    let oldest = starts.chain(has_feed.then(|| env.fed().resolved_ts())).min().unwrap_or(0);
    // GC deletes the records that tell these outcomes, so the history has to learn them first.
    let open: Vec<_> = env.history().transactions().filter(|txn| txn.start_ts < oldest).filter_map(in_doubt).collect();
    for lock in open {
        port.ask_primary(&lock, 0, u64::MAX, true).await.expect("the collector's port does not die");
    }
    env.gc.held.set(oldest.max(env.gc.held.get()));
    let held = Maintenance::new(process.sender.clone()).hold(service, oldest, Duration::MAX).await;
    process.count("hold", &held);
    held.is_ok()
}

async fn collect(process: &mut Process, maintenance: &Maintenance<World>, wanted: u64) {
    let pause = Duration::from_millis(process.rng.within(0..=2));
    let collected = maintenance.collect_garbage(wanted, pause).await;
    process.count("collect_garbage", &collected);
    let (safe_point, held) = (process.env.gc.safe_point(), process.env.gc.held.get());
    require!(
        process.env,
        "G-SAFE-POINT",
        safe_point <= held,
        "the GC safe point {safe_point} has passed the service safe point {held}"
    );
    if safe_point == 0 {
        return;
    }
    let locks = maintenance.locks(.., usize::MAX).await;
    process.count("locks", &locks);
    let is_in_history = |lock: &&LockInfo| bulk::loaded_keys().all(|key| key != lock.key);
    for lock in locks.iter().flatten().filter(is_in_history).filter(|lock| lock.lock_type() != Op::PessimisticLock) {
        let told = process.env.history().of(lock.lock_version).told.first().copied();
        let is_lost = matches!(told, Some(Fate::Committed(commit_ts)) if commit_ts <= safe_point);
        require!(
            process.env,
            "G-LOCKS",
            !is_lost,
            "the GC safe point is {safe_point}, but key {} is still locked by the committed transaction {}",
            quoted(&lock.key),
            lock.lock_version
        );
    }
    sweep(process, safe_point).await;
}

/// Asks the leader of every region, once, to delete its garbage.
pub(super) async fn sweep(process: &Process, safe_point: u64) {
    let world = process.sender.cluster();
    for (region, leader) in world.regions(Default::default(), u32::MAX).await.unwrap_or_default() {
        let Some(leader) = leader else { continue };
        let (region_id, region_epoch) = (region.id, region.region_epoch);
        let ctx = Context { region_id, region_epoch, peer: Some(leader), ..Default::default() };
        let sweep = Letter::for_chore(ctx, GcRequest { safe_point, ..Default::default() });
        let _next_round_sweeps_again = world.post(leader.store_id, sweep).await;
    }
}
