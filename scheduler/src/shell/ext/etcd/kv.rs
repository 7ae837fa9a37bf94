//! `etcdserverpb.KV`.

use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse,
    RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use storage::Engine;
use tonic::{Request, Response, Status};

use super::EtcdService;
use crate::ext::etcd::{SerializableReader, only_reads};
use crate::shell::lanes::Lane;
use crate::state::Error;

/// SQL layers read garbage collection's safe point under this key, as a decimal number, whoever collects the garbage.
/// One of them may have written it, too.
const SAVED_SAFE_POINT: &[u8] = b"/tidb/store/gcworker/saved_safe_point";

#[tonic::async_trait]
impl<E: Engine> Kv for EtcdService<E> {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let (client, request) = (request.remote_addr(), request.into_inner());
        if request.serializable {
            let _permit = self.0.lanes.enter(Lane::SerializableReads).await?;
            return self.0.answer_locally(client, |local, room| {
                let mut answer = local.range(&request, room)?;
                if safe_point_scope(&request) == Some(None) {
                    add_safe_point(&request, &mut answer, local.gc_safe_point());
                }
                Ok(answer)
            });
        }
        let mut answer = self.0.answer_read(lane_of(&request.key), client, |etcd, _| etcd.range(&request)).await?;
        if let Some(keyspace) = safe_point_scope(&request) {
            let _permit = self.0.lanes.enter(Lane::Clients).await?;
            // A keyspace that does not exist has no safe point.
            let safe_point =
                self.0.with_cluster(|cluster| Ok(cluster.txn_safe_point(keyspace, self.0.now_ms()).unwrap_or(0)));
            let safe_point = safe_point.map_err(|error| match error {
                Error::Storage(cause) => self.0.broken(&cause),
                error => Status::internal(error.to_string()),
            })?;
            add_safe_point(&request, answer.get_mut(), safe_point);
        }
        Ok(answer)
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        super::tidb_version::check(request.get_ref())?;
        let lane = lane_of(&request.get_ref().key);
        self.0.answer_write(lane, request.remote_addr(), |etcd, _| etcd.put(request.get_ref())).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let lane = lane_of(&request.get_ref().key);
        self.0.answer_write(lane, request.remote_addr(), |etcd, _| etcd.delete_range(request.get_ref())).await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        if SerializableReader::serves(request.get_ref()) {
            let _permit = self.0.lanes.enter(Lane::SerializableReads).await?;
            return self.0.answer_locally(request.remote_addr(), |local, room| local.txn(request.get_ref(), room));
        }
        let lane = request.get_ref().compare.first().map_or(Lane::Etcd, |compare| lane_of(&compare.key));
        if only_reads(request.get_ref()) {
            return self.0.answer_read(lane, request.remote_addr(), |etcd, _| etcd.txn(request.get_ref())).await;
        }
        self.0.answer_write(lane, request.remote_addr(), |etcd, _| etcd.txn(request.get_ref())).await
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        self.0.answer_write(Lane::Etcd, request.remote_addr(), |etcd, _| etcd.compact(request.get_ref())).await
    }
}

/// Announcements of range deletions must be renewed in time, so they do not queue behind applications' requests.
fn lane_of(key: &[u8]) -> Lane {
    if proto::is_reserved_etcd_key(key) { Lane::ReservedKeys } else { Lane::Etcd }
}

/// If the request reads the newest version of a safe point's key: its keyspace, or `None` for the cluster's.
fn safe_point_scope(request: &RangeRequest) -> Option<Option<u32>> {
    let is_newest = request.range_end.is_empty() && request.revision <= 0;
    match request.key.strip_suffix(SAVED_SAFE_POINT).filter(|_| is_newest)? {
        b"" => Some(None),
        prefix => std::str::from_utf8(prefix.strip_prefix(b"/keyspaces/tidb/")?).ok()?.parse().ok().map(Some),
    }
}

/// Puts the scheduler's own safe point in the place of an older one, or of none.
fn add_safe_point(request: &RangeRequest, answer: &mut RangeResponse, safe_point: u64) {
    let written = answer.kvs.first().and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse().ok());
    if safe_point <= written.unwrap_or(0) {
        return;
    }
    let is_written = std::mem::replace(&mut answer.count, 1) > 0;
    // The made-up key has revision 1, so only a lower bound can filter it out.
    let is_filtered = request.min_mod_revision.max(request.min_create_revision) > 1;
    if !(is_written || is_filtered || request.count_only) {
        let key = request.key.clone();
        answer.kvs = vec![KeyValue { key, create_revision: 1, mod_revision: 1, version: 1, ..KeyValue::default() }];
    }
    if let Some(kv) = answer.kvs.first_mut().filter(|_| !request.keys_only) {
        kv.value = safe_point.to_string().into();
    }
}
