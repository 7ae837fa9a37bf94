//! Transactions, raw requests and an administrator, and the record of what they saw.
//!
//! Each operation is a task of the gateway, and dies with it. Invariant: no two writes have the same value, and every
//! transaction that writes also creates a witness key of its own, from which the audit learns its outcome.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::history::{self, Answer, Operation};
use design_harness::sim_kit::rng::SeededRng;
use design_harness::sim_kit::snapshot_isolation::{self, Fate, Read, Transaction};
use design_harness::{Broken, FIRST_CLIENT, World};
use design_stack::{Database, Error, Gateway, Txn};
use store_interface::{Command, Reply};
use txn_interface::{KeyRange, Outcome};

use crate::cluster::STORES;
use crate::size::Size;

/// For raw requests and for transactions, two in each shard.
pub const KEYS: [&str; 6] = ["b", "e", "h", "k", "q", "t"];
/// Witness keys start with this, and sort after all others.
pub const WITNESS: &str = "w";

const WITHIN_LIMITS: &str = "the tests stay within the limits";

#[derive(Default)]
pub struct Record {
    pub raw: history::History,
    pub transactions: snapshot_isolation::History,
    /// The latest line of each client, for the report of a stuck run.
    pub latest: BTreeMap<u64, String>,
    /// A wrong result that needs no history to tell. It ends the run.
    pub wrong_result: Option<Broken>,
    /// Lines that the trace does not have yet, each with its client.
    untraced: Vec<(u64, String)>,
}

#[derive(Default)]
pub struct Clients {
    pub size: Size,
    pub record: Rc<RefCell<Record>>,
    /// A client's task holds a clone for as long as it lives.
    tasks: BTreeMap<u64, Rc<()>>,
}

impl Clients {
    pub fn start(&mut self, gateway: &Gateway, id: u64, rng: SeededRng, task: impl AsyncFnOnce(&mut Client) + 'static) {
        let mut client = Client { id, rng, size: self.size, database: gateway.database(), record: self.record.clone() };
        let alive = self.tasks.entry(id).or_default().clone();
        gateway.spawn(async move {
            task(&mut client).await;
            drop(alive);
        });
    }

    pub fn busy(&self) -> impl Iterator<Item = u64> {
        self.tasks.iter().filter(|(_, task)| Rc::strong_count(task) > 1).map(|(&id, _)| id)
    }

    pub fn write_trace<E>(&self, world: &mut World<E>) {
        for (client, line) in self.record.borrow_mut().untraced.drain(..) {
            world.note("note", FIRST_CLIENT + client, 0, vec![("what", line.into())]);
        }
    }
}

pub struct Client {
    id: u64,
    pub rng: SeededRng,
    pub size: Size,
    pub database: Database,
    record: Rc<RefCell<Record>>,
}

/// The checker prints the high bits of a timestamp, a dot, and the low 18 bits.
fn widened(timestamp: u64) -> u64 {
    timestamp << 18
}

impl Client {
    pub fn note(&self, mut line: String) {
        if let Some((cut, _)) = line.char_indices().nth(200) {
            line.replace_range(cut.., "...");
        }
        let mut record = self.record.borrow_mut();
        record.untraced.push((self.id, line.clone()));
        record.latest.insert(self.id, line);
    }

    pub fn fail(&self, broken: Broken) {
        self.record.borrow_mut().wrong_result.get_or_insert(broken.at_node(FIRST_CLIENT + self.id));
    }

    pub async fn pause(&mut self, most_millis: u64) {
        self.database.sleep(Duration::from_millis(self.rng.below(most_millis))).await;
    }

    fn key(&mut self) -> Bytes {
        KEYS[self.rng.below(KEYS.len() as u64) as usize].into()
    }

