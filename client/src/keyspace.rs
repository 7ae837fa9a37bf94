//! Opening a keyspace by its name.
//!
//! The state is checked once, when the keyspace is opened. A client that is already open keeps working.

use proto::keyspacepb::{KeyspaceMeta, KeyspaceState, LoadKeyspaceRequest};
use proto::pdpb::ErrorType;

use crate::cluster::Client;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

const METHOD: &str = "LoadKeyspace";

impl SchedulerClient {
    /// The keyspace with this name, in any state.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`ErrorType::EntryNotFound`] if it does not exist.
    pub async fn load_keyspace(&self, name: &str) -> Result<KeyspaceMeta> {
        let (header, name) = (self.connection.header(), name.to_owned());
        let send = |_, request| async move { self.connection.keyspaces().load_keyspace(request).await };
        let response = self.connection.call(METHOD, LoadKeyspaceRequest { header, name, ..Default::default() }, send);
        response.await?.keyspace.ok_or(Error::MissingField { method: METHOD, field: "keyspace" })
    }
}

impl Client {
    /// A client for the keyspace with this name (API V2). It shares this one's connections and region cache.
    ///
    /// Its raw and transactional calls, change feeds and maintenance see only that keyspace's data.
    ///
    /// # Errors
    /// [`Error::Refused`] if the keyspace does not exist or is not enabled, or the cluster has no keyspaces.
    pub async fn in_keyspace(&self, name: &str) -> Result<Self> {
        let id = usable_id(name, self.scheduler().load_keyspace(name).await)?;
        Ok(self.in_keyspace_id(Some(id)))
    }
}

/// The id of a keyspace that a client may open, or else the cause and the remedy.
fn usable_id(name: &str, loaded: Result<KeyspaceMeta>) -> Result<u32> {
    let (kind, message) = match loaded {
        Ok(keyspace) => match KeyspaceState::try_from(keyspace.state) {
            Ok(KeyspaceState::Enabled) => return Ok(keyspace.id),
            Ok(KeyspaceState::Disabled) => (
                ErrorType::Unknown,
                format!("keyspace {name:?} is disabled; enable it with `tinykv-ctl keyspace enable {name}`"),
            ),
            state => {
                let state = state.map_or("in an unknown state", |state| state.as_str_name()).to_lowercase();
                (
                    ErrorType::Unknown,
                    format!("keyspace {name:?} is {state} and cannot be enabled; use another keyspace"),
                )
            }
        },
        Err(Error::Refused { kind: kind @ ErrorType::EntryNotFound, .. }) => {
            let message = format!(
                "keyspace {name:?} does not exist; if `tinykv-ctl keyspace list` shows it as recovered-ID, run \
                 `tinykv-ctl keyspace restore ID {name}`; otherwise create it with `tinykv-ctl keyspace create {name}`"
            );
            (kind, message)
        }
        Err(Error::Status { code: tonic::Code::Unimplemented, .. }) => {
            (ErrorType::Unknown, "this scheduler has no keyspaces; upgrade the cluster, or use no keyspace".to_owned())
        }
        Err(other) => return Err(other),
    };
    Err(Error::Refused { method: METHOD, kind, message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enabled_keyspace_is_opened_and_every_rejection_has_a_remedy() {
        let in_state = |state| Ok(KeyspaceMeta { id: 7, state, ..Default::default() });
        assert_eq!(usable_id("shop", in_state(KeyspaceState::Enabled as i32)).unwrap(), 7);
        let missing = Error::Refused { method: METHOD, kind: ErrorType::EntryNotFound, message: String::new() };
        for (loaded, expected) in [
            (in_state(KeyspaceState::Disabled as i32), "`tinykv-ctl keyspace enable shop`"),
            (in_state(KeyspaceState::Archived as i32), "is archived and cannot be enabled"),
            (in_state(99), "is in an unknown state"),
            (Err(missing), "restore ID shop`; otherwise create it with `tinykv-ctl keyspace create shop`"),
            (Err(Error::from_status(METHOD, &tonic::Status::unimplemented(""))), "upgrade the cluster"),
        ] {
            let error = usable_id("shop", loaded).unwrap_err();
            assert!(error.to_string().contains(expected) && !error.is_retryable(), "{error}");
        }
    }
}
