//! `resource_manager.ResourceManager`, for a cluster that does not limit request units.
//!
//! There is no state: every keyspace has the one group `default`, which is unlimited. Invariant: a request that would
//! create any other group or setting is rejected, because nothing would enforce it. Rejections are gRPC statuses; PD's
//! client never wakes the caller of a token request whose response has an error.

use std::sync::Arc;

use proto::resource_manager::resourcemanager_server::ResourceManager;
use proto::resource_manager::token_bucket_request::Request as Tokens;
use proto::resource_manager::*;
use storage::Engine;
use tonic::{Request, Response, Status, Streaming};

use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::streams::{self, Answers};

const DEFAULT_GROUP: &str = "default";
/// The settings of PD's default group. With a burst limit of -1, clients ignore the rate and never wait.
const UNLIMITED: TokenLimitSettings =
    TokenLimitSettings { fill_rate: i32::MAX as u64, burst_limit: -1, max_tokens: 0.0 };
const MEDIUM_PRIORITY: u32 = 8;
const ONLY_DEFAULT: &str = "this cluster has only the resource group \"default\", which is unlimited";

type Answer<T> = Result<Response<T>, Status>;

/// Implements the service.
pub(crate) struct ResourceGroups<E: Engine>(pub(crate) Arc<Node<E>>);

#[tonic::async_trait]
impl<E: Engine> ResourceManager for ResourceGroups<E> {
    type AcquireTokenBucketsStream = Answers<TokenBucketsResponse>;

    async fn list_resource_groups(
        &self,
        request: Request<ListResourceGroupsRequest>,
    ) -> Answer<ListResourceGroupsResponse> {
        let groups = vec![default_group(request.into_inner().keyspace_id)];
        Ok(Response::new(ListResourceGroupsResponse { error: None, groups }))
    }

    async fn get_resource_group(&self, request: Request<GetResourceGroupRequest>) -> Answer<GetResourceGroupResponse> {
        let GetResourceGroupRequest { resource_group_name, keyspace_id, .. } = request.into_inner();
        check_exists(&resource_group_name)?;
        Ok(Response::new(GetResourceGroupResponse { error: None, group: Some(default_group(keyspace_id)) }))
    }

    async fn add_resource_group(&self, request: Request<PutResourceGroupRequest>) -> Answer<PutResourceGroupResponse> {
        put(request.into_inner())
    }

    async fn modify_resource_group(
        &self,
        request: Request<PutResourceGroupRequest>,
    ) -> Answer<PutResourceGroupResponse> {
        put(request.into_inner())
    }

    async fn delete_resource_group(
        &self,
        request: Request<DeleteResourceGroupRequest>,
    ) -> Answer<DeleteResourceGroupResponse> {
        check_exists(&request.get_ref().resource_group_name)?;
        Err(Status::invalid_argument("the resource group \"default\" cannot be deleted"))
    }

    async fn acquire_token_buckets(
        &self,
        request: Request<Streaming<TokenBucketsRequest>>,
    ) -> Answer<Self::AcquireTokenBucketsStream> {
        Ok(Response::new(streams::serve(self.0.clone(), request.into_inner(), Lane::Liveness, |_, request, _| {
            let responses = request.requests.into_iter().map(grant).collect::<Result<_, _>>()?;
            Ok(TokenBucketsResponse { error: None, responses })
        })))
    }
}

fn default_group(keyspace_id: Option<KeyspaceIdValue>) -> ResourceGroup {
    ResourceGroup {
        name: DEFAULT_GROUP.to_owned(),
        mode: GroupMode::RuMode as i32,
        r_u_settings: Some(GroupRequestUnitSettings { r_u: Some(unlimited_bucket(0.0)) }),
        priority: MEDIUM_PRIORITY,
        keyspace_id,
        ..ResourceGroup::default()
    }
}

fn unlimited_bucket(tokens: f64) -> TokenBucket {
    TokenBucket { settings: Some(UNLIMITED), tokens }
}

fn check_exists(name: &str) -> Result<(), Status> {
    match name {
        DEFAULT_GROUP => Ok(()),
        _ => Err(Status::not_found(format!("the resource group \"{name:.64}\" does not exist: {ONLY_DEFAULT}"))),
    }
}

/// Accepts only a request that changes nothing.
fn put(request: PutResourceGroupRequest) -> Answer<PutResourceGroupResponse> {
    let group = request.group.ok_or_else(|| Status::invalid_argument("the field group is missing"))?;
    let limit = group.r_u_settings.and_then(|settings| settings.r_u?.settings);
    let is_unlimited =
        limit.is_some_and(|limit| limit.burst_limit == UNLIMITED.burst_limit && limit.fill_rate >= UNLIMITED.fill_rate);
    let differences = [
        ("mode", group.mode() != GroupMode::RuMode),
        ("r_u_settings", !is_unlimited),
        ("raw_resource_settings", !group.raw_resource_settings.is_empty()),
        ("priority", ![0, MEDIUM_PRIORITY].contains(&group.priority)),
        ("runaway_settings", !group.runaway_settings.is_empty()),
        ("background_settings", !group.background_settings.is_empty()),
        ("name", group.name != DEFAULT_GROUP),
    ];
    match differences.iter().find(|(_, differs)| *differs) {
        Some((field, _)) => {
            Err(Status::unimplemented(format!("this value of ResourceGroup.{field} is not supported: {ONLY_DEFAULT}")))
        }
        None => Ok(Response::new(PutResourceGroupResponse { error: None, body: "Success!".to_owned() })),
    }
}

/// Grants all the tokens that were requested.
fn grant(request: TokenBucketRequest) -> Result<TokenBucketResponse, Status> {
    let TokenBucketRequest { resource_group_name, keyspace_id, request } = request;
    check_exists(&resource_group_name)?;
    let items = match request {
        Some(Tokens::RuItems(items)) => items.request_r_u,
        Some(Tokens::RawResourceItems(_)) => {
            return Err(Status::unimplemented("TokenBucketRequest.raw_resource_items is not supported: use ru_items"));
        }
        // The client only reports its consumption.
        None => Vec::new(),
    };
    let granted = items.iter().map(|item| GrantedRuTokenBucket {
        r#type: item.r#type,
        granted_tokens: Some(unlimited_bucket(item.value)),
        trickle_time_ms: 0,
    });
    Ok(TokenBucketResponse { resource_group_name, granted_r_u_tokens: granted.collect(), keyspace_id })
}
