//! [`KvStorage`] over the replicated regions of this store.
//!
//! A read under a leader lease takes its snapshot on the calling thread. Any other command goes to its region's mailbox,
//! with a callback that completes a future, so no thread waits. The watchdog (`ext/watchdog.rs`) limits every wait. If
//! the store stops, the callback is dropped and the command fails with [`storage::Error::Stopped`]; a write's result is
//! then undetermined.

use std::{convert::Infallible, sync::Arc};

use proto::{
    errorpb,
    extpb::WriteId,
    kvrpcpb, metapb,
    raft_cmdpb::{AdminRequest, AdminResponse},
};
use storage::{
    CasOutcome, CompareAndSwap, Engine, Error, Modify, RegionReader, Result,
    ext::{
        Replica, SharedState,
        stages::{self, Stage},
        watchdog::{Expiry, Wait, Watchdog},
    },
    kv::{KvStorage, ReadFrom, Scope, WriteGuard},
};

use crate::{
    AdminCommand, ReadCommand, Refusal, RegionSnapshot, RequestHeader, Router, Write, WriteCommand,
    ext::{self, flashback, lease::View, watchdog::WaitKind, write_stages},
    message::QueuedWrite,
};

/// The error for a command that needs a timestamp which the store cannot get. It is a `NotLeader` region error, so that
/// the client looks up the leader again: a store that is cut off from the scheduler gives up its leaderships, and its
/// commands fail before they could notice that.
pub fn no_timestamp(cause: &str) -> Error {
    Error::Region(Box::new(errorpb::Error {
        message: format!("no timestamp: {cause}; check that this store can reach the scheduler"),
        not_leader: Some(errorpb::NotLeader::default()),
        ..Default::default()
    }))
}

/// A storage whose writes go through Raft, and whose reads are linearizable.
pub struct RaftStorage<E: Engine> {
    router: Router<E>,
    /// The engine snapshot that the reads of one batch share.
    view: Option<Arc<View<E>>>,
    /// The start timestamp of the flashback that uses this handle, or 0.
    flashback: u64,
    /// The client's id for the one write that this handle is for.
    write_id: Option<WriteId>,
}

impl<E: Engine> Clone for RaftStorage<E> {
    fn clone(&self) -> Self {
        Self { router: self.router.clone(), view: self.view.clone(), ..*self }
    }
}

impl<E: Engine> RaftStorage<E> {
    /// A storage whose commands go through `router`.
    pub fn new(router: Router<E>) -> Self {
        Self { router, view: None, flashback: 0, write_id: None }
    }

    fn header(&self, ctx: &kvrpcpb::Context) -> RequestHeader {
        RequestHeader { flashback: self.flashback, ..ctx.into() }
    }

    /// Runs an admin command.
    ///
    /// # Errors
    /// Why it was rejected, or [`Refusal::OutcomeUnknown`] if it does not finish in time or the store stops.
    pub async fn admin(&self, header: RequestHeader, request: AdminRequest) -> Result<AdminResponse, Refusal> {
        let region_id = header.region_id;
        let (responder, response) = self.router.watch(region_id, WaitKind::Admin, None)?;
        let callback = Box::new(move |result| responder.respond(result));
        self.router.admin(AdminCommand { header, request, callback });
        response.await.unwrap_or(Err(Refusal::OutcomeUnknown { region_id }))
    }

    /// Sends a write to its region, and waits until it is applied or rejected.
    ///
    /// `guard` is kept until no new snapshot can miss the write, whether or not the caller waits that long.
    async fn propose(
        &self,
        ctx: &kvrpcpb::Context,
        write: Write,
        guard: Option<WriteGuard>,
    ) -> Result<Option<CasOutcome>> {
        ext::disk::check_space(&self.router, &self.header(ctx), || write.adds_data(ctx))?;
        if let Some(id) = &self.write_id {
            ext::sessions::check_id(self.router.features(), id, &write)?;
        }
        let kind = WaitKind::Write { term: ctx.term };
        let (responder, response) = self.router.watch(ctx.region_id, kind, guard).map_err(from_raftstore)?;
        let sent = self.router.leases().clock_time();
        let callback = Box::new(move |result| responder.respond(Ok((result, write_stages::milestones()))));
        let command = WriteCommand { header: self.header(ctx), write, callback };
        self.router.send_write(QueuedWrite::new(command, self.write_id));
        let (result, milestones) = response.await.map_err(|_| Error::Stopped)?.map_err(from_raftstore)?;
        stages::report(&write_stages::divide(sent, milestones, self.router.leases().clock_time()));
        result.map_err(from_raftstore)
    }
}

impl<E: Engine> KvStorage for RaftStorage<E> {
    type Reader = E::Snapshot;

