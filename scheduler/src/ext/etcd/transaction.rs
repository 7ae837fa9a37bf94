//! What a request reads and changes: single operations, and transactions of them.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::RangeBounds;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};

use super::history::{History, Keys, keys};
use super::leases::Leases;
use super::refusal::Refusal;
use crate::state::Error;

/// Most comparisons of a transaction, and most operations in each of its branches.
const MAX_OPERATIONS: usize = 128;
/// The limit for both together, including nested transactions.
const MAX_NESTED: usize = 1024;

type Result<T> = std::result::Result<T, Refusal>;

/// A request that is being executed. Its changes stay open until the caller seals or undoes them.
pub(super) struct Transaction<'a> {
    pub history: &'a mut History,
    pub leases: &'a Leases,
    /// The revision that it begins with: the sealed one, or the committed one if it only reads.
    pub base: i64,
    /// Bytes of memory that the answer may still take.
    pub room: usize,
}

/// Charges read keys to the response's memory limit.
fn take(room: &mut usize, found: &[KeyValue]) -> Result<()> {
    let bytes = found.iter().map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len()).sum();
    *room = room.checked_sub(bytes).ok_or(Refusal::TooManyAnswers)?;
    Ok(())
}

/// The header of an answer, as far as the state knows it.
pub(super) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

/// The revision that a request sees which began with `base`.
fn own_revision(history: &History, base: i64) -> i64 {
    base + i64::from(history.has_open_changes())
}

/// Reads the keys of revision `base`, with those that the request itself has changed.
pub(super) fn range(history: &History, base: i64, request: &RangeRequest, room: &mut usize) -> Result<RangeResponse> {
    let orders = (SortOrder::try_from(request.sort_order), SortTarget::try_from(request.sort_target));
    let (Ok(order), Ok(target)) = orders else { return Err(Refusal::InvalidSort) };
    let revision = match request.revision {
        _ if request.key.is_empty() => return Err(Refusal::EmptyKey),
        ..=0 => own_revision(history, base),
        asked if asked > base => return Err(Refusal::FutureRevision),
        asked if asked < history.compacted() => return Err(Refusal::Compacted),
        asked => asked,
    };
    let mut answer = RangeResponse { header: header(own_revision(history, base)), ..RangeResponse::default() };
    let all = history.range(keys(&request.key, &request.range_end), revision);
    if request.count_only {
        answer.count = all.count() as i64;
        return Ok(answer);
    }
    let mut found: Vec<&KeyValue> = all.inspect(|_| answer.count += 1).filter(|kv| passes(request, kv)).collect();
    match order {
        SortOrder::Descend => found.sort_by(|a, b| compare_by(target, b, a)),
        _ if target == SortTarget::Key => {}
        _ => found.sort_by(|a, b| compare_by(target, a, b)),
    }
    if let Some(limit) = usize::try_from(request.limit).ok().filter(|limit| (1..found.len()).contains(limit)) {
        found.truncate(limit);
        answer.more = true;
    }
    let without_value = |kv: &KeyValue| KeyValue { value: Bytes::new(), ..kv.clone() };
    answer.kvs = found.into_iter().map(|kv| if request.keys_only { without_value(kv) } else { kv.clone() }).collect();
    take(room, &answer.kvs)?;
    Ok(answer)
}

/// The filters of a request; 0 = no such filter.
fn passes(request: &RangeRequest, kv: &KeyValue) -> bool {
    let within = |revision: i64, least: i64, most: i64| revision >= least && (most == 0 || revision <= most);
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

fn compare_by(target: SortTarget, a: &KeyValue, b: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    }
}

impl Transaction<'_> {
    fn header(&self) -> Option<ResponseHeader> {
        header(own_revision(self.history, self.base))
    }

    pub(super) fn put(&mut self, request: &PutRequest) -> Result<PutResponse> {
        let before = self.history.get(&request.key, i64::MAX).cloned();
        match request {
            _ if request.key.is_empty() => return Err(Refusal::EmptyKey),
            _ if request.ignore_value && !request.value.is_empty() => return Err(Refusal::ValueProvided),
            _ if request.ignore_lease && request.lease != 0 => return Err(Refusal::LeaseProvided),
            _ if request.lease != 0 && self.leases.get(request.lease).is_none() => return Err(Refusal::LeaseNotFound),
            _ => {}
        }
        let (mut value, mut lease) = (&request.value, request.lease);
        if request.ignore_value || request.ignore_lease {
            let before = before.as_ref().ok_or(Refusal::KeyNotFound)?;
            value = if request.ignore_value { &before.value } else { value };
            lease = if request.ignore_lease { before.lease } else { lease };
        }
        self.history.put(&request.key, value, lease);
        let header = self.header();
        Ok(PutResponse { header, prev_kv: before.filter(|_| request.prev_kv) })
    }

    pub(super) fn delete_range(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        if request.key.is_empty() {
            return Err(Refusal::EmptyKey);
        }
        let range = keys(&request.key, &request.range_end);
        let gone: Vec<KeyValue> = self.history.range(range, i64::MAX).cloned().collect();
        if request.prev_kv {
            take(&mut self.room, &gone)?;
        }
        gone.iter().for_each(|kv| self.history.delete(kv.key.clone()));
        Ok(DeleteRangeResponse {
            header: self.header(),
            deleted: gone.len() as i64,
            prev_kvs: if request.prev_kv { gone } else { Vec::new() },
        })
    }

    /// Compares, and carries out one of the two branches. Everything is compared with the keys as they were before the
    /// whole request.
    pub(super) fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse> {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let branch = if succeeded { &request.success } else { &request.failure };
        let responses = branch.iter().map(|operation| self.operation(operation)).collect::<Result<_>>()?;
        Ok(TxnResponse { header: self.header(), succeeded, responses })
    }

    fn operation(&mut self, operation: &RequestOp) -> Result<ResponseOp> {
        let response = match &operation.request {
            None => None,
            Some(Request::RequestRange(request)) => {
                Some(Response::ResponseRange(range(self.history, self.base, request, &mut self.room)?))
            }
            Some(Request::RequestPut(request)) => Some(Response::ResponsePut(self.put(request)?)),
            Some(Request::RequestDeleteRange(request)) => {
                Some(Response::ResponseDeleteRange(self.delete_range(request)?))
            }
            Some(Request::RequestTxn(request)) => Some(Response::ResponseTxn(self.txn(request)?)),
        };
        Ok(ResponseOp { response })
    }

    /// Does it hold for every key of the range? A key that does not exist has no value, and 0 for all the rest.
    fn holds(&self, compare: &Compare) -> bool {
        let mut found = self.history.range(keys(&compare.key, &compare.range_end), self.base).peekable();
        match found.peek() {
            None => compare.target() != CompareTarget::Value && compares(compare, &KeyValue::default()),
            Some(_) => found.all(|kv| compares(compare, kv)),
        }
    }
}

