//! The generic test: several iterations of client operations under faults.
//!
//! In each iteration, every client completes a fixed number of operations on its own keys and on shared keys, while the
//! faults of the test's [`Chaos`] continue. Then the faults end, and the cluster must converge within a time limit. A
//! test with crashes first crashes all stores once more.
//!
//! Finally, every client reads its keys, deletes them and reads again. The test then checks that the compactions,
//! splits and conf changes that it asked for have happened, and that the history is linearizable.

use scheduler::state::OperatorKind;

use super::work::Work;
use super::{Cluster, ELECTION, Environment, PATIENCE, SETTLING, Setup, Summary, run, run_seed};
use crate::rng::SeededRng;
use crate::show::counted;
use crate::verdict::{Failure, FailureKind};

/// How often clients work under faults.
const ITERATIONS: u64 = 3;
/// Operations of an iteration, over all clients.
const OPERATIONS: u64 = 100;
/// Messages dropped per thousand, in unreliable tests.
const LOSS: u32 = 100;
/// Ticks after which an iteration's faults end even if clients have not finished. Raft guarantees no progress while
/// faults continue, and a seed may be unlucky.
const FAULT_LIMIT: u64 = 40 * ELECTION;
/// Ticks that an iteration may take.
const ITERATION_LIMIT: u64 = FAULT_LIMIT + SETTLING;

/// The workload and the faults of a generic test.
#[derive(Clone, Copy, Debug)]
pub struct Chaos {
    /// How many clients.
    pub clients: u64,
    /// Messages are lost, duplicated, delayed and reordered.
    pub unreliable: bool,
    /// Stores crash: one now and then, all at the end of an iteration.
    pub crash: bool,
    /// The stores are repeatedly partitioned into two random sides.
    pub partitions: bool,
    /// Entries after which the log is compacted.
    pub log_limit: Option<u64>,
    /// Regions are small, so that writes split them.
    pub split: bool,
    /// Peers are added and removed.
    pub conf_change: bool,
}

impl Chaos {
    /// This many clients, and no faults.
    pub const fn none(clients: u64) -> Self {
        Self {
            clients,
            unreliable: false,
            crash: false,
            partitions: false,
            log_limit: None,
            split: false,
            conf_change: false,
        }
    }

    /// Messages get lost, too.
    pub const fn unreliable(self) -> Self {
        Self { unreliable: true, ..self }
    }

    /// Stores crash, too.
    pub const fn crash(self) -> Self {
        Self { crash: true, ..self }
    }

    /// The network is partitioned, too.
    pub const fn partitions(self) -> Self {
        Self { partitions: true, ..self }
    }

    /// Logs are compacted after so many entries, too.
    pub const fn log_limit(self, entries: u64) -> Self {
        Self { log_limit: Some(entries), ..self }
    }

    /// Regions are split, too.
    pub const fn split(self) -> Self {
        Self { split: true, ..self }
    }

    /// Peers are added and removed, too.
    pub const fn conf_change(self) -> Self {
        Self { conf_change: true, ..self }
    }

    fn is_calm(self) -> bool {
        !(self.unreliable || self.crash || self.partitions || self.split || self.conf_change)
    }

    fn setup(self) -> Setup {
        Setup { log_limit: self.log_limit, split: self.split.then_some((600, 400)), ..Setup::new(5) }
    }
}

/// Runs the generic test under a name, once a seed.
pub fn generic(name: &str, chaos: Chaos) {
    run(name, &chaos.setup(), |cluster| Generic::new(cluster, chaos).run());
}

/// Runs the generic test for one seed in the simulator.
///
/// # Errors
/// The first violation of an invariant.
pub fn generic_seed(name: &str, chaos: Chaos, seed: u64) -> Result<Summary, Box<Failure>> {
    let environment = Environment::simulator(seed..seed + 1);
    run_seed(name, &chaos.setup(), &environment, seed, |cluster| Generic::new(cluster, chaos).run())
}

struct Generic<'a> {
    cluster: &'a mut Cluster,
    chaos: Chaos,
    rng: SeededRng,
    resting: Vec<Work>,
    at_work: u64,
    /// Ticks since the iteration began.
    passed: u64,
    next_partition: u64,
    next_crash: u64,
    next_conf_change: u64,
    /// The store that is down, and when it comes back.
    down: Option<(u64, u64)>,
    /// The store that misses this whole iteration.
    away: Option<u64>,
}

