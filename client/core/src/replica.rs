//! Which replica of a region a read goes to.
//!
//! Every choice reads the same: what was committed up to the reader's timestamp. They differ in who does the work, and how far the messages travel. Another
//! replica than the leader gets one try; whatever is wrong with it, the leader is asked next, at once.

use proto::kvrpcpb::Context;
use proto::metapb::Peer;

use crate::Cluster;
use crate::regions::Region;

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replica {
    /// The leader, which asks nobody while it has a lease.
    #[default]
    Leader,
    /// Any other one. It asks the leader how far the log goes, and takes the reading off it.
    Follower,
    /// One that is [near](Cluster::is_near), which does the same unless it leads. Without one, the leader.
    Nearest,
    /// One that is near, or else any. It asks nobody, and so can answer only for a timestamp that lies back a few seconds.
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
