//! What the members tell each other about their disks and logs.
//!
//! A status travels on the Raft stream, in a message of a type that Raft and earlier releases ignore. Raft's own
//! messages cannot carry it: they pass only between the leader and a follower, and may wait for the sender's disk.
//!
//! Owner: the [`Member`]. Invariant: a status that is not repeated expires.

use std::collections::BTreeMap;

use prost::Message as _;
use proto::extpb::Envelope;
use raft_core::eraftpb::Message;
use storage::Engine;
use storage::disk_latency::{DiskCondition, LatencyReport};

use super::Member;

/// The `msg_type` of a message whose `context` is a [`Status`].
pub(super) const STATUS: i32 = 1000;
const INTERVAL_TICKS: u64 = 4;
const EXPIRY_TICKS: u64 = 40;

/// What is wrong with a disk, from bad to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiskFault {
    Slow,
    Hung,
    Full,
}

/// The condition of one member. The default stands for one that is silent, or of an earlier release.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Status {
    /// Its [`LatencyReport`], encoded as between stores.
    #[prost(message, optional, tag = "1")]
    pub(super) latency: Option<Envelope>,
    /// The ticks for which its current write has waited.
    #[prost(uint32, tag = "2")]
    pub(super) wait: u32,
    /// The ticks that its last sync took.
    #[prost(uint32, tag = "3")]
    pub(super) last_sync: u32,
    /// Its last write failed. Any cause but a full disk ends the process.
    #[prost(bool, tag = "4")]
    pub(super) is_full: bool,
    /// Its disk is full, or a write has timed out.
    #[prost(bool, tag = "5")]
    pub(super) is_blocked: bool,
    /// Its disk is slow even if no other is faster.
    #[prost(bool, tag = "6")]
    pub(super) is_very_slow: bool,
    /// It has committed entries that its leader lacks.
    #[prost(bool, tag = "7")]
    pub(crate) has_diverged: bool,
    #[prost(message, optional, tag = "8")]
    pub(super) etcd: Option<EtcdSpace>,
    /// The highest committed index that is durable on its disk.
    #[prost(uint64, tag = "9")]
    pub(super) durable_commit: u64,
    /// It has lost entries that it had acknowledged, and takes no part in Raft.
    #[prost(bool, tag = "10")]
    pub(crate) is_outdated: bool,
    /// An operator has let it continue without such entries.
    #[prost(bool, tag = "11")]
    pub(super) accepts_loss: bool,
    /// An outdated member learns the leader from this.
    #[prost(bool, tag = "12")]
    pub(super) leads: bool,
    #[prost(message, optional, tag = "13")]
    pub(crate) process: Option<ProcessStatus>,
}

/// What a member's owner knows, and Raft does not.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ProcessStatus {
    #[prost(bool, tag = "1")]
    pub(crate) is_stopping: bool,
    /// Its disk will soon be full.
    #[prost(bool, tag = "2")]
    pub(crate) is_short_of_space: bool,
    /// It is inodes that the disk lacks, and not bytes.
    #[prost(bool, tag = "3")]
    pub(crate) lacks_inodes: bool,
}

/// The etcd API's use of its quota. Only a leader has the keys in memory, so the others report its figures.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct EtcdSpace {
    #[prost(uint64, tag = "1")]
    pub(crate) used: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) quota: u64,
}

impl Status {
    fn latency(&self) -> LatencyReport {
        self.latency.as_ref().map(LatencyReport::from).unwrap_or_default()
    }

    pub(crate) fn disk_fault(&self) -> Option<DiskFault> {
        let condition = self.latency().condition;
        if self.is_full {
            Some(DiskFault::Full)
        } else if self.is_blocked || condition == DiskCondition::Hung {
            Some(DiskFault::Hung)
        } else {
            (self.is_very_slow || condition == DiskCondition::Slow).then_some(DiskFault::Slow)
        }
    }

