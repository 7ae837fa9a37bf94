//! Every call reports an oversized key or value in the same way, whichever layer rejects it.

use client::{Bytes, CallError, Client, Mode};
use test_cluster::Cluster;

use super::one_store;

async fn writes(client: &Client, key: Bytes, value: Bytes) -> Vec<Result<(), CallError>> {
    let (raw, transactions) = (client.raw(), client.transactions());
    let mut results = vec![
        raw.put(key.clone(), value.clone()).await,
        raw.batch_put([(key.clone(), value.clone()), ("z".into(), "small".into())]).await,
        raw.compare_and_swap(key.clone(), None, value.clone()).await.map(drop),
        transactions.load([(key.clone(), Some(value.clone()))]).await,
    ];
    for mode in [Mode::OPTIMISTIC, Mode::PESSIMISTIC, Mode { may_promise: false, ..Mode::OPTIMISTIC }] {
        let db = client::Database::from(client.clone()).with_mode(mode);
        let write = db.transact(async |txn| {
            txn.put("a", "small").await?;
            txn.put(&key, &value).await
        });
        results.push(write.await);
    }
    results
}

fn assert_rejected(results: &[Result<(), CallError>], words: &[&str]) {
    for (call, result) in results.iter().enumerate() {
        let Err(CallError::Refused(text)) = result else { panic!("call {call}, {words:?}: {result:?}") };
        assert!(words.iter().all(|word| text.contains(word)) && text.len() < 300, "call {call}, {words:?}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_names_the_key_the_limit_and_its_setting() {
    let config = "[raftstore]\nmax-entry-size = '1MiB'\n[storage]\nmax-key-size = '1KiB'";
    let cluster = Cluster::start_with(one_store().store_config(config)).await;
    let client = cluster.client().await;
    for (mib, limit) in [(1, "1048576"), (2, "1048576"), (20, "8388608 by default"), (40, "8388608 by default")] {
        let results = writes(&client, "photo".into(), vec![0; mib << 20].into()).await;
        let sizes = format!("the value is too long: {} bytes, the limit is {limit}", mib << 20);
        assert_rejected(&results, &[&sizes, "\"photo\"", "raftstore.max-entry-size"]);
    }
    let (raw, snapshot) = (client.raw(), client.transactions().snapshot().await.unwrap());
    for (len, limit) in [(1025, "1024"), (64 << 10, "1024"), (20 << 20, "8192 by default")] {
        let key = Bytes::from(vec![b'k'; len]);
        let mut results = writes(&client, key.clone(), "small".into()).await;
        results.extend([
            raw.get(key.clone()).await.map(drop),
            raw.batch_get([key.clone()]).await.map(drop),
            raw.delete(key.clone()).await,
            raw.batch_delete([key.clone()]).await,
            snapshot.get(key.clone()).await.map(drop),
            snapshot.batch_get([key]).await.map(drop),
        ]);
        let sizes = format!("the key is too long: {len} bytes, the limit is {limit}");
        assert_rejected(&results, &[&sizes, "\"kkk", "storage.max-key-size"]);
    }
    assert_eq!(client.transactions().snapshot().await.unwrap().get("a").await.unwrap(), None);
}