    /// Reads under a lease, or else through the peer.
    async fn reader(&self, ctx: &kvrpcpb::Context, from: ReadFrom) -> Result<RegionReader<E::Snapshot>> {
        let header = self.header(ctx);
        let leases = self.router.leases();
        let read = match &self.view {
            Some(view) => leases.read_in(view, &header),
            None => leases.read(&header),
        };
        let read = match read {
            Some(read) => read,
            None => {
                let (kind, ts) = match from {
                    ReadFrom::Replica { ts } if ctx.replica_read => (WaitKind::ReplicaRead, ts),
                    _ => (WaitKind::LeaderRead, 0),
                };
                let (responder, response) = self.router.watch(ctx.region_id, kind, None).map_err(from_raftstore)?;
                let command = ReadCommand { header, callback: Box::new(move |result| responder.respond(result)) };
                match kind {
                    WaitKind::ReplicaRead => self.router.read_replica(command, ts),
                    _ => self.router.read_index(command),
                }
                stages::during(Stage::ReadIndex, response).await.map_err(|_| Error::Stopped)?.map_err(from_raftstore)?
            }
        };
        Ok(reader_of(read))
    }

    async fn write(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        self.propose(ctx, Write::Changes(modifies), guard).await.map(drop)
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        let outcome = self.propose(ctx, Write::CompareAndSwap(cas), None).await?;
        outcome.ok_or_else(|| Error::Engine { message: "a compare-and-swap has no outcome".into() })
    }

    fn scoped(&self, scope: Scope) -> Self {
        match scope {
            Scope::Batch => Self { view: Some(Arc::new(self.router.leases().view())), ..self.clone() },
            Scope::Flashback(start_ts) => Self { flashback: start_ts, ..self.clone() },
            Scope::Write(id) => Self { write_id: Some(id), ..self.clone() },
            _ => self.clone(),
        }
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self
    }
}

impl<E: Engine> Replica<E::Snapshot> for &RaftStorage<E> {
    fn shared_state(&self) -> SharedState {
        SharedState::new(self.router.locks().clone(), self.router.concurrency().clone(), self.router.features().clone())
            .with_watchdog(RaftStorage::new(self.router.clone()))
    }

    fn local_reader(&self, ctx: &kvrpcpb::Context) -> Result<Option<RegionReader<E::Snapshot>>> {
        let read = self.router.leases().read_own(&ctx.into());
        let read = read.map_err(|error| Error::Engine { message: error.to_string() })?;
        read.map(|region| Some(reader_of(region))).map_err(from_raftstore)
    }

    async fn set_flashback(&self, ctx: &kvrpcpb::Context, flashback: Option<u64>) -> Result<()> {
        if flashback.is_some() {
            // A flashback that cannot write would block reads until space returns.
            ext::disk::check_space(&self.router, &self.header(ctx), || false)?;
        }
        self.admin(self.header(ctx), flashback::command(flashback)).await.map(drop).map_err(from_raftstore)
    }

    /// Other stores have the data, so the peer transfers leadership, and the client retries at the next leader.
    fn on_corruption(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        let message = format!("{error}; region {region_id} is moving its leadership to another replica");
        self.router.damaged(region_id, peer.id, error.to_string());
        let not_leader = Some(errorpb::NotLeader { region_id, leader: None });
        Error::Region(Box::new(errorpb::Error { message, not_leader, ..Default::default() }))
    }
}

impl<E: Engine> Watchdog for RaftStorage<E> {
    fn watch(&self, region_id: u64, wait: Wait) -> Expiry {
        let kind = if wait == Wait::Keys { WaitKind::Keys } else { WaitKind::Scheduler };
        let watched = self.router.watch::<Infallible>(region_id, kind, None);
        Box::pin(async move {
            match watched {
                Ok((_responder, response)) => response.await.map_or(Error::Stopped, |Err(it)| from_raftstore(it)),
                Err(refusal) => from_raftstore(refusal),
            }
        })
    }
}

fn reader_of<S>(RegionSnapshot { snapshot, region, term }: RegionSnapshot<S>) -> RegionReader<S> {
    let (start_key, end_key) = (region.start_key.clone(), region.end_key.clone());
    RegionReader { reader: snapshot, start_key, end_key, term }
}

/// Converts a rejection to a region error, after which a client retries, if there is one for it.
fn from_raftstore(refusal: Refusal) -> Error {
    if let Refusal::OutcomeUnknown { region_id } = refusal {
        return Error::Undetermined { reason: format!("the leader of region {region_id} was deposed or has stalled") };
    }
    match refusal.to_region_error() {
        Some(region_error) => Error::Region(Box::new(region_error)),
        None => Error::Engine { message: refusal.to_string() },
    }
}
