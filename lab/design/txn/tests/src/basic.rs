//! The basic runs, which tell whether a milestone exists. They have no audit: every subtlety is left to the tests.

use design_harness::{Broken, Checked, SECOND};
use txn_interface::{Outcome, join_all};

use crate::Sim;
use crate::mishap::{Health, Mishap, Transit, Trouble};
use crate::races::{CONTESTED, DIES_COMMITTED, DIES_LOCKED};

pub async fn run(sim: &Sim, milestone: &str) -> Checked {
    sim.state().audits = false;
    match milestone {
        "m1" => keeps_versions(sim).await,
        "m2" => detects_conflicts(sim).await,
        "m3" => outlives_a_writer(sim).await,
        "m4" => retries(sim).await,
        _ => collects(sim).await,
    }
}

fn require(holds: bool, id: &'static str, otherwise: &str) -> Checked {
    if holds { Ok(()) } else { Err(Broken::contract(id, otherwise)) }
}

async fn keeps_versions(sim: &Sim) -> Checked {
    sim.load(1, &[b"a", b"i"]).await?;
    sim.sleep(SECOND).await;
    let mut old = sim.begin(2).await;
    sim.load(1, &[b"a"]).await?;
    old.get_all(&[b"a", b"i"]).await;
    sim.begin(2).await.scan(b"a", Some(b"c"), 1).await;
    sim.state().check_reads()
}

/// Either a check of versions or a lock is enough.
async fn detects_conflicts(sim: &Sim) -> Checked {
    let older = sim.begin_writer(1, &[b"a"]).await;
    sim.load(2, &[b"a"]).await?;
    let commits = |outcome: &Outcome| matches!(outcome, Outcome::Committed(_));
    if !commits(&older.commit().await) {
        return Ok(());
    }
    let rivals = [sim.begin_writer(1, &[b"b"]).await.commit(), sim.begin_writer(2, &[b"b"]).await.commit()];
    require(!join_all(rivals).await.iter().all(commits), "T-FIRST-WINS", "concurrent writers of one key all committed")
}

/// Either rolling a dead writer back or completing its commit is enough.
async fn outlives_a_writer(sim: &Sim) -> Checked {
    sim.leave_locks(CONTESTED, DIES_LOCKED).await?;
    // A commit of one phase blocks no one either, but it has left nothing to roll back.
    let has_locks = sim.engine_size() > 0;
    sim.read(2, CONTESTED).await;
    if !has_locks || sim.overwrite(2, CONTESTED).await.is_err() {
        sim.leave_locks(&[b"r", b"i"], DIES_COMMITTED).await?;
        let mut reader = sim.begin(2).await;
        let is_whole = reader.get(b"r").await.is_some() == reader.get(b"i").await.is_some();
        require(is_whole, "T-WHOLE", "only one of a dead client's two writes is visible")?;
    }
    is_usable(sim).await
}

async fn retries(sim: &Sim) -> Checked {
    const LOSS: Mishap = Mishap(Transit::Lost, Health::Runs);
    outlives_a_writer(sim).await?;
    detects_conflicts(sim).await?;
    sim.aim(3, 0, Trouble::Message(LOSS));
    let outcome = sim.begin_writer(3, &[b"d"]).await.commit().await;
    if matches!(outcome, Outcome::Committed(_)) && sim.begin(2).await.get(b"d").await.is_some() {
        return Ok(());
    }
    // A commit that gives up at a timeout is harmless, as long as it does not take that for an abort.
    sim.aim(5, 1, Trouble::AfterTimestamp(LOSS));
    let outcome = sim.begin_writer(5, &[b"e"]).await.commit().await;
    require(outcome != Outcome::Aborted, "X-COMMITS", "a commit overcame neither a lost request nor a lost response")?;
    sim.aim(6, 0, Trouble::Message(LOSS));
    let has_retried = sim.begin(6).await.get(b"a").await.is_some();
    require(has_retried, "X-COMMITS", "neither a commit nor a get overcame the loss of its first request")
}

async fn collects(sim: &Sim) -> Checked {
    for _ in 0..10 {
        let mut txn = sim.begin(1).await;
        txn.put_padded(b"a", 100);
        txn.must_commit("it was the only writer").await?;
    }
    sim.sleep(SECOND).await;
    let before = sim.engine_size();
    sim.collect_up_to_now().await;
    sim.sleep(SECOND).await;
    require(sim.engine_size() < before, "X-SPACE", "a collection freed none of nine old versions")?;
    is_usable(sim).await
}

async fn is_usable(sim: &Sim) -> Checked {
    sim.load(1, &[b"c"]).await?;
    require(sim.begin(2).await.get(b"c").await.is_some(), "T-SNAPSHOT", "a get did not find a committed key")
}
