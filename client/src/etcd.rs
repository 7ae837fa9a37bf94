//! The scheduler's etcd keys, as far as backup and restore need them. Applications use an etcd client.
//!
//! A request is repeated after a transport error, so a write may be applied twice.

use bytes::Bytes;
use client_core::Pair;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, TxnResponse, request_op, response_op,
};
use proto::pdpb::ResponseHeader;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::connection::Answer;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

/// Keys per request. The scheduler limits all keys and values together to at most 256 MiB.
const PAGE: i64 = 1024;
/// A snapshot enlarges its pages to need about this many at most, because each response counts all remaining keys.
const MAX_PAGES: i64 = 32;
/// How often a read starts again because its revision was compacted.
const RESTARTS: usize = 5;
/// As a range's start it is the least key, and as its end it means unbounded.
const NUL: Bytes = Bytes::from_static(b"\0");

/// An etcd response. Its errors are gRPC statuses, so its header has only the cluster id.
struct Etcd<T>(T, ResponseHeader);

impl<T: EtcdResponse> Answer for Etcd<T> {
    fn header(&self) -> Option<&ResponseHeader> {
        Some(&self.1)
    }
}

trait EtcdResponse: Sized + Send + 'static {
    fn with_header(self) -> Etcd<Self>;
}

macro_rules! etcd_responses {
    ($($response:ident),*) => {
        $(impl EtcdResponse for $response {
            fn with_header(self) -> Etcd<Self> {
                let cluster_id = self.header.as_ref().map_or(0, |header| header.cluster_id);
                Etcd(self, ResponseHeader { cluster_id, error: None })
            }
        })*
    };
}

etcd_responses!(DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse);

impl SchedulerClient {
    /// Reads all etcd keys that have no lease, at one revision. Returns the revision and the pairs in key order.
    ///
    /// # Errors
    /// The scheduler is unreachable or rejects the request, as for all calls on etcd keys.
    pub async fn etcd_snapshot(&self) -> Result<(i64, Vec<Pair>)> {
        for _ in 0..RESTARTS {
            match self.read_etcd_pages().await {
                Err(Error::Status { code: Code::OutOfRange, .. }) => {}
                read => return read,
            }
        }
        self.read_etcd_pages().await
    }

    /// The values of the first 1024 etcd keys in `[key, range_end)`.
    pub async fn etcd_values(&self, key: Bytes, range_end: Bytes) -> Result<Vec<Bytes>> {
        let page = self.etcd_range(RangeRequest { key, range_end, limit: PAGE, ..Default::default() }).await?;
        Ok(page.kvs.into_iter().map(|found| found.value).collect())
    }

    /// The value of an etcd key.
    pub async fn etcd_get(&self, key: Bytes) -> Result<Option<Bytes>> {
        Ok(self.etcd_range(RangeRequest { key, ..Default::default() }).await?.kvs.pop().map(|found| found.value))
    }

    /// Writes an etcd key without a lease.
    pub async fn etcd_put(&self, key: Bytes, value: Bytes) -> Result<()> {
        let request = PutRequest { key, value, ..Default::default() };
        self.call_etcd("Put", request, |mut kv, request| async move { kv.put(request).await }).await.map(drop)
    }

