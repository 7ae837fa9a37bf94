//! The methods that every process serves: it receives packets, shows its counters, and simulates a partition.
//!
//! Invariants: nothing from another cluster is accepted. A full inbox slows the links down, which then drop packets.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;
use tonic::{Request, Status, Streaming};

use super::grpc::{self, Message, Methods};
use super::wire::{Control, Counters, Frame};
use crate::directory::Manifest;
use crate::member::Member;

pub const DELIVER: &str = "/mycluster.Member/Deliver";
const COUNTERS: &str = "/mycluster.Member/Counters";
const PARTITION: &str = "/mycluster.Member/Partition";

pub const MAX_FRAMES: usize = 256;

/// Adds the methods, and returns the frames that arrive.
pub fn register(methods: &mut Methods, cluster: u64, counters: Arc<Mutex<Counters>>) -> mpsc::Receiver<Frame> {
    let (inbox, frames) = mpsc::channel(MAX_FRAMES);
    let blocked = Arc::new(Mutex::new(Vec::new()));

    methods.unary(COUNTERS, move |request: Request<Control>| {
        ready(check_cluster(cluster, request.get_ref().cluster).map(|()| *counters.lock().unwrap()))
    });
    let to_replace = blocked.clone();
    methods.unary(PARTITION, move |request: Request<Control>| {
        let control = request.into_inner();
        ready(check_cluster(cluster, control.cluster).map(|()| *to_replace.lock().unwrap() = control.blocked))
    });
    methods.streaming(DELIVER, move |mut request: Request<Streaming<Frame>>| {
        let (inbox, blocked) = (inbox.clone(), blocked.clone());
        let receive = async move {
            while let Some(frame) = request.get_mut().message().await? {
                check_cluster(cluster, frame.cluster)?;
                if !blocked.lock().unwrap().contains(&frame.from) {
                    inbox.send(frame).await.map_err(|_| Status::unavailable("the process is exiting"))?;
                }
            }
            Ok(())
        };
        stream::once(receive).boxed()
    });
    frames
}

pub fn check_cluster(ours: u64, theirs: u64) -> Result<(), Status> {
    if ours == theirs { Ok(()) } else { Err(Status::failed_precondition("another cluster uses this port")) }
}

/// Asks a member what it has done since its start.
pub async fn counters(manifest: &Manifest, member: Member) -> Result<Counters> {
    control(manifest, member, COUNTERS, &[]).await
}

/// Makes a member discard the packets of exactly these senders.
pub async fn block(manifest: &Manifest, member: Member, senders: &[Member]) -> Result<()> {
    control(manifest, member, PARTITION, senders).await
}

async fn control<T: Message>(manifest: &Manifest, member: Member, path: &'static str, blocked: &[Member]) -> Result<T> {
    let control = Control { cluster: manifest.id, blocked: blocked.iter().map(|member| member.0).collect() };
    let call = grpc::call(grpc::channel(manifest.address(member)), path, control);
    let response = tokio::time::timeout(Duration::from_secs(5), call).await;
    response.ok().and_then(Result::ok).with_context(|| format!("{member} does not respond"))
}
