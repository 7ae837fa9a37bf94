//! Many regions in numbers: `make bench-raftstore`.
//!
//! | part | what it measures |
//! |---|---|
//! | `simulated` | how fast the simulator goes through seeds, and how long the graded tests take |
//! | `regions` | a thousand regions on three stores: idle processor time, memory, start-up |
//! | `splits` | what clients notice of a split |
//! | `snapshot` | how fast a large region gets to another store, and what clients notice of it |
//!
//! Environment: `PARTS` (a list of the names above; all of them), `REGIONS` (1000), `SPLITS` (50), `BYTES` (of the large region; 1 GiB), `OUT` (folder for `raftstore.json`, and for
//! the data while it runs).

mod regions;
mod report;
mod simulated;
mod snapshot;
mod splits;

use crate::common::settings;
use report::Report;

pub async fn run() {
    let parts = settings::parts(&["simulated", "regions", "awake", "splits", "snapshot"]);
    let is_wanted = |part| parts.contains(&part);
    let out = settings::out_folder();
    let data = settings::data_folder(out.as_deref());
    println!("load average {}", settings::load_average());
    let mut report = Report::default();
    if is_wanted("simulated") {
        simulated::run(&mut report);
    }
    if is_wanted("regions") {
        regions::run(&mut report, &data, settings::variable("REGIONS", 1000)).await;
    }
    if is_wanted("awake") {
        regions::run_awake(&mut report, &data, settings::variable("AWAKE", 1000)).await;
    }
    if is_wanted("splits") {
        splits::run(&mut report, &data, settings::variable("SPLITS", 50)).await;
    }
    if is_wanted("snapshot") {
        snapshot::run(&mut report, &data, settings::variable("BYTES", 1 << 30)).await;
    }
    println!("{}", report.table());
    if let Some(out) = out {
        report.write_json(&out);
    }
}
