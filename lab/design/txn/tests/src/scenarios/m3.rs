//! Milestone 3, clients that die or stall. The servers stay up, and only a dying client's messages are lost.

use std::process::ExitCode;

use design_harness::{MILLISECOND, SECOND};
use txn_interface::Outcome;

use super::m2::SLOW_MESSAGE;
use crate::inputs::{MAX_WRITES, YEAR};
use crate::interrupted::{KEYS, OTHER, Visit, pairs, visits};
use crate::mishap::Health::{Dies, Stalls, StallsUntilWrite};
use crate::mishap::Transit::{AllLost, Lost, Normal};
use crate::mishap::{Mishap, TTL, Trouble};
use crate::races::{self, COMMANDS, CONTESTED, DIES_COMMITTED, DIES_LOCKED, Ending, FATAL_ENDINGS, STALLS_COMMITTED};
use crate::workload::{PLAIN_KEYS, Workload};
use crate::{Graded, Sim};

/// Of the requests that the client was sending at that moment, either one is lost, or one and all after it.
pub const DEATHS: &[Mishap] = &[Mishap(Lost, Dies), Mishap(AllLost, Dies)];

/// Interrupts the victim's commit, lets another client visit its keys, and waits for the victim to end.
pub fn visit_after(test: &Graded, mishaps: &[Mishap], visits: &[Visit]) -> ExitCode {
    test.each_case(&pairs(mishaps, visits), async |sim: &Sim, n, (mishap, visit)| {
        let (struck, result) = sim.interrupt(n, mishap, sim.prepare_victim().await?.commit()).await;
        sim.visit(visit).await?;
        result.wait().await;
        sim.read(OTHER, KEYS).await;
        Ok(struck)
    })
}

pub fn readers_outlive_a_dead_writer(test: &Graded) -> ExitCode {
    visit_after(test, DEATHS, &visits()[..4])
}

pub fn writers_outlive_a_dead_writer(test: &Graded) -> ExitCode {
    visit_after(test, DEATHS, &visits()[4..])
}

pub fn a_stalled_writer_stays_atomic(test: &Graded) -> ExitCode {
    visit_after(test, &[Mishap(Normal, Stalls(5 * SECOND))], &visits())
}

pub fn readers_spare_a_live_writer(test: &Graded) -> ExitCode {
    let variants = [(0, TTL / 2), (2 * TTL, TTL / 2), (YEAR, TTL / 2), (0, TTL - 100 * MILLISECOND)];
    test.with_random_inputs(6).each_case(&variants, async |sim: &Sim, n, (idle, stall)| {
        // A commit of many keys may need the rest of the TTL for itself.
        let stall = if sim.inputs.size.has_many_keys() { TTL / 2 } else { stall };
        let mishap = Mishap(Normal, Stalls(stall));
        if stall > TTL / 2 {
            // A writer may give up by itself after so long. Readers are to blame only if it commits without them.
            let (struck, alone) = sim.interrupt(n, mishap, sim.prepare_victim().await?.commit()).await;
            if !matches!(alone.wait().await, Some(Outcome::Committed(_))) {
                return Ok(struck);
            }
            sim.sleep(2 * TTL).await;
        }
        let txn = sim.prepare_victim().await?;
        sim.state().clock_offset += idle;
        let rule = if stall > TTL / 2 { "txn-29" } else { "txn-30" };
        let commit = txn.must_commit_by(rule, "it stalled for less than the TTL, and only readers ran beside it");
        let (struck, result) = sim.interrupt(n, mishap, commit).await;
        sim.read_each_key().await;
        result.wait().await.expect("the victim lives")?;
        Ok(struck)
    })
}

pub fn a_dead_writer_delays_no_bystander(test: &Graded) -> ExitCode {
    test.each_case(DEATHS, async |sim: &Sim, n, death| {
        let mut older = sim.begin(OTHER).await;
        let (struck, _) = sim.interrupt(n, death, sim.prepare_victim().await?.commit()).await;
        sim.promptly("txn-31", "a get by a transaction older than the dead one", older.get_all(KEYS)).await;
        sim.promptly("txn-31", "a scan by a transaction older than the dead one", older.scan_all()).await;
        sim.promptly("txn-31", "a commit of keys apart from the dead client's", sim.load(OTHER, &[b"c", b"p"])).await?;
        let mut newer = sim.begin(OTHER).await;
        sim.promptly("txn-31", "a get of keys apart from the dead client's", newer.get_all(&[b"c", b"p"])).await;
        sim.promptly("txn-31", "a scan of a range apart from the dead client's", newer.scan(b"c", Some(b"h"), 9)).await;
        Ok(struck)
    })
}

