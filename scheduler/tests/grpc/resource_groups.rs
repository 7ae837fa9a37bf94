//! There is one resource group, it is unlimited, and no request can set a limit.

use proto::resource_manager::resourcemanager_client::ResourceManagerClient;
use proto::resource_manager::token_bucket_request::{Request, RequestRu};
use proto::resource_manager::*;
use tonic::Code;

use crate::common::*;

const KEYSPACE_ZERO: Option<KeyspaceIdValue> =
    Some(KeyspaceIdValue { keyspace: Some(keyspace_id_value::Keyspace::Value(0)) });

#[tokio::test]
async fn the_default_group_is_unlimited_and_cannot_be_changed() {
    let scheduler = TestScheduler::start().await;
    let mut client = ResourceManagerClient::new(scheduler.channel().await);
    let get = |name: &str| GetResourceGroupRequest {
        resource_group_name: name.to_owned(),
        keyspace_id: KEYSPACE_ZERO,
        with_ru_stats: false,
    };
    let group = client.get_resource_group(get("default")).await.unwrap().into_inner().group.unwrap();
    let limit = group.r_u_settings.unwrap().r_u.unwrap().settings.unwrap();
    assert_eq!((group.mode(), limit.burst_limit, &group.keyspace_id), (GroupMode::RuMode, -1, &KEYSPACE_ZERO));
    let list = ListResourceGroupsRequest { keyspace_id: KEYSPACE_ZERO, with_ru_stats: true };
    assert_eq!(client.list_resource_groups(list).await.unwrap().get_ref().groups, std::slice::from_ref(&group));
    assert_eq!(client.get_resource_group(get("batch")).await.unwrap_err().code(), Code::NotFound);

    client.modify_resource_group(PutResourceGroupRequest { group: Some(group.clone()) }).await.unwrap();
    let limited = |limit| ResourceGroup {
        r_u_settings: Some(GroupRequestUnitSettings { r_u: Some(TokenBucket { settings: Some(limit), tokens: 0.0 }) }),
        ..group.clone()
    };
    for (field, changed) in [
        ("r_u_settings", limited(TokenLimitSettings { fill_rate: 100, ..limit })),
        ("r_u_settings", limited(TokenLimitSettings { burst_limit: 0, ..limit })),
        ("priority", ResourceGroup { priority: 1, ..group.clone() }),
        ("runaway_settings", ResourceGroup { runaway_settings: "\x10\x03".into(), ..group.clone() }),
        ("name", ResourceGroup { name: "batch".into(), ..group.clone() }),
    ] {
        let request = PutResourceGroupRequest { group: Some(changed) };
        let added = client.add_resource_group(request.clone()).await;
        for refusal in [added.unwrap_err(), client.modify_resource_group(request).await.unwrap_err()] {
            assert!(refusal.message().contains(&format!("ResourceGroup.{field} ")), "{field}: {refusal}");
        }
    }
    let delete = DeleteResourceGroupRequest { resource_group_name: "default".into(), keyspace_id: None };
    assert_eq!(client.delete_resource_group(delete).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn all_requested_tokens_are_granted() {
    let scheduler = TestScheduler::bootstrapped().await;
    let request = |name: &str| TokenBucketsRequest {
        requests: vec![TokenBucketRequest {
            resource_group_name: name.to_owned(),
            keyspace_id: KEYSPACE_ZERO,
            request: Some(Request::RuItems(RequestRu {
                request_r_u: vec![RequestUnitItem { r#type: 0, value: 1e12 }],
            })),
        }],
    };
    let mut client = ResourceManagerClient::new(scheduler.channel().await);
    let requests = tokio_stream::iter([request("default"), request("batch")]);
    let mut responses = client.acquire_token_buckets(requests).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().unwrap().responses.remove(0);
    let bucket = response.granted_r_u_tokens[0].granted_tokens.unwrap();
    assert_eq!((bucket.tokens, bucket.settings.unwrap().burst_limit, response.keyspace_id), (1e12, -1, KEYSPACE_ZERO));
    assert_eq!(responses.message().await.unwrap_err().code(), Code::NotFound);
}
