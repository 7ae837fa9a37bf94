//! Races of three transactions: one that is interrupted, one that resolves its locks, and another writer of its keys.

use std::process::ExitCode;

use design_harness::{Checked, MILLISECOND, SECOND, World};
use txn_interface::{Outcome, join_all};

use crate::client::{Key, Txn};
use crate::executor::Slot;
use crate::inputs::Inputs;
use crate::interrupted::{OTHER, VICTIM, pairs};
use crate::mishap::Health::{Dies, Stalls};
use crate::mishap::Transit::{AllLost, Lost, Normal};
use crate::mishap::Trouble::{AfterTimestamp, Message};
use crate::mishap::{Mishap, TTL, Trouble};
use crate::sim::ClientId;
use crate::{Graded, Sim, Solution};

pub const DEAD_WRITER: ClientId = 4;
const SECOND_WRITER: ClientId = 5;

/// The first writer's keys. They leave the first shard free for the primary of another writer.
pub const CONTESTED: &[Key] = &[b"q", b"h"];

/// How a commit goes.
#[derive(Clone, Copy)]
pub enum Ending {
    Undisturbed,
    /// It also writes `b`, which another transaction commits first.
    Conflicts,
    At(u64, Trouble),
}

// The names fit Percolator, which takes its timestamp when all keys are locked, and then commits the primary.
pub const DIES_LOCKING: Ending = Ending::At(0, Message(Mishap(Lost, Dies)));
pub const DIES_LOCKED: Ending = Ending::At(0, AfterTimestamp(Mishap(AllLost, Dies)));
pub const DIES_COMMITTED: Ending = Ending::At(1, AfterTimestamp(Mishap(AllLost, Dies)));
pub const STALLS_COMMITTED: Ending = Ending::At(1, AfterTimestamp(Mishap(Normal, Stalls(TTL / 2))));
pub const FATAL_ENDINGS: &[Ending] = &[DIES_LOCKING, DIES_LOCKED, DIES_COMMITTED];

/// Counts the timestamps that an undisturbed commit takes before its commit timestamp, on a cluster of its own.
pub fn count_spare_timestamps(solution: Solution) -> usize {
    let count = Sim::run(&mut World::new(0, 0, None), solution, Inputs::plain(), async |sim: &Sim| {
        sim.state().audits = false;
        let txn = sim.begin_writer(VICTIM, CONTESTED).await;
        let (start_ts, outcome) = (txn.start_ts, txn.commit().await);
        Ok(sim.state().record(start_ts).timestamps.iter().position(|&ts| outcome == Outcome::Committed(ts)))
    });
    // A failure is left for the test's own runs to report, because they have a trace.
    count.ok().flatten().unwrap_or(0)
}

#[derive(Clone, Copy)]
pub enum Command {
    Get,
    Scan,
    Put,
    Delete,
}

pub const COMMANDS: &[Command] = &[Command::Get, Command::Scan, Command::Put, Command::Delete];

impl Sim {
    /// Runs the command on the keys until it succeeds.
    pub(crate) async fn command(&self, client: ClientId, command: Command, keys: &[impl AsRef<[u8]>]) -> Checked {
        match command {
            Command::Get => self.read(client, keys).await,
            Command::Scan => self.begin(client).await.scan_all().await,
            Command::Put => self.overwrite(client, keys).await?,
            Command::Delete => self.remove(client, keys).await?,
        }
        Ok(())
    }

    /// Starts a commit, and returns shortly after it has ended or met its trouble.
    pub(crate) async fn start_commit(&self, mut txn: Txn, ending: Ending) -> Checked<Slot<Option<Outcome>>> {
        if matches!(ending, Ending::Conflicts) {
            txn.put(b"b");
            self.overwrite(OTHER, &[b"b"]).await?;
        }
        let never = (u64::MAX, Message(Mishap(Lost, Dies)));
        let (n, trouble) = if let Ending::At(n, trouble) = ending { (n, trouble) } else { never };
        let client = self.state().record(txn.start_ts).client;
        Ok(self.interrupt_client(client, n, trouble, txn.commit()).await.1)
    }

