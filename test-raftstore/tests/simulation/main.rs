//! The simulated cluster: hundreds of seeds hold every rule, a seed is its own replay, and broken promises are noticed.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use proto::keyspace;
use raftstore::{Config, store::Layout};
use storage::codec::is_encoded;
use test_raftstore::faults::FaultMix;
use test_raftstore::sim::campaign::{Totals, inspect_seeds, run_seed, run_seeds};
use test_raftstore::sim::disk::DiskLie;
use test_raftstore::sim::shrink::shrink;
use test_raftstore::sim::transactions::CallCounts;
use test_raftstore::sim::{HarnessLie, Lies, Options, Simulation, swarm};
use test_raftstore::trace::default_folder;

/// Five stores that are cut off from each other all the time, while nothing else goes wrong. So there are leaders that are deposed, do not know it, and
/// have clients.
fn leaders_cut_off(name: &str) -> Options {
    let faults = Some(FaultMix { partitions: true, ..FaultMix::NONE });
    let base = Options::three_stores(name);
    Options { stores: Some(5), replicas: Some(5), members_change: false, faults, ..base }
}

/// Five stores that hardly wait for a leader, on a slow network. So several stand for election in the same term, and some have crashed since they voted.
fn contested_elections(name: &str) -> Options {
    let config = Config { election_ticks: 3, heartbeat_ticks: 1, hibernate_ticks: 0, ..Config::default() };
    let config =
        Config { region_heartbeat_ticks: 20, store_heartbeat_ticks: 20, max_leader_missing_ticks: 40, ..config };
    let faults = Some(FaultMix { crashes: true, unreliable: true, ..FaultMix::NONE });
    Options { faults, config: Some((config, Layout::default())), ..leaders_cut_off(name) }
}

/// Runs seeds that must be clean.
fn run_clean(seeds: Range<u64>, options: &Options) -> Totals {
    let mut totals = Totals::default();
    run_seeds(seeds, 1, options, &default_folder(), |report| totals.add(report))
        .unwrap_or_else(|failure| panic!("{failure}"));
    totals
}

/// The first seeds of each campaign, for `make test`. The tests below that run a whole campaign are in `make test-all`.
#[test]
fn a_slice_of_every_campaign_is_clean() {
    let campaigns = [
        Options::campaign(),
        Options::three_stores("a_slice_of_every_campaign"),
        leaders_cut_off("a_slice_of_every_campaign"),
        contested_elections("a_slice_of_every_campaign"),
        Options { faults: Some(FaultMix::WITH_MISTAKES), ..Options::campaign() },
        Options::self_running(),
        Options::losses(),
        Options::transactions(),
    ];
    for options in campaigns {
        let totals = run_clean(0..5, &options);
        assert!(totals.seeds == 5 && totals.outcomes.0 > 0, "clients must make progress: {totals:?}");
    }
}

#[test]
fn a_slice_of_the_combined_campaign_is_clean() {
    let coverage = swarm::run_seeds(0..12, 2, &default_folder(), |_, _| {}).unwrap_or_else(|it| panic!("{it}"));
    let (missing, possible) = (coverage.missing().len(), swarm::Coverage::default().missing().len());
    assert!(3 * missing < 2 * possible, "a third of the pairs must overlap:\n{coverage}");
    assert!(coverage.long_outages >= 2, "some seeds must exercise H-NAMED:\n{coverage}");
}

#[test]
fn the_regression_seeds_of_the_combined_campaign_are_clean() {
    let regressions = [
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
        // Errors of the simulator itself.
        (502_489, "a region may wait for a replica that a full store has yet to create"),
        (801_722, "an outage ends if the newest configuration needs the store, beside a learner"),
        (803_198, "an outage ends if the newest configuration needs the store"),
        (1_202_312, "a log is not corrupted just after its peer has responded to a quorum probe"),
        (1_301_366, "with two replicas, an outage ends if a restarted scheduler waits for the store"),
        (1_603_317, "a disk that was slow a moment before the trial may still be reported"),
        (1_604_334, "so may a disk that was hung"),
    ];
    for (seed, expected) in regressions {
        swarm::simulation(seed).run().unwrap_or_else(|failure| panic!("expected: {expected}\n{failure}"));
    }
}

