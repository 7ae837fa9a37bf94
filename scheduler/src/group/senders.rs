//! Lets only one process speak for each member. Two processes on copies of one directory would have two votes.
//!
//! A member may move, so its address is the one from which it was last heard. Another address is accepted once that
//! has been silent for a moment.
//!
//! Owner: the [`Member`], whose owner asks before it passes a message on, or adopts an address.

use std::collections::BTreeMap;

use proto::pdpb;
use storage::Engine;

use super::{Member, TICK_MS};

/// A running member sends its status ten times in this time.
const SILENCE_TICKS: u64 = 2_000 / TICK_MS;

/// By member: its address, and the tick at which it was last heard.
#[derive(Default)]
pub(super) struct Senders(BTreeMap<u64, (String, u64)>);

impl<E: Engine> Member<E> {
    /// Whether the process at `address` speaks for a member. If so, it counts as heard.
    pub(crate) fn admit_sender(&mut self, member_id: u64, address: &str) -> bool {
        let now = self.peers.now();
        if let Some((_, heard)) = self.senders.0.get_mut(&member_id).filter(|(known, _)| known == address) {
            *heard = now;
        } else if self.running_address(member_id).is_some() {
            return false;
        } else {
            self.peers.forget(member_id);
            self.senders.0.retain(|id, _| self.members.contains_key(id));
            self.senders.0.insert(member_id, (address.to_owned(), now));
        }
        true
    }

    /// The tick by which a process that has stopped now is no rival any more. Ticks slow down under load.
    #[cfg(feature = "shell")]
    pub(crate) fn rival_deadline(&self) -> u64 {
        self.peers.now() + SILENCE_TICKS + SILENCE_TICKS / 4
    }

    #[cfg(feature = "shell")]
    pub(crate) fn has_passed(&self, tick: u64) -> bool {
        self.peers.now() >= tick
    }

    /// Where another member runs. An outdated copy does not count, so that it cannot keep the original out.
    fn running_address(&self, member_id: u64) -> Option<&str> {
        let (address, heard) = self.senders.0.get(&member_id)?;
        (self.peers.now() < heard + SILENCE_TICKS && !self.peers.get(member_id).is_outdated).then_some(address)
    }

    /// Why this leader, whose record is `own`, must not register a scheduler now. The reason ends within two seconds if
    /// the process in its way has stopped.
    pub(crate) fn rival_of(&self, candidate: &pdpb::Member, is_new: bool, own: &pdpb::Member) -> Option<String> {
        let address_of = |id| if id == own.member_id { own.address() } else { self.running_address(id) };
        let (id, address) = (candidate.member_id, candidate.address()?);
        if let Some(other) = address_of(id).filter(|other| *other != address) {
            return Some(format!(
                "scheduler {id} is running at {other}, so this data directory is a copy. To add a scheduler, start it \
                 with --join on an empty directory; to move one, stop it first"
            ));
        }
        let is_holder = |it: &&pdpb::Member| it.member_id != id && it.client_urls == candidate.client_urls;
        let holder = self.members.values().find(is_holder).filter(|it| is_new && address_of(it.member_id).is_some())?;
        Some(format!(
            "scheduler {} is running, and has the address {address}: stop it first, or correct --advertise-addr",
            holder.name
        ))
    }
}
