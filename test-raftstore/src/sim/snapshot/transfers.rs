//! Snapshots on their way: a message, and the bytes of its files, piece by piece.
//!
//! A transfer takes its time and many steps, and whatever else happens comes in between: other transfers, also of the
//! same snapshot to the same store; collections; crashes. It may break off at any piece. Then its sender hears of it
//! and may begin another one, while the thread that writes at the receiver has not noticed yet. Whatever happens, the
//! sender hears how it went.

use std::collections::BTreeMap;

use proto::raft_serverpb::RaftMessage;
use raftstore::snapshot::{Garbage, ReceivedSnapshot, SnapshotId, SnapshotSink, SnapshotSource, decode_data};

use super::faults::TransferFault;
use crate::network::Fate;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::{Event, Queued};
use crate::sim::finish::RunPhase;
use crate::sim::hooks;
use crate::trace::Field;

/// Bytes of a piece of a snapshot.
const CHUNK_BYTES: usize = 256;

/// Everything under way.
#[derive(Default)]
pub struct Transfers {
    last: u64,
    running: BTreeMap<u64, Transfer>,
    /// What stores are about to remove.
    garbage: BTreeMap<u64, Garbage>,
}

/// A snapshot on its way.
struct Transfer {
    from: u64,
    /// The sender's life.
    incarnation: u64,
    to: u64,
    message: RaftMessage,
    source: Option<SnapshotSource>,
    /// What writes at the receiver, once the stream has begun, and the receiver's life by then.
    sink: Option<(SnapshotSink, u64)>,
    fault: TransferFault,
    /// Pieces that have arrived.
    chunks: usize,
    /// Bytes that have not.
    missing: u64,
}

impl Transfers {
    /// Where a snapshot comes from, where it goes, and its region.
    pub(crate) fn route(&self, transfer: u64) -> Option<(u64, u64, u64)> {
        self.running.get(&transfer).map(|found| (found.from, found.to, found.message.region_id))
    }
}

impl Simulation {
    /// A store hands a snapshot to the network.
    pub(crate) fn send_snapshot(
        &mut self,
        from: u64,
        message: RaftMessage,
        fate: Fate,
        mut fields: Vec<(&'static str, Field)>,
    ) -> Result<(), Broken> {
        self.snapshots.sent += 1;
        let incarnation = self.stores.get(&from).map_or(0, |store| store.incarnation);
        match fate {
            Fate::Dropped(reason) => {
                fields.push(("lost", reason.name().into()));
                self.trace.record(self.current, "send", from, message.region_id, fields);
                self.report_transfer(from, incarnation, &message, false);
            }
            Fate::Arrives(arrivals) => {
                let cause = self.trace.record(self.current, "send", from, message.region_id, fields);
                // A duplicate is a transfer of its own: a sender that did not hear of the first one's end has tried
                // again.
                let transfers = arrivals.len() + usize::from(self.draw_duplicate());
                for _ in 0..transfers {
                    let transfer = self.begin_transfer(from, incarnation, message.clone());
                    let at = self.clock.now() + self.rng.within(500..=50_000);
                    self.queue.push(at, Queued { cause, event: Event::Transfer { transfer } });
                }
            }
        }
        Ok(())
    }

    fn begin_transfer(&mut self, from: u64, incarnation: u64, message: RaftMessage) -> u64 {
        let fault = self.draw_transfer_fault();
        let id = snapshot_id(&message);
        if matches!(fault, TransferFault::FilesCorrupted | TransferFault::FilesDeleted) {
            self.corrupt_files(from, fault, &format!("gen_{id}_"));
        }
        let running = self.stores.get(&from).and_then(|store| store.running.as_ref());
        let source = running.and_then(|running| running.snapshots.source(id).ok());
        let to = message.to_peer.map_or(0, |peer| peer.store_id);
        let snapshot = message.message.as_ref().and_then(|inner| inner.snapshot.as_ref());
        let files = snapshot.and_then(|snapshot| decode_data(snapshot).ok()).map(|(_, meta)| meta.cf_files);
        let missing = files.unwrap_or_default().iter().map(|file| file.size).sum();
        let transfer = Transfer { from, incarnation, to, message, source, sink: None, fault, chunks: 0, missing };
        self.transfers.last += 1;
        self.transfers.running.insert(self.transfers.last, transfer);
        self.transfers.last
    }

    fn report_transfer(&mut self, store: u64, incarnation: u64, message: &RaftMessage, ok: bool) {
        self.snapshots.failed += u64::from(!ok);
        let (region, to_peer) = (message.region_id, message.to_peer.map_or(0, |peer| peer.id));
        let delay = self.rng.within(100..=20_000);
        self.push_in(delay, Event::SnapshotStatus { store, incarnation, region, to_peer, ok });
    }

    pub(crate) fn on_snapshot_status(
        &mut self,
        store: u64,
        incarnation: u64,
        region: u64,
        to_peer: u64,
        ok: bool,
    ) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.parts.router.snapshot_status(region, to_peer, ok);
        self.note("snapshot_status", store, region, vec![("peer", to_peer.into()), ("ok", u64::from(ok).into())]);
        self.after_step(store, &[])
    }