#[test]
fn the_safe_point_of_a_sweep_is_no_event_of_its_region() {
    Simulation::new(71, Options::transactions()).run().unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn a_combined_seed_is_deterministic() {
    let digest = || swarm::simulation(1).run().unwrap_or_else(|failure| panic!("{failure}")).digest;
    assert_eq!(digest(), digest());
}

/// Returns how many merges were committed, and how many were not.
fn run_merges(seeds: Range<u64>, options: Options) -> (u64, u64) {
    let (mut committed, mut failed) = (0, 0);
    let count = |_: &_, simulation: &Simulation| {
        let merges = simulation.merge_counters();
        committed += merges.committed;
        failed += merges.prepared - merges.committed;
    };
    inspect_seeds(seeds, 1, &options.with_merges(), &default_folder(), count).unwrap_or_else(|it| panic!("{it}"));
    (committed, failed)
}

#[test]
fn a_slice_of_the_merge_campaigns_is_clean() {
    for options in [Options::campaign(), Options::transactions()] {
        assert!(run_merges(4..8, options).0 > 0, "some merges must be committed");
    }
}

#[test]
fn merge_seeds_that_found_bugs_are_clean() {
    // A frozen source waited for ever for a target replica that had no data, and was removed or could not be created.
    for seed in [199, 487, 952] {
        run_merges(seed..seed + 1, Options::campaign());
    }
}

#[test]
fn regions_merge_and_roll_back_under_faults() {
    for options in [Options::campaign(), Options::transactions()] {
        let (committed, failed) = run_merges(0..200, options);
        assert!(committed > 100 && failed > 20, "{committed} merges were committed, and {failed} rolled back");
    }
}

/// The seeds with the remainder 3 of 8 have raw keys with long prefixes, and assign regions to keyspaces.
#[test]
fn exact_splits_and_assignments_happen_under_faults() {
    let (mut exact, mut marked, mut occupied) = (0, 0, 0);
    for options in [Options::three_stores("exact_splits_and_assignments"), Options::losses()] {
        for seed in (3..160).step_by(8) {
            let mut simulation = Simulation::new(seed, options.clone());
            simulation.run().unwrap_or_else(|failure| panic!("{failure}"));
            for region in simulation.regions() {
                exact += usize::from(!region.start_key.is_empty() && !is_encoded(&region.start_key));
                marked += usize::from(keyspace::of_region(&region).is_some());
                occupied +=
                    usize::from(keyspace::covered_by(&region).is_some() && keyspace::of_region(&region).is_none());
            }
        }
    }
    assert!(exact > 20 && marked > 5 && occupied > 5, "{exact} exact, {marked} marked, {occupied} occupied");
}

#[test]
fn seeds_that_found_bugs_are_clean() {
    // A store that failed one leader transfer was treated as dead, so its learner was never promoted.
    run_clean(64..65, &Options::three_stores("three-stores"));
    // Repeated leader transfers to a store that had just died blocked all writes.
    run_clean(302..303, &Options::self_running());
    // A store just above the mean gave a replica away, and got one back from a fuller store.
    run_clean(201_109..201_110, &Options::self_running());
    // While moves to the lightest stores were delayed, a store above the mean got back a replica that it had given away.
    run_clean(11..12, &Options::self_running());
    // A store stopped after answering all its clients, with a log compaction still in progress.
    run_clean(1_162..1_163, &Options::campaign());
    // A store that failed one leader transfer never got another, so the leader could not be demoted.
    run_clean(10_028..10_029, &Options::transactions());
    // A tombstone raised the term of a member with a short election timeout at every pre-vote, so nobody was elected.
    run_clean(90..91, &Options::campaign());
    // A region split at the empty key during a flashback, and its first part stayed closed.
    run_clean(302_481..302_482, &Options::transactions());
    run_clean(304_631..304_632, &Options::transactions());
    // A large region split once per check, and the simulator's deadline did not allow for that.
    run_clean(310_696..310_697, &Options::transactions());
}

#[test]
fn three_stores_hold_every_rule_for_two_hundred_seeds() {
    let options = Options::three_stores("three-stores");
    let totals = run_clean(200..400, &options);
    assert_eq!(totals.seeds, 200);
    // The run has to have been a trial: clients got through, and things broke.
    let (ok, _, unknown) = totals.outcomes;
    assert!(ok > 200 * 50, "{totals:?}");
    assert!(unknown > 200, "{totals:?}");
    assert!(totals.crashes > 200, "{totals:?}");
    assert!(totals.lost > 200 * 10, "{totals:?}");
    assert!(totals.background_tasks > 200 * 10, "logs have to be compacted: {totals:?}");
    let leases = totals.leases;
    assert!(leases.reads > 200 * 20 && leases.too_late > 100, "reads have to find leases, and lose some: {totals:?}");
    assert!(totals.sleeps > 20, "regions have to fall asleep: {totals:?}");
    let snapshots = totals.snapshots;
    assert!(snapshots.sent > 100 && snapshots.restored > 50, "stores have to fall behind their logs: {totals:?}");
    assert!(snapshots.failed > 10 && snapshots.damaged > 0, "transfers have to fail: {totals:?}");
    assert!(snapshots.cancelled > 0 && snapshots.refused > 0, "snapshots have to come too late: {totals:?}");
    assert!(snapshots.interrupted > 0, "stores have to crash while they restore one: {totals:?}");
    assert!(snapshots.created > 20 && snapshots.adopted > 0, "stores have to miss splits: {totals:?}");
}

#[test]
fn clocks_that_are_off_by_more_than_is_allowed_are_noticed() {
    let options = Options { clock_drift: Some(900), ..leaders_cut_off("clocks_that_are_off") };
    let failure = (0..40).find_map(|seed| run_seed(seed, &options, &scratch()).err());
    let failure = failure.expect("clocks ten times too slow are noticed within 40 seeds");
    println!("noticed at seed {}", failure.seed);
    assert_eq!(failure.id, "S-LEASE");
}

#[test]
fn leaders_that_are_cut_off_tell_nobody_what_is_old() {
    let leases = run_clean(0..50, &leaders_cut_off("leaders_that_are_cut_off")).leases;
    assert!(leases.reads > 1000 && leases.too_late > 50, "reads have to find leases, and lose some: {leases:?}");
}

#[test]
fn contested_elections_have_one_winner() {
    run_clean(0..50, &contested_elections("contested_elections"));
}

#[test]
fn operators_mistakes_lose_nothing() {
    let options = Options { faults: Some(FaultMix::WITH_MISTAKES), ..Options::campaign() };
    let mistakes = run_clean(0..100, &options).mistakes;
    assert!(mistakes.refused > 100, "another cluster has to be heard: {mistakes:?}");
    assert!(mistakes.slanders > 100, "strangers have to speak: {mistakes:?}");
    assert!(mistakes.set_back >= 100, "each scheduler has to forget something: {mistakes:?}");
    assert!(mistakes.copies > 50 && mistakes.copied_voices > 50, "copies have to run and to speak: {mistakes:?}");
    assert!(mistakes.unwanted > 20, "a store has to come back to regions that do not want it: {mistakes:?}");
}

#[test]
fn a_cluster_that_runs_itself_has_all_its_replicas_in_the_end() {
    let totals = run_clean(0..100, &Options::self_running());
    assert!(
        totals.members.changes > 500 && totals.members.removed > 100,
        "replicas have to move: {:?}",
        totals.members
    );
    assert!(totals.members.transfers > 100 && totals.mistakes.unwanted > 20, "{totals:?}");
}

#[test]
fn what_is_left_of_a_cluster_goes_on() {
    let members = run_clean(0..200, &Options::losses()).members;
    assert!(members.lost > 200, "stores have to be lost: {members:?}");
}

#[test]
fn clusters_of_any_size_hold_every_rule() {
    assert_eq!(run_clean(1_000..1_050, &Options::campaign()).seeds, 50);
}

#[test]
fn transactions_are_isolated_for_three_hundred_seeds() {
    let transactions = run_clean(0..300, &Options::transactions()).transactions;
    assert!(transactions.committed > 300 * 30, "clients have to get through: {transactions:?}");
    assert!(transactions.rolled_back > 300, "they have to get into each other's way: {transactions:?}");
    assert!(transactions.died > 100 && transactions.resolved > 1000, "somebody has to clean up: {transactions:?}");
    assert!(transactions.passed > 100, "readers have to go past locks: {transactions:?}");
    let (in_memory, handed_over) = (transactions.in_memory, transactions.handed_over);
    assert!(in_memory > 1000 && handed_over > 10, "locks have to stay in memory, and to be moved: {transactions:?}");
    assert!(transactions.queried > 1000, "some have to ask as a SQL layer does: {transactions:?}");
    assert!(transactions.fed > 10_000, "somebody has to follow the changes: {transactions:?}");
    assert!(transactions.skewed > 0, "snapshot isolation allows write skew: {transactions:?}");
}

#[test]
fn transactions_are_isolated_while_the_own_client_meets_every_outcome() {
    let mut calls = CallCounts::new();
    for seed in 300..400 {
        let mut simulation = Simulation::new(seed, Options::transactions());
        simulation.run().unwrap_or_else(|failure| panic!("{failure}"));
        simulation.client_calls().into_iter().for_each(|(call, count)| *calls.entry(call).or_default() += count);
    }
    println!("{calls:#?}");
    let transactional = "get batch_get scan scan_backwards scan_keys put insert delete lock commit rollback transact";
    let maintenance = "locks resolve_locks hold collect_garbage flashback destroy_range";
    let raw = ["raw get", "raw batch_get", "raw scan", "raw scan_backwards", "raw scan_keys", "raw put"];
    let more_raw = ["raw batch_put", "raw delete", "raw batch_delete", "raw delete_range", "raw compare_and_swap"];
    let succeeded = transactional.split(' ').chain(maintenance.split(' ')).chain(raw).chain(more_raw);
    let commits = ["conflict", "exists", "rolled back", "timed out", "undetermined"].map(|error| ("commit", error));
    let others = [("any", "cancelled"), ("lock", "timed out"), ("insert", "exists"), ("flashback", "timed out")];
    let format_2 = [("pipelined commit", "ok"), ("shared lock", "held together")];
    for wanted in succeeded.map(|call| (call, "ok")).chain(commits).chain(others).chain(format_2) {
        assert!(calls.contains_key(&wanted), "no run had {wanted:?}: {calls:#?}");
    }
}

#[test]
fn transactions_are_isolated_in_keyspaces_beside_exactly_split_raw_keys() {
    let (mut calls, mut exact_splits, mut keyspace_splits) = (CallCounts::new(), 0, 0);
    for seed in (402..600).step_by(4) {
        let mut simulation = Simulation::new(seed, Options::transactions());
        simulation.run().unwrap_or_else(|failure| panic!("{failure}"));
        simulation.client_calls().into_iter().for_each(|(call, count)| *calls.entry(call).or_default() += count);
        for region in simulation.regions().iter().skip(1) {
            exact_splits += u64::from(!storage::codec::is_encoded(&region.start_key));
            let is_assigned = proto::keyspace::of_region(region).is_some();
            keyspace_splits += u64::from(is_assigned && proto::keyspace::covered_by(region).is_none());
        }
    }
    println!("{exact_splits} exact boundaries, {keyspace_splits} regions of split keyspaces, {calls:#?}");
    assert!(exact_splits > 20 && keyspace_splits > 20, "regions have to split: {exact_splits}, {keyspace_splits}");
    for call in ["keyspace transfer", "keyspace scan", "keyspace sweep", "outsider raw", "outsider transactional"] {
        assert!(calls.get(&(call, "ok")).is_some_and(|count| *count > 50), "too few of {call:?}: {calls:#?}");
    }
}

/// Runs transactions beside a bulk reader and a bulk loader, and counts the calls.
fn run_bulk_transfers(test: &str, seeds: Range<u64>) -> CallCounts {
    let replay = Some(format!("cargo test -p test-raftstore --test simulation {test}"));
    let mut calls = CallCounts::new();
    for seed in seeds {
        // The loaded keys can take many split checks to spread, and the change feed waits for those splits (seed 67).
        let options = Options { replay: replay.clone(), heal_limit: 60_000_000, ..Options::transactions() };
        let mut simulation = Simulation::new(seed, options).with_bulk_transfers();
        simulation.run().unwrap_or_else(|failure| panic!("{failure}"));
        simulation.client_calls().into_iter().for_each(|(call, count)| *calls.entry(call).or_default() += count);
    }
    calls
}

#[test]
fn bulk_copies_and_loads_are_exact() {
    let calls = run_bulk_transfers("bulk_copies_and_loads_are_exact", 0..1);
    assert!(calls.contains_key(&("bulk copy", "ok")) && calls.contains_key(&("bulk load", "ok")), "{calls:#?}");
}

#[test]
fn transactions_are_isolated_beside_bulk_copies_and_loads() {
    let calls = run_bulk_transfers("transactions_are_isolated_beside_bulk_copies_and_loads", 4..104);
    println!("{calls:#?}");
    let outcomes = [("bulk copy", "ok"), ("bulk scan", "timed out"), ("bulk load", "ok"), ("bulk load", "timed out")];
    for wanted in outcomes {
        assert!(calls.get(&wanted).is_some_and(|count| *count > 50), "too few of {wanted:?}: {calls:#?}");
    }
}

#[test]
fn a_seed_is_its_own_replay() {
    for (seed, options) in (0..5).map(|seed| (seed, Options::campaign())).chain([(1, Options::transactions())]) {
        let run = || {
            let mut simulation = Simulation::new(seed, Options { trace_capacity: usize::MAX, ..options.clone() });
            let report = simulation.run().unwrap_or_else(|failure| panic!("{failure}"));
            (simulation.trace().to_json_lines(), report.digest, report.steps)
        };
        let (first, second) = (run(), run());
        assert!(first.0.len() > 100_000, "seed {seed}: a trace of {} bytes", first.0.len());
        assert!(first == second, "seed {seed}: two runs differ");
    }
}

#[test]
fn the_old_names_of_flags_are_accepted() {
    let old: [&[&str]; 5] = [
        &["--self-running"],
        &["--most-are-lost"],
        &["--all-mistakes"],
        &["--lie", "forget-vote"],
        &["--only", "wish:1"],
    ];
    for flags in old {
        let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(flags).args(["--seeds", "0..0"]).output().unwrap();
        assert!(output.status.success(), "{flags:?}: {}", String::from_utf8_lossy(&output.stderr));
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.ends_with("seeds passed: 0, 0.0 seeds/s, 0 steps/s\n"), "{flags:?}: {printed}");
    }
}

