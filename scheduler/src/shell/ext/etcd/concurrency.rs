//! `v3lockpb.Lock` and `v3electionpb.Election`: what some clients build from keys and leases themselves, done for the others, with the same keys.
//!
//! Everybody who wants something writes a key under its name, with a lease, and has it when no key is left there that is older.

use std::sync::Arc;

use bytes::Bytes;
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{DeleteRangeRequest, KeyValue, LeaseGrantRequest, PutRequest, RangeRequest, ResponseHeader};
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

use super::{Etcd, EtcdService};
use crate::shell::node::Node;
use crate::shell::streams::Answers;
use crate::state;

/// Seconds, for those who bring no lease.
const DEFAULT_TTL: i64 = 60;

/// A key in a queue. Who stops waiting leaves it.
struct Place<E: Engine> {
    node: Arc<Node<E>>,
    name: Bytes,
    /// What its owner shows.
    key: LeaderKey,
    is_kept: bool,
}

impl<E: Engine> Drop for Place<E> {
    fn drop(&mut self) {
        if !self.is_kept
            && let Ok(runtime) = Handle::try_current()
        {
            let (node, key) = (self.node.clone(), self.key.clone());
            // If it fails, the key goes with its lease.
            runtime.spawn(async move { drop(node.with_etcd(|etcd, _| leave(etcd, &key))) });
        }
    }
}

/// The keys of a queue, the oldest first.
fn queue(name: &Bytes) -> RangeRequest {
    RangeRequest {
        key: [&name[..], b"/"].concat().into(),
        // What comes right behind '/'.
        range_end: [&name[..], b"0"].concat().into(),
        sort_target: SortTarget::Create as i32,
        ..RangeRequest::default()
    }
}

/// The key of an owner, if it is still the one that he was given.
fn still_there<E: Engine>(etcd: &Etcd<E>, owner: &LeaderKey) -> state::Result<Option<KeyValue>> {
    let request = RangeRequest { key: owner.key.clone(), ..RangeRequest::default() };
    Ok(etcd.range(&request)?.kvs.pop().filter(|kv| kv.create_revision == owner.rev))
}

fn leave<E: Engine>(etcd: &mut Etcd<E>, owner: &LeaderKey) -> state::Result<()> {
    if still_there(etcd, owner)?.is_some() {
        etcd.delete_range(&DeleteRangeRequest { key: owner.key.clone(), ..DeleteRangeRequest::default() })?;
    }
    Ok(())
}

fn header<E: Engine>(etcd: &Etcd<E>) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: etcd.revision(), ..ResponseHeader::default() })
}

impl<E: Engine> EtcdService<E> {
    /// Queues up, or finds the place that this lease has already.
    fn queue_up(&self, name: Bytes, lease: i64, value: Bytes) -> Result<Place<E>, Status> {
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
                    let answer = etcd.put(&PutRequest { key: key.clone(), value, lease, ..PutRequest::default() })?;
                    known.map_or(answer.header.unwrap_or_default().revision, |known| known.create_revision)
                }
            };
            Ok(LeaderKey { name: name.clone(), key, rev, lease })
        })?;
        Ok(Place { node: self.0.clone(), name, key, is_kept: false })
    }

    /// Waits for the end of all who came before. Returns what the new owner shows from now on.
    async fn wait_for_turn(&self, mut place: Place<E>) -> Result<LeaderKey, Status> {
        let mut revisions = self.0.etcd.revision.subscribe();
        loop {
            revisions.mark_unchanged();
            let older = RangeRequest { max_create_revision: place.key.rev, keys_only: true, ..queue(&place.name) };
            let queue = self.0.with_etcd(|etcd, _| Ok(etcd.range(&older)?.kvs))?;
            if queue.last().is_none_or(|last| last.key != place.key.key) {
                return Err(Status::failed_precondition(
                    "the lease expired or was revoked while the client was waiting",
                ));
            }
            if queue.len() == 1 {
                place.is_kept = true;
                return Ok(place.key.clone());
            }
            tokio::select! {
                status = self.0.deposed() => return Err(status),
                _ = revisions.changed() => {}
            }
        }
    }
}

