//! Released methods that have successors. No other code of the project uses this module.

#![allow(deprecated)]

use raftstore::event::Event;

use crate::{Feeds, History};

impl<H: History> Feeds<H> {
    /// Handles the next event of a region.
    #[deprecated(note = "use `Feeds::on_event`")]
    pub fn take(&mut self, event: &Event) {
        self.on_event(&event.clone().into());
    }
}
