//! Many regions in numbers: `make bench-raftstore`.
//!
//! | part | what it measures |
//! |---|---|
//! | `simulated` | how fast the simulator goes through seeds, and how long the graded tests take |
//! | `regions` | a thousand regions on three stores: idle processor time, memory, start-up |
//! | `awake` | the processor time of regions that never hibernate |
//! | `splits` | what clients notice of a split |
//! | `snapshot` | how fast a large region gets to another store, and what clients notice of it |
//!
//! Environment: `PARTS`, `REGIONS` (1000), `AWAKE` (1000), `SPLITS` (50), `BYTES` of the large region (1 GiB).

pub mod regions;
mod simulated;
mod snapshot;
mod splits;

use crate::common::report::Report;
use crate::common::settings;

pub async fn run() {
    let mut report = Report::default();
    for part in settings::parts(&["simulated", "regions", "awake", "splits", "snapshot"]) {
        match part {
            "simulated" => simulated::run(&mut report),
            "regions" => regions::run(&mut report, settings::variable("REGIONS", 1000)).await,
            "awake" => regions::run_awake(&mut report, settings::variable("AWAKE", 1000)).await,
            "splits" => splits::run(&mut report, settings::variable("SPLITS", 50)).await,
            _ => snapshot::run(&mut report, settings::variable("BYTES", 1 << 30)).await,
        }
    }
    report.finish("raftstore");
}
