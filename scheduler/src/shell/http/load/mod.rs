//! `/load`: the cluster's recent requests in frames of five seconds, and its recent splits.
//!
//! Owner: the node; only the leader receives reports. Invariants: nothing here is durable or influences a decision, a
//! closed frame never changes, and the history's size depends on neither the traffic nor the number of regions.

mod frame;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use axum::Json;
use axum::extract::{OriginalUri, Query, State};
use axum::response::{IntoResponse, Response};
use proto::extpb::LoadReport;
use proto::metapb::Region;
use serde::{Deserialize, Serialize};
use storage::Engine;
use storage::hex::hex;

use self::frame::{Frame, KEY_BYTES, OpenFrame, Rates};
use super::{Shared, failure};

const FRAME_MS: u64 = 5_000;
const HISTORY_MS: u64 = 15 * 60_000;
const MAX_SPLITS: usize = 256;

/// The frames and splits of the last [`HISTORY_MS`], oldest first. A period without any report has no frame.
#[derive(Default)]
pub(crate) struct LoadHistory {
    open: OpenFrame,
    open_until_ms: u64,
    frames: VecDeque<Arc<Frame>>,
    /// The regions that were sampled in the period before the open frame.
    regions: BTreeMap<u64, Rates>,
    splits: VecDeque<Split>,
}

#[derive(Clone, Serialize)]
struct Split {
    at_ms: u64,
    /// The new bound, in hexadecimal.
    key: String,
    /// The regions before and after it. One of them is new, so the pair identifies the split.
    regions: [u64; 2],
}

impl LoadHistory {
    /// Adds the report of a registered store.
    pub(crate) fn add_report(&mut self, report: &LoadReport, now_ms: u64) {
        self.advance(now_ms);
        self.open.add(report);
    }

    /// Records a split into `parts`, and returns the number of new bounds: none if the report was resent.
    pub(crate) fn add_split(&mut self, parts: &[Region], now_ms: u64) -> u64 {
        self.advance(now_ms);
        // A page never requests a closed period again.
        let at_ms = now_ms.max(self.open_until_ms - FRAME_MS);
        let splits = parts.windows(2).map(|pair| {
            let key = &pair[1].start_key;
            Split { at_ms, key: hex(&key[..key.len().min(KEY_BYTES)]), regions: [pair[0].id, pair[1].id] }
        });
        let Some(last) = splits.clone().next_back() else { return 0 };
        if self.splits.iter().any(|known| known.regions == last.regions) {
            return 0;
        }
        self.splits.extend(splits);
        self.splits.drain(..self.splits.len().saturating_sub(MAX_SPLITS));
        parts.len() as u64 - 1
    }

    /// Closes the open frame if its period has ended.
    fn advance(&mut self, now_ms: u64) {
        let start_ms = now_ms - now_ms % FRAME_MS;
        // Concurrent requests can bring their times slightly out of order.
        if (start_ms + FRAME_MS..=start_ms + 2 * FRAME_MS).contains(&self.open_until_ms) {
            return;
        }
        let open = std::mem::take(&mut self.open);
        self.regions = if self.open_until_ms == start_ms { open.regions() } else { BTreeMap::new() };
        self.frames.extend(open.close(self.open_until_ms).map(Arc::new));
        self.open_until_ms = start_ms + FRAME_MS;
        // This also drops the future, after the clock has been set back.
        let kept = start_ms.saturating_sub(HISTORY_MS) + 1..=now_ms;
        self.frames.retain(|frame| kept.contains(&frame.until_ms));
        self.splits.retain(|split| kept.contains(&split.at_ms));
    }
}

#[derive(Deserialize)]
pub(super) struct Wanted {
    /// The `until_ms` of the caller's last response.
    #[serde(default)]
    since: u64,
}

#[derive(Serialize)]
struct Update<'a> {
    /// The end of the last closed period.
    until_ms: u64,
    frames: Vec<&'a Frame>,
    splits: Vec<Split>,
    regions: BTreeMap<u64, Rates>,
}

pub(super) async fn show<E: Engine>(
    State(site): Shared<E>,
    OriginalUri(uri): OriginalUri,
    Query(Wanted { since }): Query<Wanted>,
) -> Response {
    if let Err(error) = site.node.look_up(|_| Ok(())) {
        return failure(&site.node, &uri, error);
    }
    let now_ms = site.node.now_ms();
    let mut history = site.node.load.lock();
    history.advance(now_ms);
    let until_ms = history.open_until_ms - FRAME_MS;
    let frames: Vec<_> = history.frames.iter().filter(|frame| frame.until_ms > since).cloned().collect();
    let splits = history.splits.iter().filter(|split| (since..until_ms).contains(&split.at_ms)).cloned().collect();
    let regions = history.regions.clone();
    // Reports must not wait for the serialization.
    drop(history);
    Json(Update { until_ms, frames: frames.iter().map(Arc::as_ref).collect(), splits, regions }).into_response()
}