impl<'a> Generic<'a> {
    fn new(cluster: &'a mut Cluster, chaos: Chaos) -> Self {
        let mut rng = cluster.rng.fork("chaos");
        // Without faults, pauses gain nothing. With faults, an iteration must last long enough to meet them.
        let pause = if chaos.is_calm() { 1 } else { chaos.clients };
        let resting = (1..=chaos.clients).map(|id| Work::new(id, rng.fork("client"), pause)).collect();
        let (passed, next_partition, next_crash) = (0, 0, 0);
        Self {
            cluster,
            chaos,
            rng,
            resting,
            at_work: 0,
            passed,
            next_partition,
            next_crash,
            next_conf_change: 0,
            down: None,
            away: None,
        }
    }

    fn run(mut self) {
        self.cluster.leader("");
        for _ in 0..ITERATIONS {
            let (snapshots, changes) = (self.cluster.snapshots(), self.conf_changes());
            self.work_under_faults();
            self.leave_behind();
            if self.chaos.crash {
                self.cluster.crash_all();
                self.cluster.advance(1);
            }
            self.cluster.heal();
            self.cluster.leader("");
            self.cluster.settle();
            self.check_snapshots(snapshots);
            self.check_conf_changes(changes);
        }
        let written = self.resting.iter().map(Work::keys_held).sum();
        self.verify();
        self.check_logs();
        self.check_splits(written);
    }

    fn send_to_work(&mut self, begin: impl Fn(&mut Work)) {
        for mut work in std::mem::take(&mut self.resting) {
            begin(&mut work);
            self.at_work += 1;
            self.cluster.driver.start_client(work);
        }
    }

    /// One tick. Fails the run when the clients take too long.
    fn tick(&mut self, what: &str) {
        if self.passed > ITERATION_LIMIT {
            let (clients, stores) = (self.cluster.driver.describe_clients(), self.cluster.driver.describe());
            let details = format!("after {ITERATION_LIMIT} ticks: {what}\n{clients}{stores}");
            self.cluster.fail(FailureKind::Stuck, "L-CLIENT", details);
        }
        self.cluster.advance(1);
        self.passed += 1;
        let finished = self.cluster.driver.finished_clients();
        self.at_work -= finished.len() as u64;
        self.resting.extend(finished);
    }

    fn work_under_faults(&mut self) {
        let operations = OPERATIONS.div_ceil(self.chaos.clients);
        (self.passed, self.next_partition, self.next_crash) = (0, 6, self.rng.within(5..=20));
        self.next_conf_change = 8;
        if self.chaos.unreliable {
            self.cluster.lose_messages(LOSS);
        }
        self.send_away();
        self.send_to_work(|work| work.begin_round(operations));
        while self.at_work > 0 {
            match self.passed {
                FAULT_LIMIT => self.end_faults(),
                passed if passed < FAULT_LIMIT => self.strike(),
                _ => {}
            }
            self.tick("the clients have not completed their operations");
        }
        self.down = None;
    }

    /// Adds an operator that adds or removes a peer.
    fn change_members(&mut self) {
        let (regions, stores) = (self.cluster.known_regions(), self.cluster.stores());
        let (Some(region), Some(store)) = (self.rng.pick(&regions), self.rng.pick(&stores).copied()) else { return };
        if self.cluster.is_ordered(region.id) {
            return;
        }
        // Where stores go missing, a region keeps enough members to go on without one.
        let fewest = if self.chaos.crash || self.chaos.partitions { 3 } else { 1 };
        let is_member = region.peers.iter().any(|peer| peer.store_id == store);
        let kind = match is_member {
            true if region.peers.len() > fewest => OperatorKind::RemovePeer { store_id: store },
            true => return,
            false => OperatorKind::AddPeer { store_id: store, learner: false },
        };
        self.cluster.order(region.id, kind);
    }

    /// How often the members of the regions have changed.
    fn conf_changes(&self) -> u64 {
        let epochs = self.cluster.known_regions().into_iter().filter_map(|region| region.region_epoch);
        epochs.map(|epoch| epoch.conf_ver - 1).sum()
    }

    fn check_conf_changes(&mut self, before: u64) {
        let changes = self.conf_changes();
        if self.chaos.conf_change && changes < before + 2 {
            let details = format!(
                "only {} finished while the clients ran, expected at least 2",
                counted(changes - before, "conf change", "conf changes")
            );
            self.cluster.fail(FailureKind::Stuck, "L-CONF", details);
        }
    }

