//! Decides when a peer's reads may be served.
//!
//! Owner: the peer's read queue. Invariant: a read is released only after Raft has responded to a ReadIndex request
//! that was sent after the read arrived, and the index of that response is applied.

/// Raft's response to a ReadIndex request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadIndex {
    /// The id of the request.
    pub(crate) request: u64,
    /// The leader's commit index when it received the request.
    pub(crate) index: u64,
}

/// What the peer remembers between two calls of [`ReadBarrier::release`].
#[derive(Default)]
pub(crate) struct ReadBarrier {
    // lab:begin FIELDS read::release  hint="your own fields; they start as Default::default()"
    /// How many reads had arrived when the last request was sent.
    requested: u64,
    /// The requests that can still release a read.
    requests: Vec<Request>,
    // lab:end
}

impl ReadBarrier {
    /// Returns `n` if the first `n` reads may be served.
    ///
    /// `arrived` counts all reads since this barrier was created. `responses` are new since the last call, in any
    /// order, and some may be to requests of others. `send` sends a request and returns its id, or `None` if Raft
    /// cannot accept one now.
    pub(crate) fn release(
        &mut self,
        arrived: u64,
        responses: &[ReadIndex],
        applied: u64,
        send: &mut dyn FnMut() -> Option<u64>,
    ) -> u64 {
        // lab:begin 2B read::release  hint="no read is released too early; every read is released without delay, even while others keep arriving; reads that wait together share a request"
        if arrived > self.requested
            && let Some(id) = send()
        {
            self.requested = arrived;
            self.requests.push(Request { id, reads: arrived, index: None });
        }
        for response in responses {
            if let Some(request) = self.requests.iter_mut().find(|request| request.id == response.request) {
                request.index = Some(response.index);
            }
        }
        let complete = self.requests.iter().filter(|request| request.index.is_some_and(|index| index <= applied));
        let released = complete.map(|request| request.reads).max().unwrap_or_default();
        self.requests.retain(|request| request.reads > released);
        released
        // lab:end
    }
}

// lab:begin FIELDS read::release::types  hint="your own types, if you need any"
struct Request {
    id: u64,
    /// How many reads arrived before it.
    reads: u64,
    index: Option<u64>,
}
// lab:end
