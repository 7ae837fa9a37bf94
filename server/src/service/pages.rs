//! `KvScan` and `RawScan` with a byte limit, for backups and exports. A raw page also has each pair's expiry time.
//!
//! The extra fields are in [`client::bulk`]. Invariant: only a request with a byte limit gets a truncated response,
//! because any other client would take a short response for the end of the region.

use bytes::Bytes;
use client::bulk::{PageInfo, PageLimit, PageRequest, PageResponse};
use proto::kvrpcpb::{Context, KeyError, KvPair, RawScanRequest, RawScanResponse, ScanRequest, ScanResponse};
use storage::kv::AnyStorage;
use storage::mvcc::{Key, Row, Scanner, View};
use storage::raw::{MemoryQuota, raw_cf, value};
use storage::txn::Executed;
use storage::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use storage::{Cursor, Reader, RegionReader};
use tonic::{Request, Status};

use super::answers::Unsent;
use super::txn::Rpc;
use super::{RpcResult, TikvService};
use crate::metrics;

impl<S: AnyStorage> TikvService<S> {
    pub(super) async fn kv_scan_page(
        &self,
        request: Request<PageRequest<ScanRequest>>,
    ) -> RpcResult<PageResponse<ScanResponse>> {
        let room = self.response_memory.room(request.remote_addr());
        let PageRequest { base: scan, extra } = request.into_inner();
        let response = match max_bytes(extra) {
            0 => self.txn.run(scan, &room).await.into(),
            _ if scan.reverse || scan.key_only || scan.sample_step > 1 => return Err(only_forward()),
            max_bytes => {
                let base = self.txn.run(ScanPage { scan, max_bytes }, &room).await;
                let mut extra = PageInfo::default();
                extra.is_truncated = base.pairs.iter().map(size).sum::<usize>() >= max_bytes;
                PageResponse { base, extra }
            }
        };
        Ok(Unsent::response(response, room))
    }

    pub(super) async fn raw_scan_page(
        &self,
        request: Request<PageRequest<RawScanRequest>>,
    ) -> RpcResult<PageResponse<RawScanResponse>> {
        let room = self.response_memory.room(request.remote_addr());
        let PageRequest { base: scan, extra } = request.into_inner();
        let response = match max_bytes(extra) {
            0 => self.raw.scan(scan, &room).await.into(),
            _ if scan.reverse || scan.key_only => return Err(only_forward()),
            max_bytes => self.raw.scan_page(scan, max_bytes, &room).await,
        };
        Ok(Unsent::response(response, room))
    }
}

fn max_bytes(limit: PageLimit) -> usize {
    usize::try_from(limit.max_bytes).unwrap_or(usize::MAX)
}

fn only_forward() -> Status {
    Status::invalid_argument("a scan with max_bytes cannot set reverse, key_only or sample_step")
}

/// What a pair counts towards the byte limit and the memory quota.
fn size(pair: &KvPair) -> usize {
    pair.key.len() + pair.value.len() + pair.error.as_deref().map_or(0, prost::Message::encoded_len)
}

/// The first unexpired pairs that are in both the range and the region, with their expiry times.
pub(super) fn raw_page<R: Reader>(
    region: &RegionReader<R>,
    scan: &RawScanRequest,
    max_bytes: usize,
    now: u64,
    room: &dyn MemoryQuota,
) -> storage::Result<PageResponse<RawScanResponse>> {
    let (cf, mut page) = (raw_cf(&scan.cf)?, PageResponse::<RawScanResponse>::default());
    let Some((lower, upper)) = region.clamp(&scan.start_key, &scan.end_key) else { return Ok(page) };
    let mut cursor = region.reader.cursor(cf, Some(lower), (!upper.is_empty()).then_some(upper))?;
    cursor.seek_to_first();
    let mut bytes = 0;
    while cursor.valid() && page.base.kvs.len() < scan.limit as usize && bytes < max_bytes {
        let (value, expiry) = value::decode(cursor.value())?;
        if !value::is_expired(expiry, now) {
            let (key, value) = (Bytes::copy_from_slice(cursor.key()), Bytes::copy_from_slice(value));
            let pair = KvPair { key, value, ..Default::default() };
            room.take(size(&pair))?;
            bytes += size(&pair);
            page.base.kvs.push(pair);
            page.extra.expires_at.push(expiry);
        }
        cursor.next();
    }
    cursor.status()?;
    (page.extra.is_truncated, page.extra.now) = (bytes >= max_bytes, now);
    Ok(page)
}

/// A forward `KvScan` that ends with the pair that reaches `max_bytes`.
#[derive(Clone)]
struct ScanPage {
    scan: ScanRequest,
    max_bytes: usize,
}

impl Rpc for ScanPage {
    const NAME: metrics::Command = metrics::Command::KvScan;
    const WALKS: bool = true;
    const IS_LOAD: bool = false;
}

impl TxnCommand for ScanPage {
    type Response = ScanResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.scan.take_context()
    }

    fn describe(&self) -> Descriptor<'_> {
        self.scan.describe()
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::range_read(|Self { scan, .. }, key| (scan.callbacks().covers)(scan, key))
    }

    fn validate(&self, ctx: &Context) -> storage::Result<()> {
        self.scan.validate(ctx)
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<ScanResponse> {
        let (lower, upper) = (Key::bound(&self.scan.start_key), Key::bound(&self.scan.end_key));
        let Some(range) = input.region.clamp(&lower, &upper) else { return Ok(Default::default()) };
        let view = View::of(input.ctx, self.scan.version);
        let mut scanner = Scanner::new(&input.region.reader, &view, range, false, false)?;
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        while pairs.len() < self.scan.limit as usize
            && bytes < self.max_bytes
            && let Some(Row { key, found }) = scanner.next_row()?
        {
            let (value, error) = match found {
                Ok((_, value)) => (value.into_owned().into(), None),
                Err(lock) => (Bytes::new(), Some(Box::new(KeyError { locked: Some(*lock), ..Default::default() }))),
            };
            let pair = KvPair { key: Bytes::copy_from_slice(key), value, error, ..Default::default() };
            input.quota.take(size(&pair))?;
            bytes += size(&pair);
            pairs.push(pair);
        }
        Ok((ScanResponse { pairs, ..Default::default() }, Vec::new()))
    }
}
