//! What a run is made of, apart from its seed.

use std::fmt;

use raftstore::Config;
use raftstore::split::SplitLimits;
use raftstore::store::Layout;

use super::crash_points::Watch;
use super::external::Externals;
use super::store::Lies;
use crate::faults::FaultMix;
use crate::mistakes::Mistakes;
use crate::rng::SeededRng;
use crate::trace::DEFAULT_CAPACITY;

/// A tick of the raft clock in virtual microseconds. Those of the stores differ from it by a little.
pub const NOMINAL_TICK: u64 = 50_000;

/// Virtual microseconds with faults in a campaign run.
const USUAL_FAULT_TIME: u64 = 6_000_000;
/// The same with transactions, of which one second sees many.
const TRANSACTION_TIME: u64 = 3_000_000;

/// Settings of a run. The seed decides everything else.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the test or campaign, for verdicts and trace files.
    pub name: String,
    /// How many stores; `None` draws 1, 3, 4 or 5 from the seed.
    pub stores: Option<u64>,
    /// Peers of a region at the beginning; `None` draws between one and one on every store.
    pub replicas: Option<usize>,
    /// Members of regions come and go.
    pub members_change: bool,
    /// The scheduler sees to replicas and leaders by itself.
    pub self_running: bool,
    /// When the faults are over, most stores never come back.
    pub most_are_lost: bool,
    /// How many clients; `None` draws 1 to 8.
    pub clients: Option<u64>,
    /// Whether there are clients of transactions.
    pub transactions: bool,
    /// Which faults; `None` draws the mix.
    pub faults: Option<FaultMix>,
    /// Length of the fault phase in virtual microseconds.
    pub fault_time: u64,
    /// Virtual microseconds from healing in which clients go on as before.
    pub calm_time: u64,
    /// Virtual microseconds from healing within which everything must be done.
    pub heal_limit: u64,
    /// How many trace events are kept.
    pub trace_capacity: usize,
    /// Promises that the disks break, to prove that it is noticed.
    pub lies: Lies,
    /// A promise that the harness breaks in the stores' name, to prove that it is noticed.
    pub harness_lie: Option<HarnessLie>,
    /// What the broken promise is called on the command line.
    pub lie_name: Option<String>,
    /// Of all that comes from outside only this takes place; everything, if `None`.
    pub only: Option<Externals>,
    /// How far the speed of clocks is off at most, in thousandths; `None`: as far as the stores' settings allow.
    pub clock_drift: Option<u64>,
    /// Settings of the stores; `None` draws them.
    pub config: Option<(Config, Layout)>,
    /// Nothing comes from outside by itself: a test does it all.
    pub scripted: bool,
    /// Numbers what a store does to its disks, and has its power fail at a number.
    pub watch: Option<Watch>,
    /// The command that runs it again, if it is none of the usual ones.
    pub replay: Option<String>,
}

impl Options {
    /// A campaign run: six virtual seconds of faults, everything else drawn from the seed.
    pub fn campaign() -> Self {
        Self {
            name: "sim".to_string(),
            stores: None,
            replicas: None,
            members_change: true,
            self_running: false,
            most_are_lost: false,
            clients: None,
            transactions: false,
            faults: None,
            fault_time: USUAL_FAULT_TIME,
            calm_time: 0,
            heal_limit: 20_000_000,
            trace_capacity: DEFAULT_CAPACITY,
            lies: Lies::default(),
            harness_lie: None,
            lie_name: None,
            only: None,
            clock_drift: None,
            config: None,
            scripted: false,
            watch: None,
            replay: None,
        }
    }

    /// A campaign run with clients of transactions, and no others.
    pub fn transactions() -> Self {
        Self {
            name: "sim-txn".to_string(),
            clients: Some(0),
            transactions: true,
            fault_time: TRANSACTION_TIME,
            calm_time: 1_000_000,
            ..Self::campaign()
        }
    }

    /// A campaign run in which the scheduler is in charge: people only make mistakes, and one store is given up in every seed. Nobody moves anything
    /// away from it but the scheduler.
    pub fn self_running() -> Self {
        let mistakes = Mistakes { long_absences: true, ..Mistakes::NONE };
        Self {
            name: "sim-scheduler".to_string(),
            stores: Some(5),
            replicas: Some(3),
            self_running: true,
            members_change: false,
            faults: Some(FaultMix { mistakes, ..FaultMix::ALL }),
            heal_limit: 60_000_000,
            ..Self::campaign()
        }
    }

