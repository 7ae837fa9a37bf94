//! A disk that fills up and is emptied again, under a cluster that nobody restarts.
//!
//! The reserve that the stores keep is set a little below what is free now, and a file takes the rest: so the disk is full for the stores
//! long before it is for this machine.

use std::fs::File;
use std::path::Path;

use bytes::Bytes;
use proto::kvrpcpb::{CommitRequest, Mutation, PrewriteRequest, RawDeleteRequest, RawGetRequest, RawPutRequest};
use proto::tikvpb::{BatchCommandsRequest, batch_commands_request, batch_commands_response};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use test_cluster::ctl::{create_keyspace, run};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, rpc};

/// What other tests write or free meanwhile is less.
const MOST_MARGIN: u64 = 3 << 30;
/// A disk with less than four times as much is too full for these tests.
const LEAST_MARGIN: u64 = 512 << 20;

fn free(folder: &Path) -> u64 {
    let disk = statvfs(folder).expect("ask for free space");
    disk.f_bavail * disk.f_frsize
}

/// Puts at the leader; the region error's reason if the disk is full.
async fn put(cluster: &Cluster, key: &[u8]) -> Result<Option<String>, String> {
    let at = cluster.locate(key).await;
    let mut store = rpc::store_client(&at.address).await?;
    let request = RawPutRequest {
        context: Some(at.context()),
        key: key.to_vec().into(),
        value: vec![1; 100].into(),
        ..Default::default()
    };
    let answer = store.raw_put(request).await.map_err(|status| status.to_string())?.into_inner();
    match answer.region_error {
        None if answer.error.is_empty() => Ok(None),
        Some(error) if error.disk_full.is_some() => Ok(Some(error.message)),
        other => Err(format!("{other:?} {}", answer.error)),
    }
}

/// Prewrites a transaction whose locks expire at once, and returns the request that commits its first key.
async fn prewrite(cluster: &Cluster, keys: &[&'static str]) -> CommitRequest {
    let client = cluster.txn_client().await;
    let now = async || tikv_client::TimestampExt::version(&client.current_timestamp().await.expect("timestamp"));
    let (at, primary) = (cluster.locate(&storage::codec::encode_bytes(keys[0].as_bytes())).await, Bytes::from(keys[0]));
    let (context, start_version) = (Some(at.context()), now().await);
    let request = PrewriteRequest {
        context: context.clone(),
        mutations: keys
            .iter()
            .map(|&key| Mutation { key: key.into(), value: "new".into(), ..Default::default() })
            .collect(),
        primary_lock: primary.clone(),
        start_version,
        lock_ttl: 1,
        ..Default::default()
    };
    let mut store = rpc::store_client(&at.address).await.expect("connect");
    let response = store.kv_prewrite(request).await.expect("prewrite").into_inner();
    assert_eq!((response.region_error, response.errors), (None, Vec::new()));
    CommitRequest { context, start_version, commit_version: now().await, keys: vec![primary], ..Default::default() }
}

/// Commits through `BatchCommands`.
async fn commit_in_batch(cluster: &Cluster, commit: CommitRequest) {
    let at = cluster.locate(&storage::codec::encode_bytes(&commit.keys[0])).await;
    let cmd =
        Some(batch_commands_request::request::Cmd::Commit(CommitRequest { context: Some(at.context()), ..commit }));
    let requests = vec![batch_commands_request::Request { cmd }];
    let batch = BatchCommandsRequest { requests, request_ids: vec![1], ..Default::default() };
    let mut store = rpc::store_client(&at.address).await.expect("connect");
    let mut stream = store.batch_commands(futures_util::stream::iter([batch])).await.expect("a stream").into_inner();
    let response = stream.message().await.expect("a response").expect("a response").responses.remove(0).cmd;
    let Some(batch_commands_response::response::Cmd::Commit(response)) = response else { panic!("{response:?}") };
    assert_eq!((response.region_error, response.error), (None, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_writes_and_nothing_else_until_there_is_room() {
    let parent = test_cluster::default_parent();
    std::fs::create_dir_all(&parent).expect("create a folder");
    let free = free(&parent);
    let margin = (free / 4).min(MOST_MARGIN);
    assert!(margin >= LEAST_MARGIN, "{free} bytes of disk are free; this test needs {}", 4 * LEAST_MARGIN);
    let reserve = free - margin;
    let store_config = format!("[storage]\nreserve-space = {reserve}\n");
    let mut cluster = Cluster::start_with(Options::default().stable_leaders().store_config(store_config)).await;
    assert_eq!(put(&cluster, b"full/kept").await, Ok(None));
    assert_eq!(put(&cluster, b"full/removed").await, Ok(None));
    create_keyspace(&cluster, "shop").await;
    run(&cluster, &["--keyspace", "shop", "txn", "put", "a", "old"]);
    run(&cluster, &["--keyspace", "shop", "raw", "put", "a", "old"]);
    run(&cluster, &["txn", "put", "abandoned", "old"]);
    prewrite(&cluster, &["abandoned"]).await;
    let commit = prewrite(&cluster, &["a", "b"]).await;

    let ballast = cluster.folder().join("ballast");
    let file = File::create(&ballast).expect("create a file");
    fallocate(&file, FallocateFlags::empty(), 0, 2 * margin).expect("fill the disk");
    let refused = wait_until("writes to be refused", TIMEOUT, || async {
        put(&cluster, b"full/more").await?.ok_or_else(|| "it was written".to_owned())
    })
    .await;
    assert!(refused.contains("free disk space"), "{refused}");

    let at = cluster.locate(b"full/kept").await;
    let mut store = rpc::store_client(&at.address).await.expect("connect");
    let get = RawGetRequest { context: Some(at.context()), key: b"full/kept".to_vec().into(), ..Default::default() };
    let found = store.raw_get(get).await.expect("get").into_inner();
    assert_eq!((found.region_error, found.value.len()), (None, 100));
    let delete =
        RawDeleteRequest { context: Some(at.context()), key: b"full/removed".to_vec().into(), ..Default::default() };
    let deleted = store.raw_delete(delete).await.expect("delete").into_inner();
    assert_eq!((deleted.region_error, deleted.error.as_str()), (None, ""));

    commit_in_batch(&cluster, commit).await;
    assert_eq!(run(&cluster, &["txn", "get", "b"]).trim(), "new");
    assert_eq!(run(&cluster, &["txn", "get", "abandoned"]).trim(), "old");
    run(&cluster, &["txn", "delete", "a"]);
    run(&cluster, &["--keyspace", "shop", "txn", "delete", "a"]);
    run(&cluster, &["--keyspace", "shop", "raw", "delete", "a"]);
    run(&cluster, &["gc", "run", "--keep", "0s"]);

    std::fs::remove_file(&ballast).expect("remove a file");
    drop(file);
    wait_until("writes to be taken again", TIMEOUT, || async {
        put(&cluster, b"full/more").await?.map_or(Ok(()), Err)
    })
    .await;
    cluster.assert_running();
}
