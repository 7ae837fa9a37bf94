//! `deadlock.Deadlock`: the store at which all stores of the cluster say who waits for whom.
//!
//! What a store has told is forgotten when its stream ends; it tells everything again on the next one. So it does not matter if two stores are
//! asked for a while, because the leadership that decides between them has just moved.
//!
//! There is only so much memory for waits. One that finds no room ends when its time is over, or its lock is gone.
//!
//! The answer goes to the store at which the transaction waits that has to give up, whoever has told of the last wait.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use proto::deadlock::deadlock_server::Deadlock;
use proto::deadlock::*;
use storage::ext::lock_wait::wait_graph::{Victim, WaitGraph};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::incoming::Incoming;
use crate::identity::Identity;
use crate::stop::StopSignal;

/// Answers that a store may leave unread.
const UNREAD: usize = 1024;
/// Bytes of waits, of all stores together: tens of thousands.
const MOST_WAITS: usize = 16 << 20;

/// See the module.
pub struct DeadlockService {
    identity: Identity,
    known: Known,
    stop: StopSignal,
}

#[derive(Clone, Default)]
struct Known(Arc<Mutex<Waits>>);

#[derive(Default)]
struct Waits {
    graph: WaitGraph,
    /// Where the answers to each stream go.
    answers: BTreeMap<u64, mpsc::Sender<DeadlockResponse>>,
    /// The number of the last stream.
    last: u64,
}

/// What came on one stream; forgotten when this is dropped.
struct Source {
    known: Known,
    id: u64,
}

impl DeadlockService {
    /// The service of this store, whose streams end at `stop`.
    pub fn new(identity: Identity, stop: StopSignal) -> Self {
        Self { identity, known: Known::default(), stop }
    }
}

impl Known {
    fn waits(&self) -> MutexGuard<'_, Waits> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn source(&self) -> (Source, mpsc::Receiver<DeadlockResponse>) {
        let (sender, answers) = mpsc::channel(UNREAD);
        let mut waits = self.waits();
        waits.last += 1;
        let id = waits.last;
        waits.answers.insert(id, sender);
        (Source { known: self.clone(), id }, answers)
    }
}

impl Source {
    fn hear(&self, request: DeadlockRequest) {
        let (kind, Some(entry)) = (request.tp(), request.entry) else { return };
        // Without the message that it has come in, which may be large.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let (key, resource_group_tag) = (copy(&entry.key), copy(&entry.resource_group_tag));
        let entry = WaitForEntry { key, resource_group_tag, ..entry };
        let mut waits = self.known.waits();
        if kind != DeadlockRequestType::Detect {
            return waits.graph.remove(self.id, &entry);
        }
        for Victim { source, circle: cycle } in waits.graph.add_within(MOST_WAITS, self.id, entry) {
            let answer = DeadlockResponse { entry: cycle.last().cloned(), wait_chain: cycle, ..Default::default() };
            if let Some(answers) = waits.answers.get(&source) {
                // If the store does not read its answers, the request waits until its time is over.
                let _unread = answers.try_send(answer);
            }
        }
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        let mut waits = self.known.waits();
        waits.answers.remove(&self.id);
        waits.graph.forget(self.id);
    }
}

#[tonic::async_trait]
impl Deadlock for DeadlockService {
    type DetectStream = Pin<Box<dyn Stream<Item = Result<DeadlockResponse, Status>> + Send>>;

    async fn get_wait_for_entries(
        &self,
        _request: Request<WaitForEntriesRequest>,
    ) -> Result<Response<WaitForEntriesResponse>, Status> {
        let entries = self.known.waits().graph.waits().cloned().collect();
        Ok(Response::new(WaitForEntriesResponse { entries }))
    }

    async fn detect(
        &self,
        request: Request<Streaming<DeadlockRequest>>,
    ) -> Result<Response<Self::DetectStream>, Status> {
        self.identity.check_stream(request.metadata()).map_err(Status::failed_precondition)?;
        let (source, answers) = self.known.source();
        let (mut requests, stop) = (Incoming::of(request), self.stop.clone());
        tokio::spawn(async move {
            let hears_all = async {
                while let Ok(Some((request, _taken))) = requests.next().await {
                    source.hear(request);
                }
            };
            tokio::select! {
                () = hears_all => {}
                () = stop.stopped() => {}
            }
            // The answers end with the source.
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(answers).map(Ok))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_where_the_youngest_waits_is_told() {
        let known = Known::default();
        let [(first, mut to_first), (second, mut to_second)] = [(); 2].map(|()| known.source());
        let wait = |txn, wait_for_txn| WaitForEntry { txn, wait_for_txn, key: "k".into(), ..Default::default() };
        let tell = |source: &Source, kind: DeadlockRequestType, entry| {
            source.hear(DeadlockRequest { tp: kind as i32, entry: Some(entry) });
        };
        tell(&first, DeadlockRequestType::Detect, wait(2, 1));
        tell(&second, DeadlockRequestType::Detect, wait(1, 2));
        let told = to_first.try_recv().expect("transaction 2 waits there");
        assert_eq!((told.entry, told.wait_chain), (Some(wait(2, 1)), vec![wait(1, 2), wait(2, 1)]));
        assert!(to_second.try_recv().is_err());
        // What a stream has told goes with it, and so does the end of its answers.
        drop(second);
        tell(&first, DeadlockRequestType::Detect, wait(2, 1));
        assert!(to_first.try_recv().is_err() && to_second.is_closed());
    }
}
