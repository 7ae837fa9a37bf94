//! The workload of keys with one writer: many keys get a few values each, and in the end all are read back. A lost
//! write is therefore rarely hidden by a later one, as it may be in a register.
//!
//! Invariant: a writer leaves a key whose last write may still be in flight, so its client may send a request twice.

use std::time::Duration;

use bytes::Bytes;
use sim_kit::history::{Answer, Operation};
use tokio::time::sleep;

use crate::load::{FINAL_WAIT, Load, MAX_GAP, Worker};
use crate::register::{Client, Registers};

const WRITERS: u64 = 8;
/// A call that takes longer may have timed out inside the client, and left a copy of its request in flight.
const MAY_BE_REPEATED: Duration = Duration::from_secs(1);
/// How far back a writer reads.
const RECENT_KEYS: u64 = 32;
const PAGE: usize = 1_000;

impl Load {
    /// Starts writers of the keys `NAME/…`, which must be absent. The client must take gets, puts and scans.
    pub fn start_own_keys(&mut self, name: &'static str, registers: &impl Registers) {
        let worker = self.series(name, format!("writes and reads of {name}/"), Some(MAX_GAP));
        for id in 0..WRITERS {
            let client = Client { id, registers: registers.clone(), shared: self.shared.clone() };
            let (worker, mut rng) = (worker.clone(), self.rng(&format!("{name} {id}")));
            let longest_pause = self.longest_pause(500);
            self.spawn(async move {
                let mut number = 0;
                for round in 0..=u64::MAX {
                    sleep(Duration::from_millis(rng.within(0..=longest_pause))).await;
                    let key = |number: u64| Bytes::from(format!("{name}/{id}/{number:08}"));
                    let read = if rng.chance(500) { number } else { number - rng.within(0..=number.min(RECENT_KEYS)) };
                    let (value, started) = (format!("{round:064}").into(), client.shared.now());
                    let calls = async {
                        client.execute(Operation::Put { key: key(number), value }).await?;
                        client.execute(Operation::Get { key: key(read) }).await
                    };
                    let is_settled =
                        worker.measure(calls).await.is_some() && client.shared.now() - started < MAY_BE_REPEATED;
                    number += u64::from(!is_settled || rng.chance(700));
                }
            });
        }
        let reader = Client { id: WRITERS, registers: registers.clone(), shared: self.shared.clone() };
        self.final_reads.push(Box::new(move || Box::pin(read_all(name, reader, worker))));
    }
}

async fn read_all(name: &str, client: Client<impl Registers>, worker: Worker) {
    let (mut start, end) = (Bytes::from(format!("{name}/")), Bytes::from(format!("{name}0")));
    let deadline = client.shared.now() + FINAL_WAIT;
    loop {
        match client.execute(Operation::Scan { start: start.clone(), end: end.clone(), limit: PAGE }).await {
            Ok(Answer::Pairs(pairs)) if pairs.len() == PAGE => start = [&pairs[PAGE - 1].0[..], &[0]].concat().into(),
            Ok(_) => return,
            Err(error) if client.shared.now() > deadline => return worker.violation("final read", error),
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
}
