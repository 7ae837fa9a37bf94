//! The calls of the store. They mean what they mean on [`raft_core::RawNode`], except where a comment says otherwise.

#![allow(missing_docs)]

use std::fmt;

use bytes::Bytes;
use eraftpb::{ConfChangeType, ConfState, Entry, EntryType, Message};
use prost::Message as _;
use raft_core::membership::{Change, Changer};
use raft_core::{Config, Error, Ready, Result, Status, Storage};
use raft_interface::ELECTION_TICKS;

use crate::host::metadata;
use crate::{Raft, entries};

/// One node of a Raft group.
#[non_exhaustive]
pub struct RawNode<S: Storage> {
    pub raft: Raft<S>,
}

impl<S: Storage> RawNode<S> {
    /// Of `config`, only `id`, `applied` and `seed` have an effect. The node has its own timeouts and options.
    pub fn new(config: &Config, store: S, _logger: &slog::Logger) -> Result<Self> {
        Raft::open(config, store).map(|raft| Self { raft })
    }

    pub fn tick(&mut self) -> bool {
        self.raft.tick()
    }

    /// A node has no such call, so its clock runs ahead until its election timer expires.
    pub fn campaign(&mut self) -> Result<()> {
        let activity = |raft: &Raft<S>| (raft.term(), raft.readies.next.messages.len());
        let before = activity(&self.raft);
        for _ in 0..2 * ELECTION_TICKS {
            if self.raft.is_leader() || !self.raft.is_promotable() || activity(&self.raft) != before {
                break;
            }
            self.raft.call(|node, host| node.tick(host));
        }
        Ok(())
    }

    pub fn propose(&mut self, context: Bytes, data: Bytes) -> Result<(u64, u64)> {
        self.check_leader()?;
        let command = entries::command(&Entry { context, data, ..Entry::default() });
        match (self.raft.call(|node, host| node.propose(host, command)).flatten(), self.raft.transfer_target()) {
            (Some(index), _) => Ok((index, self.raft.term())),
            (None, Some(to)) => Err(Error::TransferInProgress { to }),
            (None, None) => Err(Error::ProposalDropped),
        }
    }

    /// Also rejects a change that would change nothing, which a node need not handle.
    pub fn propose_conf_change(&mut self, context: Bytes, change: impl Into<Change>) -> Result<(u64, u64)> {
        self.check_leader()?;
        let (entry_type, data) = match change.into() {
            Change::V1(change) => (EntryType::EntryConfChange, change.encode_to_vec().into()),
            Change::V2(change) => (EntryType::EntryConfChangeV2, change.encode_to_vec().into()),
        };
        let change = entries::conf_change(&Entry { entry_type: entry_type.into(), context, data, ..Entry::default() })?;
        let tracker = self.raft.tracker();
        let is_possible = match change.change_type() {
            ConfChangeType::RemoveNode => tracker.get(change.node_id).is_some() && tracker.iter().count() > 1,
            _ => tracker.get(change.node_id).is_none(),
        };
        if !is_possible {
            return Err(Error::ConfChangeInvalid { reason: "it changes nothing, or removes the last voter" });
        }
        let index = self.raft.call(|node, host| node.propose_conf_change(host, change)).flatten();
        Ok((index.ok_or(Error::ConfChangeRefused { reason: "the Raft node rejects it" })?, self.raft.term()))
    }

    pub fn apply_conf_change(&mut self, change: impl Into<Change>) -> Result<ConfState> {
        let (next, tracker) = (self.raft.last_index() + 1, &mut self.raft.tracker);
        let configuration = Changer::new(tracker.configuration()).apply(&change.into().into_v2())?;
        let (old, new) = (tracker.configuration().members(), configuration.members());
        old.difference(&new).for_each(|&id| tracker.remove(id));
        new.difference(&old).for_each(|&id| tracker.insert(id, tracker.new_progress(next)));
        tracker.set_configuration(configuration);
        let conf_state = tracker.conf_state();
        if old.len() == 1 {
            // A leader without followers has had no reason to send heartbeats.
            self.raft.heard.insert(self.raft.id(), self.raft.ticks);
        }
        self.raft.resume();
        Ok(conf_state)
    }

