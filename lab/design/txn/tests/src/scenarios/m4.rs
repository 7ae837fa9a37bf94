//! Milestone 4, an unreliable network and servers that crash.

use std::process::ExitCode;

use design_harness::efficiency::Figure;
use design_harness::{Checked, MILLISECOND, SECOND};
use txn_interface::join_all;

use crate::inputs::MAX_WRITES;
use crate::interrupted::{KEYS, OTHER, VICTIM, pairs, visits};
use crate::mishap::Health::{Dies, Runs, Stalls, StallsUntilWrite};
use crate::mishap::Transit::{AllLost, Delayed, LinkLost, Lost, Normal, Repeated, ShardCrashes};
use crate::mishap::{Crash, Mishap, TTL, Trouble};
use crate::races::{self, CONTESTED, Command, DIES_COMMITTED, DIES_LOCKED, Ending, FATAL_ENDINGS, STALLS_COMMITTED};
use crate::size::{Size, WITHOUT_DEATHS};
use crate::workload::{PLAIN_KEYS, SIMILAR_KEYS, Workload, pick};
use crate::{Graded, Sim};

pub const ALL_MISHAPS: &[Mishap] = &[
    Mishap(Lost, Dies),
    Mishap(AllLost, Dies),
    Mishap(Lost, Stalls(TTL + SECOND)),
    Mishap(Normal, StallsUntilWrite),
    Mishap(Delayed(400 * MILLISECOND), Runs),
    Mishap(Repeated(400 * MILLISECOND), Runs),
];

/// The faults that an operation must overcome if it suffers only one.
pub(crate) const SINGLE_FAULTS: &[Trouble] = &[
    Trouble::Message(Mishap(Lost, Runs)),
    Trouble::Message(Mishap(Delayed(SECOND), Runs)),
    Trouble::Message(Mishap(Repeated(0), Runs)),
    Trouble::Message(Mishap(ShardCrashes, Runs)),
    Trouble::Crash(Crash::BeforeWrite),
    Trouble::Crash(Crash::AfterWrite),
];

pub fn one_bad_message_aborts_nothing(test: &Graded) -> ExitCode {
    let transits = [Lost, Delayed(SECOND), Repeated(0), Repeated(5 * MILLISECOND), Repeated(SECOND), ShardCrashes];
    let test = test.with_faults(transits.len());
    test.each_case(&pairs(&transits, &[false, true]), async |sim: &Sim, n, (transit, with_readers)| {
        let commit =
            sim.prepare_victim().await?.must_commit_by("txn-33", "only one message went wrong, and it had no rival");
        let (struck, result) = sim.interrupt(n, Mishap(transit, Runs), commit).await;
        if with_readers {
            sim.read_each_key().await;
        }
        result.wait().await.expect("the victim lives")?;
        let next = sim.begin_writer(OTHER, KEYS).await;
        next.must_commit_by("txn-33", "only one message went wrong, and the writer before it had returned").await?;
        sim.sleep(2 * SECOND).await;
        Ok(struck)
    })
}

/// A request arrives, or is retried, after another client has given the victim up. Or copies of all requests of a dead
/// victim arrive, before and after the visit.
pub fn late_requests_revive_nothing(test: &Graded) -> ExitCode {
    let late = TTL + 3 * SECOND / 2;
    let mishaps = [Mishap(Lost, Stalls(2 * TTL)), Mishap(Delayed(late), Stalls(2 * TTL)), Mishap(Delayed(late), Dies)];
    let variants = [pairs(&mishaps, &visits()), pairs(&[Mishap(AllLost, Dies)], &visits()[..6])].concat();
    test.each_case(&variants, async |sim: &Sim, n, (mishap, visit)| {
        let repeat = async || {
            if mishap.0 == AllLost {
                sim.repeat_requests(VICTIM).await;
            }
        };
        let (struck, result) = sim.interrupt(n, mishap, sim.prepare_victim().await?.commit()).await;
        repeat().await;
        sim.visit(visit).await?;
        result.wait().await;
        repeat().await;
        sim.read(OTHER, KEYS).await;
        Ok(struck)
    })
}

/// A copy of one of the victim's requests arrives while a later transaction is committing the same keys.
pub fn late_requests_spare_other_transactions(test: &Graded) -> ExitCode {
    let variants = pairs(&[false, true], &[0, 1, 3, 5, 7]);
    test.each_case(&variants, async |sim: &Sim, n, (victim_aborts, position)| {
        let txn = sim.prepare_victim().await?;
        if victim_aborts {
            sim.load(OTHER, &[b"h"]).await?;
        }
        let (struck, result) = sim.interrupt(n, Mishap(Repeated(SECOND), Runs), txn.commit()).await;
        result.wait().await;
        sim.sleep(400 * MILLISECOND).await;
        let later = sim.begin_writer(OTHER, KEYS).await;
        sim.aim(OTHER, position, Trouble::Message(Mishap(Normal, Stalls(TTL / 2))));
        sim.on_client(OTHER, async move |_| later.commit().await).wait().await;
        sim.disarm(OTHER);
        sim.sleep(TTL).await;
        Ok(struck)
    })
}

