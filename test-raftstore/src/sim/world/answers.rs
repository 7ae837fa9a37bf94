//! The callbacks of clients' commands: what the stores answer is collected, and the driver picks it up after the step.

use std::sync::{Arc, Mutex};

use raftstore::command::AdminCallback;
use raftstore::{ReadCallback, Refusal, RegionSnapshot, WriteCallback};
use storage::CasOutcome;

use super::lock;
use crate::sim::StoreSnapshot;
use crate::sim::admin::ADMIN;
use crate::sim::checks::acknowledgement::PriorValue;

/// One attempt of a client's operation at one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId {
    /// Which client.
    pub client: u64,
    /// Which call of it.
    pub call: u64,
}

impl CallId {
    /// For reports.
    pub fn describe(&self) -> String {
        match self.client {
            ADMIN => format!("admin request {}", self.call),
            client => format!("request {} of client {client}", self.call),
        }
    }
}

/// What a store answered.
pub enum StoreAnswer {
    /// To a write.
    Written(raftstore::Result<Option<CasOutcome>, Refusal>),
    /// To a read.
    Read(raftstore::Result<RegionSnapshot<StoreSnapshot>, Refusal>),
    /// To an admin command; whether it was carried out is nobody's business.
    Admin,
    /// To a write, that it is done, and it is not.
    Untrue(String),
    /// Nothing: the callback was dropped.
    Dropped,
}

type AnswerQueue = Arc<Mutex<Vec<(CallId, StoreAnswer)>>>;

/// Answers that the stores gave during a step, in order.
#[derive(Clone, Default)]
pub struct Answers {
    queue: AnswerQueue,
}

impl Answers {
    /// Takes the answers given since the last call.
    pub fn take(&self) -> Vec<(CallId, StoreAnswer)> {
        std::mem::take(&mut *lock(&self.queue))
    }

    /// A callback for a write, with somebody who looks whether the answer is true.
    pub fn on_write(&self, call: CallId, prior: Option<PriorValue>) -> WriteCallback {
        let guard = Guard { call, queue: Some(self.queue.clone()) };
        Box::new(move |result| {
            let checked = match (&result, prior) {
                (Ok(outcome), Some(prior)) => prior.check(outcome.as_ref()),
                _ => Ok(()),
            };
            guard.answer(checked.map_or_else(StoreAnswer::Untrue, |()| StoreAnswer::Written(result)));
        })
    }

    /// A callback for a read.
    pub fn on_read(&self, call: CallId) -> ReadCallback<StoreSnapshot> {
        let guard = Guard { call, queue: Some(self.queue.clone()) };
        Box::new(move |result| guard.answer(StoreAnswer::Read(result)))
    }
}

impl Answers {
    /// A callback for an admin command.
    pub fn on_admin(&self, call: CallId) -> AdminCallback {
        let guard = Guard { call, queue: Some(self.queue.clone()) };
        Box::new(move |_| guard.answer(StoreAnswer::Admin))
    }
}

/// Notices when a callback is dropped instead of called.
struct Guard {
    call: CallId,
    queue: Option<AnswerQueue>,
}

impl Guard {
    fn answer(mut self, answer: StoreAnswer) {
        if let Some(queue) = self.queue.take() {
            lock(&queue).push((self.call, answer));
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(queue) = self.queue.take() {
            lock(&queue).push((self.call, StoreAnswer::Dropped));
        }
    }
}
