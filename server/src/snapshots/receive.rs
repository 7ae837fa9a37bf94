//! From a stream to tables, verified.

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

/// What the writing thread is told.
enum Piece {
    /// With the memory that it takes.
    Data(Bytes, Option<Taken>),
    /// That was all. A channel that closes without it belongs to a stream that broke.
    End,
}

/// How long the sender may take for what is missing of a piece. A stream on which hardly anything comes has a place that others wait for.
struct Patience {
    left: Duration,
    of_piece: usize,
}

impl Default for Patience {
    fn default() -> Self {
        Self { left: STALLED, of_piece: 0 }
    }
}

impl Patience {
    /// So many bytes have come, after the store has waited for them. What it takes for itself does not count.
    fn came(&mut self, bytes: usize, waited: Duration) {
        self.of_piece += bytes;
        self.left = self.left.saturating_sub(waited);
        if self.of_piece >= PIECE {
            *self = Self::default();
        }
    }
}

impl SnapshotTraffic {
    /// Receives the rest of a snapshot whose message has come. Returns it when all of it is here, and durable.
    ///
    /// # Errors
    /// What the sender is told: there is no room now, or what has come is not the snapshot.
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
        let began = Instant::now();
        let (region, from) = (message.region_id, message.from_peer.unwrap_or_default().store_id);
        let received = self.try_receive(message, chunks, check_space).await;
        self.shared.receiving.record(began, received.is_ok());
        match &received {
            Ok((_, bytes)) => {
                info!(self.shared.log, "received a snapshot"; "region" => region, "from_store" => from, "bytes" => bytes,
                    "seconds" => format!("{:.2}", began.elapsed().as_secs_f64()));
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
        let sink = self.shared.store.receive(message);
        let sink = sink.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (pieces, waiting) = mpsc::channel(PIECES_AHEAD);
        // The thread may write on for a while when the stream has broken and nobody waits for it any more. Until it ends, it has its place.
        let work = move || {
            let written = write(sink, waiting);
            drop(slot);
            written
        };
        let writer = run_aside("snapshot-receive", work).map_err(Status::resource_exhausted)?;
        let (mut bytes, mut patience) = (0, Patience::default());
        let broke = loop {
            let asked = Instant::now();
            let (chunk, taken) = match tokio::time::timeout(patience.left, chunks.next()).await {
                Ok(Ok(Some(chunk))) => chunk,
                Ok(Ok(None)) => {
                    // If the writer is gone, its result says why.
                    let _ = pieces.send(Piece::End).await;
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
            patience.came(chunk.data.len(), asked.elapsed());
            self.shared.receiving.pass(chunk.data.len()).await;
            if pieces.send(Piece::Data(chunk.data, taken)).await.is_err() {
                break None;
            }
        };
        drop(pieces);
        let written = writer.await.map_err(Status::internal)?;
        match (broke, written) {
            (Some(status), _) => Err(status),
            (None, Err(error)) => Err(Status::data_loss(error.to_string())),
            (None, Ok(snapshot)) => {
                self.progress().complete(peer_id);
                Ok((snapshot, bytes))
            }
        }
    }
}

fn write(mut sink: SnapshotSink, mut pieces: Receiver<Piece>) -> raftstore::Result<ReceivedSnapshot> {
    loop {
        match pieces.blocking_recv() {
            Some(Piece::Data(data, _taken)) => {
                sink.write(&data)?;
                thread::yield_now();
            }
            Some(Piece::End) => return sink.finish(),
            None => return Err(raftstore::Error::Snapshot("the stream was interrupted".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_crawls_is_given_up_and_a_slow_one_is_not() {
        let mut patience = Patience::default();
        for _ in 0..100 {
            patience.came(PIECE / 4, STALLED / 5);
        }
        assert!(patience.left > Duration::ZERO);
        for _ in 0..6 {
            patience.came(1, STALLED / 6);
        }
        assert!(patience.left < STALLED / 5);
    }
}
