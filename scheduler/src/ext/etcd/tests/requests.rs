//! What the model leaves out: orders and filters, and requests that make no sense.

use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::*;

use super::*;
use crate::ext::etcd::{News, Watch};

fn operations(requests: Vec<Request>) -> Vec<RequestOp> {
    requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect()
}

#[test]
fn an_owner_is_elected_as_sql_layers_do_it() {
    let mut etcd = new();
    let campaign = |etcd: &mut Etcd<_>, id: i64| {
        etcd.grant(&LeaseGrantRequest { id, ttl: 60 }, 0).unwrap();
        let key = Bytes::from(format!("owner/{id:x}"));
        let is_new = Compare {
            target: 1,
            key: key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Default::default()
        };
        let put = Request::RequestPut(PutRequest { key: key.clone(), lease: id, ..Default::default() });
        let get = Request::RequestRange(RangeRequest { key, ..Default::default() });
        let request =
            TxnRequest { compare: vec![is_new], success: operations(vec![put]), failure: operations(vec![get]) };
        etcd.txn(&request).unwrap().header.unwrap().revision
    };
    // Whoever is before him; nobody = he is the owner.
    let before = |etcd: &Etcd<_>, own: i64| {
        let (sort_order, sort_target) = (SortOrder::Descend as i32, SortTarget::Create as i32);
        found(
            etcd,
            &RangeRequest { max_create_revision: own - 1, sort_order, sort_target, limit: 1, ..prefix("owner/") },
        )
    };
    let revisions = [7, 5, 6].map(|id| campaign(&mut etcd, id));
    assert_eq!(
        revisions.map(|revision| before(&etcd, revision).pop()),
        [None, Some("owner/7".into()), Some("owner/5".into())]
    );
    let create = WatchCreateRequest { key: "owner/7".into(), start_revision: revisions[1], ..Default::default() };
    let mut watch = Watch::new(&create, 0);
    assert_eq!(etcd.news(&mut watch), News::Events(vec![]));
    etcd.revoke(7).unwrap();
    let News::Events(events) = etcd.news(&mut watch) else { panic!("nothing was compacted") };
    assert_eq!(events.iter().map(Event::r#type).collect::<Vec<_>>(), [event::EventType::Delete]);
    assert!(before(&etcd, revisions[1]).is_empty() && !before(&etcd, revisions[2]).is_empty());
}

#[test]
fn a_nested_transaction_compares_with_the_state_before_the_outer_one() {
    let is_absent = Compare { key: "a".into(), target_union: Some(TargetUnion::Version(0)), ..Default::default() };
    let success = operations(vec![Request::RequestPut(put("b", ""))]);
    let nested = Request::RequestTxn(TxnRequest { compare: vec![is_absent], success, ..Default::default() });
    let success = operations(vec![Request::RequestPut(put("a", "")), nested]);
    let mut etcd = new();
    etcd.txn(&TxnRequest { success, ..Default::default() }).unwrap();
    assert_eq!(found(&etcd, &prefix("b")), ["b"]);
}

#[test]
fn answers_are_sorted_and_filtered_before_they_are_cut() {
    let mut etcd = new();
    for (key, value) in [("k/c", "1"), ("k/a", "3"), ("k/b", "2"), ("k/c", "4")] {
        etcd.put(&put(key, value)).unwrap();
    }
    let sorted = |target: SortTarget, order: SortOrder| {
        let request = RangeRequest { sort_target: target as i32, sort_order: order as i32, ..prefix("k/") };
        found(&etcd, &request)
            .concat()
            .iter()
            .copied()
            .filter(|byte| !b"k/".contains(byte))
            .map(char::from)
            .collect::<String>()
    };
    assert_eq!(sorted(SortTarget::Key, SortOrder::None), "abc");
    assert_eq!(sorted(SortTarget::Key, SortOrder::Descend), "cba");
    assert_eq!(sorted(SortTarget::Create, SortOrder::None), "cab");
    assert_eq!(sorted(SortTarget::Mod, SortOrder::Descend), "cba");
    assert_eq!(sorted(SortTarget::Value, SortOrder::Ascend), "bac");
    assert_eq!(sorted(SortTarget::Version, SortOrder::Descend), "cab");

    let answer = etcd.range(&RangeRequest { limit: 1, min_mod_revision: 4, ..prefix("k/") }).unwrap();
    assert_eq!((answer.kvs[0].key.as_ref(), answer.more, answer.count), (&b"k/b"[..], true, 3));
    assert_eq!(found(&etcd, &RangeRequest { max_mod_revision: 3, ..prefix("k/") }), ["k/a"]);
    assert_eq!(found(&etcd, &RangeRequest { min_create_revision: 3, max_create_revision: 3, ..prefix("k/") }), ["k/a"]);
    let counted = etcd.range(&RangeRequest { count_only: true, ..prefix("k/") }).unwrap();
    assert_eq!((counted.kvs.len(), counted.count), (0, 3));
    let keys_only = etcd.range(&RangeRequest { keys_only: true, ..prefix("k/") }).unwrap();
    assert!(keys_only.kvs.iter().all(|kv| kv.value.is_empty() && kv.mod_revision > 1));
    assert!(
        found(&etcd, &RangeRequest { key: "k/c".into(), range_end: "k/a".into(), ..Default::default() }).is_empty()
    );
}

#[test]
fn parts_of_a_key_can_stay_as_they_are() {
    let mut etcd = new();
    etcd.grant(&LeaseGrantRequest { id: 1, ttl: 60 }, 0).unwrap();
    etcd.put(&PutRequest { lease: 1, ..put("k", "v") }).unwrap();
    etcd.put(&PutRequest { ignore_lease: true, ..put("k", "w") }).unwrap();
    let answer = etcd.put(&PutRequest { ignore_value: true, prev_kv: true, ..put("k", "") }).unwrap();
    let before = answer.prev_kv.unwrap();
    assert_eq!((before.value.as_ref(), before.lease, before.version), (&b"w"[..], 1, 2));
    let now = etcd.range(&RangeRequest { key: "k".into(), ..Default::default() }).unwrap().kvs.remove(0);
    assert_eq!((now.value.as_ref(), now.lease, now.version, now.create_revision), (&b"w"[..], 0, 3, 2));
    assert_eq!(refusal(etcd.put(&PutRequest { ignore_value: true, ..put("new", "") })), Refusal::KeyNotFound);
    assert_eq!(refusal(etcd.put(&PutRequest { ignore_value: true, ..put("k", "x") })), Refusal::ValueProvided);
    assert_eq!(
        refusal(etcd.put(&PutRequest { ignore_lease: true, lease: 1, ..put("k", "x") })),
        Refusal::LeaseProvided
    );
}

#[test]
fn requests_without_sense_are_refused_in_etcds_words() {
    let mut etcd = new();
    assert_eq!(refusal(etcd.put(&put("", "v"))), Refusal::EmptyKey);
    assert_eq!(refusal(etcd.delete_range(&DeleteRangeRequest::default())), Refusal::EmptyKey);
    assert_eq!(refusal(etcd.range(&RangeRequest::default())), Refusal::EmptyKey);
    assert_eq!(refusal(etcd.range(&RangeRequest { sort_order: 7, ..prefix("k") })), Refusal::InvalidSort);
    assert_eq!(refusal(etcd.range(&RangeRequest { revision: 9, ..prefix("k") })), Refusal::FutureRevision);
    assert_eq!(
        refusal(etcd.compact(&CompactionRequest { revision: 9, ..Default::default() })),
        Refusal::FutureRevision
    );
    assert_eq!(refusal(etcd.put(&PutRequest { lease: 4, ..put("k", "v") })), Refusal::LeaseNotFound);
    assert_eq!(Refusal::LeaseNotFound.to_string(), "etcdserver: requested lease not found");
    assert_eq!(etcd.revision(), 1, "nothing has changed");
}

#[test]
fn a_transaction_changes_no_key_twice() {
    let write = |key: &str| Request::RequestPut(put(key, "v"));
    let delete = |key: &str, end: &str| {
        Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.to_owned().into(),
            range_end: end.to_owned().into(),
            ..Default::default()
        })
    };
    let inner = |success, failure| {
        Request::RequestTxn(TxnRequest {
            success: operations(success),
            failure: operations(failure),
            ..Default::default()
        })
    };
    let run = |success: Vec<Request>| new().txn(&TxnRequest { success: operations(success), ..Default::default() });
    for twice in [
        vec![write("a"), write("a")],
        vec![write("b"), delete("a", "c")],
        vec![delete("a", "\0"), write("b")],
        vec![write("a"), inner(vec![], vec![write("a")])],
        vec![inner(vec![delete("a", "")], vec![]), inner(vec![write("a")], vec![])],
    ] {
        assert_eq!(refusal(run(twice)), Refusal::DuplicateKey);
    }
    run(vec![write("a"), delete("b", "c"), delete("b", "d"), inner(vec![write("d")], vec![write("d")])]).unwrap();
}