    /// The next piece of a snapshot reaches its receiver, or its end does.
    pub(crate) fn on_transfer(&mut self, number: u64) -> Result<(), Broken> {
        let Some(mut transfer) = self.transfers.running.remove(&number) else { return Ok(()) };
        if transfer.source.is_none()
            && let Some((sink, _)) = transfer.sink
        {
            // The thread at the receiver does the last of what it was given, and finds out that nobody waits for it.
            drop(sink.finish());
            return Ok(());
        }
        let missing = transfer.missing;
        let moved = self.send_chunk(&mut transfer);
        let (from, to, region) = (transfer.from, transfer.to, transfer.message.region_id);
        if matches!(moved, Ok(None)) {
            let next = hooks::transmit_chunk(self, to, missing - transfer.missing);
            let next = next.unwrap_or_else(|| self.rng.within(50..=30_000));
            self.transfers.running.insert(number, transfer);
            self.push_in(next, Event::Transfer { transfer: number });
            return Ok(());
        }
        let why = moved.as_ref().err().cloned().unwrap_or_default();
        self.note("snapshot", to, region, vec![("from", from.into()), ("failed", why.into())]);
        let incarnation = self.stores.get(&to).map_or(0, |store| store.incarnation);
        let collected = self.rng.within(1..=100_000);
        self.push_in(collected, Event::Collect { store: to, incarnation });
        if self.running(from, transfer.incarnation).is_some() {
            self.report_transfer(from, transfer.incarnation, &transfer.message, moved.is_ok());
        }
        match moved {
            Ok(Some(received)) => self.arrive(&transfer, received),
            _ => {
                self.end_late(number, transfer);
                Ok(())
            }
        }
    }

