//! The clients: requests, retries and the history.
//!
//! Each request is one operation of the history: a refusal means that it failed, and no response that its outcome is
//! unknown.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use design_harness::sim_kit::external::External;
use design_harness::sim_kit::history::{History, Operation, Outcome, text};
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Broken, Checked, FIRST_CLIENT, MILLISECOND};
use store_interface::{Command, Input, Refusal, Region, Reply, Request};

use crate::cluster::{Cluster, Event, PATIENCE};
use crate::size::Occasion;
use crate::workload::{Kind, Workload, abbreviate, pick};

/// A client stops waiting for a response after this time.
const TIMEOUT: u64 = 300 * MILLISECOND;
/// More pairs than a large run has.
const BALLAST_LIMIT: usize = 50_000;
/// The client that a scenario directs. The others choose their operations at random.
const DIRECTED: usize = 0;

/// What a client repeats until it succeeds.
#[derive(Clone)]
enum Job {
    /// Each attempt draws new arguments.
    Drawn(Kind, Bytes),
    Exact(Operation),
}

impl fmt::Display for Job {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&abbreviate(&match self {
            Self::Drawn(kind, key) => format!("{kind:?} on key \"{}\"", text(key)),
            Self::Exact(operation) => format!("`{operation}`"),
        }))
    }
}

#[derive(Default)]
struct Client {
    /// The routing cache, which changes only after a refusal or a timeout.
    regions: Vec<Region>,
    /// The store to try for each region.
    targets: BTreeMap<u64, u64>,
    job: Option<Job>,
    /// The request that it waits for, and its region.
    waiting: Option<(u64, u64)>,
    /// Counts its timers; only the latest one is valid.
    timer: u64,
    failures: u64,
    started: u64,
    /// The random operations that remain, their kinds, and the longest pause between two.
    remaining: u64,
    kinds: &'static [Kind],
    pause: u64,
}

/// A request, under its number in the history.
pub struct Attempt {
    pub store: u64,
    pub region_id: u64,
    pub response: Option<Result<(), Refusal>>,
    /// A report had shown that the key is not in the region any more.
    is_misrouted: bool,
}

pub struct Clients {
    pub history: History,
    pub attempts: Vec<Attempt>,
    pub workload: Workload,
    /// Maps a request's number to its id, and back.
    pub request_id: fn(u64) -> u64,
    clients: Vec<Client>,
    operations_drawn: u64,
    rng: SeededRng,
}

impl Clients {
    pub fn new(rng: SeededRng, workload: Workload, regions: &[Region]) -> Self {
        Self {
            history: History::new(),
            attempts: Vec::new(),
            workload,
            request_id: |number| number,
            clients: vec![Client { regions: regions.to_vec(), ..Client::default() }],
            operations_drawn: 0,
            rng,
        }
    }

    fn draw(&mut self, client: usize, kind: Kind, key: Bytes, region: &Region) -> Operation {
        let name = format!("c{client}-{}", self.operations_drawn);
        self.operations_drawn += 1;
        self.workload.operation(kind, key, region, &name)
    }
}

