//! However much clients write, memory and disk have their bounds.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest};
use proto::{BACKUP_RECORD_PREFIX, RANGE_DELETION_PREFIX, RESTORE_MARKER_PREFIX};
use storage::{Cf, Cursor, Reader};

use super::*;
use crate::ext::etcd::{MAX_BYTES, MAX_REQUEST_BYTES, MAX_RESERVED_BYTES};

#[test]
fn old_revisions_leave_the_disk_by_themselves() {
    let (engine, value) = (MemEngine::new(), "v".repeat(1 << 20));
    let mut etcd = open(&engine);
    (0..50).for_each(|_| drop(etcd.put(&put("k", &value)).unwrap()));
    let mut cursor = engine.cursor(Cf::Default, None, None).unwrap();
    cursor.seek_to_first();
    let mut records = 0;
    while cursor.valid() {
        records += 1;
        cursor.next();
    }
    assert!((30..=35).contains(&records), "{records}");
    assert_eq!(refusal(etcd.range(&RangeRequest { revision: 2, ..prefix("k") })), Refusal::Compacted);
}

#[test]
fn records_of_range_deletions_leave_the_recent_history() {
    let (mut etcd, record) = (new(), put(&format!("{RANGE_DELETION_PREFIX}ranges/v1"), &"v".repeat(19 << 10)));
    for _ in 0..2000 {
        etcd.put(&record).unwrap();
        etcd.range(&RangeRequest { revision: (etcd.revision() - 500).max(1), ..prefix("k") }).unwrap();
    }
    assert!(etcd.bytes().1 <= MAX_BYTES / 2 + 2 * record.value.len(), "{:?}", etcd.bytes());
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

/// Writes keys under a prefix until not even an empty value fits, and returns them.
fn fill(etcd: &mut Etcd<MemEngine>, prefix: &str) -> Vec<PutRequest> {
    let (mut written, mut length) = (Vec::new(), 1 << 20);
    loop {
        assert!(written.len() < 200, "the keys under {prefix} have no limit");
        let request = put(&format!("{prefix}{:03}", written.len()), &"v".repeat(length));
        match etcd.put(&request) {
            Ok(_) => written.push(request),
            rejected => {
                assert_eq!(refusal(rejected), Refusal::NoSpace);
                if length == 0 {
                    return written;
                }
                length /= 2;
            }
        }
    }
}

#[test]
fn reserved_keys_take_nothing_from_a_full_quota() {
    let markers = [RESTORE_MARKER_PREFIX, BACKUP_RECORD_PREFIX, RANGE_DELETION_PREFIX];
    let markers = markers.map(|prefix| put(&format!("{prefix}name"), &"v".repeat(1000)));
    let mut source = new();
    let backup = fill(&mut source, "/tinykv/restored/");
    for marker in &markers {
        source.put(marker).unwrap();
    }

    // A restore writes its marker first, and the scheduler may restart before the keys follow.
    let engine = MemEngine::new();
    for marker in &markers {
        open(&engine).put(marker).unwrap();
    }
    let mut target = open(&engine);
    for request in &backup {
        target.put(request).unwrap();
    }
    assert_eq!(target.bytes(), source.bytes());
    target.delete_range(&DeleteRangeRequest { key: markers[0].key.clone(), ..Default::default() }).unwrap();
    assert_eq!(refusal(target.put(&put("/tinykv/restored/more", ""))), Refusal::NoSpace);
}

#[test]
fn reserved_keys_have_a_limit_of_their_own() {
    let mut etcd = new();
    let written = fill(&mut etcd, RESTORE_MARKER_PREFIX);
    assert!((MAX_RESERVED_BYTES - 1000..=MAX_RESERVED_BYTES).contains(&etcd.bytes().0), "{:?}", etcd.bytes());
    let record = put(&format!("{BACKUP_RECORD_PREFIX}manual/cluster"), "1");
    assert_eq!(refusal(etcd.put(&record)), Refusal::NoSpace);
    etcd.put(&put("k", &"v".repeat(1 << 20))).unwrap();
    etcd.put(&written[0]).unwrap();
    etcd.delete_range(&DeleteRangeRequest { key: written[0].key.clone(), ..Default::default() }).unwrap();
    etcd.put(&record).unwrap();
}

#[test]
fn the_records_of_65536_keyspaces_fit() {
    let (mut etcd, id, time) = (new(), (1 << 24) - 1, u64::MAX.to_string());
    for kind in ["scheduled", "manual"] {
        etcd.put(&put(&format!("{BACKUP_RECORD_PREFIX}{kind}/keyspace/{id}"), &time)).unwrap();
    }
    etcd.put(&put(&format!("{RANGE_DELETION_PREFIX}{id}"), &time)).unwrap();
    let for_markers = 1 << 20;
    assert!(65_536 * etcd.bytes().0 + for_markers <= MAX_RESERVED_BYTES, "{:?}", etcd.bytes());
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
