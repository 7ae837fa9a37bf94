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

impl Replica {
    /// Who is asked first. `None`: the leader, as for any other command.
    pub(crate) fn choose(self, region: &Region, cluster: &impl Cluster) -> Option<Peer> {
        let leader = region.leader()?;
        let is_near = |peer: &Peer| cluster.is_near(peer.store_id);
        let answering = || region.answering(cluster.now());
        let candidates: Vec<Peer> = match self {
            Self::Leader => return None,
            Self::Follower => answering().filter(|peer| *peer != leader).collect(),
            Self::Nearest if is_near(&leader) => return None,
            Self::Stale if !answering().any(|peer| is_near(&peer)) => answering().collect(),
            Self::Nearest | Self::Stale => answering().filter(is_near).collect(),
        };
        let place = cluster.random().checked_rem(candidates.len() as u64)?;
        Some(candidates[place as usize])
    }

    /// Tells the one that was chosen that it need not lead.
    pub(crate) fn allow(self, context: &mut Context) {
        (context.stale_read, context.replica_read) = (self == Self::Stale, self != Self::Stale);
    }
}
