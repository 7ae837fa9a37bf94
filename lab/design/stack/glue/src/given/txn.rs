//! The given transactions. They use what the project rules out: all of them share the gateway's memory and one engine.
//!
//! Commits take turns, and each is one batch. A commit hands the values that it overwrites to all open transactions,
//! which is their snapshot and tells them of conflicts. There are no versions or locks on disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use futures_channel::oneshot;
use futures_util::future::{self, FutureExt};
use futures_util::lock::Mutex;
use txn_interface::host::{Disk, Task};
use txn_interface::{Bytes, KeyRange, Outcome, Timestamp};

use crate::batch::{self, Pairs};
use crate::gateway::Shared;
use crate::router::OPERATION_TIMEOUT;
use crate::txn::engine::ShardEngine;
use crate::txn::{Session, Transactions};

/// The student's shards are numbered from 1.
const SHARD: u8 = 0;

/// Values by key; `None` if the key is absent.
type Values = BTreeMap<Bytes, Option<Bytes>>;

struct Central {
    shared: Rc<Shared>,
    engine: future::Shared<Task<'static, Rc<ShardEngine>>>,
    committing: Mutex<()>,
    /// [`Open::overwritten`] of each transaction.
    open: RefCell<Vec<Weak<RefCell<Values>>>>,
}

pub fn start(shared: &Rc<Shared>) -> Rc<dyn Transactions> {
    let gateway = shared.clone();
    let engine = async move { ShardEngine::recover(&gateway, SHARD).await }.boxed_local().shared();
    Rc::new(Central { shared: shared.clone(), engine, committing: Mutex::new(()), open: RefCell::default() })
}

impl Transactions for Central {
    fn begin(self: Rc<Self>) -> Task<'static, (Timestamp, Box<dyn Session>)> {
        Box::pin(async move {
            let (engine, overwritten) = (self.engine.clone().await, Rc::default());
            self.open.borrow_mut().retain(|other| other.strong_count() > 0);
            self.open.borrow_mut().push(Rc::downgrade(&overwritten));
            let start_ts = self.shared.timestamp();
            (start_ts, Box::new(Open { central: self, engine, overwritten, writes: Values::new() }) as Box<dyn Session>)
        })
    }

    /// Old values end with the transactions that need them, so there is never any garbage.
    fn collect_garbage(self: Rc<Self>) -> Task<'static, ()> {
        Box::pin(future::ready(()))
    }
}

struct Open {
    central: Rc<Central>,
    engine: Rc<ShardEngine>,
    /// The snapshot's values of the keys that others have written since.
    overwritten: Rc<RefCell<Values>>,
    writes: Values,
}

impl Open {
    async fn write_batch(&self) -> Outcome {
        if self.writes.keys().any(|key| self.overwritten.borrow().contains_key(key)) {
            return Outcome::Aborted;
        }
        let old = Vec::from_iter(self.writes.keys().map(|key| (key, self.engine.get(key))));
        self.engine.write(self.writes.clone().into_iter().collect()).await;
        for other in self.central.open.borrow().iter().filter_map(Weak::upgrade) {
            for (key, value) in &old {
                other.borrow_mut().entry(Bytes::clone(key)).or_insert(value.clone());
            }
        }
        Outcome::Committed(self.central.shared.timestamp())
    }
}

impl Session for Open {
    fn get(&mut self, key: Bytes) -> Task<'_, Option<Bytes>> {
        let known = self.writes.get(&key).or(self.overwritten.borrow().get(&key)).cloned();
        Box::pin(future::ready(known.unwrap_or_else(|| self.engine.get(&key))))
    }

    fn scan(&mut self, range: KeyRange, limit: usize) -> Task<'_, Vec<(Bytes, Bytes)>> {
        let changes = Vec::from_iter(self.overwritten.borrow().clone().into_iter().chain(self.writes.clone()));
        let current = self.engine.pairs.borrow();
        let current = current.range(range.start.clone()..).take_while(|(key, _)| range.contains(key));
        let mut pairs = Pairs::from_iter(current.map(|(key, value)| (key.clone(), value.clone())));
        batch::apply(&mut pairs, changes);
        Box::pin(future::ready(pairs.into_iter().filter(|(key, _)| range.contains(key)).take(limit).collect()))
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) {
        self.writes.insert(key, value);
    }

    fn commit(self: Box<Self>) -> Task<'static, Outcome> {
        let shared = self.central.shared.clone();
        if self.writes.is_empty() {
            return Box::pin(future::ready(Outcome::Committed(shared.timestamp())));
        }
        // A task of its own finishes the commit even if the client stops waiting.
        let (client, outcome) = oneshot::channel();
        shared.runtime.spawn(async move {
            let turn = self.central.shared.runtime.timeout(OPERATION_TIMEOUT / 2, self.central.committing.lock()).await;
            let _ = client.send(if turn.is_some() { self.write_batch().await } else { Outcome::Aborted });
        });
        Box::pin(async move {
            shared
                .runtime
                .timeout(OPERATION_TIMEOUT, outcome)
                .await
                .and_then(Result::ok)
                .unwrap_or(Outcome::Undetermined)
        })
    }
}
