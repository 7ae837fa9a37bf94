//! The errors of calls to the scheduler.

use std::time::Duration;

use proto::pdpb;

/// The result of a call to the scheduler. Reads and writes return `Result<T, CallError>`.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error of connecting, or of another call to the scheduler.
///
/// Reads, writes and transactions fail with [`CallError`](crate::CallError) instead.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The list of scheduler addresses is empty.
    #[error("no scheduler address given")]
    NoEndpoint,
    /// An address is not `host:port`, or requires TLS while no certificates are configured.
    #[error("{endpoint:?} is not a scheduler address (host:port): {reason}")]
    BadEndpoint {
        /// The address, as given.
        endpoint: String,
        /// Why it is invalid.
        reason: String,
    },
    /// Schedulers respond, but they have no leader, or their leader is unreachable.
    #[error("the schedulers currently have no leader: {causes}")]
    NoLeader {
        /// One cause for each endpoint.
        causes: String,
    },
    /// No scheduler responded, or the TLS handshakes failed.
    #[error("no scheduler can be reached: {causes}")]
    Unreachable {
        /// One cause for each endpoint.
        causes: String,
    },
    /// The server at an address is not a scheduler.
    #[error("{endpoint} responds, but not as a scheduler ({reason}); is it the address of a store?")]
    NotAScheduler {
        /// The server's address.
        endpoint: String,
        /// How its response differed from a scheduler's.
        reason: String,
    },
    /// The scheduler belongs to a different cluster than this client.
    #[error("scheduler {endpoint} belongs to cluster {actual}, but this client belongs to cluster {expected}")]
    ClusterMismatch {
        /// The scheduler's address.
        endpoint: String,
        /// The client's cluster id.
        expected: u64,
        /// The scheduler's cluster id.
        actual: u64,
    },
    /// A store has already bootstrapped the cluster.
    #[error("the cluster is already bootstrapped: {message}")]
    AlreadyBootstrapped {
        /// The scheduler's message.
        message: String,
    },
    /// No store has bootstrapped the cluster yet, so it has no regions.
    #[error("the cluster has no regions yet: {message}")]
    NotBootstrapped {
        /// The scheduler's message.
        message: String,
    },
    /// The store has been permanently removed from the cluster.
    #[error("the store has been removed from the cluster: {message}")]
    StoreTombstone {
        /// The scheduler's message.
        message: String,
    },
    /// Another process with this store id has sent a heartbeat recently, or has run since the caller's data was copied.
    #[error("{message}")]
    StoreRunsElsewhere {
        /// The scheduler's message.
        message: String,
    },
    /// No store is registered with this id.
    #[error("store {store_id} is not known to the scheduler: {message}")]
    StoreNotFound {
        /// The requested id.
        store_id: u64,
        /// The scheduler's message.
        message: String,
    },
    /// The scheduler rejected the request.
    #[error("the scheduler rejected {method}: {message}")]
    Refused {
        /// The name of the RPC.
        method: &'static str,
        /// The error type in the response header.
        kind: pdpb::ErrorType,
        /// The scheduler's message.
        message: String,
    },
    /// The call failed with a gRPC status.
    #[error("{method} failed ({code:?}){}{message}", if message.is_empty() { "" } else { ": " })]
    Status {
        /// The name of the RPC.
        method: &'static str,
        /// The status code.
        code: tonic::Code,
        /// The status message.
        message: String,
    },
    /// The scheduler did not respond in time. It may still have executed the request.
    #[error("{method}: no response from the scheduler within {after:?}")]
    Timeout {
        /// The name of the RPC.
        method: &'static str,
        /// The timeout of one attempt.
        after: Duration,
    },
    /// The response lacks a required field.
    #[error("the scheduler's response to {method} lacks the field `{field}`")]
    MissingField {
        /// The name of the RPC.
        method: &'static str,
        /// The missing field.
        field: &'static str,
    },
}

