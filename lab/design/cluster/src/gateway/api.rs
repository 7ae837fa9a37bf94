//! The gateway's own API, which the shell, the chaos test and the benchmark use.
//!
//! A session is one gRPC stream, in which each call gets one answer. It has at most one transaction, which ends with it.

use std::fmt;

use bytes::Bytes;

use crate::net::wire::{Command, Response};

pub const SESSION: &str = "/mycluster.Gateway/Session";

#[derive(Clone, prost::Message)]
pub struct CallMessage {
    #[prost(oneof = "Call", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub call: Option<Call>,
    #[prost(uint64, tag = "8")]
    pub cluster: u64,
}

#[derive(Clone, prost::Oneof)]
pub enum Call {
    /// Runs in the open transaction, or on the raw keys if there is none.
    #[prost(message, tag = "1")]
    Execute(Execute),
    #[prost(message, tag = "2")]
    Begin(()),
    #[prost(message, tag = "3")]
    Commit(()),
    #[prost(bytes = "bytes", tag = "4")]
    Split(Bytes),
    #[prost(message, tag = "5")]
    Status(()),
    #[prost(message, tag = "6")]
    CollectGarbage(()),
    /// Repeats an operation of the benchmark for one second.
    #[prost(enumeration = "Workload", tag = "7")]
    Measure(i32),
}

#[derive(Clone, prost::Message)]
pub struct Execute {
    #[prost(oneof = "Command", tags = "1, 2, 3, 4, 5")]
    pub command: Option<Command>,
}

#[derive(Clone, prost::Message)]
pub struct AnswerMessage {
    #[prost(oneof = "Answer", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub answer: Option<Answer>,
}

#[derive(Clone, prost::Oneof)]
pub enum Answer {
    #[prost(message, tag = "1")]
    Reply(Response),
    #[prost(uint64, tag = "2")]
    Timestamp(u64),
    #[prost(message, tag = "3")]
    Status(Status),
    #[prost(string, tag = "4")]
    Invalid(String),
    #[prost(string, tag = "5")]
    Failed(String),
    #[prost(string, tag = "6")]
    Undetermined(String),
    #[prost(message, tag = "7")]
    Samples(Samples),
}

#[derive(Clone, Copy, Debug, prost::Enumeration)]
pub enum Workload {
    Put = 0,
    Get = 1,
    Scan = 2,
    /// Reads and writes two keys.
    Transaction = 3,
}

#[derive(Clone, prost::Message)]
pub struct Samples {
    /// The latency of each operation that succeeded.
    #[prost(uint64, repeated, tag = "1")]
    pub micros: Vec<u64>,
    #[prost(string, repeated, tag = "2")]
    pub errors: Vec<String>,
}

/// The scheduler's view of the cluster.
#[derive(Clone, prost::Message)]
pub struct Status {
    /// The stores with a recent heartbeat.
    #[prost(uint64, repeated, tag = "1")]
    pub live_stores: Vec<u64>,
    /// In the order of their keys.
    #[prost(message, repeated, tag = "2")]
    pub regions: Vec<RegionStatus>,
    /// Whether the regions cover all keys.
    #[prost(bool, tag = "3")]
    pub is_complete: bool,
}

#[derive(Clone, prost::Message)]
pub struct RegionStatus {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub start: String,
    #[prost(string, tag = "3")]
    pub end: String,
    #[prost(uint64, repeated, tag = "4")]
    pub stores: Vec<u64>,
    #[prost(uint64, optional, tag = "5")]
    pub leader: Option<u64>,
    #[prost(uint64, tag = "6")]
    pub term: u64,
}

/// Why a call did not succeed.
#[derive(Clone, Debug)]
pub enum Error {
    /// It has had no effect, and a retry would fail too.
    Invalid(String),
    /// It has had no effect, and never will.
    Failed(String),
    /// It may have taken effect, or may do so later.
    Undetermined(String),
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(reason) | Self::Failed(reason) => formatter.write_str(reason),
            Self::Undetermined(reason) => write!(formatter, "undetermined: {reason}; the write may still take effect"),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for Answer {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(reason) => Self::Invalid(reason),
            Error::Failed(reason) => Self::Failed(reason),
            Error::Undetermined(reason) => Self::Undetermined(reason),
        }
    }
}
