//! Runs the student's transactions and their shards' servers.
//!
//! Both run in the gateway, because their messages are Rust values without an encoding. A crash of the gateway is the
//! death of all clients and a crash of all servers.
//!
//! Invariant: the GC safe point is below every transaction that still has a task, or a request in a server.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::{self, FutureExt};
use futures_util::lock::Mutex;
use my_txn::MyTransaction;
use txn_interface::host::{self, Link, Packet, Task};
use txn_interface::{Bytes, CALL_TIMEOUT, KeyRange, LOCK_TTL, Outcome, Server, ShardId, Timeout, Timestamp};
use txn_interface::{Cluster, Transaction, join_all};

use super::engine::ShardEngine;
use super::{Session, Transactions};
use crate::gateway::Shared;

type MyServer = <MyTransaction as Transaction>::Server;

/// The first key of each shard. Shards are numbered from 1.
const STARTS: [&str; 3] = ["", "h", "p"];

/// While the store is unavailable, retries pile up in a server. It loses the requests beyond this number.
const MOST_REQUESTS: usize = 1024;

/// Each timeout doubles a client's next ones, up to this. With a fixed timeout, a disk that is slower than that would
/// fail every call, and the retries would keep it slow.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(8);

struct Shard {
    server: MyServer,
    requests: Cell<usize>,
}

struct Shards {
    shared: Rc<Shared>,
    ranges: Vec<(ShardId, KeyRange)>,
    /// Recovers the shards when it is first awaited, so raw requests need no transaction layer.
    running: future::Shared<Task<'static, Rc<[Shard]>>>,
    /// The start timestamps of all [`Client`]s.
    active: RefCell<BTreeSet<Timestamp>>,
    /// Locked during a collection.
    safe_point: Mutex<Timestamp>,
}

pub fn start(shared: &Rc<Shared>) -> Rc<dyn Transactions> {
    let range =
        |index: usize| KeyRange { start: STARTS[index].into(), end: STARTS.get(index + 1).map(|&end| end.into()) };
    Rc::new(Shards {
        shared: shared.clone(),
        ranges: (1..).zip((0..STARTS.len()).map(range)).collect(),
        running: recover(shared.clone()).boxed_local().shared(),
        active: RefCell::default(),
        safe_point: Mutex::new(0),
    })
}

async fn recover(shared: Rc<Shared>) -> Rc<[Shard]> {
    let engines = join_all((1..=STARTS.len() as u8).map(|shard| ShardEngine::recover(&shared, shard))).await;
    engines
        .into_iter()
        .map(|engine| Shard { server: Server::start(host::engine(engine)), requests: 0.into() })
        .collect()
}

impl Shards {
    async fn connect(self: &Rc<Self>) -> (Timestamp, Cluster<MyServer>) {
        let running = self.running.clone().await;
        let start_ts = self.shared.timestamp();
        self.active.borrow_mut().insert(start_ts);
        let client = Client { shards: self.clone(), running, start_ts, timeout: CALL_TIMEOUT.into() };
        (start_ts, host::cluster(Rc::new(Connection(Rc::new(client)))))
    }
}

impl Transactions for Shards {
    fn begin(self: Rc<Self>) -> Task<'static, (Timestamp, Box<dyn Session>)> {
        Box::pin(async move {
            let (start_ts, cluster) = self.connect().await;
            (start_ts, Box::new(Open(Transaction::begin(cluster, start_ts))) as Box<dyn Session>)
        })
    }

    fn collect_garbage(self: Rc<Self>) -> Task<'static, ()> {
        Box::pin(async move {
            let mut safe_point = self.safe_point.lock().await;
            let (_, cluster) = self.connect().await;
            let next = self.active.borrow().first().expect("the collector is a client") - 1;
            if next > *safe_point {
                // The specification promises that the transactions below a safe point ended this long ago.
                cluster.sleep(LOCK_TTL).await;
                <MyTransaction as Transaction>::collect_garbage(cluster, next).await;
                *safe_point = next;
            }
        })
    }
}

/// A transaction or a collection. Its tasks and requests share it.
struct Client {
    shards: Rc<Shards>,
    running: Rc<[Shard]>,
    start_ts: Timestamp,
    timeout: Cell<Duration>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shards.active.borrow_mut().remove(&self.start_ts);
    }
}

impl Client {
    /// The time that a message takes.
    async fn travel(&self) {
        let Shared { runtime, settings, .. } = &*self.shards.shared;
        let micros = runtime.random() % (settings.message_delay.as_micros() as u64 + 1);
        runtime.sleep(Duration::from_micros(micros)).await;
    }

    async fn serve(&self, shard: ShardId, request: Packet) -> Option<Packet> {
        self.travel().await;
        let index = self.shards.ranges.iter().position(|(id, _)| *id == shard);
        let index = index.unwrap_or_else(|| panic!("a transaction called shard {shard}, which does not exist"));
        let Shard { server, requests } = &self.running[index];
        if requests.get() == MOST_REQUESTS {
            return None;
        }
        requests.set(requests.get() + 1);
        let response = Server::handle(server, host::unpack(&request)).await;
        requests.set(requests.get() - 1);
        self.travel().await;
        Some(Rc::new(response))
    }
}

struct Connection(Rc<Client>);

impl Connection {
    fn shared(&self) -> &Shared {
        &self.0.shards.shared
    }
}

impl Link for Connection {
    fn shards(&self) -> &[(ShardId, KeyRange)] {
        &self.0.shards.ranges
    }

    fn call(&self, shard: ShardId, request: Packet) -> Task<'_, Result<Packet, Timeout>> {
        let (client, (caller, response)) = (self.0.clone(), oneshot::channel());
        // The server finishes a request even if its call has timed out.
        self.spawn(Box::pin(async move { drop(caller.send(client.serve(shard, request).await)) }));
        let response = async move {
            let Ok(Some(response)) = response.await else { return future::pending().await };
            response
        };
        Box::pin(async move {
            let limit = self.0.timeout.get();
            let response = self.shared().runtime.timeout(limit, response).await;
            if response.is_none() {
                self.0.timeout.set((2 * limit).clamp(self.0.timeout.get(), LONGEST_TIMEOUT));
            }
            response.ok_or(Timeout)
        })
    }

    fn timestamp(&self) -> Task<'_, Timestamp> {
        Box::pin(async move {
            let timestamp = self.shared().timestamp();
            self.0.travel().await;
            timestamp
        })
    }

    fn now(&self) -> Duration {
        self.shared().runtime.now()
    }

    fn sleep(&self, duration: Duration) -> Task<'_, ()> {
        Box::pin(self.shared().runtime.sleep(duration))
    }

    fn random(&self) -> u64 {
        self.shared().runtime.random()
    }

    fn spawn(&self, task: Task<'static, ()>) {
        self.shared().runtime.spawn(task);
    }
}

/// Calls name the trait, because a solution may have inherent methods of the same names.
struct Open(MyTransaction);

impl Session for Open {
    fn get(&mut self, key: Bytes) -> Task<'_, Option<Bytes>> {
        Box::pin(Transaction::get(&mut self.0, key))
    }

    fn scan(&mut self, range: KeyRange, limit: usize) -> Task<'_, Vec<(Bytes, Bytes)>> {
        Box::pin(Transaction::scan(&mut self.0, range, limit))
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) {
        match value {
            Some(value) => Transaction::put(&mut self.0, key, value),
            None => Transaction::delete(&mut self.0, key),
        }
    }

    fn commit(self: Box<Self>) -> Task<'static, Outcome> {
        Box::pin(Transaction::commit(self.0))
    }
}
