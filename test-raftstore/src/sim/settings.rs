//! The settings of a run, and the command line that reproduces them.

use std::fmt;

use raftstore::Config;
use raftstore::store::Layout;

use super::external::Externals;
use super::hooks;
use super::store::DiskBugs;
use crate::faults::FaultMix;
use crate::rng::SeededRng;
use crate::trace::DEFAULT_CAPACITY;

/// A tick of the raft clock in virtual microseconds. Those of the stores differ from it by a little.
pub const NOMINAL_TICK: u64 = 50_000;

/// Virtual microseconds with faults in a campaign run.
const USUAL_FAULT_TIME: u64 = 6_000_000;

/// Settings of a run. The seed decides everything else.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The name of the test or campaign in reports and trace files. It does not affect the run.
    pub name: String,
    /// How many stores; `None` draws 1, 3, 4 or 5 from the seed.
    pub stores: Option<u64>,
    /// Peers of a region at the beginning; `None` draws between one and one on every store.
    pub replicas: Option<usize>,
    /// Whether the administrator requests conf changes and leader transfers.
    pub conf_changes: bool,
    /// How many clients; `None` draws 1 to 8.
    pub clients: Option<u64>,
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
    /// Bugs injected into the disks, to test the invariants.
    pub disk_bugs: DiskBugs,
    /// A bug injected into messages or responses, to test the invariants.
    pub injected_bug: Option<InjectedBug>,
    /// The injected bug's name on the command line.
    pub bug_name: Option<String>,
    /// The only faults, administrator requests and client operations that take place; `None` allows all.
    pub only: Option<Externals>,
    /// The maximum clock drift in thousandths; `None` takes the limit in the stores' settings.
    pub clock_drift: Option<u64>,
    /// Settings of the stores; `None` draws them.
    pub config: Option<(Config, Layout)>,
    /// Whether a test supplies all faults and requests, instead of the seed.
    pub scripted: bool,
    /// What a bug hunt checks, if this is one. It has the stores of a scripted run, but draws faults and requests.
    pub(crate) hunt: Option<super::hunt::Checks>,
    /// Whether the playground runs the scheduler of project 3C.
    pub(crate) shows_balancing: bool,
    /// The command that runs it again, if it is none of the usual ones.
    pub replay: Option<String>,
    /// The extensions that are switched on.
    #[cfg(not(core_only))]
    pub ext: crate::ext::ExtSettings,
}

impl Settings {
    /// A campaign run: six virtual seconds of faults, everything else drawn from the seed.
    pub fn campaign() -> Self {
        Self {
            name: "sim".to_string(),
            stores: None,
            replicas: None,
            conf_changes: true,
            clients: None,
            faults: None,
            fault_time: USUAL_FAULT_TIME,
            calm_time: 0,
            heal_limit: 20_000_000,
            trace_capacity: DEFAULT_CAPACITY,
            disk_bugs: DiskBugs::default(),
            injected_bug: None,
            bug_name: None,
            only: None,
            clock_drift: None,
            config: None,
            scripted: false,
            hunt: None,
            shows_balancing: false,
            replay: None,
            #[cfg(not(core_only))]
            ext: Default::default(),
        }
    }

    /// These settings after `change`, as in `Settings::campaign().with(|it| it.stores = Some(5))`.
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Draws the replicas of the first regions, from a stream of its own, so that the rest of a seed is unaffected.
    pub(crate) fn draw_replicas(&self, seed: u64, stores: u64) -> usize {
        let mut rng = SeededRng::stream(seed, "replicas");
        let drawn = if rng.chance(500) { stores } else { rng.within(1..=stores) };
        let usual = if self.scripted { stores } else { drawn };
        self.replicas.unwrap_or(usual as usize)
    }