    /// Moves a piece. Returns the snapshot when all of it has arrived.
    fn send_chunk(&mut self, transfer: &mut Transfer) -> Result<Option<Box<ReceivedSnapshot>>, String> {
        let text = |error: raftstore::Error| error.to_string();
        let (from, to, fault) = (transfer.from, transfer.to, transfer.fault);
        let source = transfer.source.as_mut().ok_or("the sender has no snapshot files")?;
        if self.running(from, transfer.incarnation).is_none() {
            return Err("the sender crashed".to_owned());
        }
        if self.network.is_cut(from, to) {
            return Err("cut".to_owned());
        }
        let receiver = self.stores.get(&to).ok_or("there is no such store")?;
        let running = receiver.running.as_ref().ok_or("down")?;
        if transfer.sink.is_none() {
            let sink = running.snapshots.receive(transfer.message.clone()).map_err(text)?;
            transfer.sink = Some((sink, receiver.incarnation));
        }
        let sink = transfer.sink.as_mut().filter(|(_, incarnation)| *incarnation == receiver.incarnation);
        let (sink, _) = sink.ok_or("the receiver restarted")?;
        if fault == TransferFault::BreaksAt(transfer.chunks) {
            return Err("the connection broke".to_owned());
        }
        let ends = fault == TransferFault::EndsAt(transfer.chunks);
        let bytes = hooks::chunk_bytes(receiver).max(CHUNK_BYTES);
        if let Some(chunk) = if ends { None } else { source.next_chunk(bytes).map_err(text)? } {
            let mut chunk = chunk.to_vec();
            chunk[0] ^= u8::from(fault == TransferFault::ChangesAt(transfer.chunks));
            transfer.chunks += 1;
            transfer.missing = transfer.missing.saturating_sub(chunk.len() as u64);
            return sink.write(&chunk).map(|()| None).map_err(text);
        }
        let Some((sink, _)) = transfer.sink.take() else { return Ok(None) };
        receiver.snapshot_dir.fail_next(u64::from(fault == TransferFault::NoFile));
        let received = sink.finish().map(|received| Some(Box::new(received))).map_err(text);
        receiver.snapshot_dir.fail_next(0);
        received
    }

    /// A snapshot is there, whole.
    fn arrive(&mut self, transfer: &Transfer, received: Box<ReceivedSnapshot>) -> Result<(), Broken> {
        let Transfer { to, fault, chunks, missing, .. } = *transfer;
        let region = received.message.region_id;
        if missing > 0 || fault.corrupts(chunks) {
            let details = format!(
                "store {to} accepted a bad snapshot of region {region}: {}; bytes missing: {missing}",
                fault.describe()
            );
            return Err(Broken::safety("SNAP-WHOLE", details));
        }
        self.snapshots.arrived += 1;
        if self.phase == RunPhase::Faults && self.crash_rng.chance(self.targeted_crash_permille) {
            let incarnation = self.stores.get(&to).map_or(0, |store| store.incarnation);
            let soon = self.crash_rng.within(1..=40_000);
            self.push_in(soon, Event::Die { store: to, incarnation });
        }
        if let Some(running) = self.stores.get(&to).and_then(|store| store.running.as_ref()) {
            running.parts.router.snapshot(*received);
        }
        self.after_step(to, &[])
    }

    /// The thread that writes at the receiver may not know yet that nobody waits for it.
    fn end_late(&mut self, number: u64, transfer: Transfer) {
        if transfer.sink.is_some() && transfer.source.is_some() && self.rng.chance(700) {
            self.snapshots.late += 1;
            self.transfers.running.insert(number, Transfer { source: None, ..transfer });
            let late = self.rng.within(50..=300_000);
            self.push_in(late, Event::Transfer { transfer: number });
        }
    }

    /// A store looks what it does not need any more of snapshots, and a while later it removes that.
    pub(crate) fn on_collect(&mut self, store: u64, incarnation: u64) -> Result<(), Broken> {
        if let Some(garbage) = self.transfers.garbage.remove(&store) {
            // What cannot be removed now is garbage again.
            let _ = garbage.remove();
            return Ok(());
        }
        let patience = self.config.snapshot_gc_patience;
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        let garbage = running.snapshots.garbage(patience);
        self.transfers.garbage.insert(store, garbage);
        let later = self.rng.within(1..=100_000);
        self.push_in(later, Event::Collect { store, incarnation });
        Ok(())
    }
}

fn snapshot_id(message: &RaftMessage) -> SnapshotId {
    let snapshot = message.message.as_ref().and_then(|inner| inner.snapshot.as_ref());
    snapshot
        .map_or(SnapshotId { region_id: 0, term: 0, index: 0 }, |snapshot| SnapshotId::of(message.region_id, snapshot))
}
