//! Validates the context of every request before the request runs.

use proto::kvrpcpb::{ApiVersion, Context, IsolationLevel};

/// Rejects requests for another cluster, and unsupported API versions and isolation levels. `cluster_id` is 0 in a
/// standalone store. [`storage::ext::keyspace`] decides which keys an API V2 request may access.
///
/// # Errors
/// The error message for the client.
pub fn check(ctx: &Context, cluster_id: u64) -> Result<(), String> {
    if ctx.cluster_id != 0 && cluster_id != 0 && ctx.cluster_id != cluster_id {
        return Err(format!(
            "the request is for cluster {}, but this store belongs to cluster {cluster_id}",
            ctx.cluster_id
        ));
    }
    match ApiVersion::try_from(ctx.api_version) {
        Ok(ApiVersion::V1 | ApiVersion::V1ttl) => {}
        Ok(ApiVersion::V2) if cluster_id != 0 => {}
        Ok(ApiVersion::V2) => {
            let reason = "API version V2 is not supported by a standalone store, which has no keyspaces";
            return Err(format!("{reason}; connect without a keyspace, or run a cluster"));
        }
        _ => return Err(format!("API version {} is not supported by this server; use V1 or V2", ctx.api_version)),
    }
    if IsolationLevel::try_from(ctx.isolation_level).is_err() {
        let level = ctx.isolation_level;
        return Err(format!("isolation_level {level} is not supported by this server; use SI, RC or RCCheckTS"));
    }
    Ok(())
}
