//! The commit that the directed tests interrupt at each of its messages, and what other clients do about it.

use design_harness::{Checked, MILLISECOND};
use txn_interface::join_all;

use crate::client::{Key, Txn};
use crate::executor::Slot;
use crate::mishap::{Mishap, Trouble};
use crate::sim::{ClientId, Sim};

pub const VICTIM: ClientId = 1;
pub const OTHER: ClientId = 2;

/// The victim's keys. With plain inputs, it deletes `i`, creates `q`, and updates the others.
pub const KEYS: &[Key] = &[b"a", b"b", b"h", b"i", b"q"];

/// How another client meets whatever the victim has left.
#[derive(Clone, Copy)]
pub enum Visit {
    /// Gets the keys, starting with the one at this index.
    Get(usize),
    Scan,
    /// Overwrites the key at this index without reading it, and then gets all keys.
    Overwrite(usize),
    /// Deletes it instead.
    Delete(usize),
}

/// The tests do not know which key decides the outcome, so each key is written first in one variant.
pub fn visits() -> Vec<Visit> {
    let writes = (0..KEYS.len()).flat_map(|index| [Visit::Overwrite(index), Visit::Delete(index)]);
    [Visit::Get(0), Visit::Get(2), Visit::Get(4), Visit::Scan].into_iter().chain(writes).collect()
}

/// Every pair of an element of `left` and one of `right`.
pub fn pairs<L: Copy, R: Copy>(left: &[L], right: &[R]) -> Vec<(L, R)> {
    left.iter().flat_map(|&left| right.iter().map(move |&right| (left, right))).collect()
}

impl Sim {
    /// Loads the keys, and begins the victim's transaction.
    pub(crate) async fn prepare_victim(&self) -> Checked<Txn> {
        self.load(OTHER, if self.varies(500) { &KEYS[1..] } else { &KEYS[..4] }).await?;
        self.sleep(100 * MILLISECOND).await;
        let mut txn = self.begin_writer(VICTIM, KEYS).await;
        if !self.inputs.is_random {
            txn.delete(b"i");
        }
        Ok(txn)
    }

    /// Starts the victim's commit with a mishap at its `n`th message. Returns shortly after the mishap, or after the
    /// commit if it has fewer messages: with whether the mishap struck, and the slot for the result of `commit`.
    pub(crate) async fn interrupt<T: 'static>(
        &self,
        n: u64,
        mishap: Mishap,
        commit: impl Future<Output = T> + 'static,
    ) -> (bool, Slot<Option<T>>) {
        self.interrupt_client(VICTIM, n, Trouble::Message(mishap), commit).await
    }

    /// Like [`Sim::interrupt`], for any client, trouble and work.
    pub(crate) async fn interrupt_client<T: 'static>(
        &self,
        client: ClientId,
        n: u64,
        trouble: Trouble,
        work: impl Future<Output = T> + 'static,
    ) -> (bool, Slot<Option<T>>) {
        self.aim(client, n, trouble);
        let result = self.on_client(client, async move |_| work.await);
        while self.is_aimed_at(client) && !result.is_filled() {
            self.sleep(MILLISECOND).await;
        }
        // The messages in flight arrive, and the commit's background tasks get their turn.
        let is_writing = matches!(trouble, Trouble::SlowWrite(_)) && !self.is_aimed_at(client);
        self.sleep(if is_writing { 5 } else { 50 } * MILLISECOND).await;
        (self.disarm(client), result)
    }

    pub(crate) async fn visit(&self, visit: Visit) -> Checked {
        match visit {
            Visit::Get(first) => self.read(OTHER, &[&KEYS[first..], &KEYS[..first]].concat()).await,
            Visit::Scan => self.begin(OTHER).await.scan_all().await,
            Visit::Delete(index) => {
                self.remove(OTHER, &KEYS[index..=index]).await?;
                self.read(OTHER, KEYS).await;
            }
            Visit::Overwrite(index) => {
                self.overwrite(OTHER, &KEYS[index..=index]).await?;
                self.read(OTHER, KEYS).await;
            }
        }
        Ok(())
    }

    /// Reads each of the victim's keys with `get` and with `scan`, all at once and each in its own transaction, so that
    /// no reader is held back by the lock that another has met.
    pub(crate) async fn read_each_key(&self) {
        let bounds = |index: usize| [(KEYS.get(index + 1).copied(), 10), (None, 1)].map(|bound| (KEYS[index], bound));
        let scans = join_all((0..KEYS.len()).flat_map(bounds).map(async |(start, (end, limit))| {
            self.begin(OTHER + 1).await.scan(start, end, limit).await;
        }));
        let gets = KEYS.iter().map(|&key| self.background(async move |sim| sim.read(OTHER, &[key]).await));
        let gets: Vec<_> = gets.collect();
        scans.await;
        join_all(gets.iter().map(Slot::wait)).await;
    }
}