fn scratch() -> PathBuf {
    default_folder().join("lies")
}

/// Runs seeds until the lie is noticed, and says by which rule.
fn noticed(name: &str, lies: Lies, harness_lie: Option<HarnessLie>, within: u64) -> &'static str {
    noticed_in(Options { lies, harness_lie, ..Options::three_stores(name) }, within)
}

fn noticed_in(options: Options, within: u64) -> &'static str {
    let name = &options.name;
    let failure = (0..within).find_map(|seed| run_seed(seed, &options, &scratch()).err());
    let failure = failure.unwrap_or_else(|| panic!("{name}: not noticed within {within} seeds"));
    println!("{name}: noticed at seed {} by {}", failure.seed, failure.id);
    failure.id
}

#[test]
fn a_disk_that_acknowledges_before_it_syncs_is_noticed() {
    let lies = Lies { raft: Some(DiskLie::SyncWithoutSyncing), ..Lies::default() };
    let id = noticed("sync-without-syncing", lies, None, 3);
    assert!(["R-PROMISE", "R-OWN-DISK", "R-COMMIT-QUORUM"].contains(&id), "{id}");
}

#[test]
fn a_forgotten_vote_is_noticed() {
    let lies = Lies { raft: Some(DiskLie::ForgetVote), ..Lies::default() };
    assert_eq!(noticed_in(Options { lies, ..contested_elections("a_forgotten_vote") }, 100), "R-VOTE");
}

