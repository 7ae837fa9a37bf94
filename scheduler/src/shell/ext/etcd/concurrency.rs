//! `v3lockpb.Lock` and `v3electionpb.Election`, with the same keys as the clients that implement these themselves.
//!
//! Each contender puts a leased key under the name of the lock or election. The key with the lowest create revision is
//! the owner.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::response_op;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, KeyValue, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    TxnResponse, WatchCreateRequest,
};
use proto::v3electionpb::election_server::Election;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
    ResignRequest, ResignResponse,
};
use proto::v3lockpb::lock_server::Lock;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use storage::Engine;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::subscriptions::Inbox;
use super::{Etcd, EtcdService, too_many_requests};
use crate::ext::etcd::keys;
use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::quota::{Client, Reservation};
use crate::shell::streams::Answers;
use crate::state;

/// The TTL in seconds of the lease that is granted for a request without one.
const DEFAULT_TTL: i64 = 60;

/// By key and create revision: the number of requests, and whether one has become the owner. A retry shares the key of
/// its first attempt, whose cancellation may arrive later.
#[derive(Default)]
pub(super) struct Contenders(Mutex<BTreeMap<(Bytes, i64), (usize, bool)>>);

impl Contenders {
    fn join(&self, key: &LeaderKey) {
        self.0.lock().entry((key.key.clone(), key.rev)).or_default().0 += 1;
    }

    /// Returns whether the key is abandoned. That stays true only under the etcd mutex, under which requests join.
    fn leave(&self, key: &LeaderKey, is_owner: bool) -> bool {
        let (mut contenders, id) = (self.0.lock(), (key.key.clone(), key.rev));
        let Some((requests, has_owner)) = contenders.remove(&id) else { return false };
        if requests > 1 {
            contenders.insert(id, (requests - 1, has_owner || is_owner));
        }
        requests == 1 && !has_owner && !is_owner
    }
}

/// A contender's key. It is deleted if all its requests are cancelled before it becomes the owner.
struct Waiter<E: Engine> {
    node: Arc<Node<E>>,
    name: Bytes,
    /// The proof of ownership that the client gets.
    key: LeaderKey,
    is_owner: bool,
    _memory: Reservation,
}

impl<E: Engine> Drop for Waiter<E> {
    fn drop(&mut self) {
        if self.is_owner {
            self.node.etcd.contenders.leave(&self.key, true);
        } else if let Ok(runtime) = Handle::try_current() {
            let (node, key) = (self.node.clone(), self.key.clone());
            runtime.spawn(async move {
                let leave = || node.etcd.contenders.leave(&key, false);
                // Overload may have cancelled the request, and must not leave its key to become the owner.
                let _permit = node.lanes.enter_without_timeout(Lane::Etcd).await;
                // If the release fails, the key expires with its lease.
                if node.queue_write_now(|etcd, _| Ok(leave().then(|| release(etcd, &key)))).is_err() {
                    leave();
                }
            });
        }
    }
}

/// The keys of a queue, the oldest first.
fn queue(name: &Bytes) -> RangeRequest {
    RangeRequest {
        key: [&name[..], b"/"].concat().into(),
        // '0' is the byte after '/'.
        range_end: [&name[..], b"0"].concat().into(),
        sort_target: SortTarget::Create as i32,
        ..RangeRequest::default()
    }
}

fn branch<const N: usize>(operations: [Operation; N]) -> Vec<RequestOp> {
    operations.map(|operation| RequestOp { request: Some(operation) }).into()
}

/// Runs an operation unless the owner's key was deleted or created again since.
fn if_owner<E: Engine>(etcd: &mut Etcd<E>, owner: &LeaderKey, operation: Operation) -> state::Result<TxnResponse> {
    // A missing key would compare equal to revision 0.
    let target_union = Some(TargetUnion::CreateRevision(if owner.rev == 0 { -1 } else { owner.rev }));
    let is_owner =
        Compare { target: CompareTarget::Create as i32, key: owner.key.clone(), target_union, ..Compare::default() };
    etcd.txn(&TxnRequest { compare: vec![is_owner], success: branch([operation]), failure: Vec::new() })
}

