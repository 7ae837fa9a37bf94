//! The client's errors with their source and remedy, for the admin tool and the log of automatic GC. Stateless.

use client::CallError;

/// Describes a failed call to the scheduler.
pub(crate) fn scheduler_failure(error: &client::Error) -> String {
    format!("scheduler: {error}{}", remedy(error))
}

/// Describes a failed call to the stores.
pub(crate) fn call_failure(error: CallError) -> String {
    match error {
        CallError::TimedOut { last, .. } => timed_out(&last),
        CallError::Refused(reason) => format!("store: {reason}"),
        error => format!("store: {error}"),
    }
}

/// Describes a timeout, given the result of the `last` attempt.
pub(crate) fn timed_out(last: &str) -> String {
    format!(
        "the request timed out: {last}. Check `tinykv-ctl health` for an outage, `txn lock list` for locks, and \
         `gc status` for an interrupted flashback"
    )
}

/// What a person can do about it, where the client's own words do not say it.
fn remedy(error: &client::Error) -> &'static str {
    match error {
        client::Error::Unreachable { causes, .. } if causes.contains("InvalidContentType") => {
            "; the scheduler does not use TLS: omit --ca-path, --cert-path and --key-path"
        }
        client::Error::Unreachable { causes, .. } if causes.contains("received fatal alert") => {
            "; the scheduler has rejected the certificate given by --cert-path, and its log says why"
        }
        client::Error::Unreachable { causes } if causes.starts_with("127.0.0.1:") => {
            "; check that a scheduler is running at the address given by --scheduler. `tinykv up` starts a local cluster"
        }
        client::Error::Unreachable { .. } => "; check that a scheduler is running at the address given by --scheduler",
        client::Error::NoLeader { .. } => "; a majority of the schedulers must be running: start those that are down",
        client::Error::NotBootstrapped { .. } => {
            "; a new cluster bootstraps once enough stores have registered, so start them. If the cluster existed and \
             this scheduler lost its data, restart it on an empty directory with --join and another scheduler's \
             address, or, if it was the only one, run `tinykv-ctl scheduler recover`"
        }
        client::Error::StoreNotFound { .. } => "; `tinykv-ctl store list` lists the stores",
        client::Error::Status { code: tonic::Code::Unimplemented, .. } => {
            "; the scheduler runs an earlier version, which lacks this command: upgrade the cluster"
        }
        _ => "",
    }
}
