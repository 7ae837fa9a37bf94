//! `etcdserverpb.Lease`, and the task that ends leases.

use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use storage::Engine;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::EtcdService;
use crate::group::not_leading;
use crate::shell::access::QUEUE_TIMEOUT;
use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::streams::serve;

/// The interval between checks for expired leases.
const LOOK: Duration = Duration::from_millis(500);

#[tonic::async_trait]
impl<E: Engine> Lease for EtcdService<E> {
    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> Result<Response<LeaseGrantResponse>, Status> {
        let (client, mut request) = (request.remote_addr(), request.into_inner());
        if request.id == 0 {
            request.id = rand::random_range(1..=i64::MAX);
        }
        self.0.answer_write(Lane::Etcd, client, |etcd, now_ms| etcd.grant(&request, now_ms)).await
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        self.0.answer_write(Lane::Etcd, request.remote_addr(), |etcd, _| etcd.revoke(request.get_ref().id)).await
    }

    type LeaseKeepAliveStream = BoxStream<LeaseKeepAliveResponse>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (node, renewals) =
            (self.0.clone(), serve(self.0.clone(), request.into_inner(), Lane::Liveness, on_keep_alive));
        Ok(Response::new(Box::pin(renewals.then(move |renewal| confirm_end(node.clone(), renewal)))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let (client, request) = (request.remote_addr(), request.into_inner());
        self.0.answer_read(Lane::Etcd, client, |etcd, now_ms| Ok(etcd.time_to_live(&request, now_ms))).await
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        self.0.answer_read(Lane::Etcd, request.remote_addr(), |etcd, _| Ok(etcd.leases())).await
    }
}

/// Renews a lease without the state's mutex, which a large request can hold for seconds.
fn on_keep_alive<E: Engine>(
    node: &Node<E>,
    request: LeaseKeepAliveRequest,
    _: &mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>,
) -> Result<LeaseKeepAliveResponse, Status> {
    let confirm = || node.replica.session().map_err(|cause| node.refuse_etcd(cause.into()));
    let session = confirm()?;
    let loaded = node.etcd.deadlines.lock().clone();
    let deadlines = match loaded {
        Some((of, deadlines)) if of == session => deadlines,
        _ => node.lock_etcd(QUEUE_TIMEOUT).map_err(|error| node.refuse_etcd(error))?.etcd.deadlines(),
    };
    let ttl = deadlines.renew(request.id, node.replica.now_ms()).unwrap_or(0);
    // Clients count the TTL from the response. If this scheduler has stalled since the first check, a new leader may
    // have expired the lease.
    if confirm()? != session {
        return Err(node.refuse_etcd(not_leading().into()));
    }
    Ok(node.complete(LeaseKeepAliveResponse { header: node.etcd_header(), id: request.id, ttl }))
}

/// Reports a lease as gone only when its expiry is committed. Otherwise its keys could still be read, or even stay.
async fn confirm_end<E: Engine>(
    node: Arc<Node<E>>,
    renewal: Result<LeaseKeepAliveResponse, Status>,
) -> Result<LeaseKeepAliveResponse, Status> {
    let Ok(LeaseKeepAliveResponse { id, ttl: 0, .. }) = renewal else { return renewal };
    node.write_etcd(Lane::ReservedKeys, |_, _| Ok(())).await?;
    // It exists again if a failover has lost the expiry.
    node.read_etcd(Lane::ReservedKeys, |etcd, now_ms| Ok(node.complete(etcd.keep_alive(id, now_ms)))).await
}

/// Ends leases whose time is over, as long as the process runs and whenever it leads.
pub(crate) async fn end_leases<E: Engine>(node: Arc<Node<E>>) {
    let (mut stop, view) = (node.stop.clone(), node.replica.view());
    while tokio::time::timeout(LOOK, stop.wait_for(|stopped| *stopped)).await.is_err() {
        // It frees the history that watches have read since the last write.
        node.wake_etcd_committer();
        if !view.borrow().leads {
            continue;
        }
        // What fails is tried again, by whoever leads then.
        let overdue = node.read_etcd(Lane::ReservedKeys, |etcd, now_ms| Ok(etcd.overdue(now_ms))).await;
        for id in overdue.unwrap_or_default() {
            // One at a time, so that clients get their turn.
            let queued = node.queue_write(Lane::ReservedKeys, |etcd, now_ms| etcd.expire(id, now_ms)).await;
            if queued.and_then(|(result, _)| result.map_err(|error| node.refuse_etcd(error))).is_err() {
                break;
            }
        }
    }
}
