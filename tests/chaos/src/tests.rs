//! The workloads against an in-memory database, in virtual time: a correct one passes, and each defect fails its check.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::bank::Values;
use crate::{Answer, Batch, Error, Feed, Load, Operation, Registers, Report, Transaction, Transactions};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    LosesResponses,
    LosesWrites,
    ForgetsOldKeys,
    OneKeyIsDown,
    IgnoresConflicts,
    TearsCommits,
    DeniesCommits,
    RepeatsTimestamps,
    FeedSkips,
    FeedRepeats,
    FeedReorders,
    Panics,
}

#[derive(Default)]
struct State {
    fault: Option<Fault>,
    registers: Values,
    clock: u64,
    /// Start timestamps and writes, by commit timestamp.
    commits: BTreeMap<u64, (u64, Values)>,
    resolved: u64,
}

impl State {
    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn respond<T>(&self, response: T) -> Result<T, Error> {
        if self.has(Fault::LosesResponses) { Err(Error::Undetermined("<script>".into())) } else { Ok(response) }
    }
}

#[derive(Clone, Default)]
struct Memory(Arc<Mutex<State>>);

impl Memory {
    async fn reach(&self) -> MutexGuard<'_, State> {
        sleep(Duration::from_millis(50)).await;
        self.0.lock().unwrap()
    }
}

impl Registers for Memory {
    async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        assert!(!self.reach().await.has(Fault::Panics), "a client's bug");
        let mut state = self.reach().await;
        if state.has(Fault::OneKeyIsDown) && operation.key().is_some_and(|key| key == "r3") {
            return Err(Error::Failed("no leader".into()));
        }
        if let Operation::Scan { start, end, limit } = operation {
            let pairs = state.registers.range(start..end).take(limit);
            return Ok(Answer::Pairs(pairs.map(|(key, value)| (key.clone(), value.clone())).collect()));
        }
        if let Operation::Put { key, value } = operation {
            // Only the final read can notice this.
            if state.has(Fault::ForgetsOldKeys) && key == "own/7/00001010" {
                state.registers.remove(&b"own/7/00000900"[..]);
            }
            state.registers.insert(key, value);
            return state.respond(Answer::Done);
        }
        let previous = state.registers.get(operation.key().unwrap()).cloned();
        let Operation::CompareAndSwap { key, expected, value } = operation else { return Ok(Answer::Value(previous)) };
        let succeeded = previous == expected;
        if succeeded && !state.has(Fault::LosesWrites) {
            state.registers.insert(key, value);
        }
        state.respond(Answer::Swapped { succeeded, previous })
    }
}

impl Transactions for Memory {
    async fn begin(&self, _: u64) -> Result<impl Transaction, Error> {
        let mut state = self.reach().await;
        state.clock += u64::from(!state.has(Fault::RepeatsTimestamps));
        Ok((self.clone(), state.clock))
    }
}

impl Transaction for (Memory, u64) {
    fn start_ts(&self) -> u64 {
        self.1
    }

    async fn read(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        let state = self.0.reach().await;
        let newest = |key| state.commits.range(..=self.1).rev().find_map(|(_, (_, writes))| writes.get(key).cloned());
        Ok(keys.iter().filter_map(|key| Some((key.clone(), newest(key)?))).collect())
    }

    async fn commit(self, mut writes: Values) -> Result<u64, Error> {
        let mut state = self.0.reach().await;
        let mut written_since = state.commits.range(self.1..).flat_map(|(_, (_, writes))| writes.keys());
        if written_since.any(|key| writes.contains_key(key)) && !state.has(Fault::IgnoresConflicts) {
            return state.respond(()).and(Err(Error::Failed("write conflict".into())));
        }
        if state.has(Fault::TearsCommits) {
            writes.pop_last();
        }
        state.clock += 1;
        let commit_ts = state.clock;
        state.commits.insert(commit_ts, (self.1, writes));
        if state.has(Fault::DeniesCommits) {
            Err(Error::Failed("rolled back".into()))
        } else {
            state.respond(commit_ts)
        }
    }
}

impl Feed for Memory {
    async fn next(&mut self) -> Result<Batch, Error> {
        let mut state = self.reach().await;
        let mut commits = Vec::from_iter(state.commits.range(state.resolved + 1..));
        match state.fault {
            Some(Fault::FeedSkips) => commits.clear(),
            Some(Fault::FeedRepeats) => commits.extend(commits.last().copied()),
            Some(Fault::FeedReorders) => commits.reverse(),
            _ => {}
        }
        let mut batch = Batch::new(state.clock);
        for (commit_ts, (start_ts, writes)) in commits {
            writes.iter().for_each(|(key, value)| batch.push(*start_ts, *commit_ts, key.clone(), Some(value.clone())));
        }
        state.resolved = state.clock;
        Ok(batch)
    }
}

