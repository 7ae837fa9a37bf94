//! The project's own client ([`client_core`]) among the others: the code that programs use decides here where a key is, when to ask again, and what to do
//! about locks, while messages come late, twice or never and its process dies.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client_core::call::{Incoming, Outgoing};
use client_core::txn::Mode;
use client_core::{Answer, Call, Cluster, Error, Located, Replica, Sender, Transaction, TxnClient, Unreachable};
use futures_channel::oneshot;
use futures_util::future::{Either, select};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;
use send_wrapper::SendWrapper;
use storage::txn::Command;

use super::super::world::SimScheduler;
use super::desk::{Desk, Letter, Reply, Wish};
use super::reads::Values;
use super::workload::{Workload, transfer_between};
use crate::rng::SeededRng;
use crate::snapshot_isolation::{Fate, Read, Transaction as Record};

/// Microseconds within which a client that is to die does so.
const LAST_MOMENTS: u64 = 50_000;
/// Longer than most stores are away. Two clients that lock each other out at two stores give up after it: nobody looks for such circles here.
const PATIENCE: Duration = Duration::from_secs(4);

/// The simulation as a client sees it. All of it stays on one thread, whatever the client's code asks for.
pub(super) struct World {
    client: u64,
    desk: SendWrapper<Rc<Desk>>,
    scheduler: Arc<SimScheduler>,
    /// Virtual microseconds.
    clock: Arc<AtomicU64>,
    random: AtomicU64,
}

/// Someone who waits for the world.
fn waits<T: 'static>(answer: impl Future<Output = T> + 'static) -> impl Future<Output = T> + Send {
    SendWrapper::new(answer)
}

impl World {
    /// What `client` sees of it.
    pub(super) fn new(
        client: u64,
        desk: &Rc<Desk>,
        scheduler: &Arc<SimScheduler>,
        clock: &Arc<AtomicU64>,
        random: u64,
    ) -> Self {
        let (desk, random) = (SendWrapper::new(desk.clone()), AtomicU64::new(random));
        Self { client, desk, scheduler: scheduler.clone(), clock: clock.clone(), random }
    }

    /// Sends a letter. `None` if there is no answer.
    pub(super) fn post(&self, store: u64, letter: Letter) -> impl Future<Output = Option<Reply>> + 'static {
        let (reply, answer) = oneshot::channel::<Reply>();
        self.desk.wish(Wish::Send { client: self.client, store, letter, reply });
        async move { answer.await.ok() }
    }

    /// Sends a command of a transaction.
    fn ask<C: Command + Clone>(&self, store: u64, mut command: C) -> impl Future<Output = Option<C::Answer>> + 'static {
        let answer = self.post(store, Letter::new(command.take_context(), command));
        async move { answer.await.and_then(|answer| answer.downcast::<C::Answer>().ok()).map(|answer| *answer) }
    }
}

macro_rules! ask {
    ($world:ident, $store:ident, $command:ident: $($name:ident),+ $(,)?) => {
        match $command {
            $(Outgoing::Batched(Request::$name(request)) => {
                let answer = $world.ask($store, request);
                Box::pin(async move { answer.await.map(Response::$name) }) as Pin<Box<dyn Future<Output = Option<Response>>>>
            })+
            other => panic!("contract of the test: no client of transactions sends {other:?}"),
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
        Ok(wanted.take(limit as usize).map(located).map(|(leader, region)| (region, leader)).collect())
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        let (reply, answer) = oneshot::channel();
        self.desk.wish(Wish::Timestamp(reply));
        waits(answer).await.map_err(Unreachable::unsent)
    }

    async fn send<C: Call>(&self, store: u64, call: C) -> Result<C::Answer, Unreachable> {
        let command = call.into_outgoing();
        let answer = waits(ask!(self, store, command:
            Get, BatchGet, Scan, Prewrite, Commit, BatchRollback, PessimisticLock, PessimisticRollback, TxnHeartBeat,
            CheckTxnStatus, CheckSecondaryLocks, ResolveLock));
        let lost = || Unreachable { reason: "no answer".to_owned(), is_unsent: false, is_final: false };
        let answer = Incoming::Batched(answer.await.ok_or_else(lost)?);
        Ok(C::Answer::from_incoming(answer).expect("invariant: a command has one kind of answer"))
    }

    fn now(&self) -> Duration {
        Duration::from_micros(self.clock.load(Ordering::Relaxed))
    }

    async fn sleep(&self, time: Duration) {
        let (done, waiting) = oneshot::channel();
        self.desk.wish(Wish::Pause(time.as_micros() as u64, done));
        // The world does not forget anybody who waits.
        let _ = waits(waiting).await;
    }

    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.desk.wish(Wish::Spawn(self.client, work));
    }

    fn random(&self) -> u64 {
        // A step of SplitMix64.
        let state = self.random.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
    }
}

