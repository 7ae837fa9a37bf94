//! Any requests in any order are answered as by the model, also behind a crash; and every revision can be read, and
//! followed from.

use bytes::Bytes;
use fuzz::proptest::collection::vec;
use fuzz::proptest::prelude::*;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;
use storage::{Engine, MemEngine};

use super::model::{self, Model};
use super::{open, refusal};
use crate::ext::etcd::{Etcd, News, Refusal, SerializableReader, Watch};
use crate::state::Error;

#[derive(Debug, Clone)]
enum Step {
    Txn(TxnRequest),
    Grant(i64),
    Revoke(i64),
    /// That many revisions back.
    Compact(i64),
    /// The disk takes nothing while somebody asks for this.
    Refused(TxnRequest),
    Crash,
}

fn key() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["a", "b", "ba", "c"]).prop_map(Bytes::from)
}

fn end() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["", "", "\0", "b", "c", "d"]).prop_map(Bytes::from)
}

fn compare() -> impl Strategy<Value = Compare> {
    let target = prop_oneof![
        (0..3i64).prop_map(|n| (CompareTarget::Version, TargetUnion::Version(n))),
        (0..9i64).prop_map(|n| (CompareTarget::Create, TargetUnion::CreateRevision(n))),
        (0..9i64).prop_map(|n| (CompareTarget::Mod, TargetUnion::ModRevision(n))),
        (0..3i64).prop_map(|n| (CompareTarget::Lease, TargetUnion::Lease(n))),
        (0..3i64).prop_map(|n| (CompareTarget::Value, TargetUnion::Value(n.to_string().into()))),
    ];
    (target, key(), end(), CompareResult::Equal as i32..=CompareResult::NotEqual as i32).prop_map(
        |((target, union), key, range_end, result)| Compare {
            result,
            target: target as i32,
            key,
            range_end,
            target_union: Some(union),
        },
    )
}

fn operation() -> impl Strategy<Value = Request> {
    let put = (key(), 0..3u8, 0..3i64, any::<bool>()).prop_map(|(key, value, lease, prev_kv)| {
        Request::RequestPut(PutRequest { key, value: value.to_string().into(), lease, prev_kv, ..Default::default() })
    });
    prop_oneof![
        3 => put,
        1 => (key(), end(), any::<bool>()).prop_map(|(key, range_end, prev_kv)| {
            Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv })
        }),
        1 => (key(), end(), 0..3i64).prop_map(|(key, range_end, limit)| {
            Request::RequestRange(RangeRequest { key, range_end, limit, ..Default::default() })
        }),
    ]
}

fn txn() -> impl Strategy<Value = TxnRequest> {
    let flat = |operations: BoxedStrategy<Request>| {
        let branch = move || vec(operations.clone().prop_map(|request| RequestOp { request: Some(request) }), 0..4);
        (vec(compare(), 0..2), branch(), branch()).prop_map(|(compare, success, failure)| TxnRequest {
            compare,
            success,
            failure,
        })
    };
    let inner = flat(operation().boxed()).prop_map(Request::RequestTxn);
    flat(prop_oneof![6 => operation(), 1 => inner].boxed())
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => txn().prop_map(Step::Txn),
        2 => (1..3i64).prop_map(Step::Grant),
        1 => (1..3i64).prop_map(Step::Revoke),
        1 => (0..5i64).prop_map(Step::Compact),
        1 => txn().prop_map(Step::Refused),
        1 => Just(Step::Crash),
    ]
}

/// Most transactions are one request, and that has a call of its own.
fn carry_out(etcd: &mut Etcd<MemEngine>, request: &TxnRequest) -> crate::state::Result<TxnResponse> {
    use response_op::Response;
    let [RequestOp { request: Some(only) }] = &request.success[..] else { return etcd.txn(request) };
    let response = match only {
        Request::RequestPut(put) if request.compare.is_empty() => Response::ResponsePut(etcd.put(put)?),
        Request::RequestDeleteRange(delete) if request.compare.is_empty() => {
            Response::ResponseDeleteRange(etcd.delete_range(delete)?)
        }
        _ => return etcd.txn(request),
    };
    let responses = vec![ResponseOp { response: Some(response) }];
    let header = Some(ResponseHeader { revision: etcd.revision(), ..Default::default() });
    Ok(TxnResponse { header, succeeded: true, responses })
}

