//! Groups of raft-core and `raft` crate members, in worlds that seeds make hostile.

use raft_peer::member::Kind;
use raft_peer::seeds;

/// Seeds that once broke a rule, and what it was. They stay, whatever else changes; a seed is worth keeping only as long as it draws the same
/// run, so the cause has a test of its own, too.
const ONCE_BROKEN: [(u64, &str); 1] =
    [(1229, "a leader removed itself, its last words were lost, and refused votes did not tell what was committed")];

fn check(range: std::ops::Range<u64>) -> Vec<raft_peer::Outcome> {
    let threads = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    let results = seeds::run_all(range, threads, |seed| seeds::run(seed, false));
    let failures: Vec<String> = results
        .iter()
        .filter_map(|(seed, result)| {
            let why = result.as_ref().err()?;
            Some(format!("seed {seed}: {why}\n  replay: {}", seeds::replay_command(*seed)))
        })
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    results.into_iter().filter_map(|(_, result)| result.ok()).collect()
}

#[test]
fn mixed_groups_keep_the_rules_and_recover() {
    let outcomes = check(0..500);
    // The worlds are hostile, but not so much that nothing happens, and both kinds come to lead.
    let committed: u64 = outcomes.iter().map(|outcome| outcome.committed).sum();
    assert!(committed > 50 * outcomes.len() as u64, "{committed} entries in {} runs", outcomes.len());
    let reads: u64 = outcomes.iter().map(|outcome| outcome.reads).sum();
    assert!(reads > 3 * outcomes.len() as u64, "{reads} reads in {} runs", outcomes.len());
    let (forwarded, requests) = outcomes.iter().fold((0, 0), |(reads, requests), outcome| {
        (reads + outcome.forwarded_reads, requests + outcome.snapshot_requests)
    });
    assert!(forwarded > outcomes.len() as u64 / 2, "{forwarded} forwarded reads in {} runs", outcomes.len());
    assert!(requests > outcomes.len() as u64 / 10, "{requests} requests for snapshots in {} runs", outcomes.len());
    for kind in [Kind::Ours, Kind::Theirs] {
        let leads = outcomes.iter().filter(|outcome| outcome.last_leader == Some(kind)).count();
        assert!(leads > outcomes.len() / 4, "{kind:?} leads at the end of {leads} of {} runs", outcomes.len());
    }
    let mixed = outcomes.iter().filter(|outcome| outcome.members.0 > 0 && outcome.members.1 > 0).count();
    assert!(mixed > outcomes.len() / 2, "{mixed} of {} groups are mixed at the end", outcomes.len());
}

#[test]
fn seeds_that_once_broke_a_rule() {
    for (seed, _) in ONCE_BROKEN {
        check(seed..seed + 1);
    }
}

#[test]
fn a_seed_is_a_run() {
    for seed in [3, 17, 40] {
        assert_eq!(seeds::run(seed, false), seeds::run(seed, false), "seed {seed}");
    }
    assert_ne!(seeds::run(3, false).trace, seeds::run(4, false).trace);
}
