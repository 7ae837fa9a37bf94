//! The faults of the chaos test.
//!
//! Invariant: when a fault returns, it has been healed.

use std::time::Duration;

use anyhow::{Context, Result};
use chaos::SeededRng;
use clap::ValueEnum;
use rustix::process::Signal;
use tokio::time::sleep;

use crate::client::Client;
use crate::cluster::{self, Cluster};
use crate::member::Member;
use crate::net::inbox;

/// The chaos test adds nodes up to this one.
const LAST_NODE: Member = Member(5);

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Kill a leader's node
    Kill,
    /// Kill all processes at once
    KillAll,
    /// Kill the gateway, with the transactions that it is committing
    KillGateway,
    /// Pause a leader's node with SIGSTOP
    Pause,
    /// Cut a leader's node off from the other nodes, but not from the gateway
    Partition,
    /// Drop the messages from the other nodes to a leader's node
    OneWay,
    /// Split a region between two registers
    Split,
    /// Add a node, to which the scheduler moves replicas
    AddNode,
}

impl Fault {
    pub fn name(self) -> String {
        self.to_possible_value().expect("no variant is skipped").get_name().to_owned()
    }

    /// Injects the fault, heals it, and returns what it has hit.
    pub async fn inject(self, cluster: &Cluster, rng: &mut SeededRng) -> Result<String> {
        let duration = Duration::from_millis(rng.within(1500..=4000));
        let members = cluster.directory.members();
        let mut session = Client::new(&cluster.manifest).session().await?;
        let regions = session.status().await?.regions;
        let leaders = Vec::from_iter(regions.iter().filter_map(|region| region.leader));
        let leader = Member(*rng.fork("leader").pick(&leaders).unwrap_or(&1));
        let others = Vec::from_iter(members[1..].iter().copied().filter(|node| *node != leader));
        match self {
            Self::Kill => kill(cluster, &[leader], duration).await,
            Self::KillAll => kill(cluster, &members, Duration::ZERO).await,
            Self::KillGateway => kill(cluster, &[Member::GATEWAY], Duration::ZERO).await,
            Self::Pause => {
                cluster::signal(&cluster.directory, leader, Signal::STOP)?;
                sleep(duration).await;
                cluster::signal(&cluster.directory, leader, Signal::CONT)?;
                Ok(leader.to_string())
            }
            Self::Partition | Self::OneWay => {
                inbox::block(&cluster.manifest, leader, &others).await?;
                if self == Self::Partition {
                    for node in others {
                        inbox::block(&cluster.manifest, node, &[leader]).await?;
                    }
                }
                sleep(duration).await;
                for member in members {
                    inbox::block(&cluster.manifest, member, &[]).await?;
                }
                Ok(leader.to_string())
            }
            Self::Split => {
                let mut keys = chaos::register::keys().split_off(1);
                keys.retain(|key| regions.iter().all(|region| region.start != format!("{key:?}")));
                let Some(key) = rng.pick(&keys) else { return Ok("none: each register has its region".to_owned()) };
                session
                    .split(key.clone().into())
                    .await
                    .with_context(|| format!("the split at {key} did not complete"))?;
                Ok(format!("at {key}"))
            }
            Self::AddNode if members.contains(&LAST_NODE) => Ok(format!("none: {LAST_NODE} is the last")),
            Self::AddNode => {
                let node = Member(members.len() as u64);
                cluster.start(&[node]).await?;
                Ok(node.to_string())
            }
        }
    }
}

async fn kill(cluster: &Cluster, members: &[Member], downtime: Duration) -> Result<String> {
    cluster::kill(&cluster.directory, members)?;
    sleep(downtime).await;
    cluster.start(members).await?;
    Ok(Vec::from_iter(members.iter().map(Member::to_string)).join(", "))
}