    pub(crate) fn can_append(&self) -> bool {
        !self.is_blocked && !self.has_diverged && !self.is_outdated
    }

    pub(crate) fn process(&self) -> ProcessStatus {
        self.process.unwrap_or_default()
    }
}

/// The recent statuses of the other members.
#[derive(Default)]
pub(super) struct Peers {
    /// Each with the tick of its arrival.
    statuses: BTreeMap<u64, (Status, u64)>,
    now: u64,
    next_send: u64,
}

impl Peers {
    pub(super) fn get(&self, member_id: u64) -> Status {
        self.statuses.get(&member_id).map(|(status, _)| status.clone()).unwrap_or_default()
    }

    pub(super) fn is_heard(&self, member_id: u64) -> bool {
        self.statuses.contains_key(&member_id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Status> {
        self.statuses.values().map(|(status, _)| status)
    }

    /// A member that says that it leads, or 0.
    pub(super) fn leader_id(&self) -> u64 {
        self.statuses.iter().find(|(_, (status, _))| status.leads).map_or(0, |(id, _)| *id)
    }

    /// The ticks since this member's start.
    pub(super) fn now(&self) -> u64 {
        self.now
    }

    #[cfg(any(feature = "shell", test))]
    pub(super) fn forget(&mut self, member_id: u64) {
        self.statuses.remove(&member_id);
    }
}

impl<E: Engine> Member<E> {
    /// This member's status.
    pub(super) fn status(&self) -> Status {
        let (mut report, mut latency) = (self.disk.detector.report(), Envelope::default());
        let is_full = self.writes.failure.is_some();
        if is_full {
            report.ticks = 0; // writes that fail only seem fast
        }
        report.write_to(&mut latency);
        Status {
            latency: Some(latency),
            wait: self.writes.wait.unwrap_or(0),
            last_sync: self.writes.last_sync,
            is_full,
            is_blocked: self.is_disk_blocked(),
            is_very_slow: self.disk.detector.is_very_slow(),
            has_diverged: self.has_diverged(),
            etcd: self.etcd_space,
            durable_commit: self.node.raft.committed().min(self.node.raft.persisted()),
            is_outdated: self.is_outdated(),
            accepts_loss: self.witness.accepts_loss,
            leads: self.leads(),
            process: Some(self.process),
        }
    }

    /// The status of any member, as far as this one knows it.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn status_of(&self, member_id: u64) -> Status {
        if member_id == self.node.raft.id() { self.status() } else { self.peers.get(member_id) }
    }

    pub(super) fn tick_peers(&mut self) {
        self.peers.now += 1;
        let now = self.peers.now;
        self.peers.statuses.retain(|id, (_, arrival)| {
            let is_recent = now < *arrival + EXPIRY_TICKS;
            if !is_recent {
                self.disk.detector.record(*id, None);
            }
            is_recent
        });
    }

    /// Sends the status to all other members, if that is due.
    pub(super) fn send_status(&mut self, send: &mut dyn FnMut(Message)) {
        if self.peers.now < self.peers.next_send {
            return;
        }
        self.peers.next_send = self.peers.now + INTERVAL_TICKS;
        let (from, context) = (self.node.raft.id(), self.status().encode_to_vec().into());
        let message = Message { msg_type: STATUS, from, context, ..Message::default() };
        let others = self.members.keys().filter(|to| **to != from);
        others.for_each(|to| send(self.attest(Message { to: *to, ..message.clone() })));
    }

    pub(super) fn record_status(&mut self, Message { from, context, .. }: Message) {
        if let Ok(status) = Status::decode(context)
            && self.members.contains_key(&from)
        {
            if from == self.node.raft.leader_id() {
                self.etcd_space = status.etcd;
            }
            self.disk.detector.record(from, Some(status.latency()));
            self.witness.record_status(from, &status);
            self.peers.statuses.insert(from, (status, self.peers.now));
        }
    }
}
