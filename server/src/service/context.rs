//! What the context of every request has to agree with before anything else is done.

use proto::kvrpcpb::{ApiVersion, Context, IsolationLevel};

/// Rejects requests of another cluster, and API versions that this server does not have. `cluster_id` is 0 in a
/// standalone store. What a request of API V2 may reach is decided in [`storage::ext::keyspace`].
///
/// # Errors
/// The text for the client.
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
