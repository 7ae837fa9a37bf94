//! The one case in which merges need an exception to the admission rule.

use storage::Engine;

use crate::state::{Admission, Cluster, Error, RegionInfo, Result};

impl<E: Engine> Cluster<E> {
    /// Overrides [`Error::Moved`] if the scheduler may have missed a merge and a split, after which a region can have
    /// none of its known keys. Unlike a second region with its id, it then has a later version and known peers.
    pub(crate) fn admit_after_merges(&mut self, region: &RegionInfo, error: Error) -> Result<Admission> {
        let is_successor = |known: &RegionInfo| {
            let shares_peer = known.meta.peers.iter().any(|old| region.meta.peers.iter().any(|new| new.id == old.id));
            shares_peer && region.epoch().version >= known.epoch().version.saturating_add(2)
        };
        let is_explained = matches!(error, Error::Moved { .. })
            && self.cluster_format() > proto::format::SECOND
            && self.regions.get(region.id()).is_some_and(is_successor);
        let Some(known) = is_explained.then(|| self.regions.remove(region.id())).flatten() else { return Err(error) };
        let verdict = (self.admit)(&self.regions, region);
        self.regions.put(known, &Admission::default());
        verdict
    }
}
