//! Operations that treat schedulers and stores alike, for faults that may hit either.

use std::fmt;
use std::path::PathBuf;
use std::process::ExitStatus;

use crate::process::Process;
use crate::{Cluster, scheduler_name, status};

/// A process of a cluster, by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Member {
    Scheduler(usize),
    Store(usize),
}

/// The name of the member's data directory and log.
impl fmt::Display for Member {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scheduler(number) => formatter.write_str(&scheduler_name(*number)),
            Self::Store(number) => write!(formatter, "store-{number}"),
        }
    }
}

impl Cluster {
    pub fn directory_of(&self, member: Member) -> PathBuf {
        self.folder().join(member.to_string())
    }

    pub fn log_of(&self, member: Member) -> PathBuf {
        self.folder().join(format!("{member}.log"))
    }

    /// Sets a variable for the member's later starts.
    pub fn set_env(&mut self, member: Member, name: &'static str, value: PathBuf) {
        assert!(self.open_files.is_none(), "a process with a file limit gets no variables");
        self.environments.entry(member.to_string()).or_default().push((name, value));
    }

    /// The member's process. Taking it and dropping it kills it.
    pub fn process_of(&mut self, member: Member) -> &mut Option<Process> {
        match member {
            Member::Scheduler(number) => &mut self.schedulers[number].process,
            Member::Store(number) => &mut self.stores[number].process,
        }
    }

    /// If the member has exited by itself, marks it as stopped and returns its status.
    pub fn reap(&mut self, member: Member) -> Option<ExitStatus> {
        let status = self.process_of(member).as_mut()?.exit_status()?;
        *self.process_of(member) = None;
        Some(status)
    }

    /// The name of the member's program, and its arguments.
    pub fn command_of(&self, member: Member) -> (&'static str, Vec<String>) {
        match member {
            Member::Scheduler(number) => ("tinykv-scheduler", self.scheduler_args(number)),
            Member::Store(number) => ("tinykv-server", self.store_args(number)),
        }
    }

    /// Stops a member with SIGTERM and returns its exit status.
    pub async fn stop_member(&mut self, member: Member) -> ExitStatus {
        match member {
            Member::Scheduler(number) => self.stop_scheduler_number(number).await,
            Member::Store(number) => self.stop_store(number).await,
        }
    }

    /// Starts a member with its usual arguments. Waits for a scheduler to respond, but not for a store.
    pub async fn start_member(&mut self, member: Member) {
        match member {
            Member::Scheduler(number) => self.start_scheduler_number(number).await,
            Member::Store(number) => self.start_store(number),
        }
    }

    /// Starts a stopped member of an existing cluster, whose directory may be empty. Does not wait.
    pub fn restart(&mut self, member: Member) {
        match member {
            Member::Store(number) => self.start_store(number),
            Member::Scheduler(number) => {
                let mut args = self.scheduler_args(number);
                if number == 0 && self.schedulers.len() > 1 {
                    args.extend(["--join".to_owned(), self.scheduler_addrs()[1..].join(",")]);
                }
                self.spawn_scheduler(number, &args);
            }
        }
    }

    pub async fn probe_ready(&self, member: Member) -> Result<(), String> {
        let addr = match member {
            Member::Scheduler(number) => &self.schedulers[number].addr,
            Member::Store(number) => &self.stores[number].status_addr,
        };
        status::http_get(addr, "/ready").await.map(drop).map_err(|error| format!("{member}: {error}"))
    }
}