async fn run(fault: Fault, seconds: u64) -> Report {
    let (memory, mut load) = (Memory::default(), Load::new(1));
    load.start_registers(&memory);
    load.start_own_keys("own", &memory);
    load.start_feed(memory.clone());
    load.start_bank(&memory);
    memory.reach().await.fault = Some(fault);
    sleep(Duration::from_secs(seconds)).await;
    memory.reach().await.fault = None;
    load.record_fault("<b>", format!("{fault:?} & <i>"), Duration::ZERO..load.now());
    load.finish().await
}

#[tokio::test(start_paused = true)]
async fn undetermined_writes_and_short_outages_pass() {
    for fault in [Fault::LosesResponses, Fault::OneKeyIsDown] {
        let report = run(fault, 10).await;
        assert!(report.has_passed(), "{report}");
        assert_eq!(report.checks.len(), 5, "{report}");
        assert!((10.0..12.0).contains(&report.longest_gap("writes", &report.faults[0].span)));
    }
}

#[tokio::test(start_paused = true)]
async fn undetermined_commits_pass_without_a_feed() {
    let (memory, mut load) = (Memory::default(), Load::new(1));
    load.start_bank(&memory);
    memory.reach().await.fault = Some(Fault::LosesResponses);
    sleep(Duration::from_secs(15)).await;
    memory.reach().await.fault = None;
    let report = load.finish().await;
    assert!(report.has_passed(), "{report}");
}

#[tokio::test(start_paused = true)]
async fn each_defect_fails_its_check() {
    for (fault, seconds, expected) in [
        (Fault::LosesWrites, 2, "FAILED   linearizability"),
        (Fault::OneKeyIsDown, 21, "FAILED   availability: reads of r3"),
        (Fault::IgnoresConflicts, 5, "FAILED   snapshot isolation: T-FIRST-WINS"),
        (Fault::TearsCommits, 2, "FAILED   bank total"),
        (Fault::DeniesCommits, 2, "FAILED   snapshot isolation: T-COMMITTED"),
        (Fault::RepeatsTimestamps, 2, "FAILED   unique timestamps"),
        (Fault::FeedSkips, 2, "but the feed has None"),
        (Fault::FeedRepeats, 2, "arrived twice"),
        (Fault::FeedReorders, 5, "is out of order"),
        (Fault::Panics, 1, "a client's bug"),
    ] {
        let report = run(fault, seconds).await;
        assert!(!report.has_passed() && report.to_string().contains(expected), "{fault:?}:\n{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_final_read_finds_a_lost_key_on_any_page() {
    for fault in [None, Some(Fault::ForgetsOldKeys)] {
        let (memory, mut load) = (Memory::default(), Load::new(1).with_limits(Duration::ZERO, Duration::MAX));
        memory.reach().await.fault = fault;
        load.start_own_keys("own", &memory);
        while !memory.reach().await.registers.contains_key(&b"own/7/00001010"[..]) {}
        let report = load.finish().await;
        assert_eq!(report.to_string().contains("FAILED   linearizability"), fault.is_some(), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn progress_is_required_of_every_workload() {
    let (memory, mut load) = (Memory::default(), Load::new(1));
    load.start_registers(&memory);
    assert_eq!(load.wait_for_progress(3).await, Ok(()));
    memory.reach().await.fault = Some(Fault::OneKeyIsDown);
    assert!(load.wait_for_progress(1).await.unwrap_err().starts_with("reads of r3: no progress"));
}

#[tokio::test(start_paused = true)]
async fn an_error_fails_the_run_only_during_a_listed_fault() {
    let mut report = run(Fault::LosesResponses, 2).await;
    report.check_no_errors_during(&["kill"]);
    assert!(report.has_passed(), "{report}");
    report.check_no_errors_during(&["<b>"]);
    assert!(report.to_string().contains("FAILED   errors: writes of"), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_job_must_succeed_after_the_last_fault() {
    let load = Load::new(1);
    load.job("backups").measure(async { Ok::<_, Error>(()) }).await;
    sleep(Duration::from_secs(1)).await;
    assert!(load.finish().await.to_string().contains("FAILED   recovery: backups"));
}

#[tokio::test(start_paused = true)]
async fn the_page_shows_the_verdict_and_keeps_text_as_text() {
    let mut report = run(Fault::LosesResponses, 1).await;
    report.not_run("power-loss", "needs <u>root");
    assert!(report.to_html().contains("PASSED: 1 fault in"));
    report.check("<u>", Err("</pre><script>".into()));
    let page = report.to_html();
    for expected in ["FAILED: 1 fault in", "not run<th>power-loss", "<rect", "LosesResponses &amp; &lt;i&gt;"] {
        assert!(page.contains(expected), "{expected}");
    }
    assert!(!["<script", "<b>", "<i>", "<u>", "NaN"].iter().any(|markup| page.contains(markup)));
}
