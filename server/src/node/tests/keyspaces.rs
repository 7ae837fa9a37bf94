//! API V1 and V2 side by side, through the store's services.

use proto::kvrpcpb::{RawGetRequest, UnsafeDestroyRangeRequest};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn feeds_and_range_deletions_stay_on_their_side_of_a_keyspace() {
    let cluster = Cluster::start().await;
    let v1 = &cluster.admin;
    let since = v1.transactions().snapshot().await.unwrap().ts();
    let mut v1_feed = v1.changes(.., since, false);
    commit(v1, "a").await;
    assert_eq!(changed_keys(v1, &mut v1_feed).await, ["a"]);

    let (id, other_id) = (cluster.create("shop", &[]).await, cluster.create("bank", &[]).await);
    let (shop, bank) = (v1.in_keyspace_id(Some(id)), v1.in_keyspace_id(Some(other_id)));
    for key in ["c", "e"] {
        cluster.split(prefixed(Mode::Txn, id, key), Some(id)).await;
    }
    for (client, key) in [(&shop, "b"), (&shop, "c"), (&shop, "d"), (&shop, "f"), (&bank, "g"), (v1, "z")] {
        commit(client, key).await;
    }
    assert_eq!(changed_keys(v1, &mut v1_feed).await, ["z"]);
    assert_eq!(changed_keys(v1, &mut shop.changes(.., since, false)).await, ["b", "c", "d", "f"]);

    let destroy = async |api_version: ApiVersion, start_key, end_key| {
        let context = Some(Context { api_version: api_version as i32, ..Default::default() });
        let request = &UnsafeDestroyRangeRequest { context, start_key, end_key };
        let ask = async |store: &Node| {
            let mut store = cluster.store("client", &store.addr().to_string()).await;
            // A store retries for only `STEP_TIMEOUT`, which an election on a busy machine can outlast.
            eventually(async || {
                let error = store.unsafe_destroy_range(request.clone()).await.unwrap().into_inner().error;
                if error.starts_with("deadline exceeded") { Err(error) } else { Ok(error) }
            })
            .await
        };
        join_all(cluster.stores.iter().map(ask)).await.concat()
    };
    let key = |id, key| prefixed(Mode::Txn, id, key);
    assert_eq!(destroy(ApiVersion::V1, Bytes::new(), Bytes::new()).await, "");
    assert_eq!((txn_keys(v1).await.len(), txn_keys(&shop).await.len()), (0, 4));
    assert_eq!(destroy(ApiVersion::V2, key(id, "d"), key(id + 1, "")).await, "");
    assert!(destroy(ApiVersion::V2, key(id, ""), Bytes::new()).await.contains("one keyspace"));
    assert!(destroy(ApiVersion::V2, key(999, ""), key(1000, "")).await.contains("keyspace 999 does not exist"));
    assert_eq!((txn_keys(&shop).await, txn_keys(&bank).await), (vec!["b".into(), "c".into()], vec!["g".into()]));

    // client-go decodes the bounds of this error, but not its key.
    let (context, leader) = cluster.locate(&Mode::Raw.prefix(id)).await;
    let get = RawGetRequest { context: Some(context), key: key(id, "k"), ..Default::default() };
    let response = cluster.store("client", &leader).await.raw_get(get).await.unwrap().into_inner();
    let outside = response.region_error.unwrap().key_not_in_region.unwrap();
    assert_eq!((outside.key, (outside.start_key, outside.end_key)), (key(id, "k"), Mode::Raw.bounds(id)));

    let (status, config) =
        cluster.get("client", &cluster.stores[0].status_addr().unwrap().to_string(), "/config").await;
    let storage = &serde_json::from_str::<serde_json::Value>(&config).unwrap()["storage"];
    assert_eq!((status, &storage["api-version"], &storage["enable-ttl"]), (200, &1.into(), &true.into()));
    cluster.stop().await;
}
