//! Random transactions, and writers that retry.

use design_harness::sim_kit::external::External;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Broken, Checked, MILLISECOND, SECOND};
use txn_interface::{Outcome, join_all};

use crate::client::{Key, Txn};
use crate::mishap::{Mishap, Trouble};
use crate::sim::{ClientId, PATIENCE, Sim};
use crate::size::Size;

/// Three keys on each shard.
pub const PLAIN_KEYS: &[Key] = &[b"a", b"b", b"c", b"h", b"i", b"j", b"p", b"q", b"r"];

/// A transaction that deletes also puts this key, by which the audit can tell its outcome.
pub const WITNESS: Key = b"witness";

/// Keys that are prefixes of each other, look like a separator or a timestamp, or touch the boundary of a shard.
pub const SIMILAR_KEYS: &[Key] = &[
    b"",
    b"\0",
    b"a",
    b"a\0",
    b"a\0\0",
    b"a\0\0\0\0\0\0\0",
    b"a\0\0\0\0\0\0\0\0",
    b"a\0\0\xff\xff\xff\xff\xff\xff\xff",
    b"a\0\x01",
    b"a\0\xff",
    b"a\x01",
    b"aa",
    b"a\xff",
    b"a\xff\xff\xff\xff\xff\xff\xfe",
    b"a\xff\xff\xff\xff\xff\xff\xff\xff",
    b"b",
    b"g\xff",
    b"h",
    b"h\0",
    b"p",
    b"\xff",
    b"\xff\xff",
];

#[derive(Clone, Copy)]
pub enum Action {
    Get(Key),
    Scan(Key, Option<Key>, usize),
    Put(Key),
    PutUnusual(Key),
    Delete(Key),
}

impl Action {
    pub fn draw_read(rng: &mut SeededRng, keys: &[Key]) -> Self {
        if rng.chance(600) { Self::Get(pick(rng, keys)) } else { Self::draw_scan(rng, keys) }
    }

    pub fn draw_scan(rng: &mut SeededRng, keys: &[Key]) -> Self {
        let (one, other) = (pick(rng, keys), pick(rng, keys));
        let (start, end) = if rng.chance(900) { (one.min(other), one.max(other)) } else { (one, other) };
        Self::Scan(
            start,
            rng.chance(700).then_some(end),
            pick(rng, &[0, 1, 2, 2, 3, 5, 100, usize::MAX / 2 + 1, usize::MAX]),
        )
    }

    pub fn draw_write(rng: &mut SeededRng, keys: &[Key]) -> Self {
        let kinds = [Self::Put, Self::Put, Self::Put, Self::PutUnusual, Self::Delete, Self::Delete];
        pick(rng, &kinds)(pick(rng, keys))
    }

    pub async fn perform(self, txn: &mut Txn) {
        match self {
            Self::Get(key) => drop(txn.get(key).await),
            Self::Scan(start, end, limit) => txn.scan(start, end, limit).await,
            Self::Put(key) => txn.put(key),
            Self::PutUnusual(key) => txn.put_unusual(key),
            Self::Delete(key) => txn.delete(key),
        }
    }
}

pub fn pick<T: Copy>(rng: &mut SeededRng, items: &[T]) -> T {
    *rng.pick(items).expect("there is a choice")
}

/// Clients that run random transactions concurrently.
#[derive(Clone, Copy)]
pub struct Workload {
    pub clients: u64,
    /// The transactions of each client. A large run has a third of them.
    pub transactions: u64,
    pub keys: &'static [Key],
    /// Transactions begin shortly after a multiple of this time, so that they collide.
    pub period: u64,
    /// One transaction in five suffers one of these.
    pub mishaps: &'static [Mishap],
}

impl Workload {
    pub async fn run(self, sim: &Sim) {
        join_all((1..=self.clients).map(|client| self.run_client(sim, client))).await;
    }

