//! Deprecated names that released programs use. Each forwards to its successor.

use crate::{Raft, RawNode, Storage};

impl<S: Storage> Raft<S> {
    /// The earlier name of [`Self::applying`].
    #[deprecated(note = "use `applying`")]
    pub fn handed_over(&self) -> u64 {
        self.applying()
    }
}

impl<S: Storage> RawNode<S> {
    /// The earlier name of [`Self::advance_visible_to`].
    #[deprecated(note = "use `advance_visible_to`")]
    pub fn show_applied(&mut self, index: u64) {
        self.advance_visible_to(index);
    }

    /// The earlier name of [`Self::exclude_lost_members`].
    #[deprecated(note = "use `exclude_lost_members`")]
    pub fn go_on_without(&mut self, lost: &[u64], losses: u64) {
        self.exclude_lost_members(lost, losses);
    }

    /// The earlier name of [`Self::update_lost_members`].
    #[deprecated(note = "use `update_lost_members`")]
    pub fn go_on_without_these(&mut self, lost: &[u64]) {
        self.update_lost_members(lost);
    }
}
