//! The scheduler's response about a replica that has no peer, and its conversions from and to the released forms.

use std::sync::Arc;

use proto::metapb::Region;
use storage::Engine;

use crate::{
    batch::Router, error::Result, ext::recovery::unavailable, message::StoreMessage, peer::PeerContext,
    store::StoreMachine,
};

/// What the scheduler knows of a region whose replica on this store is unavailable.
#[derive(Debug)]
#[non_exhaustive]
pub enum Lookup {
    /// It has this record.
    Known(Box<Region>),
    /// It has no record of the region with this id.
    Unknown(u64),
    /// Other regions have absorbed this one, which is given as the store knows it.
    MergedAway(Box<Region>),
}

impl Lookup {
    /// Decodes the record in a [`KnownRegion`](crate::KnownRegion) or a [`StoreMessage`].
    pub(in crate::ext) fn of(region: Region) -> Self {
        if region.region_epoch.is_some() { Self::Known(Box::new(region)) } else { Self::Unknown(region.id) }
    }
}

impl From<Lookup> for StoreMessage {
    fn from(lookup: Lookup) -> Self {
        Self::RegionKnown(match lookup {
            Lookup::Known(region) => region,
            Lookup::Unknown(id) => Box::new(Region { id, ..Default::default() }),
            // For the replica, that equals a conf change that has removed all peers.
            Lookup::MergedAway(mut region) => {
                region.peers.clear();
                region.region_epoch.get_or_insert_default().conf_ver += 1;
                region
            }
        })
    }
}

/// Salvages, keeps or destroys an unavailable replica, according to the scheduler's response.
pub(crate) fn on_lookup<E: Engine>(
    store: &StoreMachine,
    lookup: Lookup,
    router: &Router<E>,
    context: &Arc<PeerContext<E>>,
) -> Result<()> {
    let region_id = match &lookup {
        Lookup::Known(region) | Lookup::MergedAway(region) => region.id,
        Lookup::Unknown(region_id) => *region_id,
    };
    if store.take_turn(region_id, router, context)? {
        return Ok(());
    }
    match lookup {
        Lookup::Unknown(_) => store.ask_for_heirs(region_id, router, &context.engines.kv),
        _ => unavailable::destroy_if_removed(region_id, &lookup, router, context),
    }
}
