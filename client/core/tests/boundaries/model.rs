//! A cluster with one store, whose regions begin anywhere and keep splitting while the client works.
//!
//! It places keys with its own code, and panics at a request that a real cluster would reject.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use client_core::bulk::{PageRequest, PageResponse};
use client_core::call::{Incoming, Outgoing};
use client_core::maintenance::SafePoints;
use client_core::{Answer, Call, Cluster, Located, Unreachable};
use kv_types::codec::{encode_bound, encode_bytes};
use proto::errorpb;
use proto::keyspace::{self, Mode};
use proto::kvrpcpb::*;
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::GcState;
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;

/// Neighbours, and the end of the first one's prefix carries into another byte.
pub const KEYSPACES: [u32; 2] = [255, 256];
/// The start timestamp of the transaction that holds all locks. It has been rolled back.
const LOCK_TS: u64 = 5;

/// Keys as requests carry them, by their place among the boundaries.
pub type Keys = BTreeMap<Bytes, Bytes>;

/// The stores' clock in Unix seconds. The scheduler's timestamps lie in the same second.
pub const NOW: u64 = 0;

/// The TTL of a raw key with its prefix: half of them never expire.
pub fn ttl_of(wire: &[u8]) -> u64 {
    if wire.len().is_multiple_of(2) { 0 } else { 100 + wire.len() as u64 }
}

pub struct Model(Mutex<State>);

#[derive(Default)]
pub struct State {
    /// In key order.
    pub regions: Vec<Region>,
    /// One of these is applied before each request.
    pub later_splits: Vec<Bytes>,
    pub raw: Keys,
    pub versions: Keys,
    pub locks: Keys,
    /// The keys that a flashback has rewritten.
    pub rewritten: Keys,
    /// The regions that a flashback has closed.
    pub closed: BTreeSet<u64>,
    /// The keyspace that the client's certificate is limited to.
    pub limited_to: Option<u32>,
    /// Scans stop after this many pairs and return expiry times. `None` is a released store.
    pub page_len: Option<usize>,
    /// The pair limit of each raw scan.
    pub scan_limits: Vec<u32>,
    /// This raw key, with its prefix, is rewritten without a TTL just before the first request for a TTL.
    pub rewritten_later: Option<Bytes>,
    /// The raw keys that were rewritten, and their values.
    pub new_values: Keys,
    now: Duration,
    timestamps: u64,
    requests: u64,
}

/// The place of a user's key, and the key with its prefix.
pub fn placed(mode: Mode, keyspace: Option<u32>, key: &[u8]) -> (Bytes, Bytes) {
    let wire = Bytes::from(keyspace.map_or(key.to_vec(), |id| [&mode.prefix(id)[..], key].concat()));
    (if mode == Mode::Raw && keyspace.is_none() { wire.clone() } else { encode_bytes(&wire).into() }, wire)
}

pub fn is_within(place: &Bytes, start: &Bytes, end: &Bytes) -> bool {
    start <= place && (end.is_empty() || place < end)
}