    pub async fn random_request(&mut self) {
        let (key, value) = (self.key(), self.record.borrow().raw.unique_value(self.id));
        let operation = match self.rng.below(8) {
            0..=2 => Operation::Put { key, value },
            3 => Operation::Delete { key },
            4 => {
                let Some(Answer::Value(expected)) = self.request(Operation::Get { key: key.clone() }).await else {
                    return;
                };
                Operation::CompareAndSwap { key, expected, value }
            }
            5 => Operation::Scan { start: key, end: Bytes::new(), limit: self.rng.within(1..=6) as usize },
            _ => Operation::Get { key },
        };
        self.request(operation).await;
    }

    /// Executes and records a raw request.
    pub async fn request(&self, operation: Operation) -> Option<Answer> {
        let now = || VirtualTime::from_micros(self.database.now().as_micros() as u64);
        self.note(format!("starts the raw request {operation}"));
        let id = self.record.borrow_mut().raw.invoke(self.id, operation.clone(), now());
        let command = match operation.clone() {
            Operation::Get { key } => Command::Get { key },
            Operation::Put { key, value } => Command::Put { key, value },
            Operation::Delete { key } => Command::Delete { key },
            Operation::CompareAndSwap { key, expected, value } => Command::CompareAndSwap { key, expected, value },
            Operation::Scan { start, end, limit } => Command::Scan { start, end, limit },
        };
        let reply = self.database.raw(self.size.raw().command(command)).await;
        let answer = reply.map(|reply| match (self.size.raw().short_reply(reply), operation) {
            (Reply::Value(previous), Operation::CompareAndSwap { expected, .. }) => {
                Answer::Swapped { succeeded: previous == expected, previous }
            }
            (Reply::Value(value), _) => Answer::Value(value),
            (Reply::Pairs(pairs), _) => Answer::Pairs(pairs),
            (Reply::Done, _) => Answer::Done,
        });
        let outcome = match answer.clone() {
            Ok(answer) => history::Outcome::Ok(answer),
            Err(Error::Undetermined) => history::Outcome::Unknown,
            Err(_) => history::Outcome::Failed,
        };
        self.note(format!("ends its raw request: {outcome}"));
        self.record.borrow_mut().raw.complete(id, outcome, now());
        answer.ok()
    }

    pub async fn random_transaction(&mut self) {
        let mut txn = self.begin().await;
        for _ in 0..self.rng.within(1..=2) {
            let key = self.key();
            match self.rng.chance(300) {
                true => self.scan(&mut txn, KeyRange { start: key, end: Some(WITNESS.into()) }).await,
                false => self.get(&mut txn, key).await,
            }
            // Some snapshots outlive other commits.
            if self.rng.chance(100) {
                self.pause(500).await;
            }
        }
        let value = Bytes::from(format!("v{}", txn.start_ts()));
        let mut writes: BTreeMap<_, _> =
            (0..self.rng.below(4)).map(|_| (self.key(), self.rng.chance(850).then(|| value.clone()))).collect();
        if self.size == Size::Many && self.rng.chance(100) {
            // With its witness, the transaction has 100 keys: in one shard, or in all three.
            let spread = if self.rng.chance(500) { 1 } else { KEYS.len() };
            let keys = (writes.len()..99).map(|number| format!("{}{number}", KEYS[number % spread]));
            writes.extend(keys.map(|key| (key.into(), Some(value.clone()))));
        }
        self.commit(txn, writes).await;
    }

    pub async fn begin(&self) -> Txn {
        self.note("begins a transaction".to_owned());
        let began = self.record.borrow_mut().transactions.stamp();
        let txn = self.database.begin().await;
        let entry = Transaction { client: self.id, start_ts: widened(txn.start_ts()), began, ..Transaction::default() };
        self.record.borrow_mut().transactions.begin(entry);
        txn
    }

    pub async fn get(&self, txn: &mut Txn, key: Bytes) {
        self.note(format!("transaction {} gets {}", txn.start_ts(), key.escape_ascii()));
        let (padding, ts) = (self.size.transactional(), widened(txn.start_ts()));
        let value = txn.get(padding.key(key.clone())).await.expect(WITHIN_LIMITS).map(|it| padding.short_value(it));
        self.record.borrow_mut().transactions.of(ts).reads.push(Read { key, value, ts });
    }

