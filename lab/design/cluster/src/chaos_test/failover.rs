//! Requires a failover. The faults under load are so short that a cluster could pass by waiting for its old leader.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use store_interface::{Command, Reply};
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::cluster::{self, Cluster};
use crate::member::Member;

/// As long as a register may be unavailable.
const LIMIT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Kills the leader of a cluster with one region, and restarts it only after a write has succeeded under another one.
/// Returns the evidence.
pub async fn check(cluster: &Cluster) -> Result<String> {
    let client = Client::new(&cluster.manifest);
    let advice = format!("The logs are in {}. Run `make test-design-stack`", cluster.directory.0.display());
    let old = write(&client, "before", None).await;
    let old = old.with_context(|| format!("no write has succeeded in {LIMIT:?}, without any fault. {advice}"))?;
    cluster::kill(&cluster.directory, &[old])?;
    let killed = Instant::now();
    let new = write(&client, "after", Some(old)).await.with_context(|| {
        format!("no failover: no write has succeeded in the {LIMIT:?} since the leader, {old}, was killed. {advice}")
    })?;
    let seconds = killed.elapsed().as_secs_f64();
    let found = client.session().await?.execute(Command::Get { key: "before".into() }).await?;
    ensure!(found == Reply::Value(Some("before".into())), "{new} has lost a write that {old} acknowledged. {advice}");
    cluster.start(&[old]).await?;
    Ok(format!("a write succeeded under {new} after {seconds:.1} s, while the old leader, {old}, was down"))
}

/// Repeats a write until it succeeds and a leader other than `old` has reported. Returns that leader.
async fn write(client: &Client, key: &'static str, old: Option<Member>) -> Option<Member> {
    let attempt = async || {
        let mut session = client.session().await.ok()?;
        session.execute(Command::Put { key: key.into(), value: key.into() }).await.ok()?;
        session.status().await.ok()?.regions.first()?.leader.map(Member).filter(|leader| Some(*leader) != old)
    };
    let repeat = async {
        loop {
            match attempt().await {
                Some(leader) => return leader,
                None => sleep(RETRY_PAUSE).await,
            }
        }
    };
    timeout(LIMIT, repeat).await.ok()
}