/// The victim resumes while a slow engine is writing whatever the visitor has decided about it. The victim's own
/// write then completes either before or after that one.
pub fn commit_races_with_rollback(test: &Graded) -> ExitCode {
    test.each_case(&pairs(&visits(), &[1, 40]), async |sim: &Sim, n, (visit, later_writes)| {
        let commit = sim.prepare_victim().await?.commit();
        let (struck, result) = sim.interrupt(n, Mishap(Normal, StallsUntilWrite), commit).await;
        sim.sleep(TTL + SECOND).await;
        sim.set_write_times(20 * MILLISECOND, later_writes * MILLISECOND);
        sim.visit(visit).await?;
        result.wait().await;
        Ok(struck)
    })
}

pub fn two_writers_and_a_reader(test: &Graded) -> ExitCode {
    let waits_locked = Ending::At(0, Trouble::AfterTimestamp(SLOW_MESSAGE));
    let endings = [Ending::Undisturbed, waits_locked, DIES_LOCKED, STALLS_COMMITTED];
    races::two_writers_and_a_reader(test, &[|_| Mishap(Lost, Dies), |time| Mishap(Normal, Stalls(time))], &endings)
}

pub fn a_resolver_dies_or_stalls(test: &Graded) -> ExitCode {
    let [dies, stalls] = [Mishap(Lost, Dies), Mishap(Normal, Stalls(TTL / 4))].map(Trouble::Message);
    races::interrupt_a_resolver(test, &[dies, stalls, Trouble::SlowWrite(50 * MILLISECOND)])
}

/// One command meets the locks of a largest transaction, among those of two others with different outcomes.
pub fn resolves_many_locks(test: &Graded) -> ExitCode {
    test.with_random_inputs(3).each_variant(&pairs(COMMANDS, FATAL_ENDINGS), async |sim: &Sim, (command, ending)| {
        let key = |number| sim.inputs.numbered_key(if number < 3 { b"a" } else { b"q" }, number);
        let keys = Vec::from_iter((0..MAX_WRITES + 4).map(key));
        sim.leave_locks(&[&keys[0], &keys[50]], DIES_LOCKED).await?;
        sim.leave_locks(&[&keys[1], &keys[51]], DIES_COMMITTED).await?;
        sim.leave_locks(&[&keys[2..50], &keys[52..]].concat(), ending).await?;
        sim.command(OTHER, command, &keys[5..]).await
    })
}

/// One key of a dead writer gets a long history, and a year passes, before anyone meets the other.
pub fn resolves_an_old_lock(test: &Graded) -> ExitCode {
    test.plain().each_variant(&pairs(FATAL_ENDINGS, CONTESTED), async |sim: &Sim, (ending, key)| {
        sim.leave_locks(CONTESTED, ending).await?;
        for _ in 0..300 {
            sim.overwrite(OTHER, &[key]).await?;
        }
        sim.sleep(SECOND).await;
        sim.state().clock_offset += YEAR;
        sim.restart_servers().await;
        Ok(())
    })
}

pub fn random_deaths_and_stalls(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        const MISHAPS: &[Mishap] = &[
            Mishap(Lost, Dies),
            Mishap(AllLost, Dies),
            Mishap(Normal, Stalls(TTL / 4)),
            Mishap(Normal, Stalls(TTL)),
            Mishap(Normal, StallsUntilWrite),
        ];
        let period = 100 * MILLISECOND;
        Workload { clients: 6, transactions: 40, keys: PLAIN_KEYS, period, mishaps: MISHAPS }.run(sim).await;
        sim.sleep(3 * TTL).await;
        sim.overwrite(1, PLAIN_KEYS).await
    })
}
