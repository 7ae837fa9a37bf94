//! Refuses TiDB 5.0 and later, whose plans, collations and DDL the cluster does not support.
//!
//! Every TiDB server registers its version in etcd before it bootstraps or reads its schema, and does not start if
//! that fails. No other client writes these keys.

use proto::etcdserverpb::PutRequest;
use tonic::Status;

const SERVER_INFO: &[u8] = b"/tidb/server/info/";
const FIRST_UNSUPPORTED_MAJOR: u32 = 5;

/// # Errors
/// The request registers a TiDB server that is too new.
pub(super) fn check(request: &PutRequest) -> Result<(), Status> {
    match major_version(request) {
        Some(major) if major >= FIRST_UNSUPPORTED_MAJOR => Err(Status::unimplemented(format!(
            "TiDB {major} is not supported: tinykv-rs serves TiDB 4.0 and TinySQL, but not TiDB 5.0 or later"
        ))),
        _ => Ok(()),
    }
}

/// The value is JSON, with a `version` such as `5.7.25-TiDB-v6.5.0`.
fn major_version(request: &PutRequest) -> Option<u32> {
    if !request.key.starts_with(SERVER_INFO) {
        return None;
    }
    #[derive(serde::Deserialize)]
    struct ServerInfo {
        version: String,
    }
    let info: ServerInfo = serde_json::from_slice(&request.value).ok()?;
    let (_, release) = info.version.split_once("-TiDB-v")?;
    release.split('.').next()?.parse().ok()
}
