//! Milestone 5, garbage collection.

use std::process::ExitCode;

use design_harness::{Checked, MILLISECOND, SECOND};
use txn_interface::Outcome;

use super::m3::DEATHS;
use super::m4::{ALL_MISHAPS, SINGLE_FAULTS};
use crate::client::Record;
use crate::collection::COLLECTOR;
use crate::inputs::{MAX_LENGTH, MAX_WRITES};
use crate::interrupted::{KEYS, OTHER, VICTIM, pairs};
use crate::mishap::Health::{Runs, Stalls};
use crate::mishap::Transit::{Lost, Repeated};
use crate::mishap::{Crash, Mishap, TTL, Trouble};
use crate::races::{COMMANDS, CONTESTED, Command, DEAD_WRITER, DIES_COMMITTED, DIES_LOCKED, FATAL_ENDINGS};
use crate::workload::{Action, PLAIN_KEYS, SIMILAR_KEYS, Workload};
use crate::{Graded, Sim};

async fn write_randomly(sim: &Sim, stream: &str) -> Checked {
    let mut rng = sim.rng(stream);
    for _ in 0..3 {
        let mut txn = sim.begin(1).await;
        for _ in 0..15 {
            Action::draw_write(&mut rng, SIMILAR_KEYS).perform(&mut txn).await;
        }
        txn.must_commit("it was the only writer").await?;
    }
    Ok(())
}

pub fn frees_the_space_of_old_versions(test: &Graded) -> ExitCode {
    test.once(async |sim: &Sim| {
        let fresh = sim.fresh_size(PLAIN_KEYS).await?;
        for round in 0..150 {
            let temporary = ["d", "k", "t"].map(|prefix| format!("{prefix}{round}").into_bytes());
            let (mut winner, mut loser) = (sim.begin(1).await, sim.begin(2).await);
            PLAIN_KEYS.iter().for_each(|key| winner.put(key));
            temporary[..2].iter().for_each(|key| winner.put(key));
            winner.must_commit("it was the first to call commit").await?;
            temporary[1..].iter().for_each(|key| loser.put(key));
            loser.commit().await;
            let mut remover = sim.begin(1).await;
            temporary[..2].iter().for_each(|key| remover.delete(key));
            remover.must_commit("it was the only writer").await?;
        }
        sim.collect_up_to_now().await;
        sim.check_space(fresh);
        // This garbage sorts after many live keys, and is too young for the first collection that meets it.
        for keys in Vec::from_iter((0..1_100).map(|number| format!("a{number}"))).chunks(MAX_WRITES) {
            sim.load(1, keys).await?;
        }
        let (fresh, safe_point) = (sim.fresh_size(&[b"g"]).await?, sim.new_safe_point().await);
        for length in [MAX_LENGTH; 300].into_iter().chain([0]) {
            let mut txn = sim.begin(1).await;
            txn.put_padded(b"g", length);
            txn.must_commit("it was the only writer").await?;
        }
        sim.collect_garbage(COLLECTOR, safe_point).await;
        sim.collect_up_to_now().await;
        sim.check_space(fresh);
        Ok(())
    })
}

/// Case 0 of each variant has no crash.
pub fn keeps_what_later_snapshots_need(test: &Graded) -> ExitCode {
    test.each_case(&[Crash::BeforeWrite, Crash::AfterWrite], async |sim: &Sim, n, crash| {
        sim.audit_space().await?;
        write_randomly(sim, "before the safe point").await?;
        // This writer starts below the safe point, and commits above it.
        let straddler = sim.begin_writer(4, &SIMILAR_KEYS[4..]).await;
        let safe_point = sim.timestamp().await;
        let (mut reader, mut loser) = (sim.begin(2).await, sim.begin(3).await);
        straddler.must_commit("it was the only writer").await?;
        write_randomly(sim, "after the safe point").await?;
        let mut remover = sim.begin(1).await;
        remover.delete(b"z");
        remover.must_commit("it was the only writer").await?;
        sim.await_safe_point(safe_point).await;
        sim.aim(COLLECTOR, n.checked_sub(1).unwrap_or(u64::MAX), Trouble::Crash(crash));
        let collection = sim.background(async move |sim| sim.collect_garbage(COLLECTOR, safe_point).await);
        while !collection.is_filled() {
            reader.scan_all().await;
            sim.sleep(MILLISECOND).await;
        }
        let struck = sim.disarm(COLLECTOR);
        reader.get_all(SIMILAR_KEYS).await;
        // The delete above the safe point still conflicts with this write.
        loser.put(b"z");
        loser.commit().await;
        Ok(struck || n == 0)
    })
}

