//! The simulation as the own client sees it: its [`Cluster`] and its [`SafePoints`].
//!
//! Owned by one life of a client's process. Invariant: after [`World::restart`] none of its background tasks runs again.

use std::any::Any;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use client_core::bulk::{PageRequest, PageResponse};
use client_core::call::{Incoming, Outgoing};
use client_core::maintenance::SafePoints;
use client_core::{Answer, Call, Cluster, Located, Unreachable};
use futures_channel::oneshot;
use proto::extpb::WriteId;
use proto::kvrpcpb::{Context, PessimisticLockRequest, ScanRequest, ScanResponse};
use proto::pdpb;
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;
use scheduler::ext::gc::GcCaller;
use send_wrapper::SendWrapper;
use storage::MemEngine;
use storage::ext::{RegionCommand, keyspace};
use storage::raw::Unlimited;
use storage::txn::command::AnyCommand;

use super::super::env::{ClientEnv, Effect, Letter, Reply, Service};
use super::raw_store;
use crate::sim::world::SimScheduler;

const CALLER: GcCaller = GcCaller::Maintenance;

/// The simulation as a client sees it. All of it stays on one thread, whatever the client's code asks for.
pub(crate) struct World {
    client: u64,
    env: SendWrapper<Rc<ClientEnv>>,
    scheduler: Arc<SimScheduler>,
    /// Virtual microseconds.
    clock: Arc<AtomicU64>,
    clock_speed: u32,
    has_short_locks: AtomicBool,
    random: AtomicU64,
    is_dead: Arc<AtomicBool>,
    in_flight: Arc<()>,
}

/// Someone who waits for the world.
fn waits<T: 'static>(answer: impl Future<Output = T> + 'static) -> impl Future<Output = T> + Send {
    SendWrapper::new(answer)
}

impl World {
    /// What `client` sees of it.
    pub(crate) fn new(
        client: u64,
        env: &Rc<ClientEnv>,
        scheduler: &Arc<SimScheduler>,
        clock: &Arc<AtomicU64>,
        random: u64,
    ) -> Self {
        let clock_speed = if random.is_multiple_of(2) { 1 } else { 10_000 };
        let has_short_locks = AtomicBool::new(env.is_combined && !random.is_multiple_of(17));
        let (env, random) = (SendWrapper::new(env.clone()), AtomicU64::new(random));
        let (is_dead, in_flight) = Default::default();
        Self {
            client,
            env,
            scheduler: scheduler.clone(),
            clock: clock.clone(),
            clock_speed,
            has_short_locks,
            random,
            is_dead,
            in_flight,
        }
    }

    /// Kills the process, and returns the world of its next life.
    pub(super) fn restart(&self) -> Self {
        self.is_dead.store(true, Ordering::Relaxed);
        Self::new(self.client, &self.env, &self.scheduler, &self.clock, self.random())
    }

    /// Whether a copy of a request is still in the network, or a store works on one.
    pub(crate) fn has_requests_in_flight(&self) -> bool {
        Arc::strong_count(&self.in_flight) > 1
    }

    pub(super) fn use_production_ttl(&self) {
        self.has_short_locks.store(false, Ordering::Relaxed);
    }

    /// A timestamp for a program's own use, which cannot be lost.
    pub(crate) async fn sure_timestamp(&self) -> u64 {
        let (reply, answer) = oneshot::channel();
        self.env.request(Effect::Timestamp(reply));
        waits(answer).await.expect("invariant: the simulated timestamp oracle responds")
    }

