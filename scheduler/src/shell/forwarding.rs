//! Lets a client that cannot reach the leader send its PD requests through a follower.
//!
//! Invariants: a follower forwards only to the group's leader, whatever address the client names, and only methods that
//! every client may call, because the leader sees the follower's certificate.

use security::roles::{Role, needed_for};
use tonic::codegen::http;

/// The metadata with which PD's clients ask for forwarding.
const FORWARDED_HOST: &str = "pd-forwarded-host";

/// Whether a PD request needs to be forwarded, and may be.
pub(super) fn is_forwarded<B>(request: &http::Request<B>) -> bool {
    let (headers, path) = (request.headers(), request.uri().path());
    let agent = headers.get(http::header::USER_AGENT).map_or(&[][..], http::HeaderValue::as_bytes);
    // With its option for followers, PD's client sends `QueryRegion` to any member and does not retry at the leader.
    let is_wanted = path == "/pdpb.PD/QueryRegion"
        || headers.contains_key(FORWARDED_HOST)
        || agent.starts_with(proto::FORWARDING_USER_AGENT.as_bytes());
    // Every member answers `GetMembers` for itself.
    is_wanted && path != "/pdpb.PD/GetMembers" && needed_for(path) == Some(Role::Client)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clients_method_is_forwarded_and_only_on_request() {
        let request = |method: &str| http::Request::post(format!("/pdpb.PD/{method}"));
        let asked = |method| is_forwarded(&request(method).header(FORWARDED_HOST, "any").body(()).unwrap());
        assert!(asked("Tso") && asked("GetRegion"));
        assert!(!asked("GetMembers") && !asked("PutStore") && !asked("ScatterRegion") && !asked("Unknown"));
        assert!(!is_forwarded(&request("Tso").body(()).unwrap()));
    }

    #[test]
    fn region_queries_are_always_forwarded() {
        assert!(is_forwarded(&http::Request::post("/pdpb.PD/QueryRegion").body(()).unwrap()));
    }
}
