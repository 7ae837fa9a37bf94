//! The store itself: its identity, its first regions, the loading of its peers, and messages for regions that have no peer here.

pub mod aside;
pub mod bootstrap;
mod contact;
mod create;
mod load;
mod machine;
mod neighbours;
mod new_log;
mod out_of_order;
pub mod repair;
mod replica;
mod sender;
#[cfg(test)]
mod tests;
mod tombstone;

pub(crate) use contact::Contact;
pub(crate) use load::load_peers;
pub use machine::StoreMachine;
pub use neighbours::LivingStores;
pub(crate) use new_log::copy_uninitialized_vote;
pub use new_log::{begin_new_log, check_new_log};
pub use out_of_order::give_up;
pub use sender::check_sender;
pub use tombstone::Tombstone;

pub use crate::{
    build::{StoreParts, build},
    config::Layout,
    meta::{SharedMeta, StoreMeta},
    records::{largest_id_in, region_states},
};
