//! The protobuf messages between the processes. Most mirror a type of `store_interface`.
//!
//! All processes run the same program, so these messages need not stay compatible.

use bytes::Bytes;
use store_interface::{Epoch, Peer, Region};

/// The packets that were waiting in a link.
#[derive(Clone, prost::Message)]
pub struct Frame {
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    #[prost(uint64, tag = "2")]
    pub from: u64,
    #[prost(message, repeated, tag = "3")]
    pub packets: Vec<Packet>,
}

#[derive(Clone, prost::Message)]
pub struct Packet {
    #[prost(oneof = "Payload", tags = "1, 2, 3, 4, 5, 6")]
    pub payload: Option<Payload>,
}

#[derive(Clone, prost::Oneof)]
pub enum Payload {
    #[prost(message, tag = "1")]
    Message(Box<Envelope>),
    #[prost(message, tag = "2")]
    Request(Request),
    #[prost(message, tag = "3")]
    Admin(Admin),
    #[prost(message, tag = "4")]
    Response(Response),
    #[prost(message, tag = "5")]
    Report(Report),
    #[prost(message, tag = "6")]
    Heartbeat(()),
}

#[derive(Clone, prost::Message)]
pub struct Envelope {
    #[prost(uint64, tag = "1")]
    pub region_id: u64,
    #[prost(message, required, tag = "2")]
    pub from: Peer,
    #[prost(message, required, tag = "3")]
    pub to: Peer,
    #[prost(message, optional, tag = "4")]
    pub raft: Option<eraftpb::Message>,
    #[prost(bytes = "bytes", tag = "5")]
    pub extra: Bytes,
}

#[derive(Clone, prost::Message)]
pub struct Request {
    #[prost(oneof = "Command", tags = "1, 2, 3, 4, 5")]
    pub command: Option<Command>,
    #[prost(uint64, tag = "6")]
    pub id: u64,
    #[prost(uint64, tag = "7")]
    pub region_id: u64,
    #[prost(message, required, tag = "8")]
    pub epoch: Epoch,
}

#[derive(Clone, prost::Oneof)]
pub enum Command {
    #[prost(bytes = "bytes", tag = "1")]
    Get(Bytes),
    #[prost(message, tag = "2")]
    Put(Pair),
    #[prost(bytes = "bytes", tag = "3")]
    Delete(Bytes),
    #[prost(message, tag = "4")]
    CompareAndSwap(Swap),
    #[prost(message, tag = "5")]
    Scan(Scan),
}

#[derive(Clone, prost::Message)]
pub struct Pair {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

#[derive(Clone, prost::Message)]
pub struct Swap {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub expected: Option<Bytes>,
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

#[derive(Clone, prost::Message)]
pub struct Scan {
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
    #[prost(uint64, tag = "3")]
    pub limit: u64,
}

#[derive(Clone, prost::Message)]
pub struct Admin {
    #[prost(oneof = "Action", tags = "1, 2, 3, 4")]
    pub action: Option<Action>,
    #[prost(uint64, tag = "5")]
    pub region_id: u64,
    #[prost(message, required, tag = "6")]
    pub epoch: Epoch,
}

#[derive(Clone, prost::Oneof)]
pub enum Action {
    #[prost(message, tag = "1")]
    TransferLeader(Peer),
    #[prost(message, tag = "2")]
    AddPeer(Peer),
    #[prost(message, tag = "3")]
    RemovePeer(Peer),
    #[prost(message, tag = "4")]
    Split(Split),
}

#[derive(Clone, prost::Message)]
pub struct Split {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "2")]
    pub new_region_id: u64,
    #[prost(message, repeated, tag = "3")]
    pub new_peers: Vec<Peer>,
}

#[derive(Clone, prost::Message)]
pub struct Response {
    #[prost(oneof = "Outcome", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    pub outcome: Option<Outcome>,
    #[prost(uint64, tag = "10")]
    pub id: u64,
}

/// A reply or a refusal.
#[derive(Clone, prost::Oneof)]
pub enum Outcome {
    #[prost(message, tag = "1")]
    Done(()),
    #[prost(bytes = "bytes", tag = "2")]
    Value(Bytes),
    #[prost(message, tag = "3")]
    Absent(()),
    #[prost(message, tag = "4")]
    Pairs(Pairs),
    #[prost(uint64, tag = "5")]
    LeaderIs(u64),
    #[prost(message, tag = "6")]
    LeaderUnknown(()),
    #[prost(message, tag = "7")]
    RegionNotFound(()),
    #[prost(message, tag = "8")]
    EpochNotMatch(()),
    #[prost(message, tag = "9")]
    Retry(()),
}

#[derive(Clone, prost::Message)]
pub struct Pairs {
    #[prost(message, repeated, tag = "1")]
    pub pairs: Vec<Pair>,
}

#[derive(Clone, prost::Message)]
pub struct Report {
    #[prost(message, required, tag = "1")]
    pub region: Region,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// A request of the commands that manage the cluster.
#[derive(Clone, prost::Message)]
pub struct Control {
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    /// For a partition, the members whose packets the receiver discards.
    #[prost(uint64, repeated, tag = "2")]
    pub blocked: Vec<u64>,
}

/// What a store has done since its start.
#[derive(Clone, Copy, prost::Message)]
pub struct Counters {
    #[prost(uint64, tag = "1")]
    pub log_syncs: u64,
    #[prost(uint64, tag = "2")]
    pub data_syncs: u64,
    #[prost(uint64, tag = "3")]
    pub sync_micros: u64,
    /// Includes the time in syncs.
    #[prost(uint64, tag = "4")]
    pub step_micros: u64,
    #[prost(uint64, tag = "5")]
    pub mutations: u64,
    #[prost(uint64, tag = "6")]
    pub pairs_read: u64,
    #[prost(uint64, tag = "7")]
    pub messages: u64,
    #[prost(uint64, tag = "8")]
    pub message_bytes: u64,
    #[prost(uint64, tag = "9")]
    pub snapshots: u64,
}
