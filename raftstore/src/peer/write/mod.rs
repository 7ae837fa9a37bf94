//! Validates client writes, batches them and proposes them.
//!
//! Writes that wait at the same time share one log entry. They wait while too many of the region's appends are being
//! persisted, so a slower disk leads to larger entries.
//!
//! All writes of an entry were checked against the same region version. The entry records that version, and the apply
//! worker checks it again. So either all of them take effect or none does, on every replica.

pub(super) mod proposals;

use proto::extpb::WriteId;
use storage::{Engine, Modify};

use super::{Effects, Peer};
use crate::{
    command::{Write, WriteCallback, WriteCommand},
    entry::{self, ProposedWrite, WriteIds},
    epoch::EpochRule,
    error::Result,
    ext::{self, hooks},
    message::{Proposal, QueuedWrite, Waiting},
    refusal::Refusal,
};

/// The limit on a region's pending proposals. Beyond it, new writes wait.
const MAX_PROPOSALS: usize = 1024;

/// Writes that share an entry.
#[derive(Default)]
struct Batch {
    changes: Vec<Modify>,
    bytes: usize,
    ids: WriteIds,
    callbacks: Vec<WriteCallback>,
}

impl Batch {
    fn push(&mut self, changes: Vec<Modify>, bytes: usize, id: Option<WriteId>, callback: WriteCallback) {
        self.bytes += bytes + id.map_or(0, |id| size_of_val(&id));
        self.ids.push(id, changes.len());
        match self.changes.is_empty() {
            true => self.changes = changes,
            false => self.changes.extend(changes),
        }
        self.callbacks.push(callback);
    }
}

impl<E: Engine> Peer<E> {
    /// Checks a write, and queues it until the end of the round.
    pub(crate) fn on_write(&mut self, write: QueuedWrite, effects: &mut Effects<E>) {
        hooks::before_write(self, effects);
        if !self.is_serving() {
            return (write.command.callback)(Err(Refusal::RegionNotFound { region_id: self.region.id }));
        }
        let checked = self.check_write(&write.command, write.bytes);
        if let Err(refusal) = checked.and_then(|()| ext::memory::reserve_write(self, write.bytes)) {
            self.context.metrics.commands_refused.inc();
            return (write.command.callback)(Err(refusal));
        }
        self.proposals.write_bytes += write.bytes;
        self.proposals.writes.push(write);
    }

    fn check_write(&self, command: &WriteCommand, bytes: usize) -> Result<(), Refusal> {
        self.check_write_header(&command.header)?;
        command.write.check_keys(&self.region)?;
        let config = &self.context.config;
        if bytes as u64 > config.max_entry_bytes {
            let (size, limit) = (bytes as u64, config.max_entry_bytes);
            return Err(Refusal::EntryTooLarge { region_id: self.region.id, size, limit });
        }
        if self.proposals.write_bytes as u64 > config.max_uncommitted_bytes {
            return Err(Refusal::ServerIsBusy {
                reason: format!("too many pending writes in region {}", self.region.id),
            });
        }
        Ok(())
    }

    /// Proposes the queued writes, unless the disk, an epoch change or a leader transfer makes them wait.
    pub(crate) fn propose_waiting_writes(&mut self) {
        let must_wait = self.appends_in_flight() >= self.context.config.max_readies_in_flight
            || self.proposals.changes.overtaking(EpochRule::DATA).is_some()
            || self.is_transferring();
        if self.proposals.writes.is_empty() || must_wait || self.proposals.proposed.len() >= MAX_PROPOSALS {
            return;
        }
        self.proposals.write_bytes = 0;
        let (started, last) = (self.context.leases.now(), self.node.raft.last_index());
        let mut batch = Batch::default();
        for QueuedWrite { command, bytes, id, expiry } in std::mem::take(&mut self.proposals.writes) {
            let WriteCommand { header, write, callback } = command;
            // The role or the epoch may have changed while the write was queued.
            if let Err(refusal) = self.check_write_header(&header) {
                callback(Err(refusal));
                continue;
            }
            // The result of the last two kinds depends on the preceding writes, so each gets an entry of its own.
            match (write, expiry) {
                (Write::Changes(changes), None) => {
                    if batch.bytes + bytes > self.context.config.max_joined_bytes {
                        self.propose_batch(std::mem::take(&mut batch));
                    }
                    batch.push(changes, bytes, id, callback);
                }
                (write @ Write::CompareAndSwap(_), _) => {
                    self.propose_batch(std::mem::take(&mut batch));
                    let mut ids = WriteIds::default();
                    ids.push(id, 1);
                    self.propose(ProposedWrite { write, ids }, vec![callback]);
                }
                (Write::Changes(deletes), Some(condition)) => {
                    self.propose_batch(std::mem::take(&mut batch));
                    match ext::expiry::keep_unchanged(self, deletes, condition) {
                        Ok(deletes) if deletes.is_empty() => callback(Ok(None)),
                        Ok(deletes) => self.propose(Write::Changes(deletes).into(), vec![callback]),
                        Err(refusal) => callback(Err(refusal)),
                    }
                }
            }
        }
        self.propose_batch(batch);
        if self.node.raft.last_index() > last {
            ext::write_stages::record_proposed(self, last);
            ext::lease::track_write(self, started);
        }
    }

    fn propose_batch(&mut self, Batch { changes, ids, callbacks, .. }: Batch) {
        if callbacks.is_empty() {
            return;
        }
        let last = self.node.raft.last_index();
        let replaced_locks = ext::memory_locks::replaced_by(self, &changes);
        self.propose(ProposedWrite { write: Write::Changes(changes), ids }, callbacks);
        if self.node.raft.last_index() > last {
            ext::memory_locks::forget(self, &replaced_locks);
        }
    }

    /// Appends one entry to the leader's log. Every write is proposed here.
    pub(crate) fn propose(&mut self, write: ProposedWrite, callbacks: Vec<WriteCallback>) {
        // lab:begin 2B peer::propose  hint="the write is one proposed entry, and a Proposal with its index and term holds the callbacks; if Raft rejects it, every callback gets the error at once"
        let count = callbacks.len() as u64;
        match self.node.propose(Default::default(), entry::encode_proposed_write(&self.region, write)) {
            Ok((index, term)) => {
                self.context.metrics.writes_proposed.add(count);
                self.context.metrics.entries_proposed.inc();
                self.proposals.proposed.push_back(Proposal { index, term, waiting: Waiting::Writes(callbacks) });
            }
            Err(error) => {
                self.context.metrics.commands_refused.add(count);
                Waiting::Writes(callbacks).refuse(self.proposal_error(&error));
            }
        }
        // lab:end
    }

    pub(crate) fn proposal_error(&self, error: &raft_core::Error) -> Refusal {
        match error {
            raft_core::Error::NotLeader { .. } => self.not_leader(),
            // All official clients retry after NotLeader, but some give up after ServerIsBusy.
            raft_core::Error::TransferInProgress { to } => {
                let next = self.region.peers.iter().find(|peer| peer.id == *to);
                Refusal::NotLeader { region_id: self.region.id, leader: next.copied().map(Box::new) }
            }
            raft_core::Error::ConfChangeInvalid { .. } => self.admin_refused(error.to_string()),
            _ => Refusal::ServerIsBusy { reason: format!("region {}: {error}", self.region.id) },
        }
    }
}