/// Reads and follows the keys from a revision.
fn look_back(etcd: &Etcd<MemEngine>, model: &Model, compacted: i64, revision: i64) {
    let all = RangeRequest { key: "a".into(), range_end: "\0".into(), revision, ..Default::default() };
    let create = WatchCreateRequest {
        key: "a".into(),
        range_end: "\0".into(),
        start_revision: revision,
        prev_kv: true,
        ..Default::default()
    };
    let news = etcd.news(&mut Watch::new(&create, etcd.revision()));
    if revision < compacted {
        assert_eq!(refusal(etcd.range(&all)), Refusal::Compacted);
        assert_eq!(news, News::Compacted(compacted));
        return;
    }
    let header = Some(ResponseHeader { revision: model.revision(), ..Default::default() });
    assert_eq!(etcd.range(&all).unwrap(), model::range(&all, &model.states[revision as usize], header));
    assert_eq!(news, News::Events(model.events[revision as usize..].concat()));
}

proptest! {
    #![proptest_config(fuzz::cases(300))]

    #[test]
    fn it_answers_as_the_model(steps in vec((step(), any::<prop::sample::Index>()), 1..40)) {
        let (mut engine, mut model, mut compacted) = (MemEngine::new(), Model::new(), 0);
        let (mut etcd, mut local) = (open(&engine), SerializableReader::default());
        for (step, back) in steps {
            match step {
                Step::Txn(request) => match carry_out(&mut etcd, &request) {
                    Err(Error::Etcd(Refusal::DuplicateKey)) => {}
                    Err(Error::Etcd(refusal)) => prop_assert_eq!(model.txn(&request), Err(refusal)),
                    outcome => prop_assert_eq!(outcome.map_err(|_| Refusal::NoSpace), model.txn(&request)),
                },
                Step::Grant(id) => {
                    let granted = etcd.grant(&LeaseGrantRequest { id, ttl: 9 }, 0).is_ok();
                    prop_assert_eq!(granted, model.leases.insert(id));
                }
                Step::Revoke(id) => prop_assert_eq!(etcd.revoke(id).is_ok(), model.revoke(id)),
                Step::Compact(back) => {
                    let revision = model.revision() - back;
                    let is_new = revision > compacted;
                    prop_assert_eq!(etcd.compact(&CompactionRequest { revision, physical: true }).is_ok(), is_new);
                    compacted = compacted.max(revision);
                }
                Step::Refused(request) => {
                    engine.faults().set_free_bytes(Some(0));
                    let before = etcd.revision();
                    let outcome = carry_out(&mut etcd, &request);
                    prop_assert!(outcome.is_err() || etcd.revision() == before);
                    engine.faults().clear();
                }
                Step::Crash => {
                    engine = engine.crash(0);
                    let again = open(&engine);
                    prop_assert_eq!(again.history.readable(), etcd.history.readable(), "what is on disk is not what was in memory");
                    etcd = again;
                }
            }
            prop_assert_eq!(etcd.revision(), model.revision());
            let revision = 1 + back.index(model.revision() as usize) as i64;
            look_back(&etcd, &model, compacted, revision);
            // Not after every step, so that the reader also falls several revisions and compactions behind.
            if back.index(3) > 0 {
                local.catch_up(&engine.snapshot()).unwrap();
                let all = RangeRequest { key: "a".into(), range_end: "\0".into(), revision, ..Default::default() };
                prop_assert_eq!(local.range(&all, usize::MAX).ok(), etcd.range(&all).ok());
            }
        }
    }
}
