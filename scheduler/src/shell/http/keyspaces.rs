//! `/pd/api/v2/keyspaces`: PD's routes for keyspaces, with its JSON. An error is a JSON string, as in PD.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::JsonRejection;
use axum::extract::{OriginalUri, Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, patch, post, put};
use axum::{Json, Router};
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};
use serde::Deserialize;
use serde_json::{Value, json};
use storage::Engine;

use super::{Shared, Site, failure};
use crate::ext::keyspaces::{ConfigEntries, KeyspaceError, KeyspaceResult, NewKeyspace};
use crate::state::Error;

/// How long a request waits for its keyspace to be created.
const CREATION_WAIT: Duration = Duration::from_secs(30);

/// A request's body. The extractor requires the content type `application/json`.
type Body<T> = Result<Json<T>, JsonRejection>;

pub(super) fn routes<E: Engine>() -> Router<Arc<Site<E>>> {
    let by_name =
        |name: &'static str| move |site: Shared<E>, uri: OriginalUri| show::<E>(site, uri, Path(name.to_owned()));
    Router::new()
        .route("/", get(list::<E>).post(create::<E>))
        // A keyspace may be named `id`.
        .route("/id", post(create_with_id::<E>).get(by_name("id")))
        .route("/{name}", get(show::<E>))
        .route("/{name}/config", patch(change_config::<E>))
        .route("/{name}/state", put(set_state::<E>))
        .route("/{name}/{id}", get(show_by_id::<E>))
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    page_token: String,
    #[serde(default)]
    limit: String,
}

#[derive(Deserialize)]
struct Creation {
    id: Option<u32>,
    name: String,
    config: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct ConfigChange {
    config: Option<ConfigEntries>,
    preconditions: Option<ConfigEntries>,
}

#[derive(Deserialize)]
struct StateChange {
    state: String,
}

async fn list<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, Query(page): Query<Page>) -> Response {
    let listed = site.node.with_keyspaces(|cluster| {
        let optional = |what, text: &str| if text.is_empty() { Ok(0) } else { number(what, text) };
        let mut all = cluster.keyspaces_from(optional("page_token", &page.page_token)?);
        let limit = match optional("limit", &page.limit)? {
            0 => usize::MAX,
            limit => limit as usize,
        };
        let keyspaces: Vec<Value> = all.by_ref().take(limit).map(to_json).collect();
        let next = all.next().map_or(String::new(), |next| next.id.to_string());
        Ok(json!({ "keyspaces": keyspaces, "next_page_token": next }))
    });
    respond(&site, &uri, listed)
}

async fn show<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, Path(name): Path<String>) -> Response {
    respond(&site, &uri, named(&site, &name).map(|keyspace| to_json(&keyspace)))
}

async fn show_by_id<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Path((word, id)): Path<(String, String)>,
) -> Response {
    if word != "id" {
        return StatusCode::NOT_FOUND.into_response();
    }
    let found = site.node.with_keyspaces(|cluster| {
        let id = number("the keyspace id", &id)?;
        cluster.keyspace_by_id(id).map(to_json).ok_or_else(|| KeyspaceError::unknown_id(id))
    });
    respond(&site, &uri, found)
}

async fn create<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, body: Body<Creation>) -> Response {
    respond(&site, &uri, created(&site, body, false).await)
}

async fn create_with_id<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    body: Body<Creation>,
) -> Response {
    respond(&site, &uri, created(&site, body, true).await)
}

async fn created<E: Engine>(site: &Site<E>, body: Body<Creation>, takes_id: bool) -> KeyspaceResult<Value> {
    let Creation { id, name, config } = parsed(body)?;
    if id.is_some() != takes_id {
        return Err(KeyspaceError::invalid("POST /pd/api/v2/keyspaces/id needs an id, and only that route takes one"));
    }
    let new = NewKeyspace::named(name).with_config(config.unwrap_or_default()).with_id(id);
    Ok(to_json(&site.node.create_keyspace(new, CREATION_WAIT).await?))
}

async fn change_config<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Path(name): Path<String>,
    body: Body<ConfigChange>,
) -> Response {
    let changed = parsed(body).and_then(|ConfigChange { config, preconditions }| {
        site.node.change_keyspace_config(&name, config.unwrap_or_default(), &preconditions.unwrap_or_default())
    });
    respond(&site, &uri, changed.map(|keyspace| to_json(&keyspace)))
}

async fn set_state<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Path(name): Path<String>,
    body: Body<StateChange>,
) -> Response {
    let changed = parsed(body).and_then(|StateChange { state }| {
        let unknown = || KeyspaceError::invalid("unknown target state: use ENABLED, DISABLED, ARCHIVED or TOMBSTONE");
        let state = KeyspaceState::from_str_name(&state.to_uppercase()).ok_or_else(unknown)?;
        site.node.set_keyspace_state(named(&site, &name)?.id, state)
    });
    respond(&site, &uri, changed.map(|keyspace| to_json(&keyspace)))
}

fn named<E: Engine>(site: &Site<E>, name: &str) -> KeyspaceResult<KeyspaceMeta> {
    let found = site.node.with_cluster(|cluster| Ok(cluster.keyspace_by_name(name).cloned()))?;
    found.ok_or_else(|| KeyspaceError::unknown_name(name))
}

fn parsed<T>(body: Body<T>) -> KeyspaceResult<T> {
    body.map(|Json(body)| body).map_err(|rejection| KeyspaceError::invalid(rejection.body_text()))
}

fn number(what: &str, text: &str) -> KeyspaceResult<u32> {
    text.parse().map_err(|error| KeyspaceError::invalid(format!("{what} is not a valid number: {error}")))
}

/// Empty values are left out, except for the id.
fn to_json(keyspace: &KeyspaceMeta) -> Value {
    let KeyspaceMeta { id, name, created_at, state_changed_at, config, .. } = keyspace;
    let mut object = json!({ "id": id, "name": name, "state": keyspace.state().as_str_name() });
    for (key, time) in [("created_at", created_at), ("state_changed_at", state_changed_at)] {
        if *time != 0 {
            object[key] = json!(time);
        }
    }
    if !config.is_empty() {
        object["config"] = json!(config);
    }
    object
}

fn respond<E: Engine>(site: &Site<E>, uri: &Uri, result: KeyspaceResult<Value>) -> Response {
    let error = match result {
        Ok(found) => return Json(found).into_response(),
        Err(KeyspaceError::Cluster(error @ Error::Storage(_))) => return failure(&site.node, uri, error),
        Err(error) => error,
    };
    let status = match &error {
        KeyspaceError::NotFound { .. } => StatusCode::NOT_FOUND,
        KeyspaceError::Invalid { .. } => StatusCode::BAD_REQUEST,
        KeyspaceError::Exists { .. } | KeyspaceError::Conflict { .. } => StatusCode::CONFLICT,
        KeyspaceError::NotYet { .. } | KeyspaceError::Cluster(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, Json(error.to_string())).into_response()
}
