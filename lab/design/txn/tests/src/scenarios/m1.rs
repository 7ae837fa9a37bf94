//! Milestone 1, versions and snapshots. One operation runs at a time, and no two writers overlap.

use std::process::ExitCode;

use design_harness::{Broken, Checked, MILLISECOND};

use crate::client::Key;
use crate::inputs::{MAX_LENGTH, MAX_WRITES, YEAR};
use crate::size::WITHOUT_DEATHS;
use crate::workload::{Action, PLAIN_KEYS, SIMILAR_KEYS, pick};
use crate::{Graded, Sim};

/// Commits `rounds` transactions of random writes. A reader begins after each, and all read a year later.
async fn read_old_snapshots(sim: &Sim, keys: &[Key], rounds: usize, with_scans: bool) -> Checked {
    let mut rng = sim.rng("snapshots");
    let mut readers = vec![sim.begin(2).await];
    for _ in 0..rounds {
        let mut txn = sim.begin(1).await;
        for _ in 0..keys.len() / 2 {
            Action::draw_write(&mut rng, keys).perform(&mut txn).await;
        }
        // This reader starts between the writer's two timestamps.
        readers.push(sim.begin(2).await);
        txn.must_commit("it was the only writer").await?;
        readers.push(sim.begin(2).await);
    }
    sim.sleep(500 * MILLISECOND).await;
    sim.state().clock_offset += YEAR;
    for mut reader in readers {
        if with_scans {
            reader.scan_all().await;
        }
        for _ in 0..6 {
            let action = if with_scans { Action::draw_read(&mut rng, keys) } else { Action::Get(pick(&mut rng, keys)) };
            action.perform(&mut reader).await;
        }
        reader.commit().await;
    }
    Ok(())
}

pub fn reads_committed_writes(test: &Graded) -> ExitCode {
    test.plain().each_seed(async |sim: &Sim| {
        sim.read(1, &[b"a"]).await;
        sim.load(1, &[b"a"]).await?;
        sim.read(2, &[b"a", b"b"]).await;
        sim.load(1, &[b"a", b"h", b"p"]).await?;
        let mut txn = sim.begin(1).await;
        txn.delete(b"a");
        txn.delete(b"b");
        txn.write(b"h", Some("".into()));
        txn.must_commit("it was the only writer").await?;
        let mut abandoned = sim.begin(1).await;
        abandoned.put(b"p");
        drop(abandoned);
        sim.read(2, &[b"a", b"b", b"h", b"p"]).await;
        sim.load(1, &[b"a"]).await
    })
}

pub fn keeps_old_snapshots(test: &Graded) -> ExitCode {
    test.plain().each_seed(async |sim: &Sim| read_old_snapshots(sim, PLAIN_KEYS, 8, false).await)
}

pub fn scans_across_shards(test: &Graded) -> ExitCode {
    test.plain().each_seed(async |sim: &Sim| read_old_snapshots(sim, PLAIN_KEYS, 4, true).await)
}

pub fn keeps_similar_keys_apart(test: &Graded) -> ExitCode {
    test.plain().each_seed(async |sim: &Sim| read_old_snapshots(sim, SIMILAR_KEYS, 3, true).await)
}

pub fn handles_any_inputs(test: &Graded) -> ExitCode {
    let test = test.with_random_inputs(60);
    test.each_variant(&[()], async |sim: &Sim, ()| read_old_snapshots(sim, PLAIN_KEYS, 4, true).await)
}

pub fn handles_large_transactions_and_scans(test: &Graded) -> ExitCode {
    test.once(async |sim: &Sim| {
        // Every byte occurs in a key and as a value, and so does every length of a value.
        let mut keys = Vec::from_iter((0..1_100_u16).map(|number| [b"i", &number.to_be_bytes()[..]].concat()));
        keys.extend((0..=u8::MAX).map(|byte| vec![byte]));
        for (chunk, first) in keys.chunks(MAX_WRITES).zip((0..).step_by(MAX_WRITES)) {
            let mut txn = sim.begin(1).await;
            for (key, number) in chunk.iter().zip(first..) {
                txn.write(key, Some(vec![number as u8; if number <= MAX_LENGTH { number } else { 1 }].into()));
            }
            txn.must_commit("it was the only writer").await?;
        }
        for limit in [64, 100, 256, 257, 1_025] {
            sim.begin(2).await.scan(b"i", None, limit).await;
        }
        // A scan passes long runs of deletes: committed ones, and its transaction's own.
        for chunk in keys[..1_100].chunks(MAX_WRITES) {
            let mut txn = sim.begin(1).await;
            chunk.iter().for_each(|key| txn.delete(key));
            txn.scan(&keys[0], None, 2).await;
            txn.must_commit("it was the only writer").await?;
        }
        let mut txn = sim.begin(1).await;
        txn.scan(&keys[0], None, 1).await;
        txn.scan(b"", Some(b""), 1).await;
        for last in (0..=u8::MAX).rev().take(MAX_WRITES) {
            txn.put_padded(&[&[0xff; MAX_LENGTH - 1][..], &[last]].concat(), MAX_LENGTH);
        }
        txn.must_commit("it was the only writer").await
    })
}