#[test]
fn entries_that_are_applied_twice_are_noticed() {
    let lies = Lies { kv: Some(DiskLie::ForgetApplyState), ..Lies::default() };
    let id = noticed("forget-apply-state", lies, None, 3);
    assert!(["R-OWN-DISK", "R-APPLY-SAME"].contains(&id), "{id}");
}

#[test]
fn logs_deleted_before_the_apply_state_is_durable_are_noticed() {
    let lies = Lies { kv: Some(DiskLie::BarrierWithoutSyncing), ..Lies::default() };
    assert_eq!(noticed("barrier-without-syncing", lies, None, 3), "WRITE-ORDER");
}

#[test]
fn stale_reads_are_noticed() {
    assert_eq!(noticed("read-locally", Lies::default(), Some(HarnessLie::ReadLocally), 5), "LINEARIZABLE");
}

#[test]
fn writes_acknowledged_too_early_are_noticed() {
    assert_eq!(noticed("acknowledge-early", Lies::default(), Some(HarnessLie::AcknowledgeEarly), 5), "LINEARIZABLE");
}

#[test]
fn votes_for_everyone_are_noticed() {
    let harness_lie = Some(HarnessLie::GrantEveryVote);
    let id = noticed_in(Options { harness_lie, ..contested_elections("votes_for_everyone") }, 20);
    assert!(["R-VOTE", "R-ELECT", "R-COMPLETE"].contains(&id), "{id}");
}

