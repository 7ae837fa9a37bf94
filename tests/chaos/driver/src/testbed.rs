//! The cluster under test, with the disks and the preloaded library through which faults reach its members.
//!
//! Owned by the run. Invariant: every exit that no fault explains is recorded.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use rustix::process::Signal;
use test_cluster::{Cluster, Member, Options};

use crate::Result;
use crate::disk::Disk;
use crate::faults::Kind;
use crate::settings::Settings;
use crate::tools::Tools;

/// Small regions, memtables and logs, so that splits, compactions, snapshots and GC all happen within a minute. The
/// timeouts keep their defaults.
const STORE_CONFIG: &str = r#"
storage.write-buffer = "2MiB"
gc = { life-time = "1m", interval = "5s" }

[raftstore]
region-max-size = "384KiB"
region-split-size = "256KiB"
split-check-interval = "1s"
log-gc-count-limit = 200
"#;

/// The settings of the preloaded library.
#[derive(Clone, Copy, Default)]
pub struct Distortion {
    pub sync_delay_ms: i64,
    pub stall_period_ms: i64,
    pub clock_offset_seconds: i64,
}

pub struct Testbed {
    /// Or why there are none. Declared first, so that they are unmounted before the cluster deletes its directory.
    disks: Result<BTreeMap<Member, Disk>, String>,
    pub cluster: Cluster,
    pub tools: Tools,
    /// False for the programs of earlier releases.
    pub has_health_commands: bool,
    /// Where the logs are copied, however the run ends.
    pub keep_logs_in: Option<PathBuf>,
    exits: Vec<String>,
}

impl Testbed {
    /// Sets up everything, but starts no member.
    pub async fn prepare(settings: &Settings) -> Result<Self> {
        let options = Options::default().schedulers(3).stores(5).store_config(STORE_CONFIG).scheduler_args(Vec::new());
        // The default parent is right only for tests, which are deeper in `target`.
        let parent = std::env::current_exe()?.ancestors().nth(2).ok_or("the driver is outside `target`")?.join("tmp");
        let cluster = Cluster::prepare_with_proxies(options.parent(parent)).await;
        let tools = Tools::new(&cluster);
        let has_health_commands = match tools.ctl(&["health", "--help"]).await {
            Err(error) if error.to_string().contains("unrecognized subcommand") => false,
            help => help.map(|_| true)?,
        };
        let disks = if settings.may_mount {
            let create = |member| Ok((member, Disk::create(&cluster.directory_of(member))?));
            let disks: Result<_> = cluster.members().into_iter().map(create).collect();
            disks.map_err(|error| format!("needs loop devices: {error}"))
        } else {
            Err("needs root, with permission to mount".to_owned())
        };
        let mut testbed = Self { disks, cluster, tools, has_health_commands, keep_logs_in: None, exits: Vec::new() };
        for member in testbed.cluster.members() {
            let path = testbed.preload_settings(member);
            File::create(testbed.cluster.log_of(member))?;
            testbed.distort(member, Distortion::default())?;
            testbed.cluster.set_env(member, "TINYKV_CHAOS_SETTINGS", path);
            testbed.cluster.set_env(member, "LD_PRELOAD", settings.preload.clone());
        }
        Ok(testbed)
    }

    /// Why this kind of fault cannot be injected here.
    pub fn obstacle(&self, kind: Kind) -> Option<&str> {
        self.disks.as_ref().err().filter(|_| matches!(kind, Kind::FullDisk | Kind::PowerLoss)).map(String::as_str)
    }

    pub fn disk(&self, member: Member) -> Result<&Disk, &str> {
        self.disks.as_ref().map(|disks| &disks[&member]).map_err(String::as_str)
    }

    /// Changes the settings of a member's preloaded library.
    pub fn distort(&self, member: Member, distortion: Distortion) -> Result<()> {
        let settings = [distortion.sync_delay_ms, distortion.stall_period_ms, distortion.clock_offset_seconds];
        // The member has mapped the file, and would crash if it were truncated.
        let mut file = File::options().write(true).create(true).truncate(false).open(self.preload_settings(member))?;
        Ok(file.write_all(settings.map(i64::to_ne_bytes).as_flattened())?)
    }

    /// Fails if a running member ignores the library, since its faults would then silently have no effect.
    pub fn check_preload(&mut self) -> Result<()> {
        for member in self.cluster.members() {
            let pid = self.cluster.process_of(member).as_ref().ok_or("a member does not run")?.pid();
            if !fs::read_to_string(format!("/proc/{pid}/maps"))?.contains(&format!("{member}.preload")) {
                return Err(format!("{member} ignores LD_PRELOAD; test dynamically linked programs").into());
            }
        }
        Ok(())
    }

    fn preload_settings(&self, member: Member) -> PathBuf {
        self.cluster.directory_of(member).with_extension("preload")
    }

    pub fn signal(&mut self, member: Member, signal: Signal) {
        if let Some(process) = self.cluster.process_of(member) {
            process.signal(signal);
        }
    }

    pub fn kill(&mut self, member: Member) {
        self.record_exit(member);
        drop(self.cluster.process_of(member).take());
    }

    /// Starts the members that do not run, as a service manager would.
    pub fn restart_stopped(&mut self) {
        for member in self.cluster.members() {
            self.record_exit(member);
            if self.cluster.process_of(member).is_none() {
                self.cluster.restart(member);
            }
        }
    }

    fn record_exit(&mut self, member: Member) {
        if let Some(status) = self.cluster.reap(member) {
            let last = test_cluster::process::tail(&self.cluster.log_of(member), 1);
            self.exits.push(format!("{member} ended with {status}: {last}"));
        }
    }

    /// The panics in the logs, and the unexplained exits.
    pub fn crashes(&mut self) -> Vec<String> {
        let mut panics = Vec::new();
        for member in self.cluster.members() {
            self.record_exit(member);
            let log = fs::read(self.cluster.log_of(member)).expect("read a member's log");
            let log = String::from_utf8_lossy(&log);
            panics.extend(log.lines().filter(|line| line.contains("panicked")).map(|line| format!("{member}: {line}")));
        }
        [panics, self.exits.clone()].concat()
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        let Some(directory) = &self.keep_logs_in else { return };
        for member in self.cluster.members() {
            if let Err(error) = fs::copy(self.cluster.log_of(member), directory.join(format!("{member}.log"))) {
                eprintln!("chaos: cannot copy the log of {member} to {}: {error}", directory.display());
            }
        }
    }
}
