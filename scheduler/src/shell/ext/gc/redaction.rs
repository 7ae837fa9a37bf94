//! Hides the names of other scopes' GC barriers from a certificate that is limited to keyspaces.
//!
//! A name can contain keys, as that of a flashback does. The barrier's timestamp stays visible, because it explains why
//! the keyspace's safe points do not advance. The module has no state.

use proto::keyspace::NULL_ID;
use proto::pdpb::{AdvanceTxnSafePointResponse, GetGcStateResponse, UpdateServiceSafePointV2Response};
use tonic::{Request, Response, Status};

const HIDDEN: &str = "(hidden)";
/// What follows the name of a global barrier where it limits a scope.
const GLOBAL: &str = " (global)";

/// A response that can name barriers outside the requested keyspace.
pub(crate) trait Redact {
    fn redact(&mut self);
}

/// Handles a request, and redacts the response if the caller's certificate is limited.
pub(crate) fn redacted<Q, A: Redact>(
    request: Request<Q>,
    handle: impl FnOnce(Q) -> Result<Response<A>, Status>,
) -> Result<Response<A>, Status> {
    let limit = request.peer_certs().and_then(|chain| chain.first().and_then(security::limited::keyspaces_of));
    let mut response = handle(request.into_inner())?;
    if limit.is_some() {
        response.get_mut().redact();
    }
    Ok(response)
}

impl Redact for GetGcStateResponse {
    fn redact(&mut self) {
        for barrier in self.global_gc_barriers.iter_mut().flat_map(|global| &mut global.barriers) {
            barrier.barrier_id = HIDDEN.to_owned();
        }
        let Some(state) = &mut self.gc_state else { return };
        // For a keyspace with unified GC, an application gets the cluster's state.
        let is_clusters = state.keyspace_scope.is_none_or(|scope| scope.keyspace_id == NULL_ID);
        for barrier in state.gc_barriers.iter_mut().filter(|it| is_clusters || it.barrier_id.ends_with(GLOBAL)) {
            barrier.barrier_id = HIDDEN.to_owned();
        }
    }
}

impl Redact for UpdateServiceSafePointV2Response {
    fn redact(&mut self) {
        if self.service_id.ends_with(GLOBAL.as_bytes()) {
            self.service_id = HIDDEN.into();
        }
    }
}

impl Redact for AdvanceTxnSafePointResponse {
    fn redact(&mut self) {
        if let Some((_, timestamp)) = self.blocker_description.rsplit_once(GLOBAL) {
            self.blocker_description = format!("GC barrier {HIDDEN}{timestamp}");
        }
    }
}