impl Error {
    /// Whether the failure is temporary, so that the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NoLeader { .. } | Self::Unreachable { .. } | Self::Timeout { .. } | Self::NotBootstrapped { .. } => {
                true
            }
            Self::Status { code, .. } => transient(*code),
            Self::NoEndpoint
            | Self::BadEndpoint { .. }
            | Self::NotAScheduler { .. }
            | Self::ClusterMismatch { .. }
            | Self::AlreadyBootstrapped { .. }
            | Self::StoreTombstone { .. }
            | Self::StoreRunsElsewhere { .. }
            | Self::StoreNotFound { .. }
            | Self::MissingField { .. } => false,
            Self::Refused { .. } => self.is_in_progress(),
        }
    }

    /// The error of a change. Its last transient status, such as "not leader", says nothing about earlier attempts.
    pub(crate) fn in_doubt(mut self) -> Self {
        if let Self::Status { code, message, .. } = &mut self
            && transient(*code)
        {
            message.push_str("; the request may still take effect, so check before you repeat it");
        }
        self
    }

    /// Whether the scheduler has stopped waiting for a keyspace's creation, which continues.
    pub(crate) fn is_in_progress(&self) -> bool {
        matches!(self, Self::Refused { message, .. } if message.contains("is still being created"))
    }

    /// Should the connection try the call again by itself? Unlike [`Error::is_retryable`], not where only the caller knows how
    /// long it makes sense to wait.
    pub(crate) fn is_transport(&self) -> bool {
        match self {
            Self::NoLeader { .. } | Self::Unreachable { .. } | Self::Timeout { .. } => true,
            Self::Status { code, .. } => transient(*code),
            _ => false,
        }
    }

    /// A refusal for a store that nobody knows, in the protocol's words.
    pub(crate) fn or_not_found(self, store_id: u64) -> Self {
        match self {
            Self::Refused { message, .. } if message.contains("not found") => Self::StoreNotFound { store_id, message },
            error => error,
        }
    }

    pub(crate) fn from_status(method: &'static str, status: &tonic::Status) -> Self {
        Self::Status { method, code: status.code(), message: status.message().to_owned() }
    }

    pub(crate) fn from_header(method: &'static str, error: &pdpb::Error) -> Self {
        let message = error.message.clone();
        match error.r#type() {
            pdpb::ErrorType::AlreadyBootstrapped => Self::AlreadyBootstrapped { message },
            pdpb::ErrorType::NotBootstrapped => Self::NotBootstrapped { message },
            pdpb::ErrorType::StoreTombstone => Self::StoreTombstone { message },
            pdpb::ErrorType::StoreRunsElsewhere => Self::StoreRunsElsewhere { message },
            kind => Self::Refused { method, kind, message },
        }
    }
}

/// Is this a fault of the connection or of the moment rather than of the request?
fn transient(code: tonic::Code) -> bool {
    use tonic::Code;
    matches!(
        code,
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Aborted
            | Code::Cancelled
            | Code::Unknown
            | Code::ResourceExhausted
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transport_errors_are_retryable_and_refusals_are_not() {
        assert!(Error::Timeout { method: "AllocID", after: Duration::from_secs(1) }.is_retryable());
        assert!(Error::from_status("AllocID", &tonic::Status::unavailable("not leader")).is_retryable());
        assert!(!Error::from_status("AllocID", &tonic::Status::failed_precondition("wrong cluster")).is_retryable());
        let header = |kind: pdpb::ErrorType| pdpb::Error { r#type: kind as i32, message: "m".into() };
        assert!(Error::from_header("ScanRegions", &header(pdpb::ErrorType::NotBootstrapped)).is_retryable());
        assert!(!Error::from_header("ScanRegions", &header(pdpb::ErrorType::NotBootstrapped)).is_transport());
        assert!(!Error::from_header("PutStore", &header(pdpb::ErrorType::Unknown)).is_retryable());
    }
}
