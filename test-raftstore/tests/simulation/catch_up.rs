//! A store returns with a backlog over a limited link, while a client writes to other regions and the scheduler
//! balances leaders. All times are virtual.

use std::collections::BTreeMap;

use proto::raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, SplitRequest, TransferLeaderRequest};
use raft_core::Role;
use raftstore::peer::PeerStatus;
use raftstore::split::bound_for_raw;
use raftstore::{Config, RequestHeader, Write, region::contains_key, store::Layout};
use storage::raw::value;
use storage::{CasOutcome, Cf, Modify};
use test_raftstore::cluster::driver::{Driver, Pending, Reaction, Step};
use test_raftstore::faults::FaultMix;
use test_raftstore::network::LinkQuality;
use test_raftstore::sim::{Settings, Simulation};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
/// The bytes per second of the returning store's link.
const RATE: u64 = 2 * MIB;
const RETURNING: u64 = 3;
/// The regions `0..CURRENT` have no backlog.
const CURRENT: u64 = 3;
const TICKS_PER_SECOND: u64 = 20;

fn must<T>(step: Step<T>) -> T {
    step.unwrap_or_else(|failure| panic!("{failure}"))
}

fn prefix(region: u64) -> String {
    format!("r{region:03}")
}

fn header(leader: &PeerStatus) -> RequestHeader {
    RequestHeader { region_id: leader.region.id, epoch: leader.region.region_epoch.unwrap(), ..Default::default() }
}

struct Scenario {
    sim: Simulation,
    regions: u64,
    writes: u64,
    /// The bytes of all values written.
    backlog: u64,
    /// Whether each region has only one key.
    overwrites: bool,
    /// The bytes per second of the returning store's link.
    rate: u64,
}

/// What happened between the return and the moment at which the store was current.
#[derive(Debug, Default)]
struct Outcome {
    seconds: u64,
    /// Relative to the time that the link needs for the backlog.
    time: f64,
    /// Relative to the backlog.
    traffic: f64,
    /// The most ticks between two writes of the client.
    longest_gap: u64,
    /// The client's writes per tick; it tries one.
    write_rate: f64,
    /// The first tick at which the store led a region, and that region.
    led: Option<(u64, u64)>,
}

impl Outcome {
    #[track_caller]
    fn assert_efficient(&self) {
        assert!(self.time <= 1.5 && self.traffic <= 1.2, "{self:?}");
    }

    #[track_caller]
    fn assert_harmless(&self) {
        self.assert_efficient();
        assert!(self.longest_gap <= TICKS_PER_SECOND / 2 && self.write_rate >= 0.8 && self.led.is_none(), "{self:?}");
    }
}

impl Scenario {
    /// A cluster whose third store is down, with `lagging` regions beside the current ones.
    fn new(lagging: u64, config: Config) -> Self {
        // The simulated scheduler runs only at store heartbeats.
        let config = Config { store_heartbeat_ticks: 20, region_heartbeat_ticks: 20, ..config };
        let settings = Settings::three_stores("catch_up").with(|it| {
            (it.scripted, it.clients, it.faults) = (true, Some(0), Some(FaultMix::NONE));
            (it.ext.pacing, it.ext.auto_schedule) = (Some(true), true);
            it.config = Some((config, Layout { background_workers: 1, ..Layout::default() }));
            it.replay = Some(
                "cargo test --profile lab -p test-raftstore --test simulation -- --include-ignored catch_up".to_owned(),
            );
        });
        let sim = Simulation::with_settings(0, settings);
        let mut this = Self { sim, regions: CURRENT + lagging, writes: 0, backlog: 0, overwrites: false, rate: RATE };
        this.wait(2);
        this.split(0, (1..this.regions).map(prefix));
        this.wait(2);
        must(Driver::crash(&mut this.sim, RETURNING));
        this.wait(5);
        this
    }

    /// One with a backlog of 16 MiB in four regions.
    fn usual(config: Config) -> Self {
        Self::new(4, config).fill(32, 128 * KIB)
    }

    fn wait(&mut self, seconds: u64) {
        must(self.sim.advance(seconds * TICKS_PER_SECOND));
    }

    fn leaders(&self) -> impl Iterator<Item = PeerStatus> {
        self.sim.statuses().into_iter().filter(|status| status.role == Role::Leader)
    }

