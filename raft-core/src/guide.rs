//! How to build a replicated service on this crate, step by step.
//!
//! A [`RawNode`] makes the decisions, and your program performs the I/O. You provide a timer, a transport, a durable
//! log and a state machine; this guide covers them in the order in which you need them. `examples/group/mod.rs` is the
//! shortest complete program.
//!
//! # Start a node
//!
//! A node gets settings, a storage and a logger:
//!
//! ```
//! use raft_core::{Config, MemStorage, RawNode};
//!
//! let config = Config { id: 1, seed: 7, pre_vote: true, check_quorum: true, ..Config::default() };
//! let storage = MemStorage::with_voters([1, 2, 3]);
//! let logger = slog::Logger::root(slog::Discard, slog::o!());
//! let node = RawNode::new(&config, storage, &logger)?;
//! assert_eq!(node.status().to_string().lines().next(), Some(
//!     "n1@0 Follower leader=n0 vote=n0 log=[1, 0] applied=0 committed=0 persisted=0 voters=(1 2 3)"
//! ));
//! # Ok::<(), raft_core::Error>(())
//! ```
//!
//! - **`id`** is never 0, and never reused. A node that has lost its disk has lost its vote and its acknowledged
//!   entries, so remove its id and add a new one.
//! - **`pre_vote` and `check_quorum`** are off by default; turn them on. Without them, a node that returns from a
//!   partition deposes a healthy leader, and an isolated leader does not step down.
//! - **`seed`** determines the election timeouts. Any number works.
//!
//! The initial members all start with the same configuration. [`MemStorage::with_voters`] suffices for a fixed group.
//! If nodes will join later, start the initial members from a snapshot, as `examples/group/mod.rs` does. The initial
//! configuration is in no log entry, so a new node that only replayed the log would miss those members.
//!
//! # Tick
//!
//! Call [`RawNode::tick`] at a fixed interval, such as 100 ms. With the defaults, a leader then sends heartbeats every
//! 200 ms, and a follower without a leader starts an election after one to two seconds. The election timeout should be
//! many times a round trip plus a disk write, or healthy leaders are deposed.
//!
//! One thread owns the node, and receives all its inputs through one queue:
//!
//! ```
//! use bytes::Bytes;
//! use raft_core::eraftpb::Message;
//! use raft_core::{MemStorage, RawNode, Result};
//!
//! enum Input {
//!     Tick,
//!     Message(Message),
//!     Write(Bytes),
//! }
//!
//! fn handle(node: &mut RawNode<MemStorage>, input: Input) -> Result<()> {
//!     match input {
//!         Input::Tick => {
//!             node.tick();
//!         }
//!         Input::Message(message) => node.step(message)?,
//!         Input::Write(data) => {
//!             node.propose(Bytes::new(), data)?;
//!         }
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Drain the queue before you take the next [`Ready`], so that concurrent proposals share a message and a sync.
//!
//! # Send messages
//!
//! [`Message`] is a protobuf message: encode it with [`prost`], and send it to the node in `to`. Messages may be lost,
//! delayed, duplicated and reordered, but not corrupted. If groups share a connection, send the group's id too.
//!
//! - [`RawNode::step`] handles a received message. An invalid one is ignored or rejected; the error is not fatal.
//! - [`RawNode::report_unreachable`] stops a leader from pipelining to a node until it responds. This is optional, but
//!   saves traffic.
//! - [`RawNode::report_snapshot`] reports whether a `MsgSnapshot` was delivered. This is **required**: until then the
//!   leader sends that node no entries. Give snapshots their own connection, or they delay heartbeats.
//!
//! # Propose
//!
//! Only the leader accepts proposals. Other nodes return [`Error::NotLeader`] with the leader's id. A proposal is
//! appended at once, but is *not* committed yet:
//!
//! ```
//! # use raft_core::{Config, MemStorage, RawNode};
//! # let logger = slog::Logger::root(slog::Discard, slog::o!());
//! # let mut node = RawNode::new(&Config { id: 1, ..Config::default() }, MemStorage::with_voters([1]), &logger)?;
//! # node.campaign()?;
//! let (index, term) = node.propose("".into(), "x=1".into())?;
//! assert_eq!((index, term), (2, 1)); // A leader's first entry is at 1.
//! # Ok::<(), raft_core::Error>(())
//! ```
//!
//! Record the waiting client under that index. When the entry at that index is committed, compare the terms. If they
//! are equal, respond to the client; otherwise the proposal was lost and may be retried. Until then its outcome is
//! unknown, even to a deposed leader. So a request that is retried after a timeout may be applied twice, unless the
//! state machine deduplicates it.
//!
//! `context` is replicated with the entry, and is opaque to Raft.
//!
//! # Handle a Ready
//!
//! After each batch of inputs, while [`RawNode::has_ready`] is true, take a [`Ready`] and handle it in this order:
//!
//! ```
//! use raft_core::eraftpb::{Entry, Message};
//! use raft_core::{MemStorage, RawNode, Result};
//!
//! fn work(node: &mut RawNode<MemStorage>, send: fn(Vec<Message>), apply: fn(&Entry)) -> Result<()> {
//!     while node.has_ready() {
//!         let mut ready = node.ready();
//!         // 1. Depends on nothing that is written here.
//!         send(std::mem::take(&mut ready.messages));
//!         // 2. Write all of it, then sync if `ready.must_sync`.
//!         if let Some(snapshot) = ready.snapshot.as_deref() {
//!             // Replaces the state machine as well.
//!             node.mut_store().apply_snapshot(snapshot.clone())?;
//!         }
//!         node.mut_store().append(&ready.entries);
//!         if let Some(hard_state) = ready.hard_state {
//!             node.mut_store().set_hard_state(hard_state);
//!         }
//!         // 3. Votes and acknowledgements: they must be durable before they are sent.
//!         send(std::mem::take(&mut ready.persisted_messages));
//!         // 4. Apply. `ready.read_states` may be served now, too.
//!         ready.committed_entries.iter().for_each(apply);
//!         // 5. Done.
//!         node.advance(ready);
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Never swap steps 2 and 3. A node that sends a vote and crashes before it is durable may vote again in that term,
//! which can elect two leaders.
//!
//! # Write asynchronously
//!
//! [`RawNode::advance`] reports a whole Ready as done. Instead, you can write and apply in the background, and report
//! each when it completes:
//!
//! ```
//! # use raft_core::{Config, MemStorage, RawNode};
//! # let logger = slog::Logger::root(slog::Discard, slog::o!());
//! # let mut node = RawNode::new(&Config { id: 1, ..Config::default() }, MemStorage::with_voters([1]), &logger)?;
//! # node.campaign()?;
//! node.propose("".into(), "x=1".into())?;
//! let first = node.ready();
//! node.propose("".into(), "x=2".into())?;
//! let second = node.ready(); // While the first is being written.
//! assert!(second.committed_entries.is_empty());
//!
//! // The I/O thread writes both with one sync. They must be readable from the storage before they are reported.
//! for ready in [&first, &second] {
//!     node.mut_store().append(&ready.entries); // And the hard state, as above.
//! }
//! node.on_persisted(second.number);
//!
//! let third = node.ready();
//! assert_eq!(third.committed_entries.len(), 3);
//! node.advance_apply_to(3); // Once the state machine has them.
//! # Ok::<(), raft_core::Error>(())
//! ```
//!
//! [`RawNode::on_persisted`] covers that Ready **and all earlier ones**. Complete writes and send `persisted_messages`
//! in the order of the Readies' numbers, even for a Ready with nothing to write. If a new leader overwrites entries
//! that are being written, the node ignores that part of the report. See `examples/async_disk.rs`.
//!
//! # Survive a crash
//!
//! | State | Written | If it is lost |
//! |---|---|---|
//! | entries, term, vote | with each Ready, synced if [`Ready::must_sync`] | acknowledged entries vanish, two leaders in one term |
//! | commit index | with each Ready, without a sync | it is learned again |
//! | applied index | **atomically with the applied data** | entries are applied twice |
//! | members | with the applied index | the node counts the wrong votes |
//!
//! On a restart, [`Storage::initial_state`] returns the term, vote, commit index and configuration, and
//! [`Config::applied`] is the applied index. The node returns the committed entries after that index again. So the
//! state machine need not sync every entry, as long as it writes the data and the index atomically.
//!
//! # Compact the log
//!
//! Discard entries once they are applied and, if you can wait, replicated to every member; [`RawNode::status`] shows
//! each member's progress. Keeping a few thousand more saves a snapshot after a brief outage.
//!
//! A leader that needs a compacted entry calls [`Storage::snapshot`]. If generating one is slow, start it and return
//! [`Error::SnapshotTemporarilyUnavailable`]; the leader retries. A snapshot carries the configuration at its index.
//! The follower receives it in [`Ready::snapshot`], and replaces its log, configuration and data. A node with corrupted
//! data can call [`RawNode::request_snapshot`]. See `examples/snapshots.rs`.
//!
//! # Change the members
//!
//! A conf change is a log entry, and takes effect on each node when that node applies it:
//!
//! ```
//! use raft_core::eraftpb::{ConfChange, ConfChangeType, Entry};
//! use raft_core::{MemStorage, RawNode, Result, decode_conf_change, is_conf_change};
//!
//! fn add_learner(leader: &mut RawNode<MemStorage>, node_id: u64) -> Result<()> {
//!     let change_type = ConfChangeType::AddLearnerNode as i32;
//!     leader.propose_conf_change("".into(), ConfChange { node_id, change_type, ..ConfChange::default() })?;
//!     Ok(())
//! }
//!
//! // For each committed entry, before `advance_apply_to` or `advance` reports it.
//! fn apply(node: &mut RawNode<MemStorage>, entry: &Entry) {
//!     if is_conf_change(entry) {
//!         // A change that is not possible any more fails on every node alike, and changes nothing.
//!         if let Ok(members) = decode_conf_change(entry).and_then(|change| node.apply_conf_change(change)) {
//!             node.mut_store().set_conf_state(members);
//!         }
//!     }
//! }
//! ```
//!
//! Add a node as a **learner**, and promote it with `AddNode` once it has caught up: a voter with an empty log enlarges
//! the quorum but cannot acknowledge new entries. Start the node with an empty [`Storage`]. The leader sends it a
//! snapshot that lists it as a member.
//!
//! Several changes in one [`ConfChangeV2`] use a joint configuration, which needs majorities of both the old and the
//! new voters; the leader leaves it automatically. This replaces a node without reducing fault tolerance in between.
//! See [`crate::membership`] and `examples/membership.rs`.
//!
//! # Read
//!
//! A node's state may be stale, because another node may have become leader. [`RawNode::read_index`] confirms the
//! leadership with a quorum, without a log entry:
//!
//! ```
//! # use raft_core::{Config, MemStorage, RawNode};
//! # let logger = slog::Logger::root(slog::Discard, slog::o!());
//! # let mut node = RawNode::new(&Config { id: 1, ..Config::default() }, MemStorage::with_voters([1]), &logger)?;
//! # node.campaign()?;
//! # let ready = node.ready();
//! # node.mut_store().append(&ready.entries);
//! # node.advance(ready);
//! node.read_index("read 17".into())?;
//! let ready = node.ready(); // With more members: a later one, when a quorum has responded.
//! assert_eq!(ready.read_states[0].request_ctx, "read 17");
//! assert_eq!(ready.read_states[0].index, 1); // Read as soon as this much is applied.
//! # Ok::<(), raft_core::Error>(())
//! ```
//!
//! Failed reads are returned in [`Ready::dropped_reads`]. On a follower, use [`RawNode::forward_read`]. Lease reads
//! need no quorum but depend on clocks, so they are left to your program.
//!
//! # Transfer the leadership
//!
//! Call [`RawNode::transfer_leader`] before you stop or remove a leader. The target is then elected without waiting for
//! an election timeout; proposals are rejected in the meantime. [`Config::priority`] sets a lasting preference.
//!
//! # Write a storage
//!
//! [`MemStorage`] is for tests and examples. Your implementation must guarantee the following:
//!
//! - Entries are readable once they are reported to [`RawNode::on_persisted`].
//! - An append replaces the entry at its index **and all later ones**, in memory, on disk and after a crash.
//! - [`Storage::term`] returns the term of the last compacted entry.
//! - [`Error::Compacted`] and [`Error::Unavailable`] are only for indices outside the log; the first makes the leader
//!   send a snapshot. Any other failure is [`Error::Storage`].
//! - Committed entries stay readable until they are applied. Otherwise the node panics.
//!
//! # Test what you have built
//!
//! The node is deterministic and never blocks. A test can own all nodes of a group, choose which message arrives next
//! and when a disk loses unsynced writes, and replay a failure from its seed. If your own code is deterministic too,
//! most cluster faults fit into a unit test.
//!
//! # Coming from the `raft` crate
//!
//! The messages are the same on the wire and on disk, and so is most of [`RawNode`]. What differs:
//!
//! | `raft` | here |
//! |---|---|
//! | `Ready` and `LightReady` | [`Ready`] alone: after [`RawNode::advance`] ask [`RawNode::has_ready`] again |
//! | `on_persist_ready`, `advance_append` | [`RawNode::on_persisted`] |
//! | `propose` returns nothing | index and term of the entry |
//! | lost reads are not reported | [`Ready::dropped_reads`] |
//! | `raft.raft_log.committed`, `raft.prs()`, public fields | `raft.committed()`, `raft.tracker()`: read-only |
//! | `StateRole` | [`Role`] |
//! | `skip_bcast_commit` | [`Config::skip_commit_broadcast`] |
//! | `ReadOnlyOption::LeaseBased` | not here; an owner with a lease of its own calls [`RawNode::confirm_forwarded_reads`] |
//! | a thread-local random generator | [`Config::seed`] |
//! | `rust-protobuf` or `prost` 0.11 | `prost` 0.14, with payloads as [`bytes::Bytes`] |
//!
//! Nodes of both kinds can be members of one group, so a cluster can move from one to the other node by node.

#[cfg(doc)]
use crate::{Config, Error, MemStorage, RawNode, Ready, Role, Storage};
#[cfg(doc)]
use eraftpb::{ConfChangeV2, Message};