#[test]
fn refused_appends_reported_as_taken_are_noticed() {
    let harness_lie = Some(HarnessLie::AcceptEveryAppend);
    let options = Options { harness_lie, ..Options::three_stores("accept-every-append") };
    // In some seeds, the lie only stalls a replica, to which its leader never sends the missing entries.
    let mut failures = (0..50).filter_map(|seed| run_seed(seed, &options, &scratch()).err());
    assert!(failures.any(|failure| ["R-COMMIT-QUORUM", "PANIC", "R-COMPLETE"].contains(&failure.id)));
}

#[test]
fn entries_that_change_on_the_way_are_noticed() {
    assert_eq!(noticed("corrupt-entries", Lies::default(), Some(HarnessLie::CorruptEntries), 10), "R-LOG-MATCH");
}

#[test]
fn a_failing_seed_shrinks_to_what_it_needs() {
    let options = Options { harness_lie: Some(HarnessLie::ReadLocally), ..Options::three_stores("shrink") };
    let shrunk = (0..20).find_map(|seed| shrink(seed, &options, 1_000)).expect("stale reads are noticed");
    let seed = shrunk.failure.seed;
    assert!(shrunk.needed.0.len() * 5 < shrunk.before, "{} of {} events are left", shrunk.needed, shrunk.before);
    let failure = Simulation::new(seed, shrunk.options.clone()).run().expect_err("the smallest run fails");
    assert_eq!((failure.id, failure.step), (shrunk.failure.id, shrunk.failure.step));
    // Each of the events that are left is needed.
    for event in &shrunk.needed.0 {
        let mut fewer = shrunk.needed.clone();
        fewer.0.remove(event);
        let outcome = Simulation::new(seed, Options { only: Some(fewer), ..options.clone() }).run();
        assert!(outcome.is_ok(), "the run fails without {event}, too");
    }
}

