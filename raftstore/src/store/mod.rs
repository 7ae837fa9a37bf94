//! The store itself: its identity, its first regions, the loading of its peers, and messages for regions that have no
//! peer here.

pub mod bootstrap;
mod create;
mod load;
mod machine;
mod sender;
#[cfg(test)]
mod tests;
mod tombstone;

pub(crate) use load::load_peers;
pub use machine::StoreMachine;
pub use sender::check_sender;
pub use tombstone::Tombstone;

pub use crate::{
    build::{StoreParts, build},
    config::Layout,
    meta::{SharedMeta, StoreMeta},
    records::{largest_id_in, region_states},
};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::{LivingStores, aside, begin_new_log, check_new_log, give_up};