    /// Writes an etcd key unless it exists. Returns the existing value, which after a retry may be the caller's own.
    pub async fn etcd_put_if_absent(&self, key: Bytes, value: Bytes) -> Result<Option<Bytes>> {
        let is_absent = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            range_end: Bytes::new(),
        };
        let put = request_op::Request::RequestPut(PutRequest { key: key.clone(), value, ..Default::default() });
        let get = request_op::Request::RequestRange(RangeRequest { key, ..Default::default() });
        let only = |request| vec![RequestOp { request: Some(request) }];
        let request = TxnRequest { compare: vec![is_absent], success: only(put), failure: only(get) };
        let mut txn = self.call_etcd("Txn", request, |mut kv, request| async move { kv.txn(request).await }).await?;
        match txn.responses.pop().and_then(|op| op.response) {
            _ if txn.succeeded => Ok(None),
            Some(response_op::Response::ResponseRange(mut range)) if !range.kvs.is_empty() => {
                Ok(range.kvs.pop().map(|found| found.value))
            }
            _ => Err(Error::MissingField { method: "Txn", field: "responses" }),
        }
    }

    /// Writes an etcd key unless it has a greater value.
    pub(crate) async fn etcd_raise(&self, key: Bytes, value: Bytes) -> Result<()> {
        // A comparison with the value of a missing key fails.
        let is_greater = Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Value.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::Value(value.clone())),
            range_end: Bytes::new(),
        };
        let put = request_op::Request::RequestPut(PutRequest { key, value, ..Default::default() });
        let failure = vec![RequestOp { request: Some(put) }];
        let request = TxnRequest { compare: vec![is_greater], success: Vec::new(), failure };
        self.call_etcd("Txn", request, |mut kv, request| async move { kv.txn(request).await }).await.map(drop)
    }

    /// The current version of an etcd key. That of a missing key has no value, and revision 0.
    pub(crate) async fn etcd_version(&self, key: Bytes) -> Result<KeyValue> {
        let found = self.etcd_range(RangeRequest { key: key.clone(), ..Default::default() }).await?.kvs.pop();
        Ok(found.unwrap_or(KeyValue { key, ..Default::default() }))
    }

    /// Writes all values if every key still has its `mod_revision`. After a retry, `false` may be due to this write.
    /// A full quota is reported as `OutOfRange`, so that it is not retried.
    pub(crate) async fn etcd_put_if_unchanged(&self, versions: Vec<KeyValue>) -> Result<bool> {
        let mut request = TxnRequest::default();
        for KeyValue { key, value, mod_revision, .. } in versions {
            request.compare.push(Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(mod_revision)),
                range_end: Bytes::new(),
            });
            let put = request_op::Request::RequestPut(PutRequest { key, value, ..Default::default() });
            request.success.push(RequestOp { request: Some(put) });
        }
        let send = |mut kv: KvClient<Channel>, request: TxnRequest| async move {
            kv.txn(request).await.map_err(|status| match status.code() {
                Code::ResourceExhausted => Status::out_of_range(status.message()),
                _ => status,
            })
        };
        Ok(self.call_etcd("Txn", request, send).await?.succeeded)
    }

    /// Deletes an etcd key, if it exists.
    pub async fn etcd_delete(&self, key: Bytes) -> Result<()> {
        let request = DeleteRangeRequest { key, ..Default::default() };
        let send = |mut kv: KvClient<_>, request| async move { kv.delete_range(request).await };
        self.call_etcd("DeleteRange", request, send).await.map(drop)
    }

    async fn read_etcd_pages(&self) -> Result<(i64, Vec<Pair>)> {
        let (mut key, mut revision, mut limit, mut pairs) = (NUL, 0, PAGE, Vec::new());
        loop {
            let request = RangeRequest { key, range_end: NUL, limit, revision, ..Default::default() };
            let page = self.etcd_range(request).await?;
            if revision == 0 {
                revision = page.header.ok_or(Error::MissingField { method: "Range", field: "header" })?.revision;
                limit = PAGE.max(page.count / MAX_PAGES);
            }
            let next = page.kvs.last().filter(|_| page.more).map(|last| [&last.key[..], b"\0"].concat());
            pairs.extend(page.kvs.into_iter().filter(|found| found.lease == 0).map(|found| (found.key, found.value)));
            match next {
                Some(next) => key = next.into(),
                None => return Ok((revision, pairs)),
            }
        }
    }

    async fn etcd_range(&self, request: RangeRequest) -> Result<RangeResponse> {
        self.call_etcd("Range", request, |mut kv, request| async move { kv.range(request).await }).await
    }

    async fn call_etcd<
        Q: Clone + Send + Sync,
        A: EtcdResponse,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    >(
        &self,
        method: &'static str,
        request: Q,
        send: impl Fn(KvClient<Channel>, Q) -> F + Sync,
    ) -> Result<A> {
        let send = |_, request| {
            let sent = send(KvClient::new(self.connection.channel()).max_decoding_message_size(usize::MAX), request);
            async move { Ok(sent.await?.map(A::with_header)) }
        };
        Ok(self.connection.call(method, request, send).await?.0)
    }
}
