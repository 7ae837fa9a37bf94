//! Milestone 2, concurrent transactions. No message is lost, and no node fails.

use std::process::ExitCode;

use design_harness::{Checked, MILLISECOND};
use txn_interface::{CALL_TIMEOUT, join_all};

use crate::client::{Key, Txn};
use crate::inputs::MAX_WRITES;
use crate::interrupted::{KEYS, OTHER, VICTIM, pairs};
use crate::mishap::{Health, Mishap, Transit, Trouble};
use crate::workload::{PLAIN_KEYS, SIMILAR_KEYS, Workload, pick};
use crate::{Graded, Sim};

/// Slow, but not so slow that the call times out.
pub(crate) const SLOW_MESSAGE: Mishap = Mishap(Transit::Delayed(CALL_TIMEOUT.as_micros() as u64 * 3 / 5), Health::Runs);
const SLOW_STEPS: &[Trouble] = &[Trouble::Message(SLOW_MESSAGE), Trouble::SlowWrite(50 * MILLISECOND)];

/// A put, a delete, and a put that the transaction takes back.
const WRITES: &[fn(&mut Txn, &[u8])] = &[Txn::put, Txn::delete, |txn, key| {
    txn.put(key);
    txn.delete(key);
}];

pub fn first_committer_wins(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        let mut rng = sim.rng("rivals");
        sim.load(1, &PLAIN_KEYS[..6]).await?;
        for round in 0..4 {
            let mut rivals = vec![sim.begin(1).await, sim.begin(2).await];
            let (mut winner, mut loser) = (rivals.remove(round % 2), rivals.remove(0));
            let contested = pick(&mut rng, PLAIN_KEYS);
            winner.put(contested);
            if round >= 2 {
                winner.delete(contested);
            }
            PLAIN_KEYS.iter().for_each(|key| loser.put(key));
            winner.must_commit("it was the first to call commit").await?;
            // The audit fails the test if the loser commits too.
            loser.commit().await;
            sim.promptly("txn-23", "reading the keys of an aborted transaction", sim.read(3, PLAIN_KEYS)).await;
            sim.promptly("txn-23", "writing the keys of an aborted transaction", sim.load(3, PLAIN_KEYS)).await?;
        }
        Ok(())
    })
}

/// The second loser finds what the first has left above the winner's version. The third is as large as allowed.
pub fn every_write_conflicts(test: &Graded) -> ExitCode {
    let variants = pairs(&pairs(&[0, 1, 2, 3], WRITES), &pairs(&[false, true], &[false, true]));
    test.with_random_inputs(4).each_variant(&variants, async |sim: &Sim, ((winning, losing), (exists, restarts))| {
        sim.load(1, &[if exists { b"i" } else { b"a" }]).await?;
        let (mut winner, mut losers) = (sim.begin(1).await, join_all((2..5).map(|client| sim.begin(client))).await);
        let unchanged = winner.get(b"i").await;
        match WRITES.get(winning) {
            Some(write) => write(&mut winner, b"i"),
            None => winner.write(b"i", unchanged),
        }
        winner.must_commit("it was the first to call commit").await?;
        let near = if exists { b"h" } else { b"a" };
        let others = Vec::from_iter((1..MAX_WRITES).map(|number| sim.inputs.numbered_key(near, number)));
        if restarts {
            sim.sleep(500 * MILLISECOND).await;
            sim.restart_servers().await;
        } else {
            others.iter().for_each(|key| losers[2].put(key));
        }
        for mut loser in losers {
            loser.get(b"i").await;
            losing(&mut loser, b"i");
            loser.commit().await;
        }
        if restarts {
            return Ok(());
        }
        let keys = Vec::from_iter(others.iter().rev().step_by(12));
        sim.promptly("txn-23", "reading nine keys of an aborted transaction", sim.read(1, &keys)).await;
        Ok(())
    })
}

