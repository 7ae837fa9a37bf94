//! A split between the leader's request for ids and its proposal.
//!
//! Owner: the peer. Invariants: a split is proposed only with the ids that were allocated for it, and only for the
//! region as the scheduler saw it. Its client gets exactly one response (S-CB-ONCE).

use bytes::Bytes;
use proto::{
    pdpb::SplitId,
    raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, SplitRequest},
};
use storage::Engine;

use crate::{env::SplitIds, message::Waiting, peer::Peer, refusal::Refusal};

/// What happens to a split that waits for its ids.
pub(super) enum WaitEvent {
    /// The leader has just sent the request with this number, for a split at these keys. No other split waits.
    Requested { number: u64, keys: Vec<Bytes>, waiting: Waiting },
    /// The scheduler has responded to the request with this number.
    Response { number: u64, ids: SplitIds },
    /// Some ticks have passed.
    Tick,
    /// The peer gives the split up, for this reason.
    Cancelled(Refusal),
}

/// What the peer remembers between two calls of [`Peer::wait_for_ids`].
#[derive(Default)]
pub(super) struct SplitWait {
    // lab:begin FIELDS split::wait_for_ids  hint="your own fields; they start as Default::default()"
    pending: Option<PendingSplit>,
    // lab:end
}

impl<E: Engine> Peer<E> {
    /// Handles an event, and returns whether the split still waits. After `false`, the next event is `Requested`.
    pub(super) fn wait_for_ids(&mut self, event: WaitEvent) -> bool {
        // lab:begin 3B split::wait_for_ids  hint="a split is proposed with its own ids; it fails if these are unusable or the epoch has changed; it fails if it is cancelled or times out"
        let (now, pending) = (self.ticks.now(), &mut self.splits.ids.wait.pending);
        let (split, ids) = match event {
            WaitEvent::Requested { number, keys, waiting } => {
                let deadline = now + self.context.config.split_wait_ticks;
                *pending = Some(PendingSplit { number, keys, waiting, epoch: self.region.region_epoch, deadline });
                return true;
            }
            WaitEvent::Response { number, ids } => {
                let ids = ids.map_err(|reason| Refusal::ServerIsBusy { reason: format!("scheduler: {reason}") });
                (pending.take_if(|split| split.number == number), ids)
            }
            WaitEvent::Tick => {
                let reason = "timed out waiting for the scheduler to allocate ids for the split".to_owned();
                (pending.take_if(|split| split.deadline <= now), Err(Refusal::ServerIsBusy { reason }))
            }
            WaitEvent::Cancelled(refusal) => (pending.take(), Err(refusal)),
        };
        let Some(PendingSplit { keys, waiting, epoch, .. }) = split else { return true };
        match ids {
            Err(refusal) => waiting.refuse(refusal),
            Ok(ids) if ids.len() != keys.len() => {
                waiting.refuse(self.admin_refused(format!("got ids for {} of {} new regions", ids.len(), keys.len())));
            }
            Ok(_) if epoch != self.region.region_epoch => {
                waiting.refuse(Refusal::EpochNotMatch { current: self.current_regions() });
            }
            Ok(ids) => self.propose_admin(self.split_command(keys, ids), waiting),
        }
        false
        // lab:end
    }

    /// The command that splits the region at these keys. Each key needs one set of ids.
    fn split_command(&self, keys: Vec<Bytes>, ids: Vec<SplitId>) -> AdminRequest {
        let requests = keys.into_iter().zip(ids).map(|(split_key, ids)| SplitRequest {
            split_key,
            new_region_id: ids.new_region_id,
            new_peer_ids: ids.new_peer_ids,
            ..Default::default()
        });
        let (requests, right_derive) = (requests.collect(), self.context.config.right_derive);
        let splits = Some(BatchSplitRequest { requests, right_derive, ..Default::default() });
        AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() }
    }
}

// lab:begin FIELDS split::wait_for_ids::types  hint="your own types, if you need any"
struct PendingSplit {
    number: u64,
    keys: Vec<Bytes>,
    waiting: Waiting,
    /// The region's epoch at the time of the request.
    epoch: Option<proto::metapb::RegionEpoch>,
    deadline: u64,
}
// lab:end
