//! The outgoing streams of a process, one to each other member.
//!
//! Invariants: a packet is sent at most once. Sending never blocks, and a queue is bounded: a packet that finds it
//! full, or its receiver down, is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use super::wire::{Frame, Packet, Payload};
use super::{grpc, inbox};
use crate::directory::Manifest;
use crate::member::Member;

const QUEUE_PACKETS: usize = 4096;
const QUEUE_BYTES: usize = 64 << 20;
const FRAME_PACKETS: usize = 256;
const RECONNECT_DELAY: Duration = Duration::from_millis(25);

/// A packet, with its share of [`QUEUE_BYTES`].
type Queued = (Payload, OwnedSemaphorePermit);

/// Learns what is certain about lost packets.
pub trait Observer: Send + Sync {
    /// The packet was dropped before it left this process.
    fn unsent(&self, _payload: Payload) {}
    /// The stream has ended, which on loopback means that the receiver has exited. No earlier packet will reach it.
    fn exited(&self, _receiver: Member) {}
}

impl Observer for () {}

pub struct Links {
    queues: BTreeMap<Member, (mpsc::Sender<Queued>, Arc<Semaphore>)>,
    observer: Arc<dyn Observer>,
}

impl Links {
    pub fn start(manifest: &Manifest, from: Member, observer: Arc<dyn Observer>) -> Self {
        let mut queues = BTreeMap::new();
        for to in Member::all() {
            let (sender, queue) = mpsc::channel(QUEUE_PACKETS);
            let link = Link { cluster: manifest.id, from, to, queue, batch: Vec::new(), observer: observer.clone() };
            tokio::spawn(link.run(grpc::channel(manifest.address(to))));
            queues.insert(to, (sender, Arc::new(Semaphore::new(QUEUE_BYTES))));
        }
        Self { queues, observer }
    }

    pub fn send(&self, to: Member, payload: Payload) {
        // The cap lets a snapshot of any size into the queue, and leaves room for heartbeats beside it.
        let share = payload.encoded_len().min(QUEUE_BYTES * 3 / 4) as u32;
        if let Some((queue, bytes)) = self.queues.get(&to)
            && let Ok(permit) = bytes.clone().try_acquire_many_owned(share)
            && let Ok(slot) = queue.try_reserve()
        {
            slot.send((payload, permit));
        } else {
            self.observer.unsent(payload);
        }
    }
}

struct Link {
    cluster: u64,
    from: Member,
    to: Member,
    queue: mpsc::Receiver<Queued>,
    /// Taken from the queue, and not yet sent.
    batch: Vec<Queued>,
    observer: Arc<dyn Observer>,
}

impl Link {
    async fn run(mut self, channel: Channel) {
        while self.queue.recv_many(&mut self.batch, FRAME_PACKETS).await > 0 {
            if let Ok((frames, mut end)) = grpc::open::<Frame, ()>(channel.clone(), inbox::DELIVER).await {
                tokio::select! {
                    biased;
                    _ = end.message() => {}
                    () = self.forward(frames) => {}
                }
                self.observer.exited(self.to);
            }
            for (payload, _) in self.batch.drain(..).chain(std::iter::from_fn(|| self.queue.try_recv().ok())) {
                self.observer.unsent(payload);
            }
            let reconnect = Instant::now() + RECONNECT_DELAY;
            while let Ok(Some((payload, _))) = timeout_at(reconnect, self.queue.recv()).await {
                self.observer.unsent(payload);
            }
        }
    }

    async fn forward(&mut self, frames: mpsc::Sender<Frame>) {
        while let Ok(slot) = frames.reserve().await {
            let packets = self.batch.drain(..).map(|(payload, _)| Packet { payload: Some(payload) }).collect();
            slot.send(Frame { cluster: self.cluster, from: self.from.0, packets });
            if self.queue.recv_many(&mut self.batch, FRAME_PACKETS).await == 0 {
                return;
            }
        }
    }
}
