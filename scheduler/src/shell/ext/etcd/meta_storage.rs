//! `meta_storagepb.MetaStorage`: the same keys as `etcdserverpb.KV` and `Watch`, in the messages of PD's client.
//!
//! Reads and writes go through the KV service, so they share its limits. Each watch has a task, which keeps no events
//! for a slow client.

use std::sync::Arc;

use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{self, DeleteRangeRequest, RangeRequest, WatchCreateRequest};
use proto::meta_storagepb::metastorage_server::MetaStorage;
use proto::meta_storagepb::*;
use proto::pdpb;
use storage::Engine;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::EtcdService;
use super::subscriptions::{Inbox, SubscribedWatch};
use super::watch::{OUTGOING, reserve_memory};
use crate::ext::etcd::News;
use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::streams::Answers;

type Responses = mpsc::Sender<Result<WatchResponse, Status>>;

#[tonic::async_trait]
impl<E: Engine> MetaStorage for EtcdService<E> {
    type WatchStream = Answers<WatchResponse>;

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let (metadata, extensions, GetRequest { header, key, range_end, limit, revision }) = request.into_parts();
        self.check_cluster(header)?;
        let range = RangeRequest { key, range_end, limit, revision, ..RangeRequest::default() };
        Ok(Kv::range(self, Request::from_parts(metadata, extensions, range)).await?.map(|found| GetResponse {
            header: header_from(found.header),
            kvs: found.kvs,
            more: found.more,
            count: found.count,
        }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (metadata, extensions, PutRequest { header, key, value, lease, prev_kv }) = request.into_parts();
        self.check_cluster(header)?;
        let put = etcdserverpb::PutRequest { key, value, lease, prev_kv, ..Default::default() };
        let response = Kv::put(self, Request::from_parts(metadata, extensions, put)).await?;
        Ok(response.map(|put| PutResponse { header: header_from(put.header), prev_kv: put.prev_kv }))
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<DeleteResponse>, Status> {
        let (metadata, extensions, DeleteRequest { header, key, range_end, prev_kv }) = request.into_parts();
        self.check_cluster(header)?;
        let delete = DeleteRangeRequest { key, range_end, prev_kv };
        let response = Kv::delete_range(self, Request::from_parts(metadata, extensions, delete)).await?;
        Ok(response.map(|done| DeleteResponse {
            header: header_from(done.header),
            deleted: done.deleted,
            prev_kvs: done.prev_kvs,
        }))
    }

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (client, inbox) = (request.remote_addr(), Arc::<Inbox>::default());
        let WatchRequest { header, key, range_end, start_revision, prev_kv } = request.into_inner();
        self.check_cluster(header)?;
        if start_revision < 0 {
            return Err(Status::invalid_argument("start_revision must not be negative"));
        }
        let request = WatchCreateRequest { key, range_end, start_revision, prev_kv, ..Default::default() };
        let subscriptions = &self.0.etcd.subscriptions;
        let watch = self.0.read_etcd(Lane::Etcd, |etcd, _| Ok(subscriptions.watch(etcd, &request, &inbox, 0))).await?;
        if watch.is_empty() {
            return Err(Status::invalid_argument("the range is empty: range_end must be greater than key"));
        }
        let room = reserve_memory(&self.0, client, &request).map_err(Status::resource_exhausted)?;
        let (responses, outgoing) = mpsc::channel(OUTGOING);
        let node = self.0.clone();
        tokio::spawn(async move {
            let _room = room;
            let outcome = tokio::select! {
                outcome = send_events(&node, watch, &inbox, &responses) => outcome,
                status = node.deposed() => Err(status),
                () = responses.closed() => Ok(()),
            };
            if let Err(status) = outcome {
                // This fails only if the client has gone.
                drop(responses.send(Err(status)).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }
}

impl<E: Engine> EtcdService<E> {
    fn check_cluster(&self, header: Option<RequestHeader>) -> Result<(), Status> {
        let cluster_id = header.map_or(0, |header| header.cluster_id);
        self.0.check_cluster(Some(&pdpb::RequestHeader { cluster_id, ..Default::default() }))
    }
}

fn header_from(header: Option<etcdserverpb::ResponseHeader>) -> Option<ResponseHeader> {
    header.map(|header| ResponseHeader { cluster_id: header.cluster_id, revision: header.revision, error: None })
}

/// Sends the watch's events until the client goes, or the next event has been compacted.
async fn send_events<E: Engine>(
    node: &Node<E>,
    mut watch: SubscribedWatch,
    inbox: &Inbox,
    responses: &Responses,
) -> Result<(), Status> {
    loop {
        while watch.is_up_to(node.etcd.subscriptions.revision()) {
            inbox.wait().await;
        }
        let (news, revision) = node
            .read_etcd(Lane::Etcd, |etcd, _| Ok((watch.news_up_to(etcd, etcd.revision()), etcd.revision())))
            .await?;
        let header = |error| Some(ResponseHeader { cluster_id: node.cluster_id, revision, error });
        let response = match news {
            News::Events(events) => WatchResponse { header: header(None), compact_revision: 0, events },
            News::Compacted(compact_revision) => {
                let message = format!("the revisions before {compact_revision} have been compacted");
                let error = Error { r#type: ErrorType::DataCompacted as i32, message };
                let response = WatchResponse { header: header(Some(error)), compact_revision, events: Vec::new() };
                drop(responses.send(Ok(response)).await);
                return Ok(());
            }
        };
        if !response.events.is_empty() && responses.send(Ok(response)).await.is_err() {
            return Ok(());
        }
    }
}
