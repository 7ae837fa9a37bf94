//! `keyspacepb.Keyspace` and `keyspacepb.KeyspaceAdmin`, and waiting for a keyspace to be created.

pub(crate) mod guard;

use std::sync::Arc;
use std::time::Duration;

use proto::keyspacepb::keyspace_server::Keyspace;
use proto::keyspacepb::keyspaceadmin_server::KeyspaceAdmin;
use proto::keyspacepb::*;
use proto::pdpb::{self, RequestHeader, ResponseHeader};
use slog::info;
use storage::Engine;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::ext::keyspaces::{ConfigEntries, KeyspaceError, KeyspaceResult, NewKeyspace};
use crate::group::not_leading;
use crate::shell::lanes::Lane;
use crate::shell::node::{Cluster, Node};
use crate::state::Error;

/// How long a call waits for a creation. The Go client and our own allow a call 3 seconds.
const CALL_WAIT: Duration = Duration::from_millis(2500);
/// The interval at which a waiting request checks the creation and sends its next orders.
const CREATION_POLL: Duration = Duration::from_millis(5);
const WATCH_POLL: Duration = Duration::from_millis(200);
/// Keeps a response of a watch below gRPC's default limit of 4 MiB.
const WATCH_BATCH: usize = 512;

type Answer<T> = Result<Response<T>, Status>;

impl<E: Engine> Node<E> {
    /// Creates a keyspace, and waits up to `limit` until it is usable. The creation continues without the caller.
    pub(crate) async fn create_keyspace(&self, new: NewKeyspace, limit: Duration) -> KeyspaceResult<KeyspaceMeta> {
        let name = new.name().to_owned();
        self.with_keyspaces(|cluster| cluster.create_keyspace(new, self.now_ms()))?;
        self.await_keyspace(&name, limit).await
    }

    async fn await_keyspace(&self, name: &str, limit: Duration) -> KeyspaceResult<KeyspaceMeta> {
        let deadline = Instant::now() + limit;
        loop {
            let created = self.with_keyspaces(|cluster| {
                for (store_id, order) in cluster.dispatch_keyspaces(self.now_ms()) {
                    self.heartbeat_streams.push(store_id, order);
                }
                cluster.created_keyspace(name)
            })?;
            match created {
                Some(keyspace) => return Ok(self.logged("keyspace created", keyspace)),
                None if Instant::now() < deadline => sleep(CREATION_POLL).await,
                None => {
                    let reason = format!(
                        "keyspace {name} is still being created, for which the regions at its bounds must have a \
                         leader and not be in a flashback; check `tinykv-ctl status`, and retry"
                    );
                    return Err(KeyspaceError::NotYet { reason });
                }
            }
        }
    }

    /// Changes the state of the keyspace with this id.
    pub(crate) fn set_keyspace_state(&self, id: u32, state: KeyspaceState) -> KeyspaceResult<KeyspaceMeta> {
        let keyspace = self.with_keyspaces(|cluster| cluster.set_keyspace_state(id, state, self.now_ms()))?;
        Ok(self.logged("keyspace state set", keyspace))
    }

    /// Changes the config of the keyspace with this name.
    pub(crate) fn change_keyspace_config(
        &self,
        name: &str,
        changes: ConfigEntries,
        preconditions: &ConfigEntries,
    ) -> KeyspaceResult<KeyspaceMeta> {
        let keyspace = self.with_keyspaces(|cluster| cluster.change_keyspace_config(name, changes, preconditions))?;
        Ok(self.logged("keyspace config changed", keyspace))
    }

    /// [`with_cluster`](Self::with_cluster) for the calls that fail with a [`KeyspaceError`].
    pub(crate) fn with_keyspaces<R>(
        &self,
        call: impl FnOnce(&mut Cluster<E>) -> KeyspaceResult<R>,
    ) -> KeyspaceResult<R> {
        self.with_cluster(|cluster| Ok(call(cluster)))?
    }

    fn logged(&self, event: &str, keyspace: KeyspaceMeta) -> KeyspaceMeta {
        info!(self.logger, "{}", event;
            "keyspace" => &keyspace.name, "id" => keyspace.id, "state" => keyspace.state().as_str_name());
        keyspace
    }
}

