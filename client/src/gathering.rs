//! Lets a batch wait for the callers that are about to join it.
//!
//! One response wakes many callers, and the first of them wakes the sender, which the runtime runs next. Its message
//! would carry one call. So it yields first, unless the client has had no concurrent calls lately.
//!
//! Owner: the sender of one stream. It waits for no timer, only for the tasks that can already run.

/// After this many batches of a single call, the sender stops yielding.
const LONE_BATCHES: u8 = 8;

#[derive(Default)]
pub(crate) struct Gathering {
    yields_left: u8,
}

impl Gathering {
    /// What to await between the first call of a batch and the others.
    pub(crate) fn pause(&self) -> Option<impl Future<Output = ()> + use<>> {
        (self.yields_left > 0).then(tokio::task::yield_now)
    }

    pub(crate) fn on_batch(&mut self, calls: usize) {
        self.yields_left = if calls > 1 { LONE_BATCHES } else { self.yields_left.saturating_sub(1) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_with_concurrent_calls_pauses() {
        let mut gathering = Gathering::default();
        assert!(gathering.pause().is_none());
        gathering.on_batch(2);
        for _ in 0..LONE_BATCHES {
            assert!(gathering.pause().is_some());
            gathering.on_batch(1);
        }
        assert!(gathering.pause().is_none());
    }
}