/// Each transaction reads what the others write, so this is write skew, which snapshot isolation allows.
pub fn disjoint_writers_commit(test: &Graded) -> ExitCode {
    test.plain().each_seed(async |sim: &Sim| {
        let mut keys = SIMILAR_KEYS.to_vec();
        for round in 0..2 {
            sim.rng(&format!("round {round}")).shuffle(&mut keys);
            let writers = keys.chunks(4).zip(1..).map(async |(own, client)| {
                let mut txn = sim.begin(client).await;
                txn.scan_all().await;
                own.iter().for_each(|key| txn.put(key));
                txn.must_commit("no concurrent transaction wrote one of its keys").await
            });
            join_all(writers).await.into_iter().collect::<Checked>()?;
        }
        Ok(())
    })
}

/// The requests of all rivals arrive while the first one's write is in progress. In the last rounds that write is so
/// slow that a whole commit fits into it.
pub fn simultaneous_commits_lose_no_update(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        const WRITE_SETS: [&[Key]; 4] = [&[b"b"], &[b"a", b"b"], &[b"b", b"c"], &[b"b", b"q"]];
        let mut rng = sim.rng("rivals");
        for first_write in [1, 1, 50, 50] {
            sim.sleep(200 * MILLISECOND).await;
            let mut rivals = Vec::new();
            for client in 1..=3 {
                let mut txn = sim.begin(client).await;
                txn.get(b"b").await;
                let keys = pick(&mut rng, &WRITE_SETS);
                keys.iter().for_each(|key| txn.put(key));
                if keys.len() > 1 && rng.chance(500) {
                    txn.delete(b"b");
                }
                rivals.push(txn.commit());
            }
            sim.set_write_times(first_write * MILLISECOND, MILLISECOND);
            join_all(rivals).await;
        }
        sim.load(1, &[b"a", b"b", b"c", b"q"]).await
    })
}

pub fn readers_see_a_commit_whole(test: &Graded) -> ExitCode {
    test.each_case(SLOW_STEPS, async |sim: &Sim, n, trouble| {
        let commit = sim.prepare_victim().await?.must_commit("only readers ran beside it");
        let (struck, result) = sim.interrupt_client(VICTIM, n, trouble, commit).await;
        let mut reader = sim.begin(OTHER).await;
        sim.read_each_key().await;
        result.wait().await.expect("the victim lives")?;
        reader.get_all(KEYS).await;
        Ok(struck)
    })
}

/// An older or a younger rival puts or deletes one key at each step of a commit.
pub fn writers_race_with_a_slow_commit(test: &Graded) -> ExitCode {
    let variants = pairs(&pairs(SLOW_STEPS, &[false, true]), &pairs(&WRITES[..2], KEYS));
    test.each_case(&variants, async |sim: &Sim, n, ((trouble, is_older), (write, key))| {
        sim.load(OTHER, &KEYS[..4]).await?;
        let older = sim.begin(OTHER).await;
        let mut victim = sim.begin_writer(VICTIM, KEYS).await;
        victim.delete(b"i");
        victim.put(b"b");
        let (struck, result) = sim.interrupt_client(VICTIM, n, trouble, victim.commit()).await;
        let has_rival = is_older || !result.is_filled();
        let mut rival = if is_older { older } else { sim.begin(OTHER).await };
        write(&mut rival, key);
        rival.put(b"r");
        if has_rival {
            rival.commit().await;
        } else {
            rival.must_commit("it began after the other writer had returned").await?;
        }
        result.wait().await;
        Ok(struck)
    })
}

pub fn contending_writers_all_finish(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        const WRITE_SETS: [&[Key]; 4] = [&[b"a", b"h"], &[b"h", b"p"], &[b"p", b"a"], &[b"p", b"h", b"a"]];
        let writers = WRITE_SETS.iter().zip(1..).map(async |(keys, client)| {
            sim.overwrite(client, keys).await?;
            sim.overwrite(client, keys).await
        });
        join_all(writers).await.into_iter().collect()
    })
}

pub fn random_transactions(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        let keys = pick(&mut sim.rng("keys"), &[PLAIN_KEYS, SIMILAR_KEYS]);
        Workload { clients: 5, transactions: 20, keys, period: 5 * MILLISECOND, mishaps: &[] }.run(sim).await;
        Ok(())
    })
}