    async fn run_client(self, sim: &Sim, client: ClientId) {
        let mut rng = sim.rng(&format!("client {client}"));
        let transactions = if sim.inputs.size == Size::Small { self.transactions } else { self.transactions / 3 };
        for number in 1..=transactions {
            let actions = self.draw_actions(&mut rng);
            let mishap = rng.chance(200).then(|| rng.pick(self.mishaps).copied()).flatten();
            let (position, commits) = (rng.below(12), rng.chance(950));
            sim.sleep(self.period - sim.now() % self.period + rng.below(8 * MILLISECOND)).await;
            if !sim.state().world.admits(External::Operation { client, number }) {
                continue;
            }
            let transaction = sim.on_client(client, async move |sim| {
                let mut txn = sim.begin(client).await;
                for action in actions {
                    action.perform(&mut txn).await;
                }
                if let Some(mishap) = mishap {
                    sim.aim(client, position, Trouble::Message(mishap));
                }
                if commits {
                    txn.commit().await;
                }
            });
            transaction.wait().await;
        }
        sim.disarm(client);
    }

    /// A reader, a blind writer, or both. A writer ends with a put, by which the audit can tell its outcome.
    fn draw_actions(self, rng: &mut SeededRng) -> Vec<Action> {
        let write_permille = pick(rng, &[0, 500, 1000, 1000]);
        let draw = |rng: &mut SeededRng| {
            if rng.chance(write_permille) {
                Action::draw_write(rng, self.keys)
            } else {
                Action::draw_read(rng, self.keys)
            }
        };
        let mut actions: Vec<_> = (0..rng.below(4)).map(|_| draw(rng)).collect();
        actions.push(if write_permille > 0 { Action::Put(pick(rng, self.keys)) } else { draw(rng) });
        actions
    }
}

impl Sim {
    /// Puts the keys without reading them, and retries until it commits.
    pub(crate) async fn overwrite(&self, client: ClientId, keys: &[impl AsRef<[u8]>]) -> Checked {
        self.retry(client, &|txn| keys.iter().for_each(|key| txn.put(key.as_ref()))).await
    }

    /// Deletes the keys in the same way.
    pub(crate) async fn remove(&self, client: ClientId, keys: &[impl AsRef<[u8]>]) -> Checked {
        let write = |txn: &mut Txn| {
            keys.iter().for_each(|key| txn.delete(key.as_ref()));
            txn.put_padded(WITNESS, 0);
        };
        self.retry(client, &write).await
    }

    pub(crate) async fn retry(&self, client: ClientId, write: &dyn Fn(&mut Txn)) -> Checked {
        let (since, mut pause) = (self.now(), 10 * MILLISECOND);
        loop {
            let mut txn = self.begin(client).await;
            let start_ts = txn.start_ts;
            write(&mut txn);
            if matches!(txn.commit().await, Outcome::Committed(_)) {
                return Ok(());
            }
            if self.now() > since + 3 * PATIENCE {
                let what = format!("client {client} retried a write for 60 s in vain, last as transaction {start_ts}");
                let details = self.state().blame("X-PROGRESS", start_ts, what).details;
                return Err(Broken::stuck("X-PROGRESS", details).rule(self.state().rule_of_stall("txn-25")));
            }
            let jitter = self.state().rng.below(pause);
            self.sleep(pause / 2 + jitter).await;
            pause = SECOND.min(2 * pause);
        }
    }

    /// Records a breach of `rule` if `work` takes more than half a second.
    pub(crate) async fn promptly<T>(&self, rule: &'static str, what: &str, work: impl Future<Output = T>) -> T {
        let since = self.now();
        let result = work.await;
        let taken = (self.now() - since) / MILLISECOND;
        if taken > 500 && !self.inputs.size.has_many_keys() {
            let details = format!("{what} took {taken} ms; the limit is 500 ms");
            self.state().tolerate(rule, Broken::stuck("X-PROMPT", details));
        }
        result
    }
}
