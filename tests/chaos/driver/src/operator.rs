//! What an operator does about a fault. Invariant: every step is one that the manual describes.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use chaos::diagnosis::Problem;
use serde_json::Value;
use test_cluster::{Member, TIMEOUT, rpc, status};
use tokio::time::{Instant, sleep, timeout_at};

use crate::Result;
use crate::testbed::Testbed;

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// A disk that has been slow repeatedly is reported for up to ten more minutes.
const PROBATION_TIMEOUT: Duration = Duration::from_secs(660);

/// The problems that `tinykv-ctl health` lists. A member is "store ID", or the name of a scheduler.
pub async fn problems(testbed: &Testbed) -> Result<Vec<Problem>> {
    let output = testbed.tools.ctl(&["--json", "health"]).await.unwrap_or_else(|output| output.to_string());
    let list = serde_json::Deserializer::from_str(&output).into_iter::<Vec<Value>>().next().and_then(Result::ok);
    let list = list.ok_or_else(|| format!("`health` printed no list: {output}"))?;
    let parse = |problem: &Value| {
        let (kind, subject) = (problem["kind"].as_str().ok_or("a problem without a kind")?, &problem["subject"]);
        let store = subject["store"].as_u64().map(|id| format!("store {id}"));
        Ok(Problem::new(kind, store.as_deref().or(subject["scheduler"].as_str()).unwrap_or_default()))
    };
    list.iter().map(parse).collect()
}

/// Restarts stopped members, and waits until the cluster can survive the next fault.
pub async fn wait_until_healthy(testbed: &mut Testbed) -> Result<()> {
    wait_for_health(testbed, RECOVERY_TIMEOUT, &["slow-disk"]).await?;
    wait_for_health(testbed, PROBATION_TIMEOUT, &[]).await
}

async fn wait_for_health(testbed: &mut Testbed, timeout: Duration, tolerated: &[&str]) -> Result<()> {
    retry("the cluster did not become healthy", timeout, async || {
        testbed.restart_stopped();
        for member in testbed.cluster.members() {
            testbed.cluster.probe_ready(member).await?;
        }
        rpc::all_regions_serve(&rpc::leading(testbed.cluster.scheduler_addrs()).await?, 3).await?;
        if testbed.has_health_commands && problems(testbed).await?.iter().any(|it| !tolerated.contains(&&*it.kind)) {
            return Err(testbed.tools.ctl(&["health"]).await?.into());
        }
        Ok(())
    })
    .await
}

/// The id of a running store; `None` for a scheduler.
pub async fn store_id(testbed: &Testbed, member: Member) -> Result<Option<u64>> {
    let Member::Store(number) = member else { return Ok(None) };
    let status: Value = serde_json::from_str(&status::http_get(testbed.cluster.status_addr(number), "/status").await?)?;
    Ok(Some(status["store_id"].as_u64().ok_or("a status without a store id")?))
}

/// Stops a member and empties its directory, so that its next start replaces it.
pub async fn retire(testbed: &mut Testbed, member: Member, store_id: Option<u64>) -> Result<()> {
    if let Some(mut process) = testbed.cluster.process_of(member).take() {
        let status = process.terminate(TIMEOUT).await;
        if status.signal().is_some_and(|signal| signal != libc::SIGTERM) {
            return Err(format!("it ended with {status}").into());
        }
    }
    if let Some(id) = store_id.map(|id| id.to_string()) {
        let remove = async || testbed.tools.ctl(&["store", "remove", &id, "--force"]).await;
        retry("the store could not be removed", RECOVERY_TIMEOUT, remove).await?;
    }
    for entry in fs::read_dir(testbed.cluster.directory_of(member))? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    Ok(())
}

pub async fn compare_replicas(testbed: &Testbed) -> Result<String> {
    // A moving replica cannot be compared yet. A difference is final, because a move could erase it.
    let check = async || match testbed.tools.ctl(&["region", "check"]).await {
        Err(output) if !reports_difference(&output.to_string()) => Err(output),
        verdict => Ok(verdict),
    };
    let output = retry("`region check` did not complete", RECOVERY_TIMEOUT, check).await??;
    Ok(output.lines().last().unwrap_or_default().to_owned())
}

fn reports_difference(output: &str) -> bool {
    output.contains("inconsistent") && !output.contains(", 0 inconsistent")
}

async fn retry<T>(failure: &str, timeout: Duration, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let (deadline, mut last_error) = (Instant::now() + timeout, "no response".into());
    while Instant::now() < deadline {
        match timeout_at(deadline, attempt()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => last_error = error,
            Err(_) => break,
        }
        sleep(Duration::from_millis(500)).await;
    }
    Err(format!("{failure} within {timeout:?}: {last_error}").into())
}
