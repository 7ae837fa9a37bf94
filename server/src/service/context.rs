//! What the context of every request has to agree with before anything else is done.

use proto::kvrpcpb::{ApiVersion, Context, IsolationLevel};

/// Refuses requests of another cluster, and key formats that this server does not have. `cluster_id` 0 = not known, not checked.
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
    if ctx.api_version != ApiVersion::V1 as i32 && ctx.api_version != ApiVersion::V1ttl as i32 {
        return Err("only API version V1 is supported; connect without a keyspace".to_owned());
    }
    if IsolationLevel::try_from(ctx.isolation_level).is_err() {
        let level = ctx.isolation_level;
        return Err(format!("isolation_level {level} is not supported by this server; use SI, RC or RCCheckTS"));
    }
    Ok(())
}