    /// A message travels to or from the scheduler.
    async fn cross_link(&self) -> Result<(), Unreachable> {
        match self.env.has_delays.get().then(|| self.random() % 200) {
            Some(0 | 1) => return Err(lost()),
            Some(2) => self.sleep(Duration::from_micros(self.random() % 1_000_000)).await,
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn scheduler(&self) -> &SimScheduler {
        &self.scheduler
    }

    /// Starts to create a keyspace, unless that has begun. Returns its id once it exists.
    pub(super) fn create_keyspace(&self, name: &str) -> Option<u32> {
        self.scheduler.create_keyspace(name, self.now().as_millis() as u64);
        self.scheduler.keyspace_id(name)
    }

    /// Sends a letter. `None` if there is no answer.
    pub(in crate::ext::transactions) fn post(
        &self,
        store: u64,
        mut letter: Letter,
    ) -> impl Future<Output = Option<Reply>> + 'static {
        let (reply, answer) = oneshot::channel::<Reply>();
        letter.token = Some(self.in_flight.clone());
        self.env.request(Effect::Send { client: self.client, store, letter, reply });
        async move { answer.await.ok() }
    }

    /// Sends a letter whose reply is an `A`, and wraps that as a response. The network may duplicate the letter, which a
    /// connection never does. A transient error of one copy then says nothing about the other, so it counts as lost.
    fn ask<A: Answer + Clone>(&self, store: u64, letter: Letter, wrap: fn(A) -> Incoming) -> Pending {
        let is_duplicated = letter.is_duplicated.clone();
        let reply = self.post(store, letter);
        Box::pin(async move {
            let answer = *reply.await?.downcast::<A>().ok()?;
            let (is_rejected, response) = (answer.clone().take_region_error().is_some(), wrap(answer));
            let is_blocked = matches!(&response, Incoming::Batched(Response::Prewrite(prewrite))
                if prewrite.errors.iter().any(|error| error.locked.is_some()));
            (!(is_duplicated.get() && (is_rejected || is_blocked))).then_some(response)
        })
    }

    /// Sends a raw request. Raw writes are not idempotent, and a connection does not duplicate a request, so only the
    /// first copy that arrives is served.
    fn ask_raw(&self, store: u64, ctx: Context, request: Outgoing, id: Option<WriteId>) -> Pending {
        let (region, request) = (ctx.region_id, Cell::new(Some((ctx, request))));
        // Without an expiry job, the clock stands still.
        let clock = self.env.is_combined.then(|| self.clock.clone());
        let serve = move |service: Service| {
            let now = clock.as_ref().map_or(1, |micros| micros.load(Ordering::Relaxed) / 1_000_000);
            let request = request.take();
            async move {
                let (ctx, request) = request?;
                Some(raw_store::serve(service.commands.storage().clone(), &ctx, request, id, now).await)
            }
        };
        let reply = self.post(store, Letter::for_work("RawRequest", region, serve));
        Box::pin(async move { *reply.await?.downcast::<Option<Incoming>>().ok()? })
    }
}

/// A response on its way; `None` if it is lost.
type Pending = Pin<Box<dyn Future<Output = Option<Incoming>>>>;

fn name_of<T>() -> &'static str {
    std::any::type_name::<T>().rsplit("::").next().unwrap_or_default()
}

/// A command that passes the store's checks of keyspaces, as that of any client does in production.
fn command<C: AnyCommand + Clone>(ctx: Context, command: C) -> Letter {
    let lock = (&command as &dyn Any).downcast_ref::<PessimisticLockRequest>();
    let lock_wait = lock.map_or(0, |lock| 1_000 * u64::try_from(lock.wait_timeout).unwrap_or(0));
    let mut letter = Letter::for_work(name_of::<C>(), ctx.region_id, move |service| {
        let (ctx, command) = (ctx.clone(), command.clone());
        async move { keyspace::run(&service.commands, &ctx, command, &Unlimited).await }
    });
    letter.lock_wait = lock_wait;
    letter
}

/// The same for a command that works through a whole region.
fn chore<C: RegionCommand + Clone>(ctx: Context, chore: C) -> Letter {
    Letter::for_work(name_of::<C>(), ctx.region_id, move |service| {
        let (ctx, chore) = (ctx.clone(), chore.clone());
        async move { keyspace::run_on_region(&service.commands, &ctx, chore).await }
    })
}

/// Makes the store decline one-phase commit for some bulk loads, the only prewrites that try it without async commit.
fn decline_some_loads(mut request: Outgoing) -> Outgoing {
    if let Outgoing::Batched(Request::Prewrite(prewrite)) = &mut request
        && prewrite.try_one_pc
        && (!prewrite.use_async_commit || prewrite.skip_constraint_check)
        && prewrite.start_version.is_multiple_of(5)
    {
        prewrite.max_commit_ts = prewrite.start_version;
    }
    request
}

