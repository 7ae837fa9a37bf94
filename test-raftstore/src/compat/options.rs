//! The released settings of a run. They cannot gain a field, so a suffix of the run's name stands for merges.

use raftstore::Config;
use raftstore::store::Layout;

use super::{HarnessLie, Lies};
use crate::ext::ExtSettings;
use crate::ext::crash_points::Watch;
use crate::faults::FaultMix;
use crate::sim::external::Externals;
use crate::sim::{Settings, Simulation};

/// The predecessor of [`Settings`], into which it converts.
#[deprecated(note = "use `Settings`")]
#[derive(Clone, Debug)]
pub struct Options {
    /// See [`Settings::name`].
    pub name: String,
    /// See [`Settings::stores`].
    pub stores: Option<u64>,
    /// See [`Settings::replicas`].
    pub replicas: Option<usize>,
    /// See [`Settings::conf_changes`].
    pub members_change: bool,
    /// See [`ExtSettings::auto_schedule`].
    pub self_running: bool,
    /// See [`ExtSettings::majority_loss`].
    pub most_are_lost: bool,
    /// See [`Settings::clients`].
    pub clients: Option<u64>,
    /// See [`ExtSettings::transactions`].
    pub transactions: bool,
    /// See [`Settings::faults`].
    pub faults: Option<FaultMix>,
    /// See [`Settings::fault_time`].
    pub fault_time: u64,
    /// See [`Settings::calm_time`].
    pub calm_time: u64,
    /// See [`Settings::heal_limit`].
    pub heal_limit: u64,
    /// See [`Settings::trace_capacity`].
    pub trace_capacity: usize,
    /// See [`Settings::disk_bugs`].
    pub lies: Lies,
    /// See [`Settings::injected_bug`].
    pub harness_lie: Option<HarnessLie>,
    /// See [`Settings::bug_name`].
    pub lie_name: Option<String>,
    /// See [`Settings::only`].
    pub only: Option<Externals>,
    /// See [`Settings::clock_drift`].
    pub clock_drift: Option<u64>,
    /// See [`Settings::config`].
    pub config: Option<(Config, Layout)>,
    /// See [`Settings::scripted`].
    pub scripted: bool,
    /// See [`ExtSettings::watch`].
    pub watch: Option<Watch>,
    /// See [`Settings::replay`].
    pub replay: Option<String>,
}

impl Options {
    /// See [`Settings::campaign`].
    pub fn campaign() -> Self {
        Self::of(Settings::campaign())
    }

    /// See [`Settings::transactions`].
    pub fn transactions() -> Self {
        Self::of(Settings::transactions())
    }

    /// See [`Settings::auto_schedule`].
    pub fn self_running() -> Self {
        Self::of(Settings::auto_schedule())
    }

    /// See [`Settings::majority_loss`].
    pub fn losses() -> Self {
        Self::of(Settings::majority_loss())
    }

    /// See [`Settings::three_stores`].
    pub fn three_stores(name: &str) -> Self {
        Self::of(Settings::three_stores(name))
    }

    /// See [`Settings::with_merges`].
    #[must_use]
    pub fn with_merges(self) -> Self {
        Self { name: self.name + "-merges", ..self }
    }

    /// Whether regions merge in the run.
    pub fn has_merges(&self) -> bool {
        self.name.ends_with("-merges")
    }

    /// See [`Settings::replay_command`].
    pub fn replay_command(&self, seed: u64) -> String {
        Settings::from(self.clone()).replay_command(seed)
    }

    fn of(settings: Settings) -> Self {
        Self {
            name: settings.name,
            stores: settings.stores,
            replicas: settings.replicas,
            members_change: settings.conf_changes,
            self_running: settings.ext.auto_schedule,
            most_are_lost: settings.ext.majority_loss,
            clients: settings.clients,
            transactions: settings.ext.transactions,
            faults: settings.faults,
            fault_time: settings.fault_time,
            calm_time: settings.calm_time,
            heal_limit: settings.heal_limit,
            trace_capacity: settings.trace_capacity,
            lies: settings.disk_bugs,
            harness_lie: settings.injected_bug,
            lie_name: settings.bug_name,
            only: settings.only,
            clock_drift: settings.clock_drift,
            config: settings.config,
            scripted: settings.scripted,
            watch: settings.ext.watch,
            replay: settings.replay,
        }
    }
}

impl From<Options> for Settings {
    fn from(options: Options) -> Self {
        Self {
            hunt: None,
            shows_balancing: false,
            ext: ExtSettings {
                merges: options.has_merges(),
                auto_schedule: options.self_running,
                majority_loss: options.most_are_lost,
                transactions: options.transactions,
                watch: options.watch,
                ..ExtSettings::default()
            },
            name: options.name,
            stores: options.stores,
            replicas: options.replicas,
            conf_changes: options.members_change,
            clients: options.clients,
            faults: options.faults,
            fault_time: options.fault_time,
            calm_time: options.calm_time,
            heal_limit: options.heal_limit,
            trace_capacity: options.trace_capacity,
            disk_bugs: options.lies,
            injected_bug: options.harness_lie,
            bug_name: options.lie_name,
            only: options.only,
            clock_drift: options.clock_drift,
            config: options.config,
            scripted: options.scripted,
            replay: options.replay,
        }
    }
}

impl Simulation {
    /// Prepares a run.
    #[deprecated(note = "use `Simulation::with_settings`")]
    pub fn new(seed: u64, options: Options) -> Self {
        Self::with_settings(seed, options.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_options_select_the_same_campaigns() {
        let pairs = [
            (Options::campaign(), Settings::campaign()),
            (Options::self_running(), Settings::auto_schedule()),
            (Options::losses(), Settings::majority_loss()),
            (Options::transactions().with_merges(), Settings::transactions().with_merges()),
            (Options::three_stores("test-merges"), Settings::three_stores("test").with_merges()),
        ];
        for (options, settings) in pairs {
            assert_eq!(format!("{:?}", Settings::from(options)), format!("{settings:?}"));
        }
    }
}
