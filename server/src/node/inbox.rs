//! What comes to a member from other stores, and what it hears of messages that did not arrive there.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::Context;
use proto::metapb::Region;
use proto::raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, SplitRequest};
use proto::raft_serverpb::RaftMessage;
use raftstore::snapshot::ReceivedSnapshot;
use raftstore::{RaftStorage, Refusal, Router};
use slog::{Logger, error};
use storage::Engine;

use super::addresses::StoreAddresses;
use crate::disk_space::DiskSpace;
use crate::identity::Identity;
use crate::service::raft::RaftInbox;
use crate::service::region_error::Failure;
use crate::service::split::RegionSplitter;
use crate::transport::{Addresses, RaftTransport, Unreachable};

/// Tells the router about lost messages, once there is one: the transport is made first.
pub(super) struct LostMessages<E: Engine>(pub(super) Arc<OnceLock<Router<E>>>);

impl<E: Engine> Default for LostMessages<E> {
    fn default() -> Self {
        Self(Arc::new(OnceLock::new()))
    }
}

impl<E: Engine> Clone for LostMessages<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<E: Engine> Unreachable for LostMessages<E> {
    fn report(&self, store_id: u64) {
        if let Some(router) = self.0.get() {
            router.unreachable(store_id);
        }
    }

    fn snapshot_sent(&self, region_id: u64, to_peer: u64, ok: bool) {
        if let Some(router) = self.0.get() {
            router.snapshot_status(region_id, to_peer, ok);
        }
    }
}

impl<A: Addresses, U: Unreachable> raftstore::Transport for RaftTransport<A, U> {
    fn send(&mut self, message: RaftMessage) {
        RaftTransport::send(self, message);
    }

    fn flush(&mut self) {
        RaftTransport::flush(self);
    }

    fn flush_batched(&mut self) {
        self.hand_over(false);
    }
}

/// Where messages of other stores go.
pub(super) struct Inbox<E: Engine> {
    pub(super) identity: Identity,
    pub(super) space: DiskSpace,
    pub(super) router: Router<E>,
    pub(super) transport: RaftTransport<StoreAddresses, LostMessages<E>>,
    pub(super) log: Logger,
}

impl<E: Engine> RaftInbox for Inbox<E> {
    fn identity(&self) -> Option<Identity> {
        Some(self.identity)
    }

    fn deliver(&self, message: RaftMessage) {
        self.router.raft_message(message);
    }

    fn deliver_all(&self, messages: Vec<RaftMessage>) {
        self.router.raft_messages(messages);
    }

    fn deliver_snapshot(&self, snapshot: ReceivedSnapshot) {
        self.router.snapshot(snapshot);
    }

    fn takes_entries(&self) -> bool {
        self.space.takes_entries()
    }

    fn applied_index(&self, region_id: u64) -> u64 {
        self.router.status_of(region_id).map_or(0, |status| status.applied)
    }

    fn heard_from(&self, store_id: u64) {
        self.transport.heard_from(store_id);
    }

    fn refused(&self, reason: &str) {
        error!(self.log, "rejected a stream from another cluster"; "reason" => reason);
    }
}

#[tonic::async_trait]
impl<E: Engine> RegionSplitter for Inbox<E> {
    fn features(&self) -> storage::Features {
        self.router.features().clone()
    }

    async fn split(&self, ctx: &Context, keys: Vec<Bytes>) -> std::result::Result<Vec<Region>, Failure> {
        let requests = keys.into_iter().map(|split_key| SplitRequest { split_key, ..Default::default() }).collect();
        let splits = Some(BatchSplitRequest { requests, ..Default::default() });
        let request = AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() };
        match RaftStorage::new(self.router.clone()).admin(ctx.into(), request).await {
            Ok(response) => Ok(response.splits.unwrap_or_default().regions),
            // A retry is safe: the epoch lets only one of the attempts split.
            Err(unknown @ Refusal::OutcomeUnknown { .. }) => Err(Failure::Region(Box::new(errorpb::Error {
                message: unknown.to_string(),
                undetermined_result: Some(errorpb::UndeterminedResult { message: unknown.to_string() }),
                ..Default::default()
            }))),
            Err(error) => Err(match error.to_region_error() {
                Some(region_error) => Failure::Region(Box::new(region_error)),
                None => Failure::Text(error.to_string()),
            }),
        }
    }
}
