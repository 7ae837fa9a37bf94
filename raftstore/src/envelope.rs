//! Information about the sending store that travels with Raft messages, in `RaftMessage::extra_ctx`.
//!
//! Earlier releases neither send nor read it, so the default of every field must be the safe assumption.

use bytes::Bytes;
use prost::Message;
use proto::raft_serverpb::RaftMessage;

/// See the module.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Envelope {
    /// On a response to a leader: the longest lease, in nanoseconds, that the leader may base on this response.
    #[prost(uint64, tag = "1")]
    pub(crate) lease_nanos: u64,
    /// On `MsgStoreAlive`: the sender's [`Contact`](crate::store::Contact) with the scheduler.
    #[prost(uint32, tag = "2")]
    pub(crate) contact: u32,
    /// On `MsgStoreAlive`: the sender's [`DiskState`](crate::disk::DiskState).
    #[prost(uint32, tag = "3")]
    pub(crate) disk: u32,
    /// On `MsgAppend`: the leader cannot commit without a full follower, and admits no further writes.
    #[prost(bool, tag = "4")]
    pub(crate) is_required: bool,
    /// On `MsgStoreAlive`, like the next two: the sender's [`LatencyReport`](crate::disk::LatencyReport).
    #[prost(uint32, tag = "5")]
    pub(crate) disk_condition: u32,
    #[prost(bool, tag = "6")]
    pub(crate) is_disk_suspect: bool,
    #[prost(uint32, tag = "7")]
    pub(crate) disk_latency_ticks: u32,
}

impl Envelope {
    /// The envelope of a message; the default if it is missing or malformed.
    pub(crate) fn of(message: &RaftMessage) -> Self {
        Self::decode(&message.extra_ctx[..]).unwrap_or_default()
    }

    pub(crate) fn to_bytes(self) -> Bytes {
        self.encode_to_vec().into()
    }
}
