//! The leader's replication state and flow control for each member.
//!
//! A [`Progress`] is in one of three states:
//!
//! - **Probe**: the leader does not know how far the follower's log matches. It sends one AppendEntries, then waits for
//!   the response, or for a heartbeat response in case a message was lost.
//! - **Replicate**: the logs match up to `matched`. The leader pipelines requests: `next` advances without waiting for
//!   responses, as far as the [`Inflights`] window allows.
//! - **Snapshot**: the follower needs compacted entries. A snapshot is in flight, and no AppendEntries is sent.

mod inflights;
mod tracker;

pub use inflights::Inflights;
pub use tracker::Tracker;

/// How the leader replicates to one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ProgressState {
    /// One AppendEntries at a time.
    #[default]
    Probe,
    /// Pipelined requests, limited by the window.
    Replicate,
    /// No AppendEntries until the snapshot has arrived or failed.
    Snapshot,
}

/// The leader's replication state for one member.
///
/// Invariant: `matched < next`. In Replicate, the entries in `(matched, next)` are in flight.
#[derive(Clone, Debug, Hash)]
pub struct Progress {
    /// The paper's matchIndex: the highest index known to be durable on the member and to match the leader's log.
    pub matched: u64,
    /// The paper's nextIndex: the index of the next entry to send.
    pub next: u64,
    /// The replication mode.
    pub state: ProgressState,
    /// Set while a probe is in flight or the window is full. An AppendEntries or heartbeat response clears it.
    pub paused: bool,
    /// The index of the snapshot in flight, 0 if none.
    pub pending_snapshot: u64,
    /// The minimum index of a snapshot that the member has requested, 0 if none.
    pub requested_snapshot: u64,
    /// True if the member has responded in the current check-quorum period.
    pub recent_active: bool,
    /// Highest commit index that was sent to the member in this state.
    pub sent_commit: u64,
    /// The highest ReadIndex round that the member has confirmed.
    pub read_round: u64,
    /// The AppendEntries requests in flight.
    pub inflights: Inflights,
    // lab:begin FIELDS Progress  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl Progress {
    /// A member whose log is unknown, to be probed at `next`.
    pub fn new(next: u64, inflights: Inflights) -> Self {
        Progress {
            matched: 0,
            next,
            state: ProgressState::Probe,
            paused: false,
            pending_snapshot: 0,
            requested_snapshot: 0,
            recent_active: false,
            sent_commit: 0,
            read_round: 0,
            inflights,
            // lab:begin FIELDS Progress::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    fn reset_state(&mut self, state: ProgressState) {
        self.state = state;
        self.paused = false;
        self.pending_snapshot = 0;
        self.inflights.clear();
    }

    /// Enters Probe, with `next` just after `matched` or after the snapshot that was sent.
    pub fn become_probe(&mut self) {
        let after_snapshot = self.pending_snapshot + 1;
        self.reset_state(ProgressState::Probe);
        self.next = after_snapshot.max(self.matched + 1);
        self.sent_commit = self.sent_commit.min(self.next - 1);
    }

    /// Enters Replicate, with `next` just after `matched`.
    pub fn become_replicate(&mut self) {
        self.reset_state(ProgressState::Replicate);
        self.next = self.matched + 1;
    }

    /// Enters Snapshot: a snapshot at `index` is in flight.
    pub fn become_snapshot(&mut self, index: u64) {
        self.reset_state(ProgressState::Snapshot);
        self.pending_snapshot = index;
        self.requested_snapshot = 0;
        self.next = index + 1;
        self.sent_commit = index;
    }

    /// Records an acknowledgement of all entries up to `index`, and clears `paused`. Returns false, and changes
    /// nothing, if `matched` is already that high.
    pub fn maybe_update(&mut self, index: u64) -> bool {
        if index <= self.matched {
            return false;
        }
        self.matched = index;
        self.next = self.next.max(index + 1);
        self.paused = false;
        true
    }

    /// Lowers `next` after the rejection of a request whose prevLogIndex was `rejected`. The logs may still match up to
    /// `hint`. Returns false, and changes nothing, if the rejection is stale.
    pub fn maybe_decrease(&mut self, rejected: u64, hint: u64) -> bool {
        match self.state {
            ProgressState::Replicate => {
                // The follower has acknowledged this index since, so the rejection is stale.
                if rejected <= self.matched {
                    return false;
                }
                self.become_probe();
                true
            }
            ProgressState::Probe => {
                if rejected != self.next - 1 {
                    return false;
                }
                self.next = rejected.min(hint.saturating_add(1)).max(self.matched + 1);
                self.sent_commit = self.sent_commit.min(self.next - 1);
                self.paused = false;
                true
            }
            ProgressState::Snapshot => false,
        }
    }

    /// True when no append may be sent now.
    pub fn is_paused(&self) -> bool {
        self.paused || self.state == ProgressState::Snapshot
    }

    /// True if an empty AppendEntries would give the member a higher usable commit index than it was sent before.
    pub fn can_bump_commit(&self, committed: u64) -> bool {
        !self.is_paused() && committed.min(self.next - 1) > self.sent_commit
    }

    /// Records a sent AppendEntries with `bytes` of entries up to `last` (`None` if it had none) and the commit index
    /// `commit`. Pauses a probe; in Replicate, advances `next` and occupies a slot of the window.
    pub fn on_append_sent(&mut self, last: Option<u64>, bytes: u64, commit: u64) {
        match self.state {
            ProgressState::Probe => self.paused = true,
            ProgressState::Replicate => {
                if let Some(last) = last {
                    self.next = last + 1;
                    self.inflights.add(last, bytes);
                }
                self.paused = self.inflights.is_full();
            }
            ProgressState::Snapshot => {}
        }
        self.sent_commit = self.sent_commit.max(commit.min(self.next - 1));
    }

    /// The state's name, for diagnostics.
    pub fn state_name(&self) -> &'static str {
        match self.state {
            ProgressState::Probe => "probe",
            ProgressState::Replicate => "replicate",
            ProgressState::Snapshot => "snapshot",
        }
    }
}