    /// A campaign run in the middle of which most stores are lost for good.
    pub fn losses() -> Self {
        Self {
            name: "sim-losses".to_string(),
            most_are_lost: true,
            faults: Some(FaultMix::ALL),
            heal_limit: 120_000_000,
            ..Self::campaign()
        }
    }

    /// How many peers the first regions have. From a stream of its own, so that everything else of a seed stays as it is.
    pub(super) fn draw_replicas(&self, seed: u64, stores: u64) -> usize {
        let mut rng = SeededRng::stream(seed, "replicas");
        let drawn = if rng.chance(500) { stores } else { rng.within(1..=stores) };
        let usual = if self.scripted { stores } else { drawn };
        self.replicas.unwrap_or(usual as usize)
    }

    /// The command that runs `seed` again with these options. Where the program has no words for them, it is the test that is named like the run.
    pub fn replay_command(&self, seed: u64) -> String {
        if let Some(command) = &self.replay {
            return command.clone();
        }
        if self.scripted {
            return format!("make replay-test TEST={} SEEDS={seed}", self.name);
        }
        let usual_time = self.fault_time == if self.transactions { TRANSACTION_TIME } else { USUAL_FAULT_TIME };
        for (is_on, flag) in [(self.self_running, "--auto-schedule"), (self.most_are_lost, "--majority-loss")] {
            if is_on {
                let changes = self.changed_flags(usual_time);
                return format!("cargo run -p test-raftstore --bin sim -- {flag} --replay {seed}{changes}");
            }
        }
        if !self.scripted && (self.config.is_some() || self.replicas.is_some() || self.clock_drift.is_some()) {
            return format!("cargo test -p test-raftstore --test simulation {}", self.name);
        }
        let program = if self.transactions { "--transactions --replay" } else { "--replay" };
        let honest = self.lies == Lies::default() && self.harness_lie.is_none();
        if honest && usual_time && !self.has_merges() && self.stores.is_none() && self.faults.is_none() {
            let only = self.only.as_ref().map(|only| format!(" ONLY={only}")).unwrap_or_default();
            let target = if self.transactions { "replay-txn" } else { "replay" };
            return format!("make {target} SEED={seed}{only}");
        }
        let mut command = format!("cargo run -p test-raftstore --bin sim -- {program} {seed}");
        if let Some(stores) = self.stores {
            command += &format!(" --stores {stores}");
        }
        match self.faults {
            Some(FaultMix::ALL) => command += " --all-faults",
            Some(FaultMix::WITH_MISTAKES) => command += " --all-admin-errors",
            _ => {}
        }
        command + &self.changed_flags(usual_time)
    }

    /// The flags of `sim` that apply to every kind of run.
    fn changed_flags(&self, usual_time: bool) -> String {
        let mut command = String::from(if self.has_merges() { " --merges" } else { "" });
        if !usual_time {
            command += &format!(" --fault-seconds {}", self.fault_time / 1_000_000);
        }
        if let Some(only) = &self.only {
            command += &format!(" --only {only}");
        }
        if let Some(lie) = &self.lie_name {
            command += &format!(" --inject-bug {lie}");
        }
        command
    }

    /// Three stores under every kind of fault.
    pub fn three_stores(name: &str) -> Self {
        Self { name: name.to_string(), stores: Some(3), faults: Some(FaultMix::ALL), ..Self::campaign() }
    }
}

/// A lie told outside of the disks. Each stands for a bug that a store could have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HarnessLie {
    /// Reads are answered from the data of whichever store is asked.
    ReadLocally,
    /// Writes are acknowledged when they are proposed.
    AcknowledgeEarly,
    /// Every request for a vote is granted.
    GrantEveryVote,
    /// Refused appends are reported as taken.
    AcceptEveryAppend,
    /// Some messages of the leader carry other entries than it holds.
    CorruptEntries,
}

