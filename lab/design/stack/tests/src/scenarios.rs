//! What the graded tests do. `tests/graded.rs` says which layers each runs with.

use bytes::Bytes;
use design_harness::sim_kit::external::External;
use design_harness::sim_kit::faults::{Fault, FaultMix, Victim};
use design_harness::sim_kit::history::Operation;
use design_harness::{Checked, MILLISECOND, SECOND, World};
use design_stack::{Layers, RegionStatus, Settings};
use test_design_store::Event;

use crate::audit::PROGRESS_LIMIT;
use crate::clients::Client;
use crate::cluster::Cluster;

/// Each round, an idle client may start an operation.
const ROUND: u64 = 50 * MILLISECOND;

/// What a client does.
#[derive(Clone, Copy)]
enum Role {
    Transactions,
    RawRequests,
    SplitsAndMoves,
    GarbageCollection,
    GatewayCrashes,
}

use Role::{GarbageCollection, GatewayCrashes, RawRequests, SplitsAndMoves, Transactions};

const USERS: [Role; 5] = [Transactions, Transactions, Transactions, RawRequests, RawRequests];

impl Cluster<'_> {
    /// Runs [`USERS`] and further clients. Shrinking can remove any of their operations.
    fn load(&mut self, further: &[Role], duration: u64) -> Checked {
        let end = self.world().now() + duration;
        while self.world().now() < end {
            let number = self.world().now().as_micros() / ROUND;
            for (id, role) in (1..).zip(USERS.iter().chain(further)) {
                let mut rng = self.world().rng(&format!("operation {id}.{number}"));
                let is_due = rng.chance(match role {
                    Transactions | RawRequests => 200,
                    SplitsAndMoves | GarbageCollection => 50,
                    GatewayCrashes => 10,
                });
                let is_busy = self.clients.busy().any(|busy| busy == id);
                if !is_due || is_busy || !self.world().admits(External::Operation { client: id, number }) {
                    continue;
                }
                match role {
                    Transactions => self.clients.start(&self.gateway, id, rng, Client::random_transaction),
                    RawRequests => self.clients.start(&self.gateway, id, rng, Client::random_request),
                    SplitsAndMoves => self.clients.start(&self.gateway, id, rng, Client::random_change),
                    GarbageCollection => self.clients.start(&self.gateway, id, rng, Client::collect_garbage),
                    GatewayCrashes => self.crash_gateway()?,
                }
            }
            let rest = ROUND - self.world().now().as_micros() % ROUND;
            self.run_until(rest, |_| false)?;
        }
        Ok(())
    }

    fn load_under_faults(&mut self, further: &[Role]) -> Checked {
        // Some seeds have so many faults that little commits, so every run first has some data.
        self.load(&[], 3 * SECOND / 2)?;
        let mix = FaultMix { failing_disks: false, ..FaultMix::draw(&mut self.stores.world().rng("mix")) };
        self.late_permille = if mix.unreliable { 5 } else { 0 };
        self.world().plan_faults(mix, 8 * SECOND);
        self.load(further, 8 * SECOND)
    }

    /// Crashes the store that leads a region, until the faults end.
    fn kill_leader(&mut self, region: Option<&RegionStatus>) {
        let victim = region.and_then(|region| region.leader).map_or(Victim::Leader, Victim::Store);
        self.world().inject(&Fault::Crash { victim, down: 2 * PROGRESS_LIMIT });
    }

    /// Requires 2 s without an election.
    fn await_stable_leaders(&mut self) -> Checked {
        let terms = |cluster: &Self| Vec::from_iter(cluster.regions().iter().map(|it| (it.region.id, it.term)));
        for _ in 0..PROGRESS_LIMIT / (2 * SECOND) {
            let before = terms(self);
            self.run_until(2 * SECOND, |_| false)?;
            if terms(self) == before && self.regions().iter().all(|region| region.leader.is_some()) {
                return Ok(());
            }
        }
        Err(self.stuck("K-STABLE", "elections do not end; a removed peer may still be campaigning"))
    }
}

/// Clients, splits and moves, while stores and the gateway crash and the network fails.
pub fn faults(world: &mut World<Event>, layers: Layers) -> Checked {
    let mut cluster = Cluster::sized(world, layers)?;
    cluster.load_under_faults(&[SplitsAndMoves, GatewayCrashes])?;
    cluster.audit()
}

/// [`faults`] with garbage collection.
pub fn everything(world: &mut World<Event>, layers: Layers) -> Checked {
    let mut cluster = Cluster::sized(world, layers)?;
    cluster.load_under_faults(&[SplitsAndMoves, GatewayCrashes, GarbageCollection])?;
    cluster.world().heal();
    cluster.require(Client::collect_garbage)?;
    cluster.audit()
}

/// A split races with a move of the same region, so the store declines one of them when it applies the entry. The move's
/// removed peer must then stop campaigning.
pub fn split_races_with_move(world: &mut World<Event>, layers: Layers) -> Checked {
    let mut cluster = Cluster::sized(world, layers)?;
    cluster.require(async |client| client.insist_on_commit(&["b".into()], 0).await)?;
    for key in ["q", "h"] {
        let rng = cluster.rng.fork("race");
        // The audit requires that splits and moves succeed.
        cluster.clients.start(&cluster.gateway, 8, rng.clone(), async |client| drop(client.split(key.into()).await));
        cluster.clients.start(&cluster.gateway, 9, rng, async |client| drop(client.move_region(Some(0)).await));
        cluster.load(&[], SECOND)?;
        cluster.await_clients()?;
        cluster.await_moves()?;
    }
    cluster.await_stable_leaders()?;
    // If Raft has kept a voter that the store declined, the other two peers are no majority.
    cluster.kill_leader(cluster.regions().first());
    cluster.require_failover(async |client| client.insist(Operation::Get { key: "b".into() }).await)?;
    cluster.audit()
}

/// The store that leads the transactions' data dies under load, and stays down until a transaction has committed.
pub fn leader_dies(world: &mut World<Event>, layers: Layers) -> Checked {
    let mut cluster = Cluster::sized(world, layers)?;
    let write = async |client: &mut Client| client.insist_on_commit(&["b".into(), "k".into()], 0).await;
    cluster.require(write)?;
    for _ in 0..2 {
        cluster.load(&[], SECOND)?;
        // A peer that has not caught up would be a second failure.
        cluster.await_moves()?;
        cluster.clients.start(&cluster.gateway, 9, cluster.rng.fork("writer"), write);
        let delay = cluster.rng.below(8 * MILLISECOND);
        cluster.run_until(delay, |_| false)?;
        cluster.kill_leader(cluster.regions().last());
        cluster.require_failover(write)?;
        cluster.world().heal();
    }
    cluster.audit()
}

/// The largest keys, values and transactions, with the settings of a real cluster.
pub fn largest_inputs(world: &mut World<Event>, layers: Layers) -> Checked {
    let mut cluster = Cluster::new(world, Settings::new(layers, 0))?;
    cluster.require(async |client| {
        let byte = client.rng.next_u64() as u8;
        client.insist(Operation::Put { key: vec![byte; 4094].into(), value: vec![!byte; 64 << 10].into() }).await;
        client.insist(Operation::Put { key: Bytes::new(), value: Bytes::new() }).await;
        // With its witness, the transaction has 100 keys, in all shards. A few of them have the full length.
        let key =
            |first: u8| [&[first][..], &vec![byte; if first.is_multiple_of(16) { 999 } else { 1 }]].concat().into();
        client.insist_on_commit(&Vec::from_iter((16..115).map(key)), 1000).await;
    })?;
    cluster.audit()
}
