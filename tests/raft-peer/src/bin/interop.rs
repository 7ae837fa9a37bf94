//! Simulates groups that mix raft-core and `raft` crate nodes: runs a range of seeds, or replays one.
//!
//! ```text
//! interop --seeds 0..500       runs these seeds, and reports those that violate an invariant
//! interop --replay 17          runs this seed twice, compares the runs, and prints every event
//! ```

use std::ops::Range;
use std::process::ExitCode;

use raft_peer::seeds;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--seeds", range] => match parse_range(range) {
            Some(range) => run_many(range),
            None => usage(),
        },
        ["--replay", seed] => match seed.parse() {
            Ok(seed) => replay(seed),
            Err(_) => usage(),
        },
        _ => usage(),
    }
}

fn usage() -> ExitCode {
    eprintln!("Simulates Raft groups that mix raft-core and `raft` crate nodes, under faults.\n");
    eprintln!("usage: interop --seeds FIRST..END  run these seeds, excluding END, and report the failures");
    eprintln!("       interop --replay SEED       run one seed twice, compare the runs, and print every event");
    ExitCode::from(2)
}

fn parse_range(text: &str) -> Option<Range<u64>> {
    let (first, end) = text.split_once("..")?;
    Some(first.parse().ok()?..end.parse().ok()?).filter(|range| range.start < range.end)
}

fn run_many(range: Range<u64>) -> ExitCode {
    std::panic::set_hook(Box::new(|_| {}));
    let threads = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    let results = seeds::run_all(range, threads, |seed| seeds::run(seed, false));
    let (mut failed, mut events, mut committed, mut reads, mut slowest) = (0, 0, 0, 0, 0);
    let (mut forwarded, mut requests) = (0, 0);
    for (seed, result) in &results {
        match result {
            Ok(outcome) => {
                events += outcome.events;
                committed += outcome.committed;
                reads += outcome.reads;
                forwarded += outcome.forwarded_reads;
                requests += outcome.snapshot_requests;
                slowest = slowest.max(outcome.recovered_in);
            }
            Err(why) => {
                failed += 1;
                println!(
                    "seed {seed}: {}\n  replay: {}",
                    why.lines().next().unwrap_or_default(),
                    seeds::replay_command(*seed)
                );
            }
        }
    }
    println!(
        "seeds run: {}, failed: {failed}, events: {events}, entries committed: {committed}, leader \
         reads: {reads}, forwarded reads: {forwarded}, snapshots requested: {requests}, longest \
         recovery in ticks: {slowest}",
        results.len()
    );
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(seed: u64) -> ExitCode {
    let outcome = seeds::run(seed, true);
    let again = seeds::run(seed, false);
    println!("{outcome}");
    if outcome == again {
        return ExitCode::SUCCESS;
    }
    println!("the run is not deterministic; the second run ended with:\n{again}");
    ExitCode::FAILURE
}
