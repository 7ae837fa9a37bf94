//! `checkpb.Consistency`: a store's part of a [consistency check](raftstore::ext::consistency).
//!
//! Owner: one task per check, which scans in the blocking pool. Invariant: the task releases its engine snapshot when
//! the scan ends, the caller disconnects or the store stops, and it never waits for the caller while it holds one.

use std::sync::Arc;
use std::time::Duration;

use proto::checkpb::consistency_server::{Consistency, ConsistencyServer};
use proto::checkpb::{CheckRequest, ChecksumResponse, Digest, MarkResponse};
use proto::metapb::Peer;
use raftstore::ext::consistency::{Scan, marker};
use raftstore::{RaftStorage, RequestHeader, Router};
use storage::{Engine, Reader};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::dispatch::AnyService;
use crate::blocking::in_pool;
use crate::identity::Identity;
use crate::maintenance::MIN_CHECK_RATE;
use crate::stop::StopSignal;

/// The limit on concurrent checks of a store.
const MAX_CHECKS: usize = 4;
/// How long a replica may take to reach the marker. The caller has a shorter limit unless commits are slow.
const MARKER_TIMEOUT: Duration = Duration::from_secs(25);
/// The bytes that a scan reads between two pauses.
const STEP_BYTES: usize = 256 << 10;

type Update = Result<ChecksumResponse, Status>;

pub(super) fn service<E: Engine>(identity: Identity, router: Router<E>, stop: StopSignal) -> AnyService {
    let slots = Arc::new(Semaphore::new(MAX_CHECKS));
    AnyService::new(ConsistencyServer::new(Service { identity, router, slots, stop }))
}

struct Service<E: Engine> {
    identity: Identity,
    router: Router<E>,
    slots: Arc<Semaphore>,
    stop: StopSignal,
}

impl<E: Engine> Service<E> {
    /// Returns the replica that a valid request is for.
    fn validate(&self, request: &CheckRequest) -> Result<Peer, Status> {
        let (peer, Identity { cluster_id, store_id }) = (request.peer.unwrap_or_default(), self.identity);
        if (request.cluster_id, peer.store_id) != (cluster_id, store_id) {
            let reason = format!("its address now belongs to store {store_id} of cluster {cluster_id}");
            return Err(Status::failed_precondition(reason));
        }
        if request.check_id == 0 || request.bytes_per_second < MIN_CHECK_RATE {
            let reason = format!("a check needs an id, and a rate of at least {MIN_CHECK_RATE} bytes per second");
            return Err(Status::invalid_argument(reason));
        }
        Ok(peer)
    }
}

#[tonic::async_trait]
impl<E: Engine> Consistency for Service<E> {
    type ChecksumStream = ReceiverStream<Update>;

    async fn checksum(&self, request: Request<CheckRequest>) -> Result<Response<Self::ChecksumStream>, Status> {
        let request = request.into_inner();
        let peer = self.validate(&request)?;
        if self.router.meta().lock().damaged().contains(&request.region_id) {
            return Err(Status::data_loss("the replica is corrupted, and waits for the scheduler to replace it"));
        }
        if !self.router.has_peer(request.region_id) {
            return Err(Status::aborted("the store has no replica of the region"));
        }
        let slot = self.slots.clone().try_acquire_owned();
        let slot = slot.map_err(|_| Status::aborted(format!("the store is running {MAX_CHECKS} other checks")))?;
        let scan = self.router.checks().expect(peer.id, request.check_id);
        let (updates, stream) = mpsc::channel(1);
        let (router, stop) = (self.router.clone(), self.stop.clone());
        tokio::spawn(async move {
            let check = async {
                let _slot = slot;
                keep_alive(&updates);
                let Ok(Ok(scan)) = tokio::time::timeout(MARKER_TIMEOUT, scan).await else {
                    return Err(Status::out_of_range("the replica lags behind its leader, or is receiving a snapshot"));
                };
                keep_alive(&updates);
                run(scan, request.bytes_per_second, &updates).await.map_err(|error| {
                    if matches!(error, storage::Error::Corrupted { .. }) {
                        router.damaged(request.region_id, peer.id, error.to_string());
                    }
                    Status::data_loss(format!("the replica cannot be read: {error}"))
                })
            };
            let respond =
                async { updates.send(check.await.map(|digest| ChecksumResponse { digest: Some(digest) })).await };
            tokio::select! {
                _ = respond => {}
                () = updates.closed() => {}
                () = stop.stopped() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn mark(&self, request: Request<CheckRequest>) -> Result<Response<MarkResponse>, Status> {
        let request = request.into_inner();
        let header =
            RequestHeader { region_id: request.region_id, peer: self.validate(&request)?, ..Default::default() };
        match RaftStorage::new(self.router.clone()).admin(header, marker(request.check_id)).await {
            Ok(_) => Ok(Response::new(MarkResponse {})),
            Err(refusal) => Err(Status::aborted(refusal.to_string())),
        }
    }
}

async fn run<S: Reader + Send + 'static>(
    mut scan: Scan<S>,
    bytes_per_second: u64,
    updates: &mpsc::Sender<Update>,
) -> storage::Result<Digest> {
    loop {
        let (bytes, rest) = in_pool(move || scan.step(STEP_BYTES).map(|bytes| (bytes, scan))).await??;
        // The last step pauses too, or a series of small regions would exceed the rate.
        tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64)).await;
        if let Some(digest) = rest.digest() {
            return Ok(digest);
        }
        keep_alive(updates);
        scan = rest;
    }
}

/// Lets the caller distinguish a long scan from a hung disk.
fn keep_alive(updates: &mpsc::Sender<Update>) {
    let _one_is_unread = updates.try_send(Ok(ChecksumResponse::default()));
}
