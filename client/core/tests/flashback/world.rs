//! A cluster with the real transactional commands, in which the test decides when each request runs.
//!
//! A call yields once before every request to a store or the scheduler, so one poll is one step.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use client_core::call::{Incoming, Outgoing};
use client_core::maintenance::SafePoints;
use client_core::{Answer, Call, Cluster, Located, Unreachable};
use kv_types::codec::encode_bytes;
use pollster::block_on;
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::{GcBarrierInfo, GcState};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;
use proto::{errorpb, flashback};
use storage::ext::{Replica, SharedState, keyspace};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{CasOutcome, CompareAndSwap, MemEngine, Modify, RegionReader, Standalone};

#[derive(Default)]
pub struct State {
    /// In key order.
    pub regions: Vec<Region>,
    pub barriers: BTreeMap<String, u64>,
    pub safe_point: u64,
    /// A safe point whose locks are not resolved yet.
    pub requested_safe_point: u64,
    /// The target of a GC run in progress. No new hold may be below it.
    pub announced: u64,
    pub rejects_releases: bool,
    /// The next response of a store is lost.
    pub loses_response: bool,
    /// Closed regions admit no lock resolution, as in earlier releases.
    pub is_released: bool,
    /// The same for one region.
    pub released_region: Option<u64>,
    /// The next request of a flashback meets a leader that does not know yet that its region is closed.
    pub lags: bool,
    timestamp: u64,
    now: Duration,
}

impl State {
    pub fn timestamp(&mut self) -> u64 {
        self.timestamp += 1;
        self.timestamp
    }

    fn index_of(&self, key: &str) -> usize {
        self.regions.partition_point(|region| region.start_key <= encode_bytes(key.as_bytes())) - 1
    }

    pub fn split(&mut self, key: &str) {
        let (id, index) = (self.regions.len() as u64 + 1, self.index_of(key));
        let left = &mut self.regions[index];
        left.region_epoch.get_or_insert_default().version += 1;
        let right = Region { id, start_key: encode_bytes(key.as_bytes()).into(), ..left.clone() };
        left.end_key = right.start_key.clone();
        self.regions.insert(index + 1, right);
    }

    pub fn context(&self, key: &str) -> Context {
        let region = &self.regions[self.index_of(key)];
        Context { region_id: region.id, region_epoch: region.region_epoch, ..Default::default() }
    }

    fn region(&mut self, ctx: &Context) -> storage::Result<&mut Region> {
        let region = self.regions.iter_mut().find(|region| region.id == ctx.region_id).expect("regions stay");
        if region.region_epoch == ctx.region_epoch {
            return Ok(region);
        }
        let epoch_not_match = Some(errorpb::EpochNotMatch { current_regions: vec![region.clone()] });
        Err(storage::Error::Region(Box::new(errorpb::Error { epoch_not_match, ..Default::default() })))
    }
}

/// Checks epochs and flashbacks as the replicated storage does.
#[derive(Clone)]
pub struct Regions {
    data: Standalone<MemEngine>,
    state: Arc<Mutex<State>>,
    flashback: u64,
}

impl Regions {
    fn admit(&self, ctx: &Context) -> storage::Result<Region> {
        let (mut state, mut error) = (self.state.lock().unwrap(), errorpb::Error::default());
        let region = state.region(ctx)?.clone();
        let is_released = state.is_released || state.released_region == Some(region.id);
        let caller = if self.flashback == flashback::ANY && is_released { 0 } else { self.flashback };
        let lags = ![0, flashback::ANY].contains(&caller) && std::mem::take(&mut state.lags);
        match if lags { 0 } else { region.flashback_start_ts } {
            owner if [owner, flashback::ANY].contains(&caller) => return Ok(region),
            0 => error.flashback_not_prepared = Some(Default::default()),
            flashback_start_ts => {
                error.flashback_in_progress =
                    Some(errorpb::FlashbackInProgress { region_id: region.id, flashback_start_ts });
            }
        }
        Err(storage::Error::Region(Box::new(error)))
    }
}

impl KvStorage for Regions {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> storage::Result<RegionReader<Self::Reader>> {
        let Region { start_key, end_key, .. } = self.admit(ctx)?;
        Ok(RegionReader { start_key, end_key, ..self.data.reader(ctx, from).await? })
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> storage::Result<()> {
        self.admit(ctx)?;
        self.data.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        self.admit(ctx)?;
        self.data.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, scope: Scope) -> Self {
        match scope {
            Scope::Flashback(flashback) => Self { flashback, ..self.clone() },
            _ => self.clone(),
        }
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self
    }
}

impl<R> Replica<R> for &Regions {
    fn shared_state(&self) -> SharedState {
        SharedState::default()
    }

    fn local_reader(&self, _ctx: &Context) -> storage::Result<Option<RegionReader<R>>> {
        Ok(None)
    }

    async fn set_flashback(&self, ctx: &Context, flashback: Option<u64>) -> storage::Result<()> {
        let mut state = self.state.lock().unwrap();
        let region = state.region(ctx)?;
        region.region_epoch.get_or_insert_default().version += 1;
        (region.is_in_flashback, region.flashback_start_ts) = (flashback.is_some(), flashback.unwrap_or_default());
        Ok(())
    }

