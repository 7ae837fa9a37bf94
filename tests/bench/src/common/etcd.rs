//! The etcd requests that the benchmarks compare with.

use bytes::Bytes;
use client::Pair;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};
use tonic::transport::Channel;

use super::load::Outcome;

/// etcd's default limit on the operations of a transaction.
pub const MAX_OPERATIONS: usize = 128;
const MISSING: &str = "a preloaded key is missing";

pub async fn put(channel: &Channel, key: Bytes, value: Bytes) -> Outcome {
    let response = KvClient::new(channel.clone()).put(PutRequest { key, value, ..Default::default() }).await;
    Ok(response.map(drop)?)
}

/// Puts the pairs if all conditions hold. Returns whether they did.
pub async fn put_if(channel: &Channel, compare: Vec<Compare>, pairs: Vec<Pair>) -> Outcome<bool> {
    let put = |(key, value)| Request::RequestPut(PutRequest { key, value, ..Default::default() });
    let success = pairs.into_iter().map(|pair| RequestOp { request: Some(put(pair)) }).collect();
    let response = KvClient::new(channel.clone()).txn(TxnRequest { compare, success, failure: Vec::new() }).await;
    Ok(response?.into_inner().succeeded)
}

/// Reads a key that must exist, and returns its revision.
pub async fn get(channel: &Channel, key: Bytes, serializable: bool) -> Outcome<i64> {
    let request = RangeRequest { key, serializable, ..Default::default() };
    Ok(KvClient::new(channel.clone()).range(request).await?.get_ref().kvs.first().ok_or(MISSING)?.mod_revision)
}

/// Reads the pairs of a range, and returns their number.
pub async fn scan(channel: &Channel, key: Bytes, range_end: Bytes) -> Outcome<usize> {
    let request = RangeRequest { key, range_end, ..Default::default() };
    Ok(KvClient::new(channel.clone()).range(request).await?.get_ref().kvs.len())
}

/// Puts `value` on the condition that `key` exists, in one request.
pub async fn put_if_exists(channel: &Channel, key: Bytes, value: Bytes) -> Outcome {
    let exists = revision_is(&key, CompareResult::NotEqual, 0);
    put_if(channel, vec![exists], vec![(key, value)]).await?.then_some(()).ok_or_else(|| MISSING.into())
}

/// Reads `key`, and puts `value` if the key is unchanged. Retries after a conflict.
pub async fn read_and_write(channel: &Channel, key: Bytes, value: Bytes) -> Outcome {
    loop {
        let revision = get(channel, key.clone(), false).await?;
        let is_unchanged = revision_is(&key, CompareResult::Equal, revision);
        if put_if(channel, vec![is_unchanged], vec![(key.clone(), value.clone())]).await? {
            return Ok(());
        }
    }
}

fn revision_is(key: &Bytes, result: CompareResult, revision: i64) -> Compare {
    let (target, target_union) = (CompareTarget::Mod as i32, Some(TargetUnion::ModRevision(revision)));
    Compare { result: result as i32, target, key: key.clone(), target_union, ..Default::default() }
}
