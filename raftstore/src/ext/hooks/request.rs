//! Hooks on the way of a read or a write, from the router to its proposal or response.

use bytes::Bytes;
use proto::{extpb::WriteId, metapb::Region};
use storage::{Engine, Modify, space};

use crate::{
    batch::{Mail, Router},
    command::{RequestHeader, Write, WriteCallback, WriteCommand},
    error::Result,
    ext::{expiry::Condition, flashback, sessions::WriteIds},
    message::{PeerMessage, QueuedWrite},
    peer::{Effects, Peer},
    refusal::Refusal,
};

/// Checks a write before it enters the mailbox.
pub(crate) fn check_write<E: Engine>(router: &Router<E>, command: &WriteCommand) -> Result<(), Refusal> {
    let adds_data = || command.write.adds_data(&space::classified(&Default::default(), false));
    router.check_space(&command.header, adds_data).map_err(|error| Refusal::ServerIsBusy { reason: error.to_string() })
}

/// The last check of a write, before the leader queues it.
pub(crate) fn check_write_size<E: Engine>(peer: &mut Peer<E>, bytes: usize) -> Result<(), Refusal> {
    peer.reserve_write(bytes)
}

/// Checks that the leader serves reads and writes at all.
pub(crate) fn check_request<E: Engine>(peer: &Peer<E>) -> Result<(), Refusal> {
    if peer.is_frozen() {
        // This error makes every client look the key up again.
        return Err(Refusal::RegionNotFound { region_id: peer.region.id });
    }
    Ok(())
}

/// Checks a request against its region. For a read that is the region in its snapshot: the peer's may lag behind a
/// command whose client already has the response.
pub(crate) fn check_access(region: &Region, header: &RequestHeader) -> Result<(), Refusal> {
    flashback::check(region, header.flashback)
}

/// A quorum has confirmed a ReadIndex round that `started` at this time, and its index is applied.
pub(crate) fn on_read_confirmed<E: Engine>(peer: &mut Peer<E>, started: u64) {
    peer.extend_lease(started);
}

/// The form in which a write enters the mailbox.
pub(crate) fn mail_of<S>(command: WriteCommand, id: Option<WriteId>) -> Mail<PeerMessage<S>> {
    match (Condition::of(&command.write), id) {
        (None, None) => Mail::Message(PeerMessage::Write(command)),
        _ => Mail::ConditionalWrite(Box::new(QueuedWrite { id, ..command.into() })),
    }
}

/// An extension's write has arrived. It counts as a client's.
pub(crate) fn on_write<E: Engine>(peer: &mut Peer<E>, write: QueuedWrite, effects: &mut Effects<E>) {
    peer.wake();
    if !peer.is_serving() {
        return (write.command.callback)(Err(Refusal::RegionNotFound { region_id: peer.region.id }));
    }
    peer.note_client_request(effects);
    peer.on_write(write);
}

/// Proposes an extension's write. All earlier writes are in the log.
pub(crate) fn propose_write<E: Engine>(
    peer: &mut Peer<E>,
    changes: Vec<Modify>,
    condition: Condition,
    callback: WriteCallback,
) {
    peer.propose_expiry(changes, condition, callback);
}

/// Proposes writes as one entry.
pub(crate) fn around_propose<E: Engine>(
    peer: &mut Peer<E>,
    write: Write,
    ids: WriteIds,
    callbacks: Vec<WriteCallback>,
) {
    peer.propose_with_ids(write, ids, callbacks);
}

/// A batch is about to be proposed. Returns the keys whose in-memory state it replaces.
pub(crate) fn before_batch<E: Engine>(peer: &Peer<E>, changes: &[Modify]) -> Vec<Bytes> {
    peer.context.locks.replaced_by(peer.region.id, changes)
}

/// Raft has accepted a batch.
pub(crate) fn after_batch<E: Engine>(peer: &Peer<E>, replaced: &[Bytes]) {
    peer.context.locks.forget(peer.region.id, replaced);
}

/// The round's writes are proposed after the index `last`, none of them before the time `started`.
pub(crate) fn after_writes<E: Engine>(peer: &mut Peer<E>, last: u64, started: u64) {
    peer.record_proposal_stage(last);
    peer.track_write(started);
}