fn release<E: Engine>(etcd: &mut Etcd<E>, owner: &LeaderKey) -> state::Result<TxnResponse> {
    let delete = DeleteRangeRequest { key: owner.key.clone(), ..DeleteRangeRequest::default() };
    if_owner(etcd, owner, Operation::RequestDeleteRange(delete))
}

/// Writes a key unless it has this value, and returns its create revision.
fn put_if_different<E: Engine>(etcd: &mut Etcd<E>, put: PutRequest) -> state::Result<i64> {
    let (key, target_union) = (put.key.clone(), Some(TargetUnion::Value(put.value.clone())));
    let get = Operation::RequestRange(RangeRequest { key: key.clone(), keys_only: true, ..RangeRequest::default() });
    let compare = vec![Compare { target: CompareTarget::Value as i32, key, target_union, ..Compare::default() }];
    let (success, failure) = (branch([get.clone()]), branch([Operation::RequestPut(put), get]));
    match etcd.txn(&TxnRequest { compare, success, failure })?.responses.pop().and_then(|last| last.response) {
        Some(response_op::Response::ResponseRange(own)) => Ok(own.kvs[0].create_revision),
        _ => unreachable!("both branches end with a read"),
    }
}

impl<E: Engine> EtcdService<E> {
    /// Charges a call that waits for changes under `name` like a watch.
    fn reserve_memory(&self, client: Client, name: &Bytes) -> Result<Reservation, Status> {
        let watch = WatchCreateRequest { key: name.clone(), range_end: name.clone(), ..Default::default() };
        super::watch::reserve_memory(&self.0, client, &watch).map_err(too_many_requests)
    }

    /// Puts the contender's key. A lease that already has one keeps its position.
    async fn enqueue(&self, client: Client, name: Bytes, lease: i64, value: Bytes) -> Result<Waiter<E>, Status> {
        let memory = self.reserve_memory(client, &name)?;
        let enqueued = self.0.write_etcd(Lane::Etcd, |etcd, now_ms| {
            let lease = match lease {
                0 => {
                    let id = rand::random_range(1..=i64::MAX);
                    etcd.grant(&LeaseGrantRequest { id, ttl: DEFAULT_TTL }, now_ms)?.id
                }
                lease => lease,
            };
            let key = Bytes::from([&name[..], format!("/{lease:x}").as_bytes()].concat());
            let rev = put_if_different(etcd, PutRequest { key: key.clone(), value, lease, ..PutRequest::default() })?;
            let key = LeaderKey { name: name.clone(), key, rev, lease };
            self.0.etcd.contenders.join(&key);
            // It exists before the commit, so that a cancellation during the wait deletes the key.
            Ok(Waiter { node: self.0.clone(), name, key, is_owner: false, _memory: memory })
        });
        enqueued.await
    }

    /// Waits until all older keys are deleted, and returns the proof of ownership.
    async fn wait_for_turn(&self, mut waiter: Waiter<E>) -> Result<LeaderKey, Status> {
        loop {
            let inbox = Arc::<Inbox>::default();
            let older = RangeRequest { max_create_revision: waiter.key.rev, keys_only: true, ..queue(&waiter.name) };
            let find = self.0.read_etcd(Lane::Etcd, |etcd, _| {
                let queue = etcd.range(&older)?.kvs;
                // Only its own key and its predecessor's matter, so a release wakes one waiter.
                let subscribe =
                    |kv: &KeyValue| self.0.etcd.subscriptions.subscribe(&keys(&kv.key, &Bytes::new()), &inbox);
                let subscriptions: Vec<_> = queue.iter().rev().take(2).map(subscribe).collect();
                Ok((queue, subscriptions))
            });
            let (queue, _subscriptions) = find.await?;
            if queue.last().is_none_or(|last| last.key != waiter.key.key) {
                return Err(Status::failed_precondition(
                    "the lease expired or was revoked while the client was waiting",
                ));
            }
            if queue.len() == 1 {
                waiter.is_owner = true;
                return Ok(waiter.key.clone());
            }
            // With a copy in each waiter, the memory would be quadratic in their number.
            drop(queue);
            tokio::select! {
                status = self.0.deposed() => return Err(status),
                () = inbox.wait() => {}
            }
        }
    }
}

