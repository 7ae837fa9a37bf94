//! `v3lockpb.Lock` and `v3electionpb.Election`, with the same keys as the clients that implement these themselves.
//!
//! Each contender puts a leased key under the name of the lock or election. The key with the lowest create revision is
//! the owner.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{
    DeleteRangeRequest, KeyValue, LeaseGrantRequest, PutRequest, RangeRequest, ResponseHeader, WatchCreateRequest,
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
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{Etcd, EtcdService};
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
                if node.with_etcd(|etcd, _| Ok(leave().then(|| release(etcd, &key)))).is_err() {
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

/// The owner's key, unless it was deleted or created again since.
fn owned_key<E: Engine>(etcd: &Etcd<E>, owner: &LeaderKey) -> state::Result<Option<KeyValue>> {
    let request = RangeRequest { key: owner.key.clone(), ..RangeRequest::default() };
    Ok(etcd.range(&request)?.kvs.pop().filter(|kv| kv.create_revision == owner.rev))
}

fn release<E: Engine>(etcd: &mut Etcd<E>, owner: &LeaderKey) -> state::Result<()> {
    if owned_key(etcd, owner)?.is_some() {
        etcd.delete_range(&DeleteRangeRequest { key: owner.key.clone(), ..DeleteRangeRequest::default() })?;
    }
    Ok(())
}

fn header<E: Engine>(etcd: &Etcd<E>) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: etcd.revision(), ..ResponseHeader::default() })
}

impl<E: Engine> EtcdService<E> {
    /// Charges a call that waits for changes under `name` like a watch.
    fn reserve_memory(&self, client: Client, name: &Bytes) -> Result<Reservation, Status> {
        let watch = WatchCreateRequest { key: name.clone(), range_end: name.clone(), ..Default::default() };
        super::watch::reserve_memory(&self.0, client, &watch).map_err(Status::resource_exhausted)
    }

    /// Puts the contender's key. A lease that already has one keeps its position.
    fn enqueue(&self, client: Client, name: Bytes, lease: i64, value: Bytes) -> Result<Waiter<E>, Status> {
        let memory = self.reserve_memory(client, &name)?;
        let key = self.0.with_etcd(|etcd, now_ms| {
            let lease = match lease {
                0 => {
                    let id = rand::random_range(1..=i64::MAX);
                    etcd.grant(&LeaseGrantRequest { id, ttl: DEFAULT_TTL }, now_ms)?.id
                }
                lease => lease,
            };
            let key = Bytes::from([&name[..], format!("/{lease:x}").as_bytes()].concat());
            let own = RangeRequest { key: key.clone(), ..RangeRequest::default() };
            let known = etcd.range(&own)?.kvs.pop();
            let rev = match known {
                Some(known) if known.value == value => known.create_revision,
                known => {
                    let response = etcd.put(&PutRequest { key: key.clone(), value, lease, ..PutRequest::default() })?;
                    known.map_or(response.header.unwrap_or_default().revision, |known| known.create_revision)
                }
            };
            let key = LeaderKey { name: name.clone(), key, rev, lease };
            self.0.etcd.contenders.join(&key);
            Ok(key)
        })?;
        Ok(Waiter { node: self.0.clone(), name, key, is_owner: false, _memory: memory })
    }

    /// Waits until all older keys are deleted, and returns the proof of ownership.
    async fn wait_for_turn(&self, mut waiter: Waiter<E>) -> Result<LeaderKey, Status> {
        loop {
            let wake = Arc::<Notify>::default();
            let older = RangeRequest { max_create_revision: waiter.key.rev, keys_only: true, ..queue(&waiter.name) };
            let (queue, _subscriptions) = self.0.with_etcd(|etcd, _| {
                let queue = etcd.range(&older)?.kvs;
                // Only its own key and its predecessor's matter, so a release wakes one waiter.
                let subscribe =
                    |kv: &KeyValue| self.0.etcd.subscriptions.subscribe(keys(&kv.key, &Bytes::new()), &wake);
                let subscriptions: Vec<_> = queue.iter().rev().take(2).map(subscribe).collect();
                Ok((queue, subscriptions))
            })?;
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
                () = wake.notified() => {}
            }
        }
    }
}

#[tonic::async_trait]
impl<E: Engine> Lock for EtcdService<E> {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let client = request.remote_addr();
        let LockRequest { name, lease } = request.into_inner();
        let LeaderKey { key, .. } = self.wait_for_turn(self.enqueue(client, name, lease, Bytes::new())?).await?;
        self.0.answer_etcd(client, |etcd, _| Ok(LockResponse { header: header(etcd), key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let client = request.remote_addr();
        let request = DeleteRangeRequest { key: request.into_inner().key, ..DeleteRangeRequest::default() };
        self.0.answer_etcd(client, |etcd, _| Ok(UnlockResponse { header: etcd.delete_range(&request)?.header }))
    }
}

#[tonic::async_trait]
impl<E: Engine> Election for EtcdService<E> {
    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let client = request.remote_addr();
        let CampaignRequest { name, lease, value } = request.into_inner();
        let leader = Some(self.wait_for_turn(self.enqueue(client, name, lease, value)?).await?);
        self.0.answer_etcd(client, |etcd, _| Ok(CampaignResponse { header: header(etcd), leader }))
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let ProclaimRequest { leader, value } = request.into_inner();
        let LeaderKey { key, lease, .. } = leader.clone().unwrap_or_default();
        let put = PutRequest { key, value, lease, ..PutRequest::default() };
        let response = self.0.with_etcd(|etcd, _| {
            let is_leader = owned_key(etcd, &leader.unwrap_or_default())?.is_some();
            is_leader.then(|| etcd.put(&put)).transpose()
        })?;
        let response = response.ok_or_else(|| Status::failed_precondition("election: not leader"))?;
        Ok(Response::new(self.0.complete(ProclaimResponse { header: response.header })))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let response = self.0.with_etcd(|etcd, _| self.find_leader(etcd, &request.get_ref().name))?;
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
        self.0.answer_etcd(client, |etcd, _| {
            release(etcd, &leader)?;
            Ok(ResignResponse { header: header(etcd) })
        })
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
            let wake = Arc::<Notify>::default();
            let find = self.0.queue_for_etcd(|etcd| {
                let now = self.find_leader(etcd, name)?;
                let relevant = match now.as_ref().and_then(|now| now.kv.as_ref()) {
                    Some(leader) => keys(&leader.key, &Bytes::new()),
                    None => keys(&contenders.key, &contenders.range_end),
                };
                Ok((now, self.0.etcd.subscriptions.subscribe(relevant, &wake)))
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
                () = wake.notified() => {}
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

    #[tokio::test(start_paused = true)]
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
        let service = EtcdService(node.clone());
        let lock = || timeout(QUEUE_TIMEOUT, service.lock(Request::new(LockRequest { name: "l".into(), lease: 0 })));
        let key = lock().await.unwrap().unwrap().into_inner().key;

        let mut overload = Vec::new();
        while let Ok(permit) = node.lanes.enter(Lane::Etcd).await {
            overload.push(permit);
        }
        lock().await.expect_err("it waits for the owner until it is cancelled");
        // The second write queues behind the release, so the overload outlasts a timeout of that.
        for _ in 0..2 {
            assert_eq!(service.put(Request::new(PutRequest::default())).await.unwrap_err().message(), BUSY);
        }
        drop(overload);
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
