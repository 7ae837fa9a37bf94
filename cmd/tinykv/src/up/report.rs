//! The members of a running cluster, as JSON for scripts and as text. Scripts depend on the names of the fields.

use serde::{Deserialize, Serialize};

use super::DEFAULT_PORT;
use super::directory::Directory;

#[derive(Serialize, Deserialize)]
pub struct Report {
    pub scheduler: String,
    pub scheduler_pid: i32,
    pub stores: Vec<StoreReport>,
}

#[derive(Serialize, Deserialize)]
pub struct StoreReport {
    pub id: u64,
    /// `None` while the store is down.
    pub pid: Option<i32>,
    pub address: String,
    pub status_address: String,
    pub data_dir: String,
}

impl StoreReport {
    /// Its line in the summary, without a line feed.
    pub fn to_text(&self) -> String {
        let Self { id, pid, address, status_address, data_dir } = self;
        let name = data_dir.rsplit('/').next().unwrap_or_default();
        let process = pid.map_or_else(|| "down".to_owned(), |pid| format!("pid {pid}"));
        format!("  {name:<9}  {address}  {process}  store id {id}  status http://{status_address}/")
    }
}

impl Report {
    /// One line.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("invariant: numbers and strings can be serialised as JSON") + "\n"
    }

    /// What a start prints for people. `replicas` is the cluster's setting.
    pub fn summary(&self, directory: &Directory, replicas: u32) -> String {
        let (scheduler, variables) = (&self.scheduler, program::Target::variables_in_effect());
        let is_default = directory.layout().port == DEFAULT_PORT && variables.is_empty();
        let flag = if is_default { String::new() } else { format!(" --scheduler {scheduler}") };
        let mut lines = vec![format!("  scheduler  {scheduler}  pid {}", self.scheduler_pid)];
        lines.extend(self.stores.iter().map(StoreReport::to_text));
        lines.push(format!("  dashboard  http://{scheduler}/"));
        lines.push(format!("  data       {}", directory.path().display()));
        let wanted = directory.replicas();
        if (replicas as usize) < wanted {
            lines.push(format!(
                "For {wanted} replicas of each region: tinykv-ctl{flag} scheduler set max-replicas {wanted}"
            ));
        }
        if !variables.is_empty() {
            lines.push(format!("This cluster ignores {}, but tinykv and tinykv-ctl do not.", variables.join(", ")));
        }
        lines.push(format!("The cluster is ready. Clients connect to {scheduler}; try: tinykv{flag} put hello world"));
        lines.join("\n") + "\nPress Ctrl-C to stop it.\n"
    }
}
