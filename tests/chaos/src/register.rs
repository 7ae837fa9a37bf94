//! The register workload: clients read and write a few keys, and the history must be linearizable.
//!
//! Invariant: no value is written twice, so a value names its writer.

use std::time::Duration;

use bytes::Bytes;
use sim_kit::clock::VirtualTime;
use sim_kit::history::{Answer, History, Operation, Outcome};
use sim_kit::linearizability;
use sim_kit::rng::SeededRng;

use crate::load::{Error, Load, MAX_GAP, Shared};

const KEYS: u64 = 8;
/// One of them only reads, so that blocked writes cause no gap in the reads.
const CLIENTS_PER_KEY: u64 = 3;

/// A client for single keys.
pub trait Registers: Clone + Send + Sync + 'static {
    /// Whether [`execute`](Self::execute) also takes puts and deletes.
    const HAS_PLAIN_WRITES: bool = false;

    /// Executes an operation: for registers, a get or a compare-and-swap, whose retries must not apply a write twice.
    fn execute(&self, operation: Operation) -> impl Future<Output = Result<Answer, Error>> + Send;
}

/// The keys of the registers, which must be absent at the start.
pub fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("r{number}")).collect()
}

impl Load {
    /// Starts the register workload.
    pub fn start_registers(&mut self, registers: &impl Registers) {
        for (number, key) in (0..).zip(keys()) {
            let reads = self.series("reads", format!("reads of {key}"), Some(MAX_GAP));
            let writes = self.series("writes", format!("writes of {key}"), Some(MAX_GAP));
            for id in number * CLIENTS_PER_KEY..(number + 1) * CLIENTS_PER_KEY {
                let client = Client { id, registers: registers.clone(), shared: self.shared.clone() };
                let (key, reads, writes) = (Bytes::from(key.clone()), reads.clone(), writes.clone());
                let (mut rng, longest_pause) = (self.rng(&format!("register {id}")), self.longest_pause(500));
                self.spawn(async move {
                    for round in 0..=u64::MAX {
                        tokio::time::sleep(Duration::from_millis(rng.within(1..=longest_pause))).await;
                        let read = client.execute(Operation::Get { key: key.clone() });
                        if let Some(Answer::Value(expected)) = reads.measure(read).await
                            && id % CLIENTS_PER_KEY != 0
                        {
                            let value = format!("c{id}-{round}").into();
                            let write = client.choose_write(key.clone(), expected, value, &mut rng);
                            writes.measure(client.execute(write)).await;
                        }
                    }
                });
            }
        }
    }
}

pub(crate) struct Client<R> {
    pub(crate) id: u64,
    pub(crate) registers: R,
    pub(crate) shared: Shared,
}

impl<R: Registers> Client<R> {
    fn choose_write(&self, key: Bytes, expected: Option<Bytes>, value: Bytes, rng: &mut SeededRng) -> Operation {
        match R::HAS_PLAIN_WRITES.then(|| rng.below(8)) {
            Some(0) => Operation::Delete { key },
            Some(1..=3) => Operation::Put { key, value },
            _ => Operation::CompareAndSwap { key, expected, value },
        }
    }

    /// Executes an operation, and adds it to the history.
    pub(crate) async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        let now = || VirtualTime::from_micros(self.shared.now().as_micros() as u64);
        let id = self.shared.lock().registers.invoke(self.id, operation.clone(), now());
        let result = self.registers.execute(operation).await;
        let outcome = match &result {
            Ok(answer) => Outcome::Ok(answer.clone()),
            Err(Error::Failed(_)) => Outcome::Failed,
            Err(Error::Undetermined(_)) => Outcome::Unknown,
        };
        self.shared.lock().registers.complete(id, outcome, now());
        result
    }
}

pub(crate) fn check(history: &History) -> Result<String, String> {
    let verdict = linearizability::check(history);
    if !verdict.is_linearizable() {
        return Err(verdict.to_string());
    }
    let (ok, failed, undetermined) = history.count_outcomes();
    Ok(format!("{ok} operations succeeded, {failed} failed, and {undetermined} are undetermined"))
}
