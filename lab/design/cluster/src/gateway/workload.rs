//! The benchmark's clients. They run in the gateway, because a gRPC call for each operation would cost more than the
//! solutions do, and hide their bottlenecks.

use std::time::{Duration, Instant};

use bytes::Bytes;
use store_interface::Command;

use super::api::{Error, Samples, Workload};
use super::session::commit_ts;
use super::{CALL_LIMIT, State};
use crate::process::random;

pub const KEYS: u64 = 1000;
pub const VALUE: Bytes = Bytes::from_static(&[b'v'; 100]);
const SCAN_LIMIT: usize = 10;

pub fn key(number: u64) -> Bytes {
    format!("key{number:04}").into()
}

fn random_key() -> Bytes {
    key(random() % KEYS)
}

impl State {
    /// Runs one operation after another, for one second.
    pub(super) async fn measure(&self, workload: Workload) -> Samples {
        let (end, mut samples) = (Instant::now() + Duration::from_secs(1), Samples::default());
        while Instant::now() < end {
            let started = Instant::now();
            match self.run_once(workload).await {
                Ok(()) => samples.micros.push(started.elapsed().as_micros() as u64),
                Err(error) => samples.errors.push(error.to_string()),
            }
        }
        samples
    }

    async fn run_once(&self, workload: Workload) -> Result<(), Error> {
        let command = match workload {
            Workload::Put => Command::Put { key: random_key(), value: VALUE },
            Workload::Get => Command::Get { key: random_key() },
            Workload::Scan => Command::Scan { start: random_key(), end: Bytes::new(), limit: SCAN_LIMIT },
            Workload::Transaction => return self.within_limit(self.transact()).await.map_err(Error::Undetermined)?,
        };
        self.raw(command, CALL_LIMIT).await.map(drop)
    }

    async fn transact(&self) -> Result<(), Error> {
        let mut txn = self.database.begin().await;
        for key in [random_key(), random_key()] {
            txn.get(key.clone()).await?;
            txn.put(key, VALUE)?;
        }
        commit_ts(txn.commit().await).map(drop)
    }
}
