//! States of a correct cluster that the simulator must neither report as a failure nor turn into a majority loss.

use scheduler::state::OperatorKind;

use super::Pace;
use super::full_disks::FullDisks;
use super::latency::Latency;
use super::log_repair::may_lose_log;
use super::outage::is_needed;
use crate::ext::workload::Workload;
use crate::faults::FaultMix;
use crate::rng::SeededRng;
use crate::sim::admin::ADMIN;
use crate::sim::finish::RunPhase;
use crate::sim::world::CallId;
use crate::sim::{Settings, Simulation};
use crate::view::PeerRole;

/// A cluster at the end of a run without clients and faults.
pub(super) fn settled(stores: u64, replicas: usize) -> Simulation {
    let settings = Settings::campaign().with(|it| {
        (it.stores, it.replicas, it.clients) = (Some(stores), Some(replicas), Some(0));
        (it.faults, it.conf_changes, it.fault_time) = (Some(FaultMix::NONE), false, 1_000);
    });
    let mut sim = Simulation::with_settings(0, settings);
    sim.run().unwrap_or_else(|failure| panic!("{failure}"));
    sim
}

pub(super) fn pace() -> Pace {
    Pace::new(SeededRng::stream(0, "pace"), 1..=2)
}

#[test]
fn a_region_may_wait_for_replicas_that_full_stores_have_yet_to_create() {
    for (full, may_wait) in [(&[2, 3][..], true), (&[2], false)] {
        let mut sim = settled(3, 3);
        let region = sim.regions()[0].id;
        sim.view.peers.retain(|key, _| key.region != region || key.store == 1);
        sim.view.peers.values_mut().filter(|it| it.key.region == region).for_each(|it| it.role = PeerRole::Candidate);
        for store in full {
            sim.stores.get_mut(store).unwrap().ext.free_bytes = super::full_disks::LEVELS[2];
        }
        let mut disks = FullDisks::new(pace());
        disks.step(&mut sim).unwrap();
        assert_eq!(disks.pending(&sim).is_none(), may_wait, "full stores: {full:?}");
    }
}

#[test]
fn a_store_is_spared_if_only_the_newest_configuration_needs_it() {
    let mut sim = settled(3, 2);
    let store = sim.regions()[0].peers[0].store_id;
    // No running replica has applied the conf change that left two voters.
    sim.view.peers.values_mut().for_each(|peer| peer.voters.iter_mut().for_each(Vec::clear));
    assert!(is_needed(&sim, store));
    assert!(!may_lose_log(&sim, store));
}

#[test]
fn an_outage_ends_if_a_restarted_scheduler_waits_for_the_store() {
    let sim = settled(5, 2);
    let store = (1..=5).find(|store| sim.view.peers.keys().all(|key| key.store != *store)).unwrap();
    assert!(!is_needed(&sim, store));
    sim.scheduler.back_up();
    assert!(sim.scheduler.stop() && sim.scheduler.start_on_copy());
    (1..=5).filter(|other| *other != store).for_each(|other| sim.scheduler.report_again(other, 1));
    sim.scheduler.take_mail().into_iter().for_each(|mail| _ = sim.scheduler.deliver(mail, 0));
    assert!(is_needed(&sim, store));
}

#[test]
fn no_log_is_lost_while_a_leader_may_probe_its_quorum() {
    let mut sim = settled(3, 3);
    assert!(may_lose_log(&sim, 1));
    let region = sim.regions()[0].id;
    assert!(sim.scheduler.add_operator(region, OperatorKind::RemovePeer { store_id: 2 }, 0));
    sim.outstanding.insert(CallId { client: ADMIN, call: 1 }, (3, 1));
    assert!(!may_lose_log(&sim, 1));
}

#[test]
fn each_split_extends_the_time_for_healing() {
    let mut sim = settled(3, 3);
    // It cannot settle without this store.
    sim.crash([1].into(), 60_000_000).unwrap();
    (sim.phase, sim.heal_at, sim.settings.heal_limit) = (RunPhase::Settling, sim.clock.now(), 0);
    let allowed = sim.regions().len() as u64 * 1_000_000;
    sim.clock.advance_to(sim.heal_at + allowed);
    assert!(sim.on_progress().is_ok());
    sim.clock.advance_to(sim.heal_at + allowed + 1);
    assert!(sim.on_progress().is_err());
}

#[test]
fn a_slow_link_gets_a_window_that_can_carry_the_writes() {
    for (message_bytes, messages) in [(1, 12), (8_192, 1)] {
        let mut sim = settled(3, 3);
        (sim.config.max_message_bytes, sim.config.max_inflight_messages) = (message_bytes, 1);
        Latency::new(&mut sim, pace());
        assert_eq!(sim.config.max_inflight_messages, messages);
    }
}