pub fn a_rollback_is_final(test: &Graded) -> ExitCode {
    let stalls_locked = Ending::At(0, Trouble::AfterTimestamp(Mishap(Lost, Stalls(TTL / 2))));
    let endings = [Ending::Undisturbed, Ending::Conflicts, stalls_locked, DIES_LOCKED, STALLS_COMMITTED];
    races::two_writers_and_a_reader(test, &[|time| Mishap(Delayed(time), Stalls(time))], &endings)
}

pub fn a_resolver_survives_any_one_fault(test: &Graded) -> ExitCode {
    races::interrupt_a_resolver(&test.with_faults(SINGLE_FAULTS.len()), SINGLE_FAULTS)
}

/// The commit has to roll back after a conflict, or to resolve a dead writer's locks first.
pub fn a_hindered_commit_is_honest(test: &Graded) -> ExitCode {
    let mishaps = [Mishap(AllLost, Runs), Mishap(LinkLost, Runs), Mishap(Lost, Dies)];
    let troubles = [SINGLE_FAULTS, &mishaps.map(Trouble::Message)].concat();
    let variants = pairs(&troubles, &[None, Some(DIES_LOCKED), Some(DIES_COMMITTED)]);
    test.each_case(&variants, async |sim: &Sim, n, (trouble, dead_writer)| {
        if let Some(ending) = dead_writer {
            sim.leave_locks(CONTESTED, ending).await?;
        }
        let txn = sim.begin_writer(VICTIM, &[b"a", b"q"]).await;
        if dead_writer.is_none() {
            sim.load(OTHER, &[if sim.varies(500) { b"a" } else { b"q" }]).await?;
        }
        let (struck, result) = sim.interrupt_client(VICTIM, n, trouble, txn.commit()).await;
        result.wait().await;
        sim.sleep(TTL).await;
        // A commit that aborts need not write.
        Ok(struck || n == 0)
    })
}

/// All servers restart before and after the visit, while the victim stalls.
pub fn locks_and_outcomes_survive_restarts(test: &Graded) -> ExitCode {
    test.each_case(&visits(), async |sim: &Sim, n, visit| {
        let commit = sim.prepare_victim().await?.commit();
        let (struck, result) = sim.interrupt(n, Mishap(Lost, Stalls(2 * TTL)), commit).await;
        sim.restart_servers().await;
        sim.visit(visit).await?;
        sim.restart_servers().await;
        result.wait().await;
        Ok(struck)
    })
}

pub fn a_large_commit_is_atomic(test: &Graded) -> ExitCode {
    let stalls = Mishap(Lost, Stalls(2 * TTL));
    let troubles = [Trouble::Message(stalls), Trouble::Crash(Crash::AfterWrite), Trouble::AfterTimestamp(stalls)];
    test.with_random_inputs(1).with_sizes(&[Size::Long]).each_case(&troubles, async |sim: &Sim, n, trouble| {
        let keys = Vec::from_iter((0..MAX_WRITES).map(|number| sim.inputs.numbered_key(CONTESTED[number % 2], number)));
        // The steps grow, because a design may send a request for each key. The last series hits its commit point.
        let position = if sim.inputs.size == Size::Small { n + n.saturating_sub(12).pow(3) } else { n };
        let commit = sim.begin_writer(VICTIM, &keys).await.commit();
        let (struck, result) = sim.interrupt_client(VICTIM, position, trouble, commit).await;
        sim.sleep(TTL).await;
        sim.read(OTHER, &keys[MAX_WRITES - 2..]).await;
        result.wait().await;
        // This commit may take fewer timestamps than the one that was counted.
        Ok(struck || n == 0 && matches!(trouble, Trouble::AfterTimestamp(_)))
    })
}

/// The shard that is down has either the key, or the other key of the dead writer that has locked it.
pub fn outlasts_a_long_outage(test: &Graded) -> ExitCode {
    test.plain().each_variant(&pairs(FATAL_ENDINGS, &[2, 3]), async |sim: &Sim, (ending, shard)| {
        sim.load(1, PLAIN_KEYS).await?;
        sim.leave_locks(CONTESTED, ending).await?;
        sim.start_outage(shard);
        let commands = pairs(&[Command::Get, Command::Scan, Command::Put], CONTESTED);
        let clients = commands.into_iter().map(async |(command, key)| match command {
            Command::Get => sim.read(1, &[key]).await,
            Command::Scan => sim.begin(2).await.scan(key, None, 2).await,
            _ => drop(sim.begin_writer(3, &[key]).await.commit().await),
        });
        join_all(clients).await;
        Ok(())
    })
}

