//! The project's client: `make bench-client`.
//!
//! Environment: `PARTS` (lookups,calls,turmoil), and for `calls` the variables of [`compare`].

mod lookups;
mod turmoil;

use crate::common::report::Report;
use crate::common::settings;
use crate::compare;

pub async fn run() {
    let mut report = Report::default();
    for part in settings::parts(&["lookups", "calls", "turmoil"]) {
        match part {
            "lookups" => lookups::measure(&mut report),
            "calls" => compare::clients().await,
            _ => turmoil::measure(&mut report).await,
        }
    }
    report.finish("client");
}