    /// Lets a writer of the keys die, and waits until its TTL has passed.
    pub(crate) async fn leave_locks(&self, keys: &[impl AsRef<[u8]>], ending: Ending) -> Checked {
        self.start_commit(self.begin_writer(DEAD_WRITER, keys).await, ending).await?.wait().await;
        self.sleep(TTL).await;
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Expire,
    Read,
    Write,
}

/// Interrupts a commit at each message. A reader and a second writer then act in each order, and the first writer or
/// its message returns after them: `mishaps` get the time until then.
pub fn two_writers_and_a_reader(test: &Graded, mishaps: &[fn(u64) -> Mishap], endings: &[Ending]) -> ExitCode {
    use Step::{Expire, Read, Write};
    const ORDERS: &[&[Step]] = &[
        &[Write, Expire, Read],
        &[Expire, Write],
        &[Expire, Write, Read],
        &[Expire, Read, Write],
        &[Expire, Read, Write, Expire, Read],
    ];
    const WRITE_SETS: &[&[Key]] = &[&[b"h"], &[b"c", b"h"], &[b"c", b"q"]];
    let variants = pairs(&pairs(mishaps, ORDERS), &pairs(endings, WRITE_SETS));
    test.each_case(&variants, async |sim: &Sim, n, ((mishap, order), (ending, keys))| {
        // The second writer is older than the first in half of the runs with random inputs.
        let mut second = if sim.varies(500) { Some(sim.begin_writer(SECOND_WRITER, keys).await) } else { None };
        let absence = order.iter().filter(|step| **step == Expire).count() as u64 * TTL + SECOND / 2;
        let commit = sim.begin_writer(VICTIM, CONTESTED).await.commit();
        let (struck, first) = sim.interrupt(n, mishap(absence), commit).await;
        let (mut writers, mut readers) = (vec![first], Vec::new());
        for step in order {
            match step {
                Expire => sim.sleep(TTL).await,
                Read => {
                    for key in CONTESTED {
                        readers.push(sim.background(async move |sim| sim.read(OTHER, &[key]).await));
                        sim.sleep(20 * MILLISECOND).await;
                    }
                }
                Write => {
                    let txn = match second.take() {
                        Some(older) => older,
                        None => sim.begin_writer(SECOND_WRITER, keys).await,
                    };
                    writers.push(sim.start_commit(txn, ending).await?);
                }
            }
        }
        sim.sleep(TTL).await;
        join_all(writers.iter().map(Slot::wait)).await;
        join_all(readers.iter().map(Slot::wait)).await;
        Ok(struck)
    })
}

/// Each command meets a dead writer's locks, and has trouble at each step. Meanwhile another writer locks the keys.
pub fn interrupt_a_resolver(test: &Graded, troubles: &[Trouble]) -> ExitCode {
    let variants = pairs(troubles, &pairs(COMMANDS, FATAL_ENDINGS));
    test.each_case(&variants, async |sim: &Sim, n, (trouble, (command, ending))| {
        sim.load(OTHER, &[b"h"]).await?;
        sim.leave_locks(CONTESTED, ending).await?;
        let own = sim.clone();
        let resolve = async move { own.command(VICTIM, command, CONTESTED).await };
        let (struck, resolver) = sim.interrupt_client(VICTIM, n, trouble, resolve).await;
        let second = sim.begin_writer(SECOND_WRITER, &[b"c", b"h", b"q"]).await;
        sim.start_commit(second, STALLS_COMMITTED).await?.wait().await;
        resolver.wait().await.transpose()?;
        sim.sleep(TTL).await;
        // A read need not write.
        Ok(struck || n == 0)
    })
}
