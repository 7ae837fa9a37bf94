//! The settings that switch extensions on, and the campaigns that use them.

use super::crash_points::Watch;
use crate::faults::FaultMix;
use crate::mistakes::Mistakes;
use crate::sim::settings::{CommandLine, Settings};

/// The length of the fault phase with transactions, in microseconds. One second sees many of them.
const TRANSACTION_TIME: u64 = 3_000_000;

/// The extensions of a run. By default it has only those that its seed draws.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ExtSettings {
    /// Whether there are transactional clients.
    pub transactions: bool,
    /// Whether the scheduler places replicas and leaders by itself.
    pub auto_schedule: bool,
    /// Whether most stores are lost permanently at the end of the fault phase.
    pub majority_loss: bool,
    /// Whether the administrator also merges regions.
    pub merges: bool,
    /// Whether the stores pace lagging followers. By default they do, except in a scripted run.
    pub pacing: Option<bool>,
    /// Numbers one store's disk operations, and cuts its power at a given number.
    pub watch: Option<Watch>,
    /// Whether the workloads of the combined campaign replace the administrator and the transactional clients.
    pub(crate) combined: bool,
}

impl ExtSettings {
    pub(crate) fn command_line(&self) -> CommandLine {
        let mut line = CommandLine::default();
        if self.transactions {
            (line.campaign, line.make_target, line.fault_time) = (" --transactions", "replay-txn", TRANSACTION_TIME);
        }
        if self.auto_schedule || self.majority_loss {
            line.campaign = if self.auto_schedule { " --auto-schedule" } else { " --majority-loss" };
            line.implies_cluster = true;
        }
        if self.merges {
            line.extra_flags = " --merges";
        }
        line
    }
}

impl Settings {
    /// A campaign run with clients of transactions, and no others.
    pub fn transactions() -> Self {
        Self {
            name: "sim-txn".to_string(),
            clients: Some(0),
            ext: ExtSettings { transactions: true, ..ExtSettings::default() },
            fault_time: TRANSACTION_TIME,
            calm_time: 1_000_000,
            ..Self::campaign()
        }
    }

    /// A campaign run in which the scheduler is in charge: people only make mistakes, and one store is given up in
    /// every seed. Nobody moves anything away from it but the scheduler.
    pub fn auto_schedule() -> Self {
        let mistakes = Mistakes { long_absences: true, ..Mistakes::NONE };
        Self {
            name: "sim-scheduler".to_string(),
            stores: Some(5),
            replicas: Some(3),
            ext: ExtSettings { auto_schedule: true, ..ExtSettings::default() },
            conf_changes: false,
            faults: Some(FaultMix { mistakes, ..FaultMix::ALL }),
            heal_limit: 60_000_000,
            ..Self::campaign()
        }
    }

    /// A campaign run in the middle of which most stores are lost for good.
    pub fn majority_loss() -> Self {
        Self {
            name: "sim-losses".to_string(),
            ext: ExtSettings { majority_loss: true, ..ExtSettings::default() },
            faults: Some(FaultMix::ALL),
            heal_limit: 120_000_000,
            ..Self::campaign()
        }
    }

    /// The same run with merges. It gets another name, so that its trace file does not replace that of the plain run.
    #[must_use]
    pub fn with_merges(self) -> Self {
        Self { name: self.name + "-merges", ext: ExtSettings { merges: true, ..self.ext }, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_has_the_extensions_of_the_run() {
        assert_eq!(Settings::transactions().replay_command(7), "make replay-txn SEED=7");
        let command = Settings { fault_time: 9_000_000, ..Settings::auto_schedule() }.replay_command(7);
        assert_eq!(
            command,
            "cargo run --profile optimized -p test-raftstore --bin sim -- --auto-schedule --replay 7 --fault-seconds 9"
        );
        let command = Settings::transactions().with_merges().replay_command(7);
        assert_eq!(
            command,
            "cargo run --profile optimized -p test-raftstore --bin sim -- --transactions --replay 7 --merges"
        );
    }

    #[test]
    fn a_name_selects_nothing() {
        let named = Settings { name: "sim-merges".to_owned(), ..Settings::campaign() };
        assert_eq!(named.replay_command(7), "make replay SEED=7");
    }
}