impl Model {
    pub fn new() -> Self {
        let peers = vec![Peer { id: 1, store_id: 1, ..Default::default() }];
        let whole = Region { id: 1, peers, region_epoch: Some(RegionEpoch::default()), ..Default::default() };
        Self(Mutex::new(State { regions: vec![whole], ..Default::default() }))
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl State {
    /// Returns the index of the region that begins at the boundary.
    pub fn split(&mut self, boundary: Bytes) -> usize {
        let (id, index) = (self.regions.len() as u64 + 1, self.regions.partition_point(|it| it.start_key <= boundary));
        let left = &mut self.regions[index - 1];
        if left.start_key == boundary {
            return index - 1;
        }
        left.region_epoch.get_or_insert_default().version += 1;
        let right = Region { id, start_key: boundary.clone(), ..left.clone() };
        left.end_key = boundary;
        if self.closed.contains(&left.id) {
            self.closed.insert(id);
        }
        self.regions.insert(index, right);
        index
    }

    pub fn create_keyspace(&mut self, id: u32) {
        for (start, end) in Mode::ALL.map(|mode| mode.bounds(id)) {
            let (index, _) = (self.split(start), self.split(end));
            let epoch = self.regions[index].region_epoch.get_or_insert_default();
            epoch.version = proto::EpochVersion::new(epoch.version).with_keyspace(id).get();
        }
    }

    /// Applies the byte limit of a page. Returns whether it was reached.
    fn truncate(&self, pairs: &mut Vec<KvPair>) -> bool {
        pairs.truncate(self.page_len.unwrap_or(usize::MAX));
        self.page_len == Some(pairs.len())
    }

    fn count_request(&mut self) {
        self.requests += 1;
        assert!(self.requests < 10_000, "the client makes no progress");
    }

    fn check(&self, region: &Region, context: &Context, request: &Request) -> Option<errorpb::Error> {
        let is_flashback = matches!(request, Request::PrepareFlashbackToVersion(_) | Request::FlashbackToVersion(_));
        let mut error = errorpb::Error::default();
        if region.region_epoch != context.region_epoch {
            error.epoch_not_match = Some(errorpb::EpochNotMatch { current_regions: vec![region.clone()] });
        } else if self.closed.contains(&region.id) && !is_flashback {
            error.flashback_in_progress =
                Some(errorpb::FlashbackInProgress { region_id: region.id, flashback_start_ts: 9 });
        } else if !self.closed.contains(&region.id) && matches!(request, Request::FlashbackToVersion(_)) {
            error.flashback_not_prepared = Some(Default::default());
        } else {
            return None;
        }
        Some(error)
    }

    /// Executes a request. With a region error it changes nothing.
    fn serve(&mut self, at: &Target, request: Request, region_error: Option<errorpb::Error>) -> Response {
        macro_rules! respond {
            ($variant:ident $(, $field:ident)?: $work:expr) => {{
                let mut response = Response::$variant(Default::default());
                let Response::$variant(fields) = &mut response else { unreachable!() };
                match region_error {
                    None => $(fields.$field =)? $work,
                    error => fields.region_error = error,
                }
                response
            }};
        }
        match request {
            Request::RawScan(scan) => {
                respond!(RawScan, kvs: at.scan(&self.raw, scan.start_key, scan.end_key, scan.reverse, scan.limit))
            }
            Request::Scan(scan) => {
                respond!(Scan, pairs: at.scan(&self.versions, scan.start_key, scan.end_key, scan.reverse, scan.limit))
            }
            Request::RawBatchGet(get) => respond!(RawBatchGet, pairs: {
                let found = pairs(at.find(&self.raw, &get.keys)).into_iter();
                found.map(|pair| KvPair { value: self.new_values.get(&pair.key).cloned().unwrap_or(pair.value), ..pair }).collect()
            }),
            Request::BatchGet(get) => respond!(BatchGet, pairs: pairs(at.find(&self.versions, &get.keys))),
            Request::RawDeleteRange(delete) => respond!(RawDeleteRange: {
                let inside = at.range(&self.raw, &delete.start_key, &delete.end_key);
                self.raw.retain(|place, _| !inside.contains_key(place));
            }),
            Request::DeleteRange(delete) => respond!(DeleteRange: {
                let inside = at.own().range(&self.versions, &delete.start_key, &delete.end_key);
                self.versions.retain(|place, _| !inside.contains_key(place));
            }),
            Request::ScanLock(scan) => respond!(ScanLock, locks: {
                let inside = at.own().range(&self.locks, &scan.start_key, &scan.end_key).into_values();
                let lock = |key: Bytes| LockInfo { primary_lock: key.clone(), key, lock_version: LOCK_TS, ..Default::default() };
                inside.take(scan.limit as usize).map(lock).collect()
            }),
            Request::CheckTxnStatus(check) => {
                respond!(CheckTxnStatus: assert_eq!(at.find(&self.locks, &[check.primary_key]).len(), 1))
            }
            Request::ResolveLock(resolve) => respond!(ResolveLock: {
                let resolved = at.find(&self.locks, &resolve.keys);
                self.locks.retain(|place, _| !resolved.contains_key(place));
            }),
            Request::PrepareFlashbackToVersion(_) => {
                respond!(PrepareFlashbackToVersion: _ = self.closed.insert(at.own().region.id))
            }
            Request::FlashbackToVersion(flashback) => respond!(FlashbackToVersion: {
                self.rewritten.extend(at.own().range(&self.versions, &flashback.start_key, &flashback.end_key));
                self.closed.remove(&at.region.id);
            }),
            other => panic!("contract of the test: no case sends {other:?}"),
        }
    }
}

/// The region of a request, and how the request's keys are to be read.
struct Target {
    region: Region,
    mode: Mode,
    keyspace: Option<u32>,
}

impl Target {
    fn own(&self) -> &Self {
        assert_eq!(keyspace::of_region(&self.region), self.keyspace, "the request went to a region of another owner");
        self
    }

    fn place(&self, wire: &Bytes) -> Bytes {
        if self.mode == Mode::Raw && self.keyspace.is_none() { wire.clone() } else { encode_bytes(wire).into() }
    }

    fn holds(&self, place: &Bytes) -> bool {
        is_within(place, &self.region.start_key, &self.region.end_key)
    }

    fn find(&self, stored: &Keys, wanted: &[Bytes]) -> Keys {
        let places = wanted.iter().map(|key| self.place(key));
        let places = places.inspect(|place| assert!(self.holds(place), "{place:?} is not in {:?}", self.region));
        places.filter_map(|place| Some((place.clone(), stored.get(&place)?.clone()))).collect()
    }

    /// The stored keys in a range and in the region. API V1 finds nothing in a keyspace.
    fn range(&self, stored: &Keys, start: &Bytes, end: &Bytes) -> Keys {
        let bound = |key: &Bytes| if key.is_empty() { encode_bound(key) } else { self.place(key) };
        let (start, end) = (bound(start), bound(end));
        if let Some((first, last)) = self.keyspace.map(|id| self.mode.bounds(id)) {
            assert!(first <= start && start < end && end <= last, "{start:?}..{end:?} leaves the keyspace");
        }
        let is_visible = keyspace::of_region(&self.region) == self.keyspace;
        let is_inside = |place: &Bytes| is_visible && self.holds(place) && is_within(place, &start, &end);
        stored.iter().filter(|(place, _)| is_inside(place)).map(|(place, key)| (place.clone(), key.clone())).collect()
    }

    fn scan(&self, stored: &Keys, from: Bytes, to: Bytes, reverse: bool, limit: u32) -> Vec<KvPair> {
        let mut found = pairs(if reverse { self.range(stored, &to, &from) } else { self.range(stored, &from, &to) });
        if reverse {
            found.reverse();
        }
        found.truncate(limit as usize);
        found
    }
}

/// A key's value is the key with its prefix, so it tells whose key it is.
fn pairs(keys: Keys) -> Vec<KvPair> {
    keys.into_values().map(|key| KvPair { value: key.clone(), key, ..Default::default() }).collect()
}

impl Cluster for Model {
    fn cluster_id(&self) -> u64 {
        1
    }

    async fn regions(&self, start: Bytes, limit: u32) -> Result<Vec<Located>, Unreachable> {
        self.regions_in(start, Bytes::new(), limit).await
    }

    async fn regions_in(&self, start: Bytes, end: Bytes, limit: u32) -> Result<Vec<Located>, Unreachable> {
        let mut state = self.state();
        state.count_request();
        let after = state.regions.iter().filter(|region| region.end_key.is_empty() || region.end_key > start);
        let found = after.take_while(|region| end.is_empty() || region.start_key < end).take(limit as usize);
        let is_allowed = |region: &Region| state.limited_to.is_none_or(|id| keyspace::of_region(region) == Some(id));
        let found = found.inspect(|region| assert!(is_allowed(region), "{region:?} is outside the keyspace"));
        Ok(found.map(|region| (region.clone(), None)).collect())
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        let mut state = self.state();
        state.timestamps += 1;
        Ok(100 + state.timestamps)
    }

    async fn send<C: Call>(&self, _: u64, mut call: C) -> Result<C::Answer, Unreachable> {
        let (mut state, context) = (self.state(), call.take_context());
        state.count_request();
        if let Some(boundary) = state.later_splits.pop() {
            state.split(boundary);
        }
        let Outgoing::Batched(request) = call.into_outgoing() else { panic!("contract of the test: no case swaps") };
        let keyspace = (context.api_version() == ApiVersion::V2).then_some(context.keyspace_id);
        assert!(
            keyspace.is_none() || keyspace == keyspace::of_context(&context),
            "the epoch lacks the keyspace's mark"
        );
        let is_raw = matches!(request, Request::RawScan(_) | Request::RawBatchGet(_) | Request::RawDeleteRange(_));
        let region = state.regions.iter().find(|region| region.id == context.region_id).expect("regions stay").clone();
        let error = state.check(&region, &context, &request);
        let target = Target { region, mode: if is_raw { Mode::Raw } else { Mode::Txn }, keyspace };
        let response = Incoming::Batched(state.serve(&target, request, error));
        Ok(C::Answer::from_incoming(response).expect("a request has one kind of response"))
    }

    async fn scan_page(
        &self,
        store: u64,
        request: PageRequest<ScanRequest>,
    ) -> Result<PageResponse<ScanResponse>, Unreachable> {
        let mut page = PageResponse::from(self.send(store, request.base).await?);
        page.extra.is_truncated = self.state().truncate(&mut page.base.pairs);
        Ok(page)
    }

    async fn raw_scan_page(
        &self,
        store: u64,
        request: PageRequest<RawScanRequest>,
    ) -> Result<PageResponse<RawScanResponse>, Unreachable> {
        self.state().scan_limits.push(request.base.limit);
        let mut page = PageResponse::from(self.send(store, request.base).await?);
        let state = self.state();
        page.extra.is_truncated = state.truncate(&mut page.base.kvs);
        if state.page_len.is_some() {
            let expiry = |pair: &KvPair| Some(ttl_of(&pair.key)).filter(|ttl| *ttl > 0).map_or(0, |ttl| NOW + ttl);
            (page.extra.expires_at, page.extra.now) = (page.base.kvs.iter().map(expiry).collect(), NOW);
        }
        Ok(page)
    }

    async fn raw_key_ttl(&self, store: u64, request: RawGetKeyTtlRequest) -> Result<RawGetKeyTtlResponse, Unreachable> {
        let RawGetKeyTtlRequest { context, key, cf } = request;
        let found = self.send(store, RawBatchGetRequest { context, keys: vec![key.clone()], cf }).await?;
        let mut state = self.state();
        assert!(state.page_len.is_none(), "the scan has returned the expiry times");
        if let Some(key) = state.rewritten_later.take() {
            state.new_values.insert(key, "rewritten".into());
        }
        let ttl = if state.new_values.contains_key(&key) { 0 } else { ttl_of(&key) };
        let (region_error, not_found) = (found.region_error, found.pairs.is_empty());
        Ok(RawGetKeyTtlResponse { region_error, ttl, not_found, error: String::new() })
    }

    fn is_elsewhere(&self, _: u64) {}

    fn is_near(&self, _: u64) -> bool {
        false
    }

    fn now(&self) -> Duration {
        self.state().now
    }

    async fn sleep(&self, time: Duration) {
        self.state().now += time;
    }

    fn spawn(&self, _: Pin<Box<dyn Future<Output = ()> + Send>>) {
        panic!("contract of the test: no read meets a lock, so nothing runs in the background");
    }

    fn random(&self) -> u64 {
        0
    }
}

/// No service holds a safe point back.
impl SafePoints for Model {
    async fn gc_state(&self) -> Result<GcState, Unreachable> {
        Ok(GcState::default())
    }

    async fn advance_safe_point(&self, ts: u64) -> Result<u64, Unreachable> {
        Ok(ts)
    }

    async fn update_service_safe_point(&self, _: &str, ts: u64, _: i64) -> Result<u64, Unreachable> {
        Ok(ts)
    }

    async fn keyspace_gc_state(&self, _: u32) -> Result<GcState, Unreachable> {
        Ok(GcState::default())
    }

    async fn update_keyspace_service_safe_point(&self, _: u32, _: &str, ts: u64, _: i64) -> Result<u64, Unreachable> {
        Ok(ts)
    }
}