pub fn a_cut_off_client_is_honest(test: &Graded) -> ExitCode {
    let visits = Vec::from_iter([None].into_iter().chain(visits().into_iter().step_by(3).map(Some)));
    test.with_random_inputs(4).each_case(&pairs(&[AllLost, LinkLost], &visits), async |sim: &Sim, n, (loss, visit)| {
        let (struck, result) = sim.interrupt(n, Mishap(loss, Runs), sim.prepare_victim().await?.commit()).await;
        if let Some(visit) = visit {
            sim.visit(visit).await?;
        }
        result.wait().await;
        Ok(struck)
    })
}

pub fn survives_a_crash_at_every_write(test: &Graded) -> ExitCode {
    let variants = pairs(&[Crash::BeforeWrite, Crash::AfterWrite], &[false, true]);
    test.with_faults(2).each_case(&variants, async |sim: &Sim, n, (crash, with_readers)| {
        let txn = sim.prepare_victim().await?;
        sim.aim(VICTIM, n, Trouble::Crash(crash));
        let commit = txn.must_commit_by("txn-33", "one server was down for only 100 ms, and it had no rival");
        let result = sim.on_client(VICTIM, async move |_| commit.await);
        if with_readers {
            sim.sleep(150 * MILLISECOND).await;
            sim.read_each_key().await;
        }
        result.wait().await.expect("the victim lives")?;
        sim.sleep(SECOND).await;
        Ok(sim.disarm(VICTIM))
    })
}

pub fn needs_only_the_shards_of_its_keys(test: &Graded) -> ExitCode {
    test.plain().with_sizes(WITHOUT_DEATHS).each_seed(async |sim: &Sim| {
        sim.load(1, PLAIN_KEYS).await?;
        for (keys, (up, range)) in PLAIN_KEYS.chunks(3).zip(sim.inputs.ranges.iter()) {
            sim.sleep(SECOND).await;
            sim.inputs.ranges.iter().filter(|(shard, _)| shard != up).for_each(|&(shard, _)| sim.crash(shard));
            let mut txn = sim.begin(1).await;
            txn.get_all(keys).await;
            txn.scan(&range.start, range.end.as_deref(), 10).await;
            keys.iter().for_each(|key| txn.put(key));
            txn.delete(keys[1]);
            txn.must_commit_by("txn-38", &format!("all its keys are in {range:?}, and shard {up} was up")).await?;
            sim.heal();
        }
        Ok(())
    })
}

pub fn random_faults(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        let keys = pick(&mut sim.rng("keys"), &[PLAIN_KEYS, SIMILAR_KEYS]);
        let end = sim.now() + 20 * SECOND;
        sim.start_random_faults(20 * SECOND);
        let period = 200 * MILLISECOND;
        Workload { clients: 6, transactions: 40, keys, period, mishaps: ALL_MISHAPS }.run(sim).await;
        sim.sleep(end.saturating_sub(sim.now()) + 3 * TTL).await;
        sim.overwrite(1, keys).await
    })
}

pub fn efficiency(test: &Graded) -> ExitCode {
    const CLIENTS: u64 = 4;
    const TRANSACTIONS: u64 = 50;
    test.efficiency(async |sim: &Sim| {
        let clients = (1..=CLIENTS).map(async |client| {
            let (mut rng, mut keys, mut busy) = (sim.rng(&format!("client {client}")), PLAIN_KEYS.to_vec(), 0);
            for _ in 0..TRANSACTIONS {
                rng.shuffle(&mut keys);
                let own: Vec<_> = keys[..3].iter().map(|key| [key, client.to_string().as_bytes()].concat()).collect();
                let since = sim.now();
                let mut txn = sim.begin(client).await;
                txn.get(&own[0]).await;
                txn.get(&own[1]).await;
                own.iter().for_each(|key| txn.put_padded(key, 100));
                txn.must_commit("no other client writes its keys").await?;
                busy += sim.now() - since;
                sim.sleep(20 * MILLISECOND).await;
            }
            Ok(busy)
        });
        let busy = join_all(clients).await.into_iter().sum::<Checked<u64>>()?;
        let costs = sim.state().costs;
        let figure =
            |what, total: f64, reference| Figure { what, measured: total / (CLIENTS * TRANSACTIONS) as f64, reference };
        Ok(vec![
            figure("requests per transaction", costs.requests as f64, 6.65),
            figure("engine writes (syncs) per transaction", costs.writes as f64, 4.65),
            figure("bytes written per transaction", costs.bytes_written as f64, 753.0),
            figure("milliseconds from begin to committed", busy as f64 / MILLISECOND as f64, 6.14),
        ])
    })
}