    fn on_corruption(&self, _region_id: u64, _peer: proto::metapb::Peer, error: storage::Error) -> storage::Error {
        error
    }
}

pub struct World {
    pub store: TxnStore<Regions>,
}

impl World {
    pub fn new() -> Self {
        let peers = vec![Peer { id: 1, store_id: 1, ..Default::default() }];
        let whole = Region { id: 1, peers, region_epoch: Some(RegionEpoch::default()), ..Default::default() };
        let state = Arc::new(Mutex::new(State { regions: vec![whole], ..Default::default() }));
        let regions = Regions { data: Standalone::new(MemEngine::new()), state: state.clone(), flashback: 0 };
        let timestamps = Arc::new(move || state.lock().unwrap().timestamp());
        Self { store: TxnStore::new(regions, Limits::default()).with_timestamps(timestamps) }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.store.storage().state.lock().unwrap()
    }

    /// Runs a command in the region of `key`.
    pub fn run<C: AnyCommand>(&self, key: &str, command: C) -> C::Response {
        let ctx = self.state().context(key);
        self.run_in(&ctx, command)
    }

    pub fn run_in<C: AnyCommand>(&self, ctx: &Context, command: C) -> C::Response {
        block_on(keyspace::run(&self.store, ctx, command, &Unlimited))
    }

    fn serve(&self, ctx: &Context, request: Request) -> Response {
        match request {
            Request::Get(get) => Response::Get(self.run_in(ctx, get)),
            Request::Scan(scan) => Response::Scan(self.run_in(ctx, scan)),
            Request::ScanLock(scan) => Response::ScanLock(self.run_in(ctx, scan)),
            Request::CheckTxnStatus(check) => Response::CheckTxnStatus(self.run_in(ctx, check)),
            Request::CheckSecondaryLocks(check) => Response::CheckSecondaryLocks(self.run_in(ctx, check)),
            Request::ResolveLock(resolve) => Response::ResolveLock(self.run_in(ctx, resolve)),
            Request::PessimisticRollback(undo) => Response::PessimisticRollback(self.run_in(ctx, undo)),
            Request::PrepareFlashbackToVersion(prepare) => {
                Response::PrepareFlashbackToVersion(block_on(self.store.run_on_region(ctx, prepare)))
            }
            Request::FlashbackToVersion(revert) => {
                Response::FlashbackToVersion(block_on(self.store.run_on_region(ctx, revert)))
            }
            other => panic!("contract of the test: no case sends {other:?}"),
        }
    }
}

async fn next_step() {
    let mut has_yielded = false;
    poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

impl Cluster for World {
    fn cluster_id(&self) -> u64 {
        1
    }

    async fn regions(&self, start: Bytes, _: u32) -> Result<Vec<Located>, Unreachable> {
        let all = self.state().regions.clone().into_iter();
        Ok(all
            .filter(|region| region.end_key.is_empty() || region.end_key > start)
            .map(|region| (region, None))
            .collect())
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        Ok(self.state().timestamp())
    }

    async fn send<C: Call>(&self, _: u64, mut call: C) -> Result<C::Answer, Unreachable> {
        next_step().await;
        let ctx = call.take_context();
        let Outgoing::Batched(request) = call.into_outgoing() else { panic!("contract of the test: no case swaps") };
        let response = Incoming::Batched(self.serve(&ctx, request));
        match std::mem::take(&mut self.state().loses_response) {
            true => Err(Unreachable { is_unsent: false, ..Unreachable::unsent("the response is lost") }),
            false => Ok(C::Answer::from_incoming(response).expect("a request has one kind of response")),
        }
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

    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        block_on(work);
    }

    fn random(&self) -> u64 {
        0
    }
}

impl SafePoints for World {
    async fn gc_state(&self) -> Result<GcState, Unreachable> {
        next_step().await;
        let state = self.state();
        let barrier = |(barrier_id, barrier_ts)| GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds: 1 };
        let gc_barriers = state.barriers.clone().into_iter().map(barrier).collect();
        let txn_safe_point = state.safe_point.max(state.requested_safe_point);
        Ok(GcState { gc_safe_point: state.safe_point, txn_safe_point, gc_barriers, ..Default::default() })
    }

    async fn advance_safe_point(&self, ts: u64) -> Result<u64, Unreachable> {
        self.store.safe_point().advance(ts);
        self.state().safe_point = ts;
        Ok(ts)
    }

    async fn update_service_safe_point(&self, service: &str, ts: u64, ttl_seconds: i64) -> Result<u64, Unreachable> {
        next_step().await;
        let mut state = self.state();
        let lowest = state.safe_point.max(state.announced);
        if ttl_seconds == 0 && state.rejects_releases {
            return Err(Unreachable { is_final: true, ..Unreachable::unsent("the disk is full") });
        } else if ttl_seconds == 0 {
            state.barriers.remove(service);
        } else if ts >= lowest {
            state.barriers.insert(service.to_owned(), ts);
        }
        Ok(lowest)
    }
}