pub fn reads_its_own_writes(test: &Graded) -> ExitCode {
    test.each_seed(async |sim: &Sim| {
        let mut rng = sim.rng("own writes");
        sim.load(1, &PLAIN_KEYS[..7]).await?;
        let mut txn = sim.begin(1).await;
        txn.delete(b"a");
        txn.scan(b"", None, 2).await;
        for _ in 0..12 {
            Action::draw_write(&mut rng, PLAIN_KEYS).perform(&mut txn).await;
            Action::draw_scan(&mut rng, PLAIN_KEYS).perform(&mut txn).await;
            txn.get(pick(&mut rng, PLAIN_KEYS)).await;
        }
        sim.read(2, PLAIN_KEYS).await;
        txn.must_commit("it was the only writer").await
    })
}

pub fn survives_a_restart(test: &Graded) -> ExitCode {
    test.with_sizes(WITHOUT_DEATHS).each_seed(async |sim: &Sim| {
        sim.load(1, PLAIN_KEYS).await?;
        let mut old = sim.begin(2).await;
        sim.load(1, &PLAIN_KEYS[2..7]).await?;
        sim.remove(1, &PLAIN_KEYS[5..8]).await?;
        sim.sleep(500 * MILLISECOND).await;
        sim.restart_servers().await;
        old.scan_all().await;
        old.get_all(PLAIN_KEYS).await;
        sim.load(1, &PLAIN_KEYS[..4]).await
    })
}

/// The run is long and does not depend on timing, so it is a single case.
pub fn long_histories_stay_cheap(test: &Graded) -> ExitCode {
    const LIMIT: u64 = 8 * 1024;
    test.once(async |sim: &Sim| {
        sim.load(1, &[b"c"]).await?;
        let (mut oldest, mut middle) = (sim.begin(2).await, None);
        for round in 0..600 {
            let mut txn = sim.begin(1).await;
            txn.put_padded(b"b", 100);
            txn.put_padded(format!("d{round}").as_bytes(), 100);
            txn.must_commit("it was the only writer").await?;
            if round == 300 {
                middle = Some(sim.begin(2).await);
            }
        }
        sim.sleep(500 * MILLISECOND).await;
        let moved = || {
            let costs = sim.state().costs;
            costs.bytes_read + costs.bytes_written
        };
        let check = |what: &str, before: u64| {
            let bytes = moved() - before;
            if bytes > LIMIT {
                let details = format!("{what} read and wrote {bytes} bytes of the engine");
                sim.state().tolerate("txn-18", Broken::resource("X-COST", details).at_node(1));
            }
            moved()
        };
        let before = moved();
        oldest.get(b"d0").await;
        let before = check("a get of a key that is not in the snapshot", before);
        let mut middle = middle.expect("the loop began it");
        middle.get(b"b").await;
        let before = check("a get of version 301 of 600", before);
        middle.scan(b"a", Some(b"e"), 3).await;
        let before = check("a scan of an old snapshot with limit 3", before);
        sim.begin(2).await.scan(b"a", None, 3).await;
        let before = check("a scan with limit 3, whose first key has 600 versions,", before);
        sim.load(1, &[b"b"]).await?;
        sim.sleep(500 * MILLISECOND).await;
        let before = check("a put of a key with 600 versions", before);
        let mut remover = sim.begin(1).await;
        remover.delete(b"b");
        remover.must_commit("it was the only writer").await?;
        sim.sleep(500 * MILLISECOND).await;
        check("a delete of a key with 600 versions", before);
        Ok(())
    })
}