#[tonic::async_trait]
impl<E: Engine> Lock for EtcdService<E> {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let LockRequest { name, lease } = request.into_inner();
        let LeaderKey { key, .. } = self.wait_for_turn(self.queue_up(name, lease, Bytes::new())?).await?;
        self.0.answer_etcd(|etcd, _| Ok(LockResponse { header: header(etcd), key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let request = DeleteRangeRequest { key: request.into_inner().key, ..DeleteRangeRequest::default() };
        self.0.answer_etcd(|etcd, _| Ok(UnlockResponse { header: etcd.delete_range(&request)?.header }))
    }
}

#[tonic::async_trait]
impl<E: Engine> Election for EtcdService<E> {
    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let CampaignRequest { name, lease, value } = request.into_inner();
        let leader = Some(self.wait_for_turn(self.queue_up(name, lease, value)?).await?);
        self.0.answer_etcd(|etcd, _| Ok(CampaignResponse { header: header(etcd), leader }))
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let ProclaimRequest { leader, value } = request.into_inner();
        let LeaderKey { key, lease, .. } = leader.clone().unwrap_or_default();
        let put = PutRequest { key, value, lease, ..PutRequest::default() };
        let answer = self.0.with_etcd(|etcd, _| {
            let is_leader = still_there(etcd, &leader.unwrap_or_default())?.is_some();
            is_leader.then(|| etcd.put(&put)).transpose()
        })?;
        let answer = answer.ok_or_else(|| Status::failed_precondition("election: not leader"))?;
        Ok(Response::new(self.0.complete(ProclaimResponse { header: answer.header })))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let answer = self.find_leader(&request.into_inner().name)?;
        answer.map(Response::new).ok_or_else(|| Status::not_found("election: no leader"))
    }

    type ObserveStream = Answers<LeaderResponse>;

    async fn observe(&self, request: Request<LeaderRequest>) -> Result<Response<Self::ObserveStream>, Status> {
        let (answers, outgoing) = mpsc::channel(1);
        let (service, name) = (Self(self.0.clone()), request.into_inner().name);
        tokio::spawn(async move {
            if let Err(status) = service.tell_leaders(&name, &answers).await {
                drop(answers.send(Err(status)).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let leader = request.into_inner().leader.unwrap_or_default();
        self.0.answer_etcd(|etcd, _| {
            leave(etcd, &leader)?;
            Ok(ResignResponse { header: header(etcd) })
        })
    }
}

impl<E: Engine> EtcdService<E> {
    fn find_leader(&self, name: &Bytes) -> Result<Option<LeaderResponse>, Status> {
        let oldest = RangeRequest { limit: 1, ..queue(name) };
        let mut answer = self.0.with_etcd(|etcd, _| etcd.range(&oldest))?;
        let response = |kv| self.0.complete(LeaderResponse { header: answer.header, kv: Some(kv) });
        Ok(answer.kvs.pop().map(response))
    }

    /// Tells every new leader, and what each proclaims, as long as the client listens.
    async fn tell_leaders(
        &self,
        name: &Bytes,
        answers: &mpsc::Sender<Result<LeaderResponse, Status>>,
    ) -> Result<(), Status> {
        let (mut revisions, mut told) = (self.0.etcd.revision.subscribe(), None);
        loop {
            revisions.mark_unchanged();
            let now = self.find_leader(name)?.filter(|now| now.kv != told);
            if let Some(now) = now {
                told.clone_from(&now.kv);
                if answers.send(Ok(now)).await.is_err() {
                    return Ok(());
                }
            }
            tokio::select! {
                status = self.0.deposed() => return Err(status),
                () = answers.closed() => return Ok(()),
                _ = revisions.changed() => {}
            }
        }
    }
}