/// With the production TTL, the locks of one killed client would block the shared keys for most of a run.
fn shorten_lock_ttl(request: &mut Outgoing) {
    match request {
        Outgoing::Batched(Request::Prewrite(prewrite)) => prewrite.lock_ttl /= 10,
        Outgoing::Batched(Request::PessimisticLock(lock)) => lock.lock_ttl /= 10,
        _ => {}
    }
}

macro_rules! ask {
    ($world:ident, $store:ident, $ctx:ident, $id:ident, $command:expr; $($letter:path: $($name:ident),+);+) => {
        match $command {
            $($(Outgoing::Batched(Request::$name(request)) => {
                $world.ask($store, $letter($ctx, request), |answer| Incoming::Batched(Response::$name(answer)))
            })+)+
            raw => $world.ask_raw($store, $ctx, raw, $id),
        }
    };
}

impl Cluster for World {
    /// The network lets nobody else in.
    fn cluster_id(&self) -> u64 {
        0
    }

    /// Stores do not move.
    fn is_elsewhere(&self, _: u64) {}

    /// Each client has a store beside it.
    fn is_near(&self, store: u64) -> bool {
        store % 3 == self.client % 3
    }

    async fn regions(&self, start: Bytes, limit: u32) -> Result<Vec<Located>, Unreachable> {
        let all = self.scheduler.regions().into_iter();
        let wanted = all.filter(|region| region.end_key.is_empty() || region.end_key > start);
        let located = |region: proto::metapb::Region| (self.scheduler.leader(region.id), region);
        let found = wanted.take(limit as usize).map(located).map(|(leader, region)| (region, leader)).collect();
        self.cross_link().await.map(|()| found)
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        let ts = self.sure_timestamp().await;
        self.cross_link().await.map(|()| ts)
    }

    /// Half of the clients have clocks on which a session expires within 100 ms, so that regions evict sessions.
    async fn session_time(&self) -> Result<Option<Duration>, Unreachable> {
        Ok(Some(self.now() * self.clock_speed))
    }

    async fn has_blind_writes(&self) -> bool {
        true
    }

    async fn send<C: Call>(&self, store: u64, mut call: C) -> Result<C::Answer, Unreachable> {
        let (ctx, id) = (call.take_context(), call.write_id());
        let mut request = decline_some_loads(call.into_outgoing());
        if self.has_short_locks.load(Ordering::Relaxed) {
            shorten_lock_ttl(&mut request);
        }
        let answer = waits(ask!(self, store, ctx, id, request;
            command: Get, BatchGet, Scan, Prewrite, Commit, BatchRollback, PessimisticLock, PessimisticRollback,
                TxnHeartBeat, CheckTxnStatus, CheckSecondaryLocks, ResolveLock, ScanLock, DeleteRange;
            chore: PrepareFlashbackToVersion, FlashbackToVersion));
        let answer = answer.await.ok_or_else(lost)?;
        Ok(C::Answer::from_incoming(answer).expect("invariant: a command has one kind of answer"))
    }

    /// The workload's pairs never fill a page, so the store's byte limit ends it after a random one.
    async fn scan_page(
        &self,
        store: u64,
        request: PageRequest<ScanRequest>,
    ) -> Result<PageResponse<ScanResponse>, Unreachable> {
        let mut page = PageResponse::from(self.send(store, request.base).await?);
        let kept = 1 + self.random() as usize % 8;
        page.extra.is_truncated = page.base.pairs.len() >= kept;
        page.base.pairs.truncate(kept);
        Ok(page)
    }

    fn now(&self) -> Duration {
        Duration::from_micros(self.clock.load(Ordering::Relaxed))
    }

    async fn sleep(&self, time: Duration) {
        let (done, waiting) = oneshot::channel();
        self.env.request(Effect::Pause(time.as_micros() as u64, done));
        // The world does not forget anybody who waits.
        let _ = waits(waiting).await;
    }

