//! What clients see when the leading scheduler is killed: they ask again, and nothing that they were told is lost.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::time::Duration;

use etcd_client::{Client, Error, KeyValue, PutOptions, WatchOptions};
use tokio::process::Command;
use tokio::time::sleep;

use crate::{Outcome, expect};

const PREFIX: &str = "failover/";
/// Written before, while and after the leader is killed.
const WRITES: usize = 300;

/// Runs the cluster's script: `kill` or `start`, and a scheduler.
async fn cluster(command: &str, member: &str) -> Outcome {
    let script = std::env::var("CLUSTER")?;
    let output = Command::new(script).args([command, member]).output().await?;
    expect(&format!("`{command} {member}` succeeded"), output.status.success(), true)
}

/// The cluster's name for the scheduler that leads.
async fn leader(addresses: &[&str]) -> Outcome<String> {
    for (number, address) in addresses.iter().enumerate() {
        let status = Client::connect([address], None).await?.status().await?;
        if status.header().is_some_and(|header| header.member_id() == status.leader()) {
            return Ok(if number == 0 { "scheduler".to_owned() } else { format!("scheduler-{}", number + 1) });
        }
    }
    Err("no scheduler is the leader".into())
}

/// Waits after a call that was not answered, or gives up: a missing leader is a reason to ask again, and so is a connection that has broken, for which
/// the client makes up a status of its own.
async fn pause(error: Error) -> Outcome {
    match &error {
        Error::GRpcStatus(status) if status.code() as i32 != 14 && status.source().is_none() => Err(error.into()),
        _ => {
            sleep(Duration::from_millis(20)).await;
            Ok(())
        }
    }
}

/// Writes one key after another. Returns the revisions that were acknowledged, with what was written.
async fn write(mut client: Client) -> Outcome<BTreeMap<i64, String>> {
    let mut written = BTreeMap::new();
    for number in 0..WRITES {
        let key = format!("{PREFIX}{number}");
        loop {
            match client.put(key.as_str(), "", None).await {
                Ok(answer) => {
                    let revision = answer.header().ok_or("no header")?.revision();
                    let last = written.last_key_value().map_or(0, |(last, _)| *last);
                    expect("the revision increased", revision > last, true)?;
                    written.insert(revision, key);
                    break;
                }
                Err(error) => pause(error).await?,
            }
        }
        // Long enough that the leader's end lies among the writes.
        sleep(Duration::from_millis(10)).await;
    }
    Ok(written)
}

/// Follows the keys, and begins anew where it was when a stream ends, until it has been told `last`.
async fn follow(mut client: Client, mut next: i64) -> Outcome<BTreeMap<i64, String>> {
    let (last, mut told) = (format!("{PREFIX}{}", WRITES - 1), BTreeMap::new());
    loop {
        let options = WatchOptions::new().with_prefix().with_start_revision(next);
        let mut stream = match client.watch(PREFIX, Some(options)).await {
            Ok(stream) => stream,
            Err(error) => {
                pause(error).await?;
                continue;
            }
        };
        loop {
            let answer = match stream.message().await {
                Ok(Some(answer)) => answer,
                Ok(None) => break,
                Err(error) => {
                    pause(error).await?;
                    break;
                }
            };
            for kv in answer.events().iter().filter_map(|event| event.kv()) {
                expect("the event is not a duplicate", kv.mod_revision() >= next, true)?;
                next = kv.mod_revision() + 1;
                told.insert(kv.mod_revision(), kv.key_str()?.to_owned());
            }
            if told.values().any(|key| *key == last) {
                return Ok(told);
            }
        }
    }
}

pub async fn survives(addresses: &[&str]) -> Outcome {
    let mut client = Client::connect(addresses, None).await?;
    let lease = client.lease_grant(30, None).await?.id();
    let answer = client.put("owner", "first", Some(PutOptions::new().with_lease(lease))).await?;
    let begin = answer.header().ok_or("no header")?.revision() + 1;
    let writer = tokio::spawn(write(client.clone()));
    let follower = tokio::spawn(follow(client.clone(), begin));

    let leader = leader(addresses).await?;
    cluster("kill", &leader).await?;
    let written = writer.await??;
    let told = follower.await??;
    for (revision, key) in &written {
        expect("key that the watch delivered", told.get(revision), Some(key))?;
    }
    loop {
        match client.get("owner", None).await {
            Ok(answer) => {
                let owner = answer.kvs().first().map(KeyValue::lease);
                expect("the lease of the owner", owner, Some(lease))?;
                break;
            }
            Err(error) => pause(error).await?,
        }
    }
    cluster("start", &leader).await
}
