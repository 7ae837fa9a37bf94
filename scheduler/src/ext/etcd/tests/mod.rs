//! Tests of the small etcd: any requests against a model of it, and what matters one by one.

mod any_order;
mod commits;
mod compaction;
mod leases;
mod limits;
mod model;
mod pieces;
mod requests;

use bytes::Bytes;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use storage::MemEngine;

use super::{Etcd, Refusal, Result};
use crate::state::Error;

fn open(engine: &MemEngine) -> Etcd<MemEngine> {
    Etcd::open(engine.clone(), 0).unwrap()
}

fn new() -> Etcd<MemEngine> {
    open(&MemEngine::new())
}

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() }
}

/// All keys that begin like this one.
fn prefix(key: &str) -> RangeRequest {
    let mut range_end = key.as_bytes().to_vec();
    *range_end.last_mut().unwrap() += 1;
    RangeRequest { key: key.to_owned().into(), range_end: range_end.into(), ..Default::default() }
}

/// The keys that an answer has, in its order.
fn found(etcd: &Etcd<MemEngine>, request: &RangeRequest) -> Vec<Bytes> {
    etcd.range(request).unwrap().kvs.into_iter().map(|kv| kv.key).collect()
}

fn refusal<T: std::fmt::Debug>(outcome: Result<T>) -> Refusal {
    match outcome {
        Err(Error::Etcd(refusal)) => refusal,
        other => panic!("{other:?} is no refusal"),
    }
}
