//! Raw commands, with one retry that the simulator cannot have: of a put or delete whose leader's process has exited.
//!
//! Such a write is already in the log, or never will be, so it cannot take effect after its retry. It may take effect
//! twice. No client can observe that, because a latch keeps other writes of the key from coming between the two.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use design_stack::Error::{Unavailable, Undetermined};
use store_interface::{Command, Reply};
use tokio::sync::RwLock;

use super::State;
use super::api::Error;

/// A latch for each key that is being written.
#[derive(Default)]
pub struct Latches(RefCell<BTreeMap<Bytes, Weak<RwLock<()>>>>);

impl Latches {
    async fn with<T>(&self, key: &Bytes, write: impl AsyncFnOnce(&RwLock<()>) -> T) -> T {
        let latch = self.0.borrow().get(key).and_then(Weak::upgrade).unwrap_or_default();
        self.0.borrow_mut().insert(key.clone(), Rc::downgrade(&latch));
        let result = write(&latch).await;
        if Rc::strong_count(&latch) == 1 {
            self.0.borrow_mut().remove(key);
        }
        result
    }
}

impl State {
    pub(super) async fn raw(&self, command: Command, limit: Duration) -> Result<Reply, Error> {
        let database = &self.database;
        let deadline = database.now() + limit;
        let attempt = || database.raw_until(command.clone(), deadline);
        let result = match &command {
            Command::Get { .. } | Command::Scan { .. } => attempt().await,
            // It is never repeated, so several may race in the store.
            Command::CompareAndSwap { key, .. } => {
                let swap = async |latch: &RwLock<()>| {
                    let _shared = database.timeout(limit, latch.read()).await.ok_or(Unavailable)?;
                    attempt().await
                };
                self.latches.with(key, swap).await
            }
            Command::Put { key, .. } | Command::Delete { key } => {
                let write = async |latch: &RwLock<()>| {
                    let _exclusive = database.timeout(limit, latch.write()).await.ok_or(Unavailable)?;
                    let is_alone = !self.in_flight.has_write(key);
                    match attempt().await {
                        Err(Undetermined) if is_alone && !self.in_flight.has_write(key) => {
                            attempt().await.or(Err(Undetermined))
                        }
                        result => result,
                    }
                };
                self.latches.with(key, write).await
            }
        };
        Ok(result?)
    }
}
