//! Etcd as one can check it by eye: a copy of all keys at every revision, and the events between them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::*;

use crate::ext::etcd::Refusal;

pub type Keys = BTreeMap<Bytes, KeyValue>;

pub struct Model {
    /// The keys at each revision; there is no revision 0, and nothing at revision 1.
    pub states: Vec<Keys>,
    /// What has made each revision.
    pub events: Vec<Vec<Event>>,
    pub leases: BTreeSet<i64>,
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..Default::default() })
}

fn is_meant(key: &Bytes, from: &Bytes, end: &Bytes) -> bool {
    if end.is_empty() { key == from } else { key >= from && (end == &[0][..] || key < end) }
}

fn select(keys: &Keys, from: &Bytes, end: &Bytes) -> Vec<KeyValue> {
    keys.values().filter(|kv| is_meant(&kv.key, from, end)).cloned().collect()
}

impl Model {
    pub fn new() -> Self {
        Self { states: vec![Keys::new(); 2], events: vec![Vec::new(); 2], leases: BTreeSet::new() }
    }

    pub fn revision(&self) -> i64 {
        self.states.len() as i64 - 1
    }

    /// Carries out a transaction. A refused one changes nothing.
    pub fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, Refusal> {
        let (mut keys, mut events) = (self.states[self.states.len() - 1].clone(), Vec::new());
        let answer = self.branch(request, &mut keys, &mut events)?;
        self.add(keys, events);
        Ok(answer)
    }

    fn add(&mut self, keys: Keys, events: Vec<Event>) {
        if !events.is_empty() {
            self.states.push(keys);
            self.events.push(events);
        }
    }

    fn branch(&self, request: &TxnRequest, now: &mut Keys, events: &mut Vec<Event>) -> Result<TxnResponse, Refusal> {
        let before = &self.states[self.states.len() - 1];
        let succeeded = request.compare.iter().all(|compare| holds(compare, before));
        let mut responses = Vec::new();
        for operation in if succeeded { &request.success } else { &request.failure } {
            let next = self.revision() + 1;
            let now_at = |events: &[Event]| header(next - i64::from(events.is_empty()));
            let response = match operation.request.as_ref().unwrap() {
                Request::RequestRange(request) => Response::ResponseRange(range(request, now, now_at(events))),
                Request::RequestPut(request) => {
                    let prev_kv = put(request, now, events, next, &self.leases)?;
                    Response::ResponsePut(PutResponse { header: header(next), prev_kv })
                }
                Request::RequestDeleteRange(request) => {
                    let gone = select(now, &request.key, &request.range_end);
                    gone.iter().for_each(|kv| delete(kv, now, events, next));
                    Response::ResponseDeleteRange(DeleteRangeResponse {
                        header: now_at(events),
                        deleted: gone.len() as i64,
                        prev_kvs: if request.prev_kv { gone } else { vec![] },
                    })
                }
                Request::RequestTxn(request) => Response::ResponseTxn(self.branch(request, now, events)?),
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        let revision = self.revision() + i64::from(!events.is_empty());
        Ok(TxnResponse { header: header(revision), succeeded, responses })
    }

    /// Ends a lease, with its keys.
    pub fn revoke(&mut self, lease: i64) -> bool {
        let (mut keys, mut events) = (self.states[self.states.len() - 1].clone(), Vec::new());
        let gone: Vec<KeyValue> = keys.values().filter(|kv| kv.lease == lease).cloned().collect();
        gone.iter().for_each(|kv| delete(kv, &mut keys, &mut events, self.revision() + 1));
        self.add(keys, events);
        self.leases.remove(&lease)
    }
}

fn holds(compare: &Compare, keys: &Keys) -> bool {
    let found = select(keys, &compare.key, &compare.range_end);
    let absent =
        (found.is_empty() && !matches!(compare.target_union, Some(TargetUnion::Value(_)))).then(KeyValue::default);
    let mut all = found.iter().chain(&absent).peekable();
    all.peek().is_some()
        && all.all(|kv| {
            let ordering = match compare.target_union.as_ref().unwrap() {
                TargetUnion::Version(asked) => kv.version.cmp(asked),
                TargetUnion::CreateRevision(asked) => kv.create_revision.cmp(asked),
                TargetUnion::ModRevision(asked) => kv.mod_revision.cmp(asked),
                TargetUnion::Lease(asked) => kv.lease.cmp(asked),
                TargetUnion::Value(asked) => kv.value.cmp(asked),
            };
            [ordering.is_eq(), ordering.is_gt(), ordering.is_lt(), ordering.is_ne()][compare.result as usize]
        })
}

/// Without sorting and filters, which have tests of their own.
pub fn range(request: &RangeRequest, keys: &Keys, header: Option<ResponseHeader>) -> RangeResponse {
    let mut kvs = select(keys, &request.key, &request.range_end);
    let count = kvs.len() as i64;
    kvs.truncate(if request.limit == 0 { kvs.len() } else { request.limit as usize });
    RangeResponse { header, more: (kvs.len() as i64) < count, kvs, count }
}

fn put(
    request: &PutRequest,
    keys: &mut Keys,
    events: &mut Vec<Event>,
    revision: i64,
    leases: &BTreeSet<i64>,
) -> Result<Option<KeyValue>, Refusal> {
    if request.lease != 0 && !leases.contains(&request.lease) {
        return Err(Refusal::LeaseNotFound);
    }
    let before = keys.get(&request.key).cloned();
    let kv = KeyValue {
        key: request.key.clone(),
        create_revision: before.as_ref().map_or(revision, |before| before.create_revision),
        mod_revision: revision,
        version: before.as_ref().map_or(0, |before| before.version) + 1,
        value: request.value.clone(),
        lease: request.lease,
    };
    keys.insert(request.key.clone(), kv.clone());
    events.push(Event { r#type: event::EventType::Put as i32, kv: Some(kv), prev_kv: before.clone() });
    Ok(before.filter(|_| request.prev_kv))
}

fn delete(kv: &KeyValue, keys: &mut Keys, events: &mut Vec<Event>, revision: i64) {
    keys.remove(&kv.key);
    let deleted = KeyValue { key: kv.key.clone(), mod_revision: revision, ..Default::default() };
    events.push(Event { r#type: event::EventType::Delete as i32, kv: Some(deleted), prev_kv: Some(kv.clone()) });
}
