//! The checks of a request's header: its store, peer, term and region epoch.

use proto::metapb;
use storage::Engine;

use super::Peer;
use crate::{command::RequestHeader, epoch::EpochRule, error::Result, ext, refusal::Refusal};

impl<E: Engine> Peer<E> {
    /// Checks that a request is addressed to this peer, and that the peer is initialised.
    pub(crate) fn check_address(&self, header: &RequestHeader) -> Result<(), Refusal> {
        if header.peer.store_id != 0 {
            if header.peer.store_id != self.context.store_id {
                return Err(Refusal::StoreNotMatch { request: header.peer.store_id, actual: self.context.store_id });
            }
            if header.peer.id != self.peer.id {
                let (request, actual) = (header.peer.id, self.peer.id);
                return Err(Refusal::MismatchPeerId { region_id: self.region.id, request, actual });
            }
        }
        if !self.is_initialized() {
            return Err(Refusal::RegionNotFound { region_id: self.region.id });
        }
        Ok(())
    }

    /// The checks that every request has to pass, in the order in which TiKV makes them.
    pub(crate) fn check_header(&self, header: &RequestHeader, rule: EpochRule) -> Result<(), Refusal> {
        self.check_address(header)?;
        if !self.is_leader() {
            return Err(self.not_leader());
        }
        if header.term != 0 && header.term != self.leadership.term {
            return Err(Refusal::StaleCommand);
        }
        self.check_epoch(rule, &header.epoch)
    }

    /// Checks the header of a write.
    pub(crate) fn check_write_header(&self, header: &RequestHeader) -> Result<(), Refusal> {
        self.check_header(header, EpochRule::DATA)?;
        ext::merge::check_not_frozen(self)?;
        ext::flashback::check(&self.region, header.flashback)
    }

    pub(crate) fn check_epoch(&self, rule: EpochRule, sent: &metapb::RegionEpoch) -> Result<(), Refusal> {
        rule.check(&self.region, sent).map_err(|_| Refusal::EpochNotMatch { current: self.current_regions() })
    }

    pub(crate) fn not_leader(&self) -> Refusal {
        let leader = self.region.peers.iter().find(|p| p.id == self.leadership.leader_id && p.id != self.peer.id);
        Refusal::NotLeader { region_id: self.region.id, leader: leader.copied().map(Box::new) }
    }
}
