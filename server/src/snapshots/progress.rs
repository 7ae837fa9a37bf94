//! Tracks which incoming snapshots advance, so that the scheduler can tell a slow transfer from a stalled one.
//!
//! Owner: [`SnapshotTraffic`](super::SnapshotTraffic). Invariant: a transfer counts only beyond the point that earlier
//! ones for the same peer have reached, so one that fails or is rejected again and again is no progress. After a
//! snapshot that the peer has restored, the count restarts: the leader sends another if that is cheaper than the log.

use std::collections::BTreeMap;

/// The peers that are remembered. Those with the lowest ids, which are the oldest, are dropped first.
const MAX_PEERS: usize = 1024;

#[derive(Default)]
struct Transfer {
    most_bytes: u64,
    has_advanced: bool,
    /// The index of the last complete snapshot.
    complete_index: Option<u64>,
}

/// The transfers, by the id of the receiving peer.
#[derive(Default)]
pub(super) struct Progress(BTreeMap<u64, Transfer>);

impl Progress {
    /// Records how many bytes of its current snapshot a peer has received.
    pub(super) fn record(&mut self, peer_id: u64, bytes: u64) {
        if self.0.len() >= MAX_PEERS && !self.0.contains_key(&peer_id) {
            self.0.pop_first();
        }
        let transfer = self.0.entry(peer_id).or_default();
        if bytes > transfer.most_bytes {
            (transfer.most_bytes, transfer.has_advanced) = (bytes, true);
        }
    }

    /// Records a complete snapshot. Until it is restored, another is a repetition, even if the region has grown.
    pub(super) fn complete(&mut self, peer_id: u64, index: u64) {
        self.record(peer_id, u64::MAX);
        self.0.entry(peer_id).or_default().complete_index = Some(index);
    }

    /// Records a peer's applied index, before a transfer begins.
    pub(super) fn note_applied(&mut self, peer_id: u64, applied: u64) {
        if let Some(transfer) = self.0.get_mut(&peer_id)
            && transfer.complete_index.take_if(|index| *index <= applied).is_some()
        {
            transfer.most_bytes = 0;
        }
    }

    /// How many transfers have advanced since the last call.
    pub(super) fn take_advanced(&mut self) -> u32 {
        self.0.values_mut().map(|transfer| u32::from(std::mem::take(&mut transfer.has_advanced))).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_transfer_counts_only_beyond_the_earlier_ones() {
        let mut progress = Progress::default();
        for (peer_id, bytes, advanced) in [(1, 10, 1), (1, 20, 1), (1, 10, 0), (1, 20, 0), (1, 21, 1), (2, 1, 1)] {
            progress.record(peer_id, bytes);
            assert_eq!(progress.take_advanced(), advanced, "{bytes} bytes for peer {peer_id}");
        }
    }

    #[test]
    fn a_second_snapshot_is_progress_only_after_the_first_was_restored() {
        let mut progress = Progress::default();
        progress.complete(1, 50);
        assert_eq!(progress.take_advanced(), 1);
        progress.record(1, 30);
        progress.complete(1, 50);
        assert_eq!(progress.take_advanced(), 0);
        for (applied, advanced) in [(49, 0), (50, 1), (50, 0)] {
            progress.note_applied(1, applied);
            progress.record(1, 30);
            assert_eq!(progress.take_advanced(), advanced, "applied index {applied}");
        }
    }
}
