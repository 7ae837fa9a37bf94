//! Listing, creating and changing keyspaces. Under TLS, every change needs an operator's certificate.

use std::collections::BTreeMap;

use proto::keyspacepb::keyspaceadmin_client::KeyspaceAdminClient;
use proto::keyspacepb::{
    CreateKeyspaceRequest, GetAllKeyspacesRequest, GetAllKeyspacesResponse, KeyspaceMeta, KeyspaceState,
    RestoreKeyspaceRequest, UpdateKeyspaceConfigRequest, UpdateKeyspaceStateRequest, UpdateKeyspaceStateResponse,
};
use proto::pdpb::ResponseHeader;
use tonic::transport::Channel;

use crate::connection::Answer;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

/// Keyspaces per request. With the largest configs, the response stays below gRPC's limit of 4 MiB.
const PAGE: u32 = 512;

impl Answer for GetAllKeyspacesResponse {
    fn header(&self) -> Option<&ResponseHeader> {
        self.header.as_ref()
    }
}

impl Answer for UpdateKeyspaceStateResponse {
    fn header(&self) -> Option<&ResponseHeader> {
        self.header.as_ref()
    }
}

impl SchedulerClient {
    /// All keyspaces in any state, by id. A scheduler of an earlier release has none.
    ///
    /// # Errors
    /// The scheduler is unreachable.
    pub async fn keyspaces(&self) -> Result<Vec<KeyspaceMeta>> {
        let mut all: Vec<KeyspaceMeta> = Vec::new();
        loop {
            let (header, start_id) = (self.connection.header(), all.last().map_or(0, |last| last.id + 1));
            let request = GetAllKeyspacesRequest { header, start_id, limit: PAGE, ..Default::default() };
            let send = |_, request| async move { self.connection.keyspaces().get_all_keyspaces(request).await };
            let page = match self.connection.call("GetAllKeyspaces", request, send).await {
                Err(Error::Status { code: tonic::Code::Unimplemented, .. }) if all.is_empty() => Vec::new(),
                response => response?.keyspaces,
            };
            let is_last = page.len() < PAGE as usize;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Creates a keyspace, and waits until it is usable. Without an `id`, the scheduler chooses one.
    ///
    /// # Errors
    /// [`Error::Refused`] if the request is invalid, the name or id is taken, or the creation has not finished in 20 s.
    /// In the last case it continues, and the same call waits for it again.
    pub async fn create_keyspace(
        &self,
        name: &str,
        config: BTreeMap<String, String>,
        id: Option<u32>,
    ) -> Result<KeyspaceMeta> {
        let reached = Box::pin(self.keyspace_exists(name, config.clone(), id));
        let request = CreateKeyspaceRequest { header: self.connection.header(), name: name.to_owned(), config, id };
        let send = |_, request| async move { self.keyspace_admin().create_keyspace(request).await };
        match self.connection.call_for_goal("CreateKeyspace", request, send, reached).await {
            Err(Error::Status { code: tonic::Code::Unimplemented, .. }) => Err(Error::Refused {
                method: "CreateKeyspace",
                kind: proto::pdpb::ErrorType::Unknown,
                message: "the scheduler leader runs a release without keyspaces; upgrade all members first".to_owned(),
            }),
            response => required("CreateKeyspace", response?.keyspace),
        }
    }

    /// Changes a keyspace's state.
    ///
    /// # Errors
    /// [`Error::Refused`] for an unknown id or a forbidden transition.
    pub async fn set_keyspace_state(&self, id: u32, state: KeyspaceState) -> Result<KeyspaceMeta> {
        let header = self.connection.header();
        let request = UpdateKeyspaceStateRequest { header, id, state: state.into(), ..Default::default() };
        let send = |_, request| async move { self.connection.keyspaces().update_keyspace_state(request).await };
        required("UpdateKeyspaceState", self.connection.call("UpdateKeyspaceState", request, send).await?.keyspace)
    }

    /// Deletes and sets keys of a keyspace's config.
    ///
    /// # Errors
    /// [`Error::Refused`] for an unknown or archived keyspace, or an invalid config.
    pub async fn change_keyspace_config(
        &self,
        name: &str,
        put: BTreeMap<String, String>,
        delete: Vec<String>,
    ) -> Result<KeyspaceMeta> {
        let (header, name) = (self.connection.header(), name.to_owned());
        let request = UpdateKeyspaceConfigRequest { header, name, put, delete };
        let send = |_, request| async move { self.keyspace_admin().update_keyspace_config(request).await };
        required("UpdateKeyspaceConfig", self.connection.call("UpdateKeyspaceConfig", request, send).await?.keyspace)
    }

    /// Names and enables a keyspace that a recovered scheduler knows only by its id.
    ///
    /// # Errors
    /// [`Error::Refused`] if the keyspace has a name already, or the new name is taken or invalid.
    pub async fn restore_keyspace(
        &self,
        id: u32,
        name: &str,
        config: BTreeMap<String, String>,
    ) -> Result<KeyspaceMeta> {
        let reached = Box::pin(self.keyspace_exists(name, config.clone(), Some(id)));
        let request = RestoreKeyspaceRequest { header: self.connection.header(), id, name: name.to_owned(), config };
        let send = |_, request| async move { self.keyspace_admin().restore_keyspace(request).await };
        required(
            "RestoreKeyspace",
            self.connection.call_for_goal("RestoreKeyspace", request, send, reached).await?.keyspace,
        )
    }

    fn keyspace_admin(&self) -> KeyspaceAdminClient<Channel> {
        KeyspaceAdminClient::new(self.connection.channel())
    }
}

fn required(method: &'static str, keyspace: Option<KeyspaceMeta>) -> Result<KeyspaceMeta> {
    keyspace.ok_or(Error::MissingField { method, field: "keyspace" })
}