    /// The command that replays `seed`. If `sim` has no flags for these settings, it runs the test of the run's name.
    pub fn replay_command(&self, seed: u64) -> String {
        if let Some(command) = &self.replay {
            return command.clone();
        }
        if self.scripted {
            return format!("make replay-test TEST={} SEEDS={seed}", self.name);
        }
        let CommandLine { campaign, implies_cluster, extra_flags, make_target, fault_time } = hooks::command_line(self);
        let mut flags = String::new();
        if !implies_cluster {
            if self.config.is_some() || self.replicas.is_some() || self.clock_drift.is_some() {
                return format!(
                    "cargo test --profile lab -p test-raftstore --test simulation -- --include-ignored {}",
                    self.name
                );
            }
            let has_no_bug = self.disk_bugs == DiskBugs::default() && self.injected_bug.is_none();
            let is_drawn = self.stores.is_none() && self.faults.is_none();
            if has_no_bug && is_drawn && self.fault_time == fault_time && extra_flags.is_empty() {
                let only = self.only.as_ref().map(|only| format!(" ONLY={only}")).unwrap_or_default();
                return format!("make {make_target} SEED={seed}{only}");
            }
            flags.extend(self.stores.map(|stores| format!(" --stores {stores}")));
            match self.faults {
                Some(FaultMix::ALL) => flags += " --all-faults",
                Some(FaultMix::WITH_MISTAKES) => flags += " --all-admin-errors",
                _ => {}
            }
        }
        flags += extra_flags;
        if self.fault_time != fault_time {
            flags += &format!(" --fault-seconds {}", self.fault_time / 1_000_000);
        }
        flags.extend(self.only.as_ref().map(|only| format!(" --only {only}")));
        flags.extend(self.bug_name.as_ref().map(|bug| format!(" --inject-bug {bug}")));
        format!("cargo run --profile optimized -p test-raftstore --bin sim --{campaign} --replay {seed}{flags}")
    }

    /// Three stores under every kind of fault.
    pub fn three_stores(name: &str) -> Self {
        Self { name: name.to_string(), stores: Some(3), faults: Some(FaultMix::ALL), ..Self::campaign() }
    }
}

/// How the command line selects a campaign. Each flag begins with a space.
pub(crate) struct CommandLine {
    pub campaign: &'static str,
    /// Whether `campaign` also determines the stores and the faults.
    pub implies_cluster: bool,
    pub extra_flags: &'static str,
    /// The make target that replays a seed if no other flag is needed.
    pub make_target: &'static str,
    /// The default length of the fault phase.
    pub fault_time: u64,
}

impl Default for CommandLine {
    fn default() -> Self {
        Self {
            campaign: "",
            implies_cluster: false,
            extra_flags: "",
            make_target: "replay",
            fault_time: USUAL_FAULT_TIME,
        }
    }
}

/// A bug that a store could have, which the simulator imitates outside the disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// Reads are answered from the data of whichever store is asked.
    ReadLocally,
    /// Writes are acknowledged when they are proposed.
    AcknowledgeEarly,
    /// Every request for a vote is granted.
    GrantEveryVote,
    /// A rejected AppendEntries is reported as accepted.
    AcceptEveryAppend,
    /// Some messages of the leader carry other entries than it holds.
    CorruptEntries,
}

/// For traces.
impl fmt::Display for InjectedBug {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_has_the_options_of_the_run() {
        assert_eq!(Settings::campaign().replay_command(7), "make replay SEED=7");
        let command = Settings::three_stores("t").replay_command(7);
        assert_eq!(
            command,
            "cargo run --profile optimized -p test-raftstore --bin sim -- --replay 7 --stores 3 --all-faults"
        );
        let graded = Settings { scripted: true, ..Settings::three_stores("basic_2b") };
        assert_eq!(graded.replay_command(7), "make replay-test TEST=basic_2b SEEDS=7");
        // The program knows nothing of clocks.
        let command = Settings { clock_drift: Some(900), ..Settings::three_stores("bad_clocks") }.replay_command(7);
        assert_eq!(
            command,
            "cargo test --profile lab -p test-raftstore --test simulation -- --include-ignored bad_clocks"
        );
    }
}