/// A collection in several batches must not remove a delete before the versions that it hides.
pub fn keeps_a_deleted_key_deleted(test: &Graded) -> ExitCode {
    test.once(async |sim: &Sim| {
        let key: &[u8] = b"k";
        for _ in 0..600 {
            sim.overwrite(1, &[key]).await?;
        }
        let mut remover = sim.begin(1).await;
        remover.delete(key);
        remover.must_commit("it was the only writer").await?;
        let safe_point = sim.new_safe_point().await;
        let collection = sim.background(async move |sim| sim.collect_garbage(COLLECTOR, safe_point).await);
        while !collection.is_filled() {
            // A new transaction each time, because one may cache what it has read.
            sim.background(async move |sim| drop(sim.begin(2).await.get(key).await));
            sim.sleep(MILLISECOND / 2).await;
        }
        sim.sleep(SECOND).await;
        Ok(())
    })
}

/// One key of a dead client's transaction gets a newer version, which makes the transaction's own version garbage.
pub fn keeps_the_outcome_of_a_dead_writer(test: &Graded) -> ExitCode {
    let variants = pairs(DEATHS, &pairs(&[Command::Put, Command::Delete], KEYS));
    test.each_case(&variants, async |sim: &Sim, n, (death, (command, key))| {
        sim.audit_space().await?;
        let (struck, _) = sim.interrupt(n, death, sim.prepare_victim().await?.commit()).await;
        sim.command(OTHER, command, &[key]).await?;
        sim.collect_up_to_now().await;
        sim.read(OTHER, KEYS).await;
        Ok(struck)
    })
}

/// The one call that suffers the fault must resolve a dead writer's locks and free the space. `None` is an outage.
pub fn finishes_despite_a_fault(test: &Graded) -> ExitCode {
    let troubles = Vec::from_iter(SINGLE_FAULTS.iter().copied().map(Some).chain([None]));
    let variants = pairs(&troubles, &pairs(FATAL_ENDINGS, CONTESTED));
    let test = test.with_random_inputs(3).with_faults(troubles.len());
    test.each_case(&variants, async |sim: &Sim, n, (trouble, (ending, removed))| {
        let fresh = sim.fresh_size(KEYS).await?;
        for length in [MAX_LENGTH, MAX_LENGTH, 0] {
            let mut txn = sim.begin(1).await;
            KEYS.iter().for_each(|key| txn.put_padded(key, length));
            txn.must_commit("it was the only writer").await?;
        }
        let mut dead = sim.begin(DEAD_WRITER).await;
        CONTESTED.iter().for_each(|key| dead.put_padded(key, 0));
        sim.start_commit(dead, ending).await?;
        sim.remove(OTHER, &[removed]).await?;
        sim.rewrite_witness(OTHER).await?;
        let (safe_point, shard) = (sim.new_safe_point().await, sim.inputs.ranges.get(n as usize));
        match trouble {
            Some(trouble) => sim.aim(COLLECTOR, n, trouble),
            None => shard.into_iter().for_each(|&(shard, _)| sim.start_outage(shard)),
        }
        sim.collect_garbage(COLLECTOR, safe_point).await;
        sim.check_space(fresh);
        Ok(if trouble.is_some() { sim.disarm(COLLECTOR) } else { shard.is_some() })
    })
}