#[test]
fn a_watch_tells_what_passes_its_filters() {
    let mut etcd = new();
    let create = |filter: FilterType| WatchCreateRequest {
        filters: vec![filter as i32],
        start_revision: 1,
        ..Default::default()
    };
    etcd.put(&put("a", "1")).unwrap();
    etcd.delete_range(&DeleteRangeRequest { key: "a".into(), ..Default::default() }).unwrap();
    etcd.put(&put("b", "1")).unwrap();
    let told = |create: &WatchCreateRequest| match etcd.news(&mut Watch::new(create, 4)) {
        News::Events(events) => events.into_iter().map(|event| event.kv.unwrap().mod_revision).collect::<Vec<_>>(),
        News::Compacted(_) => panic!("nothing was compacted"),
    };
    // Without a key it is the smallest one.
    assert!(told(&create(FilterType::Noput)).is_empty());
    let all = |filter| WatchCreateRequest { range_end: "\0".into(), ..create(filter) };
    assert_eq!(told(&all(FilterType::Noput)), [3]);
    assert_eq!(told(&all(FilterType::Nodelete)), [2, 4]);
    assert!(told(&WatchCreateRequest { start_revision: 0, ..all(FilterType::Noput) }).is_empty());
    assert!(
        Watch::new(&WatchCreateRequest { key: "b".into(), range_end: "a".into(), ..Default::default() }, 4).is_empty()
    );
}

#[test]
fn who_is_far_behind_is_told_everything_in_pieces() {
    let mut etcd = new();
    let value = "v".repeat(300 << 10);
    let keys: Vec<String> = (0..10).map(|number| format!("k/{number}")).collect();
    keys.iter().for_each(|key| drop(etcd.put(&put(key, &value)).unwrap()));
    let all = WatchCreateRequest { range_end: "\0".into(), start_revision: 1, ..Default::default() };
    let (mut watch, mut told, mut pieces) = (Watch::new(&all, 0), Vec::new(), 0);
    while !watch.is_up_to(etcd.revision()) {
        let News::Events(events) = etcd.news(&mut watch) else { panic!("nothing was compacted") };
        told.extend(events.into_iter().map(|event| event.kv.unwrap().key));
        pieces += 1;
    }
    assert!(told == keys && pieces > 2, "{told:?} in {pieces} pieces");
}
