//! Tests of the cluster simulator, by topic, and the settings that they share.

mod campaigns;
mod catch_up;
mod combined;
mod injected_bugs;
mod merges;
mod tools;
mod transactions;

use std::ops::Range;

use raftstore::{Config, store::Layout};
use test_raftstore::faults::FaultMix;
use test_raftstore::sim::Settings;
use test_raftstore::sim::campaign::{self, Totals};
use test_raftstore::trace::default_folder;

/// Five stores under constant partitions and no other fault, so that stale leaders still have clients.
fn leaders_cut_off(name: &str) -> Settings {
    let faults = Some(FaultMix { partitions: true, ..FaultMix::NONE });
    Settings::three_stores(name).with(|it| {
        it.stores = Some(5);
        it.replicas = Some(5);
        it.conf_changes = false;
        it.faults = faults;
    })
}

/// Five stores with short election timeouts on a slow network, so that a term has several candidates, and some voters
/// crash after voting.
fn contested_elections(name: &str) -> Settings {
    let config = Config { election_ticks: 3, heartbeat_ticks: 1, hibernate_ticks: 0, ..Config::default() };
    let config =
        Config { region_heartbeat_ticks: 20, store_heartbeat_ticks: 20, max_leader_missing_ticks: 40, ..config };
    let faults = Some(FaultMix { crashes: true, unreliable: true, ..FaultMix::NONE });
    leaders_cut_off(name).with(|it| {
        it.faults = faults;
        it.config = Some((config, Layout::default()));
    })
}

/// Runs seeds that must be clean.
fn run_clean(seeds: Range<u64>, settings: &Settings) -> Totals {
    let mut totals = Totals::default();
    campaign::run(seeds, 1, settings, &default_folder(), |report, _| totals.add(report))
        .unwrap_or_else(|failure| panic!("{failure}"));
    totals
}
