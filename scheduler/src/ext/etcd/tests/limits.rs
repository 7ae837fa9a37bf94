//! However much clients write, memory and disk have their bounds.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest};
use storage::{Cf, Cursor, Reader};

use super::*;
use crate::ext::etcd::{KEPT_REVISIONS, MAX_BYTES, MAX_REQUEST_BYTES, News, Watch};

#[test]
fn old_revisions_go_by_themselves() {
    let engine = MemEngine::new();
    let mut etcd = open(&engine);
    for number in 0..5 * KEPT_REVISIONS {
        etcd.put(&put("k", &number.to_string())).unwrap();
    }
    let mut cursor = engine.cursor(Cf::Default, None, None).unwrap();
    cursor.seek_to_first();
    let mut records = 0;
    while cursor.valid() {
        records += 1;
        cursor.next();
    }
    assert!((KEPT_REVISIONS..=2 * KEPT_REVISIONS + 3).contains(&records), "{records}");
    let read = |revision| etcd.range(&RangeRequest { revision, ..prefix("k") });
    assert_eq!(read(etcd.revision() - KEPT_REVISIONS).unwrap().kvs.len(), 1);
    assert_eq!(refusal(read(2)), Refusal::Compacted);
    let behind = WatchCreateRequest { key: "k".into(), start_revision: 2, ..Default::default() };
    assert!(matches!(etcd.news(&mut Watch::new(&behind, 0)), News::Compacted(_)));
}

#[test]
fn large_keys_are_refused_when_there_are_too_many_and_deleting_helps() {
    let mut etcd = new();
    let value = "v".repeat(MAX_REQUEST_BYTES - 100);
    let most = MAX_BYTES / value.len();
    for number in 0..most {
        // Written twice, so that there is something old, too.
        etcd.put(&put(&format!("k/{number}"), &value)).unwrap();
        etcd.put(&put(&format!("k/{number}"), &value)).unwrap();
        let (live, past) = etcd.bytes();
        assert!(live <= MAX_BYTES && past <= MAX_BYTES / 2 + 2 * value.len(), "{live} {past}");
    }
    let revision = etcd.revision();
    assert_eq!(refusal(etcd.put(&put("k/more", &value))), Refusal::NoSpace);
    assert_eq!(etcd.revision(), revision);
    etcd.put(&put("k/0", "small")).unwrap();
    etcd.put(&put("k/more", &value)).unwrap();
    let all = prefix("k/");
    etcd.delete_range(&DeleteRangeRequest { key: all.key, range_end: all.range_end, prev_kv: false }).unwrap();
    assert_eq!(etcd.bytes().0, 0);
    etcd.put(&put("k/more", &value)).unwrap();
    assert_eq!(refusal(etcd.put(&put("k", &"v".repeat(MAX_REQUEST_BYTES)))), Refusal::TooLarge);
}

#[test]
fn transactions_have_a_length() {
    let put = |number: usize| RequestOp { request: Some(Request::RequestPut(put(&format!("k/{number}"), ""))) };
    let txn = |count| TxnRequest { success: (0..count).map(put).collect(), ..Default::default() };
    let mut etcd = new();
    etcd.txn(&txn(128)).unwrap();
    assert_eq!(refusal(etcd.txn(&txn(129))), Refusal::TooManyOperations);
    let nested = (0..10).map(|_| RequestOp { request: Some(Request::RequestTxn(txn(120))) }).collect();
    let nested = TxnRequest { failure: nested, ..Default::default() };
    assert_eq!(refusal(etcd.txn(&nested)), Refusal::TooManyOperations);
}
