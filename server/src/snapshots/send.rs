//! Sends a snapshot: a dedicated thread reads its files, and the chunks go out on a gRPC stream.

use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use proto::raft_serverpb::{RaftMessage, SnapshotChunk};
use raftstore::snapshot::{SnapshotId, decode_data};
use slog::{info, warn};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::{AcquireError, Notify, Semaphore};
use tonic::Code;

use super::aside::run_aside;
use super::{PIECE, PIECES_AHEAD, REJECTION_BACKOFF, SEND_STALLED, SnapshotTraffic, TURN};
use crate::transport::{Dialer, connect};

impl SnapshotTraffic {
    /// Sends a snapshot from this store, `dialer`, to the store at `address`. Returns whether all of it arrived.
    pub async fn send(&self, dialer: impl Into<Dialer>, address: &str, message: RaftMessage) -> bool {
        let region = message.region_id;
        let started = Instant::now();
        let sent = self.try_send(dialer.into(), address, message).await;
        self.shared.sending.record(started, sent.is_ok());
        match &sent {
            Ok(bytes) => {
                info!(self.shared.log, "sent a snapshot"; "region" => region, "to" => address, "bytes" => bytes,
                    "seconds" => format!("{:.2}", started.elapsed().as_secs_f64()));
            }
            Err(reason) => {
                warn!(self.shared.log, "failed to send a snapshot"; "region" => region, "to" => address,
                    "reason" => reason);
            }
        }
        sent.is_ok()
    }

    async fn try_send(&self, dialer: Dialer, address: &str, message: RaftMessage) -> Result<u64, String> {
        let snapshot = message.message.as_ref().and_then(|inner| inner.snapshot.as_ref());
        let snapshot = snapshot.ok_or("the message holds no snapshot")?;
        let (_, meta) = decode_data(snapshot).map_err(|error| error.to_string())?;
        let size: u64 = meta.cf_files.iter().map(|file| file.size).sum();
        let id = SnapshotId::of(message.region_id, snapshot);
        // From here on, the files are kept until they have been read.
        let mut source = self.shared.store.source(id).map_err(|error| error.to_string())?;
        let share = self.share_of(address);
        let slot =
            async { Ok::<_, AcquireError>([share.acquire().await?, self.shared.sending.slots.acquire().await?]) };
        let slot = tokio::time::timeout(TURN, slot).await;
        let slot = slot.map_err(|_| "too many snapshots are being sent")?.map_err(|error| error.to_string())?;
        let client = connect(dialer, address).await?;
        let (chunk_sender, chunk_receiver) = mpsc::channel(PIECES_AHEAD);
        let reader = run_aside("snapshot-send", move || {
            while let Some(chunk) = source.next_chunk(PIECE)? {
                if !push(&chunk_sender, chunk) {
                    break;
                }
                thread::yield_now();
            }
            Ok::<_, raftstore::Error>(source)
        })?;
        let mut client = client.max_encoding_message_size(self.shared.max_message_size);
        let advanced = Arc::new(Notify::new());
        let notifier = advanced.clone();
        let chunks = self.chunks(message, chunk_receiver).inspect(move |_| notifier.notify_one());
        let response = while_advancing(&advanced, client.snapshot(chunks)).await;
        // A failure to read the files is reported first, because it is the cause of the receiver's error.
        drop(client);
        let source = reader.await?.map_err(|error| error.to_string())?;
        let rejection_codes = [Code::ResourceExhausted, Code::FailedPrecondition, Code::PermissionDenied];
        if matches!(&response, Ok(Err(status)) if rejection_codes.contains(&status.code())) {
            source.put_back();
            drop(slot);
            tokio::time::sleep(REJECTION_BACKOFF).await;
        } else {
            // Dropping the source deletes its files, which may block.
            let _ = tokio::task::spawn_blocking(move || drop(source)).await;
        }
        response?.map_err(|status| format!("{}: {}", status.code(), status.message()))?;
        Ok(size)
    }

    /// The slots that one destination may use, so that a slow one does not delay the repair of another.
    fn share_of(&self, address: &str) -> Arc<Semaphore> {
        let mut shares = self.shared.shares.lock().unwrap_or_else(PoisonError::into_inner);
        shares.retain(|_, share| Arc::strong_count(share) > 1);
        shares.entry(address.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(self.shared.share))).clone()
    }

    fn chunks(&self, message: RaftMessage, receiver: Receiver<Bytes>) -> impl Stream<Item = SnapshotChunk> + use<> {
        let shared = self.shared.clone();
        let data = stream::unfold((receiver, shared), |(mut receiver, shared)| async move {
            let data = receiver.recv().await?;
            shared.sending.pass(data.len()).await;
            Some((SnapshotChunk { message: None, data }, (receiver, shared)))
        });
        stream::iter([SnapshotChunk { message: Some(message), data: Bytes::new() }]).chain(data)
    }
}

/// Waits for a transfer, however long it takes, unless it stalls.
async fn while_advancing<T>(advanced: &Notify, transfer: impl Future<Output = T>) -> Result<T, String> {
    let stall = async { while tokio::time::timeout(SEND_STALLED, advanced.notified()).await.is_ok() {} };
    tokio::select! {
        result = transfer => Ok(result),
        () = stall => Err(format!("the transfer made no progress for {} s", SEND_STALLED.as_secs())),
    }
}

/// Queues a chunk for the stream. Returns false if the stream was dropped.
fn push(sender: &Sender<Bytes>, chunk: Bytes) -> bool {
    sender.blocking_send(chunk).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_finishes_and_a_stalled_one_is_aborted() {
        for (pause, finishes) in [(SEND_STALLED / 2, true), (SEND_STALLED * 2, false)] {
            let advanced = Notify::new();
            let transfer = async {
                for _ in 0..100 {
                    tokio::time::sleep(pause).await;
                    advanced.notify_one();
                }
            };
            assert_eq!(while_advancing(&advanced, transfer).await.is_ok(), finishes);
        }
    }
}
