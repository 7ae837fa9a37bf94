//! The campaign in which all features meet.

use test_raftstore::ext::swarm;
use test_raftstore::trace::default_folder;

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_slice_of_the_combined_campaign_is_clean() {
    let coverage = swarm::run_seeds(0..12, 2, &default_folder(), |_, _| {}).unwrap_or_else(|it| panic!("{it}"));
    let (missing, possible) = (coverage.missing().len(), swarm::Coverage::default().missing().len());
    assert!(3 * missing < 2 * possible, "a third of the pairs must overlap:\n{coverage}");
    assert!(coverage.long_outages >= 2, "some seeds must exercise H-NAMED:\n{coverage}");
}

#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn the_regression_seeds_of_the_combined_campaign_are_clean() {
    let regressions = [
        (42, "a hibernating leader wakes for a restarted learner"),
        (100_259, "a replacement starts over if its new learner loses its log"),
        (100_566, "a flashback that GC overtakes leaves no hold"),
        (200_569, "a survivor continues after a leading learner applies its own removal"),
        (400_701, "a flashback opens all parts of a region that its predecessor closed late"),
        (501_161, "a rebuilt scheduler keeps the voter of an absent store beside a corrupted one"),
        (600_873, "a rejected flashback removes a record that failed to hold its version"),
        (400_900, "no removal makes the quorum depend on an unreported lost log"),
        (900_559, "no swap makes two voters depend on an unreported lost log"),
        (1_000_111, "no swap makes three voters depend on a second lost log"),
        (1_201_563, "a removal that needs a removed store does not block that store's replacement"),
        (1_500_990, "a conf change behind a pending split probes its quorum too"),
        (1_868, "a scheduler is rebuilt from replicas that have all lost their logs"),
        (3_000_076, "repeated log compactions do not starve writes over slow links"),
        (4_000_265, "a sole survivor does not commit its own removal"),
        (4_001_117, "rivals do not keep splitting the vote over slow links"),
        (7_300_001, "a failing worker does not give up the snapshots that it has yet to restore"),
        (7_400_441, "a scheduler recovery beside a lost store is no incomplete upgrade"),
        // Errors of the simulator itself.
        (5, "one slow sync may cover an entry and its truncation"),
        (1_457, "a transaction may time out while it waits for its start timestamp"),
        (502_489, "a region may wait for a replica that a full store has yet to create"),
        (801_722, "an outage ends if the newest configuration needs the store, beside a learner"),
        (803_198, "an outage ends if the newest configuration needs the store"),
        (1_202_312, "a log is not corrupted just after its peer has responded to a quorum probe"),
        (1_301_366, "with two replicas, an outage ends if a restarted scheduler waits for the store"),
        (1_603_317, "a disk that was slow a moment before the trial may still be reported"),
        (1_604_334, "so may a disk that was hung"),
    ];
    for (seed, expected) in regressions {
        for mut simulation in [swarm::simulation(seed), swarm::unpaced_simulation(seed)] {
            simulation.run().unwrap_or_else(|failure| panic!("expected: {expected}\n{failure}"));
        }
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_combined_seed_is_deterministic() {
    let digest = || swarm::simulation(1).run().unwrap_or_else(|failure| panic!("{failure}")).digest;
    assert_eq!(digest(), digest());
}
