//! A simulated store's side of the raw API: from protocol messages to [`storage::raw`], and back.

use std::sync::Arc;

use bytes::Bytes;
use client_core::call::{Incoming, Outgoing};
use proto::errorpb;
use proto::extpb::WriteId;
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;
use storage::Error;
use storage::ext::keyspace::RawKeys;
use storage::kv::AnyStorage;
use storage::raw::{Limits, Pair, RawStore, Scan};

/// Builds a response from the result of a command, or from its error.
macro_rules! respond {
    ($response:ident, $result:expr, $found:pat => { $($fields:tt)* }) => {
        match $result {
            Ok($found) => $response { $($fields)* ..Default::default() },
            Err(error) => $response { region_error: Some(region_error(error)), ..Default::default() },
        }
    };
}

/// Serves a raw request. `now` is the Unix time in seconds.
pub(super) async fn serve<S: AnyStorage>(
    storage: S,
    ctx: &Context,
    request: Outgoing,
    id: Option<WriteId>,
    now: u64,
) -> Incoming {
    let raw = RawStore::new(RawKeys::new(storage), Limits::default(), Arc::new(move || now));
    let raw = id.map(|id| raw.for_write(id)).unwrap_or(raw);
    let request = match request {
        Outgoing::Batched(request) => request,
        Outgoing::Swap(swap) => {
            let previous = (!swap.previous_not_exist).then_some(swap.previous_value);
            let swapped = raw.compare_and_swap(ctx, "", swap.key, swap.value, previous, swap.ttl).await;
            return Incoming::Swap(respond!(RawCasResponse, swapped, outcome => {
                succeed: outcome.succeeded,
                previous_not_exist: outcome.previous.is_none(),
                previous_value: outcome.previous.unwrap_or_default(),
            }));
        }
    };
    Incoming::Batched(match request {
        Request::RawGet(get) => Response::RawGet(respond!(RawGetResponse, raw.get(ctx, "", &get.key).await, value => {
            not_found: value.is_none(),
            value: value.unwrap_or_default(),
        })),
        Request::RawBatchGet(get) => {
            let found = raw.batch_get(ctx, "", &get.keys).await;
            Response::RawBatchGet(respond!(RawBatchGetResponse, found, found => { pairs: pairs(found), }))
        }
        Request::RawScan(RawScanRequest { start_key, end_key, limit, key_only, reverse, .. }) => {
            let found = raw.scan(ctx, "", &Scan { start_key, end_key, limit: limit as usize, key_only, reverse }).await;
            Response::RawScan(respond!(RawScanResponse, found, found => { kvs: pairs(found), }))
        }
        Request::RawPut(put) => {
            Response::RawPut(respond!(RawPutResponse, raw.put(ctx, "", put.key, put.value, put.ttl).await, () => {}))
        }
        Request::RawBatchPut(put) => {
            let written: Vec<(Bytes, Bytes)> = put.pairs.into_iter().map(|pair| (pair.key, pair.value)).collect();
            Response::RawBatchPut(respond!(RawBatchPutResponse, raw.batch_put(ctx, "", written, &[]).await, () => {}))
        }
        Request::RawDelete(delete) => {
            Response::RawDelete(respond!(RawDeleteResponse, raw.delete(ctx, "", delete.key).await, () => {}))
        }
        Request::RawBatchDelete(delete) => {
            let deleted = raw.batch_delete(ctx, "", delete.keys).await;
            Response::RawBatchDelete(respond!(RawBatchDeleteResponse, deleted, () => {}))
        }
        Request::RawDeleteRange(delete) => {
            let deleted = raw.delete_range(ctx, "", delete.start_key, delete.end_key).await;
            Response::RawDeleteRange(respond!(RawDeleteRangeResponse, deleted, () => {}))
        }
        other => panic!("contract of the test: the own client does not send {other:?}"),
    })
}

fn pairs(found: Vec<Pair>) -> Vec<KvPair> {
    found.into_iter().map(|(key, value)| KvPair { key, value, ..Default::default() }).collect()
}

/// Any other error is a failing store or a rejected V1 write in a keyspace. It leaves a write's outcome open.
fn region_error(error: Error) -> errorpb::Error {
    match error {
        Error::Region(error) => *error,
        Error::DiskFull { message } => {
            let disk_full = Some(errorpb::DiskFull { reason: message.clone(), ..Default::default() });
            errorpb::Error { message, disk_full, ..Default::default() }
        }
        error => {
            let undetermined_result = Some(errorpb::UndeterminedResult { message: error.to_string() });
            errorpb::Error { message: error.to_string(), undetermined_result, ..Default::default() }
        }
    }
}
