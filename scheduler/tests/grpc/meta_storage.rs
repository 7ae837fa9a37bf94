//! `MetaStorage` on the scheduler's etcd, and the refusal of a TiDB that is too new.

use proto::etcdserverpb::event::EventType;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{self, CompactionRequest, RangeRequest};
use proto::meta_storagepb::metastorage_client::MetaStorageClient;
use proto::meta_storagepb::*;
use tonic::Code;

use crate::common::*;

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), prev_kv: true, ..Default::default() }
}

fn watch_from(start_revision: i64) -> WatchRequest {
    WatchRequest { key: "k/".into(), range_end: "k0".into(), start_revision, prev_kv: true, header: None }
}

#[tokio::test]
async fn meta_storage_reads_and_writes_the_keys_of_etcd() {
    let scheduler = TestScheduler::start().await;
    let mut client = MetaStorageClient::new(scheduler.channel().await);
    let all = GetRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let empty = client.get(all.clone()).await.unwrap().into_inner();
    assert_eq!((empty.count, empty.header.unwrap().cluster_id), (0, CLUSTER_ID));

    let first = client.put(put("k/a", "old")).await.unwrap().into_inner().header.unwrap().revision;
    assert_eq!(client.put(put("k/a", "new")).await.unwrap().into_inner().prev_kv.unwrap().value, "old");
    client.put(put("k/b", "other")).await.unwrap();
    let page = client.get(GetRequest { limit: 1, ..all.clone() }).await.unwrap().into_inner();
    assert_eq!((page.kvs.len(), page.more, page.count), (1, true, 2));
    assert_eq!(client.get(GetRequest { revision: first, ..all.clone() }).await.unwrap().get_ref().kvs[0].value, "old");
    let range = RangeRequest { key: "k/a".into(), ..Default::default() };
    assert_eq!(KvClient::new(scheduler.channel().await).range(range).await.unwrap().get_ref().kvs[0].value, "new");

    let delete = DeleteRequest { key: "k/".into(), range_end: "k0".into(), prev_kv: true, header: None };
    let deleted = client.delete(delete).await.unwrap().into_inner();
    assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (2, 2));

    assert_eq!(client.put(PutRequest { lease: 5, ..put("k/a", "") }).await.unwrap_err().code(), Code::NotFound);
    let header = Some(RequestHeader { cluster_id: CLUSTER_ID + 1, ..Default::default() });
    assert_eq!(client.get(GetRequest { header, ..all }).await.unwrap_err().code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn a_watch_gets_past_and_new_events_and_ends_with_the_scheduler() {
    let scheduler = TestScheduler::start().await;
    let mut client = MetaStorageClient::new(scheduler.channel().await);
    let first = client.put(put("k/a", "old")).await.unwrap().into_inner().header.unwrap().revision;
    let mut watch = client.watch(watch_from(first)).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().events[0].kv.as_ref().unwrap().value, "old");

    client.put(put("unwatched", "")).await.unwrap();
    client.delete(DeleteRequest { key: "k/a".into(), ..Default::default() }).await.unwrap();
    let event = watch.message().await.unwrap().unwrap().events.remove(0);
    assert_eq!((event.r#type(), event.prev_kv.unwrap().value), (EventType::Delete, "old".into()));

    let reversed = WatchRequest { range_end: "a".into(), ..watch_from(0) };
    assert_eq!(client.watch(reversed).await.unwrap_err().code(), Code::InvalidArgument);
    scheduler.stop().await;
    assert_eq!(watch.message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_watch_of_compacted_revisions_says_where_to_resume() {
    let scheduler = TestScheduler::start().await;
    let mut client = MetaStorageClient::new(scheduler.channel().await);
    client.put(put("k/a", "old")).await.unwrap();
    let revision = client.put(put("k/a", "new")).await.unwrap().into_inner().header.unwrap().revision;
    let compaction = CompactionRequest { revision, physical: false };
    KvClient::new(scheduler.channel().await).compact(compaction).await.unwrap();

    let mut watch = client.watch(watch_from(revision - 1)).await.unwrap().into_inner();
    let last = watch.message().await.unwrap().unwrap();
    assert_eq!(last.compact_revision, revision);
    assert_eq!(last.header.unwrap().error.unwrap().r#type(), ErrorType::DataCompacted);
    assert_eq!(watch.message().await.unwrap(), None);
}

#[tokio::test]
async fn tidb_5_and_later_cannot_register() {
    let scheduler = TestScheduler::start().await;
    let mut client = KvClient::new(scheduler.channel().await);
    let mut register = async |key: &'static str, version: &str| {
        let value = format!(r#"{{"version":"{version}","ddl_id":"1"}}"#).into();
        client.put(etcdserverpb::PutRequest { key: key.into(), value, ..Default::default() }).await
    };
    for (version, name) in [("5.7.25-TiDB-v5.0.0", "TiDB 5 "), ("8.0.11-TiDB-v10.1.0-beta", "TiDB 10 ")] {
        let refusal = register("/tidb/server/info/1", version).await.unwrap_err();
        assert!(refusal.code() == Code::Unimplemented && refusal.message().starts_with(name), "{refusal}");
    }
    register("/tidb/server/info/1", "5.7.25-TiDB-v4.0.16").await.unwrap();
    register("/tidb/server/info/1", "5.7.25-TiDB-None").await.unwrap();
    register("/inventory/1", "8.0.11-TiDB-v8.5.3").await.unwrap();
}