    /// A scan counts as a read of every key in its range that any transaction has written.
    pub async fn scan(&self, txn: &mut Txn, range: KeyRange) {
        self.note(format!("transaction {} scans from \"{}\"", txn.start_ts(), range.start.escape_ascii()));
        let (padding, ts) = (self.size.transactional(), widened(txn.start_ts()));
        let found = padding.short_pairs(txn.scan(range.clone(), usize::MAX).await.expect(WITHIN_LIMITS));
        let is_valid =
            found.is_sorted_by(|one, next| one.0 < next.0) && found.iter().all(|(key, _)| range.contains(key));
        if !is_valid {
            let details = "a transaction's scan returned keys that are not ascending, or not in its range";
            return self.fail(Broken::safety("X-SCAN", details).rule("stack-1"));
        }
        let history = &mut self.record.borrow_mut().transactions;
        let written = history.transactions().flat_map(|other| other.writes.keys()).filter(|key| range.contains(key));
        let mut reads = BTreeMap::from_iter(written.map(|key| (key.clone(), None)));
        reads.extend(found.into_iter().map(|(key, value)| (key, Some(value))));
        history.of(ts).reads.extend(reads.into_iter().map(|(key, value)| Read { key, value, ts }));
    }

    /// Commits the writes, and returns whether that certainly succeeded.
    pub async fn commit(&self, mut txn: Txn, mut writes: BTreeMap<Bytes, Option<Bytes>>) -> bool {
        let (start_ts, ts, is_writer) = (txn.start_ts(), widened(txn.start_ts()), !writes.is_empty());
        writes.extend(is_writer.then(|| (format!("{WITNESS}{start_ts}").into(), Some("1".into()))));
        self.note(format!("transaction {start_ts} commits {:?}", writes.keys()));
        let padding = self.size.transactional();
        for (key, value) in writes {
            match value.clone() {
                Some(value) => txn.put(padding.key(key.clone()), padding.value(value)).expect(WITHIN_LIMITS),
                None => txn.delete(padding.key(key.clone())).expect(WITHIN_LIMITS),
            }
            let history = &mut self.record.borrow_mut().transactions;
            history.of(ts).holds.insert(key.clone(), ts);
            history.of(ts).writes.insert(key, value);
        }
        let outcome = txn.commit().await;
        self.note(format!("transaction {start_ts} ends: {outcome:?}"));
        let history = &mut self.record.borrow_mut().transactions;
        match outcome {
            Outcome::Committed(commit_ts) if is_writer => {
                history.tell(ts, Fate::Committed(widened(commit_ts)));
                history.of(ts).acknowledged = Some(history.stamp());
            }
            Outcome::Aborted => history.tell(ts, Fate::RolledBack),
            Outcome::Committed(_) | Outcome::Undetermined => {}
        }
        matches!(outcome, Outcome::Committed(_))
    }

    pub async fn collect_garbage(&mut self) {
        self.note("collects garbage".to_owned());
        self.database.collect_garbage().await;
    }

    pub async fn random_change(&mut self) {
        let key = self.key();
        // The audit requires success. Until then, faults may prevent it.
        let _ = if self.rng.chance(300) { self.split(key).await } else { self.move_region(None).await };
    }

    pub async fn split(&self, key: Bytes) -> Result<(), Error> {
        self.note(format!("splits at the raw key {}", key.escape_ascii()));
        self.database.split(self.size.raw().key(key)).await
    }

    /// Moves the region with this position, or a random one, to a store that it has no peer on.
    pub async fn move_region(&mut self, position: Option<usize>) -> Result<(), Error> {
        let regions = self.database.status().regions;
        let region = &position.map_or(self.rng.pick(&regions), |it| regions.get(it)).ok_or(Error::Unavailable)?.region;
        let store = (1..=STORES).find(|&store| region.peer_on(store).is_none()).ok_or(Error::Unavailable)?;
        self.note(format!("moves region {} to store {store}", region.id));
        self.database.move_to(region, store).await
    }
}
