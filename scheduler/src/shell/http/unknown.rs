//! The response to an unknown path. It names etcd's HTTP APIs, whose clients expect them on this port.

use axum::Json;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tonic::Code;

pub(super) async fn reject(uri: Uri) -> Response {
    let path = uri.path();
    let reason = match path.split('/').nth(1).unwrap_or_default() {
        "v3" | "v3beta" | "v3alpha" => "etcd's HTTP/JSON gateway is not supported; use a v3 gRPC client",
        "v2" => "etcd's v2 API is not supported; use a v3 gRPC client",
        "version" => "etcd's HTTP API is not supported; use a v3 gRPC client, such as `etcdctl endpoint status`",
        "livez" | "readyz" => "etcd's probes are not supported; use /health and /ready",
        _ => {
            return (StatusCode::NOT_FOUND, "not found: try /, /status, /metrics or /pd/api/v1/stores\n")
                .into_response();
        }
    };
    // The gateway's error format, so that its clients show the text.
    let message = format!("{path}: {reason}");
    let error = json!({ "error": message, "message": message, "code": Code::Unimplemented as i32 });
    (StatusCode::NOT_IMPLEMENTED, Json(error)).into_response()
}
