//! Receives a snapshot: a dedicated thread writes the chunks of a gRPC stream to SST files and verifies them.

use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::raft_serverpb::{RaftMessage, SnapshotChunk};
use raftstore::snapshot::{ReceivedSnapshot, SnapshotSink};
use slog::{info, warn};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{self, Receiver};
use tonic::Status;

use super::aside::run_aside;
use super::{PIECE, PIECES_AHEAD, STALLED, SnapshotTraffic, TURN};
use crate::service::incoming::Incoming;
use crate::service::requests::Taken;

/// A message to the writer thread.
enum WriterMessage {
    /// A chunk, and its share of the memory quota for requests.
    Data(Bytes, Option<Taken>),
    /// The snapshot is complete. If the channel closes without this message, the stream was interrupted.
    End,
}

/// The time that the sender has left to deliver the next [`PIECE`] bytes. A stalled stream must time out, because it
/// holds a slot that other transfers wait for.
struct StallTimeout {
    left: Duration,
    received: usize,
}

impl Default for StallTimeout {
    fn default() -> Self {
        Self { left: STALLED, received: 0 }
    }
}

impl StallTimeout {
    /// Records that `bytes` arrived after a wait of `waited`. The receiver's own processing time does not count.
    fn record(&mut self, bytes: usize, waited: Duration) {
        self.received += bytes;
        self.left = self.left.saturating_sub(waited);
        if self.received >= PIECE {
            *self = Self::default();
        }
    }
}

impl SnapshotTraffic {
    /// Receives the data of the snapshot that `message` announced. Returns the snapshot once it is complete and
    /// durable.
    ///
    /// # Errors
    /// The status for the sender: the store has no capacity now, the stream failed or stalled, or the data is invalid.
    pub async fn receive(
        &self,
        message: RaftMessage,
        chunks: &mut Incoming<SnapshotChunk>,
    ) -> Result<ReceivedSnapshot, Status> {
        self.receive_checked(message, chunks, || Ok(())).await
    }

    /// Like [`receive`](Self::receive), and calls `check_space` after the wait for a slot.
    pub(crate) async fn receive_checked(
        &self,
        message: RaftMessage,
        chunks: &mut Incoming<SnapshotChunk>,
        check_space: impl Fn() -> Result<(), Status>,
    ) -> Result<ReceivedSnapshot, Status> {
        let started = Instant::now();
        let (region, from) = (message.region_id, message.from_peer.unwrap_or_default().store_id);
        let received = self.try_receive(message, chunks, check_space).await;
        self.shared.receiving.record(started, received.is_ok());
        match &received {
            Ok((_, bytes)) => {
                info!(self.shared.log, "received a snapshot"; "region" => region, "from_store" => from,
                    "bytes" => bytes, "seconds" => format!("{:.2}", started.elapsed().as_secs_f64()));
            }
            Err(status) => {
                warn!(self.shared.log, "failed to receive a snapshot"; "region" => region, "from_store" => from,
                    "reason" => status.message());
            }
        }
        received.map(|(snapshot, _)| snapshot)
    }

    /// Flow control pauses the sender meanwhile. A rejection would discard the data that it has already sent.
    async fn wait_for_slot(&self) -> Option<OwnedSemaphorePermit> {
        let _waiting = self.shared.waiting.try_acquire().ok()?;
        tokio::time::timeout(TURN, self.shared.receiving.slots.clone().acquire_owned()).await.ok()?.ok()
    }

    async fn try_receive(
        &self,
        message: RaftMessage,
        chunks: &mut Incoming<SnapshotChunk>,
        check_space: impl Fn() -> Result<(), Status>,
    ) -> Result<(ReceivedSnapshot, u64), Status> {
        let slot = self.wait_for_slot().await;
        let slot = slot.ok_or_else(|| Status::resource_exhausted("too many snapshots are being received"))?;
        check_space()?;
        let peer_id = message.to_peer.unwrap_or_default().id;
        let metadata = message.message.as_ref().and_then(|inner| inner.snapshot.as_ref()?.metadata.as_ref());
        let index = metadata.map_or(0, |metadata| metadata.index);
        let sink = self.shared.store.receive(message);
        let sink = sink.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD);
        // The thread may keep writing after the stream has failed and this future is gone, so it holds the slot until
        // it ends.
        let work = move || {
            let written = write(sink, receiver);
            drop(slot);
            written
        };
        let writer = run_aside("snapshot-receive", work).map_err(Status::resource_exhausted)?;
        let (mut bytes, mut timeout) = (0, StallTimeout::default());
        let stream_error = loop {
            let wait_started = Instant::now();
            let (chunk, reservation) = match tokio::time::timeout(timeout.left, chunks.next()).await {
                Ok(Ok(Some(chunk))) => chunk,
                Ok(Ok(None)) => {
                    // If the writer has exited, its result has the reason.
                    let _ = sender.send(WriterMessage::End).await;
                    break None;
                }
                Ok(Err(status)) => break Some(status),
                Err(_) => {
                    let seconds = STALLED.as_secs();
                    break Some(Status::deadline_exceeded(format!(
                        "the transfer stalled: fewer than {PIECE} bytes arrived in {seconds} s"
                    )));
                }
            };
            bytes += chunk.data.len() as u64;
            self.progress().record(peer_id, bytes);
            timeout.record(chunk.data.len(), wait_started.elapsed());
            self.shared.receiving.pass(chunk.data.len()).await;
            if sender.send(WriterMessage::Data(chunk.data, reservation)).await.is_err() {
                break None;
            }
        };
        drop(sender);
        let written = writer.await.map_err(Status::internal)?;
        match (stream_error, written) {
            (Some(status), _) => Err(status),
            (None, Err(error)) => Err(Status::data_loss(error.to_string())),
            (None, Ok(snapshot)) => {
                self.progress().complete(peer_id, index);
                Ok((snapshot, bytes))
            }
        }
    }
}

fn write(mut sink: SnapshotSink, mut receiver: Receiver<WriterMessage>) -> raftstore::Result<ReceivedSnapshot> {
    loop {
        match receiver.blocking_recv() {
            Some(WriterMessage::Data(data, _reservation)) => {
                sink.write(&data)?;
                thread::yield_now();
            }
            Some(WriterMessage::End) => return sink.finish(),
            None => return Err(raftstore::Error::Snapshot("the stream was interrupted".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_crawls_is_given_up_and_a_slow_one_is_not() {
        let mut timeout = StallTimeout::default();
        for _ in 0..100 {
            timeout.record(PIECE / 4, STALLED / 5);
        }
        assert!(timeout.left > Duration::ZERO);
        for _ in 0..6 {
            timeout.record(1, STALLED / 6);
        }
        assert!(timeout.left < STALLED / 5);
    }
}