fn compares(compare: &Compare, kv: &KeyValue) -> bool {
    let (Ok(result), Ok(target)) = (CompareResult::try_from(compare.result), CompareTarget::try_from(compare.target))
    else {
        return false;
    };
    // What is not given for this target is 0, or empty.
    let number = match (target, &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    };
    let ordering = match (target, &compare.target_union) {
        (CompareTarget::Version, _) => kv.version.cmp(&number),
        (CompareTarget::Create, _) => kv.create_revision.cmp(&number),
        (CompareTarget::Mod, _) => kv.mod_revision.cmp(&number),
        (CompareTarget::Lease, _) => kv.lease.cmp(&number),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => kv.value.cmp(value),
        (CompareTarget::Value, _) => kv.value.cmp(&Bytes::new()),
    };
    match result {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::NotEqual => ordering.is_ne(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
    }
}

/// Whether neither branch writes.
pub(crate) fn only_reads(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|operation| match &operation.request {
        Some(Request::RequestRange(_)) | None => true,
        Some(Request::RequestTxn(inner)) => only_reads(inner),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => false,
    })
}

/// Refuses a comparison whose operator or target is unknown: either branch could be the wrong one.
pub(super) fn check_comparisons(request: &TxnRequest) -> crate::state::Result<()> {
    let unknown = |field, value| Error::invalid(format!("Compare.{field} = {value} is not supported"));
    for Compare { result, target, .. } in &request.compare {
        CompareResult::try_from(*result).map_err(|_| unknown("result", *result))?;
        CompareTarget::try_from(*target).map_err(|_| unknown("target", *target))?;
    }
    request.success.iter().chain(&request.failure).try_for_each(|operation| match &operation.request {
        Some(Request::RequestTxn(inner)) => check_comparisons(inner),
        _ => Ok(()),
    })
}

/// Refuses a transaction that is too long, has an operation of an unknown kind, or could change a key twice.
pub(super) fn check(request: &TxnRequest) -> Result<()> {
    count(request, &mut 0)?;
    claims(&request.success)?;
    claims(&request.failure).map(drop)
}

fn count(request: &TxnRequest, total: &mut usize) -> Result<()> {
    let TxnRequest { compare, success, failure } = request;
    *total += compare.len() + success.len() + failure.len();
    if compare.len().max(success.len()).max(failure.len()) > MAX_OPERATIONS || *total > MAX_NESTED {
        return Err(Refusal::TooManyOperations);
    }
    if compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(Refusal::EmptyKey);
    }
    for operation in success.iter().chain(failure) {
        match &operation.request {
            Some(Request::RequestTxn(inner)) => count(inner, total)?,
            Some(_) => {}
            // etcd's own refusal of an operation that it does not know.
            None => return Err(Refusal::KeyNotFound),
        }
    }
    Ok(())
}

/// What some operations may change.
#[derive(Default)]
struct Claims {
    puts: BTreeSet<Bytes>,
    deletions: Vec<Keys>,
}

impl Claims {
    fn collide(&self, other: &Self) -> bool {
        let deleted = |puts: &BTreeSet<Bytes>, deletions: &[Keys]| {
            deletions.iter().any(|keys| puts.iter().any(|key| keys.contains(key)))
        };
        !self.puts.is_disjoint(&other.puts)
            || deleted(&self.puts, &other.deletions)
            || deleted(&other.puts, &self.deletions)
    }

    fn add(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletions.extend(other.deletions);
    }
}

/// What a branch may change. Of the branches of a transaction inside of it only one is carried out, so these two may
/// claim the same.
fn claims(operations: &[RequestOp]) -> Result<Claims> {
    let mut all = Claims::default();
    for operation in operations {
        let mut own = Claims::default();
        match &operation.request {
            Some(Request::RequestPut(put)) => own.puts.extend([put.key.clone()]),
            Some(Request::RequestDeleteRange(delete)) => own.deletions.push(keys(&delete.key, &delete.range_end)),
            Some(Request::RequestTxn(inner)) => {
                own = claims(&inner.success)?;
                own.add(claims(&inner.failure)?);
            }
            Some(Request::RequestRange(_)) | None => {}
        }
        if all.collide(&own) {
            return Err(Refusal::DuplicateKey);
        }
        all.add(own);
    }
    Ok(all)
}