#[tonic::async_trait]
impl<E: Engine> Lock for EtcdService<E> {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let client = request.remote_addr();
        let LockRequest { name, lease } = request.into_inner();
        let LeaderKey { key, .. } = self.wait_for_turn(self.enqueue(client, name, lease, Bytes::new()).await?).await?;
        Ok(Response::new(self.0.complete(LockResponse { header: self.0.etcd_header(), key })))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let client = request.remote_addr();
        let request = DeleteRangeRequest { key: request.into_inner().key, ..DeleteRangeRequest::default() };
        let unlock = |etcd: &mut Etcd<E>, _| Ok(UnlockResponse { header: etcd.delete_range(&request)?.header });
        self.0.answer_write(Lane::Etcd, client, unlock).await
    }
}

#[tonic::async_trait]
impl<E: Engine> Election for EtcdService<E> {
    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let client = request.remote_addr();
        let CampaignRequest { name, lease, value } = request.into_inner();
        let leader = Some(self.wait_for_turn(self.enqueue(client, name, lease, value).await?).await?);
        Ok(Response::new(self.0.complete(CampaignResponse { header: self.0.etcd_header(), leader })))
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = leader.unwrap_or_default();
        let put = PutRequest { key: leader.key.clone(), value, lease: leader.lease, ..PutRequest::default() };
        let proclaim = |etcd: &mut Etcd<E>, _| if_owner(etcd, &leader, Operation::RequestPut(put));
        let response = self.0.write_etcd(Lane::Etcd, proclaim).await?;
        if !response.succeeded {
            return Err(Status::failed_precondition("election: not leader"));
        }
        Ok(Response::new(self.0.complete(ProclaimResponse { header: response.header })))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let response = self.0.read_etcd(Lane::Etcd, |etcd, _| self.find_leader(etcd, &request.get_ref().name)).await?;
        response.map(Response::new).ok_or_else(|| Status::not_found("election: no leader"))
    }

    type ObserveStream = Answers<LeaderResponse>;

    async fn observe(&self, request: Request<LeaderRequest>) -> Result<Response<Self::ObserveStream>, Status> {
        let (responses, outgoing) = mpsc::channel(1);
        let client = request.remote_addr();
        let (service, name) = (Self(self.0.clone()), request.into_inner().name);
        let memory = self.reserve_memory(client, &name)?;
        tokio::spawn(async move {
            let _memory = memory;
            if let Err(status) = service.stream_leaders(&name, &responses).await {
                drop(responses.send(Err(status)).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let client = request.remote_addr();
        let leader = request.into_inner().leader.unwrap_or_default();
        let resign = |etcd: &mut Etcd<E>, _| Ok(ResignResponse { header: release(etcd, &leader)?.header });
        self.0.answer_write(Lane::Etcd, client, resign).await
    }
}

impl<E: Engine> EtcdService<E> {
    fn find_leader(&self, etcd: &Etcd<E>, name: &Bytes) -> state::Result<Option<LeaderResponse>> {
        let oldest = RangeRequest { limit: 1, ..queue(name) };
        let mut response = etcd.range(&oldest)?;
        let with_header = |kv| self.0.complete(LeaderResponse { header: response.header, kv: Some(kv) });
        Ok(response.kvs.pop().map(with_header))
    }

    /// Streams each new leader and proclaimed value, until the client disconnects.
    async fn stream_leaders(
        &self,
        name: &Bytes,
        responses: &mpsc::Sender<Result<LeaderResponse, Status>>,
    ) -> Result<(), Status> {
        let (contenders, mut last_sent) = (queue(name), None);
        loop {
            let inbox = Arc::<Inbox>::default();
            let find = self.0.read_etcd(Lane::Etcd, |etcd, _| {
                let now = self.find_leader(etcd, name)?;
                let relevant = match now.as_ref().and_then(|now| now.kv.as_ref()) {
                    Some(leader) => keys(&leader.key, &Bytes::new()),
                    None => keys(&contenders.key, &contenders.range_end),
                };
                Ok((now, self.0.etcd.subscriptions.subscribe(&relevant, &inbox)))
            });
            let (now, _subscription) = find.await?;
            if let Some(now) = now.filter(|now| now.kv != last_sent) {
                last_sent.clone_from(&now.kv);
                if responses.send(Ok(now)).await.is_err() {
                    return Ok(());
                }
            }
            tokio::select! {
                status = self.0.deposed() => return Err(status),
                () = responses.closed() => return Ok(()),
                () = inbox.wait() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::kv_server::Kv;
    use tokio::time::timeout;

    use super::*;
    use crate::shell::access::{BUSY, QUEUE_TIMEOUT};
    use crate::shell::{Identity, ServeOptions, clock::SystemClock, server};

    #[tokio::test]
    async fn a_cancelled_lock_is_released_although_writes_are_rejected_for_overload() {
        let options = ServeOptions {
            identity: Identity { name: "test".into(), advertise_addr: "127.0.0.1:0".into() },
            state: state::Options { new_cluster_id: Some(7), max_peer_count: 3, schedule: state::MANUAL },
            clock: Arc::new(SystemClock),
            security: Default::default(),
            join: Vec::new(),
        };
        let (_stop, stopped) = tokio::sync::watch::channel(false);
        let (engine, log) = (storage::MemEngine::new(), slog::Logger::root(slog::Discard, slog::o!()));
        let (node, _threads) =
            server::open(engine, &options, Default::default(), &Default::default(), stopped, &log).await.unwrap();
        node.replica.view().wait_for(|view| view.leads).await.unwrap();
        tokio::spawn(crate::shell::ext::etcd::keep_committing(node.clone()));
        let service = EtcdService(node.clone());
        let lock =
            || timeout(6 * QUEUE_TIMEOUT, service.lock(Request::new(LockRequest { name: "l".into(), lease: 0 })));
        let key = lock().await.unwrap().unwrap().into_inner().key;

        let mut waiting = Box::pin(service.lock(Request::new(LockRequest { name: "l".into(), lease: 0 })));
        let mut revisions = node.etcd.subscriptions.revisions();
        revisions.mark_unchanged();
        tokio::select! {
            _ = &mut waiting => panic!("it waits for the owner until it is cancelled"),
            _ = revisions.changed() => {}
        }
        // Not before, because a paused clock would jump while a commit waits for the disk's thread.
        tokio::time::pause();
        let mut overload = Vec::new();
        while let Ok(permit) = node.lanes.enter(Lane::Etcd).await {
            overload.push(permit);
        }
        drop(waiting);
        // The second write queues behind the release, so the overload outlasts a timeout of that.
        for _ in 0..2 {
            assert_eq!(service.put(Request::new(PutRequest::default())).await.unwrap_err().message(), BUSY);
        }
        drop(overload);
        tokio::time::resume();
        service.unlock(Request::new(UnlockRequest { key })).await.unwrap();
        lock().await.expect("the cancelled request does not own the lock").unwrap();
    }

    #[test]
    fn a_key_is_abandoned_by_its_last_request_unless_one_became_the_owner() {
        let (contenders, key) = (Contenders::default(), LeaderKey::default());
        for is_owner in [true, false] {
            (0..2).for_each(|_| contenders.join(&key));
            assert_eq!([contenders.leave(&key, is_owner), contenders.leave(&key, false)], [false, !is_owner]);
        }
    }
}