/// Each command runs on an existing, a deleted, a locked and a new key, at each step of a collection.
pub fn races_with_every_command(test: &Graded) -> ExitCode {
    const LATE: u64 = 5 * SECOND;
    let late_copy = Trouble::Message(Mishap(Repeated(LATE), Runs));
    let troubles = [&[Trouble::SlowWrite(100 * MILLISECOND), late_copy], &SINGLE_FAULTS[1..]].concat();
    test.with_random_inputs(4).each_case(&pairs(&troubles, COMMANDS), async |sim: &Sim, n, (trouble, command)| {
        sim.audit_space().await?;
        sim.load(1, KEYS).await?;
        sim.load(1, KEYS).await?;
        sim.leave_locks(CONTESTED, DIES_COMMITTED).await?;
        sim.remove(1, &[b"b", b"h"]).await?;
        let (safe_point, own) = (sim.new_safe_point().await, sim.clone());
        let mut reader = sim.begin(3).await;
        let collect = async move { own.collect_garbage(COLLECTOR, safe_point).await };
        let (struck, collection) = sim.interrupt_client(COLLECTOR, n, trouble, collect).await;
        sim.command(OTHER, command, &[b"a", b"b", b"q", b"r"]).await?;
        collection.wait().await;
        sim.sleep(SECOND).await;
        reader.scan_all().await;
        if matches!(trouble, Trouble::Message(Mishap(Repeated(LATE), _))) {
            // The copy arrives after the next collection.
            drop(reader);
            sim.collect_up_to_now().await;
            sim.sleep(LATE).await;
        }
        Ok(struck)
    })
}

/// A collection runs at each step of a commit above the safe point, whose locks and rollback must stay.
pub fn spares_a_commit_in_progress(test: &Graded) -> ExitCode {
    test.each_case(&[false, true], async |sim: &Sim, n, expires| {
        sim.audit_space().await?;
        sim.load(OTHER, KEYS).await?;
        let safe_point = sim.new_safe_point().await;
        let txn = sim.begin_writer(VICTIM, KEYS).await;
        let (struck, result) = if expires {
            let commit = async {
                txn.commit().await;
                Ok(())
            };
            let interrupted = sim.interrupt(n, Mishap(Lost, Stalls(2 * TTL)), commit).await;
            sim.read(OTHER, CONTESTED).await;
            interrupted
        } else {
            let commit = txn.must_commit_by("txn-33", "only one message was lost, and only a collection ran beside it");
            sim.interrupt_client(VICTIM, n, SINGLE_FAULTS[0], commit).await
        };
        sim.collect_garbage(COLLECTOR, safe_point).await;
        result.wait().await.expect("the victim lives")?;
        Ok(struck)
    })
}

/// Three largest transactions leave their locks on one shard, and the keys that they have elsewhere are overwritten.
/// That key is the smallest of its transaction or the greatest, because either may be the primary.
pub fn collects_many_locks(test: &Graded) -> ExitCode {
    let variants = pairs(&[(&PLAIN_KEYS[..3], b"q"), (&PLAIN_KEYS[6..], b"a")], &[DIES_COMMITTED, DIES_LOCKED]);
    test.with_random_inputs(2).each_variant(&variants, async |sim: &Sim, ((lone_keys, near), ending)| {
        sim.audit_space().await?;
        let fresh = sim.engine_size();
        for (writer, lone) in lone_keys.iter().enumerate() {
            let others = (1..MAX_WRITES).map(|number| sim.inputs.numbered_key(near, writer * MAX_WRITES + number));
            sim.leave_locks(&Vec::from_iter([sim.inputs.key(lone)].into_iter().chain(others)), ending).await?;
            sim.remove(OTHER, &[lone]).await?;
        }
        sim.rewrite_witness(OTHER).await?;
        sim.collect_up_to_now().await;
        // If none of them has committed, nothing of them may remain.
        let has_committed = |record: &Record| record.client == DEAD_WRITER && record.outcome != Some(Outcome::Aborted);
        if !sim.state().records.values().any(has_committed) {
            sim.check_space(fresh);
        }
        Ok(())
    })
}

pub fn collects_during_random_faults(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        sim.audit_space().await?;
        sim.start_random_faults(10 * SECOND);
        let period = SECOND;
        let workload = Workload { clients: 5, transactions: 20, keys: PLAIN_KEYS, period, mishaps: ALL_MISHAPS };
        let clients = sim.background(async move |sim| workload.run(&sim).await);
        while !clients.is_filled() {
            sim.collect_up_to_now().await;
        }
        sim.sleep(3 * TTL).await;
        sim.overwrite(1, PLAIN_KEYS).await
    })
}