/// The page as a browser has it after a moment, or `None` with a message where there is no browser.
fn browse(page: &str) -> Option<String> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/browse.sh");
    let output = Command::new("bash").args([script, page]).stderr(Stdio::inherit()).output().expect("run bash");
    let there_is_none = output.status.code() == Some(69);
    assert!(there_is_none || output.status.success(), "the browser: {}", output.status);
    (!there_is_none).then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn a_failed_run_leaves_a_page_that_shows_it() {
    let lying = Options { harness_lie: Some(HarnessLie::ReadLocally), ..Options::three_stores("page") };
    let folder = tempfile::tempdir().unwrap();
    let failure = run_seeds(0..50, 1, &lying, folder.path(), |_| {}).expect_err("local reads are noticed");
    let path = failure.trace.as_ref().expect("the page is there");
    let written = fs::read_to_string(path).unwrap();
    let data = written.split_once("id=data>").and_then(|(_, rest)| rest.split_once("</script>")).unwrap().0;
    let data: serde_json::Value = serde_json::from_str(data).unwrap();
    assert_eq!(data["verdict"]["rule"], failure.id);
    assert!(data["events"].as_array().is_some_and(|events| events.len() > 100));

    let Some(page) = browse(&path.display().to_string()) else { return };
    let seed = format!("page, seed {}, step {}", failure.seed, failure.step);
    for shown in [failure.id, &seed, "★ leader", "Key ranges by store"] {
        assert!(page.contains(shown), "{shown:?} is not in\n{page}");
    }
}

#[test]
fn the_smallest_failing_seed_is_told_whatever_the_number_of_threads() {
    let lying = Options { harness_lie: Some(HarnessLie::ReadLocally), ..Options::three_stores("threads") };
    let folder = default_folder().join("threads");
    let failing = |threads| {
        let mut clean = Vec::new();
        let failure = run_seeds(0..50, threads, &lying, &folder, |report| clean.push(report.seed));
        let seed = failure.expect_err("local reads are noticed").seed;
        clean.retain(|clean| *clean < seed);
        clean.sort_unstable();
        assert_eq!(clean, (0..seed).collect::<Vec<_>>(), "every smaller seed was run");
        seed
    };
    assert_eq!(failing(1), failing(3));
}
