//! Chooses the replica that serves a read.

use proto::kvrpcpb::Context;
use proto::metapb::Peer;

use crate::Cluster;
use crate::regions::Region;

/// The replica that serves the reads of a snapshot or transaction.
///
/// Set it with [`TxnClient::reading_from`](crate::TxnClient::reading_from). Every choice returns the same data for the
/// same timestamp. A replica other than the leader gets one attempt; if that fails, the client asks the leader at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replica {
    /// The leader, which contacts no other replica while it has a lease.
    #[default]
    Leader,
    /// A random replica other than the leader. It gets a read index from the leader, and then reads its own data.
    Follower,
    /// A [nearby](Cluster::is_near) replica, or the leader if there is none. A nearby leader is preferred.
    Nearest,
    /// A nearby replica, or else any. It does not contact the leader, so it can serve only a timestamp that is a few
    /// seconds old: see [`TxnClient::snapshot_at`](crate::TxnClient::snapshot_at).
    Stale,
}

/// Where a client reads. [`Replica`] is released, and cannot gain a variant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadPolicy {
    Prefer(Replica),
    /// The leader and its followers equally.
    Mixed,
}

impl ReadPolicy {
    pub(crate) const LEADER: Self = Self::Prefer(Replica::Leader);
    const STALE: Self = Self::Prefer(Replica::Stale);

    /// The peer for a replica read, which is not down and on none of the `down` stores. `None` means an ordinary read at
    /// the leader.
    pub(crate) fn choose(self, region: &Region, down: &[u64], cluster: &impl Cluster) -> Option<Peer> {
        let leader = region.leader()?;
        let is_near = |peer: &Peer| cluster.is_near(peer.store_id);
        let is_up = |peer: &Peer| !down.contains(&peer.store_id) && !region.down_peers.contains(peer.id);
        let available = || region.answering(cluster.now()).filter(is_up);
        let candidates: Vec<Peer> = match self {
            Self::LEADER => return None,
            Self::Prefer(Replica::Follower) => available().filter(|peer| *peer != leader).collect(),
            Self::Prefer(Replica::Nearest) if is_near(&leader) && !down.contains(&leader.store_id) => return None,
            Self::STALE if !available().any(|peer| is_near(&peer)) => available().collect(),
            Self::Prefer(Replica::Nearest | Replica::Stale) => available().filter(is_near).collect(),
            Self::Mixed => available().collect(),
        };
        let index = cluster.random().checked_rem(candidates.len() as u64)?;
        Some(candidates[index as usize]).filter(|peer| *peer != leader || self == Self::STALE)
    }

    /// Marks a request as one that the chosen peer may serve without being the leader.
    pub(crate) fn allow(self, context: &mut Context) {
        (context.stale_read, context.replica_read) = (self == Self::STALE, self != Self::STALE);
    }
}