/// Who makes transactions with it.
pub(super) struct OwnClient {
    pub(super) client: u64,
    pub(super) rng: SeededRng,
    pub(super) desk: Rc<Desk>,
    pub(super) scheduler: Arc<SimScheduler>,
    pub(super) clock: Arc<AtomicU64>,
    pub(super) death_permille: u32,
}

impl OwnClient {
    /// Makes one transaction after the other until there are to be no more.
    pub(super) async fn live(mut self, workload: Rc<Workload>) {
        while !self.desk.is_closed() {
            let random = self.rng.within(0..=u64::MAX - 1);
            let world = World::new(self.client, &self.desk, &self.scheduler, &self.clock, random);
            let replica = [Replica::Leader, Replica::Follower, Replica::Nearest, Replica::Stale][random as usize % 4];
            let client = TxnClient::new(Sender::new(Arc::new(world), PATIENCE)).reading_from(replica);
            while !self.desk.is_closed() && self.work(&client, &workload).await {}
        }
    }

    /// One transaction. Returns whether the client has survived it.
    async fn work(&mut self, client: &TxnClient<World>, workload: &Workload) -> bool {
        let dies = self.rng.chance(5 * self.death_permille).then(|| self.rng.within(0..=LAST_MOMENTS));
        let (end, waiting) = oneshot::channel();
        let desk = self.desk.clone();
        let _never = match dies {
            Some(micros) => {
                desk.wish(Wish::Pause(micros, end));
                None
            }
            None => Some(end),
        };
        let transaction = std::pin::pin!(self.transaction(client, workload));
        let survives = matches!(select(transaction, waiting).await, Either::Left(_));
        desk.counters().died += u64::from(!survives);
        survives
    }

    async fn transaction(&mut self, client: &TxnClient<World>, workload: &Workload) {
        let began = self.desk.history().stamp();
        let mode = Mode { is_pessimistic: self.rng.chance(500), may_promise: self.rng.chance(500) };
        let Ok(mut txn) = client.begin(mode).await else { return };
        let start_ts = txn.start_ts();
        self.desk.history().begin(Record { client: self.client, start_ts, began, ..Record::default() });
        let keys = workload.two_accounts(&mut self.rng);
        let Ok(values) = self.read(&mut txn, &keys).await else { return txn.rollback().await };
        for (key, value) in transfer_between(&keys, &values, start_ts, &mut self.rng) {
            if txn.put(key.clone(), value.clone()).await.is_err() {
                return txn.rollback().await;
            }
            let mut history = self.desk.history();
            let record = history.of(start_ts);
            record.holds.entry(key.clone()).or_insert(start_ts);
            record.writes.insert(key, Some(value));
        }
        self.desk.history().of(start_ts).primary = txn.primary();
        let committed = txn.commit().await;
        let mut history = self.desk.history();
        match committed {
            Ok(commit_ts) => {
                history.tell(start_ts, Fate::Committed(commit_ts));
                let now = history.stamp();
                history.of(start_ts).acknowledged = Some(now);
            }
            // Somebody asks about it in the end.
            Err(Error::Undetermined(_)) => {}
            Err(_) => history.tell(start_ts, Fate::RolledBack),
        }
    }

    /// Reads what is to be written; a pessimistic transaction locks it.
    async fn read(&mut self, txn: &mut Transaction<World>, keys: &[Bytes]) -> Result<Values, Error> {
        let start_ts = txn.start_ts();
        let (found, ts) = match txn.mode().is_pessimistic {
            true => (txn.lock(keys.to_vec()).await?, txn.locked_as_of()),
            false => (txn.batch_get(keys.to_vec()).await?, start_ts),
        };
        let mut history = self.desk.history();
        let record = history.of(start_ts);
        let values: Values = keys.iter().map(|key| (key.clone(), found.get(key).cloned())).collect();
        for (key, value) in &values {
            record.reads.push(Read { key: key.clone(), value: value.clone(), ts });
            if txn.mode().is_pessimistic {
                record.holds.insert(key.clone(), ts);
            }
        }
        Ok(values)
    }
}