    fn leader(&self, region: u64) -> Option<PeerStatus> {
        let key = prefix(region) + "/";
        self.leaders().filter(|it| contains_key(&it.region, key.as_bytes())).max_by_key(|it| it.term)
    }

    fn split(&mut self, region: u64, keys: impl Iterator<Item = String>) {
        let at = |key: String| SplitRequest { split_key: bound_for_raw(key.as_bytes()).unwrap(), ..Default::default() };
        let splits = Some(BatchSplitRequest { requests: keys.map(at).collect(), ..Default::default() });
        let request = AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() };
        let leader = self.leader(region).unwrap();
        let response = must(self.sim.admin_at(leader.peer.store_id, header(&leader), request));
        must(self.sim.advance(4));
        let response = response.take();
        assert!(matches!(response, Reaction::Answered(Ok(_))), "{response}");
    }

    fn put(&mut self, region: u64, bytes: u64) -> Option<Pending<Option<CasOutcome>>> {
        let leader = self.leader(region)?;
        self.writes += 1;
        self.backlog += bytes;
        let key = format!("{}/{}", prefix(region), if self.overwrites || region < CURRENT { 0 } else { self.writes });
        let mut data = vec![0; bytes as usize];
        data[..8].copy_from_slice(&self.writes.to_be_bytes());
        let put = Modify::Put { cf: Cf::Raw, key: key.into(), value: value::encode(&data, value::NEVER) };
        Some(must(self.sim.write_at(leader.peer.store_id, header(&leader), Write::Changes(vec![put]))))
    }

    /// Writes `count` values to each lagging region.
    fn fill(mut self, count: u64, bytes: u64) -> Self {
        for _ in 0..count {
            for region in CURRENT..self.regions {
                self.put(region, bytes).expect("the region has a leader");
            }
            must(self.sim.advance(1));
        }
        self.wait(1);
        self
    }

    /// Restarts the store, and calls `each_tick` until the store lags by less than a second.
    fn run(&mut self, mut each_tick: impl FnMut(&mut Self, u64)) -> Outcome {
        self.sim.limit_bandwidth(RETURNING, self.rate);
        must(self.sim.start(RETURNING));
        let (mut outcome, mut committed) = (Outcome::default(), BTreeMap::new());
        let (mut pending, mut written, mut written_at) = (None, 0, 0);
        for tick in 1..60 * TICKS_PER_SECOND {
            if tick % TICKS_PER_SECOND == 1 {
                committed.extend(self.leaders().map(|leader| (leader.region.id, leader.commit)));
            }
            each_tick(self, tick);
            pending = pending.or_else(|| self.put(tick % CURRENT, 16));
            must(self.sim.advance(1));
            outcome.longest_gap = outcome.longest_gap.max(tick - written_at);
            match pending.as_ref().map(Pending::take) {
                Some(Reaction::Silent) => {}
                Some(Reaction::Answered(Ok(_))) => (pending, written, written_at) = (None, written + 1, tick),
                _ => pending = None,
            }
            let replicas = Vec::from_iter(self.sim.statuses().into_iter().filter(|it| it.peer.store_id == RETURNING));
            outcome.led =
                outcome.led.or(replicas.iter().find(|it| it.role == Role::Leader).map(|it| (tick, it.region.id)));
            if committed.iter().all(|(id, index)| replicas.iter().any(|it| it.region.id == *id && it.applied >= *index))
            {
                outcome.seconds = tick / TICKS_PER_SECOND;
                outcome.time = (tick * self.rate / TICKS_PER_SECOND) as f64 / self.backlog as f64;
                outcome.traffic = self.sim.bytes_sent_to(RETURNING) as f64 / self.backlog as f64;
                outcome.write_rate = f64::from(written) / tick as f64;
                println!("{outcome:?}");
                return outcome;
            }
        }
        panic!("the store has not caught up: {outcome:?}\n{}", self.sim.describe());
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_returning_store_gets_its_backlog_once_and_leaders_afterwards() {
    let mut scenario = Scenario::usual(Config::default());
    scenario.run(|_, _| {}).assert_harmless();
    scenario.wait(12);
    assert!(scenario.leaders().any(|leader| leader.peer.store_id == RETURNING));
}

/// L-CATCH-UP with the default limits and megabytes of writes, which random seeds do not have.
mod lasting_faults {
    use super::*;

    /// Syncs and the link take these milliseconds, and briefly less. That sets a fastest round trip which most batches
    /// miss, but is too short to carry the backlog.
    fn catch_up(mut scenario: Scenario, sync_ms: u64, delay_ms: u64, bytes_per_second: u64) -> Outcome {
        scenario.run(|scenario, tick| {
            let micros_per_ms = if tick % 160 < 24 { 400 } else { 1000 };
            scenario.sim.set_sync_micros(RETURNING, (sync_ms * micros_per_ms).max(100));
            scenario.sim.set_delay_micros(RETURNING, delay_ms * micros_per_ms);
            scenario.put(CURRENT + tick % (scenario.regions - CURRENT), (bytes_per_second / TICKS_PER_SECOND).max(8));
        })
    }

    fn on_fast_link(lagging: u64, config: Config) -> Scenario {
        Scenario { rate: 50 * MIB, ..Scenario::new(lagging, config) }.fill(80 / lagging, 128 * KIB)
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn a_slow_disk_catches_up_under_load() {
        let outcome = catch_up(on_fast_link(1, Config::default()), 500, 0, 2 * MIB);
        assert!(outcome.seconds <= 10, "{outcome:?}");
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn a_slow_disk_is_not_held_to_the_smallest_window() {
        let outcome = catch_up(on_fast_link(1, Config::default()).fill(240, 128 * KIB), 500, 0, 0);
        assert!(outcome.seconds <= 10, "{outcome:?}");
    }

    /// No writes can keep this window open, and one early round trip is much shorter than the rest.
    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn a_slow_disk_that_the_quorum_needs_gets_a_growing_window() {
        for (regions, values, rate) in [(1, 240, 50 * MIB), (120, 1, 50 * MIB), (4, 16, MIB / 2)] {
            let scenario = Scenario { rate, ..Scenario::new(regions, Config::default()) };
            let outcome = scenario.fill(values, 128 * KIB).run(|scenario, tick| {
                if tick == 2 {
                    must(Driver::crash(&mut scenario.sim, 2));
                }
                scenario.sim.set_sync_micros(RETURNING, if tick < 10 { 100_000 } else { 2_000_000 });
            });
            assert!(outcome.seconds <= 35 && outcome.traffic <= 1.2, "{regions} regions: {outcome:?}");
        }
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn few_messages_in_flight_carry_the_whole_window() {
        for max_inflight_messages in 1..=3 {
            let scenario = on_fast_link(1, Config { max_inflight_messages, ..Config::default() });
            let outcome = catch_up(scenario, 250, 0, MIB);
            assert!(outcome.seconds <= 20, "{max_inflight_messages} messages: {outcome:?}");
        }
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn a_link_with_a_varying_delay_catches_up_under_load() {
        let outcome = catch_up(on_fast_link(1, Config::default()), 0, 300, 2 * MIB);
        assert!(outcome.seconds <= 20, "{outcome:?}");
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn any_mix_catches_up_from_the_log_or_from_snapshots() {
        for (lagging, log_gc_size_limit) in [(1, 72 * MIB), (4, 72 * MIB), (1, 2 * MIB), (4, MIB)] {
            for (sync_ms, delay_ms, rate) in [(100, 100, 50), (500, 50, 50), (250, 0, 4), (150, 100, 3)] {
                println!("{lagging} logs of {log_gc_size_limit} bytes, {sync_ms} and {delay_ms} ms, {rate} MiB/s");
                let scenario =
                    on_fast_link(lagging, Config { log_gc_size_limit, log_gc_ticks: 10, ..Config::default() });
                let outcome = catch_up(Scenario { rate: rate * MIB, ..scenario }, sync_ms, delay_ms, 2 * MIB);
                assert!(outcome.seconds <= 40, "{outcome:?}");
            }
        }
    }
}

mod variants {
    use super::*;

    fn with_short_logs() -> Config {
        Config { log_gc_ticks: 5, log_gc_size_limit: 64 * KIB, ..Config::default() }
    }

    fn write_a_third_of_the_rate(scenario: &mut Scenario, tick: u64) {
        scenario.put(CURRENT + tick % 4, RATE / TICKS_PER_SECOND / 3);
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn writes_continue() {
        Scenario::usual(Config::default()).run(write_a_third_of_the_rate).assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn long_latency() {
        let mut scenario = Scenario::new(4, Config::default()).fill(64, 128 * KIB);
        scenario.sim.set_links(LinkQuality { min_delay: 100_000, max_delay: 110_000, ..LinkQuality::CLEAN });
        let outcome = scenario.run(|_, _| {});
        outcome.assert_efficient();
        assert!(outcome.longest_gap <= 5 && outcome.led.is_none(), "{outcome:?}");
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn many_small_regions() {
        Scenario::new(50, Config::default()).fill(5, 64 * KIB).run(|_, _| {}).assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn entries_of_half_a_second_each() {
        Scenario::new(4, Config::default()).fill(5, MIB).run(|_, _| {}).assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn snapshots_while_writes_continue() {
        Scenario::usual(with_short_logs()).run(write_a_third_of_the_rate).assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn many_small_snapshots() {
        Scenario::new(50, with_short_logs()).fill(5, 64 * KIB).run(|_, _| {}).assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn missed_splits() {
        let mut scenario = Scenario::new(1, Config::default()).fill(32, 128 * KIB);
        scenario.regions += 3;
        scenario.split(CURRENT, (CURRENT + 1..scenario.regions).map(prefix));
        scenario.wait(2);
        scenario.fill(24, 128 * KIB).run(|_, _| {}).assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn a_missed_split_leaves_the_log_with_an_empty_part() {
        let mut scenario = Scenario::new(1, Config::default()).fill(48, 128 * KIB);
        scenario.split(CURRENT, [prefix(CURRENT) + "!", prefix(CURRENT) + "~"].into_iter());
        scenario.wait(12);
        let outcome = scenario.run(|scenario, tick| {
            let keeps_log = scenario.leaders().any(|leader| leader.last - leader.truncated >= 48);
            assert!(keeps_log || tick > 20, "a snapshot of this part would need snapshots of the others");
        });
        outcome.assert_efficient();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn overwrites_are_sent_as_a_snapshot() {
        // A new leader has never measured its region.
        for prepare in [|_: &mut Scenario| {}, move_leaders] {
            let mut scenario =
                Scenario { overwrites: true, ..Scenario::new(1, Config::default()) }.fill(256, 128 * KIB);
            prepare(&mut scenario);
            let outcome = scenario.run(|_, _| {});
            assert!(outcome.traffic < 0.05 && outcome.time < 0.3, "{outcome:?}");
        }
    }

    /// Moves the leaders of the lagging regions to the other healthy store.
    fn move_leaders(scenario: &mut Scenario) {
        for region in CURRENT..scenario.regions {
            let leader = scenario.leader(region).unwrap();
            let mut peers = leader.region.peers.iter().copied();
            let peer = peers.find(|peer| ![RETURNING, leader.peer.store_id].contains(&peer.store_id));
            let transfer_leader = Some(TransferLeaderRequest { peer, peers: Vec::new() });
            let cmd_type = AdminCmdType::TransferLeader as i32;
            let request = AdminRequest { cmd_type, transfer_leader, ..Default::default() };
            must(scenario.sim.admin_at(leader.peer.store_id, header(&leader), request));
        }
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn leaders_change() {
        let outcome = Scenario::usual(Config::default()).run(|scenario, tick| {
            if tick == 70 {
                move_leaders(scenario);
            }
        });
        outcome.assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn the_link_is_cut() {
        let outcome = Scenario::usual(Config::default()).run(|scenario, tick| match tick {
            60 => scenario.sim.partition(&[RETURNING].into()),
            90 => scenario.sim.partition(&[].into()),
            _ => {}
        });
        outcome.assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn the_store_restarts_again() {
        let outcome = Scenario::usual(Config::default()).run(|scenario, tick| match tick {
            60 => must(Driver::crash(&mut scenario.sim, RETURNING)),
            70 => must(scenario.sim.start(RETURNING)),
            _ => {}
        });
        outcome.assert_harmless();
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn the_quorum_needs_the_returning_store() {
        let outcome = Scenario::usual(Config::default()).run(|scenario, tick| {
            if tick == 30 {
                must(Driver::crash(&mut scenario.sim, 2));
            }
        });
        outcome.assert_efficient();
        assert!(outcome.longest_gap <= 2 * TICKS_PER_SECOND, "one election must suffice: {outcome:?}");
    }

    #[test]
    #[ignore = "slow: make test-all PARTS=simulation"]
    fn a_healthy_store_drains() {
        let outcome = Scenario::usual(Config::default()).run(|scenario, tick| match tick {
            20 => scenario.sim.drain(1),
            100 => scenario.sim.drain(2),
            _ => {}
        });
        outcome.assert_harmless();
    }
}
