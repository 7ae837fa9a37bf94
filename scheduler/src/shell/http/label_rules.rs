//! `/pd/api/v1/config/region-label`: region label rules in PD's JSON. Unknown fields are rejected, because PD's
//! optional ones, such as a label's `ttl`, ask for behaviour that the scheduler lacks.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{OriginalUri, Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use proto::metapb::StoreLabel;
use proto::pdpb::KeyRange;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::Engine;
use storage::hex::{hex, unhex};

use super::{Shared, Site, from_cluster};
use crate::ext::label_rules::LabelRule;
use crate::state::{Error, Result};

/// The only type of rule that PD has.
const KEY_RANGE: &str = "key-range";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    id: String,
    #[serde(default)]
    index: i64,
    labels: Vec<Label>,
    rule_type: String,
    data: Vec<HexRange>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Label {
    key: String,
    value: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct HexRange {
    start_key: String,
    end_key: String,
}

/// Go encodes an empty list as `null`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Patch {
    sets: Option<Vec<Rule>>,
    deletes: Option<Vec<String>>,
}

impl From<LabelRule> for Rule {
    fn from(LabelRule { id, index, labels, ranges }: LabelRule) -> Self {
        let labels = labels.into_iter().map(|StoreLabel { key, value }| Label { key, value }).collect();
        let to_hex = |range: &KeyRange| HexRange { start_key: hex(&range.start_key), end_key: hex(&range.end_key) };
        Self { id, index, labels, rule_type: KEY_RANGE.to_owned(), data: ranges.iter().map(to_hex).collect() }
    }
}

impl TryFrom<Rule> for LabelRule {
    type Error = Error;

    fn try_from(Rule { id, index, labels, rule_type, data }: Rule) -> Result<Self> {
        if rule_type != KEY_RANGE {
            return Err(Error::invalid(format!("rule_type must be \"{KEY_RANGE}\"")));
        }
        let key = |digits: &str| {
            unhex(digits).map(Bytes::from).ok_or_else(|| Error::invalid("start_key and end_key must be hexadecimal"))
        };
        let from_hex =
            |range: &HexRange| Ok(KeyRange { start_key: key(&range.start_key)?, end_key: key(&range.end_key)? });
        let labels = labels.into_iter().map(|Label { key, value }| StoreLabel { key, value }).collect();
        Ok(Self { id, index, labels, ranges: data.iter().map(from_hex).collect::<Result<_>>()? })
    }
}

pub(super) fn routes<E: Engine>() -> Router<Arc<Site<E>>> {
    Router::new()
        .route("/rules", get(list::<E>).patch(patch::<E>))
        .route("/rule", post(set::<E>))
        .route("/rule/{id}", get(show::<E>).delete(delete::<E>))
}

async fn list<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri) -> Response {
    from_cluster(&site.node, &uri, |cluster| {
        Ok(Json(cluster.label_rules()?.into_iter().map(Rule::from).collect::<Vec<_>>()))
    })
}

async fn show<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, Path(id): Path<String>) -> Response {
    from_cluster(&site.node, &uri, |cluster| {
        let rule = cluster.label_rules()?.into_iter().find(|rule| rule.id == id);
        Ok(rule.map(|rule| Json(Rule::from(rule))).ok_or((StatusCode::NOT_FOUND, "no region label rule has this id\n")))
    })
}

async fn patch<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, body: Bytes) -> Response {
    change(&site, &uri, parse(&body))
}

async fn set<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, body: Bytes) -> Response {
    change(&site, &uri, parse(&body).map(|rule| Patch { sets: Some(vec![rule]), ..Patch::default() }))
}

async fn delete<E: Engine>(State(site): Shared<E>, OriginalUri(uri): OriginalUri, Path(id): Path<String>) -> Response {
    change(&site, &uri, Ok(Patch { deletes: Some(vec![id]), ..Patch::default() }))
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| Error::invalid(format!("unsupported region label rule: {error}")))
}

fn change<E: Engine>(site: &Site<E>, uri: &Uri, patch: Result<Patch>) -> Response {
    from_cluster(&site.node, uri, |cluster| {
        let Patch { sets, deletes } = patch?;
        let sets = sets.into_iter().flatten().map(LabelRule::try_from).collect::<Result<_>>()?;
        cluster.change_label_rules(&deletes.unwrap_or_default(), sets)?;
        Ok(Json("The region label rules are updated."))
    })
}