/// For traces.
impl fmt::Display for HarnessLie {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::ReadLocally => "any store serves reads from its own data",
            Self::AcknowledgeEarly => "writes are acknowledged before they are committed",
            Self::GrantEveryVote => "every RequestVote is granted",
            Self::AcceptEveryAppend => "a rejected AppendEntries is reported as accepted",
            Self::CorruptEntries => "some entries are corrupted in transit",
        })
    }
}

/// How many threads each stage has. Several pollers may write for themselves, which the server does not let them do.
pub(super) fn draw_layout(seed: u64) -> Layout {
    let mut rng = SeededRng::stream(seed, "layout");
    Layout {
        pollers: rng.within(1..=3) as usize,
        apply_workers: 1,
        log_writer: rng.chance(600),
        background_workers: rng.within(1..=3) as usize,
    }
}

/// Settings of the stores of a run. Small limits are drawn as often as large ones, so that every queue fills up in some seed.
pub(super) fn draw_config(rng: &mut SeededRng) -> Config {
    let log_gc_threshold = rng.within(1..=20);
    Config {
        messages_per_round: rng.within(1..=64) as usize,
        mailbox_capacity: rng.within(64..=4096) as usize,
        max_joined_bytes: rng.within(1..=4096) as usize,
        max_readies_in_flight: rng.within(1..=4) as usize,
        max_message_bytes: if rng.chance(300) { 1 } else { rng.within(1..=8192) },
        max_inflight_messages: rng.within(1..=16) as usize,
        max_inflight_bytes: rng.within(256..=65_536),
        entry_cache_bytes: rng.within(0..=8192) as usize,
        max_write_batch_bytes: rng.within(1..=8192) as usize,
        read_wait_ticks: rng.within(1..=40),
        max_leader_missing_ticks: 40,
        region_heartbeat_ticks: rng.within(5..=50),
        store_heartbeat_ticks: rng.within(5..=50),
        log_gc_ticks: rng.within(1..=10),
        split_check_ticks: rng.within(2..=20),
        split: draw_split(rng),
        split_wait_ticks: rng.within(3..=60),
        right_derive: rng.chance(500),
        log_gc_threshold,
        log_gc_count_limit: log_gc_threshold + if rng.chance(600) { rng.within(0..=6) } else { rng.within(0..=60) },
        log_gc_size_limit: if rng.chance(500) { rng.within(200..=3_000) } else { rng.within(500..=50_000) },
        snapshot_wait_ticks: rng.within(20..=200),
        snapshot_gc_ticks: rng.within(5..=50),
        snapshot_gc_patience: rng.within(1..=20) as u32,
        seed: rng.next_u64(),
        hibernate_ticks: if rng.chance(100) { 0 } else { rng.within(12..=40) },
        ..Config::default()
    }
}

/// Regions that are too large after a few writes, in half of the seeds.
fn draw_split(rng: &mut SeededRng) -> SplitLimits {
    if rng.chance(500) {
        return SplitLimits::default();
    }
    let (split_bytes, split_keys) = (rng.within(50..=1_000), rng.within(1..=5));
    SplitLimits {
        max_bytes: split_bytes * 3 / 2,
        split_bytes,
        max_keys: split_keys * 2,
        split_keys,
        max_cuts: rng.within(1..=4) as usize,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_has_the_options_of_the_run() {
        assert_eq!(Options::campaign().replay_command(7), "make replay SEED=7");
        let command = Options::three_stores("t").replay_command(7);
        assert_eq!(command, "cargo run -p test-raftstore --bin sim -- --replay 7 --stores 3 --all-faults");
        let graded = Options { scripted: true, ..Options::three_stores("basic_2b") };
        assert_eq!(graded.replay_command(7), "make replay-test TEST=basic_2b SEEDS=7");
        let command = Options { fault_time: 9_000_000, ..Options::self_running() }.replay_command(7);
        assert_eq!(command, "cargo run -p test-raftstore --bin sim -- --auto-schedule --replay 7 --fault-seconds 9");
        // The program knows nothing of clocks.
        let command = Options { clock_drift: Some(900), ..Options::three_stores("bad_clocks") }.replay_command(7);
        assert_eq!(command, "cargo test -p test-raftstore --test simulation bad_clocks");
    }
}
