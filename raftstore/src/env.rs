//! The outside of a store, as traits: the network, the scheduler, the clock, the two engines.
//!
//! Production implements them with sockets and RocksDB (crate `server`), the simulator with queues and memory. Calls
//! come from the stage that holds the value; none of them may block on the network.

use proto::{metapb, pdpb, raft_serverpb::RaftMessage};
use storage::Engine;

/// The two engines of a store.
#[derive(Clone, Debug)]
pub struct Engines<E: Engine> {
    /// Data of the regions and, in the column family `raft`, what is known of the regions themselves.
    pub kv: E,
    /// Raft logs and raft states (column family `default` only).
    pub raft: E,
}

/// The time by which leases are counted.
pub trait Clock: Send + Sync + 'static {
    /// Nanoseconds since some moment in the past. The clock is monotonic, and advances while the machine is suspended.
    fn now(&self) -> u64;
}

/// Sends raft messages to other stores.
///
/// A message may be lost, delayed, doubled or overtaken; raft copes. It may not be changed.
pub trait Transport: Clone + Send + 'static {
    /// Queues a message for the store of its `to_peer`. Never blocks; a full queue loses the message.
    ///
    /// A message with a snapshot takes the snapshot's files along ([`crate::snapshot::SnapshotStore::source`]) and is
    /// handed over there when they have arrived whole. How it went is told to [`crate::Router::snapshot_status`], in
    /// any case.
    fn send(&mut self, message: RaftMessage);
    /// Called once after each round: what was queued should leave now.
    fn flush(&mut self);
    /// Replaces `flush` after a round for several clients. Sharing a frame with later messages then matters more than
    /// the delay.
    fn flush_batched(&mut self) {
        self.flush();
    }
}

/// Ids for the new regions of a split, one set for each; or why there are none.
pub type SplitIds = std::result::Result<Vec<pdpb::SplitId>, String>;

/// Receives the response to [`SchedulerLink::ask_split`].
pub type SplitIdsCallback = Box<dyn FnOnce(SplitIds) + Send>;

/// A region as the scheduler knows it.
#[derive(Clone, Debug, Default)]
pub struct KnownRegion {
    /// The applied state in its leader's last heartbeat. Only the id, if there was none.
    pub region: metapb::Region,
    /// All stores that were removed from the cluster for good.
    pub removed_stores: Vec<u64>,
    /// All others.
    pub stores: Vec<u64>,
    /// The regions that now overlap the range in the request.
    pub heirs: Vec<metapb::Region>,
}

/// Receives the response to [`SchedulerLink::ask_region`].
pub type RegionCallback = Box<dyn FnOnce(KnownRegion) + Send>;

/// Called when the scheduler has responded to [`SchedulerLink::probe`].
pub type ProbeCallback = Box<dyn FnOnce() + Send>;

/// Heartbeats and requests to the scheduler. No call blocks. A lost heartbeat is superseded by the next.
pub trait SchedulerLink: Send + Sync + 'static {
    /// A leader's report about its region. `header` is left empty for the link to fill in, and `interval` is in ticks.
    fn region_heartbeat(&self, heartbeat: pdpb::RegionHeartbeatRequest);
    /// The store's report about itself.
    fn store_heartbeat(&self, stats: pdpb::StoreStats);
    /// Requests the ids for `new_regions` new parts of `region`. The response may never come, so callers time out.
    fn ask_split(&self, region: metapb::Region, new_regions: u32, callback: SplitIdsCallback);
    /// Requests the scheduler's record of a region. `region` is this store's view, which may be only an id. Without a
    /// response the callback is dropped.
    fn ask_region(&self, region: &metapb::Region, callback: RegionCallback);
    /// A leader reports all parts of a split, in key order.
    fn report_split(&self, parts: Vec<metapb::Region>);
    /// Whether the scheduler has admitted this process. Until then, it may be running on a copy of another's data.
    fn has_admitted(&self) -> bool;
    /// Checks that the scheduler gives this store timestamps. Calls `on_success` if it does, and drops it otherwise.
    ///
    /// The default never succeeds. If no store's probes succeed, leadership never moves because of a partition.
    fn probe(&self, on_success: ProbeCallback) {
        drop(on_success);
    }
}