impl Cluster<'_> {
    /// Performs an operation, with retries, and waits for its success.
    pub fn execute(&mut self, kind: Kind, key: impl AsRef<[u8]>) -> Checked {
        self.execute_job(Job::Drawn(kind, Bytes::copy_from_slice(key.as_ref())))
    }

    pub fn execute_all(&mut self, kind: Kind, keys: &[impl AsRef<[u8]>]) -> Checked {
        keys.iter().try_for_each(|key| self.execute(kind, key))
    }

    pub fn execute_exactly(&mut self, operation: Operation) -> Checked {
        self.execute_job(Job::Exact(operation))
    }

    /// Sends operations to a region's leader in one step, and repeats those that fail one by one.
    pub fn execute_together(&mut self, region_id: u64, operations: &[Operation]) -> Checked {
        let store = self.scheduler.leader(region_id).unwrap_or(1);
        let numbers = self.submit_together(store, &self.region(region_id), operations.to_vec())?;
        self.run_until(PATIENCE, |cluster| cluster.clients.attempts[numbers.end - 1].response.is_some())?;
        for (number, operation) in numbers.zip(operations) {
            self.run_until(TIMEOUT, |cluster| cluster.clients.attempts[number].response.is_some())?;
            if self.clients.attempts[number].response != Some(Ok(())) {
                self.execute_exactly(operation.clone())?;
            }
        }
        Ok(())
    }

    fn execute_job(&mut self, job: Job) -> Checked {
        self.clients.clients[DIRECTED].job = Some(job.clone());
        self.set_timer(DIRECTED, 0);
        if self.run_until(PATIENCE, |cluster| cluster.clients.clients[DIRECTED].job.is_none())? {
            return Ok(());
        }
        Err(self.stuck("D-PROGRESS", format!("no attempt of {job} succeeds")))
    }

    pub fn refresh_routing_cache(&mut self) {
        self.clients.clients[DIRECTED].regions = self.scheduler.regions.values().cloned().collect();
    }

    /// Draws the arguments of an operation.
    pub fn draw(&mut self, kind: Kind, key: impl AsRef<[u8]>, region: &Region) -> Operation {
        self.clients.draw(DIRECTED, kind, Bytes::copy_from_slice(key.as_ref()), region)
    }

    /// Sends one request to a store for the given state of a region, and returns its number without waiting.
    pub fn submit(&mut self, store: u64, region: &Region, kind: Kind, key: impl AsRef<[u8]>) -> Checked<usize> {
        let operation = self.draw(kind, key, region);
        Ok(self.submit_together(store, region, vec![operation])?.start)
    }

    /// The same for several requests, which arrive in one step.
    pub fn submit_together(
        &mut self,
        store: u64,
        region: &Region,
        operations: Vec<Operation>,
    ) -> Checked<Range<usize>> {
        let numbers = self.clients.attempts.len()..self.clients.attempts.len() + operations.len();
        let requests = Vec::from_iter(operations.into_iter().map(|operation| self.request(store, region, operation)));
        self.input_on(Occasion::PendingCommand, store, region.id, requests).map(|()| numbers)
    }

    /// Records a request that the caller is about to give to `store`.
    pub fn request(&mut self, store: u64, region: &Region, operation: Operation) -> Input {
        Input::Request(self.prepare(DIRECTED, store, region, operation))
    }

    /// Starts clients that each perform `operations` random operations, with pauses of up to `pause`.
    pub fn start_clients(&mut self, count: usize, operations: u64, kinds: &'static [Kind], pause: u64) {
        for _ in 0..count {
            let regions = self.scheduler.regions.values().cloned().collect();
            self.clients.clients.push(Client { regions, remaining: operations, kinds, pause, ..Client::default() });
            self.set_timer(self.clients.clients.len() - 1, 0);
        }
    }

    /// Lets the clients finish their current operations, and start no others.
    pub fn stop_clients(&mut self) {
        self.clients.clients.iter_mut().for_each(|client| client.remaining = 0);
    }

    pub fn await_clients(&mut self) -> Checked {
        let is_idle = |client: &Client| client.job.is_none() && client.remaining == 0;
        if self.run_until(PATIENCE, |cluster| cluster.clients.clients.iter().all(is_idle))? {
            return Ok(());
        }
        let jobs = self.clients.clients.iter().filter_map(|client| client.job.as_ref());
        let jobs = Vec::from_iter(jobs.map(Job::to_string)).join(", ");
        Err(self.stuck("D-PROGRESS", format!("the clients do not finish; they are waiting for: {jobs}")))
    }

    pub fn wake_client(&mut self, number: usize, timer: u64) -> Checked {
        let Clients { clients, rng, workload, .. } = &mut self.clients;
        let client = &mut clients[number];
        if client.timer != timer {
            return Ok(());
        }
        if let Some((_, region_id)) = client.waiting.take() {
            client.targets.remove(&region_id);
            client.regions = self.scheduler.regions.values().cloned().collect();
        }
        while client.job.is_none() && client.remaining > 0 {
            (client.remaining, client.started) = (client.remaining - 1, client.started + 1);
            let job = Job::Drawn(pick(rng, client.kinds), workload.any_key(rng));
            let external = External::Operation { client: number as u64, number: client.started };
            client.job = self.world.admits(external).then_some(job);
        }
        let Some(job) = client.job.clone() else { return Ok(()) };
        let key = match &job {
            Job::Drawn(_, key) => key,
            Job::Exact(operation) => first_key(operation),
        };
        let region = client.regions.iter().find(|region| region.contains(key));
        let region = region.expect("the cache covers all keys").clone();
        let any_store = rng.pick(&region.peers).expect("a region has peers").store;
        let reported = self.scheduler.leader(region.id).filter(|_| rng.chance(600));
        let store = *client.targets.entry(region.id).or_insert(reported.unwrap_or(any_store));
        let operation = match job {
            Job::Drawn(kind, key) => self.clients.draw(number, kind, key, &region),
            Job::Exact(operation) => operation,
        };
        let request = self.prepare(number, store, &region, operation);
        self.clients.clients[number].waiting = Some((request.id, region.id));
        self.set_timer(number, TIMEOUT);
        self.input(store, [Input::Request(request)])
    }

    fn set_timer(&mut self, number: usize, delay: u64) {
        let client = &mut self.clients.clients[number];
        client.timer += 1;
        self.world.after(delay, Event::ClientWakes(number, client.timer));
    }

    fn prepare(&mut self, client: usize, store: u64, region: &Region, operation: Operation) -> Request {
        let what = abbreviate(&format!("{operation} (to store {store}, version {})", region.epoch.version));
        let input = format!("receives {what}");
        let fields = vec![("client", (client as u64).into()), ("what", what.into())];
        self.world.begin("invoke", FIRST_CLIENT + client as u64, region.id, fields);
        self.note_input(store, region.id, input);
        let mut command = self.clients.workload.command(operation.clone());
        // The history's limit applies to the pairs that remain without the ballast.
        if let Command::Scan { limit, .. } = &mut command
            && self.is_large()
        {
            *limit = BALLAST_LIMIT;
        }
        let is_misrouted = self.scheduler.region_of(first_key(&operation)).id != region.id;
        let number = self.clients.history.invoke(client as u64, operation, self.world.now());
        let id = (self.clients.request_id)(number as u64);
        self.clients.attempts.push(Attempt { store, region_id: region.id, response: None, is_misrouted });
        Request { id, region_id: region.id, epoch: region.epoch, command }
    }

    /// Whether the write with this request id was refused, once it has a response.
    fn is_write_refused(&self, store: u64, id: u64) -> Option<bool> {
        let index = (self.clients.request_id)(id) as usize;
        let Some(attempt) = self.clients.attempts.get(index) else { return self.ballast.is_refused(id) };
        let operation = &self.clients.history.records()[index].operation;
        let is_write = !matches!(operation, Operation::Get { .. } | Operation::Scan { .. });
        attempt.response.filter(|_| is_write && attempt.store == store).map(|response| response.is_err())
    }

    pub fn on_response(&mut self, store: u64, id: u64, mut response: Result<Reply, Refusal>) -> Checked {
        if self.is_write_refused(store, id) == Some(response.is_ok()) {
            let details = format!("store {store} both refuses and acknowledges the write with request id {id}");
            self.world.record(Broken::safety("S-ONCE", details).at_node(store));
            return Ok(());
        }
        let (next, is_large) = (self.clients.attempts.len(), self.is_large());
        if self.ballast.complete(id, response.is_ok(), next) {
            return Ok(());
        }
        let Clients { attempts, history, workload, request_id, .. } = &mut self.clients;
        let index = request_id(id) as usize;
        let Some(attempt) = attempts.get_mut(index).filter(|it| it.store == store && it.response.is_none()) else {
            let details = format!("store {store} responds to request {id} a second time, or never received it");
            self.world.record(Broken::contract("D-RESPONSE", details).at_node(store));
            return Ok(());
        };
        let record = history.records()[index].clone();
        let (number, region_id, refusal) =
            (record.client as usize, attempt.region_id, response.as_ref().err().copied());
        attempt.response = Some(refusal.map_or(Ok(()), Err));
        let operation = || abbreviate(&record.operation.to_string());
        match (&record.operation, &mut response) {
            (Operation::Scan { start, end, limit }, Ok(Reply::Pairs(pairs))) if is_large && !attempt.is_misrouted => {
                *pairs = self.ballast.check_scan([start, end], std::mem::take(pairs), [index, next])?;
                pairs.truncate(*limit);
            }
            (Operation::Put { .. } | Operation::Delete { .. }, Ok(reply)) if *reply != Reply::Done => {
                let details = format!("store {store} responds to `{}` with another reply than Done", operation());
                self.world.record(Broken::contract("D-RESPONSE", details).at_node(store));
                *reply = Reply::Done;
            }
            _ => {}
        }
        let outcome = match response {
            Ok(_) if attempt.is_misrouted => {
                let details = format!("region {region_id} executed `{}` after the key was split off", operation());
                return Err(Broken::safety("D-RANGE", format!("store {store}: {details}")));
            }
            Ok(reply) => Outcome::Ok(workload.answer(&record.operation, reply).map_err(|why| {
                Broken::safety("LINEARIZABLE", format!("store {store} responds to `{}` with {why}", operation()))
            })?),
            Err(_) => Outcome::Failed,
        };
        let words = refusal.map_or_else(|| abbreviate(&outcome.to_string()), |refusal| format!("refused: {refusal:?}"));
        let fields = vec![("client", record.client.into()), ("outcome", words.into())];
        self.world.note("complete", FIRST_CLIENT + record.client, region_id, fields);
        history.complete(index, outcome, self.world.now());
        if self.clients.clients[number].waiting == Some((id, region_id)) {
            self.continue_client(number, region_id, refusal);
        }
        Ok(())
    }

    fn continue_client(&mut self, number: usize, region_id: u64, refusal: Option<Refusal>) {
        let client = &mut self.clients.clients[number];
        client.waiting = None;
        let Some(refusal) = refusal else {
            (client.job, client.failures) = (None, 0);
            let pause = self.clients.rng.within(0..=client.pause);
            return self.set_timer(number, pause);
        };
        client.failures += 1;
        match refusal {
            // Hints may be stale, and even form a cycle, so the client ignores every third one.
            Refusal::NotLeader(Some(store))
                if self.machines.contains_key(&store) && !client.failures.is_multiple_of(3) =>
            {
                client.targets.insert(region_id, store);
            }
            _ => {
                client.targets.remove(&region_id);
                client.regions = self.scheduler.regions.values().cloned().collect();
            }
        }
        let backoff = (MILLISECOND << (2 * client.failures.min(4))).min(150 * MILLISECOND);
        self.set_timer(number, backoff);
    }
}

/// The key by which a client routes an operation.
fn first_key(operation: &Operation) -> &Bytes {
    match operation {
        Operation::Scan { start, .. } => start,
        _ => operation.key().expect("only a scan has no single key"),
    }
}