    pub fn transfer_leader(&mut self, to: u64) -> Result<()> {
        self.check_leader()?;
        if self.raft.tracker().get(to).is_none() {
            return Err(Error::TransferRefused { reason: "the target is not a voter" });
        }
        // A node may restart its timeout with each call, and a scheduler repeats its request.
        if self.raft.transfer_target() != Some(to) && self.raft.hold.is_none() {
            self.raft.transfer = (to != self.raft.id()).then_some((to, self.raft.ticks));
            self.raft.call(|node, host| node.transfer_leader(host, to));
        }
        Ok(())
    }

    pub fn step(&mut self, message: Message) -> Result<()> {
        self.raft.step(message)
    }

    pub fn read_index(&mut self, request_ctx: Bytes) -> Result<()> {
        self.check_leader()?;
        self.forward_read(request_ctx)
    }

    pub fn forward_read(&mut self, request_ctx: Bytes) -> Result<()> {
        let raft = &mut self.raft;
        if raft.leader_id() == 0 {
            return Err(Error::NotLeader { leader_id: 0 });
        }
        if raft.hold.is_some() || raft.is_leader() && !raft.committed_in_term() {
            return Err(Error::ReadIndexNotReady);
        }
        // A node may rely on a context that no other read has. A store's need only be unique among its pending reads.
        raft.reads_started += 1;
        let numbers = [raft.reads_started, raft.id(), raft.term(), raft.config.seed].map(u64::to_be_bytes);
        let context = Bytes::from([numbers.as_flattened(), &request_ctx].concat());
        raft.reads.insert(context.clone(), (request_ctx, raft.ticks));
        raft.call(|node, host| node.read(host, context));
        Ok(())
    }

    pub fn has_ready(&self) -> bool {
        self.raft.has_ready()
    }

    pub fn ready(&mut self) -> Ready {
        self.raft.ready()
    }

    pub fn on_persisted(&mut self, number: u64) {
        self.raft.on_persisted(number);
        self.raft.follow_store();
    }

    pub fn advance(&mut self, ready: Ready) {
        self.on_persisted(ready.number);
        let snapshot = ready.snapshot.map(|snapshot| metadata(&snapshot).index);
        if let Some(index) = ready.committed_entries.last().map(|entry| entry.index).or(snapshot) {
            self.advance_apply_to(index);
        }
    }

    pub fn advance_apply_to(&mut self, index: u64) {
        self.raft.applied = index;
        self.raft.follow_store();
    }

    pub fn set_apply_paused(&mut self, is_paused: bool) {
        self.raft.readies.is_apply_paused = is_paused;
    }

    pub fn status(&self) -> Status {
        self.raft.status()
    }

    pub fn store(&self) -> &S {
        self.raft.store()
    }

    pub fn mut_store(&mut self) -> &mut S {
        self.raft.store_mut()
    }

    fn check_leader(&self) -> Result<()> {
        if self.raft.is_leader() { Ok(()) } else { Err(Error::NotLeader { leader_id: self.raft.leader_id() }) }
    }
}

/// Hints and tuning, for which a node has no method. It finds lost messages and snapshots by itself.
impl<S: Storage> RawNode<S> {
    pub fn report_snapshot(&mut self, _id: u64, _ok: bool) {}

    pub fn report_unreachable(&mut self, _id: u64) {}

    pub fn ping(&mut self) {}

    pub fn set_priority(&mut self, _priority: i64) {}

    pub fn set_skip_commit_broadcast(&mut self, _skip: bool) {}

    pub fn set_apply_unpersisted_limit(&mut self, _limit: u64) {}

    pub fn advance_visible_to(&mut self, _index: u64) {}

    pub fn confirm_forwarded_reads(&mut self) {}

    /// Always refused.
    pub fn request_snapshot(&mut self) -> Result<()> {
        Err(Error::SnapshotRequestRefused { reason: "the Raft project has no such request" })
    }
}

impl<S: Storage> fmt::Debug for RawNode<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status().fmt(formatter)
    }
}