    /// With logs that are compacted: one store misses the iteration.
    fn send_away(&mut self) {
        // With conf changes, the new peers need snapshots anyway.
        if self.chaos.log_limit.is_none() || self.chaos.conf_change {
            return;
        }
        let leader = self.cluster.leader("");
        let others: Vec<u64> = self.cluster.stores().into_iter().filter(|store| *store != leader).collect();
        let Some(away) = self.rng.pick(&others).copied() else { return };
        match self.chaos.crash {
            true => self.cluster.crash(away),
            false => self.cluster.isolate(away),
        }
        self.away = Some(away);
    }

    /// Goes on until the store that is away cannot catch up from the log.
    fn leave_behind(&mut self) {
        let Some(away) = self.away else { return };
        if self.chaos.partitions {
            self.cluster.reconnect();
        }
        self.cluster.leave_behind(away, "");
    }

    /// Checks that the absent store has caught up through a snapshot.
    fn check_snapshots(&mut self, before: u64) {
        if let (Some(away), true) = (self.away.take(), self.cluster.snapshots() == before) {
            let details = format!("store {away} missed entries that were then compacted, but received no snapshot");
            self.cluster.fail(FailureKind::Stuck, "L-SNAPSHOT", details);
        }
    }

    fn end_faults(&mut self) {
        self.cluster.heal();
        (self.down, self.away) = (None, None);
    }

    /// Injects the faults that are due.
    fn strike(&mut self) {
        if self.chaos.partitions && self.passed >= self.next_partition {
            let stores = self.cluster.stores();
            let side: Vec<u64> = stores.into_iter().filter(|_| self.rng.chance(500)).collect();
            self.cluster.partition(&side);
            self.next_partition = self.passed + self.rng.within(10..=14);
        }
        if self.chaos.conf_change && self.passed >= self.next_conf_change {
            self.change_members();
            self.next_conf_change = self.passed + self.rng.within(0..=4);
        }
        if !self.chaos.crash {
            return;
        }
        match self.down {
            Some((store, until)) if self.passed >= until => {
                self.cluster.start_store(store);
                self.down = None;
                self.next_crash = self.passed + self.rng.within(5..=20);
            }
            None if self.passed >= self.next_crash => {
                let running = self.cluster.running();
                let leader = self.cluster.leader_now("").filter(|_| self.rng.chance(500));
                if let Some(store) = leader.or_else(|| self.rng.pick(&running).copied()) {
                    self.cluster.crash(store);
                    self.down = Some((store, self.passed + self.rng.within(1..=15)));
                }
            }
            _ => {}
        }
    }

    /// Every client reads its keys, deletes them, and finds nothing.
    fn verify(&mut self) {
        self.passed = 0;
        self.send_to_work(Work::begin_verification);
        while self.at_work > 0 {
            self.tick("all faults have ended, but the clients have not finished reading and deleting their keys");
        }
    }

    /// Logs are kept short on every store.
    fn check_logs(&mut self) {
        let Some(limit) = self.chaos.log_limit else { return };
        let too_long = |cluster: &Cluster| {
            let stores = cluster.stores().into_iter();
            let all =
                stores.flat_map(|store| cluster.regions_on(store).into_iter().map(move |region| (store, region.id)));
            all.filter_map(|(store, region)| {
                let (truncated, applied) = cluster.truncated_and_applied(store, region)?;
                (applied > truncated + 2 * limit).then_some((store, region, truncated, applied))
            })
            .next()
        };
        let what = format!("a Raft log is longer than twice its limit of {limit} entries");
        self.cluster.wait("L-LOG-GC", &what, PATIENCE, |cluster| too_long(cluster).is_none());
    }

    /// Checks that the regions have split as often as their data requires.
    fn check_splits(&mut self, written: usize) {
        if !self.chaos.split {
            return;
        }
        // Some 18 bytes a pair: a region that holds a hundred keys is three times too large.
        let expected = 1 + written / 100;
        let enough = |cluster: &mut Cluster| cluster.known_regions().len() > expected;
        self.cluster.wait(
            "L-SPLIT",
            &format!("the scheduler knows fewer than {} regions", expected + 1),
            SETTLING,
            enough,
        );
        if self.cluster.region("").end_key == super::look::end_of_data() {
            self.cluster.fail(FailureKind::Stuck, "L-SPLIT", "the region of the first key was never split".to_owned());
        }
    }
}