    fn timer(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.sleep(time)
    }

    fn spawn(&self, mut work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let is_dead = self.is_dead.clone();
        let mortal = poll_fn(move |context| match is_dead.load(Ordering::Relaxed) {
            true => Poll::Ready(()),
            false => work.as_mut().poll(context),
        });
        self.env.request(Effect::Spawn(self.client, Box::pin(mortal)));
    }

    fn random(&self) -> u64 {
        // A step of SplitMix64.
        let state = self.random.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
    }
}

impl World {
    /// A request to the scheduler's safe points. It may be late or lost, and its response may be lost.
    pub(crate) async fn at_scheduler<T>(
        &self,
        request: impl FnOnce(&mut scheduler::state::Cluster<MemEngine>, u64) -> scheduler::state::Result<T>,
    ) -> Result<T, Unreachable> {
        self.sleep(Duration::from_micros(self.random() % 2_000)).await;
        self.cross_link().await?;
        let now_ms = self.now().as_millis() as u64;
        let response = match self.env.is_combined {
            true => self.scheduler.call(|scheduler| request(scheduler, now_ms)).ok_or_else(lost)?,
            false => request(&mut self.env.gc.scheduler(), now_ms),
        };
        let response = response.map_err(|error| Unreachable { is_final: true, ..Unreachable::unsent(error) })?;
        self.sleep(Duration::from_micros(self.random() % 2_000)).await;
        if self.random().is_multiple_of(30) { Err(lost()) } else { Ok(response) }
    }
}

impl SafePoints for World {
    async fn gc_state(&self) -> Result<pdpb::GcState, Unreachable> {
        if self.env.is_combined {
            return self.at_scheduler(|scheduler, now_ms| scheduler.gc_state_in(None, CALLER, now_ms)).await;
        }
        let state = self.at_scheduler(|scheduler, now_ms| Ok(scheduler.gc_state(now_ms))).await?;
        let barriers = state.services.iter().map(|service| pdpb::GcBarrierInfo {
            barrier_id: String::from_utf8_lossy(&service.service_id).into_owned(),
            barrier_ts: service.safe_point,
            ttl_seconds: service.ttl(self.now().as_secs()),
        });
        Ok(pdpb::GcState { gc_safe_point: state.safe_point, gc_barriers: barriers.collect(), ..Default::default() })
    }

    async fn advance_safe_point(&self, ts: u64) -> Result<u64, Unreachable> {
        self.at_scheduler(|scheduler, now_ms| scheduler.advance_gc_safe_point(ts, now_ms)).await
    }

    async fn update_service_safe_point(&self, service: &str, ts: u64, ttl_seconds: i64) -> Result<u64, Unreachable> {
        let service = Bytes::from(service.to_owned());
        let update = self
            .at_scheduler(|scheduler, now_ms| scheduler.update_service_safe_point(&service, ts, ttl_seconds, now_ms));
        Ok(update.await?.safe_point)
    }

    async fn keyspace_gc_state(&self, id: u32) -> Result<pdpb::GcState, Unreachable> {
        self.at_scheduler(|scheduler, now_ms| scheduler.gc_state_in(Some(id), CALLER, now_ms)).await
    }

    async fn advance_keyspace_safe_point(&self, id: u32, ts: u64) -> Result<u64, Unreachable> {
        self.at_scheduler(|scheduler, now_ms| scheduler.update_gc_safe_point_in(Some(id), CALLER, ts, now_ms)).await
    }

    async fn update_keyspace_service_safe_point(
        &self,
        id: u32,
        service: &str,
        ts: u64,
        ttl_seconds: i64,
    ) -> Result<u64, Unreachable> {
        let service = Bytes::from(service.to_owned());
        let update = self.at_scheduler(|scheduler, now_ms| {
            scheduler.update_service_safe_point_in(Some(id), CALLER, &service, ts, ttl_seconds, now_ms)
        });
        Ok(update.await?.safe_point)
    }
}

fn lost() -> Unreachable {
    Unreachable { reason: "no answer".to_owned(), is_unsent: false, is_final: false }
}