/// Implements both services.
pub(crate) struct KeyspaceService<E: Engine>(pub(crate) Arc<Node<E>>);

impl<E: Engine> KeyspaceService<E> {
    /// Runs `call` if the request is for this cluster. Returns the response's header, and the result unless the header
    /// has an error.
    async fn respond<T>(
        &self,
        header: Option<RequestHeader>,
        call: impl Future<Output = KeyspaceResult<T>>,
    ) -> Result<(Option<ResponseHeader>, Option<T>), Status> {
        self.0.check_cluster(header.as_ref())?;
        match call.await {
            Ok(found) => Ok((self.0.header(None), Some(found))),
            Err(KeyspaceError::Cluster(error)) => Ok((self.0.refuse(&error)?, None)),
            Err(error) => {
                let error = Some(pdpb::Error { r#type: error.kind() as i32, message: error.to_string() });
                Ok((Some(ResponseHeader { cluster_id: self.0.cluster_id, error }), None))
            }
        }
    }

    async fn respond_with_keyspace(
        &self,
        header: Option<RequestHeader>,
        call: impl Future<Output = KeyspaceResult<KeyspaceMeta>>,
    ) -> Answer<LoadKeyspaceResponse> {
        let (header, keyspace) = self.respond(header, call).await?;
        Ok(Response::new(LoadKeyspaceResponse { header, keyspace }))
    }
}

fn reject_v3(field: &str, is_set: bool) -> KeyspaceResult<()> {
    match is_set {
        true => Err(KeyspaceError::invalid(format!("{field} belongs to API V3, which is not supported; use API V2"))),
        false => Ok(()),
    }
}

#[tonic::async_trait]
impl<E: Engine> Keyspace for KeyspaceService<E> {
    async fn load_keyspace(&self, request: Request<LoadKeyspaceRequest>) -> Answer<LoadKeyspaceResponse> {
        let LoadKeyspaceRequest { header, name, namespace } = request.into_inner();
        let load = async {
            reject_v3("namespace", !namespace.is_empty())?;
            match self.0.with_keyspaces(|cluster| cluster.load_keyspace(&name, self.0.now_ms()))? {
                Some(keyspace) => Ok(keyspace),
                None => self.0.await_keyspace(&name, CALL_WAIT).await,
            }
        };
        self.respond_with_keyspace(header, load).await
    }

    async fn load_keyspace_by_id(&self, request: Request<LoadKeyspaceByIdRequest>) -> Answer<LoadKeyspaceResponse> {
        let LoadKeyspaceByIdRequest { header, id, keyspace_identity } = request.into_inner();
        let load = async {
            reject_v3("keyspace_identity", keyspace_identity.is_some())?;
            let found = self.0.with_cluster(|cluster| Ok(cluster.keyspace_by_id(id).cloned()))?;
            found.ok_or_else(|| KeyspaceError::unknown_id(id))
        };
        self.respond_with_keyspace(header, load).await
    }

    type WatchKeyspacesStream = ReceiverStream<Result<WatchKeyspacesResponse, Status>>;

    async fn watch_keyspaces(&self, request: Request<WatchKeyspacesRequest>) -> Answer<Self::WatchKeyspacesStream> {
        self.0.check_cluster(request.get_ref().header.as_ref())?;
        let (node, (responses, stream)) = (self.0.clone(), mpsc::channel(1));
        tokio::spawn(async move {
            let mut stop = node.stop.clone();
            let status = tokio::select! {
                ended = node.lanes.run(Lane::Clients, watch(&node, &responses)) => ended.unwrap_or_else(|busy| busy),
                _ = stop.wait_for(|stopped| *stopped) => Status::unavailable("the scheduler is stopping"),
                () = responses.closed() => return,
            };
            let _closed = responses.send(Err(status)).await;
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn update_keyspace_state(
        &self,
        request: Request<UpdateKeyspaceStateRequest>,
    ) -> Answer<UpdateKeyspaceStateResponse> {
        let UpdateKeyspaceStateRequest { header, id, state, keyspace_identity } = request.into_inner();
        let update = async {
            reject_v3("keyspace_identity", keyspace_identity.is_some())?;
            let unknown = |_| KeyspaceError::invalid(format!("unknown target state: {state}"));
            self.0.set_keyspace_state(id, KeyspaceState::try_from(state).map_err(unknown)?)
        };
        let (header, keyspace) = self.respond(header, update).await?;
        Ok(Response::new(UpdateKeyspaceStateResponse { header, keyspace }))
    }

    async fn get_all_keyspaces(&self, request: Request<GetAllKeyspacesRequest>) -> Answer<GetAllKeyspacesResponse> {
        let GetAllKeyspacesRequest { header, start_id, limit, namespace, start_keyspace_identity } =
            request.into_inner();
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        let list = async {
            reject_v3("namespace", !namespace.is_empty())?;
            reject_v3("start_keyspace_identity", start_keyspace_identity.is_some())?;
            self.0.with_keyspaces(|cluster| Ok(cluster.keyspaces_from(start_id).take(limit).cloned().collect()))
        };
        let (header, keyspaces) = self.respond(header, list).await?;
        Ok(Response::new(GetAllKeyspacesResponse { header, keyspaces: keyspaces.unwrap_or_default() }))
    }
}

/// Sends all keyspaces and then the changed ones, until this scheduler stops leading. Returns why it ended.
async fn watch<E: Engine>(node: &Node<E>, responses: &mpsc::Sender<Result<WatchKeyspacesResponse, Status>>) -> Status {
    let (mut revision, mut first_session) = (0, None);
    loop {
        let is_first = first_session.is_none();
        let changes = node.with_cluster(|cluster| {
            // Revisions restart when the state is loaded again.
            let session = node.replica.session()?;
            match *first_session.get_or_insert(session) == session {
                true => Ok(cluster.keyspaces_changed_since(revision)),
                false => Err(not_leading().into()),
            }
        });
        let changed;
        (changed, revision) = match changes {
            Ok(changes) => changes,
            Err(Error::Storage(cause)) => return node.broken(&cause),
            Err(error) => return Status::internal(error.to_string()),
        };
        let empty_start = (is_first && changed.is_empty()).then_some(&[][..]);
        for batch in changed.chunks(WATCH_BATCH).chain(empty_start) {
            let response = WatchKeyspacesResponse { header: node.header(None), keyspaces: batch.to_vec() };
            if responses.send(Ok(response)).await.is_err() {
                return Status::cancelled("the client closed the stream");
            }
        }
        sleep(WATCH_POLL).await;
    }
}

#[tonic::async_trait]
impl<E: Engine> KeyspaceAdmin for KeyspaceService<E> {
    async fn create_keyspace(&self, request: Request<CreateKeyspaceRequest>) -> Answer<LoadKeyspaceResponse> {
        let CreateKeyspaceRequest { header, name, config, id } = request.into_inner();
        let new = NewKeyspace::named(name).with_config(config).with_id(id);
        self.respond_with_keyspace(header, self.0.create_keyspace(new, CALL_WAIT)).await
    }

    async fn update_keyspace_config(
        &self,
        request: Request<UpdateKeyspaceConfigRequest>,
    ) -> Answer<LoadKeyspaceResponse> {
        let UpdateKeyspaceConfigRequest { header, name, put, delete } = request.into_inner();
        let put = put.into_iter().map(|(key, value)| (key, Some(value)));
        let changes = delete.into_iter().map(|key| (key, None)).chain(put).collect();
        let update = async { self.0.change_keyspace_config(&name, changes, &ConfigEntries::new()) };
        self.respond_with_keyspace(header, update).await
    }

    async fn restore_keyspace(&self, request: Request<RestoreKeyspaceRequest>) -> Answer<LoadKeyspaceResponse> {
        let RestoreKeyspaceRequest { header, id, name, config } = request.into_inner();
        let restore = async {
            let restored =
                self.0.with_keyspaces(|cluster| cluster.restore_keyspace(id, &name, config, self.0.now_ms()));
            Ok(self.0.logged("keyspace restored", restored?))
        };
        self.respond_with_keyspace(header, restore).await
    }
}
